//! The program behind `cargo xtask demo --regions`: a training loses its whole region, and finishes in another one.

use std::{io::IsTerminal, path::PathBuf, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use meson_core::definition::Replication;
use meson_harness::{
    cluster::{Cluster, Http, run_id},
    command::interruption,
    history::Recorder,
    settings::{Group, Settings, Timing},
};
use meson_protocol::api::EventView;
use serde_json::Value;
use tokio::time::{Instant, sleep};

/// Each has the coordinator and the agent with its number, from 1. The first one is lost.
const REGIONS: [&str; 3] = ["eu", "us", "asia"];
const HOME: &str = REGIONS[0];
/// The region is lost after this number of lines in the training's log.
const LINES_BEFORE_LOSS: usize = 6;
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const LIMIT: Duration = Duration::from_secs(300);

#[derive(Parser)]
struct Options {
    /// The file `examples/regions/training.star`.
    workflow: String,
    /// A new folder for data and logs.
    folder: PathBuf,
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    let options = Options::parse();
    let mut stop = Box::pin(interruption()?);
    let cluster = tokio::select! {
        cluster = Box::pin(show(&options)) => cluster?,
        // Dropping the cluster ends all its processes.
        reason = &mut stop => return Err(reason),
    };
    if std::io::stdin().is_terminal() && std::io::stdout().is_terminal() {
        println!("   open it in a browser; Ctrl-C stops the demo");
        drop(stop.await);
    }
    cluster.stop().await;
    Ok(())
}

async fn start(options: &Options) -> Result<Cluster> {
    let regions = REGIONS.map(str::to_owned).to_vec();
    let settings = Settings {
        nodes: 3,
        agents: 3,
        stores: regions.clone(),
        default_store: Some(HOME.to_owned()),
        regions,
        pool_per_region: true,
        groups: ["", HOME]
            .map(|home| Group::new(home, Replication::Global, 1))
            .to_vec(),
        timing: Timing::REGIONS,
        spill_ms: 3_000,
        direct: true,
        ..Settings::default()
    };
    let (bin, folder) = (std::env::current_exe()?.with_file_name(""), &options.folder);
    std::fs::create_dir(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let recorder = Recorder::create(&folder.join("history.jsonl"), false)?;
    Cluster::start(&bin, folder, &settings, 1, None, &recorder).await
}

async fn show(options: &Options) -> Result<Cluster> {
    println!(
        "== three regions, each with a coordinator, a pool and a store: {}",
        REGIONS.join(", ")
    );
    let mut cluster = start(options).await?;
    println!(
        "   their logs are in {}",
        cluster.folder().join("logs").display()
    );

    println!("== for comparison: the training without a fault");
    let mut undisturbed = Training::submit(&cluster, options, "pause=0.0").await?;
    undisturbed.is_shown = false;
    let expected = undisturbed.finish().await?;

    println!("== the same training again; each checkpoint is stored in two regions");
    let mut training = Training::submit(&cluster, options, "pause=0.7").await?;
    while training.lines < LINES_BEFORE_LOSS {
        ensure!(
            training.look().await?.is_none(),
            "the training has ended before the loss"
        );
    }
    ensure!(
        training.region == HOME,
        "the training has not begun in {HOME}"
    );
    println!(
        "== {HOME} is lost: its coordinator, Mesos master and agent get kill -9, and its store is gone"
    );
    cluster.kill_node(1).await?;
    cluster.kill_master(0).await?;
    cluster.kill_agent(1, true).await?;
    cluster.exchange_store(Some(HOME))?;
    training.lost_at = Some(Instant::now());

    ensure!(
        training.finish().await? == expected,
        "the two trainings have different weights"
    );
    println!(
        "== ✓ the training has finished in {}, with identical weights",
        training.region
    );
    println!(
        "== the page of this run: {}/runs/{}",
        training.url, training.run
    );
    Ok(cluster)
}

/// Follows a run through a coordinator that survives.
struct Training {
    http: Http,
    url: String,
    run: String,
    began: Instant,
    lost_at: Option<Instant>,
    is_shown: bool,
    /// The last attempt that was placed, its region, and the number of its printed lines.
    attempt: u32,
    region: &'static str,
    lines: usize,
}

impl Training {
    async fn submit(cluster: &Cluster, options: &Options, param: &str) -> Result<Self> {
        let printed = cluster
            .mesonctl(&["run", &options.workflow, "--param", param, "--json"])
            .await?;
        Ok(Self {
            http: Http::new()?,
            url: cluster.directory().nodes[&2].clone(),
            run: run_id(&printed)?,
            began: Instant::now(),
            lost_at: None,
            is_shown: true,
            attempt: 0,
            region: "",
            lines: 0,
        })
    }

    /// Waits for the success, and returns the digest of the weights.
    async fn finish(&mut self) -> Result<String> {
        loop {
            if let Some(outputs) = self.look().await? {
                let weights = outputs["weights"]
                    .as_str()
                    .context("the training has no weights")?;
                println!("   accuracy {}, weights {weights}", outputs["accuracy"]);
                return Ok(weights.to_owned());
            }
        }
    }

    /// Prints what is new. Returns the outputs of the step if the run has succeeded.
    async fn look(&mut self) -> Result<Option<Value>> {
        sleep(CHECK_INTERVAL).await;
        ensure!(
            self.began.elapsed() < LIMIT,
            "the run {} does not end",
            self.run
        );
        let answer = self
            .http
            .get(&format!("{}/v1/runs/{}", self.url, self.run))
            .await;
        // There is no answer during an election.
        let Some(run) = answer.and_then(|it| it.json::<Value>()) else {
            return Ok(None);
        };
        if self.is_shown {
            self.find_attempt().await;
            self.print_log().await;
        }
        match run["state"].as_str() {
            Some("running") => Ok(None),
            Some("succeeded") => Ok(Some(run["steps"][0]["outputs"].clone())),
            _ => anyhow::bail!("the run {} has failed: {}", self.run, run["error"]),
        }
    }

    async fn find_attempt(&mut self) -> Option<()> {
        let url = format!("{}/v1/runs/{}/events?limit=1000", self.url, self.run);
        let events: Vec<EventView> = self.http.get(&url).await?.json()?;
        let launch = events.iter().rfind(|it| it.kind == "attempt_launching")?;
        let attempt = launch.attempt.filter(|it| *it > self.attempt)?;
        let (_, region) = (1..)
            .zip(REGIONS)
            .find(|(agent, _)| launch.text.contains(&format!("agent-{agent}")))?;
        (self.attempt, self.region, self.lines) = (attempt, region, 0);
        let after = self.lost_at?.elapsed().as_secs();
        println!("   attempt {attempt} starts in {region}, {after} s after the loss");
        Some(())
    }

    async fn print_log(&mut self) -> Option<()> {
        let url = format!(
            "{}/v1/tasks/{}.train.{}/logs/stdout",
            self.url, self.run, self.attempt
        );
        let log = self.http.get(&url).await.filter(|it| it.status == 200)?;
        let log = String::from_utf8_lossy(&log.body);
        for line in log.rsplit_once('\n')?.0.lines().skip(self.lines) {
            println!("   {:<4} │ {line}", self.region);
            self.lines += 1;
        }
        Some(())
    }
}
