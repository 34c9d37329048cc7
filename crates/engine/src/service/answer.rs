//! Serves requests and streams of other coordinators.

use bytes::Bytes;
use meson_consensus::{FrameStream, NodeId, ShardId};
use serde::Serialize;
use serde::de::IgnoredAny;

use super::Engine;
use crate::actors::ActorLeader;
use crate::cluster::wire::{self, PeerAnswer, PeerCall};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::topology::Topology;
use crate::pools::broker_connection;
use crate::pools::messages::Opening;
use crate::routing::{Leader, ReceivedCall, Serve, receive};

/// A call whose arguments are not decoded yet.
type CallName = ReceivedCall<IgnoredAny>;

fn encode(answer: &impl Serialize) -> Bytes {
    wire::encode("a reply to a coordinator", answer).unwrap_or_else(failed)
}

fn failed(error: EngineError) -> Bytes {
    let answer = PeerAnswer::from(error);
    // An error is short and can be encoded. The other coordinator reports an empty reply as broken.
    wire::encode("an error", &answer).unwrap_or_default()
}

impl Engine {
    /// Serves a request of another coordinator and returns the encoded reply.
    #[boxed]
    pub async fn answer(&self, from: NodeId, body: Bytes) -> Bytes {
        let invalid = |error: EngineError| {
            tracing::warn!(%from, %error, "invalid request of another coordinator");
            failed(error)
        };
        match wire::decode::<PeerCall<CallName>>("a request of a coordinator", &body) {
            Ok(PeerCall::Shard { shard, call }) => match decode(&call.name, &body) {
                Ok(serve) => self.lead(ShardId::new(shard), serve).await,
                Err(error) => invalid(error),
            },
            Ok(PeerCall::State) => {
                self.node.leases().grant(from);
                encode(&PeerAnswer::State(Box::new(self.node.own_state())))
            }
            Ok(PeerCall::Published { shard, index }) => {
                self.node.follow_published(ShardId::new(shard), index).await;
                encode(&PeerAnswer::Done)
            }
            Ok(PeerCall::Replica { request, may_lag }) => {
                let reply = Box::pin(self.node.answer_neighbor(&request, may_lag));
                reply.await.unwrap_or_else(failed)
            }
            Ok(PeerCall::Register { node, incarnation }) => {
                match self.register_as(node, incarnation).await {
                    Ok(()) => encode(&PeerAnswer::Done),
                    Err(error) => failed(error),
                }
            }
            Ok(PeerCall::Logs) => encode(&PeerAnswer::Logs(self.replica_logs())),
            Ok(PeerCall::Topology) => {
                let topology = Topology::clone(&self.node.topology());
                encode(&PeerAnswer::Topology(Box::new(topology)))
            }
            Ok(PeerCall::Check(check)) => {
                let checked = Box::pin(self.verifier.serve(check)).await;
                encode(&PeerAnswer::Checked(checked))
            }
            Ok(PeerCall::Drain { on }) => {
                self.node.drain(on);
                encode(&PeerAnswer::Done)
            }
            Err(error) => invalid(error),
        }
    }

    /// Serves a stream of another coordinator until one side closes it.
    #[boxed]
    pub async fn converse(&self, from: NodeId, opening: Bytes, stream: FrameStream) {
        match wire::decode::<Opening>("the first message of a stream", &opening) {
            Ok(Opening::Backup {
                shard,
                part,
                unconfirmed,
            }) => self.send_backup(shard, part, unconfirmed, stream).await,
            Ok(Opening::Broker { pool }) => {
                let (cluster, brokers) = (self.node.cluster(), self.node.brokers());
                broker_connection::serve(cluster, brokers, from, pool, stream).await;
            }
            Err(error) => {
                tracing::warn!(%from, %error, "invalid stream of another coordinator");
            }
        }
    }

    /// Serves a call if this coordinator leads the shard.
    async fn lead(&self, shard: ShardId, serve: Serve<ActorLeader>) -> Bytes {
        // A node that starts with an old disk lacks the shards that were added since.
        let Some(shard) = self.node.consensus().shard(shard) else {
            return encode(&PeerAnswer::NotLeader { leader: None });
        };
        let Some(leader) = Leader::here(&self.node, &shard) else {
            let leader = shard.leadership().borrow().leader;
            return encode(&PeerAnswer::NotLeader { leader });
        };
        let reply = serve(self.node.clone().lead(leader));
        reply.await.unwrap_or_else(failed)
    }
}

fn decode(name: &str, request: &[u8]) -> Result<Serve<ActorLeader>, EngineError> {
    if let Some(serve) = receive::<Leader>(name, request).transpose()? {
        return Ok(Box::new(|leader| serve(Leader::clone(&leader))));
    }
    receive(name, request).ok_or_else(|| EngineError::Internal {
        action: "serve another coordinator",
        reason: format!("unknown call {name}; run the same release on all coordinators"),
    })?
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unknown_calls_and_wrong_arguments_are_refused() {
        let error = |name: &str, arguments| {
            let call = json!({name: arguments});
            let request = wire::LeaderCall::Shard { shard: 0, call };
            let request = wire::encode("a test", &request).unwrap();
            decode(name, &request).err().map(|error| error.to_string())
        };
        assert_eq!(
            error("HasBundle", json!({"digest": "d", "new": true})),
            None
        );
        let wrong = error("HasBundle", json!({})).unwrap();
        assert!(wrong.contains("missing field `digest`"), "{wrong}");
        let unknown = error("Future", json!({})).unwrap();
        assert!(unknown.contains("unknown call Future"), "{unknown}");
    }
}
