//! Handles requests for the run as a whole: start, continue, cancel and retry.

use super::{Rejected, Task, Transition, truncate};
use crate::definition::NodeKind;
use crate::ids::{Instance, IterPath, NodeId};
use crate::run::event::RunEvent;
use crate::run::input::Judged;
use crate::run::key::{Family, RecordKey, Scan};
use crate::run::limits;
use crate::run::record::{KillReason, PartialRetry, Record, RunState, RunStatus, Todo, Work};
use crate::run::records::Records;
use crate::run::selection::Selection;
use crate::run::state;

/// Maximum number of outdated [`Todo`] records that one transition deletes.
const CLEARED: usize = 64;

impl Transition<'_> {
    pub(super) fn start(&mut self, status: &RunStatus) {
        if !status.is_new() {
            return;
        }
        let header = state::header(&self.records);
        let refusal = header.as_ref().and_then(|it| it.refusal.as_ref());
        if let Some(reason) = refusal.map(|it| it.reason.clone()) {
            return self.emit(RunEvent::RunEnded {
                state: RunState::Failed,
                error: Some(reason),
                at: self.now,
            });
        }
        self.emit(RunEvent::RunStarted { at: self.now });
        self.queue.push_back(Task::Enter(self.plan.root()));
    }

    pub(super) fn proceed(&mut self, status: &RunStatus) {
        if status.state != RunState::Running {
            return;
        }
        for _ in 0..CLEARED {
            let Some((key, Record::Todo(todo))) = self.next_todo() else {
                return;
            };
            let Some(instance) = key.instance().cloned() else {
                return;
            };
            if todo.generation == status.generation {
                match todo.work {
                    Work::Kill {
                        reason,
                        spare,
                        after,
                    } => {
                        return self.kill_below(&instance, reason, spare, after.as_ref(), true);
                    }
                    Work::Start if !self.state().is_needed(&instance) => {
                        self.clean_up_after(&instance);
                    }
                    Work::Start if self.group_record(&instance).is_none() => {
                        self.emit(RunEvent::TodoDone {
                            instance: instance.clone(),
                        });
                        self.enter(instance);
                        self.run_queue();
                        if self.starts == 0 || self.checks == 0 || self.list_bytes == 0 {
                            return;
                        }
                        continue;
                    }
                    Work::Start if self.continue_loop(&instance) => return,
                    Work::Start => {}
                }
            }
            self.emit(RunEvent::TodoDone { instance });
        }
    }

    /// Returns the next record with remaining work. A loop starts no more iterations while it is
    /// held, while it waits for a cleanup, or while the run is paused.
    fn next_todo(&self) -> Option<(RecordKey, Record)> {
        let all = Scan::all(Family::Todo);
        let mut after = None;
        loop {
            let (key, record) = self.records.scan(&all, after.as_ref(), 1).pop()?;
            let node = key.instance()?.node;
            let starts = matches!(&record, Record::Todo(todo) if todo.work == Work::Start);
            let waits = starts && (self.is_paused() || self.pace.holds(node));
            if waits {
                // Passes over all instances of the loop.
                let last = Instance::new(node, IterPath::default().child(u32::MAX));
                after = Some(RecordKey::Todo(last));
            } else if starts && self.waits_for_cleanup(key.instance()?) {
                after = Some(key);
            } else {
                return Some((key, record));
            }
        }
    }

    /// Cancels the run. A repeated request changes nothing.
    pub(super) fn cancel(&mut self, status: &RunStatus, reason: &str) -> Result<(), Rejected> {
        if status.state == RunState::Cancelled {
            return Ok(());
        }
        if status.state != RunState::Running {
            return Err(Rejected::Ended {
                state: status.state,
            });
        }
        // If the flow has ended, the remaining attempts are being killed anyway.
        if status.is_ending() {
            return Ok(());
        }
        let reason = truncate(reason, limits::REASON_BYTES).to_owned();
        self.emit(RunEvent::CancelRequested {
            reason,
            at: self.now,
        });
        self.kill_below(&self.plan.root(), KillReason::Cancelled, None, None, false);
        Ok(())
    }

    /// Cancels the run together with its cleanup steps.
    pub(super) fn force_cancel(
        &mut self,
        status: &RunStatus,
        reason: &str,
    ) -> Result<(), Rejected> {
        if status.state == RunState::Running && !status.is_forced {
            self.emit(RunEvent::CancelForced { at: self.now });
            if status.is_ending() {
                self.kill_below(&self.plan.root(), KillReason::Cancelled, None, None, false);
            }
        }
        self.cancel(status, reason)
    }

    /// Kills active steps below `top`, except for the branch `spare`. The number per transition is
    /// limited. `remembered`: a [`Todo`] record asked for this.
    pub(super) fn kill_below(
        &mut self,
        top: &Instance,
        reason: KillReason,
        spare: Option<NodeId>,
        after: Option<&Instance>,
        remembered: bool,
    ) {
        let mut nodes = self.plan.subtree(top.node);
        if let Some(spare) = spare {
            let spared = self.plan.subtree(spare);
            nodes.retain(|node| !spared.contains(node));
        }
        let cleans_up = self.state().cleans_up();
        nodes.retain(|&node| {
            self.plan
                .step(node)
                .is_some_and(|step| !(step.cleanup && cleans_up))
        });
        nodes.sort_unstable();
        let mut killed = 0;
        let mut last = after.cloned();
        for node in nodes {
            if after.is_some_and(|after| node < after.node) {
                continue;
            }
            let from = after
                .filter(|after| after.node == node)
                .map(|after| RecordKey::Live(after.clone()));
            let scan = Scan::below(Family::Live, node, top.path.clone());
            let live = self
                .records
                .scan(&scan, from.as_ref(), limits::KILLS - killed);
            killed += live.len();
            for (key, _) in live {
                if let Some(instance) = key.instance().cloned() {
                    self.kill(&instance, reason);
                    last = Some(instance);
                }
            }
            if killed >= limits::KILLS {
                let work = Work::Kill {
                    reason,
                    spare,
                    after: last,
                };
                let todo = Todo {
                    generation: self.state().generation(),
                    work,
                };
                return self.emit(RunEvent::TodoSet {
                    instance: top.clone(),
                    todo,
                });
            }
        }
        if remembered {
            self.emit(RunEvent::TodoDone {
                instance: top.clone(),
            });
        }
    }

    pub(super) fn retry(
        &mut self,
        status: &RunStatus,
        mut from: Option<NodeId>,
        after: Option<u32>,
        reuse: &[NodeId],
        judged: &Judged,
    ) -> Result<(), Rejected> {
        let outdated = &judged.outdated;
        if after.is_some_and(|after| after < status.generation) {
            return Ok(());
        }
        if status.state == RunState::Running {
            return Err(Rejected::StillRunning);
        }
        let is_dynamic = self.plan.function().is_some();
        if is_dynamic {
            // Callees have the order of their first calls.
            from = from.into_iter().chain(outdated.keys().copied()).min();
        }
        let (mut fresh, mut reopened) = match from {
            None if status.state == RunState::Succeeded => return Err(Rejected::NothingToRetry),
            None => (Vec::new(), Vec::new()),
            Some(node) if self.plan.step(node).is_some() => {
                // A dynamic function runs again, and selects the calls to repeat.
                let (mut fresh, reopened) =
                    self.nodes_from(self.plan.function().map_or(node, |it| it.node.min(node)));
                fresh.retain(|it| self.plan.callees().first().is_none_or(|first| it < first));
                (fresh, reopened)
            }
            Some(node) => return Err(Rejected::NoSuchStep { node: node.0 }),
        };
        for &step in outdated.keys().filter(|_| !is_dynamic) {
            // All rounds of a `repeat` have the old result.
            let mut around = self.plan.loops(step).iter().copied();
            let top = around.find(|it| matches!(self.plan.kind(*it), NodeKind::Repeat { .. }));
            let (later, above) = self.nodes_from(top.unwrap_or(step));
            fresh.extend(
                later
                    .into_iter()
                    .chain(self.plan.subtree(top.unwrap_or(step))),
            );
            reopened.extend(above);
            for nodes in [&mut fresh, &mut reopened] {
                nodes.sort_unstable();
                nodes.dedup();
            }
            reopened.retain(|it| fresh.binary_search(it).is_err());
        }
        self.emit(RunEvent::Retried {
            from,
            fresh,
            reopened,
            only: None,
            at: self.now,
        });
        let mut steps = judged.implied.clone();
        steps.extend(outdated.clone());
        if !steps.is_empty() || self.records.get(&RecordKey::Outdated).is_some() {
            let steps = steps.into_iter().collect();
            self.emit(RunEvent::ResultsOutdated { steps });
        }
        self.retry_calls(from, reuse);
        self.enter_again(status);
        Ok(())
    }

    /// Enters the flow after a retry.
    fn enter_again(&mut self, status: &RunStatus) {
        if status.started_at.is_none() {
            // The run was refused, or cancelled while it was queued.
            self.emit(RunEvent::RunStarted { at: self.now });
        }
        self.queue.push_back(Task::Enter(self.plan.root()));
    }

    /// Repeats some iterations of a loop, and everything after the loop. The other iterations and
    /// parallel branches stay as they are.
    pub(super) fn retry_iterations(
        &mut self,
        status: &RunStatus,
        selection: &Selection,
        from: Option<NodeId>,
        after: Option<u32>,
    ) -> Result<(), Rejected> {
        if after.is_some_and(|after| after < status.generation) {
            return Ok(());
        }
        if status.state == RunState::Running {
            return Err(Rejected::StillRunning);
        }
        if self.plan.function().is_some() {
            return Err(Rejected::IsDynamic);
        }
        let around = selection.of.node;
        if !self.plan.fits(&selection.of)
            || !matches!(self.plan.kind(around), NodeKind::ForEach { .. })
            || selection.iterations.is_empty()
        {
            return Err(Rejected::NoSuchIterations);
        }
        let is_inside = |step: NodeId| {
            self.plan.step(step).is_some() && self.plan.loops(step).contains(&around)
        };
        if let Some(step) = from.filter(|step| !is_inside(*step)) {
            return Err(Rejected::NoSuchStep { node: step.0 });
        }
        let state = self.state();
        let earlier = state.partial_retries().iter();
        if from.is_some()
            && earlier.filter(|it| !it.fresh.is_empty()).count() >= limits::PARTIAL_RETRIES
        {
            return Err(Rejected::TooManyPartialRetries);
        }
        let (mut fresh, mut reopened) = self.nodes_from(from.unwrap_or(around));
        // Nodes in the loop start again in the selected iterations only.
        let body = self.plan.subtree(around).split_off(1);
        let only = PartialRetry {
            generation: status.generation.saturating_add(1),
            selection: selection.clone(),
            fresh: fresh.extract_if(.., |node| body.contains(node)).collect(),
            reopened: reopened
                .extract_if(.., |node| body.contains(node))
                .collect(),
        };
        fresh.retain(|node| *node != around);
        if !reopened.contains(&around) {
            reopened.push(around);
        }
        self.emit(RunEvent::Retried {
            from,
            fresh,
            reopened,
            only: Some(Box::new(only)),
            at: self.now,
        });
        self.enter_again(status);
        Ok(())
    }

    /// Returns the nodes to run again when a retry starts from `step`: the step with everything
    /// after it in the flow, and the enclosing nodes.
    fn nodes_from(&self, step: NodeId) -> (Vec<NodeId>, Vec<NodeId>) {
        let (mut fresh, mut reopened) = (vec![step], Vec::new());
        let mut below = step;
        while let Some(above) = self.plan.definition().node(below).parent {
            reopened.push(above);
            let is_sequence = matches!(self.plan.kind(above), NodeKind::Sequence(_));
            let later = self.plan.kind(above).children().into_iter();
            for later in later.skip(self.plan.position(below) + 1) {
                if is_sequence || self.plan.is_before(below, later) {
                    fresh.extend(self.plan.subtree(later));
                }
            }
            below = above;
        }
        fresh.sort_unstable();
        (fresh, reopened)
    }
}
