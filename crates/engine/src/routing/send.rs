//! Finds the leader of a shard, and repeats a call until it has answered.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use meson_consensus::Shard;
use meson_protocol::api::MissingShard;
use tokio::time::Instant;

use super::leader::Leader;
use super::message::{Declared, NamedCall, NamedReply};
use super::node::Node;
use crate::cluster::wire::{self, LeaderAnswer, LeaderCall, PeerAnswer};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;

/// Pause before a call is repeated on this coordinator.
const RETRY_HERE: Duration = Duration::from_millis(5);
/// Pause before a call is sent to another coordinator again.
const RETRY_THERE: Duration = Duration::from_millis(20);

/// The implementation of a request that only the leader of a shard can serve. A higher layer can extend the leader `L`.
pub(crate) trait ShardCall<L = Leader>: Declared {
    /// Completes "cannot …" in error messages.
    const ACTION: &'static str;
    /// Whether the call or its reply is large.
    const BULK: bool = false;

    /// How long the leader may wait for new data before it replies.
    fn wait(&self) -> Duration {
        Duration::ZERO
    }

    /// Runs on the leader. [`EngineError::Unavailable`] means that the caller should try again.
    fn serve(self, leader: L) -> impl Future<Output = Result<Self::Reply, EngineError>> + Send;
}

impl Node {
    /// Repeats `work` while this coordinator leads the shard, and begins it again in each term.
    pub(crate) async fn while_leading<F>(&self, shard: &Shard, work: impl Fn(Leader) -> F)
    where
        F: Future<Output = ()>,
    {
        let mut leadership = shard.leadership();
        loop {
            let now = *leadership.borrow_and_update();
            let leader = Leader {
                node: self.clone(),
                shard: shard.clone(),
                term: now.term,
            };
            tokio::select! {
                changed = leadership.wait_for(|next| *next != now) => if changed.is_err() { return },
                () = work(leader), if now.local => {}
            }
        }
    }

    /// Calls the leader of the shard that stores `key`.
    pub(crate) async fn call<C: ShardCall>(
        &self,
        key: &ShardKey,
        call: C,
    ) -> Result<C::Reply, EngineError> {
        let shard = self.shard_at(key).ok_or_else(|| EngineError::Unavailable {
            action: C::ACTION,
            reason: "this coordinator has not opened the new shards; restart it".to_owned(),
        })?;
        self.call_shard(&shard, call).await
    }

    /// Calls the leader of a shard, with the default time limit.
    pub(crate) async fn call_shard<C: ShardCall>(
        &self,
        shard: &Shard,
        call: C,
    ) -> Result<C::Reply, EngineError> {
        let limit = self.timing().call + call.wait().min(self.timing().long_poll);
        self.call_shard_within(shard, call, limit).await
    }

    /// Calls all these shards, and returns their replies and the shards without one. Does not wait for lost shards.
    pub(crate) async fn call_reachable<C: ShardCall>(
        &self,
        shards: &[Shard],
        call: &C,
        limit: Duration,
    ) -> Result<(Vec<C::Reply>, Vec<MissingShard>), EngineError> {
        let replies = shards
            .iter()
            .map(|shard| self.call_unless_lost(shard, call.clone(), limit));
        let (mut found, mut missing, mut last_error) = (Vec::new(), Vec::new(), None);
        for (shard, reply) in shards.iter().zip(join_all(replies).await) {
            match reply {
                Ok(reply) => found.push(reply),
                Err(error) if error.is_transient() => {
                    missing.push(MissingShard {
                        shard: shard.id().to_string(),
                        reason: error.to_string(),
                    });
                    last_error = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        match last_error {
            Some(error) if found.is_empty() => Err(error),
            _ => Ok((found, missing)),
        }
    }

    /// Calls the leader of a shard. Fails at once if the shard has had no leader for some time.
    pub(crate) async fn call_unless_lost<C: ShardCall>(
        &self,
        shard: &Shard,
        call: C,
        limit: Duration,
    ) -> Result<C::Reply, EngineError> {
        if self.leaders().is_lost(shard) {
            return Err(self.no_leader(shard, C::ACTION));
        }
        self.call_shard_within(shard, call, limit).await
    }

    fn no_leader(&self, shard: &Shard, action: &'static str) -> EngineError {
        let home = self
            .home_of(shard.id())
            .map(|home| format!("; its region is {home}"));
        let reason = format!(
            "shard {} has no leader{}",
            shard.id(),
            home.unwrap_or_default()
        );
        EngineError::Unavailable { action, reason }
    }

    #[boxed]
    pub(crate) async fn call_shard_within<C: ShardCall>(
        &self,
        shard: &Shard,
        call: C,
        limit: Duration,
    ) -> Result<C::Reply, EngineError> {
        let until = Instant::now() + limit;
        let mut last_error = None;
        let reply = self.call_leader(shard, call, until, &mut last_error);
        let reply = tokio::time::timeout_at(until, reply).await;
        reply.unwrap_or_else(|_| {
            let waited_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
            Err(last_error.unwrap_or(EngineError::Timeout {
                action: C::ACTION,
                waited_ms,
            }))
        })
    }

    /// Repeats the call until a leader has answered it. `last_error` is why the last leader did not.
    async fn call_leader<C: ShardCall>(
        &self,
        shard: &Shard,
        call: C,
        until: Instant,
        last_error: &mut Option<EngineError>,
    ) -> Result<C::Reply, EngineError> {
        self.await_time(shard, C::ACTION, last_error).await?;
        let shard_id = shard.id().get();
        let request = || {
            let call = LeaderCall::Shard {
                shard: shard_id,
                call: NamedCall(&call),
            };
            wire::encode("a request to a coordinator", &call)
        };
        loop {
            let found = self.reach_leader(shard, &request, C::ACTION, C::BULK, until, last_error);
            match found.await? {
                Reached::Here(leader) => match call.clone().serve(leader).await {
                    Err(error) if error.is_brief() => {
                        *last_error = Some(error);
                        tokio::time::sleep(RETRY_HERE).await;
                    }
                    reply => return reply,
                },
                Reached::There(answer) => {
                    let LeaderAnswer::Shard(NamedReply::<C>(reply)) =
                        wire::decode("a coordinator's reply", &answer)?;
                    return Ok(reply);
                }
            }
        }
    }

    /// Holds a call back until this node has agreed on the time. Fails if its time was wrong, because the call may contain it.
    async fn await_time(
        &self,
        shard: &Shard,
        action: &'static str,
        last_error: &mut Option<EngineError>,
    ) -> Result<(), EngineError> {
        let needs_others = || shard.status().voters != [self.consensus().node_id()];
        let Some(clock) = self.doubtful_clock().filter(|_| needs_others()) else {
            return Ok(());
        };
        *last_error = Some(self.no_leader(shard, action));
        if clock.was_right().await {
            *last_error = None;
            return Ok(());
        }
        let reason = "this coordinator has just corrected its time".to_owned();
        Err(EngineError::Unavailable { action, reason })
    }

    /// Waits until this coordinator leads the shard, or another leader has answered the request.
    ///
    /// This function does not know the type of the call, so that it is compiled only once.
    async fn reach_leader(
        &self,
        shard: &Shard,
        request: &(dyn Fn() -> Result<Bytes, EngineError> + Sync),
        action: &'static str,
        bulk: bool,
        until: Instant,
        last_error: &mut Option<EngineError>,
    ) -> Result<Reached, EngineError> {
        let own = self.consensus().node_id();
        let unavailable = |reason: String| EngineError::Unavailable { action, reason };
        let mut leadership = shard.leadership();
        loop {
            leadership.mark_unchanged();
            // A stalled replica cannot store that it was deposed.
            let is_deposed =
                self.peer_table().is_stalled() && self.leaders().of(shard) != Some(own);
            if let Some(leader) = Leader::here(self, shard).filter(|_| !is_deposed) {
                return Ok(Reached::Here(leader));
            }
            let leader = self.leaders().of(shard);
            let Some(leader) = leader.filter(|leader| *leader != own) else {
                last_error.get_or_insert_with(|| self.no_leader(shard, action));
                tokio::select! {
                    changed = leadership.changed() => if changed.is_err() {
                        return Err(unavailable("this coordinator is shutting down".to_owned()));
                    },
                    _ = self.leaders().wait_for(shard, |it| it != own) => {}
                }
                continue;
            };
            // If this request gets no reply, it may have been carried out. So an earlier error, which
            // says that nothing was done, must not be returned.
            *last_error = None;
            let left = until.saturating_duration_since(Instant::now());
            let answer = tokio::select! {
                answer = wire::send(self.peers(), leader, request()?, action, bulk, left) => answer,
                // There is a new leader. The reply of the old one does not matter any more.
                _ = self.leaders().wait_for(shard, |it| it != leader) => continue,
            };
            let error = match answer {
                Ok((answer, PeerAnswer::Shard(_))) => return Ok(Reached::There(answer)),
                Ok((_, other)) => other.unexpected(action, leader),
                Err(error) => error,
            };
            if !error.is_brief() {
                return Err(error);
            }
            *last_error = Some(error);
            tokio::time::sleep(RETRY_THERE).await;
        }
    }
}

/// Where the leader of a shard is.
enum Reached {
    Here(Leader),
    /// On another coordinator, which has sent this answer.
    There(Bytes),
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

    use futures::FutureExt;
    use meson_consensus::{ClusterId, ConsensusNode, Member, NodeId, Options};
    use meson_core::units::Timestamp;
    use meson_protocol::token::ClusterSecret;

    use super::*;
    use crate::foundation::options::EngineOptions;
    use crate::machine::ShardMachine;

    #[actix::test]
    async fn stopped_replica_does_not_repeat_requests_at_once() {
        let dir = tempfile::TempDir::new().unwrap();
        let mut options = Options::single(ClusterId::new("test"), NodeId::new(1), 1);
        // An only voter could elect itself before it stops.
        options.members.insert(NodeId::new(2), Member::default());
        let opened = ConsensusNode::open(dir.path(), options, Arc::new(ShardMachine));
        let consensus = opened.await.unwrap();
        let secret = ClusterSecret::new(*b"a secret of test").unwrap();
        let options = EngineOptions::new(|| Timestamp(1), 7, secret);
        let node = Node::new(consensus.clone(), options);
        let shard = consensus.shards()[0].clone();
        consensus.shutdown().await;

        // `select!` chooses at random between branches that are ready.
        for _ in 0..32 {
            let mut leader = node.own_state();
            leader.details.insert(0, node.leaders().lead(&shard));
            node.peer_table().update(NodeId::new(2), leader, node.now());
            let (requests, mut error) = (AtomicU32::new(0), None);
            let request = || {
                requests.fetch_add(1, SeqCst);
                Ok(Bytes::new())
            };
            let call = node.reach_leader(&shard, &request, "", false, Instant::now(), &mut error);
            assert!(call.now_or_never().is_none());
            assert_eq!(requests.load(SeqCst), 1);
        }
    }
}
