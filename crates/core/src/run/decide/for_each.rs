//! Runs the body of a loop once per item.
//!
//! One transition stores a limited part of the lists, and starts a limited number of iterations. If
//! there is more to do, it stores a [`Todo`] record for the next transition.

use super::{NodeResult, Task, Transition};
use crate::definition::NodeKind;
use crate::ids::{Instance, NodeId};
use crate::run::event::RunEvent;
use crate::run::key::RecordKey;
use crate::run::limits;
use crate::run::record::{GroupProgress, GroupState, LoopProgress, Record, Todo, Work};
use crate::run::records::Records;

/// The settings that decide how a loop continues.
#[derive(Clone, Copy)]
struct Rules {
    body: NodeId,
    max_parallel: u32,
    max_failures: f64,
    /// Number of iterations.
    total: u32,
    /// The last retry repeats only some of the iterations.
    partial: bool,
    /// See [`Selection::continues`](crate::run::Selection::continues).
    continues: bool,
}

impl Rules {
    /// Returns whether more iterations have failed than allowed.
    fn has_failed(&self, progress: &LoopProgress) -> bool {
        progress.has_failed(self.max_failures)
    }

    /// Returns whether no more iterations may start. A retry starts all iterations that the user has
    /// selected, because the others may have failed for good.
    fn has_stopped(&self, progress: &LoopProgress) -> bool {
        !self.partial && self.has_failed(progress)
    }
}

impl Transition<'_> {
    pub(super) fn enter_loop(&mut self, instance: Instance, known: Option<GroupProgress>) {
        let total = match known.and_then(|it| it.as_loop()?.total) {
            // After a retry, the lists are still stored.
            Some(total) => Ok(total),
            None => match self.list_items(&instance) {
                Ok(Some(total)) => Ok(total),
                // The next transition stores the rest, and enters the loop.
                Ok(None) => return self.set_todo(instance),
                Err(error) => Err(error),
            },
        };
        let progress = LoopProgress {
            total: total.as_ref().ok().copied(),
            ..LoopProgress::default()
        };
        self.begin(&instance, GroupProgress::ForEach(progress));
        match total {
            Ok(_) => self.advance(instance, progress, None, false),
            Err(error) => self.end(instance, Err(error)),
        }
    }

    /// Lets the next transition continue with the loop.
    fn set_todo(&mut self, instance: Instance) {
        let todo = Todo {
            generation: self.state().generation(),
            work: Work::Start,
        };
        self.emit(RunEvent::TodoSet { instance, todo });
    }

    pub(super) fn iteration_ended(
        &mut self,
        instance: Instance,
        progress: LoopProgress,
        end: NodeResult,
    ) {
        let progress = LoopProgress {
            running: progress.running.saturating_sub(1),
            succeeded: progress.succeeded + u32::from(end.is_ok()),
            failed: progress.failed + u32::from(end.is_err()),
            ..progress
        };
        self.advance(instance, progress, end.err(), false);
    }

    /// Starts more iterations where an earlier transition stopped. Returns false if the loop is not
    /// active.
    pub(super) fn continue_loop(&mut self, instance: &Instance) -> bool {
        let group = self.group_record(instance);
        let active = group.filter(|it| it.state == GroupState::Active);
        let Some(progress) = active.and_then(|it| it.kind.as_loop()) else {
            return false;
        };
        self.advance(instance.clone(), progress, None, true);
        true
    }

    /// Returns whether a loop is at its `max_parallel`, and late cleanups have some of the places.
    pub(super) fn waits_for_cleanup(&self, instance: &Instance) -> bool {
        let NodeKind::ForEach {
            body,
            max_parallel: Some(most),
            ..
        } = self.plan.kind(instance.node)
        else {
            return false;
        };
        let late = self.late_iterations(instance, *body);
        late > 0
            && self.state().is_awaited(instance)
            && self.group_record(instance).is_some_and(
                |it| matches!(it.kind, GroupProgress::ForEach(it) if it.running + late >= *most),
            )
    }

    /// Starts as many iterations as allowed, and ends the loop if none is left. `proceeding`: a
    /// [`Todo`] record asked for this.
    fn advance(
        &mut self,
        instance: Instance,
        mut progress: LoopProgress,
        last: Option<Box<str>>,
        proceeding: bool,
    ) {
        let plan = self.plan;
        let NodeKind::ForEach {
            body,
            max_parallel,
            max_failures,
            ..
        } = plan.kind(instance.node)
        else {
            return;
        };
        let learning_limit = self.learning_limit(*body, &progress).unwrap_or(u32::MAX);
        let places = max_parallel.map_or(u32::MAX, |it| {
            it.saturating_sub(self.late_iterations(&instance, *body))
        });
        let state = self.state();
        let selection = state.selection().filter(|it| it.of == instance);
        let rules = Rules {
            body: *body,
            max_parallel: places.min(learning_limit),
            max_failures: *max_failures,
            total: progress.total.unwrap_or(0),
            partial: selection.is_some(),
            continues: selection.is_some_and(|selection| selection.continues),
        };
        let before = self.group_record(&instance).map(|group| group.kind);
        // `proceed` deletes records of an earlier generation without starting anything.
        let generation = self.state().generation();
        let has_todo = matches!(
            self.records.get(&RecordKey::Todo(instance.clone())).as_deref(),
            Some(Record::Todo(todo)) if todo.generation == generation
        );

        let mut more = false;
        // If there is a `Todo` record, its handler starts the next iterations.
        if !rules.has_stopped(&progress) && (proceeding || !has_todo) {
            let room = |progress: &LoopProgress| {
                rules
                    .max_parallel
                    .saturating_sub(progress.running)
                    .min(limits::STARTS)
            };
            let most = room(&progress);
            self.promote_trials(&instance, rules.body, &mut progress, most);
            more = self.start_iterations(&instance, rules, &mut progress);
            if progress.running == 0 && !more {
                // After a retry, all trials may be done or paused.
                let most = room(&progress);
                self.promote_trials(&instance, rules.body, &mut progress, most);
            }
        }
        if before != Some(GroupProgress::ForEach(progress)) {
            self.emit(RunEvent::LoopMoved {
                instance: instance.clone(),
                progress,
            });
        }
        let unfinished = progress.next < rules.total && !rules.has_stopped(&progress);
        // A record, so that the next leader also continues the loop.
        more |= unfinished && self.waits_for_cleanup(&instance);
        if more && (proceeding || !has_todo) {
            return self.set_todo(instance);
        }
        if has_todo && (proceeding || !unfinished) {
            self.emit(RunEvent::TodoDone {
                instance: instance.clone(),
            });
        }
        if progress.running == 0 && !unfinished {
            self.end_loop(instance, progress, rules, last);
        }
    }

    /// Returns true if it stopped because the transition is large enough.
    fn start_iterations(
        &mut self,
        instance: &Instance,
        rules: Rules,
        progress: &mut LoopProgress,
    ) -> bool {
        let retried = self.state().generation() > 0;
        let weight = self.plan.weight(rules.body);
        while progress.next < rules.total && progress.running < rules.max_parallel {
            if self.starts == 0 || self.checks == 0 {
                return true;
            }
            let child = instance.inside(rules.body, progress.next);
            progress.next += 1;
            if retried {
                self.checks -= 1;
                let state = self.state();
                if state.is_done(&child) {
                    progress.succeeded += 1;
                    continue;
                }
                let selected = state.selection().is_none_or(|it| it.contains(&child));
                if rules.partial && !selected {
                    if !rules.continues || state.has_failed(&child) {
                        progress.failed += 1;
                        continue;
                    }
                    // New failures stop these iterations, as in any loop.
                    if rules.has_failed(progress) {
                        continue;
                    }
                }
            }
            self.starts = self.starts.saturating_sub(weight);
            progress.running += 1;
            self.queue.push_back(Task::Enter(child));
        }
        false
    }

    fn end_loop(
        &mut self,
        instance: Instance,
        progress: LoopProgress,
        rules: Rules,
        last: Option<Box<str>>,
    ) {
        if !rules.has_failed(&progress) {
            return self.end(instance, Ok(()));
        }
        let last = last.map_or_else(String::new, |last| format!("; last error: {last}"));
        let (failed, total) = (progress.failed, rules.total);
        let or_omitted = if rules.partial {
            " or were not a part of the last retry"
        } else {
            ""
        };
        let error = format!("{failed} of {total} iterations failed{or_omitted}{last}");
        self.end(instance, Err(error.into()));
    }
}
