//! A running cluster and its measurements.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use futures::StreamExt;
use meson_core::definition::Definition;
use meson_harness::cluster::{Cluster, Http, Reading};
use meson_harness::history::Recorder;
use meson_harness::settings::Settings;
use meson_protocol::api::{ClusterView, Page, RunAccepted, RunSummary, SubmitRun};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::Plan;
use crate::usage::{memory_mb, temporary};

/// Submissions that run at the same time.
const CLIENTS: usize = 64;
/// A coordinator that needs longer to accept a run is considered hung.
pub(super) const ACCEPT: Duration = Duration::from_secs(30);
/// Runs that take longer are considered hung.
pub(super) const DEADLINE: Duration = Duration::from_secs(300);
/// Pause between two checks whether the runs have ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Each node begins a verification within this time after its start.
pub(super) const FIRST_VERIFICATION: Duration = Duration::from_secs(10);
/// Time for elections and connections after the start.
const SETTLE: Duration = Duration::from_secs(3);
/// Pause between two lines about a long wait.
const REPORT_EVERY: Duration = Duration::from_secs(5);

/// Repeats `attempt` until it succeeds. Its errors are printed as progress.
pub(super) async fn until<T>(
    goal: &str,
    pause: Duration,
    attempt: impl AsyncFn() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let (began, mut reported) = (Instant::now(), Instant::now());
    loop {
        match attempt().await {
            Err(error) if began.elapsed() < DEADLINE => {
                if reported.elapsed() > REPORT_EVERY {
                    println!("waiting for {goal}: {error:#}");
                    reported = Instant::now();
                }
                sleep(pause).await;
            }
            result => return result.with_context(|| format!("waited too long for {goal}")),
        }
    }
}

pub(super) struct Rig {
    pub(super) cluster: Cluster,
    pub(super) http: Http,
    /// Of the running nodes.
    pub(super) urls: Vec<String>,
    _folder: tempfile::TempDir,
}

impl Rig {
    pub(super) async fn start(plan: &Plan, settings: &Settings, seed: u64) -> anyhow::Result<Self> {
        let folder = temporary(plan.data.as_deref())?;
        let recorder = Recorder::create(&folder.path().join("history"), false)?;
        let path = folder.path().join("cluster");
        let cluster = Cluster::start(&plan.bin, &path, settings, seed, None, &recorder).await?;
        let urls = cluster.directory().nodes.into_values().collect();
        sleep(SETTLE).await;
        Ok(Self {
            cluster,
            http: Http::new()?,
            urls,
            _folder: folder,
        })
    }

    /// Returns the address of the first coordinator.
    pub(super) fn url(&self) -> anyhow::Result<&str> {
        let url = self.urls.first().map(String::as_str);
        url.context("the cluster has a node")
    }

    /// Returns the logs of all coordinators.
    pub(super) fn logs(&self) -> Vec<PathBuf> {
        let nodes = self.cluster.running().into_iter();
        nodes.map(|node| self.cluster.log(node)).collect()
    }

    pub(super) async fn stop(self) {
        self.cluster.stop().await;
    }

    /// Sends SIGKILL to a coordinator.
    pub(super) async fn kill(&mut self, node: u64) -> anyhow::Result<()> {
        let all = self.cluster.directory().nodes;
        self.urls.retain(|it| *it != all[&node]);
        self.cluster.kill_node(node).await
    }

    /// Starts a killed coordinator, and waits until it is ready.
    pub(super) async fn restart(&mut self, node: u64) -> anyhow::Result<()> {
        self.cluster.start_node(node)?;
        let url = self.cluster.directory().nodes[&node].clone();
        let (http, ready) = (&self.http, format!("{url}/readyz"));
        self.urls.push(url);
        until("the restarted node", 5 * CHECK_INTERVAL, async || {
            let answer = http.get(&ready).await.context("it does not answer")?;
            ensure!(answer.status == 200, "{}", answer.text());
            Ok(())
        })
        .await
    }

    /// Reads a path of the API from the first coordinator.
    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        let url = format!("{}{path}", self.url()?);
        let answer = self.http.get(&url).await;
        let answer = answer.with_context(|| format!("{url} does not answer"))?;
        answer.json().with_context(|| answer.text())
    }

    /// Returns the current metrics of all nodes.
    pub(super) async fn read(&self) -> anyhow::Result<Reading> {
        Reading::take(&self.http, &self.urls).await
    }

    /// Returns the processor time of all coordinators.
    pub(super) fn cpu_time(&self) -> Duration {
        let nodes = self.cluster.running();
        nodes
            .iter()
            .filter_map(|node| self.cluster.cpu_time(*node))
            .sum()
    }

    /// Returns the largest memory of a coordinator in MB.
    pub(super) fn memory(&self, read: fn(i32) -> Option<u64>) -> anyhow::Result<f64> {
        let of_node = |node| memory_mb(self.cluster.pid(node)?.as_raw(), read);
        let mut nodes = self.cluster.running().into_iter();
        let largest = nodes.try_fold(0.0, |largest, node| Some(of_node(node)?.max(largest)));
        largest.context("cannot read the memory of a coordinator")
    }

    /// Submits runs to all nodes in turn and waits until the last one has ended.
    pub(super) async fn run(
        &self,
        definition: &Definition,
        runs: usize,
    ) -> anyhow::Result<Reading> {
        let before = self.read().await?;
        let request = SubmitRun::new(definition.clone());
        let body = serde_json::to_vec(&request)?;
        let submissions = self.urls.iter().cycle().take(runs).map(|url| {
            let (url, body) = (format!("{url}/v1/runs"), body.clone());
            async move { self.http.post(&url, body, ACCEPT).await }
        });
        let mut submissions = futures::stream::iter(submissions).buffer_unordered(CLIENTS);
        while let Some(answer) = submissions.next().await {
            let answer = answer?;
            if answer.status / 100 != 2 {
                bail!("a run was not accepted: {}", answer.text());
            }
        }
        let start = Instant::now();
        loop {
            let since = self.read().await?.since(&before);
            let ended = since.sum("meson_runs_ended_total", "");
            // A coordinator that loses its leadership while a run ends does not count this run.
            if ended >= runs as f64 || self.none_runs().await {
                return Ok(since);
            }
            if start.elapsed() > DEADLINE {
                bail!("{ended} of {runs} runs of {:?} have ended", definition.name);
            }
            // The checks compete with the load for processors. This pause makes a result late by 5 % at most.
            sleep(CHECK_INTERVAL.max(start.elapsed() / 20)).await;
        }
    }

    /// Returns the time from the submission of a run to the first node until its success.
    pub(super) async fn time_of(&self, definition: &Definition) -> anyhow::Result<Duration> {
        let (url, start) = (format!("{}/v1/runs", self.url()?), Instant::now());
        let body = serde_json::to_vec(&SubmitRun::new(definition.clone()))?;
        let answer = self.http.post(&url, body, ACCEPT).await?;
        let RunAccepted { id } = answer.json().with_context(|| answer.text())?;
        self.success_of(&id.to_string()).await?;
        Ok(start.elapsed())
    }

    /// Waits until a run has succeeded, and returns its status.
    pub(super) async fn success_of(&self, id: &str) -> anyhow::Result<serde_json::Value> {
        let (url, start) = (format!("{}/v1/runs", self.url()?), Instant::now());
        while start.elapsed() < DEADLINE {
            let answer = self.http.get(&format!("{url}/{id}")).await;
            let run: serde_json::Value = answer.and_then(|it| it.json()).unwrap_or_default();
            match run["state"].as_str() {
                Some("succeeded") => return Ok(run),
                Some("running") | None => sleep(CHECK_INTERVAL).await,
                Some(state) => bail!("the run {id} is {state}: {}", run["error"]),
            }
        }
        bail!("the run {id} does not end")
    }

    pub(super) async fn none_runs(&self) -> bool {
        let Some(url) = self.urls.first() else {
            return false;
        };
        let url = format!("{url}/v1/runs?state=running&limit=1");
        let answer = self.http.get(&url).await;
        let page = answer.and_then(|answer| answer.json::<Page<RunSummary>>());
        page.is_some_and(|page| page.items.is_empty() && page.next.is_none())
    }

    /// Returns the round trip between two nodes, as they measure it.
    pub(super) async fn round_trip(&self, from: usize, to: u64) -> anyhow::Result<f64> {
        let view = self.view(from).await?;
        let node = view.nodes.into_iter().find(|node| node.id == to);
        node.and_then(|node| node.rtt_ms).context("it is connected")
    }

    /// Waits until every shard is led from its home region. The first leaders of a new cluster may be
    /// anywhere, and the cost of a step depends on the leader's place.
    pub(super) async fn led_from_home(&self, settings: &Settings) -> anyhow::Result<()> {
        let deadline = Instant::now() + DEADLINE;
        while !self.all_led_from_home(settings).await? {
            if Instant::now() > deadline {
                bail!("some shards are not led from their home region");
            }
            sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }

    async fn all_led_from_home(&self, settings: &Settings) -> anyhow::Result<bool> {
        let region = |node: u64| {
            let index = usize::try_from(node.checked_sub(1)?).ok()?;
            settings.regions.get(index)
        };
        let mut first = 0;
        for group in &settings.groups {
            let shards = first..first + group.shards;
            first = shards.end;
            // Only nodes with a replica know the leader.
            let there = settings.regions.iter().position(|it| *it == group.home);
            let Some(there) = there else {
                continue;
            };
            let view = self.view(there).await?;
            let mut group_shards = view.shards.iter().filter(|it| shards.contains(&it.id));
            if !group_shards.all(|it| it.leader.and_then(region) == Some(&group.home)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the cluster as a node sees it.
    pub(super) async fn view(&self, node: usize) -> anyhow::Result<ClusterView> {
        let url = self.urls.get(node).context("the node exists")?;
        let answer = self.http.get(&format!("{url}/v1/cluster")).await;
        answer
            .and_then(|answer| answer.json())
            .context("the cluster has no valid status")
    }
}
