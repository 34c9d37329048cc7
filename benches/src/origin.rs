//! Finds out which code a measurement is from.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use meson_tests::root;

/// Changes of other files do not affect a figure.
const CODE: [&str; 6] = [
    "Cargo.toml",
    "Cargo.lock",
    "crates",
    "sdk",
    "benches/src",
    "benches/peers",
];

/// Returns the version of the programs in a folder.
pub(crate) fn release(bin: &Path) -> anyhow::Result<String> {
    let printed = output(Command::new(bin.join("mesond")).arg("--version"))?;
    let version = printed.strip_prefix("mesond ");
    Ok(version
        .context("cannot read the version of mesond")?
        .to_owned())
}

/// Returns the commit of the project, with `-dirty` if its code has other changes.
pub(crate) fn commit() -> anyhow::Result<String> {
    let git = |words: &[&str]| output(Command::new("git").current_dir(root()).args(words));
    let commit = git(&["rev-parse", "--short=8", "HEAD"])?;
    let changes = git(&[&["status", "--porcelain", "--"], &CODE[..]].concat())?;
    Ok(commit + if changes.is_empty() { "" } else { "-dirty" })
}

/// Cargo names the folder of the programs after their profile.
pub(crate) fn profile(bin: &Path) -> String {
    let folder = bin.file_name().unwrap_or_default();
    folder.to_string_lossy().into_owned()
}

fn output(command: &mut Command) -> anyhow::Result<String> {
    let done = command.output();
    let done = done.with_context(|| format!("cannot start {command:?}"))?;
    ensure!(done.status.success(), "{command:?} has failed");
    Ok(String::from_utf8(done.stdout)?.trim().to_owned())
}
