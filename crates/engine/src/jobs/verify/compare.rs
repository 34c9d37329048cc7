//! Compares the replicas of one shard, range by range.

use futures::future::join_all;
use meson_consensus::{LogIndex, NodeId, Shard, Term, pause_after};
use meson_protocol::api::Integrity;
use serde::{Deserialize, Serialize};

use super::decide::{Answers, confirm, judge, without_comparison};
use super::{UNEXPECTED, Verifier};
use crate::cluster::checks::{Check, Checked, Range, Verdict};
use crate::foundation::error::EngineError;
use crate::routing::{Leader, ShardCall, shard_call};

/// Tries for one range, because a busy replica may reach its entry too late.
const TRIES: u32 = 3;

impl Verifier {
    pub(super) async fn compare(&self, shard: &Shard) -> Verdict {
        let _turn = self.shared.turn.lock().await;
        let unknown = |reason: String| {
            without_comparison(
                shard.id(),
                Integrity::Unknown,
                format!("not compared: {reason}"),
            )
        };
        let first = self.compare_once(shard).await.unwrap_or_else(unknown);
        if first.result != Integrity::Damaged {
            return first;
        }
        confirm(
            first,
            self.compare_once(shard).await.unwrap_or_else(unknown),
        )
    }

    async fn compare_once(&self, shard: &Shard) -> Result<Verdict, String> {
        let Pinned {
            mut entry,
            voters,
            replicas,
        } = self.pin(shard).await?;
        if let [only] = replicas[..] {
            let detail = format!("node {only} has the only replica");
            return Ok(without_comparison(shard.id(), Integrity::Single, detail));
        }
        let mut answers = Answers::new();
        for node in replicas {
            let answer = match voters.contains(&node) {
                true => self.can_verify(node).await.map(|()| Vec::new()),
                false => Err("it does not vote yet".to_owned()),
            };
            answers.insert(node, answer);
        }
        let (mut from, mut tries) = (Vec::new(), 0);
        loop {
            let nodes = Vec::from_iter(answers.iter().filter(|it| it.1.is_ok()).map(|it| *it.0));
            let check = Check::Range {
                shard: shard.id(),
                entry,
                from: from.clone(),
            };
            let ranges = join_all(nodes.iter().map(|node| self.range(*node, check.clone()))).await;
            let took = ranges.iter().flatten().map(|it| it.took).max();
            pause_after(took.unwrap_or_default()).await;
            tries += 1;
            if tries == TRIES || ranges.iter().all(Result::is_ok) {
                let compared = ranges.iter().flatten().count();
                // The ranges of replicas that differ may end at different keys.
                let next = ranges
                    .iter()
                    .flatten()
                    .filter_map(|it| it.next.clone())
                    .min();
                for (node, range) in nodes.into_iter().zip(ranges) {
                    add(&mut answers, node, range);
                }
                match next {
                    Some(next) if compared > 1 => (from, tries) = (next, 0),
                    _ => return Ok(judge(shard.id(), voters.len(), &answers)),
                }
            }
            let pinned = self.pin(shard).await?;
            if pinned.voters != voters {
                return Err("its voters have changed meanwhile".to_owned());
            }
            entry = pinned.entry;
        }
    }

    async fn pin(&self, shard: &Shard) -> Result<Pinned, String> {
        if self.node.consensus().failures().borrow().is_some() {
            return Err("this coordinator has left service".to_owned());
        }
        let leader = self.node.leaders().of(shard);
        if let Some(leader) = leader.filter(|it| self.node.is_up(*it)) {
            let known = self.can_verify(leader).await;
            known.map_err(|reason| format!("node {leader} leads, and {reason}"))?;
        }
        let pinned = self
            .node
            .call_unless_lost(shard, PinState {}, self.node.timing().call);
        pinned.await.map_err(|error| error.to_string())
    }

    async fn range(&self, node: NodeId, check: Check) -> Result<Range, String> {
        match self.ask(node, check).await? {
            Checked::Range(range) => Ok(range),
            _ => Err(UNEXPECTED.to_owned()),
        }
    }
}

fn add(answers: &mut Answers, node: NodeId, range: Result<Range, String>) {
    if let Some(Ok(mut ranges)) = answers.remove(&node) {
        let answer = range.map(|range| {
            ranges.push(range);
            ranges
        });
        answers.insert(node, answer);
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Pinned {
    entry: (Term, LogIndex),
    voters: Vec<NodeId>,
    replicas: Vec<NodeId>,
}

shard_call! {
    /// Commits an entry at which each replica keeps its state for a short time.
    struct PinState {} -> Pinned;
}

impl ShardCall for PinState {
    const ACTION: &'static str = "compare the replicas";

    async fn serve(self, leader: Leader) -> Result<Pinned, EngineError> {
        let entry = tokio::time::timeout(leader.node.timing().call, leader.shard.pin()).await;
        let entry = entry
            .ok()
            .flatten()
            .ok_or_else(|| EngineError::Unavailable {
                action: Self::ACTION,
                reason: "the leader cannot commit an entry".to_owned(),
            })?;
        let status = leader.shard.status();
        Ok(Pinned {
            entry,
            voters: status.voters,
            replicas: status.replicas,
        })
    }
}
