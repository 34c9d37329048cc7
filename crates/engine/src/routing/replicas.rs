//! Reads shared state in the region of this node, if the cluster has several groups of shards.
//!
//! | the replica | a read |
//! |---|---|
//! | is [current](super::leases) | uses it |
//! | may lag, or lacks the object | asks the leader |
//! | is cut off from the leader | uses it, and fails if it lacks the object |
//!
//! A node without a replica uses that of another node in its region. Each change that such a read must see ends with
//! [`Node::publish`].

use std::time::Duration;

use bytes::Bytes;
use meson_consensus::{Shard, ShardId};
use serde::de::IgnoredAny;
use tokio::time::{Instant, sleep};

use super::message::{NamedCall, NamedReply, ReceivedCall};
use super::node::Node;
use super::read::{ReadCall, Replica};
use super::receive::receive;
use super::send::ShardCall;
use crate::cluster::wire::{self, LeaderAnswer, LeaderCall, PeerAnswer, PeerCall};
use crate::foundation::boxed;
use crate::foundation::error::{EngineError, ErrorKind};
use crate::foundation::layout::ShardKey;
use crate::machine::{Reader, stored_version};

const REQUEST: &str = "a request between coordinators";
/// Time limit for another node of this region.
const NEIGHBOR_WITHIN: Duration = Duration::from_secs(2);
/// After a start or a pause, a connected node gets the reports of the others within this time.
const REPORTS_WITHIN: Duration = Duration::from_secs(2);
const CHECK_EVERY: Duration = Duration::from_millis(100);

impl Node {
    /// Serves a call that only reads. `what` names the object for an error, like `workflow train`.
    pub(crate) async fn read<C: ShardCall + ReadCall>(
        &self,
        key: &ShardKey,
        call: C,
        what: &str,
    ) -> Result<C::Reply, EngineError> {
        self.read_if(key, call, what, |_| true).await
    }

    /// Does the same for a call whose reply shows whether the replica has the object.
    pub(crate) async fn read_if<C: ShardCall + ReadCall>(
        &self,
        key: &ShardKey,
        call: C,
        what: &str,
        is_found: impl Fn(&C::Reply) -> bool + Send + Sync,
    ) -> Result<C::Reply, EngineError> {
        let (Some(shard), true) = (self.shard_at(key), self.reads_replicas()) else {
            return self.call(key, call).await;
        };
        if let Some(Ok(reply)) = self.ask_region(&shard, &call, false).await
            && is_found(&reply)
        {
            return Ok(reply);
        }
        tokio::select! {
            biased;
            () = self.cut_off(&shard) => {}
            reply = self.call_shard(&shard, call.clone()) => return reply,
        }
        match self.ask_region(&shard, &call, true).await {
            Some(Ok(reply)) if is_found(&reply) => Ok(reply),
            Some(Err(error)) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Err(EngineError::Unavailable {
                action: C::ACTION,
                reason: format!(
                    "this coordinator cannot know about {what}: its region has no copy, and shard {} has no leader that it reaches",
                    shard.id()
                ),
            }),
        }
    }

    /// Returns the reply of a current replica in this region. `None`: there is none, or the call has failed.
    pub(crate) async fn read_current<C: ShardCall + ReadCall>(
        &self,
        shard: &Shard,
        call: &C,
    ) -> Option<C::Reply> {
        self.ask_region(shard, call, false).await?.ok()
    }

    /// Does the same with a replica that may lag, for facts that never change.
    pub(crate) async fn read_stale<C: ShardCall + ReadCall>(
        &self,
        shard: &Shard,
        call: &C,
    ) -> Option<C::Reply> {
        self.ask_region(shard, call, true).await?.ok()
    }

    /// Completes when this node cannot expect an answer from the leader of a shard.
    pub(crate) async fn cut_off(&self, shard: &Shard) {
        let start = Instant::now();
        while !self.leaders().is_lost(shard)
            && (start.elapsed() < REPORTS_WITHIN || self.reaches_majority(shard))
        {
            sleep(CHECK_EVERY).await;
        }
    }

    /// Returns whether reads use replicas. With one group, each run needs the same majority as the shared state.
    pub(crate) fn reads_replicas(&self) -> bool {
        self.topology().widest().groups().len() > 1
    }

    /// Serves a call from a replica in this region. `None`: it has none that is current, or with `may_lag` none at all.
    #[boxed]
    pub(crate) async fn ask_region<C: ShardCall + ReadCall>(
        &self,
        shard: &Shard,
        call: &C,
        may_lag: bool,
    ) -> Option<Result<C::Reply, EngineError>> {
        if !self.reads_replicas() {
            return None;
        }
        if self.has_whole_replica(shard) {
            let replica = self.replica(shard, may_lag).await?;
            return Some(replica.serve(call.clone()));
        }
        let request = LeaderCall::Shard {
            shard: shard.id().get(),
            call: NamedCall(call),
        };
        let request = wire::encode(REQUEST, &request).ok()?;
        let answer = self.ask_neighbors(request, may_lag, C::BULK).await?;
        Some(answer.and_then(|answer| {
            let LeaderAnswer::Shard(NamedReply::<C>(reply)) =
                wire::decode("a coordinator's reply", &answer)?;
            Ok(reply)
        }))
    }

    /// Tries each node of this region, because the voters of a shard are unknown without its leader.
    async fn ask_neighbors(
        &self,
        request: Bytes,
        may_lag: bool,
        bulk: bool,
    ) -> Option<Result<Bytes, EngineError>> {
        const ACTION: &str = "read a replica";
        let call = wire::encode(REQUEST, &PeerCall::<()>::Replica { request, may_lag }).ok()?;
        for node in crate::cluster::other_nodes(self) {
            let region = self.peer_table().get(node).map(|it| it.state.region);
            if region.as_ref() != Some(&self.options().region) {
                continue;
            }
            let sent = wire::send(
                self.peers(),
                node,
                call.clone(),
                ACTION,
                bulk,
                NEIGHBOR_WITHIN,
            );
            let error = match sent.await {
                Ok((answer, PeerAnswer::Shard(_))) => return Some(Ok(answer)),
                Ok((_, other)) => other.unexpected(ACTION, node),
                Err(error) => error,
            };
            if !error.is_transient() {
                return Some(Err(error));
            }
        }
        None
    }

    /// Serves a [`PeerCall::Replica`], and returns the encoded reply.
    pub(crate) async fn answer_neighbor(
        &self,
        request: &[u8],
        may_lag: bool,
    ) -> Result<Bytes, EngineError> {
        let unusable = || EngineError::Unavailable {
            action: "read a replica",
            reason: "the coordinator has none that can serve the call".to_owned(),
        };
        let decoded: LeaderCall<ReceivedCall<IgnoredAny>> = wire::decode(REQUEST, request)?;
        let LeaderCall::Shard { shard, call } = decoded;
        let shard = self.consensus().shard(ShardId::new(shard));
        let shard = shard
            .filter(|it| self.has_whole_replica(it))
            .ok_or_else(unusable)?;
        let replica = self.replica(&shard, may_lag).await.ok_or_else(unusable)?;
        let serve = receive::<Replica>(&call.name, request).ok_or_else(unusable)??;
        serve(replica).await
    }

    async fn replica(&self, shard: &Shard, may_lag: bool) -> Option<Replica> {
        // An empty replica would report that no owner is private.
        stored_version(shard).await.ok()??;
        let reader = match may_lag {
            true => Reader::local(shard).await.ok()?,
            false => self.current_replica(shard).await?,
        };
        let cluster = self.cluster().clone();
        Some(Replica { reader, cluster })
    }
}
