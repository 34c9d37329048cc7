//! Decides what the actor of an attempt does. It has no clock, no mailbox and no broker, so tests
//! can try every order of events.
//!
//! ```text
//!             placement expired, there is a new one
//!            ┌────────────────────────────────────┐
//!            ▼                                    │
//!   Waiting ──► Placing ── committed ──► Launched ── last task ended ──► Ending ── committed ──► Over
//!     │ (Placed)         (Confirm)      (Adopt after a restart)         (Ended)                (Stop)
//!     ├── killed ───────────────────────────────────────────────────────►┘
//!     └── pool unreachable: report, then wait in another pool (Move)
//! ```
//!
//! Two rules always hold:
//!
//! * A status update is acknowledged only after the run has committed it.
//! * An attempt with a committed placement is never enqueued again. It is only adopted, in the same
//!   pool. So there is at most one process per task. If a worker returns an attempt that it has not begun, a commit
//!   removes the placement first.
//!
//! An attempt has one task, or several [`tasks`] if the step requests a gang. The tasks of a gang
//! are placed together, and their placement is committed before the first one is launched. If one
//! task fails, the others are killed. The attempt ends when its last task has ended.

mod moves;
mod tasks;
mod updates;

use std::collections::VecDeque;

use meson_broker::messages::{Signal, Update};
use meson_core::ids::{Attempt, Instance, TaskId};
use meson_core::run::{Failure, FailureClass, Input, Outcome, TaskPlacement};

use super::events::{Action, Event};
use super::phase::{AfterCommit, OpenReport, Phase, TaskStatus};
use super::result::Measured;

#[cfg(test)]
pub(super) use self::updates::MAX_STAGED;

/// The state of one live attempt.
#[derive(Debug, Clone)]
pub struct StepState {
    /// Its first task.
    task: TaskId,
    instance: Instance,
    pool: String,
    task_count: u32,
    phase: Phase,
    /// In the order in which they were sent.
    reports: VecDeque<OpenReport>,
    has_broker: bool,
    /// The run does not need the attempt any more.
    killed: bool,
    /// A task failed, and the others are being killed.
    failing: bool,
    /// The move to another pool, or back to the queue, is being committed.
    moving: bool,
}

impl StepState {
    /// Creates the state of an attempt. `seats` are the agents of its tasks if its placement is
    /// already committed.
    pub fn new(
        task: TaskId,
        instance: Instance,
        pool: String,
        task_count: u32,
        seats: Vec<TaskPlacement>,
    ) -> Self {
        let phase = if seats.is_empty() {
            Phase::Waiting { reported: false }
        } else {
            launched(seats)
        };
        Self {
            task,
            instance,
            pool,
            task_count,
            phase,
            reports: VecDeque::new(),
            has_broker: false,
            killed: false,
            failing: false,
            moving: false,
        }
    }

    /// Marks the attempt as killed. The kill request is sent to the next broker.
    pub(super) fn mark_killed(&mut self) {
        self.killed = true;
    }

    pub(super) fn task(&self) -> &TaskId {
        &self.task
    }

    pub(super) fn pool(&self) -> &str {
        &self.pool
    }

    /// Returns whether the attempt has to stop.
    pub(super) fn is_unwanted(&self) -> bool {
        self.killed || self.failing
    }

    pub(super) fn succeeded_ranks(&self) -> Vec<u32> {
        let Phase::Launched { tasks, .. } = &self.phase else {
            return Vec::new();
        };
        let succeeded = (0..).zip(tasks).filter(|(_, task)| task.has_succeeded());
        succeeded.map(|(rank, _)| rank).collect()
    }

    /// Returns whether the attempt waits for resources.
    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.phase, Phase::Waiting { .. })
    }

    /// Returns whether [`Action::Enqueue`] is still valid.
    pub(super) fn needs_enqueue(&self) -> bool {
        self.is_waiting() && !self.moving
    }

    /// Returns whether [`Action::Confirm`] is still valid.
    pub(super) fn needs_confirm(&self) -> bool {
        self.has_broker && !self.is_unwanted() && matches!(self.phase, Phase::Launched { .. })
    }

    fn attempt(&self) -> Attempt {
        self.task.attempt
    }

    /// Handles an event and returns what to do.
    pub fn on(&mut self, event: Event) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.phase == Phase::Over {
            // The acknowledgement of the last update was lost.
            if let Event::Signal(Signal::Update(update)) = event {
                actions.extend(acknowledgement(&update));
            }
            return actions;
        }
        match event {
            Event::BrokerAvailable => self.broker_available(&mut actions),
            Event::BrokerLost => self.has_broker = false,
            Event::Signal(signal) => self.signal(signal, &mut actions),
            Event::Committed => self.committed(&mut actions),
            Event::LaunchTimeout => self.launch_timeout(&mut actions),
            Event::ResultTimeout { rank } => self.result_timeout(rank, &mut actions),
            Event::PoolUnreachable { to, reason } => {
                self.pool_unreachable(to, reason, &mut actions);
            }
            Event::Kill => {
                if !self.killed {
                    self.killed = true;
                    self.kill(&mut actions);
                }
            }
            Event::KillTimeout => self.kill(&mut actions),
        }
        actions
    }

    /// Ends the attempt, because its launch data cannot be created. None of its tasks was launched.
    pub(super) fn give_up(&mut self, ended: Input) -> Vec<Action> {
        let mut actions = Vec::new();
        match self.phase {
            Phase::Ending | Phase::Over => return actions,
            Phase::Waiting { .. } => {}
            // This returns the resources to the broker.
            Phase::Placing { .. } | Phase::Launched { .. } => actions.push(Action::WITHDRAW),
        }
        self.phase = Phase::Ending;
        self.report(ended, Vec::new(), AfterCommit::Stop, &mut actions);
        actions
    }

    fn broker_available(&mut self, actions: &mut Vec<Action>) {
        self.has_broker = true;
        match &self.phase {
            Phase::Waiting { .. } if self.killed => self.kill(actions),
            Phase::Waiting { .. } if self.moving => {}
            Phase::Waiting { .. } => actions.push(Action::Enqueue),
            // The old broker's placement is void, but it is being committed. After the commit, the
            // new broker reports that no task was launched.
            Phase::Placing { .. } | Phase::Ending | Phase::Over => {}
            Phase::Launched { tasks, .. } => {
                for (rank, task) in (0..).zip(tasks).filter(|(_, task)| !task.has_ended()) {
                    let agent = task.agent.clone();
                    actions.push(Action::Adopt { rank, agent });
                }
                self.start_launch_timer(actions);
                self.kill(actions);
            }
        }
    }

    fn signal(&mut self, signal: Signal, actions: &mut Vec<Action>) {
        match signal {
            Signal::Queued { .. } => {
                if let Phase::Waiting { reported } = &mut self.phase {
                    if self.killed {
                        self.kill(actions);
                    } else if !std::mem::replace(reported, true) {
                        let input = Input::Requested {
                            instance: self.instance.clone(),
                            attempt: self.attempt(),
                        };
                        self.report(input, Vec::new(), AfterCommit::Nothing, actions);
                    }
                }
            }
            // From a pool that the attempt has left. This placement expires.
            Signal::Placed { pool, .. } if pool != self.pool => {}
            Signal::Placed {
                agent, host, mates, ..
            } => {
                let mut seats = vec![TaskPlacement { agent, host }];
                seats.extend(mates);
                self.placed(seats, actions);
            }
            Signal::Update(update) => self.update(*update, actions),
            Signal::Withdrawn { task } => match &self.phase {
                Phase::Ending | Phase::Over => {}
                // The task was placed but never launched.
                Phase::Launched { .. } if self.is_unwanted() => {
                    self.task_ended(
                        task.rank,
                        Outcome::Killed,
                        Measured::default(),
                        None,
                        actions,
                    );
                }
                Phase::Waiting { .. } | Phase::Placing { .. } if self.killed => {
                    self.end(Outcome::Killed, Measured::default(), Vec::new(), actions);
                }
                // The broker removed the attempt from its queue without a request from here.
                Phase::Waiting { .. } if self.has_broker && !self.moving => {
                    actions.push(Action::Enqueue);
                }
                _ => {}
            },
            Signal::Usage { task, usage } => self.update_usage(task.rank, usage, actions),
            Signal::Progress {
                task,
                percent,
                message,
                url,
            } => {
                // The progress of a gang is the progress of its first task.
                if !matches!(self.phase, Phase::Ending) && task.rank == 0 {
                    actions.push(Action::Progress {
                        percent,
                        message,
                        url,
                    });
                }
            }
        }
    }

    fn placed(&mut self, seats: Vec<TaskPlacement>, actions: &mut Vec<Action>) {
        match &mut self.phase {
            Phase::Waiting { .. } if self.killed => self.kill(actions),
            Phase::Waiting { .. } if self.moving => {}
            Phase::Waiting { .. } => self.place(seats, actions),
            // The first placement expired before its commit. The new one has to be committed too.
            Phase::Placing {
                seats: placing,
                replaced_by,
            } => {
                *replaced_by = (*placing != seats).then_some(seats);
            }
            // The confirmation did not reach the broker in time.
            Phase::Launched { tasks, .. }
                if tasks.iter().all(TaskStatus::has_no_news) && !self.failing =>
            {
                self.place(seats, actions);
            }
            Phase::Launched { .. } | Phase::Ending | Phase::Over => {}
        }
    }

    /// Reports a placement to the run.
    fn place(&mut self, seats: Vec<TaskPlacement>, actions: &mut Vec<Action>) {
        self.phase = Phase::Placing {
            seats: seats.clone(),
            replaced_by: None,
        };
        let mut seats = seats.into_iter();
        let TaskPlacement { agent, host } = seats.next().unwrap_or_default();
        let input = Input::Launching {
            instance: self.instance.clone(),
            attempt: self.attempt(),
            pool: self.pool.clone(),
            agent,
            host,
            mates: seats.collect(),
        };
        self.report(input, Vec::new(), AfterCommit::Launch, actions);
    }

    fn committed(&mut self, actions: &mut Vec<Action>) {
        let Some(report) = self.reports.pop_front() else {
            return;
        };
        actions.extend(report.acknowledge);
        match report.then {
            AfterCommit::Nothing => {}
            AfterCommit::Launch => {
                let Phase::Placing { seats, replaced_by } = &mut self.phase else {
                    return;
                };
                if let Some(seats) = replaced_by.take() {
                    if self.killed {
                        self.kill(actions);
                    } else {
                        self.place(seats, actions);
                    }
                    return;
                }
                let agents = seats.iter().map(|seat| seat.agent.clone()).collect();
                self.phase = launched(std::mem::take(seats));
                if self.killed {
                    self.kill(actions);
                } else {
                    if self.has_broker {
                        actions.push(Action::Confirm { agents });
                    }
                    self.start_launch_timer(actions);
                }
            }
            AfterCommit::Move(pool) => self.moved(pool, actions),
            AfterCommit::Enqueue => self.wait_again(actions),
            AfterCommit::Stop => {
                self.phase = Phase::Over;
                actions.push(Action::Stop);
            }
        }
    }

    fn start_launch_timer(&self, actions: &mut Vec<Action>) {
        if matches!(self.phase, Phase::Launched { .. }) {
            actions.push(Action::StartLaunchTimer);
        }
    }

    /// Requests the end of all tasks that have not ended, if the attempt is unwanted. Repeated
    /// until they have ended.
    fn kill(&mut self, actions: &mut Vec<Action>) {
        if !self.is_unwanted() {
            return;
        }
        let left: Vec<_> = match &self.phase {
            // No broker has the attempt in its queue.
            Phase::Waiting { .. } if !self.has_broker => {
                return self.end(Outcome::Killed, Measured::default(), Vec::new(), actions);
            }
            Phase::Waiting { .. } => {
                actions.push(Action::WITHDRAW);
                actions.push(Action::StartKillTimer);
                return;
            }
            // No task is launched before the commit, and after it this method is called again.
            Phase::Placing { .. }
                if self
                    .reports
                    .iter()
                    .any(|report| report.then == AfterCommit::Launch) =>
            {
                return;
            }
            Phase::Placing { seats, .. } => {
                let seats = (0..).zip(seats);
                seats
                    .map(|(rank, seat)| (rank, seat.agent.clone()))
                    .collect()
            }
            Phase::Launched { tasks, .. } => (0..)
                .zip(tasks)
                .filter(|(_, task)| !task.has_ended())
                .map(|(rank, task)| (rank, task.agent.clone()))
                .collect(),
            Phase::Ending | Phase::Over => return,
        };
        if self.has_broker {
            let kills = left.into_iter().map(|(rank, agent)| Action::Kill {
                rank,
                agent: Some(agent),
            });
            actions.extend(kills);
        }
        actions.push(Action::StartKillTimer);
    }

    fn end(
        &mut self,
        outcome: Outcome,
        Measured { usage, reads }: Measured,
        acknowledge: Vec<Action>,
        actions: &mut Vec<Action>,
    ) {
        self.phase = Phase::Ending;
        let input = Input::Ended {
            instance: self.instance.clone(),
            attempt: self.attempt(),
            outcome,
            usage,
            reads,
        };
        self.report(input, acknowledge, AfterCommit::Stop, actions);
    }

    fn report(
        &mut self,
        input: Input,
        acknowledge: Vec<Action>,
        then: AfterCommit,
        actions: &mut Vec<Action>,
    ) {
        self.reports.push_back(OpenReport { acknowledge, then });
        actions.push(Action::Report(input));
    }
}

fn launched(seats: Vec<TaskPlacement>) -> Phase {
    Phase::Launched {
        tasks: seats.into_iter().map(TaskStatus::launched_on).collect(),
        reported_running: None,
        outage_reported: false,
    }
}

fn infrastructure_failure(message: &str) -> Outcome {
    Outcome::Failed(Failure::new(FailureClass::Infrastructure, message))
}

/// Returns the acknowledgement of an update. `None`: the update needs none.
fn acknowledgement(update: &Update) -> Option<Action> {
    Some(Action::Acknowledge {
        rank: update.task.rank,
        agent: update.agent.clone()?,
        uuid: update.uuid.clone()?,
    })
}
