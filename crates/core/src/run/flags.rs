//! The flags of a command, which filters and tables show like parameters.

use std::collections::BTreeMap;

use serde_json::Value;

use super::record::{MAX_TAG_BYTES, RunHeader};
use crate::definition::Definition;

/// Each list of runs reads their headers.
const MAX_FLAGS: usize = 64;

/// The values as text, by their names. These have `_` for dots and dashes, as in a search.
type Flags = BTreeMap<String, String>;

/// Returns the flags of a workflow that has one script, and no parameters.
#[must_use]
pub fn of(definition: &Definition) -> Flags {
    let words = definition.only_script().unwrap_or_default().iter();
    let words = Vec::from_iter(words.map(|it| it.0.as_str()));
    match definition.params.is_empty() {
        true => parse(&words),
        false => Flags::new(),
    }
}

/// Reads `--lr 0.1`, `--lr=0.1`, `lr=0.1`, `--layers 64 128` and `--fast`, also in the text after `sh -c`. The last value counts.
fn parse(command: &[&str]) -> Flags {
    let mut words = Vec::new();
    for (position, word) in command.iter().enumerate() {
        match position > 1 && is_shell_option(command[position - 2], command[position - 1]) {
            true => words.extend(word.split_whitespace()),
            false => words.push(*word),
        }
    }
    // The flags before a script or a module are those of its interpreter.
    let is_script = |it: &&str| [".py", ".sh", ".R"].iter().any(|end| it.ends_with(end));
    let script = words.iter().position(|it| is_script(it) || *it == "-m");
    let script = script.map_or(0, |at| at + usize::from(words[at] == "-m"));
    let (mut flags, mut words) = (Flags::new(), words.into_iter().skip(script + 1).peekable());
    while let Some(word) = words.next() {
        let (name, value) = match word.split_once('=') {
            Some((name, value)) => (name, value.to_owned()),
            None if is_flag(word) => {
                let is_value = |it: &&str| !is_flag(it) && !it.starts_with(['&', '|', '>', ';']);
                let first = words.next_if(is_value).unwrap_or("true");
                let mut value = first.to_owned();
                while !value.ends_with(';')
                    && let Some(more) = words.next_if(|it| is_value(it) && !it.contains(['=', '>']))
                {
                    value.extend([" ", more]);
                }
                (word, value)
            }
            None => continue,
        };
        let name = name.trim_start_matches(['-', '+']).replace(['.', '-'], "_");
        let is_name = name.starts_with(|it: char| it.is_ascii_alphabetic())
            && name
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || it == b'_');
        // A trial of a search has its values as variables of the loop.
        let is_known = !value.contains("${{") && name.len() + value.len() <= MAX_TAG_BYTES;
        if is_name && is_known && (flags.len() < MAX_FLAGS || flags.contains_key(&name)) {
            flags.insert(name, value);
        }
    }
    flags
}

fn is_shell_option(program: &str, option: &str) -> bool {
    program.ends_with("sh") && !program.ends_with(".sh") && is_flag(option) && option.ends_with('c')
}

fn is_flag(word: &str) -> bool {
    word.starts_with('-') && word.len() > 1 && word.parse::<f64>().is_err()
}

impl RunHeader {
    /// Returns the flags as they were written. One is a number or a truth value only if JSON writes it in the same way.
    #[must_use]
    pub fn flags(&self) -> BTreeMap<String, Value> {
        let shown = |text: String| {
            let value = typed(&text);
            let is_same = value.to_string().as_str() == text.as_str();
            if is_same { value } else { text.into() }
        };
        let all = self.written_flags().into_iter();
        all.map(|(name, it)| (name, shown(it))).collect()
    }

    /// Returns the flags for a filter, to which `1e-3` and `007` are numbers.
    #[must_use]
    pub fn compared_flags(&self) -> BTreeMap<String, Value> {
        let all = self.written_flags().into_iter();
        all.map(|(name, it)| (name, typed(&it))).collect()
    }

    /// A run from before cluster version 6 has them only in its tag.
    fn written_flags(&self) -> Flags {
        let of_tag = |command: &String| {
            let mut words = Vec::from_iter(command.split(' ').map(|it| it.trim_matches('\'')));
            if command.ends_with("...") {
                // The last flag may be cut, or lack its value.
                let last = words.iter().rposition(|it| is_flag(it) || it.contains('='));
                words.truncate(last.unwrap_or(0));
            }
            parse(&words)
        };
        match self.tags.get("command") {
            Some(command) if self.flags.is_empty() && self.params.is_empty() => of_tag(command),
            _ => self.flags.clone(),
        }
    }
}

fn typed(text: &str) -> Value {
    let number = text.parse::<f64>().ok().filter(|it| it.is_finite());
    match (text, text.parse::<i64>(), number) {
        ("true" | "True", ..) => true.into(),
        ("false" | "False", ..) => false.into(),
        (_, Ok(integer), _) => integer.into(),
        (_, _, Some(number)) => number.into(),
        _ => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_of_usual_commands_are_found() {
        let cases: [(&[&str], &str); 7] = [
            (
                &["python", "-u", "a.py", "--lr", "0.1", "--fast", "--lr=2"],
                "fast=true lr=2",
            ),
            (
                &["python", "-m", "pkg", "-b", "-3", "--out-dir", "a b"],
                "b=-3 out_dir=a b",
            ),
            (
                &["python", "a.py", "model.lr=1e-4", "+seed=7", "data"],
                "model_lr=1e-4 seed=7",
            ),
            (
                &["bash", "-lc", "cd x && python a.py --lr 3 --fast > log"],
                "fast=true lr=3",
            ),
            (&["make", "train", "N=3"], "N=3"),
            (
                &[
                    "python", "a.py", "--layers", "64", "128", "--id", "007", "n=1",
                ],
                "id=007 layers=64 128 n=1",
            ),
            (&["python", "a.py", "--lr=${{ lr }}", "--", "a b=c"], ""),
        ];
        for (command, expected) in cases {
            let found = parse(command)
                .into_iter()
                .map(|(name, it)| format!("{name}={it}"));
            assert_eq!(Vec::from_iter(found).join(" "), expected);
        }
    }
}
