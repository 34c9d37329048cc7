//! Decides what happens to a test that cannot run on this machine. Every such test asks here before it returns.
//!
//! `cargo xtask test` names a file in `MESON_TEST_LEFT_OUT`. The test adds a line with its name, a tab and its need. The
//! command then installs the need, lists the test, or fails. Without the variable, the test is reported as skipped.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns whether a test may use a tool. `xtask/src/tools.rs` has the names of the tools that it can install.
pub fn available(tool: &str, installed: bool) -> bool {
    if !installed {
        match std::env::var_os("MESON_TEST_LEFT_OUT") {
            Some(file) => {
                let line = format!("{}\t{tool}\n", test_name());
                append(Path::new(&file), &line).expect("xtask creates the file");
            }
            None => report(&format!("it needs {tool}; see `cargo xtask setup`")),
        }
    }
    installed
}

/// Returns whether the test runs as root.
pub fn as_root() -> bool {
    available("root", nix::unistd::geteuid().is_root())
}

/// Returns whether a program is on the path.
pub fn program(name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    available(
        name,
        std::env::split_paths(&path).any(|it| it.join(name).is_file()),
    )
}

/// Returns whether `python3` has the packages of the tests, such as pandas and Metaflow.
pub fn python_packages() -> bool {
    let code = "import importlib.util as it; assert all(map(it.find_spec, ['metaflow', 'pandas']))";
    let found = Command::new("python3").args(["-c", code]).output();
    available("Python packages", found.is_ok_and(|it| it.status.success()))
}

/// Returns the folder that a variable names, if it contains this program from conda-forge.
pub fn from_conda(variable: &str, program: &str) -> Option<PathBuf> {
    let folder = std::env::var_os(variable).map(PathBuf::from);
    let folder = folder.filter(|it| it.join(program).is_file());
    available(program, folder.is_some());
    folder
}

/// Returns the folder with the programs of the previous release.
pub fn released_programs() -> Option<PathBuf> {
    let release = include_str!("../../chaos/previous-release").trim();
    let folder = format!(".meson/releases/{}-debug", release.replace(' ', "-"));
    let folder = crate::root().join(folder);
    available("released programs", folder.join("meson-executor").is_file()).then_some(folder)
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
pub(crate) fn test_name() -> String {
    let thread = std::thread::current();
    thread.name().unwrap_or("a test").to_owned()
}
