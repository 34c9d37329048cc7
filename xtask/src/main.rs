//! The project's own commands, `cargo xtask COMMAND`. Each one installs what it needs and prints its actions.
//!
//! * [`tools`]: the programs that the demo and the tests use. [`setup`]: installs packages.
//! * [`demo`], [`mod@test`], [`soak`], [`verify`], [`mod@bench`], [`chaos`], [`sim`]: one module per command.
//! * [`web`]: builds the web interface. [`wheel`]: builds the Python wheels. [`image`]: builds the container image.
//! * [`docs`]: builds the manual as a site.
//! * [`checks`]: checks of language and structure, for `verify`. [`linters`]: checks of Python and TypeScript.
//! * [`phases`]: measures the time of each phase of a command. [`processor`]: counts processor time.
//! * [`releases`], [`revision`]: build programs of earlier releases and of other revisions.
//! * [`defects`]: puts known defects back, for `sim`.
//! * [`shell`]: prints a command and runs it.

mod bench;
mod chaos;
mod checks;
mod defects;
mod demo;
mod dist;
mod docs;
mod image;
mod linters;
mod phases;
mod processor;
mod releases;
mod revision;
mod setup;
mod shell;
mod sim;
mod soak;
mod test;
mod tools;
mod verify;
mod web;
mod wheel;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Meson's own commands: cargo xtask COMMAND
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Install the programs that the tests need. `test` does this too.
    Setup,
    /// Install missing packages, then run the recommendation pipeline on this machine.
    Demo(demo::Options),
    /// Install missing packages, then run every check, and all tests but the long ones.
    Test(test::Options),
    /// Run the long trials for some time: chaos scenarios, simulations and known defects. Continues where it stopped.
    Soak(soak::Options),
    /// Build the web interface, if it has changed. `demo` and `test` do this too.
    Web,
    /// Build the Python wheels, with and without the programs, in `target/wheels`.
    Wheel,
    /// Build the manual as a site with search, in `.meson/docs/site`. A broken link fails it.
    Docs(docs::Options),
    /// Build a container image with all programs, for Kubernetes.
    Image(image::Options),
    /// Check language, structure, formatting, lints, dependencies and documentation. Changes nothing.
    Verify,
    /// Format the code and apply the fixes that the linters suggest.
    Fix,
    /// Measure speed, and print a table.
    Bench(bench::Options),
    /// Inject faults into a local cluster and check the promises of the design.
    Chaos(chaos::Options),
    /// Play random workflows with random actions, and compare each step with an interpreter.
    Combinations(chaos::Options),
    /// Simulate clusters with random faults, much faster than real ones, and check the promises of the design.
    Sim(sim::Options),
}

fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        // Without a backtrace, which would push the last lines of a command out of sight.
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Setup => tools::setup(),
        Command::Demo(options) => demo::run(&options),
        Command::Test(options) => test::run(&options),
        Command::Soak(options) => soak::run(&options),
        Command::Web => web::build(),
        Command::Wheel => wheel::build(),
        Command::Docs(options) => docs::build(&options),
        Command::Image(options) => image::build(&options),
        Command::Verify => verify::verify(),
        Command::Fix => verify::fix(),
        Command::Bench(options) => bench::run(&options),
        Command::Chaos(options) => chaos::run("chaos", &options),
        Command::Combinations(options) => chaos::run("combinations", &options),
        Command::Sim(options) => sim::run(&options),
    }
}
