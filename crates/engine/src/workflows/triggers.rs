//! Follows the triggers of workflows.
//!
//! ```text
//!   news of each shard ──► matching triggers ──► causes, with the new position ──► runs
//! ```
//!
//! One command stores a cause and the position after it. So each cause is stored once, whatever fails.
//! The id of its run is derived from it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use meson_consensus::ShardId;
use meson_core::trigger::{Subscription, Trigger};
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use serde::{Deserialize, Serialize};

use super::causes::Cause;
use super::entries::WorkflowEntry;
use super::scheduler::Planned;
use crate::foundation::error::EngineError;
use crate::machine::{Change, Entry, News, NewsEvent, Reader, version_of};
use crate::runs::news::ReadNews;
use crate::runs::{Leader, Node};

/// Maximum number of workflows with the same trigger in one shard.
const MAX_WORKFLOWS: usize = 10_000;
/// The position is stored at least after this number of news. After a failure, they are read again.
const SAVE_EVERY: u64 = 1_000;
/// How long a new trigger waits for the position of a shard. An election is shorter.
const POSITION_TIMEOUT: Duration = Duration::from_secs(3);

/// The name is the topic of the trigger and the workflow ([`entry_name`]).
impl Entry for Subscription {
    const TABLE: &'static str = "trigger/";
}

fn entry_name(trigger: &Trigger, workflow: &str) -> String {
    format!("{}/{workflow}", trigger.topic())
}

/// The number of the last news of a shard that the triggers have seen. The name is that of the shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position(u64);

impl Entry for Position {
    const TABLE: &'static str = "trigger-position/";
}

/// Returns the present position in the news of each shard, for these triggers.
pub(super) async fn positions(
    leader: &Leader,
    triggers: &[Trigger],
) -> Result<BTreeMap<u16, u64>, EngineError> {
    if triggers.is_empty() || version_of(&leader.shard).await? < ClusterVersion::V3 {
        return Ok(BTreeMap::new());
    }
    let read = leader.node.consensus().shards().iter().map(|shard| async {
        let (after, wait) = (None, Duration::ZERO);
        let page = leader
            .node
            .call_shard_within(shard, ReadNews { after, wait }, POSITION_TIMEOUT);
        Some((shard.id().get(), page.await.ok()?.position))
    });
    Ok(join_all(read).await.into_iter().flatten().collect())
}

/// Returns the changes that replace the triggers of a workflow. New triggers begin now, at these [`positions`].
pub(super) fn replace(
    node: &Node,
    reader: &Reader,
    workflow: &str,
    before: &[Trigger],
    after: &[Trigger],
    positions: &BTreeMap<u16, u64>,
) -> Result<Vec<Change>, EngineError> {
    let revision = |name: &str| {
        let stored = reader.entry::<Subscription>(name)?;
        Ok::<_, EngineError>(stored.map_or(0, |stored| stored.revision))
    };
    let mut changes = Vec::new();
    for trigger in before {
        if after.iter().all(|it| it.topic() != trigger.topic()) {
            let name = entry_name(trigger, workflow);
            changes.push(Change::delete::<Subscription>(&name, revision(&name)?));
        }
    }
    for trigger in after.iter().filter(|it| !before.contains(it)) {
        let name = entry_name(trigger, workflow);
        let entry = Subscription {
            trigger: trigger.clone(),
            since: node.now(),
            positions: positions.clone(),
        };
        changes.push(Change::put(&name, revision(&name)?, &entry)?);
    }
    if changes.iter().any(|change| change.value.is_some()) {
        // Wakes the tasks that follow the shards.
        for source in node.consensus().shards() {
            let name = source.id().to_string();
            let stored = reader.entry::<Position>(&name)?.unwrap_or_default();
            changes.push(Change::put(&name, stored.revision, &stored.value)?);
        }
    }
    Ok(changes)
}

impl Planned for Position {
    const ACTION: &'static str = "follow triggers";

    fn due(&self, _: &str, now: Timestamp) -> Option<Timestamp> {
        Some(now)
    }

    /// Follows the news of one shard, as long as there are triggers. A new trigger changes the entry, so
    /// this begins again.
    async fn advance(leader: &Leader, name: &str) -> Result<Option<Timestamp>, EngineError> {
        let shards = leader.node.consensus().shards();
        let Some(source) = shards.iter().find(|shard| shard.id().to_string() == name) else {
            return Ok(None);
        };
        let reader = Reader::local(&leader.shard).await?;
        let stored = reader.entry::<Self>(name)?.unwrap_or_default();
        drop(reader);
        let mut saved = stored.value.0;
        let mut position = saved;
        loop {
            let reader = Reader::local(&leader.shard).await?;
            if reader.entries::<Subscription>("", None, 1)?.is_empty() {
                return Ok(None);
            }
            drop(reader);
            let call = ReadNews {
                after: Some(position),
                wait: leader.node.timing().long_poll,
            };
            let page = leader.node.call_shard(source, call).await?;
            for (number, news) in page.items {
                if store_causes(leader, source.id(), number, news).await? {
                    saved = number;
                }
            }
            position = page.position;
            if position.abs_diff(saved) >= SAVE_EVERY {
                save(leader, source.id(), position, Vec::new()).await?;
                saved = position;
            }
        }
    }
}

/// Stores a cause for each workflow with a matching trigger. Returns false if there is none.
async fn store_causes(
    leader: &Leader,
    source: ShardId,
    number: u64,
    news: News,
) -> Result<bool, EngineError> {
    let (topic, state) = match &news.event {
        NewsEvent::RunEnded {
            workflow, state, ..
        } => (format!("run/{workflow}/"), state.as_str()),
        NewsEvent::ArtifactStored { name, .. } => (format!("artifact/{name}/"), ""),
        NewsEvent::SignalSent { name, .. } => (format!("signal/{name}/"), ""),
    };
    // A deployment is committed before the event that its user causes next. So this read returns its
    // triggers.
    let reader = Reader::local(&leader.shard).await?;
    let mut changes = Vec::new();
    for entry in reader.entries::<Subscription>(&topic, None, MAX_WORKFLOWS)? {
        let is_covered = entry.value.covers(source.get(), number, news.at);
        let trigger = entry.value.trigger;
        let workflow = &entry.name[topic.len()..];
        let fits = match &trigger {
            Trigger::After { state: wanted, .. } => wanted.includes(state),
            Trigger::Signal(_) | Trigger::Artifact(_) => true,
        };
        let known = reader.entry::<WorkflowEntry>(workflow)?;
        if !fits || !is_covered || known.is_none_or(|it| it.value.paused.is_some()) {
            continue;
        }
        let name = format!("{workflow}/{source}-{number}");
        let news = news.clone();
        changes.push(Change::put(&name, 0, &Cause { trigger, news })?);
    }
    drop(reader);
    if changes.is_empty() {
        return Ok(false);
    }
    save(leader, source, number, changes).await?;
    Ok(true)
}

/// Stores a position together with other changes.
async fn save(
    leader: &Leader,
    source: ShardId,
    position: u64,
    mut changes: Vec<Change>,
) -> Result<(), EngineError> {
    let name = source.to_string();
    let stored = leader.read().await?.entry::<Position>(&name)?;
    let revision = stored.map_or(0, |stored| stored.revision);
    changes.push(Change::put(&name, revision, &Position(position))?);
    if leader.write(changes).await? {
        return Ok(());
    }
    // The next attempt begins at the stored position.
    Err(EngineError::Unavailable {
        action: "store the causes of runs",
        reason: "the triggers have changed at the same time".to_owned(),
    })
}
