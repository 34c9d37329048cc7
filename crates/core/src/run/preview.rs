//! The dry run of a retry, and of a run that continues another one. It lists the verdicts that are known beforehand.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::apply::{apply, create};
use super::decide::decide;
use super::effect::Effect;
use super::effects::effects;
use super::input::{Input, Outcome, Taken};
use super::judge::{ASKED, Present, Question};
use super::outdated::Retry;
use super::plan::Plan;
use super::record::RunHeader;
use super::records::{MemoryRecords, RecordsMut};
use super::result::Reuse;
use super::state::{State, journal};
use super::takeover::{Earlier, Takeover, is_due, takes_over};
use crate::ids::NodeId;

/// A dry run ends after this many inputs. The remaining iterations have no verdict.
const MAX_INPUTS: usize = 50_000;

/// What would happen to the steps of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Verdicts {
    /// A step in a loop has an entry for each different verdict.
    pub steps: Vec<StepVerdict>,
    /// Those that the run would get.
    pub warnings: Vec<String>,
    /// Why the retry or the new run would be refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// The parts of the refusal of a new run.
    #[serde(skip)]
    pub question: Option<Question>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StepVerdict {
    pub step: String,
    pub fate: Fate,
    /// Empty: there is nothing to explain.
    pub reason: String,
    /// The number of its iterations with this verdict.
    pub count: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Fate {
    Reused,
    /// It continues from a checkpoint.
    Resumed,
    Runs,
    /// It is decided when the run reaches the step.
    Unknown,
}

/// The verdicts by their steps.
#[derive(Default)]
struct Counts(BTreeMap<String, BTreeMap<(Fate, String), u32>>);

impl Counts {
    fn add(&mut self, step: &str, fate: Fate, reason: impl Into<String>) {
        let counts = self.0.entry(step.to_owned()).or_default();
        *counts.entry((fate, reason.into())).or_default() += 1;
    }

    fn in_order_of(&mut self, plan: &Plan) -> Vec<StepVerdict> {
        let steps = plan.definition().steps();
        let found = steps.filter_map(|(_, it)| self.0.remove_entry(&it.name));
        let verdicts = found.flat_map(|(step, counts)| {
            let verdict = move |((fate, reason), count)| StepVerdict {
                step: step.clone(),
                fate,
                reason,
                count,
            };
            counts.into_iter().map(verdict)
        });
        verdicts.collect()
    }
}

/// Returns the verdicts of a retry.
#[must_use]
pub fn of_retry(retry: &Retry<'_>, present: &Present) -> Verdicts {
    let (plan, judged, mut counts) = (retry.plan, retry.judge(present), Counts::default());
    let name = |node: NodeId| plan.step(node).map_or("", |it| &it.name);
    let state = State::new(plan, retry.records);
    for (at, record) in retry.steps(&state) {
        let own = judged.outdated.get(&at.node);
        let own = own.or(judged.implied.get(&at.node));
        let (fate, reason) = match (own, retry.cause_of_repeat(&judged, at.node)) {
            (_, Some(first)) if first == at.node && Some(first) == retry.from => {
                (Fate::Runs, ASKED.to_owned())
            }
            _ if let Some(why) = judged.questions.get(&at.node) => (Fate::Unknown, why.clone()),
            (Some(why), _) => (Fate::Runs, why.clone()),
            (_, Some(first)) => (Fate::Runs, format!("it follows step {}", name(first))),
            _ if plan.is_cleanup(at.node) => (Fate::Unknown, "it cleans up".to_owned()),
            _ if state.is_done(at) => (Fate::Reused, String::new()),
            _ if record.has_checkpoint() || record.given.is_some() => {
                (Fate::Resumed, String::new())
            }
            _ => (Fate::Runs, "it has not succeeded".to_owned()),
        };
        counts.add(name(at.node), fate, reason);
    }
    for (_, step) in plan.definition().steps() {
        if !counts.0.contains_key(&step.name) {
            counts.add(&step.name, Fate::Unknown, "the run has not reached it");
        }
    }
    Verdicts {
        steps: counts.in_order_of(plan),
        warnings: Vec::new(),
        refusal: retry.refusal(&judged),
        question: None,
    }
}

/// Returns the verdicts of a new run. It runs in memory, as far as it gets without an attempt.
#[must_use]
pub fn of_new_run(plan: &Plan, header: RunHeader, mut earlier: Vec<Earlier>) -> Verdicts {
    let later = earlier.first().map(|it| later_verdicts(it, &header));
    let (later, mut asked) = later.unwrap_or_default();
    // The walk below does not reach the calls of a function.
    asked.retain(|_, _| plan.function().is_some());
    earlier.iter_mut().for_each(|it| it.replaces_cache = true);
    let (now, mut records) = (header.created_at, MemoryRecords::new());
    for (key, record) in create(header) {
        records.put(key, record);
    }
    let mut takeover = Takeover::new(earlier, plan, &records);
    let (mut inputs, mut counts) = (VecDeque::from([Input::Start]), Counts::default());
    for _ in 0..MAX_INPUTS {
        let Some(input) = inputs.pop_front() else {
            break;
        };
        let events = decide(plan, &records, &input, now).unwrap_or_default();
        events.iter().for_each(|it| apply(&mut records, it));
        for effect in effects(plan, &records, &events) {
            let instance = match effect {
                Effect::LookUpArtifacts { instance, .. } => instance,
                other => {
                    inputs.extend(answer(other));
                    continue;
                }
            };
            let Some(step) = plan.step(instance.node) else {
                continue;
            };
            let found = is_due(plan, &records, &instance)
                .then(|| takeover.find(plan, &records, &instance))
                .flatten();
            let (taken, doubt) = match found {
                Some(it) if it.called.is_some() => {
                    counts.add(&step.name, Fate::Unknown, "its own run decides");
                    continue;
                }
                Some(it) => (it.taken, it.doubt),
                None => (Taken::not("the earlier run has not run it"), None),
            };
            asked.extend(doubt.clone().map(|why| (step.name.clone(), why)));
            let (fate, reason) = match (&taken.reuse, step.has_own_key()) {
                _ if let Some(why) = doubt => (Fate::Unknown, why),
                (Reuse::Not(why), false) => (Fate::Runs, why.clone()),
                (Reuse::Not(why), true) => (
                    Fate::Runs,
                    format!("{why}; the cache may have the result of another run"),
                ),
                (Reuse::Checkpoint { .. } | Reuse::Files(_), _) => (Fate::Resumed, String::new()),
                (_, true) => (Fate::Reused, "the cache must still have it".to_owned()),
                _ => (Fate::Reused, String::new()),
            };
            counts.add(&step.name, fate, reason);
            let taken = Box::new(taken);
            inputs.push_back(Input::TakenOver { instance, taken });
        }
    }
    let is_judged = |name: &str| plan.step_named(name).is_some();
    for (_, step) in plan.definition().steps() {
        if counts.0.contains_key(&step.name) {
            continue;
        }
        match later.iter().find(|it| it.step == step.name) {
            Some(it) => counts.add(&step.name, it.fate, it.reason.clone()),
            None if takes_over(step) => counts.add(&step.name, Fate::Unknown, NOT_YET),
            None => counts.add(&step.name, Fate::Runs, "each run repeats this kind of step"),
        }
    }
    let mut steps = counts.in_order_of(plan);
    // Only its function knows the steps of a dynamic workflow.
    let calls = later.into_iter().filter(|it| !is_judged(&it.step));
    steps.extend(calls.filter(|_| plan.function().is_some()));
    let question = Question::about(&asked, "--repeat");
    Verdicts {
        steps,
        warnings: journal(&records).warnings,
        refusal: question.as_ref().map(|it| it.refusing("create the run")),
        question,
    }
}

const OF_CALL: &str =
    "its outside files, packages and variables allow a reuse; the function decides its arguments";
const NOT_YET: &str = "it waits for a step that has to run first";

/// Returns the input with which the actor of a run would answer an effect that needs no agent.
fn answer(effect: Effect) -> Option<Input> {
    match effect {
        Effect::Continue => Some(Input::Continue),
        Effect::CompleteNoop { instance, attempt } => Some(Input::Ended {
            instance,
            attempt,
            outcome: Outcome::Succeeded {
                outputs: BTreeMap::new(),
            },
            usage: None,
            reads: None,
        }),
        _ => None,
    }
}

/// Returns what is known about the steps of an earlier run without their new inputs: a change on the machine repeats them.
/// Also returns the steps in doubt, with the reasons.
fn later_verdicts(
    earlier: &Earlier,
    new: &RunHeader,
) -> (Vec<StepVerdict>, BTreeMap<String, String>) {
    let (plan, origin) = (earlier.plan(), new.from.as_deref());
    let named = origin.iter().flat_map(|it| &it.reuse);
    let retry = Retry {
        plan,
        records: earlier.records(),
        from: None,
        reuse: &Vec::from_iter(named.filter_map(|it| plan.step_named(it))),
    };
    let (judged, mut counts) = (retry.judge(earlier.present()), Counts::default());
    for (node, step) in plan.definition().steps().filter(|it| takes_over(it.1)) {
        match judged.outdated.get(&node).or(judged.implied.get(&node)) {
            _ if origin.is_some_and(|it| it.repeat.contains(&step.name)) => {
                counts.add(&step.name, Fate::Runs, ASKED);
            }
            Some(why) => counts.add(&step.name, Fate::Runs, why.clone()),
            None if plan.function().is_some() => counts.add(&step.name, Fate::Unknown, OF_CALL),
            None => counts.add(&step.name, Fate::Unknown, NOT_YET),
        }
    }
    let repeated = origin.iter().flat_map(|it| &it.repeat);
    let first = repeated.filter_map(|it| plan.step_named(it)).min();
    // A new run repeats the calls that a cleanup may have undone.
    let conflicts = judged
        .questions
        .iter()
        .filter(|it| !judged.implied.contains_key(it.0));
    let asked = judged
        .doubts
        .iter()
        .chain(conflicts)
        .filter_map(|(node, why)| {
            let step = plan.step(*node).filter(|it| !it.has_own_key())?;
            first
                .is_none_or(|it| *node < it)
                .then(|| (step.name.clone(), why.clone()))
        });
    (counts.in_order_of(plan), asked.collect())
}
