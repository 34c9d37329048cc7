//! Calls that send and read [signals](meson_core::automation::signals).

use std::collections::BTreeMap;

use futures::future::try_join_all;
use meson_core::automation::signals::{Newest, PAGE, Signal, entry_name, number_of};
use meson_core::automation::{Input, Reply};
use meson_core::definition::Replication;
use meson_core::ids::RunId;
use meson_core::owner::{Audience, Owner};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::owners;
use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Reader, Stored};
use crate::routing::inbox::unexpected;
use crate::routing::{Leader, Node, ReadCall, ShardCall, on_replicas, shard_call};

/// Returns the number of the newest signal in each shard, for a new run. Only later signals count for it.
///
/// A regional run must start without other regions. So a current replica is enough for it, unless it `is_triggered`: a trigger
/// can be faster than the replicas. It also does without a shard that is cut off, and the clocks then decide.
pub(crate) async fn newest(
    node: &Node,
    run: &RunId,
    is_triggered: bool,
) -> Result<BTreeMap<u16, u64>, EngineError> {
    let topology = node.topology();
    let group = topology.group(topology.shard_of(&ShardKey::run(run)));
    let is_regional =
        node.reads_replicas() && group.is_some_and(|it| it.replication == Replication::Regional);
    let read = node.shared_shards().iter().map(|shard| async move {
        if is_regional
            && !is_triggered
            && let Some(Some(newest)) = node.read_current(shard, &PeekNewestSignal {}).await
        {
            return Ok(Some((shard.id().get(), newest)));
        }
        tokio::select! {
            biased;
            () = node.cut_off(shard), if is_regional => Ok(None),
            newest = node.call_shard(shard, ReadNewestSignal {}) => {
                newest.map(|it| Some((shard.id().get(), it)))
            }
        }
    });
    Ok(try_join_all(read).await?.into_iter().flatten().collect())
}

shard_call! {
    /// Reads the number of the newest signal. `None`: [`ReadNewestSignal`] must choose the first one.
    struct PeekNewestSignal {} -> Option<u64>;
}

on_replicas!(PeekNewestSignal, action: "read the number of the newest signal");

impl ReadCall for PeekNewestSignal {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<Option<u64>, EngineError> {
        Ok(reader.entry::<Newest>("")?.map(|it| it.value.0))
    }
}

shard_call! {
    pub(crate) struct ReadNewestSignal as NewestSignal {} -> u64;
}

impl ShardCall for ReadNewestSignal {
    const ACTION: &'static str = "read the number of the newest signal";

    async fn serve(self, leader: Leader) -> Result<u64, EngineError> {
        match leader.decide(Input::NewestSignal).await? {
            Reply::Signal(number) => Ok(number),
            other => Err(unexpected(Self::ACTION, other)),
        }
    }
}

shard_call! {
    /// Sends a signal, and returns its number. A repeated call with the same id adds no second signal.
    pub(crate) struct SendSignal {
        pub(crate) name: String,
        pub(crate) id: String,
        /// The token of the sender.
        pub(crate) by: String,
        #[serde(with = "meson_core::json")]
        pub(crate) values: BTreeMap<String, Value>,
        pub(crate) owner: Owner,
    } -> u64 as SignalSent;
}

impl ShardCall for SendSignal {
    const ACTION: &'static str = "send the signal";

    async fn serve(self, leader: Leader) -> Result<u64, EngineError> {
        let signal = Signal {
            id: self.id,
            by: self.by,
            values: self.values,
            audience: owners::from_leader(&leader.node)
                .await?
                .audience(&self.owner),
            owner: Some(self.owner),
        };
        match leader.decide(Input::Signal(self.name, signal)).await? {
            Reply::Signal(number) => Ok(number),
            other => Err(unexpected(Self::ACTION, other)),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct SentSignal {
    pub(crate) number: u64,
    pub(crate) by: String,
    #[serde(with = "meson_core::json")]
    pub(crate) values: BTreeMap<String, Value>,
    pub(crate) audience: Audience,
}

shard_call! {
    /// Reads signals after a number, the oldest first.
    pub(crate) struct ReadSignals as Signals {
        pub(crate) name: String,
        pub(crate) after: u64,
    } -> Vec<SentSignal>;
}

impl ShardCall for ReadSignals {
    const ACTION: &'static str = "read signals";

    async fn serve(self, leader: Leader) -> Result<Vec<SentSignal>, EngineError> {
        let reader = leader.read().await?;
        let after = entry_name(&self.name, self.after);
        let page = reader.entries(&format!("{}/", self.name), Some(&after), PAGE)?;
        let sent = |signal: Stored<Signal>| SentSignal {
            number: number_of(&signal.name),
            by: signal.value.by,
            values: signal.value.values,
            audience: signal.value.audience,
        };
        Ok(page.into_iter().map(sent).collect())
    }
}
