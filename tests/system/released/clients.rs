//! Runs released sessions and Python programs against a present coordinator, with present and with released clients.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use meson_tests::{Dev, amount, available, binaries, needs, path, root, text};
use serde_json::Value;

use super::records::{assert_kept, entries, lines, of_each_release, read, released, with_ending};

/// `record.py` starts its coordinator with the same options.
const AGENTS: [&str; 4] = ["--agents", "2", "--resources", "cpus:4;mem:4096"];

struct Client {
    /// The folder with `mesonctl`.
    programs: PathBuf,
    /// The folder with the Python package.
    python: PathBuf,
}

impl Client {
    fn present() -> Self {
        Self {
            programs: binaries(),
            python: root().join("sdk/python/src"),
        }
    }

    /// Returns the client that `cargo xtask test` builds for a release. `None`: it is missing.
    fn released(version: &str) -> Option<Self> {
        let revision = read(&released().join(version).join("revision"));
        let programs = root().join(format!(
            ".meson/releases/{version}-{}-debug",
            revision.trim()
        ));
        let python = programs.join("python");
        let is_built = programs.join("mesonctl").is_file() && python.join("meson").is_dir();
        available("released clients", is_built).then_some(Self { programs, python })
    }

    /// Runs a script with its arguments in `folder`, and returns the lines that it prints.
    fn run(
        &self,
        dev: &Dev,
        interpreter: &str,
        script: &[&Path],
        folder: &Path,
    ) -> BTreeSet<String> {
        let others = path();
        let folders = std::iter::once(self.programs.clone()).chain(std::env::split_paths(&others));
        let output = Command::new(interpreter)
            .args(script)
            .current_dir(folder)
            .env("PATH", std::env::join_paths(folders).unwrap())
            .env("PYTHONPATH", &self.python)
            .env("MESON_URL", dev.url())
            .env("XDG_CONFIG_HOME", folder)
            .env("no_proxy", "127.0.0.1")
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert!(output.status.success(), "{script:?}: {}", text(&output));
        lines(&String::from_utf8_lossy(&output.stdout))
    }

    /// Runs the session of a release, and compares its JSON fields and the variables of its steps.
    fn check_session(&self, session: &Path) {
        let (dev, folder) = (Dev::start(&AGENTS), tempfile::tempdir().unwrap());
        for file in entries(session) {
            std::fs::copy(&file, folder.path().join(file.file_name().unwrap())).unwrap();
        }
        let variables = self.run(&dev, "sh", &[&session.join("session.sh")], folder.path());
        let mut fields = BTreeSet::new();
        for file in with_ending(folder.path(), "json") {
            let value = serde_json::from_str(&read(&file)).unwrap();
            add_fields(
                &file.file_stem().unwrap().to_string_lossy(),
                &value,
                &mut fields,
            );
        }
        for (name, present) in [("fields.txt", fields), ("variables.txt", variables)] {
            let file = session.with_file_name(name);
            assert_kept(&file, &lines(&read(&file)), &present);
        }
    }

    /// Runs the Python programs of a release, and compares their results.
    fn check_python(&self, programs: &Path) {
        let (dev, folder) = (Dev::start(&AGENTS), tempfile::tempdir().unwrap());
        for program in with_ending(programs, "py") {
            let printed = self.run(&dev, "python3", &[&program], folder.path());
            let file = program.with_extension("txt");
            assert_kept(&file, &lines(&read(&file)), &printed);
        }
    }
}

/// Adds the path and the type of a value, and of all values in it, in the form of `fields.txt`.
fn add_fields(path: &str, value: &Value, fields: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(items) => {
            for item in items {
                add_fields(&format!("{path}[]"), item, fields);
            }
            "array"
        }
        Value::Object(entries) => {
            for (name, entry) in entries {
                add_fields(&format!("{path}.{name}"), entry, fields);
            }
            "object"
        }
    };
    // A field that was recorded without a value only has to exist.
    fields.extend([format!("{path} {kind}"), format!("{path} null")]);
}

#[test]
fn sessions_print_their_json_fields_and_variables() {
    for session in of_each_release("session") {
        Client::present().check_session(&session);
    }
}

#[test]
fn python_programs_give_their_results() {
    for programs in of_each_release("python") {
        Client::present().check_python(&programs);
    }
}

#[test]
fn examples_of_the_guides_pass_their_checks() {
    // An example calls `table()`, which needs pandas.
    if !needs::python_packages() {
        return;
    }
    let (script, all) = (
        released().join("check_guides.py"),
        of_each_release("guides"),
    );
    for (index, guides) in all.iter().enumerate() {
        let mut command = vec![script.as_path(), guides.as_path()];
        command.extend(all[..index].iter().map(PathBuf::as_path));
        let (dev, folder) = (Dev::start(&AGENTS), tempfile::tempdir().unwrap());
        let printed = Client::present().run(&dev, "python3", &command, folder.path());
        let checks = read(&guides.join("checks.jsonl")).lines().count();
        let expected = format!("{checks} checks passed or are in an earlier record");
        assert_eq!(printed, lines(&expected));
    }
}

#[test]
fn released_clients_work_with_the_present_coordinator() {
    let versions = read(&released().join("clients.txt"));
    for version in versions.lines().rev().take(amount(1, usize::MAX)) {
        let Some(client) = Client::released(version) else {
            return;
        };
        let release = released().join(version);
        client.check_session(&release.join("session"));
        client.check_python(&release.join("python"));
    }
}
