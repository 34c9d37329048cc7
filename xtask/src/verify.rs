//! `cargo xtask verify` checks the source without running it. `cargo xtask fix` repairs what a program can.

use std::path::PathBuf;

use crate::phases::Phases;
use crate::setup::{cargo_tool, conda};
use crate::shell::{cargo, program, root, run};
use crate::tools::from_conda;
use crate::{checks, linters};

pub(crate) const RUST_LINTS: &str = "lints and documentation of Rust";

/// Checks language, structure, formatting, lints, dependencies and documentation. The quick checks come first.
pub(crate) fn verify() -> anyhow::Result<()> {
    let phases = Phases::new();
    quick_checks(&phases)?;
    phases.run("lints of TypeScript", linters::typescript)?;
    phases.run(RUST_LINTS, rust_lints)?;
    phases.run("workflows for GitHub", workflows)
}

/// Runs the checks that compile nothing, and need neither Node.js nor micromamba.
pub(crate) fn quick_checks(phases: &Phases) -> anyhow::Result<()> {
    phases.run("language and structure", checks::run)?;
    phases.run("formatting", || {
        run(cargo().args(["fmt", "--all", "--check"]))
    })?;
    phases.run("lints and types of Python", linters::python)?;
    phases.run("dependencies", || {
        // `.github/workflows/advisories.yml` checks advisories. They need access to GitHub, and change without a commit.
        let mut deny = program(cargo_tool("cargo-deny")?);
        deny.args(["--log-level", "error", "check"]);
        run(deny.args(["bans", "licenses", "sources"]))
    })
}

/// Checks the workflows for GitHub Actions.
pub(crate) fn workflows() -> anyhow::Result<()> {
    const NAME: &str = "actionlint";
    let programs = from_conda(NAME, conda(NAME, &[NAME], NAME)?)?;
    run(&mut program(programs.join(NAME)))
}

/// Runs clippy and rustdoc on each crate of ours that has changed since its last check.
pub(crate) fn rust_lints() -> anyhow::Result<()> {
    let mut check = cargo();
    check.args(["check", "--workspace", "--all-targets", "--keep-going"]);
    // With this wrapper, cargo does not take the results of a plain `cargo check`.
    run(check.env("RUSTC_WORKSPACE_WRAPPER", checked_rustc()))
}

/// Returns a wrapper for rustc that runs clippy and rustdoc on our crates.
pub(crate) fn checked_rustc() -> PathBuf {
    root().join("xtask/checked-rustc")
}

/// Formats the code and applies the fixes that the linters suggest.
pub(crate) fn fix() -> anyhow::Result<()> {
    run(cargo().args([
        "clippy",
        "--workspace",
        "--all-targets",
        "--fix",
        "--allow-dirty",
        "--allow-staged",
        "--quiet",
    ]))?;
    run(cargo().args(["fmt", "--all"]))?;
    linters::fix()
}
