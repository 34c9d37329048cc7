//! Runs programs. Prints each command first, and fails with the program's own output.

use std::ffi::OsStr;
use std::io::Read;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, bail, ensure};

use crate::processor;

/// Returns the project's folder. It is read when the program runs, because clones may share a target folder.
pub(crate) fn root() -> PathBuf {
    let here = std::env::var_os("CARGO_MANIFEST_DIR");
    let here = here.map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")), PathBuf::from);
    here.parent().unwrap_or(&here).to_owned()
}

/// Returns the folder for downloads and data of demos. Git ignores it, and it is safe to delete.
pub(crate) fn cache() -> anyhow::Result<PathBuf> {
    let folder = root().join(".meson");
    std::fs::create_dir_all(&folder)
        .with_context(|| format!("cannot make {}", folder.display()))?;
    Ok(folder)
}

/// Returns the folder where cargo puts this workspace's programs.
pub(crate) fn target(profile: &str) -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR")
        .map_or_else(|| root().join("target"), PathBuf::from)
        .join(profile)
}

/// Returns all files that git tracks or would track, as paths from the project's folder.
pub(crate) fn files() -> anyhow::Result<Vec<String>> {
    let mut list = program("git");
    list.args([
        "ls-files",
        "-z",
        "--cached",
        "--others",
        "--exclude-standard",
    ]);
    let names = prints(&mut list);
    ensure!(
        !names.is_empty(),
        "cannot list the files of the project: `git ls-files` lists none; clone the repository again"
    );
    // A deleted file is listed until the deletion is committed.
    let names = names.split('\0').filter(|name| root().join(name).is_file());
    Ok(names.map(str::to_owned).collect())
}

/// Returns the files that differ from a commit, also new and deleted ones.
pub(crate) fn changed_files(commit: &str) -> anyhow::Result<Vec<String>> {
    let git = |arguments: &[&str]| {
        let output = program("git").args(arguments).output()?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "cannot list the changes since {commit}: {}",
            error.trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let changed = git(&[
        "diff",
        "-z",
        "--name-only",
        "--no-renames",
        "--end-of-options",
        commit,
        "--",
    ])?;
    let new = git(&["ls-files", "-z", "--others", "--exclude-standard"])?;
    Ok((changed + &new)
        .split_terminator('\0')
        .map(str::to_owned)
        .collect())
}

/// Prints a headline.
pub(crate) fn say(text: impl AsRef<str>) {
    println!("\x1b[1m== {}\x1b[0m", text.as_ref());
}

/// Returns a command that runs in the project's folder.
pub(crate) fn program(name: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(name);
    command.current_dir(root());
    command
}

/// Returns a command for the cargo that runs this program.
///
/// It does not inherit the variables that describe this package. `ring` watches them, so cargo would build it again, and
/// everything that uses it, after each change between `cargo build` and `cargo xtask`.
pub(crate) fn cargo() -> Command {
    let mut cargo = program(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    cargo
}

/// Returns the same command for the project's folder, but it leaves the processors to other programs that need them.
pub(crate) fn at_low_priority(command: &Command) -> Command {
    let mut nice = with_variables_of(command, "nice");
    nice.args(["-n", "19"])
        .arg(command.get_program())
        .args(command.get_args());
    nice
}

/// Returns a command for the project's folder, with the environment variables of another command.
pub(crate) fn with_variables_of(other: &Command, name: impl AsRef<OsStr>) -> Command {
    let mut command = program(name);
    for (name, value) in other.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
}

/// Returns whether a program is on the path.
pub(crate) fn has(name: &str) -> bool {
    std::env::var_os("PATH")
        .is_some_and(|path| std::env::split_paths(&path).any(|folder| folder.join(name).is_file()))
}

/// Runs a command, with its output shown.
pub(crate) fn run(command: &mut Command) -> anyhow::Result<()> {
    run_beside(command, || Ok(()))
}

/// Runs a command, with its output shown, and `work` at the same time. If `work` fails, the command is killed.
pub(crate) fn run_beside<T>(
    command: &mut Command,
    work: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let text = describe(command);
    println!("   $ {text}");
    let mut process = command
        .spawn()
        .with_context(|| format!("cannot start: {text}"))?;
    let done = work();
    if done.is_err() {
        // It may have ended already.
        let _ = process.kill();
    }
    let status = processor::wait(&mut process)?;
    let done = done?;
    if !status.success() {
        bail!("{text}: {status}");
    }
    Ok(done)
}

/// Runs a command. Its output is shown only in the error.
pub(crate) fn run_quietly(command: &mut Command) -> anyhow::Result<()> {
    let text = describe(command);
    let (mut reader, writer) = std::io::pipe()?;
    command.stdin(Stdio::null());
    let process = command.stdout(writer.try_clone()?).stderr(writer).spawn();
    // Otherwise the command would keep the pipe open.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut process = process.with_context(|| format!("cannot start: {text}"))?;
    let mut output = Vec::new();
    reader.read_to_end(&mut output)?;
    let status = processor::wait(&mut process)?;
    let output = String::from_utf8_lossy(&output);
    ensure!(status.success(), "{text}: {status}\n{output}");
    Ok(())
}

/// Returns whether a command succeeds. Its output is discarded.
pub(crate) fn succeeds(command: &mut Command) -> bool {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|s| s.success())
}

/// Returns what a command prints, even if it fails. Returns an empty text if it cannot start.
pub(crate) fn prints(command: &mut Command) -> String {
    command
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .output()
        .map(|output| String::from_utf8_lossy(&output.stdout).into_owned())
        .unwrap_or_default()
}

fn describe(command: &Command) -> String {
    std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(OsStr::to_string_lossy)
        .collect::<Vec<_>>()
        .join(" ")
}
