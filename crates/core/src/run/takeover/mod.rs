//! Decides what a run takes over from an earlier one: `mesonctl run FILE --from RUN`.
//!
//! It finds the counterpart of each step, and collects the changes for the [judge](mod@super::judge). A called workflow always
//! continues its earlier run.
//!
//! Ordinary runs store no keys. The keys of both runs are computed from their records when the new run reaches a step.

mod calls;
mod earlier;
mod effects;
mod key;
mod order;
mod roles;

use std::collections::BTreeMap;

pub(super) use self::calls::{Calls, released};
pub use self::earlier::{Earlier, Found};
use self::effects::Side;
pub(super) use self::order::precedes;
pub use self::roles::takes_over;
use super::judge::ASKED;
use super::key::{Family, RecordKey, Scan};
use super::plan::Plan;
use super::record::Record;
use super::records::{MemoryRecords, Records};
use super::result::Reuse;
use super::state::{State, header, step_record, summary};
use crate::ids::{Instance, IterPath, NodeId};

/// A report reads this many iterations of a step.
const REPORTED: usize = 1_000;

/// The run that a run continues, and those that it has continued itself. The newest is first.
pub struct Takeover(Vec<Earlier>);

impl Takeover {
    /// Repeats the comparisons that the new run has made before a restart of its actor.
    pub fn new(earlier: Vec<Earlier>, plan: &Plan, records: &MemoryRecords) -> Self {
        let mut compared = Vec::from_iter(records.iter().filter_map(|entry| match entry {
            (RecordKey::Instance(at), Record::Step(it))
                if it.reuse.is_some() || it.attempt.0 > 0 =>
            {
                Some((it.entered_at, at))
            }
            _ => None,
        }));
        compared.sort();
        let mut takeover = Self(earlier);
        for (_, at) in compared {
            let found = takeover.find(plan, records, at);
            // The cause of its repeat may have disappeared since.
            let has_run = step_record(records, at).is_some_and(|it| it.attempt.0 > 0);
            if has_run && found.is_some_and(|it| it.taken.outputs.is_some()) {
                takeover.note_changed(at);
            }
        }
        takeover
    }

    /// Notes that an instance runs again in spite of what [`Self::find`] has returned. The steps after it then do too.
    pub fn note_changed(&mut self, at: &Instance) {
        self.0.iter_mut().for_each(|it| it.note_changed(at));
    }

    /// Returns the work of the newest run that has reached an instance.
    pub fn find(&mut self, plan: &Plan, records: &dyn Records, at: &Instance) -> Option<Found> {
        let header = header(records)?;
        let (origin, mut newest) = (header.from.as_ref()?, None);
        // Each run must see all instances, to know the changes before later ones.
        for earlier in &mut self.0 {
            let found = earlier.find(Side { plan, records, at }, &header, origin);
            newest = newest.or(found);
        }
        newest
    }
}

/// Returns whether an instance looks for its work in an earlier run. After a retry, it keeps its own work, or starts again.
pub fn is_due(plan: &Plan, records: &dyn Records, at: &Instance) -> bool {
    if header(records).is_none_or(|it| it.from.is_none()) {
        return false;
    }
    let state = State::new(plan, records);
    let is_new = state
        .step(at)
        .is_none_or(|it| it.attempt.0 == 0 && it.training.is_none());
    plan.step(at.node).is_some_and(takes_over) && state.is_valid(at, 0) && is_new
}

/// Returns a line for each step that has looked for the work of another run, or whose result the last retry has not kept.
pub fn report(plan: &Plan, records: &dyn Records) -> Vec<String> {
    let mut all = Vec::new();
    if header(records).is_some_and(|it| it.from.is_some()) {
        let steps = plan.definition().steps();
        all.extend(steps.flat_map(|(node, step)| lines(plan, records, node, &step.name)));
    }
    if let Some(Record::Outdated(steps)) = records.get(&RecordKey::Outdated).as_deref() {
        all.extend(steps.iter().filter_map(|(node, why)| {
            Some(format!(
                "{}: repeated by the retry: {why}",
                plan.step(*node)?.name
            ))
        }));
    }
    all
}

fn lines(plan: &Plan, records: &dyn Records, node: NodeId, name: &str) -> Vec<String> {
    let read = records.scan(
        &Scan::below(Family::Instance, node, IterPath::default()),
        None,
        REPORTED,
    );
    let is_search = plan.step(node).is_some_and(|it| it.search.is_some());
    let is_repeated = header(records)
        .is_some_and(|it| (it.from.iter().flat_map(|it| &it.repeat)).any(|it| it == name));
    let mut counts = BTreeMap::<String, usize>::new();
    for (_, record) in &read {
        let Record::Step(record) = record else {
            continue;
        };
        let text = match record.reuse.as_deref() {
            Some(Reuse::Checkpoint { run, .. }) if is_search => format!(
                "continued from a checkpoint of run {run}, with the scores of the earlier code; if your change alters \
                 scores, start the search from its beginning"
            ),
            Some(Reuse::Checkpoint { run, .. }) if read.len() > 1 => {
                format!("continued from a checkpoint of run {run}")
            }
            Some(Reuse::Called(_)) if read.len() > 1 => "continued from its earlier run".to_owned(),
            Some(reuse) => reuse.to_string(),
            // A cached step does not look for its result then.
            None if is_repeated && record.attempt.0 > 0 => format!("not reused: {ASKED}"),
            None => continue,
        };
        *counts.entry(text).or_default() += 1;
    }
    let is_part = summary(records, node).counts.iter().sum::<u32>() as usize > REPORTED;
    let line = |(text, count): (String, usize)| match plan.loops(node) {
        [] => format!("{name}: {text}"),
        _ if is_part => format!("{name} ({count} of the first {REPORTED}): {text}"),
        _ => format!("{name} ({count} of {}): {text}", read.len()),
    };
    counts.into_iter().map(line).collect()
}
