//! Reactions to status updates of tasks, and to missing updates.

use meson_broker::messages::{AttemptState, Update};
use meson_core::run::{Input, Outcome, TaskPlacement};
use meson_core::sizing::Usage;

use super::{StepState, acknowledgement, infrastructure_failure, launched, tasks};
use crate::actors::step::events::Action;
use crate::actors::step::phase::{AfterCommit, LaunchNews, Phase, TaskEnd, TaskStatus};
use crate::actors::step::result::{self, Measured};

/// After this many launch timeouts in a row without news from the agent, the task counts as lost.
/// The agent never received it. A Mesos broker gives up its own launches earlier, and blames the agent.
pub(in super::super) const MAX_STAGED: u32 = 13;

impl StepState {
    pub(super) fn update(&mut self, update: Update, actions: &mut Vec<Action>) {
        if update.state == AttemptState::Returned {
            return self.returned(update.agent.as_ref(), actions);
        }
        if !self.accepts(&update, actions) {
            return;
        }
        let ack = acknowledgement(&update);
        let rank = update.task.rank;
        let Phase::Launched {
            tasks,
            reported_running,
            ..
        } = &mut self.phase
        else {
            return;
        };
        let Some(task) = tasks.get_mut(rank as usize) else {
            return;
        };
        if let Some(end) = &mut task.end {
            // The agent repeats the update until the end of the whole attempt is committed and
            // acknowledged. The first report may have come from a reconciliation, without an id to
            // acknowledge.
            end.acknowledge = end.acknowledge.take().or(ack);
            return;
        }
        if let Some(agent) = update.agent.filter(|agent| !agent.is_empty()) {
            task.agent = agent;
        }
        if let Some(host) = update.host {
            (task.host, task.news) = (host, task.news.staged());
            let mut seats = tasks.iter().map(|it| TaskPlacement {
                agent: it.agent.clone(),
                host: it.host.clone(),
            });
            let TaskPlacement { agent, host } = seats.next().unwrap_or_default();
            let input = Input::Launching {
                mates: seats.collect(),
                instance: self.instance.clone(),
                attempt: self.attempt(),
                pool: self.pool.clone(),
                agent,
                host,
            };
            return self.report(input, Vec::new(), AfterCommit::Nothing, actions);
        }
        match update.state {
            // From the master, without news from the agent.
            AttemptState::Launching if ack.is_none() => {
                task.news = task.news.staged();
                self.watch_starting(actions);
            }
            AttemptState::Launching | AttemptState::Killing => {
                task.news = LaunchNews::Delivered;
                // The run does not need this update, so it is acknowledged at once.
                actions.extend(ack);
                self.watch_starting(actions);
            }
            AttemptState::Running { url } => {
                task.news = LaunchNews::Delivered;
                task.running = Some(url);
                self.report_running(ack, actions);
            }
            AttemptState::Unreachable if task.news == LaunchNews::Unreachable => {
                actions.extend(ack);
            }
            AttemptState::Unreachable => {
                task.news = LaunchNews::Unreachable;
                task.running = None;
                // When the task is running again, the run gets a new report.
                *reported_running = None;
                let input = Input::Unreachable {
                    instance: self.instance.clone(),
                    attempt: self.attempt(),
                    reason: None,
                };
                self.report(input, Vec::from_iter(ack), AfterCommit::Nothing, actions);
            }
            AttemptState::Finished { data } if data.is_empty() && ack.is_none() => {
                // The answer to a reconciliation has no outputs. The agent repeats the update with
                // the outputs until it is acknowledged.
                task.news = LaunchNews::Delivered;
                if !std::mem::replace(&mut task.awaits_result, true) {
                    actions.push(Action::StartResultTimer { rank });
                }
            }
            AttemptState::Finished { data } => {
                let (outcome, measured) = result::finished(&data);
                self.task_ended(rank, outcome, measured, ack, actions);
            }
            AttemptState::Failed {
                class,
                cause,
                message,
                data,
            } => {
                let (outcome, measured) = result::failed(class, cause, &message, &data);
                self.task_ended(rank, outcome, measured, ack, actions);
            }
            AttemptState::Returned => {}
            AttemptState::Killed => {
                let outcome = if self.is_unwanted() {
                    Outcome::Killed
                } else {
                    infrastructure_failure("the task was killed, but not by Meson")
                };
                self.task_ended(rank, outcome, Measured::default(), ack, actions);
            }
        }
    }

    /// Returns whether an update belongs to a launched task. Tasks are launched after the commit of
    /// their placement, so an attempt without one never takes the result of a task.
    fn accepts(&mut self, update: &Update, actions: &mut Vec<Action>) -> bool {
        match &mut self.phase {
            Phase::Launched { .. } => true,
            Phase::Placing { seats, .. } => {
                self.phase = launched(std::mem::take(seats));
                true
            }
            // A restore or a recovery has lost the record of this task. It may have had other inputs.
            Phase::Waiting { .. } if !self.killed && !is_refusal(update) => {
                let outcome = infrastructure_failure(
                    "a task from a lost part of the history has the number of this attempt",
                );
                // Only after the commit: for a deposed leader, each task of its successor looks like this.
                let mut then = Vec::from(stop_stray_task(update));
                then.extend(acknowledgement(update));
                self.end(outcome, Measured::default(), then, actions);
                false
            }
            Phase::Waiting { .. } if self.task_count <= 1 => {
                let agent = update.agent.clone().unwrap_or_default();
                let host = String::new();
                self.phase = launched(vec![TaskPlacement { agent, host }]);
                true
            }
            // The agents of the gang's other tasks are unknown, so the attempt cannot continue.
            Phase::Waiting { .. } => {
                let outcome = match &update.state {
                    AttemptState::Failed {
                        class,
                        cause,
                        message,
                        data,
                    } => result::failed(*class, cause.clone(), message, data).0,
                    _ => infrastructure_failure(
                        "a task of the gang was running before the gang was placed",
                    ),
                };
                actions.extend(stop_stray_task(update));
                let ack = Vec::from_iter(acknowledgement(update));
                self.end(outcome, Measured::default(), ack, actions);
                false
            }
            // A repeated update. It is acknowledged after the commit in progress.
            Phase::Ending | Phase::Over => false,
        }
    }

    /// Reports to the run that the attempt is running, when all its tasks are. If the run knows
    /// this already, the update is acknowledged at once.
    fn report_running(&mut self, ack: Option<Action>, actions: &mut Vec<Action>) {
        let Phase::Launched {
            tasks,
            reported_running,
            outage_reported,
        } = &mut self.phase
        else {
            return;
        };
        let is_up = tasks.iter().all(TaskStatus::is_up);
        let url = tasks.first().and_then(|first| first.running.clone()?);
        if !is_up || (!*outage_reported && reported_running.as_ref() == Some(&url)) {
            actions.extend(ack);
            return;
        }
        *outage_reported = false;
        *reported_running = Some(url.clone());
        let input = Input::Running {
            instance: self.instance.clone(),
            attempt: self.attempt(),
            url,
        };
        self.report(input, Vec::from_iter(ack), AfterCommit::Nothing, actions);
    }

    /// Handles the end of a task. The attempt ends with its last task. If a task fails, the others
    /// are killed.
    pub(super) fn task_ended(
        &mut self,
        rank: u32,
        outcome: Outcome,
        measured: Measured,
        acknowledge: Option<Action>,
        actions: &mut Vec<Action>,
    ) {
        let Phase::Launched { tasks, .. } = &mut self.phase else {
            return;
        };
        let position = tasks.iter().filter(|task| task.has_ended()).count();
        let task = tasks.get_mut(rank as usize);
        let Some(task) = task.filter(|task| !task.has_ended()) else {
            return;
        };
        task.end = Some(TaskEnd {
            outcome,
            measured,
            acknowledge,
            position,
        });
        if let Some((outcome, measured, acknowledge)) = tasks::result(tasks) {
            self.end(outcome, measured, acknowledge, actions);
        } else if !tasks::has_failed(tasks) {
            self.report_running(None, actions);
        } else if !self.is_unwanted() {
            self.failing = true;
            self.kill(actions);
        }
    }

    /// Handles a report of the current resource usage.
    pub(super) fn update_usage(&mut self, rank: u32, usage: Usage, actions: &mut Vec<Action>) {
        match &mut self.phase {
            Phase::Ending => {}
            Phase::Launched { tasks, .. } => {
                if let Some(task) = tasks.get_mut(rank as usize) {
                    task.usage = Some(usage);
                    actions.extend(tasks::live_usage(tasks).map(Action::Usage));
                }
            }
            _ => actions.push(Action::Usage(usage)),
        }
    }

    pub(super) fn result_timeout(&mut self, rank: u32, actions: &mut Vec<Action>) {
        let Phase::Launched { tasks, .. } = &self.phase else {
            return;
        };
        let task = tasks.get(rank as usize);
        if task.is_some_and(|task| task.awaits_result) {
            let outcome = infrastructure_failure("the task ended, but its result did not arrive");
            self.task_ended(rank, outcome, Measured::default(), None, actions);
        }
    }

    /// Asks the broker about tasks that are not running yet, and gives up tasks that their agent
    /// never received.
    pub(super) fn launch_timeout(&mut self, actions: &mut Vec<Action>) {
        let Phase::Launched { tasks, .. } = &mut self.phase else {
            return;
        };
        if !self.has_broker {
            // No news could arrive. The timer starts again with the next broker.
            return;
        }
        let (mut ask_again, mut lost) = (false, Vec::new());
        for (rank, task) in (0..).zip(tasks).filter(|(_, task)| task.is_starting()) {
            let staged = match task.news {
                LaunchNews::Staged { staged } | LaunchNews::Missing { staged } => staged,
                // The executor reports the end, or the run decides what happens.
                LaunchNews::Delivered | LaunchNews::Unreachable => continue,
            };
            task.news = LaunchNews::Missing { staged };
            let agent = task.agent.clone();
            if staged > MAX_STAGED {
                // If the task is running nevertheless, this kills it, and its results are ignored.
                let agent = Some(agent);
                actions.push(Action::Kill { rank, agent });
                lost.push(rank);
            } else {
                actions.push(Action::Adopt { rank, agent });
                ask_again = true;
            }
        }
        for rank in lost {
            let outcome = infrastructure_failure("the agent never received the task");
            self.task_ended(rank, outcome, Measured::default(), None, actions);
        }
        if ask_again {
            self.start_launch_timer(actions);
        }
    }

    /// Starts the launch timer again while tasks are starting.
    fn watch_starting(&self, actions: &mut Vec<Action>) {
        if let Phase::Launched { tasks, .. } = &self.phase
            && tasks.iter().any(TaskStatus::is_starting)
        {
            self.start_launch_timer(actions);
        }
    }
}

/// Withdraws an attempt without a placement, and kills the task that has sent an update for it.
fn stop_stray_task(update: &Update) -> [Action; 2] {
    let (rank, agent) = (update.task.rank, update.agent.clone());
    [Action::WITHDRAW, Action::Kill { rank, agent }]
}

/// Returns whether an update is a failure that no executor has sent, for example because the pool cannot run the attempt.
fn is_refusal(update: &Update) -> bool {
    matches!(update.state, AttemptState::Failed { .. }) && update.agent.is_none()
}
