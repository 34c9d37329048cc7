//! Released workflow files compile, released definitions are valid, and released configurations load.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use meson_core::definition::Definition;
use meson_core::validate::validate;
use meson_tests::needs::as_root;
use meson_tests::{Dev, binaries, text};

use super::records::{entries, of_each_release, read, released, with_ending};

/// Safety rules that may refuse a released configuration: the key in the error, the remedy that the error must name,
/// and the section and the line that apply the remedy. They are in the order in which `mesond` checks them.
const SAFETY_RULES: [(&str, &str, &str, &str); 2] = [
    (
        "http.tls: other machines",
        "`insecure = true`",
        "[http]",
        "insecure = true",
    ),
    (
        "pool.user: it is missing",
        "set the user",
        "[[pool]]",
        "user = \"root\"",
    ),
];

/// Returns the files in or at `path`, with their paths from `top`.
fn contents(top: &Path, path: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    if path.is_dir() {
        return entries(path)
            .iter()
            .flat_map(|it| contents(top, it))
            .collect();
    }
    let name = path.strip_prefix(top).expect("it is below the top");
    vec![(name.to_owned(), std::fs::read(path).expect("a record"))]
}

#[test]
fn workflow_files_compile() {
    let dev = Dev::start(&[]);
    let folders = of_each_release("workflows");
    let mut checked = BTreeSet::new();
    for folder in folders.iter().flat_map(|it| entries(it)) {
        if !checked.insert(contents(&folder, &folder)) {
            continue;
        }
        for file in with_ending(&folder, "star") {
            let output = dev.mesonctl(&["check", file.to_str().unwrap()]);
            assert!(
                output.status.success(),
                "{}: {}",
                file.display(),
                text(&output)
            );
        }
    }
}

#[test]
fn definitions_in_json_are_valid() {
    for file in of_each_release("definitions.jsonl") {
        for line in read(&file).lines() {
            let definition: Definition = serde_json::from_str(line)
                .unwrap_or_else(|error| panic!("{}: {error} in {line}", file.display()));
            let problems = validate(&definition).err();
            assert!(problems.is_none(), "{problems:?} in {line}");
        }
    }
}

#[test]
fn old_words_warn_on_stderr_but_not_in_json() {
    let dev = Dev::start(&[]);
    let workflow = "a = noop(sla = \"2h\")\nworkflow(name = \"old\", flow = a)";
    let file = dev.file("old", workflow);
    let file = file.to_str().unwrap();
    for command in [
        &["check", file][..],
        &["run", file],
        &["deploy", file],
        &["step", file, "a"],
    ] {
        for format in [&[][..], &["--json"]] {
            let output = dev.mesonctl(&[command, format].concat());
            assert!(output.status.success(), "{}", text(&output));
            let stderr = String::from_utf8_lossy(&output.stderr);
            let warning = "`sla` is now called `deadline`";
            assert!(
                stderr.contains(warning) && stderr.contains("old.star:1:10"),
                "{command:?}: {stderr}"
            );
            assert_eq!(text(&output).matches(warning).count(), 1, "{command:?}");
        }
    }
}

/// Loads a configuration without starting a coordinator, and returns the log and the error.
///
/// `mesond restore` reads and checks the configuration first. Then it ends, because the backup does not exist.
fn load(file: &Path) -> String {
    let output = Command::new(binaries().join("mesond"))
        .args(["restore", "--node", "1", "--config"])
        .arg(file)
        .arg(released().join("missing-backup"))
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
    let copies = tempfile::tempdir().unwrap();
    let folders = of_each_release("config");
    for file in folders.iter().flat_map(|it| with_ending(it, "toml")) {
        let (mut config, mut printed) = (read(&file), load(&file));
        for (key, remedy, section, line) in SAFETY_RULES {
            if printed.contains(key) {
                assert!(printed.contains(remedy), "{printed}");
                config = config.replace(&format!("\n{section}"), &format!("\n{section}\n{line}"));
                let copy = copies.path().join("copy.toml");
                std::fs::write(&copy, &config).unwrap();
                printed = load(&copy);
            }
        }
        assert!(
            printed.contains("missing-backup"),
            "{}: {printed}",
            file.display()
        );
    }
}

#[test]
fn old_configuration_keys_are_logged_with_their_lines() {
    let log = load(&released().join("0.0.0/config/all-keys.toml"));
    assert_eq!(log.matches("key has a new name").count(), 4, "{log}");
    let expected = "all-keys.toml line=29 old=\"spill\" new=\"failover\"";
    assert!(log.contains(expected), "{log}");
}
