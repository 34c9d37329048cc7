//! Finds the attempts of a run in its history and its records.

use meson_core::ids::{Attempt, Instance, RunId, TaskId};
use meson_core::run::record::StepPhase;
use meson_core::run::{Family, Records, Reuse, RunEvent, Scan, step_record};
use meson_core::units::Timestamp;

use super::definitions::Definitions;
use super::read::Reader;
use crate::foundation::error::EngineError;

/// Events read at a time.
const EVENTS: usize = 1_000;

impl Reader {
    /// Returns the first task and the pool of each attempt that a run has launched. A missing run has none.
    pub(crate) fn launches(
        &self,
        run: &RunId,
        definitions: &Definitions,
    ) -> Result<Vec<(TaskId, String)>, EngineError> {
        self.find_attempts(run, definitions, |event| match event {
            RunEvent::AttemptLaunching {
                instance,
                attempt,
                pool,
                ..
            } => Some((instance, attempt, pool)),
            _ => None,
        })
    }

    /// Returns the pool of each live attempt that has an agent, with the time at which its step was entered.
    pub(crate) fn live_launches(&self, run: &RunId) -> Vec<(String, Timestamp)> {
        let (records, mut found) = (self.records(run), Vec::new());
        for (key, _) in records.scan(&Scan::all(Family::Live), None, usize::MAX) {
            if let Some(step) = key.instance().and_then(|it| step_record(&records, it))
                && step.phase == StepPhase::Attempt
                && let Some(place) = step.place.as_ref().filter(|it| !it.agent.is_empty())
            {
                found.push((place.pool.clone(), step.entered_at));
            }
        }
        found
    }

    /// Returns the first task of each attempt that can have logs. Attempt 0 has the metrics that a step has taken over.
    pub(crate) fn attempts_with_logs(
        &self,
        run: &RunId,
        definitions: &Definitions,
    ) -> Result<Vec<TaskId>, EngineError> {
        let found = self.find_attempts(run, definitions, |event| match event {
            RunEvent::AttemptLaunching {
                instance, attempt, ..
            } => Some((instance, attempt, ())),
            RunEvent::ResultSearched {
                instance,
                reuse: Reuse::From(_) | Reuse::Checkpoint { .. } | Reuse::Files(_),
            } => Some((instance, Attempt(0), ())),
            _ => None,
        })?;
        Ok(found.into_iter().map(|(task, ())| task).collect())
    }

    /// Returns the first task of each attempt that `select` finds in an event, with its detail.
    fn find_attempts<T>(
        &self,
        run: &RunId,
        definitions: &Definitions,
        select: impl Fn(RunEvent) -> Option<(Instance, Attempt, T)>,
    ) -> Result<Vec<(TaskId, T)>, EngineError> {
        let (mut found, mut seen) = (Vec::new(), 0);
        let Some(header) = self.header(run)? else {
            return Ok(found);
        };
        let plan = self.plan(&header, definitions)?;
        loop {
            let page = self.events(run, seen, EVENTS)?;
            let Some(last) = page.last() else {
                return Ok(found);
            };
            seen = last.seq;
            for entry in page {
                if let Some((instance, attempt, detail)) = select(entry.event)
                    && let Some(step) = plan.step(instance.node)
                {
                    let task = TaskId::of_attempt(run, &step.name, &instance.path, attempt);
                    found.push((task, detail));
                }
            }
        }
    }
}
