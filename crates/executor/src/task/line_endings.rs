//! Finds scripts with the line endings of Windows. They fail with errors that do not name this cause.

use std::io::Read;
use std::path::Path;

use meson_core::expression::Piece;
use meson_core::run::LaunchKind;
use meson_protocol::files::open_file;

/// The bytes at the start of a script in which its first line must end.
const START_BYTES: u64 = 512;
/// The words of a command that are checked.
const MAX_WORDS: usize = 200;

/// Returns such a script of the working directory, if the command runs it by its path or with a shell.
pub(super) fn script_from_windows(kind: &LaunchKind, work: &Path) -> Option<String> {
    let texts = match kind {
        LaunchKind::Shell(text) => std::slice::from_ref(text),
        LaunchKind::Argv(words) => words,
        _ => return None,
    };
    let pieces = texts.iter().flat_map(|text| &text.0);
    let words = pieces.flat_map(|piece| match piece {
        Piece::Text(text) => text.split([' ', '\n', ';', '"', '\'']).collect(),
        Piece::Path(_) => Vec::new(),
    });
    let is_from_windows = |word: &&str| {
        let mut start = Vec::new();
        let read = |file: std::fs::File| file.take(START_BYTES).read_to_end(&mut start);
        let is_read = !word.starts_with('/') && open_file(&work.join(word)).and_then(read).is_ok();
        let first_line = start.split(|byte| *byte == b'\n').next();
        // Python accepts these line endings, but Linux does not in the line with the interpreter.
        let is_run = word.ends_with(".sh") || (word.starts_with("./") && start.starts_with(b"#!"));
        is_read && is_run && first_line.is_some_and(|line| line.ends_with(b"\r"))
    };
    let found = words.take(MAX_WORDS).find(is_from_windows);
    found.map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::spec;

    #[test]
    fn only_scripts_that_a_shell_or_linux_reads_are_found() {
        let work = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("a.sh", "cd x\r\n"),
            ("b.sh", "cd x\n"),
            ("c.py", "#!/usr/bin/python3\r\n"),
        ] {
            std::fs::write(work.path().join(name), text).unwrap();
        }
        let found = |run| script_from_windows(&spec("w-1.a.1", run).kind, work.path());
        assert_eq!(found("sh b.sh; sh a.sh").unwrap(), "a.sh");
        assert_eq!(found("./c.py --fast").unwrap(), "./c.py");
        assert_eq!(found("python3 c.py"), None);
    }
}
