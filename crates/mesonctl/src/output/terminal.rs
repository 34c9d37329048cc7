//! The width of the terminal, and text that fits it. Output into a pipe or a file has no width.

use console::measure_text_width;

#[cfg(test)]
thread_local! {
    /// Replaces the terminal in the tests of this thread.
    pub(crate) static WIDTH: std::cell::Cell<Option<usize>> = const { std::cell::Cell::new(None) };
}

/// Returns the number of columns of standard output. `None`: it is not a terminal.
#[cfg(not(test))]
pub(crate) fn width() -> Option<usize> {
    // A terminal that does not report its size gets 80 columns.
    let terminal = console::Term::stdout();
    terminal.is_term().then(|| usize::from(terminal.size().1))
}

#[cfg(test)]
pub(crate) fn width() -> Option<usize> {
    WIDTH.get()
}

/// Breaks each line that is wider than the terminal. Its further parts are indented.
pub(crate) fn wrap(text: &str) -> String {
    let line = |line: &str| {
        let words = line.trim_start_matches(' ');
        let indent = &line[..line.len() - words.len()];
        hang(indent, words, indent.len() + 2)
    };
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// Returns `head` and `text`. The part of `text` that does not fit follows in lines with `indent` spaces.
///
/// Words stay whole, and so do commands in backticks if a line can hold them. So users can copy both.
pub(crate) fn hang(head: &str, text: &str, indent: usize) -> String {
    let mut column = measure_text_width(head);
    let Some(width) = width().filter(|width| column + measure_text_width(text) > *width) else {
        return format!("{head}{text}");
    };
    let mut all = head.to_owned();
    for (index, word) in words(text, width.saturating_sub(indent)).iter().enumerate() {
        let length = measure_text_width(word);
        if index > 0 && column + 1 + length > width {
            all.push('\n');
            all.push_str(&" ".repeat(indent));
            column = indent;
        } else if index > 0 {
            all.push(' ');
            column += 1;
        }
        all.push_str(word);
        column += length;
    }
    all
}

/// Splits at spaces. Text in backticks counts as one word, if it has at most `room` columns.
fn words(text: &str, room: usize) -> Vec<&str> {
    let mut is_quoted = false;
    let parts = text.split(move |letter| {
        is_quoted ^= letter == '`';
        letter == ' ' && !is_quoted
    });
    let mut words = Vec::new();
    for part in parts {
        match measure_text_width(part) > room {
            true => words.extend(part.split(' ')),
            false => words.push(part),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapping_keeps_words_and_commands_whole() {
        let text = "  the run is paused; use `mesonctl resume w-1`, or /a/path/that/is/wider/than/a/line\n";
        assert_eq!(wrap(text), text);
        WIDTH.set(Some(30));
        assert_eq!(
            wrap(text),
            "  the run is paused; use\n    `mesonctl resume w-1`, or\n    /a/path/that/is/wider/than/a/line\n"
        );
    }
}
