//! `cargo xtask test`: every check and every test, with the real Spark, R, Docker, Kubernetes and S3.
//!
//! ```text
//! web interface ─ build ────────┬─ tests of Rust ─┬─ of Python ─ of TypeScript ───────┬─ times
//!               └ quick checks ─┤                 └─ of Rust with servers ────────────┤
//! installation ─────────────────┼─ at low priority: clippy, documentation, examples ──┤
//!                               └─ at low priority: simulations ──────────────────────┘
//! ```
//!
//! A test that cannot run fails. `tests/src/needs.rs` describes the variables that make it so.

use std::collections::BTreeSet;
use std::fs::File;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use clap::Args;

use crate::phases::Phases;
use crate::setup::{self, Tools};
use crate::shell::{self, cache, cargo, has, program, root, say, target};
use crate::{releases, verify, web};

/// Selects the simulations in nextest. They have their own clock, so they can wait for an idle processor.
const SIMULATIONS: &str = "package(meson-chaos) and test(/^simulation::/)";
/// Selects the tests that mostly wait for servers. They leave a processor to the tests of Python.
const WITH_SERVERS: &str =
    "package(meson-tests) and test(/^(kubernetes|masters|slurm|store|stored|workers)::/)";

/// The commands that run the tests of Rust. Without nextest, or with a filter, `main` has all of them.
struct RustTests {
    main: Command,
    simulations: Option<Command>,
    with_servers: Option<Command>,
}

#[derive(Args)]
pub(crate) struct Options {
    /// Skip the checks of `cargo xtask verify`.
    #[arg(long)]
    no_verify: bool,
    /// Run only tests whose names contain this text.
    filter: Option<String>,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let phases = Phases::new();
    let left_out = cache()?.join("left-out-tests");
    create(&left_out)?;
    let result = prepare(options, &phases);
    let result = result.and_then(|tools| test(options, &phases, &tools, &left_out));
    phases.print();
    let left_out = std::fs::read_to_string(&left_out)
        .with_context(|| format!("cannot read {}", left_out.display()))?;
    if !left_out.is_empty() {
        say("these tests did NOT run; they need micromamba from https://mamba.readthedocs.io");
        print!("{left_out}");
    }
    result
}

/// Builds all programs and tests. Installs programs and runs the quick checks at the same time.
fn prepare(options: &Options, phases: &Phases) -> anyhow::Result<Tools> {
    std::thread::scope(|scope| {
        let installing = scope.spawn(|| {
            phases.run("installation", || {
                web::install_servers().and_then(|()| setup::tools())
            })
        });
        phases.run("build of the web interface", web::build)?;
        // The system tests start the programs of other packages, which cargo does not build for them.
        let mut build = cargo();
        build.args(["build", "--workspace", "--bins", "--tests"]);
        let tools = phases.run("build of programs and tests", || {
            shell::run_beside(&mut build, || {
                if !options.no_verify {
                    verify::quick_checks(phases)?;
                }
                (installing.join()).unwrap_or_else(|panic| resume_unwind(panic))
            })
        })?;
        phases.run("build of released clients", releases::clients)?;
        Ok(tools)
    })
}

/// Runs all tests, also after a failure.
///
/// Tests with real processes wait most of the time, so simulations and the checks that compile use the idle processors.
fn test(options: &Options, phases: &Phases, tools: &Tools, left_out: &Path) -> anyhow::Result<()> {
    let rust = rust(options)?;
    let mut suites = Vec::new();
    let simulations = Vec::from_iter(rust.simulations.map(|it| ("simulations", it)));
    let mut checks = Vec::new();
    if !options.no_verify {
        checks.extend(verify::compiler_checks());
    }
    if options.filter.is_none() {
        for folder in python_folders(&shell::files()?) {
            suites.push((format!("tests of {folder}"), pytest(folder)));
        }
        let mut examples = cargo();
        examples.args(["test", "--workspace", "--doc", "--quiet"]);
        checks.push(("examples in the documentation", examples));
    }
    let run = |name: &str, mut suite: Command, how: fn(&mut Command) -> anyhow::Result<()>| {
        suite
            .envs(tools.variables())
            .env("PATH", &tools.path)
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("PYTEST_PLUGINS", setup::PYTEST_PLUGIN)
            .env("MESON_TEST_NO_SKIP", "1");
        if tools.lacks_micromamba() {
            suite.env("MESON_TEST_LEFT_OUT", left_out);
        }
        phases.run(name, || how(&mut suite)).err()
    };
    let mut errors = Vec::new();
    std::thread::scope(|scope| {
        let beside =
            [checks, simulations].map(|all| scope.spawn(move || run_when_idle(phases, &all)));
        errors.extend(run("tests of Rust", rust.main, shell::run));
        let with_servers = scope.spawn(|| {
            let run = |suite| run("tests of Rust with servers", suite, shell::run_quietly);
            Vec::from_iter(rust.with_servers.and_then(run))
        });
        for (name, suite) in suites {
            errors.extend(run(&name, suite, shell::run));
        }
        if options.filter.is_none() {
            errors.extend(phases.run("tests of TypeScript", web::test).err());
        }
        for thread in beside.into_iter().chain([with_servers]) {
            errors.extend(thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
    });
    for error in &errors {
        eprintln!("{error:#}");
    }
    ensure!(errors.is_empty(), "{} of the phases failed", errors.len());
    Ok(())
}

/// Runs commands one after the other at low priority, and returns their errors.
fn run_when_idle(phases: &Phases, commands: &[(&str, Command)]) -> Vec<anyhow::Error> {
    let errors = commands.iter().filter_map(|(name, command)| {
        let run = || shell::run_quietly(&mut shell::at_low_priority(command));
        phases.run(name, run).err()
    });
    errors.collect()
}

/// Returns the commands for the tests of Rust, which must be built.
fn rust(options: &Options) -> anyhow::Result<RustTests> {
    let programs = has("cargo-nextest").then(test_programs).transpose()?;
    let command = || {
        let mut test = cargo();
        match &programs {
            Some(list) => test
                .args(["nextest", "run", "--binaries-metadata"])
                .arg(list),
            None => test.args(["test", "--workspace", "--tests"]),
        };
        test.arg("--no-fail-fast").args(&options.filter);
        test
    };
    if programs.is_none() || options.filter.is_some() {
        return Ok(RustTests {
            main: command(),
            simulations: None,
            with_servers: None,
        });
    }
    let (mut main, mut simulations, mut with_servers) = (command(), command(), command());
    main.args(["-E", &format!("not (({SIMULATIONS}) or ({WITH_SERVERS}))")]);
    with_servers.args(["-E", WITH_SERVERS]);
    simulations.args(["--profile", "idle", "-E", SIMULATIONS]);
    Ok(RustTests {
        main,
        simulations: Some(simulations),
        with_servers: Some(with_servers),
    })
}

/// Writes the list of test programs to a file. With it, nextest does not wait for clippy's lock on the build folder.
fn test_programs() -> anyhow::Result<PathBuf> {
    let path = cache()?.join("test-programs.json");
    let mut list = cargo();
    list.args(["nextest", "list", "--workspace", "--tests"])
        .args(["--list-type", "binaries-only", "--message-format", "json"]);
    shell::run(list.stdout(create(&path)?))?;
    Ok(path)
}

fn pytest(folder: &str) -> Command {
    let mut pytest = program("python3");
    pytest
        .args(["-m", "pytest", "-q", "-p", "no:cacheprovider"])
        .current_dir(root().join(folder))
        .env("MESON_BIN", target("debug"));
    pytest
}

/// Returns the Python package and the examples that have tests. A system test runs those of the Metaflow extension.
fn python_folders(files: &[String]) -> BTreeSet<&str> {
    let examples = files.iter().filter_map(|file| {
        let (folder, name) = file.rsplit_once('/')?;
        let is_test = name.starts_with("test_") && name.ends_with(".py");
        (is_test && folder.starts_with("examples/")).then_some(folder)
    });
    examples.chain(["sdk/python"]).collect()
}

fn create(path: &Path) -> anyhow::Result<File> {
    File::create(path).with_context(|| format!("cannot write {}", path.display()))
}
