//! The command that repeats a test.

use std::path::Path;

use meson_core::text::readable_shell_word;

/// Returns these arguments of the process as a line for a shell, with the seed, and without the values of secrets and tokens.
pub(crate) fn command(arguments: &[String], seed: u64) -> String {
    let program = arguments.first().and_then(|it| Path::new(it).file_name());
    let program = if program.is_some_and(|it| it == "chaos") {
        "cargo xtask chaos"
    } else {
        "mesonctl"
    };
    let arguments = arguments.get(1..).unwrap_or_default();
    let (options, rest) = arguments.split_at(
        arguments
            .iter()
            .position(|it| it == "--")
            .unwrap_or(arguments.len()),
    );
    let (mut words, mut options) = (Vec::new(), options.iter().map(String::as_str));
    while let Some(word) = options.next() {
        let (flag, value) = word
            .split_once('=')
            .map_or((word, None), |(flag, value)| (flag, Some(value)));
        match flag {
            "--secret" | "--token" | "--seed" => {
                let value = value.or_else(|| options.next()).unwrap_or_default();
                let name = value.split('=').next().filter(|_| flag == "--secret");
                words.extend(name.into_iter().flat_map(|it| [flag, it]));
            }
            _ => words.push(word),
        }
    }
    let seed = seed.to_string();
    words.extend(["--seed", &seed]);
    words.extend(rest.iter().map(String::as_str));
    format!(
        "{program} {}",
        Vec::from_iter(words.into_iter().map(readable_shell_word)).join(" ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_has_the_seed_and_no_secret() {
        let words = "/bin/mesonctl|chaos|--secret|KEY=abc|--token=xyz|--seed=7|--check|test it's|--|python|--seed|3";
        assert_eq!(
            command(&Vec::from_iter(words.split('|').map(str::to_owned)), 7),
            r"mesonctl chaos --secret KEY --check 'test it'\''s' --seed 7 -- python --seed 3"
        );
    }
}
