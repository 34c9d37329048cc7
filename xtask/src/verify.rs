//! `cargo xtask verify` checks the source without running it. `cargo xtask fix` repairs what a program can.

use std::process::Command;

use crate::phases::Phases;
use crate::setup::cargo_deny;
use crate::shell::{cargo, program, run};
use crate::{checks, linters};

/// Checks language, structure, formatting, lints, dependencies and documentation. The quick checks come first.
pub(crate) fn verify() -> anyhow::Result<()> {
    let phases = Phases::new();
    quick_checks(&phases)?;
    for (name, mut check) in compiler_checks() {
        phases.run(name, || run(&mut check))?;
    }
    Ok(())
}

/// Runs the checks that compile nothing.
pub(crate) fn quick_checks(phases: &Phases) -> anyhow::Result<()> {
    phases.run("language and structure", checks::run)?;
    phases.run("formatting", || {
        run(cargo().args(["fmt", "--all", "--check"]))
    })?;
    phases.run("lints and types of Python", linters::python)?;
    phases.run("lints of TypeScript", linters::typescript)?;
    phases.run("dependencies", || {
        // Advisories are left out: they need a git repository that is not always reachable. Run
        // `cargo deny check advisories` where it is.
        let mut deny = program(cargo_deny()?);
        deny.args(["--log-level", "error", "check"]);
        run(deny.args(["bans", "licenses", "sources"]))
    })
}

/// Returns the checks that compile the workspace, with their names.
pub(crate) fn compiler_checks() -> [(&'static str, Command); 2] {
    let mut clippy = cargo();
    clippy.args(["clippy", "--workspace", "--all-targets", "--quiet"]);
    clippy.args(["--", "-D", "warnings"]);
    let mut doc = cargo();
    doc.args(["doc", "--workspace", "--no-deps", "--quiet"]);
    // Includes private items, because contributors read them and links may lead to them.
    doc.arg("--document-private-items").env(
        "RUSTDOCFLAGS",
        "-D warnings -A rustdoc::private_intra_doc_links",
    );
    [("lints of Rust", clippy), ("documentation", doc)]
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
