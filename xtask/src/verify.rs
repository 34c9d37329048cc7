//! `cargo xtask verify` checks the source without running it. `cargo xtask fix` repairs what a program can.

use crate::checks;
use crate::setup::cargo_deny;
use crate::shell::{cargo, program, run, say};

/// Checks language, structure, formatting, lints, dependencies and documentation. The quick checks come first.
pub(crate) fn verify() -> anyhow::Result<()> {
    say("language and structure");
    checks::run()?;
    say("formatting");
    run(cargo().args(["fmt", "--all", "--check"]))?;
    say("lints");
    run(cargo().args([
        "clippy",
        "--workspace",
        "--all-targets",
        "--quiet",
        "--",
        "-D",
        "warnings",
    ]))?;
    say("dependencies");
    // Advisories are left out: they need a git repository that is not always reachable. Run
    // `cargo deny check advisories` where it is.
    run(program(cargo_deny()?).args([
        "--log-level",
        "error",
        "check",
        "bans",
        "licenses",
        "sources",
    ]))?;
    say("documentation");
    let mut doc = cargo();
    doc.args([
        "doc",
        "--workspace",
        "--no-deps",
        "--quiet",
        "--document-private-items",
    ]);
    // Includes private items, because contributors read them and links may lead to them.
    run(doc.env(
        "RUSTDOCFLAGS",
        "-D warnings -A rustdoc::private_intra_doc_links",
    ))
}

/// Formats the code and applies the fixes that clippy suggests.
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
    run(cargo().args(["fmt", "--all"]))
}
