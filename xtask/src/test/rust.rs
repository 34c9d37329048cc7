//! Builds the tests of Rust. The profiles in `.config/nextest.toml` select among them.
//!
//! All debug commands share this build, also a plain `cargo build --workspace`. So nothing here may change the features, the
//! profile, or a variable that cargo compares.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use serde_json::Value;

use super::scope::Scope;
use super::workspace::{FEATURES, Workspace};
use crate::releases::STARTED;
use crate::shell::{self, cache, cargo, program, target};
use crate::{setup, verify};

const ALL: &str = "--workspace";

pub(super) struct RustTests {
    nextest: PathBuf,
    /// The list of test programs. With it, nextest needs no lock on the build folder.
    programs: PathBuf,
    /// The arguments of cargo that select the packages.
    selection: Vec<String>,
    /// Whether the build has run clippy and rustdoc on all crates.
    pub(super) is_linted: bool,
}

impl RustTests {
    /// Builds all programs and tests, and runs `work` at the same time. With `lints`, a first build also runs clippy and rustdoc.
    pub(super) fn build_all(
        lints: bool,
        work: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        let mut build = cargo();
        build.args(["build", "--workspace", "--bins", "--tests", "--examples"]);
        build.args(["--keep-going", "--message-format=json-render-diagnostics"]);
        let lints = lints && !target("debug").join("mesond").exists();
        if lints {
            // Unlike a wrapper for the workspace, this one does not make cargo keep a second build.
            build.env("RUSTC_WRAPPER", verify::checked_rustc());
        }
        let messages = cache()?.join("build-messages.json");
        shell::run_beside(build.stdout(create(&messages)?), work)?;
        let is_linted = lints && !reuses_our_code(&std::fs::read_to_string(&messages)?);
        Self::list(vec![ALL.to_owned()], is_linted)
    }

    /// Builds the tests of some packages, and the programs that these may start.
    pub(super) fn build(workspace: &Workspace, packages: &BTreeSet<&str>) -> anyhow::Result<Self> {
        if packages.iter().any(|it| workspace.starts_programs(it)) {
            build_programs()?;
        }
        let selection = packages.iter().chain([&FEATURES]);
        Self::list(
            selection.map(|it| format!("--package={it}")).collect(),
            false,
        )
    }

    /// Lets nextest list the test programs. It builds those that are missing.
    fn list(selection: Vec<String>, is_linted: bool) -> anyhow::Result<Self> {
        let nextest = setup::cargo_tool("cargo-nextest")?;
        let programs = cache()?.join("test-programs.json");
        let mut list = shell::with_variables_of(&cargo(), &nextest);
        list.args(["nextest", "list", "--tests"])
            .args(&selection)
            .args(["--list-type", "binaries-only", "--message-format", "json"]);
        shell::run(list.stdout(create(&programs)?))?;
        Ok(Self {
            nextest,
            programs,
            selection,
            is_linted,
        })
    }

    /// Returns the command that runs the tests of a profile.
    pub(super) fn command(&self, profile: &str) -> Command {
        let mut test = program(&self.nextest);
        test.args(["nextest", "run", "--no-fail-fast", "--profile", profile]);
        if std::env::var_os("NEXTEST_TEST_THREADS").is_none() {
            // One more than processors, because many tests wait for other processes.
            let processors = std::thread::available_parallelism().map_or(1, usize::from);
            test.arg(format!("--test-threads={}", processors + 1));
        }
        test.arg("--binaries-metadata").arg(&self.programs);
        test
    }

    /// Does the same for the tests in a scope. The profile may have none of them.
    pub(super) fn command_for(&self, profile: &str, scope: &Scope) -> Command {
        let mut test = self.command(profile);
        if self.selection != [ALL] {
            test.args(["--no-tests=pass", "--filterset", &scope.filterset()]);
        }
        test
    }

    /// Returns the command that runs the examples in doc comments.
    pub(super) fn examples(&self) -> Command {
        let mut examples = cargo();
        examples
            .args(["test", "--doc", "--quiet"])
            .args(&self.selection);
        examples
    }
}

/// Builds the programs that tests start. Cargo does not build them for the tests of other packages.
pub(super) fn build_programs() -> anyhow::Result<()> {
    let names = STARTED
        .iter()
        .chain(&["machines"])
        .map(|name| format!("--bin={name}"));
    shell::run(cargo().args(["build", "--workspace"]).args(names))
}

fn create(file: &Path) -> anyhow::Result<File> {
    File::create(file).with_context(|| format!("cannot write {}", file.display()))
}

/// Returns whether cargo has found one of our crates compiled, so that no linter has read it:
/// <https://doc.rust-lang.org/cargo/reference/external-tools.html#artifact-messages>
fn reuses_our_code(messages: &str) -> bool {
    let mut messages = messages.lines().filter_map(|it| it.parse::<Value>().ok());
    messages.any(|it| {
        let package = it["package_id"].as_str().unwrap_or_default();
        it["fresh"] == true && package.starts_with("path+")
    })
}

#[test]
fn only_our_own_reused_crates_lack_their_lints() {
    let reuses =
        |id, fresh| reuses_our_code(&format!(r#"{{"package_id":"{id}","fresh":{fresh}}}"#));
    assert!(reuses("path+file:///a/crates/core#meson-core@1.0.0", true));
    assert!(!reuses(
        "path+file:///a/crates/core#meson-core@1.0.0",
        false
    ));
    assert!(!reuses("registry+https://example.org#serde@1.0.0", true));
}
