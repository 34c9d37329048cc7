//! Checks the data of this node on request, and takes it out of service if it was outvoted.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_consensus::{FileError, LogIndex, ShardId, Term, blocking};
use meson_protocol::api::Integrity;
use tokio::time::{Instant, sleep};

use super::Verifier;
use super::decide::keeps_majority;
use super::digest::hash_range;
use crate::cluster::checks::{Check, Checked, Range, Verdict};
use crate::cluster::other_nodes;

/// The size of a range. Another size needs another request, or the replicas of two releases would seem to differ.
const RANGE_BYTES: usize = 4 << 20;
/// Time for this node to send its responses before it leaves service.
const LEAVE_AFTER: Duration = Duration::from_secs(2);

impl Verifier {
    pub(crate) async fn serve(&self, check: Check) -> Checked {
        let checked = match check {
            Check::Files => match self.scrub(true).await {
                Ok(()) => Ok(Checked::Files { damage: None }),
                Err(FileError::Damaged(it)) => Ok(Checked::Files { damage: Some(it) }),
                Err(FileError::Unreadable(reason)) => Err(reason),
            },
            Check::Range { shard, entry, from } => self.hash_range(shard, entry, from).await,
            Check::Verdicts(verdicts) => {
                self.record(verdicts);
                Ok(Checked::Done)
            }
            Check::Votes => Ok(Checked::Votes(self.votes())),
        };
        checked.unwrap_or_else(|reason| Checked::Failed { reason })
    }

    pub(super) async fn scrub(&self, with_journal: bool) -> Result<(), FileError> {
        let _turn = self.shared.turn.lock().await;
        self.node.consensus().scrub(with_journal).await
    }

    async fn hash_range(
        &self,
        shard: ShardId,
        entry: (Term, LogIndex),
        from: Vec<u8>,
    ) -> Result<Checked, String> {
        let consensus = self.node.consensus();
        let shard = consensus
            .shard(shard)
            .ok_or("it has not opened the shard")?;
        let view = shard.pinned(entry).await;
        let view = view.ok_or("it is behind, or does not follow the leader")?;
        let started = Instant::now();
        let hashed = blocking(move || hash_range(&view, &from, RANGE_BYTES)).await;
        let hashed = hashed.map_err(|error| error.to_string())?;
        let (digest, next) = hashed.map_err(|error| error.to_string())?;
        Ok(Checked::Range(Range {
            digest,
            next,
            incarnation: consensus.incarnation().to_owned(),
            took: started.elapsed(),
        }))
    }

    fn record(&self, verdicts: Vec<Verdict>) {
        let mut differences = self.differences();
        for verdict in verdicts {
            match verdict.result {
                Integrity::Unknown => {}
                Integrity::Single | Integrity::Intact => drop(differences.remove(&verdict.shard)),
                Integrity::Damaged => {
                    tracing::error!(detail = %verdict.detail, "replicas differ");
                    if self.is_outvoted(&verdict) {
                        self.shared.outvoted.notify_one();
                    }
                    differences.insert(verdict.shard, verdict);
                }
            }
        }
        self.shared
            .differing
            .set(i64::try_from(differences.len()).unwrap_or(i64::MAX));
    }

    fn is_outvoted(&self, verdict: &Verdict) -> bool {
        let consensus = self.node.consensus();
        let data = verdict.outvoted.get(&consensus.node_id());
        data.is_some_and(|it| it == consensus.incarnation())
    }

    fn reason_to_leave(&self) -> Option<String> {
        let differences = self.differences();
        let verdict = differences.values().find(|it| self.is_outvoted(it))?;
        Some(verdict.detail.clone())
    }

    fn votes(&self) -> Vec<ShardId> {
        let status = self.node.consensus().status();
        let stays = status.failure.is_none() && self.reason_to_leave().is_none();
        let voting = status
            .shards
            .iter()
            .filter(|it| stays && it.voters.contains(&status.node));
        voting.map(|it| it.id).collect()
    }

    /// Leaves service after a verdict against this node, unless a shard would lose its majority. That could happen if two nodes
    /// differ in different shards. Each records its verdict before it asks, so they cannot both count on the other.
    pub(super) async fn leave_if_outvoted(&self) {
        loop {
            self.shared.outvoted.notified().await;
            sleep(LEAVE_AFTER).await;
            let mut votes = BTreeMap::new();
            for node in other_nodes(&self.node) {
                if let Ok(Checked::Votes(shards)) = self.ask(node, Check::Votes).await {
                    votes.insert(node, shards);
                }
            }
            let Some(reason) = self.reason_to_leave() else {
                continue;
            };
            let leaders = self.node.leaders();
            let mut own = self
                .node
                .shards()
                .iter()
                .filter(|it| leaders.has_replica(it));
            if own.all(|it| keeps_majority(it.id(), &leaders.lead(it).voters, &votes)) {
                self.node.consensus().leave_service(&reason);
            } else {
                tracing::error!(%reason, "this node differs, but a shard has no majority without it");
            }
        }
    }
}
