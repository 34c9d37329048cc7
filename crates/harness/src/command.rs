//! The options of `mesonctl chaos`, the order of its scenarios, and its output.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail};
use clap::{ArgGroup, Args, ValueEnum};
use futures::future::select_all;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    check::Promise,
    history::verdicts::Verdicts,
    repetition,
    report::{headline, interruptions, junit, merged, table, timeline},
    scenarios::{self, Outcome, Plan, Scenario, quick},
    servers::Servers,
    settings::{OwnWorkflows, Settings},
    staging::Staging,
};

const ROUNDS: u32 = 5;

/// The options that a quick test does not have.
const NOT_QUICK: [&str; 5] = ["config", "scenario", "rounds", "previous", "shipped_timing"];

#[derive(Args)]
#[command(group = ArgGroup::new("tested").args(["workflow", "command"]).multiple(true))]
pub struct Options {
    /// Names from --list, separated by commas, or `all` [default: failovers for a configuration of mesond, else leader-kill].
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    scenario: Vec<String>,
    /// Number of faults, one after the other [default: each fault of failovers or --faults once, else 5].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    rounds: Option<u32>,
    /// Seed of all random choices.
    #[arg(long, default_value_t = 1, value_name = "NUMBER")]
    seed: u64,
    /// Print the names of all scenarios.
    #[arg(long)]
    list: bool,
    /// A configuration of mesond. The test uses a copy of its topology on this machine, and none of its addresses.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Test this workflow with aimed faults, compare its results, and add it to the load. Can be repeated.
    #[arg(long, value_name = "FILE")]
    workflow: Vec<PathBuf>,
    /// A parameter for the workflows that declare it. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", requires = "workflow")]
    param: Vec<String>,
    /// Test only the workflows, on one node and without other load.
    #[arg(long, requires = "tested", conflicts_with_all = NOT_QUICK)]
    quick: bool,
    /// A secret for the steps, from the environment variable NAME or with this value. A command gets it as that variable. Can be repeated.
    #[arg(long, value_name = "NAME[=VALUE]", requires = "tested")]
    secret: Vec<String>,
    /// A shell command that checks outside effects after each of these runs. It gets MESON_RUN, and must exit with 0.
    #[arg(long, value_name = "COMMAND", requires = "tested")]
    check: Option<String>,
    /// A shell command that compares two versions of a file. It gets their paths, and exits with 0 if they are equal, or else with 1.
    #[arg(long, value_name = "COMMAND", requires = "tested")]
    compare: Option<String>,
    /// Approve this step whenever it waits for a decision. Can be repeated.
    #[arg(long, value_name = "STEP[=CHOICE]", requires = "workflow")]
    approve: Vec<String>,
    /// Kill a step after at most this many of its checkpoints.
    #[arg(long, default_value_t = 50, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    max_kills: u32,
    /// Also watch the files of a workflow with one step. That step then cannot use `sudo`.
    #[arg(long)]
    pub strict: bool,
    /// Let the finding with this name pass, like `cannot_move:count`. The report gives the names. Can be repeated.
    #[arg(long, value_name = "NAME")]
    accept: Vec<String>,
    /// Do not compare the curve, output, file or field with this name, like `seconds` or `logs/events.*`. Can be repeated.
    #[arg(long, value_name = "NAME", requires = "tested")]
    ignore: Vec<String>,
    /// The longest time for one run of these workflows, after its start or its last aimed fault.
    #[arg(long, default_value_t = 600, value_name = "SECONDS")]
    workflow_limit: u32,
    /// Write the report, `junit.xml` and a page per scenario to this folder [default: a temporary folder].
    #[arg(long, value_name = "DIR")]
    report: Option<PathBuf>,
    /// Keep data and logs even if the test has found nothing.
    #[arg(long)]
    keep: bool,
    /// Folder with mesond, mesonctl and meson-executor [default: the folder of this program].
    #[arg(long, value_name = "DIR")]
    bin: Option<PathBuf>,
    /// Folder with mesond of the previous release, for the scenarios `upgrade` and `growth`.
    #[arg(long, value_name = "DIR")]
    previous: Option<PathBuf>,
    /// Use the election timers of the shipped configurations. Otherwise some scenarios use longer ones.
    #[arg(long, conflicts_with = "config")]
    shipped_timing: bool,
    #[command(flatten)]
    script: Script,
}

/// A command to test, with the options of `mesonctl run` for it.
#[derive(Args)]
struct Script {
    /// After `--`: a command to test as with --quick, like `python train.py --epochs 3`.
    #[arg(last = true, value_name = "COMMAND", conflicts_with_all = NOT_QUICK)]
    command: Vec<String>,
    /// The folder in which that command saves its checkpoints.
    #[arg(long, value_name = "PATH", requires = "command")]
    checkpoint: Option<String>,
    /// The command resumes by itself from the files that it has written, and does not call Meson.
    #[arg(long, requires = "command", conflicts_with = "checkpoint")]
    resume: bool,
    /// Also send this file or folder for the command, even if it is large or ignored. Can be repeated.
    #[arg(long, value_name = "PATH", requires = "command")]
    data: Vec<String>,
    /// Set an environment variable of the command. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", requires = "command")]
    env: Vec<String>,
    /// Processor cores for the command.
    #[arg(long, requires = "command")]
    cpus: Option<String>,
    /// Memory for the command, like `8g`.
    #[arg(long, requires = "command")]
    mem: Option<String>,
    /// Set another argument of the command's step, like `keep=out`. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", requires = "command")]
    option: Vec<String>,
}

impl Options {
    fn own(&self) -> Result<OwnWorkflows> {
        let secret = |text: &String| {
            match text.split_once('=') {
            Some((name, value)) => Ok((name.to_owned(), value.into())),
            None => std::env::var(text).map(|value| (text.clone(), value.into())).map_err(|_| {
                anyhow!("cannot use --secret {text}: there is no environment variable with this name; set it")
            }),
        }
        };
        let script = &self.script;
        let flags = [
            ("checkpoint", script.checkpoint.as_slice()),
            ("data", &script.data),
            ("env", &script.env),
            ("cpus", script.cpus.as_slice()),
            ("mem", script.mem.as_slice()),
            ("option", &script.option),
        ];
        let flags = flags
            .iter()
            .flat_map(|(flag, values)| values.iter().map(move |it| format!("--{flag}={it}")));
        let mut own = OwnWorkflows {
            files: self.workflow.clone(),
            params: self.param.clone(),
            command: script.command.clone(),
            command_options: flags
                .chain(script.resume.then(|| "--resume".to_owned()))
                .collect(),
            secrets: self.secret.iter().map(secret).collect::<Result<_>>()?,
            check: self.check.clone(),
            approved: self.approve.clone(),
            ignored: self.ignore.clone(),
            compare: self.compare.clone(),
            most_kills: self.max_kills,
            resumes: script.resume,
            is_strict: self.strict,
            gets_aimed_faults: true,
            limit: Duration::ZERO,
        };
        if !own.is_empty() {
            own.limit = Duration::from_secs(self.workflow_limit.into());
        }
        Ok(own)
    }

    /// Returns a line for each name that has had no effect. It may have a typing error.
    fn without_effect(&self, verdicts: &Verdicts) -> String {
        let accepted = verdicts.accepted();
        let accepts = self.accept.iter().filter(|it| !accepted.contains(*it));
        let is_used = |name: &String| {
            verdicts
                .workflows
                .iter()
                .any(|it| it.ignored.contains(name))
        };
        let ignores = self.ignore.iter().filter(|it| !is_used(it));
        let accepts =
            accepts.map(|it| format!("note: --accept {it} fits no finding of this test\n"));
        let ignores = ignores.map(|it| format!("note: --ignore {it} has left nothing out\n"));
        accepts.chain(ignores).collect()
    }

    fn bin(&self) -> Result<PathBuf> {
        let beside = std::env::current_exe()?.with_file_name("");
        Ok(self.bin.clone().unwrap_or(beside))
    }
}

/// The cluster that gets the faults.
pub enum Place {
    /// The harness starts it on this machine.
    Here(Option<&'static dyn Servers>),
    Staging(Staging),
}

/// Runs the command in a runtime of its own.
pub fn run(options: &Options, place: Place, json: bool) -> ExitCode {
    if options.list {
        let names = Vec::from_iter(Scenario::value_variants().iter().map(|it| it.name()));
        println!(
            "{}",
            if json {
                json!(names).to_string()
            } else {
                names.join("\n")
            }
        );
        return ExitCode::SUCCESS;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build();
    let code = runtime
        .map_err(Into::into)
        .and_then(|it| it.block_on(run_all(options, place, json)));
    code.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::from(2)
    })
}

/// Handles Ctrl-C, SIGTERM and the end of the terminal from now on. The result completes with the first of them.
///
/// # Errors
/// The handlers cannot be installed.
pub fn interruption() -> Result<impl Future<Output = anyhow::Error>> {
    let mut signals = [
        signal(SignalKind::interrupt())?,
        signal(SignalKind::terminate())?,
        signal(SignalKind::hangup())?,
    ];
    Ok(async move {
        select_all(signals.iter_mut().map(|it| Box::pin(it.recv()))).await;
        anyhow!(Interrupted)
    })
}

#[derive(Debug)]
struct Interrupted;

impl std::fmt::Display for Interrupted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("interrupted")
    }
}

/// Returns success only if all scenarios ran, kept all promises, and found no mistake of the user.
async fn run_all(options: &Options, place: Place, json: bool) -> Result<ExitCode> {
    if let Some(folder) = &options.report {
        std::fs::create_dir_all(folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
    }
    let own = options.own()?;
    let (data, stop) = (temporary("meson-chaos-")?, interruption()?);
    let (mut outcomes, mut skipped) = (Vec::new(), Vec::new());
    let ended = match place {
        Place::Staging(staging) => staging
            .run(options.rounds, &own, data.path(), stop)
            .await
            .map(|it| outcomes.push(it)),
        Place::Here(_) if options.quick || !own.command.is_empty() => {
            let bin = options.bin()?;
            tokio::select! {
                ended = Box::pin(quick::run(&own, options.seed, &bin, data.path())) => ended.map(|it| outcomes.push(it)),
                reason = stop => Err(reason),
            }
        }
        Place::Here(servers) => {
            let settings = options
                .config
                .as_deref()
                .map(Settings::read)
                .transpose()?
                .unwrap_or_default();
            let settings = Settings {
                previous: options.previous.clone(),
                shipped_timing: options.shipped_timing,
                // `mesonctl chaos` adds no network to a user's machine.
                apart: servers.is_some(),
                own,
                servers,
                ..settings
            };
            let usual = [if settings.is_copy() {
                Scenario::Failovers
            } else {
                Scenario::LeaderKill
            }
            .name()];
            let names = if options.scenario.is_empty() {
                &usual[..]
            } else {
                &options.scenario
            };
            let selection = select(names, |scenario| scenario.impossible(&settings))?;
            skipped = selection.skipped;
            tokio::select! {
                ended = run_here(options, &settings, &selection.scenarios, data.path(), &mut outcomes) => ended,
                // Dropping the cluster ends all its processes.
                reason = stop => Err(reason),
            }
        }
    };
    for outcome in &mut outcomes {
        outcome.verdicts.accept(&options.accept);
    }
    if !outcomes.is_empty() {
        report(options, &outcomes, &skipped, json)?;
    }
    let kept = outcomes
        .iter()
        .all(|outcome| outcome.broken().next().is_none());
    let is_unclear = outcomes.iter().any(Outcome::is_unclear);
    let has_failed = ended.as_ref().is_err_and(|it| !it.is::<Interrupted>());
    let has_mistake = merged(&outcomes).mistakes() > 0;
    if (options.keep || !kept || has_mistake || has_failed || is_unclear)
        && data.path().read_dir()?.next().is_some()
    {
        eprintln!("data and logs: {}", data.keep().display());
    }
    ended.map(|()| match () {
        () if !kept => ExitCode::from(1),
        () if has_mistake => ExitCode::from(4),
        () if !skipped.is_empty() || is_unclear => ExitCode::from(3),
        () => ExitCode::SUCCESS,
    })
}

fn temporary(prefix: &str) -> Result<tempfile::TempDir> {
    tempfile::Builder::new()
        .prefix(prefix)
        .tempdir()
        .context("cannot create a temporary folder")
}

async fn run_here(
    options: &Options,
    settings: &Settings,
    scenarios: &[Scenario],
    data: &Path,
    outcomes: &mut Vec<Outcome>,
) -> Result<()> {
    let mut settings = settings.clone();
    for (number, scenario) in (1..).zip(scenarios.iter().copied()) {
        let name = scenario.name();
        eprintln!("{name} (seed {}): {}", options.seed, scenario.proves());
        let usual_rounds = match (scenario, scenario.parts(&settings)) {
            (Scenario::Failovers, Some(parts)) => parts.len() as u32,
            (Scenario::Layout, _) => 1,
            _ => ROUNDS,
        };
        let plan = Plan {
            scenario,
            rounds: options.rounds.unwrap_or(usual_rounds),
            seed: options.seed,
            bin: options.bin()?,
            folder: data.join(format!("{number}-{name}")),
            settings: settings.clone(),
            loud: true,
        };
        outcomes.push(
            scenarios::run(&plan)
                .await
                .with_context(|| format!("{name} was not completed"))?,
        );
        if let Some(error) = outcomes.last().and_then(|it| it.history.abort()) {
            bail!("{name} was not completed: {error}");
        }
        settings.own.gets_aimed_faults &= merged(outcomes)
            .workflows
            .iter()
            .all(|it| it.trials.is_empty());
    }
    Ok(())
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
            None if name == "all" => Scenario::value_variants().to_vec(),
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

fn report(options: &Options, outcomes: &[Outcome], skipped: &[String], json: bool) -> Result<()> {
    let folder = match &options.report {
        Some(folder) => folder.clone(),
        None => temporary("meson-report-")?.keep(),
    };
    let write = |name: &str, text: &str| {
        let path = folder.join(name);
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
        anyhow::Ok(path.display().to_string())
    };
    let (mut text, mut scenarios) = (table(outcomes), Vec::new());
    text.extend(skipped.iter().map(|line| format!("SKIPPED {line}\n")));
    text.push_str(&options.without_effect(&merged(outcomes)));
    let arguments = Vec::from_iter(std::env::args_os().map(|it| it.to_string_lossy().into_owned()));
    let command = repetition::command(&arguments, options.seed);
    text.push_str(&format!("\n{}\n", headline(outcomes)));
    let verdicts = merged(outcomes);
    let verdict = match () {
        () if outcomes.iter().any(|it| it.broken().next().is_some()) => "broken",
        () if verdicts.mistakes() > 0 => "mistake",
        () if outcomes.iter().any(Outcome::is_unclear) => "unclear",
        () => "passed",
    };
    text.push_str(&format!("to repeat it: {command}"));
    write("chaos.txt", &format!("{text}\n"))?;
    let junit = write("junit.xml", &junit(outcomes, skipped))?;
    for outcome in outcomes {
        let history = &outcome.history;
        let page = write(
            &format!("{}-{}.html", history.scenario, history.seed),
            &timeline(outcome, &command),
        )?;
        text.push_str(&format!("\ntimeline: {page}"));
        let promises = Promise::all().map(
            |it| json!({ "promise": it, "text": it.text(), "evidence": it.evidence(history), "not_tested": it.untested(history) }),
        );
        scenarios.push(json!({
            "name": history.scenario, "rounds": outcome.rounds, "promises": Vec::from_iter(promises), "violations": Vec::from_iter(outcome.broken()),
            "unclear": Vec::from_iter(outcome.late()),
            "interruptions": interruptions(history), "timeline": page, "left_out": Vec::from_iter(history.left_out()),
        }));
    }
    match json {
        true => println!(
            "{:#}",
            json!({
                "verdict": verdict, "mistakes": verdicts.mistakes(), "layout": verdicts.layout, "workflows": verdicts.workflows,
                "scenarios": scenarios, "skipped": skipped, "command": command, "junit": junit,
            })
        ),
        false => println!("\n{text}"),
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
        assert_eq!(
            selection.scenarios.len(),
            Scenario::value_variants().len() - 1
        );
    }
}
