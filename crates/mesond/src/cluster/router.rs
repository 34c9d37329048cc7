//! Passes requests of other coordinators to consensus, engine or bootstrap.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures::future::BoxFuture;
use meson_certs::PeerId;
use meson_consensus::{ConsensusNode, NodeId, PeerRequest, ShardId, Urgency};
use meson_engine::Engine;
use meson_engine::bootstrap::History;
use meson_engine::standby::Outage;
use meson_transport::{FrameReceiver, FrameSender, Handler, Refusal, Service};

use super::link::{BOOTSTRAP, ENGINE, RAFT, stream};

/// Passes requests on. Refuses all but bootstrap requests while the node starts or stops.
pub(super) struct Router {
    /// Whether the node had data when the process started.
    has_data: bool,
    outage: Option<Outage>,
    /// Nodes that were given up. During a repair, the mesh accepts their connections.
    lost: BTreeSet<u64>,
    parts: Mutex<Option<(ConsensusNode, Engine)>>,
}

impl Router {
    pub(super) fn new(has_data: bool, outage: Option<Outage>, lost: BTreeSet<u64>) -> Self {
        Self {
            has_data,
            outage,
            lost,
            parts: Mutex::default(),
        }
    }

    pub(super) fn connect(&self, consensus: &ConsensusNode, engine: &Engine) {
        *self.lock() = Some((consensus.clone(), engine.clone()));
    }

    /// Drops consensus and engine, so that they can stop.
    pub(super) fn disconnect(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<(ConsensusNode, Engine)>> {
        // The value is replaced as a whole, so it is valid even after a panic.
        self.parts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn parts(&self) -> Result<(ConsensusNode, Engine), Refusal> {
        let parts = self.lock().clone();
        parts.ok_or_else(|| Refusal::new("this coordinator is starting or stopping"))
    }

    fn admit(&self, from: PeerId) -> Result<(), Refusal> {
        match self.lost.contains(&from.get()) {
            true => Err(Refusal {
                reason: format!("a restore or a recovery has replaced node {from}; stop it"),
            }),
            false => Ok(()),
        }
    }

    fn history(&self) -> History {
        let parts = self.lock();
        let consensus = parts.as_ref().map(|(consensus, _)| consensus);
        History::of(consensus, self.has_data)
    }
}

impl Handler for Router {
    fn call(
        &self,
        from: PeerId,
        service: Service,
        body: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, Refusal>> {
        Box::pin(async move {
            self.admit(from)?;
            match service {
                RAFT => {
                    let (consensus, _) = self.parts()?;
                    let shard = shard_of(&body)?;
                    let request = PeerRequest {
                        shard,
                        urgency: Urgency::Vote,
                        body: body.slice(2..),
                    };
                    Ok(consensus.handle(request).await)
                }
                ENGINE => {
                    let (_, engine) = self.parts()?;
                    Ok(engine.answer(NodeId::new(from.get()), body).await)
                }
                BOOTSTRAP => Ok(self
                    .outage
                    .as_ref()
                    .map_or_else(|| self.history().encode(), Outage::encode)),
                Service(other) => Err(Refusal::new(format!(
                    "unknown service {other}; check that both coordinators have the same release"
                ))),
            }
        })
    }

    fn stream(
        &self,
        from: PeerId,
        service: Service,
        opening: Bytes,
        requests: FrameReceiver,
        answers: FrameSender,
    ) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Ok((consensus, engine)) = self.admit(from).and_then(|()| self.parts()) else {
                return;
            };
            let from = NodeId::new(from.get());
            let stream = stream(from, answers, requests);
            match service {
                RAFT => match shard_of(&opening) {
                    Ok(shard) => consensus.serve(shard, stream).await,
                    Err(refusal) => {
                        tracing::warn!(%from, refusal.reason, "refused a stream without a shard")
                    }
                },
                ENGINE => engine.converse(from, opening, stream).await,
                Service(other) => {
                    tracing::warn!(%from, service = other, "refused a stream for an unknown service");
                }
            }
        })
    }
}

fn shard_of(body: &[u8]) -> Result<ShardId, Refusal> {
    match body {
        [high, low, ..] => Ok(ShardId::new(u16::from_be_bytes([*high, *low]))),
        _ => Err(Refusal::new("the message contains no shard number")),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn lost_node_gets_no_request_for_a_repair() {
        let outage = Outage::new("empty".to_owned(), true);
        let router = Router::new(false, Some(outage), BTreeSet::from([2]));
        for (node, is_answered) in [(2, false), (4, true)] {
            let answer = router.call(PeerId::new(node), BOOTSTRAP, Bytes::new());
            assert_eq!(answer.now_or_never().unwrap().is_ok(), is_answered);
        }
    }
}
