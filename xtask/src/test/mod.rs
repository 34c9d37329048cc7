//! `cargo xtask test`: the checks and the tests, with the real Spark, R, Docker, Kubernetes and S3.
//!
//! ```text
//! web interface ─ build, with clippy and rustdoc ─┬─ tests of Rust ────────────────┬─ then also from the queue ─┬─ times
//!               └ other checks ───────────────────┤─ at low priority: simulations ─┘                            │
//! installation ───────────────────────────────────┘─ a queue: tests of Python, in parts, and of TypeScript ─────┘
//! ```
//!
//! * [`rust`], [`python`], [`clusters`]: the commands of the suites.
//! * [`scope`]: selects the tests that an edit can affect, by the packages of the [`workspace`].
//! * [`left_out`]: the tests that could not run. [`slowest`]: those that took the most time.

mod clusters;
mod left_out;
mod python;
mod rust;
mod scope;
mod slowest;
mod workspace;

use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::process::Command;
use std::sync::Mutex;
use std::thread::ScopedJoinHandle;

use anyhow::ensure;
use clap::Args;

use self::left_out::LeftOut;
use self::rust::RustTests;
use self::scope::Scope;
use self::workspace::Workspace;
use crate::phases::Phases;
use crate::shell::{self, say};
use crate::tools::{Tool, Tools};
use crate::{linters, verify, web};

const BUILD: &str = "build of programs and tests";

type Suite<'a> = Box<dyn FnOnce() -> anyhow::Result<()> + Send + 'a>;

#[derive(Args)]
pub(crate) struct Options {
    /// Run only the short tests that need neither root nor a server, without the checks.
    #[arg(long)]
    quick: bool,
    /// Run the long tests, and all other tests of Rust with larger amounts. The filter `python-package` selects
    /// those of the Python package, `callbacks` those with PyTorch,
    /// `clusters` those on a busy Slurm and Kubernetes, `cgroups` those in a virtual machine,
    /// `observer` programs like Go and gdb, `differential` generated Python workflows, and `reuse-referee` continued runs with real libraries.
    #[arg(long, conflicts_with = "quick")]
    long: bool,
    /// Run the checks, and only the tests that the changes since this commit can affect. Uncommitted ones count too.
    #[arg(long, value_name = "COMMIT", num_args = 0..=1, require_equals = true, default_missing_value = "HEAD")]
    #[arg(conflicts_with_all = ["long", "filter"])]
    changed: Option<String>,
    /// Skip the checks of `cargo xtask verify`.
    #[arg(long)]
    no_verify: bool,
    /// Run only the tests of Rust whose names contain this text, and install only what they need.
    filter: Option<String>,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    slowest::forget()?;
    let workspace = Workspace::read()?;
    let scope = match &options.changed {
        Some(commit) => Scope::of_files(&workspace, &shell::changed_files(commit)?),
        None => Scope::everything(&workspace),
    };
    let run = TestRun {
        phases: Phases::new(),
        left_out: LeftOut::new()?,
        workspace,
    };
    let result = match (&options.filter, options.quick) {
        (filter, _) if options.long => run.long(filter.as_deref()),
        (Some(filter), true) => run.filtered("quick", filter),
        (Some(filter), false) => run.filtered("default", filter),
        (None, true) => run.quick(&scope),
        (None, false) => run.full(&scope, !options.no_verify),
    };
    slowest::print()?;
    run.phases.print();
    result.and(run.left_out.report())
}

struct TestRun {
    phases: Phases,
    left_out: LeftOut,
    workspace: Workspace,
}

impl TestRun {
    /// Runs all tests of the scope, even after one has failed.
    fn full(&self, scope: &Scope, verifies: bool) -> anyhow::Result<()> {
        let (tools, rust) = self.prepare(scope, verifies)?;
        let queue = Mutex::new(self.other_languages(&tools, scope, verifies)?.into_iter());
        let next = || queue.lock().ok()?.next();
        let work = || Vec::from_iter(std::iter::from_fn(next).map(|suite| suite()));
        all_passed(std::thread::scope(|threads| {
            let others = threads.spawn(work);
            let mut results = Vec::new();
            if let Some(rust) = &rust {
                let idle = threads.spawn(|| {
                    let simulations = rust.command_for("simulations", scope);
                    let suites = [
                        ("examples in the documentation", rust.examples()),
                        ("simulations and state machines", simulations),
                    ];
                    suites.map(|(name, suite)| {
                        self.quiet_suite(name, &tools, || Ok(shell::at_low_priority(&suite)))
                    })
                });
                results.push(self.rust_suite(&tools, rust.command_for("full", scope)));
                results.extend(joined(idle));
            }
            // One pytest leaves most of the processors idle.
            let third = threads.spawn(work);
            results.extend(work());
            results.extend(joined(third));
            results.extend(joined(others));
            results
        }))
    }

    /// Returns the suites beside those of Rust. Any of them can run at the same time.
    fn other_languages<'a>(
        &'a self,
        tools: &'a Tools,
        scope: &'a Scope,
        verifies: bool,
    ) -> anyhow::Result<Vec<Suite<'a>>> {
        let mut suites: Vec<Suite<'a>> = Vec::new();
        if scope.python {
            for part in python::parts()? {
                suites.push(Box::new(move || {
                    self.quiet_suite(&format!("tests of {}", part.name), tools, || {
                        part.without_long_tests()
                    })
                }));
            }
            for version in python::OLDEST_AND_NEWEST {
                let selection = format!("not ({})", python::LARGE);
                suites.push(Box::new(move || self.front_end(tools, version, &selection)));
            }
        } else {
            suites.push(Box::new(|| self.python_files(tools, scope)));
        }
        // The build needs all processors, and the last tests do not. Both phases may install the same packages.
        suites.push(Box::new(move || {
            let tests = scope
                .typescript
                .then(|| self.phase("tests of TypeScript", web::test));
            let lints = verifies.then(|| self.phase("lints of TypeScript", linters::typescript));
            tests.into_iter().chain(lints).collect()
        }));
        Ok(suites)
    }

    fn python_files(&self, tools: &Tools, scope: &Scope) -> anyhow::Result<()> {
        match python::existing(&scope.python_files) {
            files if files.is_empty() => Ok(()),
            files => self.quiet_suite("changed tests of Python", tools, || python::some(&files)),
        }
    }

    /// Builds the programs and the tests. Installs programs and runs the checks at the same time.
    fn prepare(&self, scope: &Scope, verifies: bool) -> anyhow::Result<(Tools, Option<RustTests>)> {
        let mut tools = Tools::new()?;
        let rust = std::thread::scope(|threads| {
            let installing =
                threads.spawn(|| self.phases.run("installation", || tools.install_all()));
            self.phase("build of the web interface", web::build)?;
            self.build_scope(scope, verifies, || {
                if verifies {
                    verify::quick_checks(&self.phases)?;
                    self.phase("workflows for GitHub", verify::workflows)?;
                }
                let mut problems = joined(installing)?.into_iter();
                problems.try_for_each(|it| self.left_out.excuse("installation", Err(it.into())))
            })
        })?;
        if verifies && !rust.as_ref().is_some_and(|it| it.is_linted) {
            self.phases.run(verify::RUST_LINTS, verify::rust_lints)?;
        }
        Ok((tools, rust))
    }

    /// Builds what the scope needs, and runs `work` too. `None`: it has no tests of Rust.
    fn build_scope(
        &self,
        scope: &Scope,
        lints: bool,
        work: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<Option<RustTests>> {
        self.phases.run(BUILD, || {
            if *scope == Scope::everything(&self.workspace) {
                return RustTests::build_all(lints, work).map(Some);
            }
            work()?;
            if scope.python || !scope.python_files.is_empty() {
                rust::build_programs()?;
            }
            let packages = Some(scope.packages()).filter(|it| !it.is_empty());
            packages
                .map(|it| RustTests::build(&self.workspace, &it))
                .transpose()
        })
    }

    /// Runs the selected tests of the front end on a version of Python.
    fn front_end(&self, tools: &Tools, version: &str, selection: &str) -> anyhow::Result<()> {
        self.quiet_suite(&format!("front end on Python {version}"), tools, || {
            let mut pytest = python::front_end(Some(version))?;
            pytest.args(["-k", selection]);
            Ok(pytest)
        })
    }

    fn quick(&self, scope: &Scope) -> anyhow::Result<()> {
        let (tools, rust) = (Tools::new()?, self.build_scope(scope, false, || Ok(()))?);
        all_passed(std::thread::scope(|threads| {
            let python = threads.spawn(|| match scope.python || !scope.python_files.is_empty() {
                true => self.quiet_suite("Python front end", &tools, || python::front_end(None)),
                false => Ok(()),
            });
            let rust = rust.map(|it| self.rust_suite(&tools, it.command_for("quick", scope)));
            rust.into_iter().chain([joined(python)]).collect()
        }))
    }

    fn long(&self, filter: Option<&str>) -> anyhow::Result<()> {
        let callbacks = || {
            self.phases.run(BUILD, rust::build_programs)?;
            self.quiet_suite("tests of the callbacks", &Tools::new()?, python::callbacks)
        };
        let clusters = || {
            self.phases.run(BUILD, rust::build_programs)?;
            self.quiet_suite(
                "tests on shared clusters",
                &Tools::new()?,
                clusters::command,
            )
        };
        let cgroups = || {
            self.phases.run(BUILD, rust::build_programs)?;
            self.quiet_suite("tests of control groups", &Tools::new()?, clusters::cgroups)
        };
        let with_packages = |name, suite: fn() -> anyhow::Result<Command>| {
            self.phases.run(BUILD, rust::build_programs)?;
            let mut tools = Tools::new()?;
            Tool::named("Python packages").map_or(Ok(()), |it| tools.install(it))?;
            self.quiet_suite(name, &tools, suite)
        };
        let differential = || with_packages("generated Python workflows", python::differential);
        let package = || with_packages("long tests of Python", python::long);
        let reuse = || {
            self.phases.run(BUILD, rust::build_programs)?;
            self.quiet_suite("referee for reuse", &Tools::new()?, python::reuse_referee)
        };
        let observer = || {
            self.phases.run(BUILD, rust::build_programs)?;
            self.quiet_suite(
                "programs with the observer",
                &Tools::new()?,
                python::observer,
            )
        };
        let large = |version| self.front_end(&Tools::new()?, version, python::LARGE);
        match filter {
            Some("python-package") => package(),
            Some("differential") => differential(),
            Some("reuse-referee") => reuse(),
            Some("observer") => observer(),
            Some("clusters") => clusters(),
            Some("cgroups") => cgroups(),
            Some("callbacks") => callbacks(),
            Some(filter) => self.filtered("long", filter),
            None => all_passed(vec![
                self.filtered("long", "_"),
                package(),
                differential(),
                reuse(),
                all_passed(python::OLDEST_AND_NEWEST.map(large).into()),
                callbacks(),
                observer(),
                cgroups(),
                clusters(),
            ]),
        }
    }

    /// Runs some tests. If a test reports a missing tool, installs it and runs that test again.
    fn filtered(&self, profile: &str, filter: &str) -> anyhow::Result<()> {
        let mut tools = Tools::new()?;
        let packages = self.workspace.with_text(filter)?;
        ensure!(
            !packages.is_empty(),
            "cannot find a test of Rust with {filter:?} in its name; check the spelling"
        );
        tools.install_for_machines()?;
        let mut selection = vec![filter.to_owned()];
        let (mut tried, mut results) = (BTreeSet::new(), Vec::new());
        loop {
            // In each round, because `mesond` contains the web interface once it is built.
            let build = || RustTests::build(&self.workspace, &packages);
            let mut suite = self.phases.run(BUILD, build)?.command(profile);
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
            .envs(crate::tools::no_proxy())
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
