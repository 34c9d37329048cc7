//! An ignored test never runs, so it checks nothing. Only a function that writes files for other tests may be ignored.

use super::Source;

/// Start of the only attribute that is allowed.
const WRITER: &str = "#[ignore = \"writes ";

pub(super) fn check(sources: &[Source]) -> Vec<String> {
    let rust = sources.iter().filter(|source| source.path.ends_with(".rs"));
    rust.flat_map(in_file).collect()
}

fn in_file(source: &Source) -> impl Iterator<Item = String> {
    let lines = source.text.lines().map(str::trim).zip(1..);
    lines.filter(|(line, _)| ignores(line)).map(|(_, number)| {
        format!(
            "{}:{number}: this test is ignored and never runs; let it run, or move it to `benches` or `chaos`",
            source.path
        )
    })
}

fn ignores(line: &str) -> bool {
    let is_conditional = line.starts_with("#[cfg_attr(") && line.contains(", ignore");
    is_conditional || (line.starts_with("#[ignore") && !line.starts_with(WRITER))
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    #[test]
    fn only_writers_of_files_may_be_ignored() {
        let text =
            "#[ignore = \"writes files\"]\n  #[ignore]\n#[cfg_attr(unix, ignore)]\n#[test]\n";
        let found = check(&[source("a.rs", text)]);
        let places: Vec<&str> = found.iter().map(|it| &it[..6]).collect();
        assert_eq!(places, ["a.rs:2", "a.rs:3"]);
    }
}
