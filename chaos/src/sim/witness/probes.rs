//! Examines a node after its start, and sends it requests that it must refuse.

use std::time::Duration;

use meson_consensus::{ConsensusNode, Consistency, LogIndex, PeerRequest, Shard, Urgency, View};
use tokio::{
    task::spawn_local,
    time::{sleep, timeout},
};

use super::{
    Members, Witness,
    messages::{Candidacy, Position, Vote},
};

const LOOK_EVERY: Duration = Duration::from_millis(100);
const READ_WITHIN: Duration = Duration::from_secs(1);

/// The short-lived prefixes of a state machine.
type Prefixes = &'static [&'static [u8]];

impl Witness {
    /// Checks a node that has just opened its data and has not received a message yet. Then probes it until its process ends.
    pub(in crate::sim) fn examine(&self, node: &ConsensusNode, short_lived: Prefixes) {
        let number = node.node_id().get();
        for shard in node.shards() {
            self.check_log(number, shard);
        }
        self.lock().changed.insert(number);
        spawn_local(self.clone().probe(node.clone(), short_lived));
    }

    fn check_log(&self, node: u64, shard: &Shard) {
        let (replica, status) = ((node, shard.id()), shard.status());
        let last = shard
            .replica_log()
            .last
            .map(|(term, index)| Position { term, index });
        let mut seen = self.lock();
        let promised = seen.of(replica).stored.last;
        if last < promised {
            let text =
                format!("starts with a log up to {last:?}, but has acknowledged {promised:?}");
            seen.report(replica, &text);
        }
        // The status of a shard that this start has created may not show its first entry yet.
        if let Some(last) = last.filter(|it| it.index > 0) {
            let members = Members {
                voters: status.voters.iter().map(|it| it.get()).collect(),
                replicas: status.replicas.iter().map(|it| it.get()).collect(),
            };
            seen.compare_members(replica, "starts", last, members);
        }
    }

    async fn probe(self, node: ConsensusNode, short_lived: Prefixes) {
        let number = node.node_id().get();
        loop {
            let has_changed = self.lock().changed.remove(&number);
            for shard in node.shards() {
                if has_changed {
                    self.ask_for_votes(&node, shard).await;
                    self.check_cache(number, shard, short_lived).await;
                }
                let leader = shard.leadership().borrow().leader;
                if leader == Some(node.node_id()) {
                    self.check_read(number, shard).await;
                }
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Acts as a rival in the term of the last vote, and as a candidate that lacks one entry. A refusal changes no vote or term.
    async fn ask_for_votes(&self, node: &ConsensusNode, shard: &Shard) {
        let own = node.node_id().get();
        let promises = *self.lock().of((own, shard.id()));
        let Vote {
            term, node: chosen, ..
        } = promises.vote;
        let other = (1..=3)
            .find(|it| ![own, chosen].contains(it))
            .unwrap_or_default();
        let rival = (term > 0).then_some((
            term,
            Position {
                term,
                index: u32::MAX.into(),
            },
        ));
        let behind = promises.defended.last.and_then(|last| {
            let index = last.index.checked_sub(1)?;
            let latest = shard.status().term.get().max(term).max(last.term);
            Some((latest + 1, Position { index, ..last }))
        });
        for (term, last) in rival.into_iter().chain(behind) {
            let candidacy = Candidacy {
                vote: Vote {
                    term,
                    node: other,
                    committed: false,
                },
                last: Some(last),
                transfer: true,
            };
            let request = PeerRequest {
                shard: shard.id(),
                urgency: Urgency::Vote,
                body: candidacy.encode().into(),
            };
            self.handle(node, request).await;
        }
    }

    async fn check_cache(&self, node: u64, shard: &Shard, short_lived: Prefixes) {
        let Ok(view) = shard.read(Consistency::Stale).await else {
            return;
        };
        for prefix in short_lived {
            if let Ok(stored) = view.scan(prefix, None, usize::MAX)
                && view
                    .scan_live(prefix, None, usize::MAX)
                    .is_ok_and(|it| it != stored)
            {
                let text =
                    format!("has other keys with the prefix {prefix:?} in memory than on disk");
                self.lock().report((node, shard.id()), &text);
            }
        }
    }

    /// Reads from a leader, but only if its state is old: further reads would keep the shard from resting.
    async fn check_read(&self, node: u64, shard: &Shard) {
        let committed = self.lock().committed.get(&shard.id()).copied().flatten();
        let is_old = |view: View| view.applied() < committed.map(|it| LogIndex::new(it.index));
        if shard.read(Consistency::Stale).await.is_ok_and(is_old)
            && let Ok(read) = timeout(READ_WITHIN, shard.read(Consistency::Linearizable)).await
            && read.is_ok_and(is_old)
        {
            let text = format!("answers a linearizable read without the committed {committed:?}");
            self.lock().report((node, shard.id()), &text);
        }
    }
}
