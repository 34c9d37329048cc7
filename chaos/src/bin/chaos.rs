//! `chaos --scenario NAME --rounds N --seed S`: injects N faults into a cluster and checks the promises. See
//! `README.md`.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result, bail};
use clap::Parser;
use meson_chaos::{
    report::{table, timeline},
    scenarios::{Outcome, Plan, Scenario, run},
    settings::Settings,
};
use tokio::signal::unix::{SignalKind, signal};

/// Injects faults into a local cluster under load, and checks the promises of the design.
#[derive(Parser)]
#[command(bin_name = "cargo xtask chaos", max_term_width = 100)]
struct Args {
    /// Names from --list, separated by commas, or `all`.
    #[arg(long, value_delimiter = ',', default_value = "leader-kill")]
    scenario: Vec<String>,
    /// Number of faults, one after the other.
    #[arg(long, default_value_t = 5)]
    rounds: u32,
    /// Seed of all random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Print the names of all scenarios.
    #[arg(long)]
    list: bool,
    /// Keep data and logs even if no promise was broken.
    #[arg(long)]
    keep: bool,
    /// Write the table and a timeline per scenario to this folder.
    #[arg(long, value_name = "DIR")]
    report: Option<PathBuf>,
    /// Folder with mesond, mesonctl, minimesos and meson-executor [default: the folder of this program].
    #[arg(long, value_name = "DIR")]
    bin: Option<PathBuf>,
    /// Folder with mesond of the previous release, for the scenario `upgrade`.
    #[arg(long, value_name = "DIR")]
    previous: Option<PathBuf>,
    /// Nodes, regions, timing, distances and load, in TOML.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Use the election timers of `cluster-config`. Otherwise some scenarios use longer ones.
    #[arg(long, conflicts_with = "config")]
    shipped_timing: bool,
}

#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    let args = Args::parse();
    if args.list {
        for scenario in Scenario::ALL {
            println!("{}", scenario.name());
        }
        return ExitCode::SUCCESS;
    }
    let outcome = tokio::select! {
        outcome = run_all(&args) => outcome,
        // Dropping the cluster ends all its processes.
        _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("interrupted")),
        () = terminated() => Err(anyhow::anyhow!("terminated")),
    };
    match outcome {
        Ok(code) => code,
        Err(error) => {
            eprintln!("chaos: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Returns when this process receives SIGTERM.
async fn terminated() {
    match signal(SignalKind::terminate()) {
        Ok(mut signals) => drop(signals.recv().await),
        Err(_) => std::future::pending().await,
    }
}

/// Returns success only if all scenarios ran and kept all promises.
async fn run_all(args: &Args) -> Result<ExitCode> {
    let mut settings = match &args.config {
        Some(path) => Settings::read(path)?,
        None => Settings::default(),
    };
    settings.previous.clone_from(&args.previous);
    settings.shipped_timing = args.shipped_timing;
    let Selection { scenarios, skipped } =
        select(&args.scenario, |scenario| scenario.impossible(&settings))?;
    let bin = match &args.bin {
        Some(bin) => bin.clone(),
        None => std::env::current_exe()?
            .parent()
            .map(Path::to_owned)
            .unwrap_or_default(),
    };
    let data = tempfile::Builder::new()
        .prefix("meson-chaos-")
        .tempdir()
        .context("make a folder for data and logs")?;
    let mut outcomes = Vec::new();
    let mut failure = None;
    for scenario in scenarios {
        println!(
            "{} (seed {}): {}",
            scenario.name(),
            args.seed,
            scenario.proves()
        );
        let plan = Plan {
            scenario,
            rounds: args.rounds,
            seed: args.seed,
            bin: bin.clone(),
            folder: data.path().join(scenario.name()),
            settings: settings.clone(),
            loud: true,
        };
        match run(&plan).await {
            Ok(outcome) => outcomes.push(outcome),
            Err(error) => {
                failure = Some(error.context(format!("{} was not completed", scenario.name())));
                break;
            }
        }
    }
    let mut text = String::new();
    if !outcomes.is_empty() {
        text = table(&outcomes);
    }
    text.extend(skipped.iter().map(|line| format!("SKIPPED {line}\n")));
    println!("\n{text}");
    let kept = outcomes.iter().all(|outcome| outcome.violations.is_empty());
    if let Some(folder) = &args.report {
        write_report(folder, &text, &outcomes)?;
    }
    if args.keep || !kept || failure.is_some() {
        println!("data and logs: {}", data.keep().display());
    }
    match failure {
        Some(error) => Err(error),
        None if !kept => Ok(ExitCode::from(1)),
        None if !skipped.is_empty() => Ok(ExitCode::from(3)),
        None => Ok(ExitCode::SUCCESS),
    }
}

#[derive(Debug, Default)]
struct Selection {
    scenarios: Vec<Scenario>,
    /// Name and reason for each scenario of `all` that cannot run.
    skipped: Vec<String>,
}

/// Returns the scenarios to run. Fails if a scenario that is named cannot run.
fn select(names: &[String], impossible: impl Fn(Scenario) -> Option<String>) -> Result<Selection> {
    let mut selection = Selection::default();
    for name in names {
        let scenarios = match Scenario::named(name) {
            Some(scenario) => vec![scenario],
            None if name == "all" => Scenario::ALL.to_vec(),
            None => bail!("unknown scenario {name:?}; --list shows all"),
        };
        for scenario in scenarios {
            match impossible(scenario) {
                None => selection.scenarios.push(scenario),
                Some(reason) if name == "all" => {
                    let line = format!("{}: {reason}", scenario.name());
                    selection.skipped.push(line);
                }
                Some(reason) => bail!("cannot run the scenario {name}: {reason}"),
            }
        }
    }
    Ok(selection)
}

fn write_report(folder: &Path, text: &str, outcomes: &[Outcome]) -> Result<()> {
    std::fs::create_dir_all(folder).with_context(|| format!("make {}", folder.display()))?;
    let write = |name: String, text: &str| {
        let path = folder.join(name);
        std::fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
        println!("report: {}", path.display());
        anyhow::Ok(())
    };
    write("chaos.txt".to_owned(), text)?;
    for outcome in outcomes {
        let name = format!("{}-{}.html", outcome.scenario.name(), outcome.history.seed);
        write(name, &timeline(outcome))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without_root(scenario: Scenario) -> Option<String> {
        (scenario == Scenario::DiskFull).then(|| "it needs root".to_owned())
    }

    #[test]
    fn named_scenario_that_cannot_run_is_an_error() {
        let names = ["leader-kill".to_owned(), "disk-full".to_owned()];
        let error = select(&names, without_root).unwrap_err().to_string();
        assert_eq!(error, "cannot run the scenario disk-full: it needs root");
    }

    #[test]
    fn all_lists_the_scenarios_that_cannot_run() {
        let selection = select(&["all".to_owned()], without_root).unwrap();
        assert_eq!(selection.skipped, ["disk-full: it needs root"]);
        assert_eq!(selection.scenarios.len(), Scenario::ALL.len() - 1);
    }
}
