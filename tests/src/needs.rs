//! Decides what happens to a test that cannot run on this machine. Every such test asks here before it returns.
//!
//! The test is reported as skipped, with the reason. `cargo xtask test` changes this with two variables:
//!
//! * `MESON_TEST_NO_SKIP`: the test fails.
//! * `MESON_TEST_LEFT_OUT`, only if micromamba is missing: a file. A test that needs a program from conda-forge adds its
//!   name to this file, and does not fail.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Returns whether a test may use a tool. If it is missing, the test fails or is reported as skipped.
pub fn available(tool: &str, installed: bool) -> bool {
    if !installed {
        skip(&format!(
            "{tool} is missing; `cargo xtask test` installs it"
        ));
    }
    installed
}

/// Returns whether the test runs as root. If it does not, it fails or is reported as skipped.
pub fn as_root() -> bool {
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root {
        skip("it needs root; run it as root");
    }
    is_root
}

/// Returns the folder that a variable names, if it contains this program from conda-forge.
pub(crate) fn from_conda(variable: &str, program: &str) -> Option<PathBuf> {
    let folder = std::env::var_os(variable).map(PathBuf::from);
    let folder = folder.filter(|it| it.join(program).is_file());
    if folder.is_none() {
        let reason =
            format!("{variable} names no folder with {program}; `cargo xtask setup` installs it");
        match std::env::var_os("MESON_TEST_LEFT_OUT") {
            Some(file) => {
                let line = format!("{}: needs {program}\n", test_name());
                append(Path::new(&file), &line).expect("xtask creates the file");
                report(&reason);
            }
            None => skip(&reason),
        }
    }
    folder
}

/// Fails the test, or reports it as skipped. The caller then returns.
pub fn skip(reason: &str) {
    assert!(
        std::env::var_os("MESON_TEST_NO_SKIP").is_none(),
        "cannot run the test: {reason}"
    );
    report(reason);
}

/// Prints the reason where the user sees it. Both runners count the test as passed, and hide what such a test prints.
fn report(reason: &str) {
    let line = format!("SKIPPED {}: {reason}\n", test_name());
    // nextest captures the streams of the test, so the line goes to nextest's own stream.
    let runner = format!("/proc/{}/fd/2", nix::unistd::getppid());
    if std::env::var_os("NEXTEST").is_none() || append(Path::new(&runner), &line).is_err() {
        // `cargo test` captures only the macros that print.
        let _ = io::stderr().write_all(line.as_bytes());
    }
}

fn append(path: &Path, line: &str) -> io::Result<()> {
    let mut file = File::options().append(true).open(path)?;
    file.write_all(line.as_bytes())
}

/// Returns the name of the running test, which is also the name of its thread.
fn test_name() -> String {
    let thread = std::thread::current();
    thread.name().unwrap_or("a test").to_owned()
}
