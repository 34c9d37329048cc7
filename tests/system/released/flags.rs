//! Released commands and flags still parse.

use std::collections::BTreeSet;
use std::process::Command;

use meson_tests::{binaries, text};

use super::records::{lines, of_each_release, read};

#[test]
fn commands_and_flags_parse() {
    let files = of_each_release("flags.txt");
    let all: BTreeSet<String> = files.iter().flat_map(|it| lines(&read(it))).collect();
    let mut refused = Vec::new();
    for line in all {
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
