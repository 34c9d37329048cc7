//! The cluster and the random choices of a round.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use meson_protocol::api::{Loss as Prediction, RunDetail};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use crate::{
    availability::{Loss, Prober},
    cluster::Cluster,
    history::{FaultKind, Recorder, What},
    load::{Project, Submitter, minority},
    observe::Followers,
    settings::Settings,
    waiting::PAUSE,
};

/// Pause between two checks whether a process ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Number of runs that a coordinator must lead before it is killed. One of them may end at the same moment.
const INTERRUPTED: usize = 2;

/// A running cluster with its source of random choices.
pub(super) struct Stage {
    pub(super) cluster: Cluster,
    pub(super) random: StdRng,
    pub(super) recorder: Recorder,
    pub(super) submitter: Submitter,
    pub(super) followers: Followers,
    /// `None`: the scenario does not check the availability.
    pub(super) prober: Option<Prober>,
    /// The projects that have promoted a model.
    pub(super) champions: Vec<Project>,
    /// The runs of projects that have produced an artifact in this round.
    pub(super) produced: Vec<(Project, String)>,
    /// What stops without each part. Empty: neither the scenario nor the report needs it.
    pub(super) predictions: Vec<Prediction>,
    pub(super) settings: Settings,
    pub(super) seed: u64,
    /// Begins at 1.
    pub(super) round: u32,
    /// How often the current fault has occurred, including this time. Faults with several forms take turns by it.
    pub(super) turn: u32,
    /// This is the last round.
    pub(super) last: bool,
}

impl Stage {
    /// Records that a fault begins.
    pub(super) fn fault(&self, kind: FaultKind, nodes: &[u64], text: impl Into<String>) {
        self.recorder.note(What::Fault {
            kind,
            nodes: nodes.to_vec(),
            text: text.into(),
        });
    }

    /// Records that the fault is over.
    pub(super) fn healed(&self, text: impl Into<String>) {
        self.recorder.note(What::Healed { text: text.into() });
    }

    /// Records a fault, and sends SIGKILL to these nodes.
    pub(super) async fn kill(&mut self, nodes: &[u64], text: impl Into<String>) -> Result<()> {
        self.fault(FaultKind::Kill, nodes, text);
        for node in nodes {
            self.cluster.kill_node(*node).await?;
        }
        Ok(())
    }

    /// Starts a node, and records that its fault is over.
    pub(super) fn start_again(&mut self, node: u64) -> Result<()> {
        self.cluster.start_node(node)?;
        self.healed(format!("node {node} was started again"));
        Ok(())
    }

    /// Lets time pass. Restarts processes that end by themselves, as a service manager does.
    pub(super) async fn pass(&mut self, time: Duration) -> Result<()> {
        let until = Instant::now() + time;
        while Instant::now() < until {
            self.cluster.tend()?;
            sleep(CHECK_INTERVAL.min(until - Instant::now())).await;
        }
        Ok(())
    }

    /// Waits for the length of a fault: half to one and a half times the setting.
    pub(super) async fn hold(&mut self) -> Result<()> {
        let time = self.settings.fault_ms;
        let time = self.random.random_range(time / 2..=time * 3 / 2);
        self.pass(Duration::from_millis(time)).await
    }

    /// Checks the availability during the current fault, and then waits for the rest of its length.
    pub(super) async fn hold_without(&mut self, loss: &Loss) -> Result<()> {
        let (began, time) = (Instant::now(), self.settings.fault_ms);
        let time = Duration::from_millis(self.random.random_range(time / 2..=time * 3 / 2));
        if let Some(prober) = &self.prober {
            prober.check(loss, &self.recorder.last_fault()).await;
        }
        self.pass(time.saturating_sub(began.elapsed())).await
    }

    /// Waits for a random time up to this limit.
    pub(super) async fn a_while(&mut self, up_to_ms: u64) -> Result<()> {
        let time = self.random.random_range(0..=up_to_ms);
        self.pass(Duration::from_millis(time)).await
    }

    /// Waits until the cluster has accepted enough runs for the faults up to this round. A slow machine takes
    /// longer for the same work.
    pub(super) async fn load_is_on(&mut self) -> Result<()> {
        let wanted = self.settings.load.runs_per_fault * self.round as usize;
        let deadline = self.deadline();
        let accepted = |what: &What| matches!(what, What::Acknowledged { .. });
        while self.recorder.count(accepted) < wanted {
            ensure!(
                Instant::now() < deadline,
                "the cluster accepted fewer than {wanted} runs within {} s",
                self.settings.end_ms / 1_000
            );
            self.pass(CHECK_INTERVAL).await?;
        }
        Ok(())
    }

    /// Waits until runs are active in the shards that a node leads, so that its loss interrupts them. Returns
    /// at once if the node leads none.
    pub(super) async fn has_work(&mut self, node: u64) -> Result<()> {
        let deadline = self.deadline();
        // A copy has too little load for this.
        while !self.settings.is_copy() && Instant::now() < deadline {
            let leaders = self.cluster.leaders().await;
            let busy = self.submitter.busy_shards().await.unwrap_or_default();
            let here = busy.iter().filter(|shard| leaders.leads(node, **shard));
            if leaders.led_by(node) == 0 || here.count() >= INTERRUPTED {
                break;
            }
            self.pass(CHECK_INTERVAL).await?;
        }
        Ok(())
    }

    /// Waits until every node is healthy and a new run succeeds. Returns whether that happened.
    pub(super) async fn recovers(&mut self) -> Result<bool> {
        if self.recorder.count(What::is_failed_recovery) > 0 {
            return Ok(false);
        }
        let began = Instant::now();
        let limit = Duration::from_millis(self.settings.recover_ms);
        for node in self.others(&[]) {
            if let Err(error) = self.cluster.wait_healthy(node, limit).await {
                // The error has the whole log. The history gets one line.
                let text = format!("{error:#}");
                let text = text.lines().next().unwrap_or_default().to_owned();
                self.recorder.note(What::NotRecovered { text });
                return Ok(false);
            }
        }
        let recoveries = self
            .recorder
            .count(|what| matches!(what, What::Recovered { .. }));
        let run = format!("pair-{:x}r{}", self.seed, recoveries + 1);
        let nodes = self.others(&[]);
        let mut submitted = false;
        while began.elapsed() < limit {
            submitted = submitted || self.submitter.submit(&run, "pair", &nodes).await?;
            if submitted && self.submitter.state(&run).await.as_deref() == Some("succeeded") {
                let after_ms = u64::try_from(began.elapsed().as_millis())?;
                self.recorder.note(What::Recovered { after_ms });
                return Ok(true);
            }
            self.pass(PAUSE).await?;
        }
        let text = format!("the new run {run} did not end within {} s", limit.as_secs());
        self.recorder.note(What::NotRecovered { text });
        Ok(false)
    }

    fn deadline(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.settings.end_ms)
    }

    /// Returns a random node.
    pub(super) fn any_node(&mut self) -> u64 {
        self.random.random_range(1..=self.settings.nodes)
    }

    /// Returns all other nodes.
    pub(super) fn others(&self, nodes: &[u64]) -> Vec<u64> {
        let members = self.cluster.present().iter().copied();
        members.filter(|node| !nodes.contains(node)).collect()
    }

    /// Returns one of these nodes.
    pub(super) fn one_of(&mut self, nodes: &[u64]) -> Option<u64> {
        nodes.choose(&mut self.random).copied()
    }

    /// Returns the node that leads most shards, or a random one if no node answers.
    pub(super) async fn leader(&mut self) -> u64 {
        match self.cluster.leaders().await.busiest() {
            Some(node) => node,
            None => self.any_node(),
        }
    }

    /// Reads a path from one node.
    pub(super) async fn get<T: DeserializeOwned>(&self, node: u64, path: &str) -> Result<T> {
        let url = format!("{}{path}", self.submitter.directory.nodes[&node]);
        let answer = self.submitter.http.get(&url).await;
        let answer = answer.with_context(|| format!("{url} does not answer"))?;
        answer.json().with_context(|| answer.text())
    }

    /// Returns the node that manages a run.
    pub(super) async fn leader_of(&mut self, run: &str) -> Result<u64> {
        let (path, deadline) = (format!("/v1/runs/{run}"), self.deadline());
        while Instant::now() < deadline {
            for node in self.submitter.directory.nodes.keys() {
                if let Ok(detail) = self.get::<RunDetail>(*node, &path).await {
                    return Ok(detail.coordinator);
                }
            }
            self.pass(CHECK_INTERVAL).await?;
        }
        bail!("no node returns the run {run}")
    }

    /// Submits a run to all members in turn. Fails if none accepts it.
    pub(super) async fn submit(&self, run: &str, workflow: &str) -> Result<()> {
        let nodes = self.others(&[]);
        let is_accepted = self.submitter.submit(run, workflow, &nodes).await?;
        ensure!(is_accepted, "no node accepts the run {run}");
        Ok(())
    }

    /// Submits a run with the name of its workflow, and follows its events.
    pub(super) async fn start_followed(&mut self, run: &str) -> Result<()> {
        self.submit(run, run).await?;
        let submitter = &self.submitter;
        self.followers
            .follow(&submitter.http, &submitter.directory, run);
        Ok(())
    }

    /// Sends requests to nodes that are cut off and are a majority of no shard. They must not serve them.
    /// `moment` distinguishes the probes of a round.
    pub(super) async fn probe(&self, cut_off: &[u64], moment: char) {
        let others = self.others(cut_off);
        if !self.cluster.leaders().await.is_minority(cut_off) {
            return;
        }
        let network = self.cluster.network();
        for node in cut_off {
            let name = format!("{:x}p{}n{node}{moment}", self.seed, self.round);
            let still_cut = || {
                let cuts = network.cuts();
                others
                    .iter()
                    .all(|other| cuts.contains(&(*node, *other)) && cuts.contains(&(*other, *node)))
            };
            minority(&self.submitter, *node, &others, &name, still_cut).await;
        }
    }
}
