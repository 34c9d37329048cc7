//! Shortens errors, and quotes words for a shell.

use std::borrow::Cow;

/// Returns an error in at most `bytes` bytes. Its beginning names the problem, and its end the file or the remedy.
pub fn without_middle(error: &str, bytes: usize) -> Cow<'_, str> {
    if error.len() <= bytes {
        return error.into();
    }
    let half = bytes.saturating_sub('…'.len_utf8()) / 2;
    let start = &error[..error.floor_char_boundary(half)];
    let end = &error[error.ceil_char_boundary(error.len() - half)..];
    format!("{start}…{end}").into()
}

/// Quotes `text` as one word of a POSIX shell:
/// <https://pubs.opengroup.org/onlinepubs/9799919799/utilities/V3_chap02.html#tag_19_02_02>.
pub fn shell_word(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Returns `text` as one word of a command that a user reads. A plain word gets no quotes.
pub fn readable_shell_word(text: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_./=,:@+%".contains(it);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text.to_owned(),
        false => shell_word(text),
    }
}
