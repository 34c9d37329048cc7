//! Status updates. They are completed, saved, and sent one at a time for each task. Each is
//! repeated until the scheduler has acknowledged it.

use std::sync::Arc;
use std::time::Duration;

use meson_mesos::duration::format_duration;
use meson_mesos::executor::{Acknowledged, Event};
use meson_mesos::types::{
    ContainerStatus, Data, ExecutorId, FrameworkId, Resource, StatusReason, StatusSource, TaskId,
    TaskResourceLimitation, TaskState, TaskStatus,
};

use super::records::TaskRecord;
use super::{
    AgentState, EndCause, Executor, Framework, LaunchFailure, Lifecycle, Out, Output, StatusUpdate,
    Timer,
};
use crate::clock::Moment;

/// The first delay before an update is repeated. It doubles each time
/// (`STATUS_UPDATE_RETRY_INTERVAL_MIN` of Mesos).
const RETRY_MIN: Duration = Duration::from_secs(10);
/// The longest delay (`STATUS_UPDATE_RETRY_INTERVAL_MAX` of Mesos).
const RETRY_MAX: Duration = Duration::from_secs(600);

/// Limits for the pending updates of one task: their number, and their data in bytes. Above them,
/// only the end of the task is accepted.
const MAX_PENDING: usize = 256;
const MAX_PENDING_BYTES: usize = 16 << 20;
/// How many tasks an executor can report that were not launched.
const MAX_UNLAUNCHED: usize = 256;

/// A status that the agent itself reports for a task.
#[derive(Debug, Clone)]
pub(super) struct TaskOutcome {
    state: TaskState,
    reason: StatusReason,
    message: String,
    /// The exceeded limit, if that was the cause.
    limitation: Option<TaskResourceLimitation>,
}

impl TaskOutcome {
    pub(super) fn new(state: TaskState, reason: StatusReason, message: impl Into<String>) -> Self {
        Self {
            state,
            reason,
            message: message.into(),
            limitation: None,
        }
    }
}

impl AgentState {
    /// Replaces `state` by LOST for frameworks that are not PARTITION_AWARE.
    fn or_lost(&self, framework_id: &FrameworkId, state: TaskState) -> TaskState {
        match self.frameworks.get(framework_id) {
            Some(framework) if framework.record.partition_aware() => state,
            _ => TaskState::Lost,
        }
    }

    /// Returns the status for the tasks of an executor that has ended.
    pub(super) fn outcome(&self, framework_id: &FrameworkId, end_cause: &EndCause) -> TaskOutcome {
        let failed = |reason, message: String| TaskOutcome::new(TaskState::Failed, reason, message);
        match end_cause {
            EndCause::Plain => failed(
                StatusReason::ExecutorTerminated,
                "Executor terminated".to_owned(),
            ),
            EndCause::RegistrationTimeout => failed(
                StatusReason::ExecutorRegistrationTimeout,
                format!(
                    "Executor did not register within {}",
                    format_duration(self.settings.timeouts.executor_registration)
                ),
            ),
            EndCause::ReregistrationTimeout(waited) => TaskOutcome::new(
                // GONE and not DROPPED, because the process was running until now.
                self.or_lost(framework_id, TaskState::Gone),
                StatusReason::ExecutorReregistrationTimeout,
                format!(
                    "Executor did not reregister within {}",
                    format_duration(*waited)
                ),
            ),
            EndCause::MemoryLimit { limit_mb, used_mb } => {
                let message = format!(
                    "Memory limit exceeded: Requested: {limit_mb:.0}MB Maximum Used: {used_mb:.0}MB"
                );
                let resources = vec![Resource::scalar("mem", *limit_mb)];
                TaskOutcome {
                    limitation: Some(TaskResourceLimitation { resources }),
                    ..failed(StatusReason::ContainerLimitationMemory, message)
                }
            }
            EndCause::LaunchFailed(LaunchFailure::Container(message)) => failed(
                StatusReason::ContainerLaunchFailed,
                format!("Failed to launch container: {message}"),
            ),
            EndCause::LaunchFailed(LaunchFailure::Directory(message)) => {
                self.dropped(framework_id, StatusReason::ExecutorTerminated, message)
            }
        }
    }

    /// Returns the status for a task that did not reach its executor.
    pub(super) fn dropped(
        &self,
        framework_id: &FrameworkId,
        reason: StatusReason,
        message: &str,
    ) -> TaskOutcome {
        let state = self.or_lost(framework_id, TaskState::Dropped);
        TaskOutcome::new(state, reason, message)
    }

    /// Creates a status update for a known task.
    pub(super) fn report(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        outcome: TaskOutcome,
        now: Moment,
        out: &mut Out,
    ) {
        let uuid = self.uuid();
        let agent_id = self.info.id.clone();
        let Some(task) = self
            .frameworks
            .get(framework_id)
            .and_then(|framework| framework.tasks.get(task_id))
        else {
            return;
        };
        let status = TaskStatus {
            task_id: task_id.clone(),
            state: outcome.state,
            message: Some(outcome.message),
            source: Some(StatusSource::Agent),
            reason: Some(outcome.reason),
            agent_id,
            executor_id: Some(task.record.executor_id.clone()),
            timestamp: Some(now.as_seconds()),
            uuid: Some(uuid),
            limitation: outcome.limitation,
            ..TaskStatus::default()
        };
        self.enqueue(framework_id, status, now, out);
    }

    /// Reports that a task is unknown. This update is not saved or repeated.
    pub(super) fn report_unknown_task(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        now: Moment,
        out: &mut Out,
    ) {
        if !self.registered {
            return;
        }
        let state = if self.aware.contains(framework_id) {
            TaskState::Gone
        } else {
            TaskState::Lost
        };
        let status = TaskStatus {
            message: Some("Cannot kill a task that the agent does not know".to_owned()),
            source: Some(StatusSource::Agent),
            reason: Some(StatusReason::TaskUnknown),
            agent_id: self.info.id.clone(),
            timestamp: Some(now.as_seconds()),
            uuid: Some(self.uuid()),
            ..TaskStatus::new(task_id.clone(), state.clone())
        };
        out.push(Output::Update(StatusUpdate {
            framework_id: framework_id.clone(),
            status: Arc::new(status),
            latest_state: state,
        }));
    }

    /// Whether an update exceeds the limits for pending updates or for tasks that were not
    /// launched.
    fn exceeds_limits(
        framework: &Framework,
        executor_id: &ExecutorId,
        status: &TaskStatus,
    ) -> bool {
        let Some(task) = framework.tasks.get(&status.task_id) else {
            let unlaunched = framework.tasks.values().filter(|task| {
                task.record.info.is_none() && task.record.executor_id == *executor_id
            });
            return unlaunched.count() >= MAX_UNLAUNCHED;
        };
        let bytes = |status: &TaskStatus| status.data.as_ref().map_or(0, |data| data.len());
        let pending = &task.record.pending;
        let waiting: usize = pending.iter().map(|status| bytes(status)).sum();
        let is_end = status.state.is_terminal() && !task.record.state.is_terminal();
        let many = pending.len() >= MAX_PENDING || waiting + bytes(status) > MAX_PENDING_BYTES;
        many && !is_end
    }

    /// Processes an update of an executor. Returns whether it was accepted.
    pub(super) fn executor_update(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        mut status: TaskStatus,
        now: Moment,
        out: &mut Out,
    ) -> bool {
        let agent_id = self.info.id.clone();
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return true;
        };
        let Some(executor) = framework.executors.get(executor_id) else {
            return true;
        };
        let Some(uuid) = status.uuid.clone() else {
            return true;
        };
        let known = framework.tasks.get(&status.task_id);
        let acknowledged = known.is_some_and(|task| task.record.acknowledged.contains(&uuid));
        if acknowledged || framework.removing {
            // The executor missed the acknowledgement, or the framework is being removed.
            acknowledge_to(executor, status.task_id, uuid, out);
            return true;
        }
        if known.is_some_and(|task| task.record.is_pending(&uuid)) {
            return true;
        }
        if Self::exceeds_limits(framework, executor_id, &status) {
            return false;
        }
        status.agent_id = agent_id;
        if self.draining && matches!(status.state, TaskState::Killing | TaskState::Killed) {
            status.reason = Some(StatusReason::AgentDraining);
        }
        status.source.get_or_insert(StatusSource::Executor);
        status.timestamp.get_or_insert(now.as_seconds());
        if known.is_some_and(|task| task.record.info.is_some()) {
            status.container_status.get_or_insert(ContainerStatus {
                container_id: Some(executor.run.container_id.clone()),
                executor_pid: executor
                    .run
                    .process
                    .and_then(|process| u32::try_from(process.pid).ok()),
            });
        } else if known.is_none() {
            let record = TaskRecord::new(
                framework_id.clone(),
                status.task_id.clone(),
                executor_id.clone(),
                None,
            );
            let task = super::Task {
                record,
                retry: None,
            };
            framework.tasks.insert(status.task_id.clone(), task);
        }
        self.enqueue(framework_id, status, now, out);
        true
    }

    /// Adds an update to the queue of its task. Sends it if it is the only one.
    fn enqueue(
        &mut self,
        framework_id: &FrameworkId,
        status: TaskStatus,
        now: Moment,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return;
        };
        let Some(task) = framework.tasks.get_mut(&status.task_id) else {
            return;
        };
        let record = &mut task.record;
        // Updates after the end are forwarded, but do not change the state.
        if !record.state.is_terminal() {
            record.state = status.state.clone();
            if record.state.is_terminal()
                && let Some(executor) = framework.executors.get_mut(&record.executor_id)
            {
                executor.tasks.remove(&status.task_id);
                executor.queued.retain(|queued| *queued != status.task_id);
                executor.kills.remove(&status.task_id);
            }
        }
        let task_id = status.task_id.clone();
        let status = Arc::new(status);
        record.latest = Some(Arc::clone(&status));
        record.pending.push_back(status);
        if framework.record.checkpoints() {
            out.push(Output::SaveTask(record.clone()));
        }
        if record.pending.len() == 1 {
            self.send(framework_id, &task_id, RETRY_MIN, now, out);
        }
    }

    /// Sends the oldest pending update of a task.
    fn send(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        interval: Duration,
        now: Moment,
        out: &mut Out,
    ) {
        if !self.registered || self.lifecycle == Lifecycle::Leaving {
            // All pending updates are sent after the next registration.
            return;
        }
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return;
        };
        let Some(task) = framework.tasks.get_mut(task_id) else {
            return;
        };
        let Some(status) = task.record.pending.front().filter(|_| !framework.removing) else {
            task.retry = None;
            return;
        };
        out.push(Output::Update(StatusUpdate {
            framework_id: framework_id.clone(),
            status: Arc::clone(status),
            latest_state: task.record.state.clone(),
        }));
        let at = now + interval;
        task.retry = Some((at, interval));
        self.timers
            .insert((at, Timer::Update(framework_id.clone(), task_id.clone())));
    }

    /// Repeats an update after its delay.
    pub(super) fn send_again(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        now: Moment,
        out: &mut Out,
    ) {
        let retry = self
            .frameworks
            .get(framework_id)
            .and_then(|framework| framework.tasks.get(task_id))
            .and_then(|task| task.retry);
        if let Some((at, interval)) = retry
            && at <= now
        {
            let interval = (interval * 2).min(RETRY_MAX);
            self.send(framework_id, task_id, interval, now, out);
        }
    }

    /// Sends the oldest pending update of every task.
    pub(super) fn send_all(&mut self, now: Moment, out: &mut Out) {
        self.send_all_of(None, now, out);
    }

    /// The same for one framework, or for all if `only` is `None`.
    pub(super) fn send_all_of(&mut self, only: Option<&FrameworkId>, now: Moment, out: &mut Out) {
        let waiting: Vec<(FrameworkId, TaskId)> = self
            .frameworks
            .iter()
            .filter(|(id, _)| only.is_none_or(|only| only == *id))
            .flat_map(|(id, framework)| {
                framework
                    .tasks
                    .iter()
                    .filter(|(_, task)| !task.record.pending.is_empty())
                    .map(|(task_id, _)| (id.clone(), task_id.clone()))
            })
            .collect();
        for (framework_id, task_id) in waiting {
            self.send(&framework_id, &task_id, RETRY_MIN, now, out);
        }
    }

    pub(super) fn acknowledge(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        uuid: &Data,
        now: Moment,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return;
        };
        let Some(task) = framework.tasks.get_mut(task_id) else {
            return;
        };
        let record = &mut task.record;
        // Only the oldest update was sent. Other acknowledgements are repetitions.
        let Some(status) = record
            .pending
            .pop_front_if(|status| status.uuid.as_ref() == Some(uuid))
        else {
            return;
        };
        record.add_acknowledged(uuid.clone());
        task.retry = None;
        if status.source == Some(StatusSource::Executor)
            && let Some(executor) = framework.executors.get(&record.executor_id)
        {
            acknowledge_to(executor, task_id.clone(), uuid.clone(), out);
        }
        let kept = framework.record.checkpoints();
        if record.is_done() {
            framework.tasks.remove(task_id);
            if kept {
                out.push(Output::RemoveTask(framework_id.clone(), task_id.clone()));
            }
            self.remove_if_empty(framework_id, out);
        } else {
            if kept {
                out.push(Output::SaveTask(record.clone()));
            }
            self.send(framework_id, task_id, RETRY_MIN, now, out);
        }
    }
}

/// Informs an executor that the scheduler has received one of its updates.
fn acknowledge_to(executor: &Executor, task_id: TaskId, uuid: Data, out: &mut Out) {
    if let Some(stream) = executor.stream() {
        let event = Event::Acknowledged(Acknowledged { task_id, uuid });
        out.push(Output::Event(stream, Box::new(event)));
    }
}
