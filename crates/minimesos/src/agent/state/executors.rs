//! Subscriptions, shutdowns and ends of executors.

use std::collections::BTreeSet;

use meson_mesos::executor::{Call, Event, Kill, Message, Subscribe, Subscribed};
use meson_mesos::types::{
    ContainerId, Data, ExecutorId, FrameworkId, StatusReason, TaskId, TaskState,
};

use super::launches::deliver;
use super::records::ProcessId;
use super::{
    AgentState, Answer, EndCause, Executor, ExecutorExit, ExecutorPhase, LaunchFailure, Lifecycle,
    Out, Output, RequestId,
};
use crate::clock::Moment;

impl AgentState {
    pub(super) fn executor_mut(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
    ) -> Option<&mut Executor> {
        self.frameworks
            .get_mut(framework_id)?
            .executors
            .get_mut(executor_id)
    }

    /// Returns the executor that runs in a container.
    pub(super) fn executor_in(&mut self, container_id: &ContainerId) -> Option<&mut Executor> {
        let (framework_id, executor_id) = self.containers.get(container_id)?.clone();
        self.executor_mut(&framework_id, &executor_id)
    }

    pub(super) fn message(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        data: Data,
        out: &mut Out,
    ) {
        // Messages may be lost, so they are dropped while the executor is not subscribed.
        if let Some(executor) = self.executor_mut(framework_id, executor_id)
            && let ExecutorPhase::Subscribed { stream } = executor.phase
        {
            let event = Event::Message(Message { data });
            out.push(Output::Event(stream, Box::new(event)));
        }
    }

    pub(super) fn shutdown_executor(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        now: Moment,
        out: &mut Out,
    ) {
        let default = self.settings.timeouts.executor_shutdown_grace;
        let Some(executor) = self.executor_mut(framework_id, executor_id) else {
            return;
        };
        match executor.phase {
            ExecutorPhase::Subscribed { stream } => {
                let grace = executor
                    .run
                    .info
                    .shutdown_grace_period
                    .map_or(default, |grace| grace.to_duration());
                out.push(Output::Event(stream, Box::new(Event::Shutdown)));
                let until = now + grace;
                executor.phase = ExecutorPhase::ShuttingDown {
                    until,
                    stream: Some(stream),
                };
                let timer = executor.timer();
                self.timers.insert((until, timer));
            }
            // A SHUTDOWN event cannot be sent without a stream.
            ExecutorPhase::Starting
            | ExecutorPhase::Registering { .. }
            | ExecutorPhase::Away { .. } => executor.destroy(out),
            ExecutorPhase::ShuttingDown { .. } | ExecutorPhase::Destroying => {}
        }
        self.finish_recovery(out);
    }

    fn shutdown_all_of(&mut self, framework_id: &FrameworkId, now: Moment, out: &mut Out) {
        let executors: Vec<ExecutorId> = self
            .frameworks
            .get(framework_id)
            .map(|framework| framework.executors.keys().cloned().collect())
            .unwrap_or_default();
        for executor in executors {
            self.shutdown_executor(framework_id, &executor, now, out);
        }
    }

    pub(super) fn shutdown_framework(
        &mut self,
        framework_id: &FrameworkId,
        now: Moment,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return;
        };
        framework.removing = true;
        self.exits.retain(|exit| exit.framework_id != *framework_id);
        self.shutdown_all_of(framework_id, now, out);
        self.remove_if_empty(framework_id, out);
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.lifecycle == Lifecycle::Leaving
    }

    pub(super) fn leave(&mut self, now: Moment, out: &mut Out) {
        if self.is_leaving() {
            return;
        }
        self.lifecycle = Lifecycle::Leaving;
        // Mesos also unregisters first. The scheduler gets TASK_LOST from the master, and no
        // further updates.
        out.push(Output::Unregister);
        let frameworks: Vec<FrameworkId> = self.frameworks.keys().cloned().collect();
        for framework in frameworks {
            self.shutdown_all_of(&framework, now, out);
        }
        if self.containers.is_empty() {
            out.push(Output::Left);
        }
    }

    pub(super) fn call(
        &mut self,
        request: RequestId,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        call: Call,
        now: Moment,
        out: &mut Out,
    ) {
        let mut answer = match self.frameworks.get(framework_id) {
            None => Some(Answer::Refused("Framework cannot be found")),
            Some(framework) => match framework.executors.get(executor_id) {
                None => Some(Answer::Refused("Executor cannot be found")),
                Some(executor) => match (&call, executor.phase) {
                    (Call::Subscribe(_), _) => None,
                    (_, ExecutorPhase::Starting | ExecutorPhase::Registering { .. }) => {
                        Some(Answer::Forbidden("Executor is not subscribed"))
                    }
                    _ => Some(Answer::Accepted),
                },
            },
        };
        if answer.is_some_and(|answer| answer != Answer::Accepted) {
            out.extend(answer.map(|answer| Output::Answer(request, answer)));
            return;
        }
        match call {
            Call::Subscribe(subscribe) => {
                self.subscribe(request, framework_id, executor_id, subscribe, now, out);
            }
            Call::Update(update) => {
                let accepted =
                    self.executor_update(framework_id, executor_id, update.status, now, out);
                answer = answer.filter(|_| accepted).or(Some(Answer::Refused(
                    "Too many updates of the executor wait for their acknowledgement",
                )));
            }
            Call::Message(message) => out.push(Output::MessageToScheduler {
                framework_id: framework_id.clone(),
                executor_id: executor_id.clone(),
                data: message.data,
            }),
            _ => {}
        }
        // Respond after the update is saved.
        out.extend(answer.map(|answer| Output::Answer(request, answer)));
    }

    fn subscribe(
        &mut self,
        stream: RequestId,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        subscribe: Subscribe,
        now: Moment,
        out: &mut Out,
    ) {
        let agent_info = self.info.clone();
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return;
        };
        let framework_info = framework.record.info.clone();
        let Some(executor) = framework.executors.get_mut(executor_id) else {
            return;
        };
        if let Some(old) = executor.stream() {
            self.streams.remove(&old);
            out.push(Output::Close(old));
        }
        let container_id = executor.run.container_id.clone();
        self.streams.insert(stream, container_id.clone());
        out.push(Output::Answer(stream, Answer::Streaming));
        let subscribed = Subscribed {
            executor_info: (*executor.run.info).clone(),
            framework_info,
            agent_info,
            container_id: Some(container_id),
        };
        out.push(Output::Event(
            stream,
            Box::new(Event::Subscribed(subscribed)),
        ));

        let mut reported: BTreeSet<TaskId> = subscribe
            .unacknowledged_tasks
            .into_iter()
            .map(|task| task.task_id)
            .collect();
        match executor.phase {
            ExecutorPhase::ShuttingDown { until, .. } => {
                executor.phase = ExecutorPhase::ShuttingDown {
                    until,
                    stream: Some(stream),
                };
                out.push(Output::Event(stream, Box::new(Event::Shutdown)));
            }
            ExecutorPhase::Destroying => {}
            _ => executor.phase = ExecutorPhase::Subscribed { stream },
        }
        for update in subscribe.unacknowledged_updates {
            reported.insert(update.status.task_id.clone());
            self.executor_update(framework_id, executor_id, update.status, now, out);
        }
        self.drop_undelivered(framework_id, executor_id, &reported, now, out);
        self.send_queued(framework_id, executor_id, stream, now, out);
        self.finish_recovery(out);
    }

    /// Reports tasks as lost that were sent to the executor, but did not arrive because the stream
    /// or the agent failed.
    fn drop_undelivered(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        reported: &BTreeSet<TaskId>,
        now: Moment,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.get(framework_id) else {
            return;
        };
        let Some(executor) = framework.executors.get(executor_id) else {
            return;
        };
        let undelivered: Vec<TaskId> = executor
            .tasks
            .iter()
            .filter(|task_id| {
                let staging = framework
                    .tasks
                    .get(*task_id)
                    .is_some_and(|task| task.record.state == TaskState::Staging);
                staging && !executor.queued.contains(*task_id) && !reported.contains(*task_id)
            })
            .cloned()
            .collect();
        for task_id in undelivered {
            let outcome = self.dropped(
                framework_id,
                StatusReason::AgentRestarted,
                "Task launched during agent restart",
            );
            self.report(framework_id, &task_id, outcome, now, out);
        }
    }

    /// Sends waiting tasks and kills to an executor that has just subscribed.
    fn send_queued(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        stream: RequestId,
        now: Moment,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return;
        };
        let Some(executor) = framework.executors.get_mut(executor_id) else {
            return;
        };
        if executor.phase != (ExecutorPhase::Subscribed { stream }) {
            return;
        }
        while let Some(task_id) = executor.queued.pop_front() {
            deliver(executor, &framework.tasks, stream, &task_id, out);
        }
        for (task_id, kill_policy) in std::mem::take(&mut executor.kills) {
            let event = Event::Kill(Kill {
                task_id,
                kill_policy,
            });
            out.push(Output::Event(stream, Box::new(event)));
        }
        if !executor.was_used {
            // All its tasks were killed meanwhile.
            self.shutdown_executor(framework_id, executor_id, now, out);
        }
    }

    pub(super) fn stream_ended(&mut self, stream: RequestId, now: Moment) {
        let Some(container_id) = self.streams.remove(&stream) else {
            return;
        };
        // If the executor is alive, it subscribes again. If it has ended, its container reports
        // that.
        let waits = self.settings.timeouts.executor_registration;
        let Some(executor) = self.executor_in(&container_id) else {
            return;
        };
        match executor.phase {
            ExecutorPhase::Subscribed { stream: current } if current == stream => {
                let until = now + waits;
                executor.phase = ExecutorPhase::Away { until, waits };
                let timer = executor.timer();
                self.timers.insert((until, timer));
            }
            ExecutorPhase::ShuttingDown {
                until,
                stream: Some(current),
            } if current == stream => {
                executor.phase = ExecutorPhase::ShuttingDown {
                    until,
                    stream: None,
                };
            }
            _ => {}
        }
    }

    pub(super) fn started(
        &mut self,
        container_id: &ContainerId,
        process: ProcessId,
        now: Moment,
        out: &mut Out,
    ) {
        let until = now + self.settings.timeouts.executor_registration;
        let Some(executor) = self.executor_in(container_id) else {
            return;
        };
        executor.run.process = Some(process);
        out.push(Output::SaveRun(executor.run.clone()));
        // A fast executor may have subscribed already.
        if executor.phase == ExecutorPhase::Starting {
            executor.phase = ExecutorPhase::Registering { until };
            let timer = executor.timer();
            self.timers.insert((until, timer));
        }
    }

    pub(super) fn start_failed(
        &mut self,
        container_id: &ContainerId,
        failure: LaunchFailure,
        now: Moment,
        out: &mut Out,
    ) {
        // Exit status 1 of the fetcher of Mesos, as a raw wait status.
        let status = match failure {
            LaunchFailure::Container(_) => Some(1 << 8),
            LaunchFailure::Directory(_) => None,
        };
        if let Some(executor) = self.executor_in(container_id) {
            executor.end_cause = EndCause::LaunchFailed(failure);
        }
        self.ended(container_id, status, now, out);
    }

    /// A container has ended. Its remaining tasks end, too.
    pub(super) fn ended(
        &mut self,
        container_id: &ContainerId,
        status: Option<i32>,
        now: Moment,
        out: &mut Out,
    ) {
        let Some((framework_id, executor_id)) = self.containers.remove(container_id) else {
            return;
        };
        let Some(framework) = self.frameworks.get_mut(&framework_id) else {
            return;
        };
        let removing = framework.removing;
        let Some(executor) = framework.executors.remove(&executor_id) else {
            return;
        };
        if let Some(stream) = executor.stream() {
            self.streams.remove(&stream);
            out.push(Output::Close(stream));
        }
        let never_began = matches!(
            executor.end_cause,
            EndCause::LaunchFailed(LaunchFailure::Directory(_))
        );
        let exit = ExecutorExit {
            framework_id: framework_id.clone(),
            executor_id,
            // Mesos also uses -1 if it cannot wait for the process, because an earlier agent
            // started it.
            status: status.unwrap_or(-1),
            quiet: never_began || removing,
        };
        if self.registered {
            out.push(Output::ExecutorExited(exit));
        } else {
            self.exits.push(exit);
        }
        for task_id in &executor.tasks {
            let outcome = self.outcome(&framework_id, &executor.end_cause);
            self.report(&framework_id, task_id, outcome, now, out);
        }
        out.push(Output::RemoveRun(
            framework_id.clone(),
            container_id.clone(),
        ));
        self.remove_if_empty(&framework_id, out);
        self.finish_recovery(out);
    }

    /// A deadline of an executor has expired. Ignored if it is outdated.
    pub(super) fn executor_deadline(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        now: Moment,
        out: &mut Out,
    ) {
        let Some(executor) = self.executor_mut(framework_id, executor_id) else {
            return;
        };
        if executor.deadline().is_none_or(|until| until > now) {
            return;
        }
        match executor.phase {
            ExecutorPhase::Registering { .. } => executor.end_cause = EndCause::RegistrationTimeout,
            ExecutorPhase::Away { waits, .. } => {
                executor.end_cause = EndCause::ReregistrationTimeout(waits)
            }
            _ => {}
        }
        executor.destroy(out);
        self.finish_recovery(out);
    }
}
