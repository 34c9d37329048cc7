//! Runs the recorded session and Python programs against a present coordinator, with the present and the released client.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use meson_launcher::run;
use meson_tests::{Dev, binaries, needs, path, root, text};
use serde_json::Value;

use super::records::{assert_kept, entries, lines, read, recorded, release, with_ending};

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

    /// Runs the recorded session, and compares its JSON fields and the variables of its steps.
    fn check_session(&self) {
        let session = recorded("session");
        let (dev, folder) = (Dev::start(&AGENTS), tempfile::tempdir().unwrap());
        for file in entries(&session) {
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
            let file = recorded(name);
            assert_kept(&file, &lines(&read(&file)), &present);
        }
    }

    /// Runs the recorded Python programs, and compares their results.
    fn check_python(&self) {
        let (dev, folder) = (Dev::start(&AGENTS), tempfile::tempdir().unwrap());
        for program in with_ending(&recorded("python"), "py") {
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
fn session_prints_its_json_fields_and_variables() {
    Client::present().check_session();
}

#[test]
fn python_programs_give_their_results() {
    Client::present().check_python();
}

#[test]
fn examples_of_the_guides_pass_their_checks() {
    // An example calls `table()`, which needs pandas.
    if !needs::python_packages() {
        return;
    }
    let (script, guides) = (
        root().join("tests/released/check_guides.py"),
        recorded("guides"),
    );
    let (dev, folder) = (Dev::start(&AGENTS), tempfile::tempdir().unwrap());
    let printed = Client::present().run(&dev, "python3", &[&script, &guides], folder.path());
    let checks = read(&guides.join("checks.jsonl")).lines().count();
    assert_eq!(printed, lines(&format!("{checks} checks passed")));
}

#[test]
fn released_python_package_works_with_the_coordinator() {
    let folder = tempfile::tempdir().unwrap();
    let (archive, source) = (
        folder.path().join("python.tar"),
        format!("{}:sdk/python/src", release().1),
    );
    let mut pack = Command::new("git");
    pack.args(["archive", &source, "--output"]).arg(&archive);
    run(pack.current_dir(root())).expect("the clone has the whole history");
    run(Command::new("tar")
        .arg("-xf")
        .arg(&archive)
        .current_dir(&folder))
    .unwrap();
    let python = folder.path().to_owned();
    Client {
        python,
        ..Client::present()
    }
    .check_python();
}

/// This is a long test, because `cargo xtask test` must first build that program.
#[test]
fn released_mesonctl_works_with_the_coordinator() {
    if let Some(programs) = needs::released_programs() {
        let python = programs.join("python");
        Client { programs, python }.check_session();
    }
}
