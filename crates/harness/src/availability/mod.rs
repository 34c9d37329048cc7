//! Checks the table in `docs/operations/availability.md` during a fault, through each surviving node.
//!
//! Each operation is repeated until it works or the time is over, and the history gets the result. Only the HTTP API is used,
//! so this also works for a staging cluster.
//!
//! * `monitoring`: readiness, leaders, and the metrics behind the alerts.
//! * `reads`: each `GET` of the cluster's own route table.
//! * `work`: runs, all kinds of steps, and triggers.

mod monitoring;
mod reads;
mod work;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use meson_protocol::api::{ClusterView, Loss as Prediction, PartKind, PoolView};
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;

use self::reads::Read;
use crate::cluster::{Directory, Http, Leaders};
use crate::history::{Recorder, What};
use crate::waiting::{PAUSE, repeat};

/// Operations whose times the report shows.
pub(crate) const LEADERS: &str = "leaders";
pub(crate) const SUBMISSION: &str = "submission";
pub(crate) const STEPS: &str = "steps in each pool";

const ANSWER: Duration = Duration::from_secs(12);

/// What a fault takes away.
#[derive(Clone, Debug, Default)]
pub(crate) struct Loss {
    pub(crate) nodes: Vec<u64>,
    pub(crate) pools: Vec<String>,
    /// All stores.
    pub(crate) store: bool,
    /// The store of a lost region.
    pub(crate) regional_store: bool,
    /// The nodes run, but their disks are stalled.
    pub(crate) is_stall: bool,
}

impl Loss {
    fn has_any_store(&self) -> bool {
        self.store || self.regional_store
    }

    pub(crate) fn predicted(part: &Prediction) -> Self {
        Self {
            pools: part.pools.clone(),
            // While the coordinators of a lost store run, a global run waits for its second copy.
            store: part.kind == PartKind::Store || !part.pools_without_store.is_empty(),
            regional_store: !part.stores.is_empty(),
            ..Self::of(&part.nodes)
        }
    }

    pub(crate) fn of(nodes: &[u64]) -> Self {
        Self {
            nodes: nodes.to_vec(),
            ..Self::default()
        }
    }
}

/// Knows the cluster without a fault.
pub(crate) struct Prober {
    http: Http,
    directory: Directory,
    recorder: Recorder,
    /// The beginning of the names of its workflows, signals and artifacts.
    name: String,
    limit: Duration,
    shards: Leaders,
    pub(crate) pools: Vec<String>,
    /// For each pool, the shard whose leader runs its broker.
    brokers: BTreeMap<String, u16>,
    /// For each node, a shard of the group that gets its regional runs.
    homes: Mutex<BTreeMap<u64, u16>>,
    /// Runs that have not ended during their fault. They may still wait for a signal and an approval.
    unfinished: Mutex<Vec<String>>,
    reads: Vec<Read>,
    checks: AtomicUsize,
}

/// The check of one fault.
struct Trial<'a> {
    prober: &'a Prober,
    loss: &'a Loss,
    lost_shards: Vec<u16>,
    fault: &'a str,
    deadline: Instant,
}

impl Prober {
    /// `limit` is the time in which all operations must have worked.
    pub(crate) fn new(
        http: &Http,
        directory: &Directory,
        recorder: &Recorder,
        seed: u64,
        limit: Duration,
    ) -> Self {
        Self {
            http: http.clone(),
            directory: directory.clone(),
            recorder: recorder.clone(),
            name: format!("chaos_{seed:x}"),
            limit,
            shards: Leaders::default(),
            pools: Vec::new(),
            brokers: BTreeMap::new(),
            homes: Mutex::default(),
            unfinished: Mutex::default(),
            reads: Vec::new(),
            checks: AtomicUsize::new(0),
        }
    }

    /// Learns how the healthy cluster answers, and registers the workflows with triggers.
    pub(crate) async fn learn(&mut self) -> Result<()> {
        let node = *self
            .directory
            .nodes
            .keys()
            .next()
            .context("the cluster has no nodes")?;
        let deadline = Instant::now() + self.limit;
        let found = repeat(deadline, async || {
            let (view, shards): (ClusterView, _) = (
                self.get(node, "/v1/cluster").await?,
                Leaders::ask(&self.http, &self.directory).await,
            );
            ensure!(
                shards.count() == view.shards.len(),
                "some shards have no leader"
            );
            let pools: Vec<PoolView> = self.get(node, "/v1/pools").await?;
            let brokers = pools
                .iter()
                .filter_map(|it| Some((it.name.clone(), it.shard?)))
                .collect();
            Ok((
                shards,
                brokers,
                pools.into_iter().map(|pool| pool.name).collect(),
            ))
        });
        (self.shards, self.brokers, self.pools) = found.await?;
        self.deploy(node, deadline).await?;
        let loss = Loss::default();
        let trial = self.trial(&loss, "without any fault");
        let steps = join_all(self.directory.nodes.keys().map(|node| trial.steps(*node)));
        let (_, sample) = tokio::join!(steps, trial.features(node));
        self.reads = self.learn_reads(node, &sample.unwrap_or_default()).await?;
        Ok(())
    }

    fn trial<'a>(&'a self, loss: &'a Loss, fault: &'a str) -> Trial<'a> {
        Trial {
            prober: self,
            loss,
            lost_shards: self.shards.lost_without(&loss.nodes),
            fault,
            deadline: Instant::now() + self.limit,
        }
    }

    /// Tries all operations that must work in spite of this loss.
    pub(crate) async fn check(&self, loss: &Loss, fault: &str) {
        let fault = format!("during the fault \"{fault}\"");
        let trial = &self.trial(loss, &fault);
        let nodes = self.directory.nodes.keys().copied();
        let survivors: Vec<u64> = nodes.filter(|node| !loss.nodes.contains(node)).collect();
        let monitoring = join_all(survivors.iter().map(|node| trial.monitoring(*node)));
        if !trial.has_majority() || survivors.is_empty() {
            monitoring.await;
            return;
        }
        let work = survivors.iter().map(|node| async move {
            trial.steps(*node).await;
            trial.reads(*node).await;
        });
        // These steps and triggers do not depend on the node that accepts them, so the nodes take turns.
        let chosen = survivors[self.checks.fetch_add(1, Ordering::Relaxed) % survivors.len()];
        tokio::join!(
            monitoring,
            join_all(work),
            trial.features(chosen),
            trial.stalled_nodes()
        );
    }

    fn url(&self, node: u64, path: &str) -> String {
        format!(
            "{}{path}",
            self.directory.nodes.get(&node).map_or("", String::as_str)
        )
    }

    async fn get<T: DeserializeOwned>(&self, node: u64, path: &str) -> Result<T> {
        self.call(node, Method::GET, path, &Value::Null).await
    }

    async fn call<T: DeserializeOwned>(
        &self,
        node: u64,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<T> {
        let body = if body.is_null() {
            Vec::new()
        } else {
            serde_json::to_vec(body)?
        };
        let answer = self
            .http
            .send(method, &self.url(node, path), body, ANSWER)
            .await?;
        answer
            .json()
            .with_context(|| format!("{path}: {}", answer.text()))
    }
}

impl Trial<'_> {
    /// Returns whether the first group of shards works.
    fn has_majority(&self) -> bool {
        !self.lost_shards.contains(&0)
    }

    /// Repeats an operation until it works, and records the result.
    async fn expect<T>(
        &self,
        node: u64,
        operation: &str,
        attempt: impl AsyncFn() -> Result<T>,
    ) -> Option<T> {
        // A late operation gets some time too, so that it is not blamed for an earlier one.
        let deadline = self.deadline.max(Instant::now() + 8 * PAUSE);
        let (result, operation) = (repeat(deadline, attempt).await, operation.to_owned());
        self.prober.recorder.note(match &result {
            Ok(_) => What::Available { node, operation },
            Err(error) => What::Unavailable {
                node,
                operation,
                text: format!("{}: {error:#}", self.fault),
            },
        });
        result.ok()
    }
}
