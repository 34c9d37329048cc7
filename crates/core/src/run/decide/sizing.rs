//! Decides what attempts request, and records what they used. See [`crate::sizing`].
//!
//! The amounts are an event, and the profile of earlier runs is read once, into the run's header. So each replica and
//! each new leader has the same amounts. A loop that must learn starts with few iterations, because a change of its
//! waiting requests would cost as much as the loop is wide.

use super::Transition;
use crate::ids::{Instance, NodeId};
use crate::run::event::RunEvent;
use crate::run::failure::{Failure, FailureClass};
use crate::run::input::Outcome;
use crate::run::launch::sized;
use crate::run::record::{LoopProgress, StepRecord};
use crate::run::state::{header, samples};
use crate::sizing::{
    LEARN_FIRST, MIN_SAMPLES, MeasuredEnd, SizedRequest, Usage, UsageHistory, max_mem, next_mem,
    next_request,
};

impl Transition<'_> {
    /// Returns the request of the next attempt. `None`: as the step states. This reads the record
    /// of the last attempt, so call it before the next one starts.
    pub(super) fn next_request(&self, instance: &Instance) -> Option<SizedRequest> {
        let step = self.plan.step(instance.node)?;
        let before = self.step_record(instance);
        let exhausted_mem = before.as_ref().and_then(|before| {
            let class = before.failure.as_ref()?.class;
            (class == FailureClass::OutOfMemory).then(|| sized(&step.resources, before).mem)
        });
        let before = before.and_then(|before| before.asked).map(|asked| *asked);
        if step.auto.is_none() && exhausted_mem.is_none() && before.is_none() {
            return None;
        }
        let header = header(&self.records)?;
        let known = UsageHistory {
            run: &samples(&self.records, instance.node),
            earlier: header.learned.get(&step.name),
            before,
            exhausted_mem,
        };
        next_request(&step.resources, step.auto.as_ref(), known)
    }

    /// Records the usage of an attempt, to size later ones.
    pub(super) fn measure(
        &mut self,
        instance: &Instance,
        record: &StepRecord,
        outcome: &Outcome,
        usage: Option<&Usage>,
    ) {
        let Some(step) = self.plan.step(instance.node) else {
            return;
        };
        let end = match outcome {
            Outcome::Succeeded { .. } => MeasuredEnd::Succeeded,
            Outcome::Failed(failure) if failure.class == FailureClass::OutOfMemory => {
                MeasuredEnd::OutOfMemory
            }
            Outcome::Failed(_) | Outcome::Killed => MeasuredEnd::Failed,
        };
        let usage = usage.copied().unwrap_or_default();
        if !step.kind.has_task() || (!usage.is_measured() && end != MeasuredEnd::OutOfMemory) {
            return;
        }
        let asked = sized(&step.resources, record);
        self.emit(RunEvent::AttemptMeasured {
            instance: instance.clone(),
            attempt: record.attempt,
            step: step.name.clone(),
            asked_cpus: asked.cpus,
            asked_mem: asked.mem,
            usage,
            end,
        });
    }

    /// Changes an out-of-memory failure to a failure of the step if the step may not get more
    /// memory.
    pub(super) fn check_memory_limit(
        &self,
        instance: &Instance,
        record: &StepRecord,
        failure: Failure,
    ) -> Failure {
        let Some(step) = self.plan.step(instance.node) else {
            return failure;
        };
        if failure.class != FailureClass::OutOfMemory {
            return failure;
        }
        let mem = sized(&step.resources, record).mem;
        let most = max_mem(&step.resources, step.auto.as_ref());
        if let Some(next) = next_mem(mem, most) {
            return Failure {
                message: format!("{}; the next attempt gets {next}", failure.message),
                ..failure
            };
        }
        let remedy = match step.auto {
            _ if step.dynamic.is_some() => {
                "the limit of the workflow function; pass large results on as futures, from `step.start(…)`, or set `resources` in @workflow"
            }
            Some(_) => "the limit of its max_mem",
            None if step.resources.stated => {
                "as its resources state; increase them, or use resources = auto(…)"
            }
            None => "the limit for a step that states no resources",
        };
        Failure {
            class: FailureClass::Step,
            message: format!("{} (it had {mem}, {remedy})", failure.message),
            retryable: failure.retryable && step.dynamic.is_none(),
            ..failure
        }
    }

    /// Returns how many iterations may run at the same time while the usage of a step with
    /// `resources = auto(…)` is unknown. `None`: no limit.
    pub(super) fn learning_limit(&self, body: NodeId, progress: &LoopProgress) -> Option<u32> {
        let learners = self.plan.learners(body);
        if learners.is_empty() || progress.succeeded.saturating_add(progress.failed) >= LEARN_FIRST
        {
            return None;
        }
        let header = header(&self.records)?;
        let unknown = |node: NodeId| {
            let step = self.plan.step(node)?;
            step.auto?;
            let earlier = header.learned.get(&step.name);
            let known = earlier.is_some_and(|earlier| earlier.samples >= MIN_SAMPLES)
                || samples(&self.records, node).count() >= MIN_SAMPLES;
            (!known).then_some(())
        };
        learners
            .iter()
            .any(|node| unknown(*node).is_some())
            .then_some(LEARN_FIRST)
    }
}
