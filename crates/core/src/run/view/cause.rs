//! Reduces the messages of failures to their cause, so that equal failures can be counted.

use std::borrow::Cow;

use crate::text::without_middle;

/// Maximum length of a cause.
const MAX_BYTES: usize = 300;
/// A number after one of these words is a part of the cause, as in `exit status 137`.
const CODES: [&str; 6] = ["status", "code", "signal", "errno", "error", "http"];

/// Returns the cause of a failure: the last line of its message, without details that differ
/// between iterations. Numbers become `<n>`, ids `<id>`, and absolute paths and URLs `<path>`.
pub fn cause(message: &str) -> String {
    let mut lines = message.lines().map(str::trim);
    let mut rest = lines.rfind(|line| !line.is_empty()).unwrap_or_default();
    let mut cause = String::new();
    let mut before = "";
    while !rest.is_empty() {
        let (word, after) = rest.split_at(rest.find(is_separator).unwrap_or(rest.len()));
        let end = after.find(|c| !is_separator(c)).unwrap_or(after.len());
        let (separators, next) = after.split_at(end);
        cause.push_str(&generalize(word, before));
        cause.push_str(separators);
        (before, rest) = (word, next);
    }
    without_middle(&cause, MAX_BYTES).into_owned()
}

fn is_separator(c: char) -> bool {
    c.is_whitespace() || "\"'`()[]{}<>,;=|".contains(c)
}

fn generalize<'w>(word: &'w str, before: &str) -> Cow<'w, str> {
    let name = word.trim_end_matches(['.', ':', '!', '?']);
    let end = &word[name.len()..];
    let is_code = || {
        let before = before.trim_end_matches(':').to_ascii_lowercase();
        CODES.contains(&before.as_str()) && name.bytes().all(|byte| byte.is_ascii_digit())
    };
    let general = if is_path(name) {
        "<path>".into()
    } else if !name.bytes().any(|byte| byte.is_ascii_digit()) || is_code() {
        return word.into();
    } else if is_number(name) {
        "<n>".into()
    } else if is_id(name) {
        "<id>".into()
    } else {
        replace_numbers(name)
    };
    format!("{general}{end}").into()
}

fn is_path(word: &str) -> bool {
    let absolute = ["/", "./", "../", "~/"];
    word.len() > 1 && absolute.iter().any(|start| word.starts_with(start)) || word.contains("://")
}

/// Returns whether a word with a digit is a number, a time, a date or an address.
fn is_number(word: &str) -> bool {
    let digits = word.trim_start_matches(['+', '-', '.', '#']);
    digits.starts_with(|c: char| c.is_ascii_digit())
        && digits
            .bytes()
            .all(|byte| byte.is_ascii_digit() || b".:+-eE_%TZ".contains(&byte))
}

/// Returns whether a word with a digit looks like a generated id: at least 8 hexadecimal digits, or
/// letters and digits in turn.
fn is_id(word: &str) -> bool {
    let hex = word.trim_start_matches("0x");
    let is_hex = |byte: u8| byte.is_ascii_hexdigit() || byte == b'-';
    let numbers = word
        .split(|c: char| !c.is_ascii_digit())
        .filter(|number| !number.is_empty());
    word.starts_with("0x") || (hex.len() >= 8 && hex.bytes().all(is_hex)) || numbers.count() >= 4
}

/// Replaces each number, with its fraction, by `<n>`.
fn replace_numbers(word: &str) -> Cow<'static, str> {
    let mut text = String::new();
    let mut rest = word;
    while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
        text.push_str(&rest[..start]);
        text.push_str("<n>");
        let is_part = |c: char| c.is_ascii_digit() || c == '.';
        let number = rest[start..].trim_start_matches(is_part);
        // A dot at the end belongs to the text.
        let dots = rest[..rest.len() - number.len()].bytes().rev();
        let dots = dots.take_while(|byte| *byte == b'.').count();
        rest = &rest[rest.len() - number.len() - dots..];
    }
    text.push_str(rest);
    text.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_of_an_iteration_are_no_part_of_the_cause() {
        for (message, expected) in [
            (
                "exit status 1\nTraceback:\n  File \"a.py\", line 7\nValueError: lr=0.25 is too large\n\n",
                "ValueError: lr=<n> is too large",
            ),
            (
                "cannot open /data/part-003.csv: No such file",
                "cannot open <path>: No such file",
            ),
            (
                "timeout of https://db-1.example:5432/x after 12.5s.",
                "timeout of <path> after <n>s.",
            ),
            (
                "2026-11-25T14:00:01.250Z worker17 [10:15:30] lost",
                "<n> worker<n> [<n>] lost",
            ),
            (
                "no user f47ac10b-58cc-4372-a567-0e02b2c3d479 at 0x7ffe",
                "no user <id> at <id>",
            ),
            ("task recs-k3x9.train.2-17.3 is gone", "task <id> is gone"),
            ("file part-12.csv", "file part-<n>.csv"),
            ("KeyError: 'user_42'", "KeyError: 'user_<n>'"),
            ("", ""),
        ] {
            assert_eq!(cause(message), expected, "{message}");
        }
    }

    #[test]
    fn exit_codes_are_different_causes() {
        for message in [
            "exit status 137",
            "killed by signal 9",
            "error code: 404",
            "the list is empty",
        ] {
            assert_eq!(cause(message), message);
        }
    }

    #[test]
    fn long_cause_is_shortened() {
        let short = cause(&("é".repeat(900) + "; correct it"));
        assert!(short.len() <= MAX_BYTES);
        assert!(short.ends_with("é; correct it"));
    }
}
