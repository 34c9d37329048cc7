//! Starts runs for events.
//!
//! ```text
//!   news of each shard ──► matching subscriptions ──► causes, with the new position ──► outbox
//! ```
//!
//! One commit stores a cause and the position after it. So each cause is stored once, whatever fails. The id of its
//! run is derived from it.

mod cause;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::cause::{Cause, EventFacts};
pub(super) use self::cause::{conclude, examine};
use super::news::{News, NewsEvent, NewsPage};
use super::state::Draft;
use super::workflows::WorkflowEntry;
use super::{Entry, Error, Kind, Question};
use crate::trigger::Trigger;
use crate::units::Timestamp;

/// Maximum number of workflows with the same trigger in one shard.
const MAX_WORKFLOWS: usize = 10_000;
/// The position is stored at least after this number of news. A new leader reads the others again.
const SAVE_EVERY: u64 = 1_000;
/// After this number of causes, the next news wait for the next decision.
const CAUSES: usize = 256;

/// The number of the newest item of the news, by shard.
pub type Positions = BTreeMap<u16, u64>;

/// A trigger of a registered workflow, from its deployment or the end of a pause on. Its name is
/// [`Trigger::name_in`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    pub trigger: Trigger,
    /// When it began. It counts only for shards without a position, because clocks can differ.
    pub since: Timestamp,
    /// The last earlier events. Lacks shards that were unreachable.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub positions: Positions,
}

impl Entry for Subscription {
    const TABLE: &'static str = "trigger/";
}

impl Subscription {
    /// Returns whether the event with this number in a shard has happened after the beginning.
    #[must_use]
    pub fn covers(&self, shard: u16, number: u64, at: Timestamp) -> bool {
        match self.positions.get(&shard) {
            Some(position) => number > *position,
            None => at >= self.since,
        }
    }
}

/// The number of the last news of a shard that the triggers have seen. The name is the number of the shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position(u64);

impl Entry for Position {
    const TABLE: &'static str = "trigger-position/";
}

/// Replaces the triggers of a workflow. New ones begin now, at these positions.
pub(super) fn replace(
    d: &mut Draft<'_>,
    workflow: &str,
    before: &[Trigger],
    after: &[Trigger],
    positions: &Positions,
) -> Result<(), Error> {
    for trigger in before.iter().filter(|it| !after.contains(it)) {
        d.delete::<Subscription>(&trigger.name_in(workflow))?;
    }
    for trigger in after.iter().filter(|it| !before.contains(it)) {
        let subscription = Subscription {
            trigger: trigger.clone(),
            since: d.now,
            positions: positions.clone(),
        };
        d.put(&trigger.name_in(workflow), &subscription)?;
    }
    for shard in (0..d.state.shards).filter(|_| !after.is_empty()) {
        let shard = shard.to_string();
        let position = d.get::<Position>(&shard)?.unwrap_or_default();
        d.put(&shard, &position)?;
        d.wake(Kind::News, &shard);
    }
    Ok(())
}

/// Begins to follow the news of a shard at the stored position. A shard that was added after the last trigger has none.
pub(super) fn follow(d: &mut Draft<'_>, name: &str) -> Result<(), Error> {
    match (name.parse(), d.get(name)?.unwrap_or_default()) {
        (Ok(shard), Position(after)) if shard < d.state.shards => read_on(d, shard, after),
        _ => Ok(()),
    }
}

fn read_on(d: &mut Draft<'_>, shard: u16, after: u64) -> Result<(), Error> {
    if !d.list::<Subscription>("", 1)?.is_empty() {
        d.ask(Question::News(shard, after));
    }
    Ok(())
}

pub(super) fn receive(d: &mut Draft<'_>, shard: u16, page: NewsPage) -> Result<(), Error> {
    let (mut position, mut causes) = (page.position, 0);
    for (number, news) in page.items {
        causes += store_causes(d, shard, number, &news)?;
        if causes >= CAUSES {
            position = number;
            break;
        }
    }
    let name = shard.to_string();
    let Position(saved) = d.get(&name)?.unwrap_or_default();
    // After the restore of a backup, the saved position may be too high.
    if causes > 0 || !(saved..saved + SAVE_EVERY).contains(&position) {
        d.put(&name, &Position(position))?;
    }
    read_on(d, shard, position)
}

/// Stores a cause for each workflow with a matching trigger, and returns their number.
fn store_causes(d: &mut Draft<'_>, shard: u16, number: u64, news: &News) -> Result<usize, Error> {
    let topic = match &news.event {
        NewsEvent::RunEnded { workflow, .. } => format!("run/{workflow}/"),
        NewsEvent::ArtifactStored { name, .. } => format!("artifact/{name}/"),
        NewsEvent::SignalSent { name, .. } => format!("signal/{name}/"),
    };
    let mut causes = 0;
    for (name, subscription) in d.list::<Subscription>(&topic, MAX_WORKFLOWS)? {
        let workflow = name[topic.len()..].split('/').next().unwrap_or_default();
        if !subscription.covers(shard, number, news.at) {
            continue;
        }
        let Some(known) = d
            .get::<WorkflowEntry>(workflow)?
            .filter(|it| it.paused.is_none())
        else {
            continue;
        };
        let fits = match (&subscription.trigger, &news.event) {
            (Trigger::After { state: wanted, .. }, NewsEvent::RunEnded { state, .. }) => {
                wanted.includes(state)
            }
            (_, NewsEvent::SignalSent { audience, .. }) => audience.includes(&known.owner),
            // A workflow can have a trigger for each owner, and an event must have one cause.
            (trigger, _) => {
                let source = news.source.as_ref().map_or(&known.owner, |it| &it.owner);
                source == trigger.producer(&known.owner)
            }
        };
        if fits {
            let name = format!("{workflow}/{shard}-{number}");
            let (trigger, news) = (subscription.trigger, news.clone());
            d.put(&name, &Cause { trigger, news })?;
            d.wake(Kind::Cause, &name);
            causes += 1;
        }
    }
    Ok(causes)
}
