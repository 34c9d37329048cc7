//! `cargo xtask demo --cluster`: runs the pipeline on three coordinators and two agents, and kills the
//! coordinator that leads it.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail};
use serde_json::Value;

use super::machines::Machines;
use super::processes::Processes;
use super::{PROFILE, Servers, moment, pause};
use crate::shell::{self, cache, program, root, say, target};
use crate::tools::Tools;

/// Limit for every state that the demo waits for, except the end of the pipeline.
const STATE_LIMIT: Duration = Duration::from_secs(120);
/// Limit for the pipeline, which trains models.
const PIPELINE_LIMIT: Duration = Duration::from_secs(1200);
/// The coordinator is killed while this step runs.
const LONG_STEP: &str = "train_all";

struct Cluster {
    servers: Box<dyn Servers>,
    /// The coordinator that is not asked.
    down: Option<u64>,
}

/// Runs the pipeline for a month and kills its coordinator.
pub(super) fn run(cohort: &str, tools: &Tools) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(tools)?;
    cluster.show(&["cluster", "status"])?;

    let pipeline = root().join("examples/recommendations/recommendations.star");
    let ratings = format!("ratings={}", tools.ratings()?.display());
    let submitted = cluster.mesonctl(&[
        "run",
        &pipeline.display().to_string(),
        "--param",
        &format!("cohort={cohort}"),
        "--param",
        &ratings,
    ])?;
    let run = submitted
        .lines()
        .next()
        .unwrap_or_default()
        .trim()
        .to_owned();
    say(format!(
        "run {run}: waiting until Spark trains the global model"
    ));
    wait(PIPELINE_LIMIT, "the training", || {
        let detail = cluster.status(&run)?;
        let state = detail["state"].as_str().unwrap_or_default();
        anyhow::ensure!(
            state == "running",
            "the run is {state} before anything was killed"
        );
        Ok((state_of(&detail, LONG_STEP) == Some("running")).then_some(()))
    })?;

    let before = cluster.status(&run)?;
    let (shard, leader) = (before["shard"].clone(), before["coordinator"].clone());
    let node = leader.as_u64().context("a coordinator has a number")?;
    let fault = cluster.servers.describe()[1];
    say(format!(
        "coordinator {leader} leads shard {shard} with this run: {fault}, now"
    ));
    let killed = moment();
    cluster.servers.end_node(node)?;
    cluster.down = Some(node);
    let next = wait(STATE_LIMIT, "another coordinator", || {
        // The other coordinators may not answer during the election.
        let Ok(detail) = cluster.status(&run) else {
            return Ok(None);
        };
        Ok((detail["coordinator"] != leader).then(|| detail["coordinator"].clone()))
    })?;
    println!(
        "   coordinator {next} took over {} ms later; Spark continues",
        killed.elapsed().as_millis()
    );

    let mut last = String::new();
    let ended = wait(PIPELINE_LIMIT, "the end of the pipeline", || {
        let detail = cluster.status(&run)?;
        let running = names(&detail, "running");
        if running != last && !running.is_empty() {
            println!("   running: {running}");
        }
        last = running;
        Ok((detail["state"] != "running").then_some(detail))
    })?;
    cluster.show(&["status", &run])?;
    anyhow::ensure!(
        ended["state"] == "succeeded",
        "the run {}: {}",
        ended["state"],
        ended["error"]
    );
    let step = step(&ended, LONG_STEP).context("the step is gone")?;
    println!(
        "   {LONG_STEP}: {} attempt(s), {} infrastructure failures: the new coordinator adopted the running task",
        step["attempts"], step["retries_used"]["platform"]
    );
    say(format!("starting coordinator {node} again"));
    cluster.servers.start_node(node)?;
    cluster.down = None;
    cluster.await_up()?;
    cluster.show(&["cluster", "status"])?;
    say(format!(
        "✓ {run} succeeded, although its coordinator was killed"
    ));
    super::result::print(cluster.command(&[]), cohort)?;
    super::serve("http://127.0.0.1:7071", &run)
}

impl Cluster {
    fn start(tools: &Tools) -> anyhow::Result<Self> {
        let folder = cache()?.join("demo-cluster");
        if folder.exists() {
            std::fs::remove_dir_all(&folder)?;
        }
        std::fs::create_dir(&folder)?;
        let servers: Box<dyn Servers> = match Machines::are_possible() {
            true => Box::new(Machines::start(&folder, tools)?),
            false => Box::new(Processes::start(&folder, tools)?),
        };
        say(servers.describe()[0]);
        println!("   their logs are in {}", folder.display());
        let cluster = Self {
            servers,
            down: None,
        };
        cluster.await_up()?;
        Ok(cluster)
    }

    /// Waits until every coordinator is up and every shard has a leader.
    fn await_up(&self) -> anyhow::Result<()> {
        wait(STATE_LIMIT, "all coordinators to be up", || {
            let Ok(view) = self.mesonctl(&["cluster", "status", "--json"]) else {
                return Ok(None);
            };
            let view: Value = serde_json::from_str(&view)?;
            let all = |list: &Value, good: &dyn Fn(&Value) -> bool| {
                list.as_array().is_some_and(|items| items.iter().all(good))
            };
            let up = all(&view["nodes"], &|node| node["state"] == "up")
                && all(&view["shards"], &|shard| !shard["leader"].is_null());
            Ok(up.then_some(()))
        })
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = program(target(PROFILE).join("mesonctl"));
        let nodes = (1..=3).filter(|it| Some(*it) != self.down);
        let urls = Vec::from_iter(nodes.map(|it| format!("http://127.0.0.1:707{it}")));
        command.args(arguments).env("MESON_URL", urls.join(","));
        command
    }

    fn mesonctl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let output = self.command(arguments).stdin(Stdio::null()).output()?;
        if !output.status.success() {
            bail!(
                "mesonctl {}: {}",
                arguments.join(" "),
                String::from_utf8_lossy(&output.stderr).trim()
            );
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn show(&self, arguments: &[&str]) -> anyhow::Result<()> {
        shell::run(&mut self.command(arguments))
    }

    fn status(&self, run: &str) -> anyhow::Result<Value> {
        let text = self.mesonctl(&["status", run, "--json"])?;
        serde_json::from_str(&text).context("mesonctl printed something else than JSON")
    }
}

fn step<'a>(detail: &'a Value, name: &str) -> Option<&'a Value> {
    detail["steps"]
        .as_array()?
        .iter()
        .find(|step| step["name"] == name)
}

fn state_of<'a>(detail: &'a Value, name: &str) -> Option<&'a str> {
    step(detail, name)?["state"].as_str()
}

/// Returns the names of the steps in this state, separated by commas.
fn names(detail: &Value, state: &str) -> String {
    let steps = detail["steps"].as_array().into_iter().flatten();
    let named = steps.filter(|step| step["state"] == state);
    let named: Vec<&str> = named.filter_map(|step| step["name"].as_str()).collect();
    named.join(", ")
}

/// Calls `look` until it returns a value.
fn wait<T>(
    limit: Duration,
    what: &str,
    mut look: impl FnMut() -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    let until = moment() + limit;
    loop {
        if let Some(found) = look()? {
            return Ok(found);
        }
        if moment() > until {
            bail!("{what}: not reached within {} s", limit.as_secs());
        }
        pause();
    }
}
