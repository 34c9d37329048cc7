//! Controls the order of nodes: sequences, parallel branches and conditions. Loops and graphs have
//! their own files.

use super::{NodeResult, Task, Transition, truncate};
use crate::definition::{Join, NodeKind};
use crate::expression::{EvalError, Expression};
use crate::ids::Instance;
use crate::run::event::RunEvent;
use crate::run::record::{GroupProgress, GroupState, KillReason};
use crate::run::scope::Scope;

/// Maximum length of an error that is passed to the parent node, in bytes.
const REASON_BYTES: usize = 700;

impl Transition<'_> {
    /// Enters a node. Does nothing if its result is not needed. If the node is done already,
    /// continues with its parent.
    pub(super) fn enter(&mut self, instance: Instance) {
        let state = self.state();
        if !state.is_needed(&instance) {
            return;
        }
        if state.is_done(&instance)
            && !self.must_clean_up_again(&instance)
            && !self.was_released(&instance)
        {
            return self.queue.push_back(Task::Ended(instance, Ok(())));
        }
        let plan = self.plan;
        // The progress of the node before a retry. If its record is from this generation, it was
        // entered before.
        let known = match state.group(&instance) {
            Some(group) if group.generation == state.generation() => return,
            known => known.map(|group| group.kind.clone()),
        };
        match plan.kind(instance.node) {
            NodeKind::Step(step) => self.enter_step(instance, step),
            NodeKind::Sequence(children) => {
                self.begin(&instance, GroupProgress::Sequence);
                match children.first() {
                    Some(first) => self.queue.push_back(Task::Enter(instance.at(*first))),
                    None => self.end(instance, Ok(())),
                }
            }
            NodeKind::Parallel { branches, .. } => {
                let group = GroupProgress::Parallel {
                    succeeded: 0,
                    failed: 0,
                };
                self.begin(&instance, group);
                // A dynamic function enters its callees itself.
                for branch in branches.iter().filter(|it| !plan.kind(**it).is_calls()) {
                    let branch = instance.at(*branch);
                    self.queue.push_back(if self.state().is_left_out(&branch) {
                        Task::Ended(branch, Err("it was not a part of the last retry".into()))
                    } else {
                        Task::Enter(branch)
                    });
                }
            }
            NodeKind::Graph(graph) => self.enter_graph(&instance, graph),
            NodeKind::ForEach { .. } => self.enter_loop(instance, known),
            NodeKind::When {
                cond,
                then,
                otherwise,
            } => {
                let taken = match known {
                    Some(GroupProgress::When { taken: Some(taken) }) => Ok(taken),
                    _ => self.holds(cond, &instance),
                };
                let group = GroupProgress::When {
                    taken: taken.as_ref().ok().copied(),
                };
                self.begin(&instance, group);
                match taken.map(|taken| if taken { Some(*then) } else { *otherwise }) {
                    Ok(Some(branch)) => self.queue.push_back(Task::Enter(instance.at(branch))),
                    Ok(None) => self.end(instance, Ok(())),
                    Err(error) => self.end(instance, Err(format!("when: {error}").into())),
                }
            }
            NodeKind::Repeat { body, until, .. } => {
                self.enter_repeat(instance, *body, until, known)
            }
        }
    }

    /// Begins an inner node with this progress.
    pub(super) fn begin(&mut self, instance: &Instance, group: GroupProgress) {
        let instance = instance.clone();
        self.emit(RunEvent::Entered { instance, group });
    }

    /// Ends an inner node.
    pub(super) fn end(&mut self, instance: Instance, end: NodeResult) {
        let end = end.map_err(|error| Box::from(truncate(&error, REASON_BYTES)));
        self.emit(RunEvent::GroupEnded {
            instance: instance.clone(),
            error: end.as_ref().err().cloned(),
        });
        self.queue.push_back(Task::Ended(instance, end));
    }

    /// Continues the parent of a node that has ended.
    pub(super) fn ended(&mut self, child: &Instance, end: NodeResult) {
        let Some(parent) = self.plan.parent(child) else {
            return self.emit(RunEvent::FlowEnded {
                error: end.err().map(String::from),
            });
        };
        // The parent has ended already.
        let Some(group) = self
            .group_record(&parent)
            .filter(|group| group.state == GroupState::Active)
        else {
            return;
        };
        let plan = self.plan;
        match (plan.kind(parent.node), group.kind) {
            _ if plan.function().as_ref() == Some(child) => self.function_ended(&parent, end),
            (kind, _) if kind.is_calls() => self.call_ended(&parent, child, end.is_ok()),
            (NodeKind::Sequence(children), _) => {
                let end = match plan.is_cleanup(child.node) {
                    true => self.result_before(child),
                    false => end,
                };
                let mut later = children.iter().skip(plan.position(child.node) + 1);
                match later.find(|next| end.is_ok() || plan.is_cleanup(**next)) {
                    Some(next) => self.queue.push_back(Task::Enter(parent.at(*next))),
                    None => self.end(parent, end),
                }
            }
            (
                NodeKind::Parallel { branches, join },
                GroupProgress::Parallel { succeeded, failed },
            ) => {
                let succeeded = succeeded + u32::from(end.is_ok());
                let failed = failed + u32::from(end.is_err());
                self.emit(RunEvent::BranchEnded {
                    instance: parent.clone(),
                    succeeded,
                    failed,
                });
                let all = (succeeded + failed) as usize == branches.len();
                match join {
                    Join::Any if end.is_ok() => {
                        let winner = child.node;
                        self.end(parent.clone(), Ok(()));
                        self.kill_below(
                            &parent,
                            KillReason::OtherBranchWon,
                            Some(winner),
                            None,
                            false,
                        );
                    }
                    Join::All if all && failed == 0 => self.end(parent, Ok(())),
                    Join::All | Join::Any if all => {
                        let last = end
                            .err()
                            .map_or_else(String::new, |error| format!("; last error: {error}"));
                        let error = format!(
                            "{failed} of {} parallel branches failed{last}",
                            branches.len()
                        );
                        self.end(parent, Err(error.into()));
                    }
                    Join::All | Join::Any => {}
                }
            }
            (NodeKind::Graph(graph), GroupProgress::Parallel { succeeded, failed }) => {
                self.child_ended(parent, graph, (succeeded, failed), child, end);
            }
            (NodeKind::When { .. }, _) => self.end(parent, end),
            (NodeKind::ForEach { .. }, GroupProgress::ForEach(progress)) => {
                self.iteration_ended(parent, progress, end)
            }
            (
                NodeKind::Repeat {
                    body,
                    until,
                    max_rounds,
                    ..
                },
                GroupProgress::Repeat { round, base },
            ) => {
                self.round_ended(parent, *body, until, *max_rounds, (round, base), end);
            }
            _ => {}
        }
    }

    /// Evaluates a condition with the variables of `at`.
    pub(super) fn holds(&self, expression: &Expression, at: &Instance) -> Result<bool, EvalError> {
        let compiled = self.plan.expression(expression)?;
        let scope = Scope::new(self.plan, &self.records, at);
        scope.evaluate(compiled.references(), |context| compiled.holds(context))
    }
}
