//! `cargo xtask test`: the checks and the tests, with the real Spark, R, Docker, Kubernetes and S3.
//!
//! ```text
//! web interface ─ build, with clippy and rustdoc ─┬─ released client ──┬─ tests of Rust ────────────────────┬─ times
//!               └ other checks ───────────────────┤                    ├─ tests of Python ─ of TypeScript ──┤
//! installation ───────────────────────────────────┘                    └─ at low priority: simulations ─────┘
//! ```
//!
//! * [`rust`], [`python`], [`clusters`]: the commands of the suites.
//! * [`left_out`]: the tests that could not run.

mod clusters;
mod left_out;
mod python;
mod rust;

use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::process::Command;
use std::thread::ScopedJoinHandle;

use anyhow::ensure;
use clap::Args;

use self::left_out::LeftOut;
use self::rust::RustTests;
use crate::phases::Phases;
use crate::shell::{self, say};
use crate::tools::{Tool, Tools};
use crate::{linters, releases, verify, web};

#[derive(Args)]
pub(crate) struct Options {
    /// Run only the short tests that need neither root nor a server, without the checks.
    #[arg(long)]
    quick: bool,
    /// Run only the long tests, which a full run leaves out. The filter `callbacks` selects those with PyTorch,
    /// `clusters` those on a busy Slurm and Kubernetes, `cgroups` those in a virtual machine, and
    /// `differential` generated Python workflows.
    #[arg(long, conflicts_with = "quick")]
    long: bool,
    /// Skip the checks of `cargo xtask verify`.
    #[arg(long)]
    no_verify: bool,
    /// Run only the tests of Rust whose names contain this text, and install only what they need.
    filter: Option<String>,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let run = TestRun {
        phases: Phases::new(),
        left_out: LeftOut::new()?,
    };
    let result = match (&options.filter, options.quick) {
        (filter, _) if options.long => run.long(filter.as_deref()),
        (Some(filter), true) => run.filtered("quick", filter),
        (Some(filter), false) => run.filtered("default", filter),
        (None, true) => run.quick(),
        (None, false) => run.full(!options.no_verify),
    };
    run.phases.print();
    result.and(run.left_out.report())
}

struct TestRun {
    phases: Phases,
    left_out: LeftOut,
}

impl TestRun {
    /// Runs all tests, even after one has failed.
    fn full(&self, verifies: bool) -> anyhow::Result<()> {
        let (tools, rust) = self.prepare(verifies)?;
        let folders = python::folders()?;
        all_passed(std::thread::scope(|scope| {
            let idle = scope.spawn(|| {
                let suites = [
                    ("examples in the documentation", rust.examples()),
                    (
                        "simulations and state machines",
                        rust.command("simulations"),
                    ),
                ];
                suites.map(|(name, suite)| {
                    self.quiet_suite(name, &tools, || Ok(shell::at_low_priority(&suite)))
                })
            });
            let others = scope.spawn(|| {
                let mut results = Vec::new();
                for folder in &folders {
                    let name = format!("tests of {folder}");
                    results.push(self.quiet_suite(&name, &tools, || python::all(folder)));
                }
                results.extend(self.front_ends(&tools, &format!("not ({})", python::LARGE)));
                results.push(self.phase("tests of TypeScript", web::test));
                // The build needs all processors, and the last tests of Rust do not.
                if verifies {
                    results.push(self.phase("lints of TypeScript", linters::typescript));
                }
                results
            });
            let mut results = vec![self.rust_suite(&tools, rust.command("full"))];
            results.extend(joined(others));
            results.extend(joined(idle));
            results
        }))
    }

    /// Builds all programs and tests. Installs programs and runs the checks at the same time.
    fn prepare(&self, verifies: bool) -> anyhow::Result<(Tools, RustTests)> {
        let mut tools = Tools::new()?;
        let rust = std::thread::scope(|scope| {
            let installing =
                scope.spawn(|| self.phases.run("installation", || tools.install_all()));
            self.phase("build of the web interface", web::build)?;
            self.phases.run("build of programs and tests", || {
                RustTests::build(verifies, || {
                    if verifies {
                        verify::quick_checks(&self.phases)?;
                        self.phase("workflows for GitHub", verify::workflows)?;
                    }
                    let mut problems = joined(installing)?.into_iter();
                    problems.try_for_each(|it| self.left_out.excuse("installation", Err(it.into())))
                })
            })
        })?;
        self.phase("build of the released client", || releases::clients(1))?;
        Ok((tools, rust))
    }

    /// Runs the selected tests of the front end on the oldest and the newest Python.
    fn front_ends(&self, tools: &Tools, selection: &str) -> [anyhow::Result<()>; 2] {
        python::OLDEST_AND_NEWEST.map(|version| {
            self.quiet_suite(&format!("front end on Python {version}"), tools, || {
                let mut pytest = python::front_end(Some(version))?;
                pytest.args(["-k", selection]);
                Ok(pytest)
            })
        })
    }

    fn quick(&self) -> anyhow::Result<()> {
        let (tools, rust) = (Tools::new()?, self.build()?);
        all_passed(std::thread::scope(|scope| {
            let python = scope
                .spawn(|| self.quiet_suite("Python front end", &tools, || python::front_end(None)));
            vec![
                self.rust_suite(&tools, rust.command("quick")),
                joined(python),
            ]
        }))
    }

    fn long(&self, filter: Option<&str>) -> anyhow::Result<()> {
        let callbacks = || {
            self.build()?;
            self.quiet_suite("tests of the callbacks", &Tools::new()?, python::callbacks)
        };
        let clusters = || {
            self.build()?;
            self.quiet_suite(
                "tests on shared clusters",
                &Tools::new()?,
                clusters::command,
            )
        };
        let cgroups = || {
            self.build()?;
            self.quiet_suite("tests of control groups", &Tools::new()?, clusters::cgroups)
        };
        let differential = || {
            self.build()?;
            let mut tools = Tools::new()?;
            Tool::named("Python packages").map_or(Ok(()), |it| tools.install(it))?;
            self.quiet_suite("generated Python workflows", &tools, python::differential)
        };
        match filter {
            Some("differential") => differential(),
            Some("clusters") => clusters(),
            Some("cgroups") => cgroups(),
            Some("callbacks") => callbacks(),
            Some(filter) => self.filtered("long", filter),
            None => all_passed(vec![
                self.filtered("long", "_"),
                differential(),
                all_passed(self.front_ends(&Tools::new()?, python::LARGE).into()),
                callbacks(),
                cgroups(),
                clusters(),
            ]),
        }
    }

    /// Runs some tests. If a test reports a missing tool, installs it and runs that test again.
    fn filtered(&self, profile: &str, filter: &str) -> anyhow::Result<()> {
        let mut tools = Tools::new()?;
        let mut selection = vec![filter.to_owned()];
        let (mut tried, mut results) = (BTreeSet::new(), Vec::new());
        loop {
            // In each round, because `mesond` contains the web interface once it is built.
            let mut suite = self.build()?.command(profile);
            suite.arg("--").args(&selection);
            results.push(self.rust_suite(&tools, suite));
            let mut missing = self.left_out.tests_by_need()?;
            missing.retain(|need, _| tried.insert(need.clone()));
            let mut again = Vec::new();
            for (need, tests) in missing {
                if let Some(tool) = Tool::named(&need) {
                    say(format!(
                        "{need} is missing, so {} of these tests will run again",
                        tests.len()
                    ));
                    self.phase("installation", || tools.install(tool))?;
                    self.left_out.forget(&need)?;
                    again.extend(tests);
                }
            }
            if again.is_empty() {
                return all_passed(results);
            }
            selection = [vec!["--exact".to_owned()], again].concat();
        }
    }

    fn build(&self) -> anyhow::Result<RustTests> {
        self.phases.run("build of programs and tests", || {
            RustTests::build(false, || Ok(()))
        })
    }

    /// Runs a phase. It is left out if this user cannot install what it needs.
    fn phase(&self, name: &str, work: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        self.phases.run(name, || self.left_out.excuse(name, work()))
    }

    fn rust_suite(&self, tools: &Tools, suite: Command) -> anyhow::Result<()> {
        self.phase("tests of Rust", || {
            shell::run(&mut self.equip(suite, tools))
        })
    }

    /// Runs a suite at the same time as another one. Its output is shown only if it fails.
    fn quiet_suite(
        &self,
        name: &str,
        tools: &Tools,
        suite: impl FnOnce() -> anyhow::Result<Command>,
    ) -> anyhow::Result<()> {
        self.phase(name, || {
            shell::run_quietly(&mut self.equip(suite()?, tools))
        })
    }

    fn equip(&self, mut suite: Command, tools: &Tools) -> Command {
        if suite.get_envs().all(|(name, _)| name != "PATH") {
            suite.env("PATH", &tools.path);
        }
        suite
            .envs(tools.variables())
            // Each process of Python would compile all its modules again.
            .env_remove("PYTHONDONTWRITEBYTECODE")
            .env("MESON_TEST_LEFT_OUT", self.left_out.file())
            .env("MESON_TEST_NO_SKIP", "1");
        suite
    }
}

fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| resume_unwind(panic))
}

fn all_passed(results: Vec<anyhow::Result<()>>) -> anyhow::Result<()> {
    let errors: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    for error in &errors {
        eprintln!("{error:#}");
    }
    ensure!(errors.is_empty(), "{} of the phases failed", errors.len());
    Ok(())
}
