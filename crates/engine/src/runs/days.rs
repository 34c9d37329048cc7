//! Finds the runs for the times of a schedule, and remembers their outcomes when they expire.

use std::collections::BTreeMap;

use meson_core::automation::days::{Day, DayRun, MAX_DAYS, entry_name};
use meson_core::definition::Definition;
use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::schedule::Schedule;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::MissingShard;

use super::ids::{new_id, scheduled_text, turn_of};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Change, Reader, codec};
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Returns the runs of a workflow for a period, in any order. Only shards outside of its own group may be missing.
pub(crate) async fn find(
    node: &Node,
    definition: &Definition,
    (from, to): (Timestamp, Timestamp),
) -> Result<(Vec<DayRun>, Vec<MissingShard>), EngineError> {
    let call = ReadDays {
        workflow: definition.name.clone(),
        from,
        to,
    };
    let found = node.call_reachable(node.shards(), &call, node.timing().call);
    let (runs, missing) = found.await?;
    let own = node
        .topology()
        .layout
        .shards_near(&ShardKey::run(&new_id(node, definition)?));
    let is_own = |it: &&MissingShard| it.shard.parse().is_ok_and(|shard| own.contains(&shard));
    match missing.iter().find(is_own) {
        Some(shard) => Err(EngineError::Unavailable {
            action: ReadDays::ACTION,
            reason: shard.reason.clone(),
        }),
        None => Ok((runs.concat(), missing)),
    }
}

/// Does the same for one time, and the runs of one owner.
pub(crate) async fn one(
    node: &Node,
    definition: &Definition,
    owner: &Owner,
    time: Timestamp,
) -> Result<Day, EngineError> {
    let (mut runs, _) = find(node, definition, (time, time)).await?;
    runs.retain(|it| it.owner == *owner);
    Ok(Day::new(time, runs))
}

shard_call! {
    /// Returns the runs in one shard for the times from `from` to `to`.
    struct ReadDays {
        workflow: String,
        from: Timestamp,
        to: Timestamp,
    } -> Vec<DayRun>;
}

impl ShardCall for ReadDays {
    const ACTION: &'static str = "read the days of the workflow";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<Vec<DayRun>, EngineError> {
        let reader = leader.read().await?;
        let found = meson_consensus::blocking(move || self.read(&reader));
        found.await.map_err(codec)?
    }
}

impl ReadDays {
    fn read(&self, reader: &Reader) -> Result<Vec<DayRun>, EngineError> {
        let Self { workflow, from, to } = self;
        let text = |time| format!("{workflow}-{}", scheduled_text(time));
        let mut found = Vec::new();
        for id in reader.runs_between(&text(*from), &text(to.after(Duration::from_secs(1))))? {
            let run = day_run(reader, &id)?.filter(|(name, _)| name == workflow);
            found.extend(run.map(|(_, run)| run));
        }
        let (prefix, mut after) = (format!("{workflow}/"), entry_name(workflow, *from));
        while let Some(next) = reader.entries::<DayRun>(&prefix, Some(&after), 1)?.pop()
            && next.value.turn.0 <= *to
        {
            after = next.name;
            found.push(next.value);
        }
        found.retain(|it| (*from..=*to).contains(&it.turn.0));
        Ok(found)
    }
}

/// Returns a run with its workflow. `None`: it is no run of a day. The author of a file can choose such an id.
fn day_run(reader: &Reader, id: &RunId) -> Result<Option<(String, DayRun)>, EngineError> {
    let Some(turn) = turn_of(id) else {
        return Ok(None);
    };
    let Some(header) = reader.header(id)?.filter(|it| it.version.is_some()) else {
        return Ok(None);
    };
    let run = DayRun {
        // An id has no milliseconds.
        turn: meson_core::automation::days::Turn(header.scheduled_at.unwrap_or(turn.0), turn.1),
        id: header.id,
        owner: header.owner,
        state: reader.status(id)?.unwrap_or_default().state,
        has_expired: false,
        key: header.context.and_then(|it| it.key),
    };
    Ok(Some((header.workflow, run)))
}

/// Keeps the outcomes of runs that are about to expire, so that no backfill takes their days for missing.
pub(crate) async fn remember(
    leader: &Leader,
    expired: impl Iterator<Item = &RunId>,
) -> Result<(), EngineError> {
    let (reader, mut changes) = (Reader::local(&leader.shard).await?, BTreeMap::new());
    let mut horizons = BTreeMap::<String, (Timestamp, usize)>::new();
    for id in expired {
        let Some((workflow, run)) = day_run(&reader, id)? else {
            continue;
        };
        let (time, number) = (run.turn.0, run.turn.1);
        let name = format!("{}/{number:06}", entry_name(&workflow, time));
        let revision = reader.entry::<DayRun>(&name)?.map_or(0, |it| it.revision);
        let run = DayRun {
            has_expired: true,
            ..run
        };
        changes.insert(name.clone(), Change::put(&name, revision, &run)?);
        let horizon = || {
            let plan = reader.plan_of(id, leader.node.definitions()).ok()?;
            let schedule = plan.definition().automation.schedule.as_ref();
            Some(
                schedule
                    .and_then(Schedule::timetable)?
                    .horizon(time, MAX_DAYS),
            )
        };
        let known = horizons.entry(workflow);
        known
            .or_insert_with(|| (horizon().unwrap_or_default(), 0))
            .1 += 1;
    }
    for (workflow, (horizon, added)) in horizons {
        let oldest = reader.entries::<DayRun>(&format!("{workflow}/"), None, 2 * added)?;
        for it in oldest.into_iter().filter(|it| it.value.turn.0 < horizon) {
            let deletion = Change::delete::<DayRun>(&it.name, it.revision);
            changes.insert(it.name, deletion);
        }
    }
    drop(reader);
    match changes.is_empty() || leader.write(changes.into_values().collect()).await? {
        true => Ok(()),
        false => Err(EngineError::Unavailable {
            action: "remember the days of expired runs",
            reason: "their entries have changed in the meantime".to_owned(),
        }),
    }
}
