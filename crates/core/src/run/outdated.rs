//! Finds the results that a retry must not keep. The code and the files of a run stay the same, but its machine can change.

use std::mem::take;
use std::sync::Arc;

use super::input::Judged;
use super::judge::{
    OwnChanges, Present, Question, Site, Subject, Unseen, Verdict, Wish, Work, judge, with_reuse,
};
use super::key::RecordKey;
use super::plan::Plan;
use super::record::{Record, StepRecord};
use super::records::MemoryRecords;
use super::state::{State, header, reads_of};
use super::takeover::{Calls, precedes, released, takes_over};
use crate::ids::{Instance, NodeId};

/// A retry of a run that has ended.
pub struct Retry<'a> {
    pub plan: &'a Plan,
    pub records: &'a MemoryRecords,
    /// See [`Input::Retry`](super::Input::Retry).
    pub from: Option<NodeId>,
    pub reuse: &'a [NodeId],
}

impl Retry<'_> {
    /// Judges the results of the run.
    #[must_use]
    pub fn judge(&self, present: &Present) -> Judged {
        let own = OwnChanges::of_run(self.plan, self.records, true);
        let present = &Present {
            files: Some(Arc::default()),
            own: Some(Arc::new(own)),
            ..present.clone()
        };
        let state = State::new(self.plan, self.records);
        let (calls, header) = (Calls::of(self.records, false), header(self.records));
        let origin = header.as_ref().and_then(|it| it.from.as_deref());
        let owner = header.as_ref().map(|it| it.owner.clone());
        let (owner, mut found) = (owner.unwrap_or_default(), Judged::default());
        for (at, _) in self.steps(&state).filter(|(_, it)| it.state.is_success()) {
            let Some(step) = self.plan.step(at.node).filter(|it| takes_over(it)) else {
                continue;
            };
            let has_ids = step.cache.is_none() && !step.produces.is_empty();
            let is_wished = self.reuse.contains(&at.node);
            if has_ids || calls.is_replaced(self.plan, at) || found.outdated.contains_key(&at.node)
            {
                continue;
            }
            // The rules for cleanups repeat these, and keep later checkpoints.
            let of_graph = released(self.plan, at.node).filter(|_| awaits_cleanup(&state, at));
            let of_call = calls.undone(self.plan, at).filter(|_| !is_wished);
            let remedy = |why: String| with_reuse(&why, &step.name);
            if let Some(why) = of_graph.or(of_call.map(remedy)) {
                // The cache still has the result of a call.
                if step.cache.is_none() || self.plan.function().is_none() {
                    found.implied.entry(at.node).or_insert(why);
                    if let Some(why) = calls.unclear(self.plan, at).filter(|_| !is_wished) {
                        found.questions.insert(at.node, why);
                    }
                }
                continue;
            }
            let was_wished = origin.is_some_and(|it| it.reuse.contains(&step.name));
            let reads = reads_of(self.records, at).filter(|_| !is_wished && !was_wished);
            let Some(mut reads) = reads else { continue };
            reads.originals.clear();
            let site = &Site::of(self.plan, step, &owner);
            if step.cache.is_some() {
                reads = reads.without_effects();
            } else if !awaits_cleanup(&state, at) {
                present.excuse_removals(site, &mut reads);
            }
            let subject = Subject {
                work: Work::Result,
                site,
                unseen: Unseen::of(step),
                is_analyzed: None,
            };
            let mut changes = present.changes(&reads, &subject);
            found
                .doubts
                .extend(changes.doubt.take().map(|it| (at.node, it)));
            match judge(Work::Result, &changes, Wish::None) {
                Verdict::Repeat(why) => drop(found.outdated.insert(at.node, remedy(why))),
                Verdict::Ask(why) => drop(found.questions.insert(at.node, why)),
                Verdict::Keep | Verdict::Resume => {}
            }
        }
        for (step, why) in &present.moved {
            let node = self
                .plan
                .step_named(step)
                .filter(|it| !self.reuse.contains(it));
            found
                .outdated
                .extend(node.map(|it| (it, with_reuse(why, step))));
        }
        self.add_followers(&state, &calls, &mut found);
        let mut open = [take(&mut found.questions), take(&mut found.doubts)];
        for steps in &mut open {
            steps.retain(|node, _| self.cause_of_repeat(&found, *node).is_none());
        }
        [found.questions, found.doubts] = open;
        found
    }

    /// Names the finished steps with effects that run again after an outdated one.
    fn add_followers(&self, state: &State<'_>, calls: &Calls, found: &mut Judged) {
        let position = |at: &Instance| calls.position(self.plan, at);
        let outdated = self
            .steps(state)
            .filter(|it| found.outdated.contains_key(&it.0.node));
        let first_call = outdated
            .filter_map(|(at, _)| Some((position(at)?, at.node)))
            .min();
        for (at, _) in self.steps(state).filter(|(_, it)| it.state.is_success()) {
            let step = self.plan.step(at.node);
            let has_effects = step.is_some_and(|it| takes_over(it) && !it.has_own_key());
            if !has_effects || found.implied.contains_key(&at.node) {
                continue;
            }
            let first = match first_call {
                Some((from, node)) => (position(at) >= Some(from)).then_some(node),
                None => {
                    (found.outdated.keys().copied()).find(|it| precedes(self.plan, *it, at.node))
                }
            };
            if let Some(first) = first.and_then(|it| self.plan.step(it)) {
                let why = format!("it follows step {}", first.name);
                found.implied.insert(at.node, why);
            }
        }
    }

    pub(super) fn steps<'s>(
        &'s self,
        state: &'s State<'s>,
    ) -> impl Iterator<Item = (&'s Instance, &'s StepRecord)> {
        self.records.iter().filter_map(|entry| match entry {
            (RecordKey::Instance(at), Record::Step(it)) if state.is_valid(at, it.generation) => {
                Some((at, it))
            }
            _ => None,
        })
    }

    /// Returns the step from which on the retry repeats all, if `node` is among these.
    pub(super) fn cause_of_repeat(&self, judged: &Judged, node: NodeId) -> Option<NodeId> {
        let mut starts = self.from.into_iter().chain(judged.outdated.keys().copied());
        starts.find(|&first| match self.plan.function() {
            // Callees have the order of their first calls.
            Some(_) => first <= node,
            None => first == node || precedes(self.plan, first, node),
        })
    }

    /// Returns why the retry must not start.
    #[must_use]
    pub fn refusal(&self, judged: &Judged) -> Option<String> {
        let name = |node| Some(&self.plan.step(node)?.name);
        for &node in self.reuse {
            let step = name(node)?;
            let problem = match (
                self.cause_of_repeat(judged, node),
                judged.implied.get(&node),
            ) {
                (Some(first), _) if Some(first) == self.from => {
                    format!(
                        "`--from {}` repeats it; remove one of the two options",
                        name(first)?
                    )
                }
                (Some(first), _) => format!(
                    "it follows step {0}, which runs again; add `--reuse {0}`",
                    name(first)?
                ),
                (None, Some(why)) => format!(
                    "{why}; repeat your `mesonctl run` with `--from {} --reuse {step}`",
                    header(self.records)?.id
                ),
                (None, None) => continue,
            };
            return Some(format!("cannot reuse step {step}: {problem}"));
        }
        let asked = judged.questions.iter();
        let asked = asked.filter_map(|(node, why)| Some((name(*node)?, why)));
        if let Some(question) = Question::about(asked, "--from") {
            return Some(question.refusing("retry the run"));
        }
        // A checkpoint can be the work of days, so only the user gives it up.
        let has_checkpoint = |it: &StepRecord| !it.state.is_success() && it.has_checkpoint();
        let (&first, why) = (judged.outdated.first_key_value()).filter(|_| self.from.is_none())?;
        let state = State::new(self.plan, self.records);
        let is_lost =
            |node| self.plan.function().is_some() || self.cause_of_repeat(judged, node).is_some();
        let mut steps = self.steps(&state);
        let (loser, _) = steps.find(|(at, it)| has_checkpoint(it) && is_lost(at.node))?;
        let (step, loser) = (name(first)?, name(loser.node)?);
        Some(format!(
            "cannot retry the run: step {step} must run again ({why}), and step {loser} would lose its checkpoint; to accept \
             that, retry with `--from {step}`"
        ))
    }
}

/// Returns whether a cleanup step follows the instance, and the retry continues work before that cleanup.
fn awaits_cleanup(state: &State<'_>, at: &Instance) -> bool {
    let plan = state.plan;
    let mut cleanups = plan.definition().steps().filter(|(_, it)| it.cleanup);
    plan.has_cleanups()
        && cleanups.any(|(node, _)| {
            let depth = plan.loops(node).len();
            plan.loops(at.node).starts_with(plan.loops(node))
                && precedes(plan, at.node, node)
                && (plan
                    .work_before(&Instance::new(node, at.path.prefix(depth)))
                    .iter())
                .any(|work| !state.is_done(work))
        })
}
