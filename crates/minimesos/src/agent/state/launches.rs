//! Starts tasks and their executors, and kills tasks.

use std::sync::Arc;

use meson_mesos::executor::{Event, Kill, Launch};
use meson_mesos::types::{
    ContainerId, DurationInfo, ExecutorId, ExecutorInfo, FrameworkId, FrameworkInfo, KillPolicy,
    StatusReason, TaskId, TaskInfo, TaskState, validate_id,
};

use super::records::{FrameworkRecord, RunRecord, TaskRecord};
use super::updates::TaskOutcome;
use super::{
    AgentState, Executor, ExecutorExit, ExecutorPhase, Framework, Lifecycle, Out, Output,
    RequestId, Task,
};
use crate::clock::Moment;

impl AgentState {
    pub(super) fn run_task(
        &mut self,
        framework: FrameworkInfo,
        task: TaskInfo,
        now: Moment,
        out: &mut Out,
    ) {
        let Some(framework_id) = framework.id.clone() else {
            return;
        };
        if self.lifecycle != Lifecycle::Running {
            return;
        }
        // A drain lasts until the last executor has ended, even if the master has reactivated the agent; see
        // `updateDrainStatus` in https://github.com/apache/mesos/blob/master/src/slave/slave.cpp.
        self.draining &= !self.containers.is_empty();
        let task_id = task.task_id.clone();
        let info = task.executor.clone().map(|mut info| {
            info.framework_id.get_or_insert(framework_id.clone());
            info
        });
        // The update that rejects a task without an executor needs an id, too.
        let executor_id = info.as_ref().map_or_else(
            || ExecutorId::new(task_id.as_str()),
            |info| info.executor_id.clone(),
        );
        self.remember_capabilities(&framework_id, &framework);
        let entry = self
            .frameworks
            .entry(framework_id.clone())
            .or_insert_with(|| {
                let record = Arc::new(FrameworkRecord {
                    id: framework_id.clone(),
                    info: framework.clone(),
                });
                out.push(Output::SaveFramework(Arc::clone(&record)));
                Framework {
                    record,
                    executors: Default::default(),
                    tasks: Default::default(),
                    removing: false,
                }
            });
        let known = entry.tasks.get(&task_id);
        if entry.removing || known.is_some_and(|task| task.record.info.is_some()) {
            // The master has sent the task twice, or has removed the framework meanwhile.
            return;
        }
        let mut record = TaskRecord::new(
            framework_id.clone(),
            task_id.clone(),
            executor_id.clone(),
            Some(Arc::new(task)),
        );
        if let Some(early) = entry.tasks.remove(&task_id) {
            // The executor has reported the task before it was launched.
            record.pending = early.record.pending;
        }
        if entry.record.checkpoints() {
            out.push(Output::SaveTask(record.clone()));
        }
        let task = Task {
            record,
            retry: None,
        };
        entry.tasks.insert(task_id.clone(), task);

        let ids = [
            framework_id.as_str(),
            executor_id.as_str(),
            task_id.as_str(),
        ];
        let checked = info
            .ok_or_else(|| "minimesos runs no commands: give the task an executor".to_owned())
            // The ids become folder names, so check them again here.
            .and_then(|info| ids.into_iter().try_for_each(validate_id).map(|()| info));
        let info = match checked {
            Ok(info) => info,
            Err(message) => {
                let outcome =
                    TaskOutcome::new(TaskState::Error, StatusReason::TaskInvalid, message);
                return self.report(&framework_id, &task_id, outcome, now, out);
            }
        };
        if self.draining {
            let is_new = !entry.executors.contains_key(&executor_id);
            let message = "Task was received while agent was already draining";
            let outcome = self.dropped(&framework_id, StatusReason::AgentDraining, message);
            self.report(&framework_id, &task_id, outcome, now, out);
            if is_new {
                // The master has already counted the resources of the executor.
                out.push(Output::ExecutorExited(ExecutorExit {
                    framework_id,
                    executor_id,
                    status: -1,
                    quiet: false,
                }));
            }
            return;
        }
        if let Some(executor) = entry.executors.get_mut(&executor_id) {
            match executor.phase {
                ExecutorPhase::Subscribed { stream } => {
                    executor.tasks.insert(task_id.clone());
                    deliver(executor, &entry.tasks, stream, &task_id, out);
                }
                ExecutorPhase::Starting
                | ExecutorPhase::Registering { .. }
                | ExecutorPhase::Away { .. } => {
                    executor.tasks.insert(task_id.clone());
                    executor.queued.push_back(task_id);
                }
                ExecutorPhase::ShuttingDown { .. } | ExecutorPhase::Destroying => {
                    let outcome = self.dropped(
                        &framework_id,
                        StatusReason::ExecutorTerminated,
                        "Executor terminating",
                    );
                    self.report(&framework_id, &task_id, outcome, now, out);
                }
            }
            self.limit_memory(&framework_id, &executor_id, out);
            return;
        }
        self.launch(&framework_id, info, task_id, out);
    }

    /// Starts an executor with its first task.
    fn launch(
        &mut self,
        framework_id: &FrameworkId,
        info: ExecutorInfo,
        task_id: TaskId,
        out: &mut Out,
    ) {
        let container_id = ContainerId::new((self.ids)().to_string());
        let agent = self.info.id.as_ref().map_or("", |id| id.as_str());
        let executor_id = info.executor_id.clone();
        let directory = self
            .settings
            .work_dir
            .join("agents")
            .join(agent)
            .join("frameworks")
            .join(framework_id.as_str())
            .join("executors")
            .join(executor_id.as_str())
            .join("runs")
            .join(container_id.as_str());
        let run = RunRecord {
            framework_id: framework_id.clone(),
            executor_id: executor_id.clone(),
            container_id: container_id.clone(),
            info: Arc::new(info),
            directory,
            process: None,
        };
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return;
        };
        // Save the record first. After a crash, the agent then looks for the process.
        out.push(Output::SaveRun(run.clone()));
        out.push(Output::Start {
            framework: Arc::clone(&framework.record),
            run: run.clone(),
        });
        let mut executor = Executor::new(run, ExecutorPhase::Starting);
        executor.tasks.insert(task_id.clone());
        executor.queued.push_back(task_id);
        framework.executors.insert(executor_id.clone(), executor);
        self.containers
            .insert(container_id, (framework_id.clone(), executor_id.clone()));
        self.limit_memory(framework_id, &executor_id, out);
    }

    pub(super) fn kill_task(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        kill_policy: Option<KillPolicy>,
        now: Moment,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            self.report_unknown_task(framework_id, task_id, now, out);
            return;
        };
        let Some(task) = framework.tasks.get(task_id) else {
            self.report_unknown_task(framework_id, task_id, now, out);
            return;
        };
        let executor_id = task.record.executor_id.clone();
        let Some(executor) = framework.executors.get_mut(&executor_id) else {
            return;
        };
        if executor.queued.contains(task_id) {
            let outcome = TaskOutcome::new(
                TaskState::Killed,
                StatusReason::TaskKilledDuringLaunch,
                "Killed before delivery to the executor",
            );
            self.report(framework_id, task_id, outcome, now, out);
            self.abandon_start(framework_id, &executor_id, out);
            return;
        }
        if !executor.tasks.contains(task_id) {
            return;
        }
        match executor.phase {
            ExecutorPhase::Subscribed { stream } => {
                let event = Event::Kill(Kill {
                    task_id: task_id.clone(),
                    kill_policy,
                });
                out.push(Output::Event(stream, Box::new(event)));
            }
            ExecutorPhase::Away { .. } => {
                executor.kills.insert(task_id.clone(), kill_policy);
            }
            // The task ends with its executor.
            _ => {}
        }
    }

    /// Kills all tasks because the agent is drained.
    pub(super) fn drain(&mut self, grace: Option<DurationInfo>, now: Moment, out: &mut Out) {
        self.draining = true;
        let live: Vec<(FrameworkId, TaskId, Option<DurationInfo>)> = self
            .frameworks
            .iter()
            .flat_map(|(framework_id, framework)| {
                let tasks = framework.tasks.iter();
                let live = tasks.filter(|(_, task)| !task.record.state.is_terminal());
                live.map(|(task_id, task)| {
                    let info = task.record.info.as_deref();
                    let own = info
                        .and_then(|info| info.kill_policy)
                        .and_then(|policy| policy.grace_period);
                    (framework_id.clone(), task_id.clone(), own)
                })
            })
            .collect();
        for (framework_id, task_id, own) in live {
            let policy = match (grace, own) {
                (Some(grace), Some(own)) => Some(grace.min(own)),
                (grace, own) => grace.or(own),
            }
            .map(|grace_period| KillPolicy {
                grace_period: Some(grace_period),
            });
            self.kill_task(&framework_id, &task_id, policy, now, out);
        }
    }

    /// Stops the start of an executor without tasks. If it already runs, it is shut down when it
    /// subscribes.
    fn abandon_start(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        out: &mut Out,
    ) {
        if let Some(executor) = self.executor_mut(framework_id, executor_id)
            && executor.phase == ExecutorPhase::Starting
            && executor.tasks.is_empty()
        {
            executor.destroy(out);
        }
    }
}

/// Sends a task to a subscribed executor.
pub(super) fn deliver(
    executor: &mut Executor,
    tasks: &std::collections::BTreeMap<TaskId, Task>,
    stream: RequestId,
    task_id: &TaskId,
    out: &mut Out,
) {
    let Some(info) = tasks.get(task_id).and_then(|task| task.record.info.clone()) else {
        return;
    };
    executor.was_used = true;
    let launch = Launch {
        task: Arc::unwrap_or_clone(info),
    };
    out.push(Output::Event(stream, Box::new(Event::Launch(launch))));
}
