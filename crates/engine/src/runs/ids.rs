//! Generates and derives the ids of runs. The end of an id selects its group of shards (see [`layout`](crate::foundation::layout)).
//!
//! The id for a key or a nominal time must stay the same, or the run would start twice. But each generation of the layout can
//! derive another one. So [`resolve`] looks for the run under its former ids first. That also closes the shard for earlier
//! generations. Otherwise a node that has not seen the change yet could create the run there afterwards.

use meson_core::automation::days::Turn;
use meson_core::definition::{Definition, Replication};
use meson_core::ids::{IdError, RunId, TaskId};
use meson_core::owner::Owner;
use meson_core::units::{Duration, Timestamp};
use sha2::{Digest, Sha256};

use super::summary;
use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::foundation::layout::{ID_ALPHABET, Layout, ShardKey, TAG_BYTES};
use crate::machine::{Change, Generation, Reader};
use crate::routing::{Leader, Node, ReadCall, ShardCall, on_replicas, shard_call};

/// Characters after the name of the workflow in an id that is derived from a hash.
const HASHED: usize = 26;
/// No node starts the run for a nominal time with a layout that was replaced this long before.
const SEEN_WITHIN: Duration = Duration(3_600_000);

/// Generates the id of a new run. It selects a shard that fits the region and the replication.
pub(crate) fn generate_id(
    node: &Cluster,
    workflow: &str,
    region: &str,
    replication: Replication,
) -> Result<RunId, EngineError> {
    let region = if region.is_empty() {
        &node.options().region
    } else {
        region
    };
    let topology = node.topology();
    let endings = topology.layout.endings(region, replication);
    let spared = topology.spared_shard(node.consensus().members().borrow().len());
    loop {
        let bits = node.random::<u64>();
        let digit = |n: usize| (bits >> (5 * n)) as usize & 31;
        let start = String::from_iter((0..11).map(|n| char::from(ID_ALPHABET[digit(n)])));
        let run = id(workflow, &(start + &endings[digit(11) % endings.len()]))?;
        if spared.is_none_or(|it| it != topology.shard_of(&ShardKey::run(&run))) {
            return Ok(run);
        }
    }
}

/// Does the same for a run of this definition.
pub(crate) fn new_id(node: &Cluster, of: &Definition) -> Result<RunId, EngineError> {
    generate_id(node, &of.name, &of.region, of.replication)
}

/// Returns the generation of the layout. Read it before you derive an id, and pass it with the submission.
pub(crate) fn generation(node: &Cluster) -> usize {
    node.topology().layout.generation()
}

/// Returns a time as the ids of runs have it, like `20261223t060000`.
pub(crate) fn scheduled_text(time: Timestamp) -> String {
    let digits = |character: char| character.is_ascii_digit() || character == 'T';
    let text: String = time.to_rfc3339().chars().filter(|it| digits(*it)).collect();
    text[..15].to_ascii_lowercase()
}

/// Returns the turn from which an id is derived, without milliseconds. `None`: it is another id.
pub(crate) fn turn_of(run: &RunId) -> Option<Turn> {
    let (_, _, start) = parts(run)?;
    let (time, number) = start.split_once('r').unwrap_or((start, "0"));
    let part = |range| {
        time.get(range)
            .filter(|it: &&str| it.bytes().all(|it| it.is_ascii_digit()))
    };
    let [year, month, day, hour, minute, second] =
        [0..4, 4..6, 6..8, 9..11, 11..13, 13..15].map(part);
    let time = (time.len() == 15 && time.get(8..9) == Some("t")).then(|| {
        Some(format!(
            "{}-{}-{}T{}:{}:{}Z",
            year?, month?, day?, hour?, minute?, second?
        ))
    })??;
    Some(Turn(time.parse().ok()?, number.parse().ok()?))
}

/// Returns the workflow of an id, the rest, and that rest without the ending that selects the group.
fn parts(run: &RunId) -> Option<(&str, &str, &str)> {
    let (workflow, suffix) = run.as_str().rsplit_once('-')?;
    let start = match suffix.rsplit_once('_') {
        Some((start, tag)) if tag.len() == TAG_BYTES - 1 => start,
        _ => suffix.get(..suffix.len().checked_sub(1)?)?,
    };
    Some((workflow, suffix, start))
}

/// Returns the id of the run for a nominal time of a schedule, like `report-20261223t060000z`. Its first repeat ends with `r1z`.
pub(crate) async fn scheduled_run_id(
    node: &Node,
    workflow: &str,
    (region, replication): (&str, Replication),
    Turn(time, number): Turn,
) -> Result<RunId, EngineError> {
    let text = match number {
        0 => scheduled_text(time),
        _ => format!("{}r{number}", scheduled_text(time)),
    };
    resolve(node, time.before(SEEN_WITHIN), |layout| {
        let endings = layout.endings(region, replication);
        let ending = endings.iter().find(|it| *it == "z").unwrap_or(&endings[0]);
        id(workflow, &format!("{text}{ending}"))
    })
    .await
}

/// Returns the part of an id after the workflow: 125 bits of a hash, or 95 before a tag.
fn hashed(hash: &[u8], ending: &str) -> String {
    let start = hash.iter().take(HASHED - ending.len());
    String::from_iter(start.map(|byte| char::from(ID_ALPHABET[usize::from(byte & 31)]))) + ending
}

/// Returns an id that is derived from a text. It is the same on every coordinator, whatever its region.
pub(crate) async fn keyed_run_id(
    node: &Node,
    definition: &Definition,
    key: &str,
) -> Result<RunId, EngineError> {
    let hash = Sha256::digest(key);
    resolve(node, Timestamp(0), |layout| {
        let endings = layout.endings(&definition.region, definition.replication);
        let ending = &endings[usize::from(hash[25]) % endings.len()];
        id(&definition.name, &hashed(&hash, ending))
    })
    .await
}

/// Returns the id of the run that an owner starts with a key. Each owner has its own keys.
///
/// Before cluster version 3, the id did not depend on the owner. Such a run keeps its key.
pub(crate) async fn run_id_for_key(
    node: &Node,
    definition: &Definition,
    owner: &Owner,
    key: &str,
) -> Result<RunId, EngineError> {
    let shared = keyed_run_id(node, definition, key).await?;
    if owner.is_default() {
        return Ok(shared);
    }
    let found = summary::find(node, &shared).await?;
    if found.is_some_and(|run| run.owner == *owner) {
        return Ok(shared);
    }
    keyed_run_id(node, definition, &format!("{owner}\0{key}")).await
}

/// Returns the workflow whose schedule, triggers or keys can derive this id.
pub(crate) fn deriving_workflow(run: &RunId) -> Option<&str> {
    let (workflow, suffix, start) = parts(run)?;
    let mut hash = start.as_bytes().iter().chain(suffix.as_bytes().last());
    let is_hashed = suffix.len() == HASHED && hash.all(|it| ID_ALPHABET.contains(it));
    (is_hashed || turn_of(run).is_some()).then_some(workflow)
}

/// Returns the id of the run that an attempt starts: a hash of its task id and
/// [`RunHeader::date_of_children`](meson_core::run::RunHeader::date_of_children). It has the `ending` of the parent's id, so both runs
/// are in the same group of shards.
pub(crate) fn child_run_id(
    workflow: &str,
    task: &TaskId,
    ending: &str,
    date: Option<Timestamp>,
) -> Result<RunId, IdError> {
    let text = date.map_or_else(|| task.to_string(), |date| format!("{task}@{}", date.0));
    RunId::new(workflow, &hashed(&Sha256::digest(text), ending))
}

fn id(workflow: &str, suffix: &str) -> Result<RunId, EngineError> {
    RunId::new(workflow, suffix).map_err(|error| EngineError::rejected(workflow, error.to_string()))
}

/// Returns the id that a run has, or else the id for a new run. Ignores the layouts that were replaced before `since`.
async fn resolve(
    node: &Node,
    since: Timestamp,
    derive: impl Fn(&Layout) -> Result<RunId, EngineError>,
) -> Result<RunId, EngineError> {
    let topology = node.topology();
    let (present, generation) = (derive(&topology.layout)?, topology.layout.generation());
    let former = topology.layout.former(since).map(|it| derive(&it));
    let mut former = former.collect::<Result<Vec<_>, _>>()?;
    former.retain(|it| *it != present);
    former.dedup();
    for run in former {
        if has_former(node, &run, generation).await? {
            return Ok(run);
        }
    }
    Ok(present)
}

/// Returns whether a run has this id of an earlier layout. If not, it never will.
async fn has_former(node: &Node, run: &RunId, generation: usize) -> Result<bool, EngineError> {
    let (key, run) = (ShardKey::run(run), run.clone());
    let call = LacksFormerId {
        run: run.clone(),
        generation,
    };
    if let Some(shard) = node.shard_at(&key)
        && node.read_stale(&shard, &call).await == Some(true)
    {
        return Ok(false);
    }
    node.call(&key, CloseFormerId { run, generation }).await
}

/// Fails if a run that was not found may exist under the id of a layout after `generation`.
pub(crate) async fn confirm_absence(
    node: &Node,
    run: &RunId,
    generation: usize,
) -> Result<(), EngineError> {
    let call = LacksFormerId {
        run: run.clone(),
        generation: generation + 1,
    };
    match node.call(&ShardKey::run(run), call).await? {
        false => Ok(()),
        true => Err(EngineError::Unavailable {
            action: "find the run",
            reason: "the groups of shards have just changed".to_owned(),
        }),
    }
}

/// Makes a shard refuse the ids of all layouts before `generation`.
pub(crate) async fn close(leader: &Leader, generation: usize) -> Result<(), EngineError> {
    loop {
        let reader = Reader::local(&leader.shard).await?;
        let stored = reader
            .entry::<Generation>(Generation::NAME)?
            .unwrap_or_default();
        if stored.value.0 >= generation {
            return Ok(());
        }
        let change = Change::put(Generation::NAME, stored.revision, &Generation(generation))?;
        leader.write(vec![change]).await?;
    }
}

shard_call! {
    /// Returns whether a shard is closed and lacks a run. That is final, so any replica can answer.
    struct LacksFormerId {
        run: RunId,
        generation: usize,
    } -> bool;
}

on_replicas!(LacksFormerId, action: "look for the run in its former group of shards");

impl ReadCall for LacksFormerId {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<bool, EngineError> {
        let stored = reader
            .entry::<Generation>(Generation::NAME)?
            .unwrap_or_default();
        Ok(stored.value.0 >= self.generation && reader.header(&self.run)?.is_none())
    }
}

shard_call! {
    /// Returns whether a run exists. If not, no earlier generation can create it any more.
    struct CloseFormerId {
        run: RunId,
        generation: usize,
    } -> bool;
}

impl ShardCall for CloseFormerId {
    const ACTION: &'static str = "look for the run in its former group of shards";

    async fn serve(self, leader: Leader) -> Result<bool, EngineError> {
        close(&leader, self.generation).await?;
        Ok(leader.read().await?.header(&self.run)?.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::foundation::layout::Group;

    #[test]
    fn child_run_id_depends_on_the_attempt_and_the_date() {
        let child = |name: &str, task: &TaskId, date| child_run_id(name, task, "1", date);
        let task: TaskId = "parent-1.sub.3.1".parse().unwrap();
        let run = child("child", &task, None).unwrap();
        assert_eq!(run, child("child", &task, None).unwrap());
        let next: TaskId = "parent-1.sub.3.2".parse().unwrap();
        assert_ne!(run, child("child", &next, None).unwrap());
        let dated = |ms| child("child", &task, Some(Timestamp(ms))).unwrap();
        assert!(dated(1) != run && dated(1) != dated(2));
        let longest = "w".repeat(meson_core::ids::MAX_NAME_BYTES);
        assert!(child(&longest, &task, None).is_ok());
    }

    #[test]
    fn child_of_a_run_in_an_added_group_stays_there() {
        let groups = vec![Group::new("", Replication::Global, 1); 2];
        let layout = Layout::single(1).next(groups, Timestamp(0), || 7).unwrap();
        let tag = layout.endings("", Replication::Global).remove(0);
        let task: TaskId = format!("parent-1{tag}.sub.1").parse().unwrap();
        let longest = "w".repeat(meson_core::ids::MAX_NAME_BYTES);
        let child = child_run_id(&longest, &task, layout.ending_of(&task.run), None).unwrap();
        assert_eq!(layout.shard_of(&ShardKey::run(&child)).get(), 1);
        assert_eq!(deriving_workflow(&child), Some(&*longest));
        let scheduled = format!("w-20261223t060000{tag}").parse().unwrap();
        assert_eq!(deriving_workflow(&scheduled), Some("w"));
        assert_eq!(deriving_workflow(&task.run), None);
    }
}
