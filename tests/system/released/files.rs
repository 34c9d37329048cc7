//! Released workflow files compile, released definitions are valid, and released configurations load.

use std::path::Path;
use std::process::Command;

use meson_core::definition::Definition;
use meson_core::validate::validate;
use meson_tests::needs::as_root;
use meson_tests::{Dev, binaries, text};

use super::records::{entries, read, recorded, with_ending};

#[test]
fn workflow_files_compile() {
    let dev = Dev::start(&[]);
    let folders = entries(&recorded("workflows"));
    for file in folders.iter().flat_map(|it| with_ending(it, "star")) {
        let output = dev.mesonctl(&["check", file.to_str().unwrap()]);
        assert!(
            output.status.success(),
            "{}: {}",
            file.display(),
            text(&output)
        );
    }
}

#[test]
fn definitions_in_json_are_valid() {
    for line in read(&recorded("definitions.jsonl")).lines() {
        let definition: Definition =
            serde_json::from_str(line).unwrap_or_else(|error| panic!("{error} in {line}"));
        let problems = validate(&definition).err();
        assert!(problems.is_none(), "{problems:?} in {line}");
    }
}

/// Loads a configuration without starting a coordinator, and returns the log and the error.
///
/// `mesond restore` reads and checks the configuration first. Then it ends, because the backup does not exist.
fn load(file: &Path) -> String {
    let output = Command::new(binaries().join("mesond"))
        .args(["restore", "--node", "1", "--config"])
        .arg(file)
        .arg(recorded("missing-backup"))
        .env_remove("MESON_LOG")
        .output();
    text(&output.unwrap())
}

#[test]
fn configurations_load() {
    // Only root can run Slurm jobs as the users that these files name.
    if !as_root() {
        return;
    }
    for file in with_ending(&recorded("config"), "toml") {
        let mut printed = load(&file);
        // The shipped files are for other users than root. They tell root to name the user of the steps.
        if printed.contains("pool.user: it is missing") {
            let config = std::fs::read_to_string(&file).unwrap();
            let copy = tempfile::NamedTempFile::new().unwrap();
            let config = config.replace("\n[[pool]]", "\n[[pool]]\nuser = \"nobody\"");
            std::fs::write(&copy, config).unwrap();
            printed = load(copy.path());
        }
        assert!(
            printed.contains("missing-backup"),
            "{}: {printed}",
            file.display()
        );
    }
}
