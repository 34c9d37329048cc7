//! Backs the cluster up into its stores.
//!
//! ```text
//!   leader of the first shard:  [`take`] ──► each part of each shard ──► manifest ──► delete old backups ──► Status
//!   leader of each shard:                    [`copy`] into the stores that its residency allows
//!   each node:                  Status ──► health and metric
//! ```
//!
//! A backup counts once it has its manifest. The next one deletes what an interrupted one has left.

pub(crate) mod copy;
mod take;

use std::time::Duration;

use meson_consensus::Shard;
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use serde::{Deserialize, Serialize};

use crate::foundation::error::{EngineError, listed};
use crate::foundation::layout::ShardKey;
use crate::foundation::options::Backups;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::machine::{Change, Entry, Reader};
use crate::routing::version::cluster_has;
use crate::routing::{Leader, Node};

/// A new cluster has nothing to lose yet.
const FIRST_AFTER: Duration = Duration::from_secs(3_600);
const RETRY_AFTER: Duration = Duration::from_secs(600);
const LOOK_EVERY: Duration = Duration::from_secs(30);
const GUIDE: &str = "see docs/operations/backup.md";

/// The result of the last try.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Status {
    /// When the newest complete backup began.
    newest: Option<Timestamp>,
    /// The shards that no store may have.
    unplaced: Vec<u16>,
    error: Option<String>,
}

impl Entry for Status {
    const TABLE: &'static str = "cluster/";
}

impl Status {
    const NAME: &str = "backups";

    /// Returns the status with its revision.
    async fn read(shard: &Shard) -> Result<(Self, u64), EngineError> {
        let stored = Reader::local(shard).await?.entry::<Self>(Self::NAME)?;
        Ok(stored.map(|it| (it.value, it.revision)).unwrap_or_default())
    }

    /// `since`: from when on the cluster could have taken a backup.
    fn problems(&self, since: Timestamp, now: Timestamp, every: Duration) -> Vec<String> {
        let mut problems = Vec::new();
        if !self.unplaced.is_empty() {
            problems.push(format!(
                "the backups lack shards {}: no store is in their regions and closed to steps; {GUIDE}",
                listed(&self.unplaced)
            ));
        }
        if now.since(self.newest.unwrap_or(since)).to_std() > every * 2 {
            let state = self.newest.map_or_else(
                || "the cluster has no backup".to_owned(),
                |it| format!("the newest backup is from {}", it.to_rfc3339()),
            );
            let cause = self.error.as_deref().unwrap_or(GUIDE);
            problems.push(format!("{state}; {cause}"));
        }
        problems
    }
}

pub(crate) fn start(jobs: &Jobs, node: &Node) {
    let shard = node.shard_at(&ShardKey::cluster());
    let Some((options, shard)) = node.options().backups.clone().zip(shard) else {
        return;
    };
    copy::delete_unfinished(node);
    let input = (node.clone(), shard, options);
    jobs.start("back up the cluster", AtLimit::Rest, input, run);
}

async fn run((node, shard, options): (Node, Shard, Backups)) {
    let leading = node.while_leading(&shard, |leader| lead(leader, &options));
    tokio::join!(leading, report(&node, &shard, &options));
}

/// A leader of release 0.6 could not copy its shard.
async fn can_back_up(node: &Node) -> bool {
    cluster_has(node, ClusterVersion::DAYS)
        .await
        .unwrap_or(false)
}

async fn lead(leader: Leader, options: &Backups) {
    let began = leader.node.now();
    loop {
        tokio::time::sleep(LOOK_EVERY.min(options.every / 4)).await;
        if let Err(error) = take_if_due(&leader, options, began).await {
            tracing::warn!(%error, "cannot back up the cluster, trying again later");
            tokio::time::sleep(RETRY_AFTER.min(options.every)).await;
        }
    }
}

async fn take_if_due(
    leader: &Leader,
    options: &Backups,
    began: Timestamp,
) -> Result<(), EngineError> {
    let (node, (mut status, revision)) = (&leader.node, Status::read(&leader.shard).await?);
    let (last, pause) = match status.newest {
        Some(newest) => (newest, options.every),
        None => (began, FIRST_AFTER.min(options.every)),
    };
    let now = node.now();
    // A wrong clock may have dated the last one in the future.
    let is_due = now.since(last).max(last.since(now)).to_std() >= pause;
    if !is_due || !can_back_up(node).await {
        return Ok(());
    }
    let taken = Box::pin(take::take(leader, now, &mut status.unplaced)).await;
    let tidied = Box::pin(take::delete_old(node, options.keep)).await;
    status.error = taken.as_ref().err().map(ToString::to_string);
    if taken.is_ok() {
        tracing::info!(at = now.to_rfc3339(), "backup taken");
        status.newest = Some(now);
    }
    let change = Change::put(Status::NAME, revision, &status)?;
    leader.write(vec![change]).await?;
    taken.and(tidied)
}

async fn report(node: &Node, shard: &Shard, options: &Backups) {
    let mut since = node.now();
    loop {
        tokio::time::sleep(LOOK_EVERY.min(options.every / 4)).await;
        let mut problems = Vec::new();
        if !node.leaders().has_replica(shard) || !can_back_up(node).await {
            since = node.now();
        } else if let Ok((status, _)) = Status::read(shard).await {
            problems = status.problems(since, node.now(), options.every);
        }
        let metric = &node.metrics().backup_lacking;
        metric.set(i64::from(!problems.is_empty()));
        options.problems.send_replace(problems);
    }
}

#[test]
fn one_missed_backup_is_no_problem() {
    let problems = |newest: Option<u64>, now| {
        let status = Status {
            newest: newest.map(Timestamp),
            ..Status::default()
        };
        let all = status.problems(Timestamp(5_000), Timestamp(now), Duration::from_secs(1));
        all.concat()
    };
    assert_eq!(problems(None, 7_000) + &problems(Some(1_000), 3_000), "");
    assert!(problems(None, 7_001).starts_with("the cluster has no backup"));
    assert!(problems(Some(1_000), 3_001).contains("from 1970-01-01T00:00:01"));
}
