//! Verifies the data of this node after its start, and then regularly.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_consensus::{FileError, Shard, ShardId};
use meson_protocol::api::Integrity;
use tokio::time::{Instant, sleep};

use super::Verifier;

/// Interval between looks for work. Before the first one, the node has time to catch up.
const LOOK: Duration = Duration::from_secs(10);
/// The pause after a comparison without a good result doubles up to this time.
const LONGEST_PAUSE: Duration = Duration::from_secs(3_600);

/// This node's comparisons of one shard.
#[derive(Default)]
struct Past {
    /// When its replica last agreed with a majority.
    agreed: Option<Instant>,
    /// The start and the length of the pause before the next try.
    pause: Option<(Instant, Duration)>,
}

impl Verifier {
    pub(super) async fn follow_schedule(&self) {
        let mut scrubbed: Option<Instant> = None;
        let mut shards: BTreeMap<ShardId, Past> = BTreeMap::new();
        loop {
            sleep(LOOK).await;
            if scrubbed.is_none_or(|it| it.elapsed() >= self.node.timing().verify_every) {
                // The start has checked the journal.
                if let Err(FileError::Unreadable(reason)) = self.scrub(scrubbed.is_some()).await {
                    tracing::warn!(%reason, "cannot check the files of the database");
                }
                scrubbed = Some(Instant::now());
            }
            // A comparison reads the state on all nodes, which are still sending it to this one.
            let own = self.node.consensus().node_id();
            if self.node.topology().unfinished_repair(own).is_some() {
                continue;
            }
            for shard in self.node.shards() {
                let past = shards.entry(shard.id()).or_default();
                if self.is_due(shard, past) {
                    self.compare_and_note(shard, past).await;
                }
            }
        }
    }

    fn is_due(&self, shard: &Shard, past: &Past) -> bool {
        let voters = self.node.leaders().lead(shard).voters;
        let has_peers = voters.len() > 1 && voters.contains(&self.node.consensus().node_id());
        // One node is enough for the regular comparisons.
        let leads = shard.leadership().borrow().local;
        let is_old = |at: Instant| leads && at.elapsed() >= self.node.timing().verify_every;
        let differs = self.differences().contains_key(&shard.id());
        past.pause.is_none_or(|(at, pause)| at.elapsed() >= pause)
            && (differs || (has_peers && past.agreed.is_none_or(is_old)))
    }

    async fn compare_and_note(&self, shard: &Shard, past: &mut Past) {
        let verdict = self.compare(shard).await;
        let now = Instant::now();
        // A node that is down compares its replicas when it starts.
        if verdict.majority.contains(&self.node.consensus().node_id()) {
            past.agreed = Some(now);
        }
        let pause = past
            .pause
            .map_or(LOOK, |(_, pause)| LONGEST_PAUSE.min(2 * pause));
        past.pause = (verdict.result != Integrity::Intact).then_some((now, pause));
        if verdict.result == Integrity::Unknown {
            tracing::info!(shard = %shard.id(), detail = %verdict.detail, "cannot compare all replicas");
        } else {
            self.announce(vec![verdict]).await;
        }
    }
}
