//! Builds the tests of Rust. The profiles in `.config/nextest.toml` select among them.

use std::fs::File;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;

use crate::shell::{self, cache, cargo, program};
use crate::{setup, verify};

pub(super) struct RustTests {
    nextest: PathBuf,
    /// The list of test programs. With it, nextest needs no lock on the build folder.
    programs: PathBuf,
    /// Creates the command that has built them. Another one would compile them again.
    cargo: fn() -> Command,
}

impl RustTests {
    /// Builds all programs and tests, and runs `work` at the same time.
    pub(super) fn build(
        verifies: bool,
        work: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        let cargo = if verifies {
            verify::checking_cargo
        } else {
            cargo
        };
        // The system tests start the programs of other packages, which cargo does not build for them.
        let mut build = cargo();
        build.args([
            "build",
            "--workspace",
            "--bins",
            "--tests",
            "--examples",
            "--keep-going",
        ]);
        shell::run_beside(&mut build, work)?;

        let nextest = setup::cargo_tool("cargo-nextest")?;
        let programs = cache()?.join("test-programs.json");
        let file = File::create(&programs)
            .with_context(|| format!("cannot write {}", programs.display()))?;
        let mut list = shell::with_variables_of(&build, &nextest);
        list.args(["nextest", "list", "--workspace", "--tests"])
            .args(["--list-type", "binaries-only", "--message-format", "json"]);
        shell::run(list.stdout(file))?;
        Ok(Self {
            nextest,
            programs,
            cargo,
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

    /// Returns the command that runs the examples in doc comments.
    pub(super) fn examples(&self) -> Command {
        let mut examples = (self.cargo)();
        examples.args(["test", "--workspace", "--doc", "--quiet"]);
        examples
    }
}
