//! Released commands and flags still parse.

use std::process::Command;

use meson_tests::{binaries, text};

use super::records::{read, recorded};

#[test]
fn commands_and_flags_parse() {
    let mut refused = Vec::new();
    for line in read(&recorded("flags.txt")).lines() {
        let mut words = line.split(' ');
        let mut program = Command::new(binaries().join(words.next().unwrap()));
        // The parser checks all words before `--help`, and the command does not run.
        let output = program.args(words).arg("--help").output().unwrap();
        if !output.status.success() {
            refused.push(format!("{line}\n{}", text(&output)));
        }
    }
    assert!(refused.is_empty(), "{}", refused.join("\n"));
}
