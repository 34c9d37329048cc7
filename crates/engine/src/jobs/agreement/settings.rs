//! Commits the settings of this node, and reads those of the others from its replica.

use meson_consensus::{NodeId, Shard};

use super::LOOK_EVERY;
use crate::cluster::other_nodes;
use crate::cluster::settings::{Kept, Record, Records};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Change, Entry, Reader};
use crate::routing::{Leader, Node, ShardCall, shard_call};

impl Entry for Record {
    const TABLE: &'static str = "settings/";
}

pub(super) async fn run(node: Node) {
    let Some(shard) = node.shard_at(&ShardKey::cluster()) else {
        return;
    };
    let own = Record {
        values: node.options().settings.clone(),
        kept: Kept::of(&node.options().retention),
        started_at: node.now(),
    };
    let (mut read_at, mut pause) = (None, LOOK_EVERY);
    loop {
        let applied = shard.status().applied_index;
        if applied != read_at && !other_nodes(&node).is_empty() {
            pause = LOOK_EVERY;
            match exchange(&node, &shard, &own).await {
                Ok(true) => read_at = applied,
                Ok(false) => pause /= 10,
                Err(error) => tracing::debug!(%error, "cannot compare the settings yet"),
            }
        }
        tokio::time::sleep(pause).await;
    }
}

/// Returns whether the replica has the record of this node. If not, commits it.
async fn exchange(node: &Node, shard: &Shard, own: &Record) -> Result<bool, EngineError> {
    let (reader, id) = (Reader::local(shard).await?, node.consensus().node_id());
    let mut records = Records::new();
    for stored in reader.entries::<Record>("", None, usize::MAX)? {
        records.extend(
            stored
                .name
                .parse()
                .map(|it| (NodeId::new(it), stored.value)),
        );
    }
    drop(reader);
    let is_recorded = records.get(&id) == Some(own);
    node.set_records(is_recorded.then_some(records));
    if !is_recorded {
        let call = RecordSettings {
            node: id,
            record: own.clone(),
        };
        node.call_unless_lost(shard, call, node.timing().call)
            .await?;
    }
    Ok(is_recorded)
}

shard_call! {
    struct RecordSettings {
        node: NodeId,
        record: Record,
    };
}

impl ShardCall for RecordSettings {
    const ACTION: &'static str = "record the settings of a node";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let name = self.node.to_string();
        let revision = match leader.read().await?.entry::<Record>(&name)? {
            Some(stored) if stored.value == self.record => return Ok(()),
            stored => stored.map_or(0, |it| it.revision),
        };
        // After a conflict, the caller does not find its record, and calls again.
        let change = Change::put(&name, revision, &self.record)?;
        leader.write(vec![change]).await.map(drop)
    }
}
