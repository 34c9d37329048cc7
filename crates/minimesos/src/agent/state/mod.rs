//! The pure state machine of an agent: without I/O, clock or randomness.
//!
//! ```text
//! messages of the master ─┐                            ┌─► updates and messages to the master
//! calls of executors     ─┼─► AgentState::handle(now) ─┼─► events and responses to executors
//! ends of containers     ─┤                            ├─► containers to start and to kill
//! the clock (Tick)       ─┘                            └─► records to save
//! ```
//!
//! The same inputs give the same outputs, in an agent, a test or a simulation. Execute the outputs
//! in their order: records come before the messages that rely on them. Send the next
//! [`Input::Tick`] at [`AgentState::next_deadline`].
//!
//! * `messages`: inputs and outputs.
//! * `records`: the saved state of frameworks, executors and tasks.
//! * `launches`: starts tasks and their executors; kills tasks.
//! * `executors`: subscriptions, shutdowns and ends of executors.
//! * `limits`: the memory limit of a container.
//! * `updates`: sends status updates until they are acknowledged.

mod executors;
mod launches;
mod limits;
mod messages;
#[cfg(test)]
mod properties;
pub mod records;
#[cfg(test)]
mod replay;
#[cfg(test)]
mod tests;
mod updates;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use meson_mesos::types::{
    AgentInfo, CapabilityType, ContainerId, Data, ExecutorId, FrameworkId, FrameworkInfo,
    KillPolicy, TaskId,
};
use uuid::Uuid;

pub use messages::{
    Answer, ExecutorExit, Input, Inventory, LaunchFailure, Output, Recovered, RequestId, Settings,
    StatusUpdate, Timeouts,
};

use crate::clock::Moment;
use crate::link::ToAgent;
use records::{FrameworkRecord, RunRecord, TaskRecord};

/// Why an executor has ended. Determines the status of its tasks.
#[derive(Debug, Clone, PartialEq)]
enum EndCause {
    /// It ended itself, or after a request.
    Plain,
    /// It did not subscribe in time.
    RegistrationTimeout,
    /// It did not subscribe again within this time.
    ReregistrationTimeout(Duration),
    /// It never started.
    LaunchFailed(LaunchFailure),
    /// It exceeded its memory limit.
    MemoryLimit { limit_mb: f64, used_mb: f64 },
}

/// The phases of an executor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ExecutorPhase {
    /// Files are copied and the process is started.
    Starting,
    /// The process runs, but has not subscribed.
    Registering { until: Moment },
    /// Events are sent on this stream.
    Subscribed { stream: RequestId },
    /// The stream or the agent was lost. The executor should subscribe again.
    Away { until: Moment, waits: Duration },
    /// It got a SHUTDOWN event.
    ShuttingDown {
        until: Moment,
        stream: Option<RequestId>,
    },
    /// Its container is being killed.
    Destroying,
}

#[derive(Debug)]
struct Executor {
    run: RunRecord,
    phase: ExecutorPhase,
    end_cause: EndCause,
    /// Tasks that have not ended.
    tasks: BTreeSet<TaskId>,
    /// Tasks that were not sent to the executor yet.
    queued: VecDeque<TaskId>,
    /// Kills to send when the executor subscribes again.
    kills: BTreeMap<TaskId, Option<KillPolicy>>,
    /// Whether any task was sent to the executor.
    was_used: bool,
    /// The memory limit of the executor and its tasks.
    limit_mb: f64,
}

impl Executor {
    fn new(run: RunRecord, phase: ExecutorPhase) -> Self {
        Self {
            run,
            phase,
            end_cause: EndCause::Plain,
            tasks: BTreeSet::new(),
            queued: VecDeque::new(),
            kills: BTreeMap::new(),
            was_used: false,
            limit_mb: 0.0,
        }
    }

    fn stream(&self) -> Option<RequestId> {
        match self.phase {
            ExecutorPhase::Subscribed { stream } => Some(stream),
            ExecutorPhase::ShuttingDown { stream, .. } => stream,
            _ => None,
        }
    }

    fn deadline(&self) -> Option<Moment> {
        match self.phase {
            ExecutorPhase::Registering { until }
            | ExecutorPhase::Away { until, .. }
            | ExecutorPhase::ShuttingDown { until, .. } => Some(until),
            _ => None,
        }
    }

    fn timer(&self) -> Timer {
        Timer::Executor(self.run.framework_id.clone(), self.run.executor_id.clone())
    }

    /// Closes the event stream, if there is one, and kills the container.
    fn destroy(&mut self, out: &mut Out) {
        out.extend(self.stream().map(Output::Close));
        self.phase = ExecutorPhase::Destroying;
        out.push(Output::Destroy(self.run.container_id.clone()));
    }
}

#[derive(Debug)]
struct Task {
    record: TaskRecord,
    /// When the oldest pending update is repeated, and the interval after that.
    retry: Option<(Moment, Duration)>,
}

#[derive(Debug)]
struct Framework {
    record: Arc<FrameworkRecord>,
    executors: BTreeMap<ExecutorId, Executor>,
    tasks: BTreeMap<TaskId, Task>,
    /// The framework is being removed, so its updates are dropped.
    removing: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Executor(FrameworkId, ExecutorId),
    Update(FrameworkId, TaskId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lifecycle {
    /// Waits for executors of an earlier run.
    Recovering,
    Running,
    /// Waits for its executors to end.
    Leaving,
}

/// The state of an agent.
pub struct AgentState {
    settings: Settings,
    info: AgentInfo,
    lifecycle: Lifecycle,
    registered: bool,
    frameworks: BTreeMap<FrameworkId, Framework>,
    containers: BTreeMap<ContainerId, (FrameworkId, ExecutorId)>,
    streams: BTreeMap<RequestId, ContainerId>,
    /// All deadlines, including outdated ones, which are checked when they expire.
    timers: BTreeSet<(Moment, Timer)>,
    /// Ended executors that the master does not know about yet.
    exits: Vec<ExecutorExit>,
    /// New tasks are dropped. They and killed tasks get the reason AGENT_DRAINING.
    draining: bool,
    /// Frameworks with the capability PARTITION_AWARE.
    aware: BTreeSet<FrameworkId>,
    ids: Box<dyn FnMut() -> Uuid + Send>,
}

/// The outputs of one input.
type Out = Vec<Output>;

impl AgentState {
    /// Creates the state of a starting agent from the records of its earlier run. Execute the
    /// outputs like those of [`AgentState::handle`].
    pub fn recover(
        settings: Settings,
        info: AgentInfo,
        recovered: Vec<Recovered>,
        ids: Box<dyn FnMut() -> Uuid + Send>,
        now: Moment,
    ) -> (Self, Vec<Output>) {
        let mut state = Self {
            settings,
            info,
            lifecycle: Lifecycle::Recovering,
            registered: false,
            frameworks: BTreeMap::new(),
            containers: BTreeMap::new(),
            streams: BTreeMap::new(),
            timers: BTreeSet::new(),
            exits: Vec::new(),
            draining: false,
            aware: BTreeSet::new(),
            ids,
        };
        let mut out = Vec::new();
        let waits = state.settings.timeouts.executor_reregistration;
        let away = ExecutorPhase::Away {
            until: now + waits,
            waits,
        };
        let mut dead = Vec::new();
        for Recovered {
            framework: record,
            runs,
            tasks,
        } in recovered
        {
            let id = record.id.clone();
            let mut alive_here = Vec::new();
            state.remember_capabilities(&id, &record.info);
            let mut framework = Framework {
                record: Arc::new(record),
                executors: BTreeMap::new(),
                tasks: BTreeMap::new(),
                removing: false,
            };
            for (run, alive) in runs {
                let key = run.executor_id.clone();
                let container = run.container_id.clone();
                state
                    .containers
                    .insert(container.clone(), (id.clone(), key.clone()));
                let mut executor = Executor::new(run, away);
                executor.was_used = true;
                if alive {
                    alive_here.push(key.clone());
                    state.timers.insert((now + waits, executor.timer()));
                } else {
                    dead.push(container);
                }
                framework.executors.insert(key, executor);
            }
            let mut orphans = Vec::new();
            for record in tasks {
                if !record.state.is_terminal() && record.info.is_some() {
                    match framework.executors.get_mut(&record.executor_id) {
                        Some(executor) => {
                            executor.tasks.insert(record.task_id.clone());
                        }
                        // The agent crashed before it saved the executor.
                        None => orphans.push(record.task_id.clone()),
                    }
                }
                framework.tasks.insert(
                    record.task_id.clone(),
                    Task {
                        record,
                        retry: None,
                    },
                );
            }
            state.frameworks.insert(id.clone(), framework);
            for executor_id in alive_here {
                state.limit_memory(&id, &executor_id, &mut out);
            }
            for task_id in orphans {
                let outcome = state.outcome(&id, &EndCause::Plain);
                state.report(&id, &task_id, outcome, now, &mut out);
            }
        }
        for container in dead {
            state.ended(&container, None, now, &mut out);
        }
        let ids: Vec<FrameworkId> = state.frameworks.keys().cloned().collect();
        for id in ids {
            state.remove_if_empty(&id, &mut out);
        }
        state.finish_recovery(&mut out);
        (state, out)
    }

    /// Processes one input and returns the outputs. `now` must not decrease.
    pub fn handle(&mut self, input: Input, now: Moment) -> Vec<Output> {
        let mut out = Vec::new();
        match input {
            Input::Registered(id) => {
                self.info.id = Some(id);
                self.registered = true;
                self.report_exits(&mut out);
                self.send_all(now, &mut out);
            }
            Input::Disconnected => self.registered = false,
            Input::Master(message) => self.master_message(*message, now, &mut out),
            Input::Leave => self.leave(now, &mut out),
            Input::Call {
                request,
                framework_id,
                executor_id,
                call,
            } => self.call(request, &framework_id, &executor_id, *call, now, &mut out),
            Input::StreamEnded(stream) => self.stream_ended(stream, now),
            Input::Started {
                container_id,
                process,
            } => self.started(&container_id, process, now, &mut out),
            Input::StartFailed {
                container_id,
                failure,
            } => self.start_failed(&container_id, failure, now, &mut out),
            Input::Ended {
                container_id,
                status,
            } => self.ended(&container_id, status, now, &mut out),
            Input::MemoryExceeded {
                container_id,
                used_mb,
            } => self.memory_exceeded(&container_id, used_mb, &mut out),
            Input::Tick => self.tick(now, &mut out),
        }
        out
    }

    fn master_message(&mut self, message: ToAgent, now: Moment, out: &mut Out) {
        match message {
            ToAgent::RunTask { framework, task } => self.run_task(framework, *task, now, out),
            ToAgent::KillTask {
                framework_id,
                task_id,
                kill_policy,
            } => self.kill_task(&framework_id, &task_id, kill_policy, now, out),
            ToAgent::ShutdownExecutor {
                framework_id,
                executor_id,
            } => self.shutdown_executor(&framework_id, &executor_id, now, out),
            ToAgent::ShutdownFramework { framework_id } => {
                self.shutdown_framework(&framework_id, now, out)
            }
            ToAgent::UpdateFramework { framework } => self.update_framework(framework, now, out),
            ToAgent::AcknowledgeUpdate {
                framework_id,
                task_id,
                uuid,
            } => self.acknowledge(&framework_id, &task_id, &uuid, now, out),
            ToAgent::FrameworkMessage {
                framework_id,
                executor_id,
                data,
            } => self.message(&framework_id, &executor_id, data, out),
            ToAgent::Drain { max_grace_period } => self.drain(max_grace_period, now, out),
            // The session handles these.
            ToAgent::Registered { .. }
            | ToAgent::Reregistered { .. }
            | ToAgent::Refused { .. }
            | ToAgent::Ping { .. } => {}
        }
    }

    /// Returns when the next [`Input::Tick`] is due.
    pub fn next_deadline(&self) -> Option<Moment> {
        self.timers.first().map(|(time, _)| *time)
    }

    /// Returns the description of the agent. It has an id once the agent has registered.
    pub fn info(&self) -> &AgentInfo {
        &self.info
    }

    /// Returns all frameworks, executors and tasks, to report them to the master.
    pub fn inventory(&self) -> Vec<Inventory> {
        self.frameworks
            .values()
            .filter(|framework| !framework.removing)
            .map(|framework| Inventory {
                framework: Arc::clone(&framework.record),
                executors: framework
                    .executors
                    .values()
                    .map(|executor| executor.run.clone())
                    .collect(),
                tasks: framework
                    .tasks
                    .values()
                    .map(|task| task.record.clone())
                    .collect(),
            })
            .collect()
    }

    /// Reports executors that ended while the master was unreachable. This includes those that are
    /// only known from updates of their tasks.
    fn report_exits(&mut self, out: &mut Out) {
        let mut exits = std::mem::take(&mut self.exits);
        for (framework_id, framework) in &self.frameworks {
            for task in framework.tasks.values().filter(|_| !framework.removing) {
                let executor_id = &task.record.executor_id;
                let reported = exits.iter().any(|exit| {
                    exit.framework_id == *framework_id && exit.executor_id == *executor_id
                });
                if !framework.executors.contains_key(executor_id) && !reported {
                    exits.push(ExecutorExit {
                        framework_id: framework_id.clone(),
                        executor_id: executor_id.clone(),
                        status: -1,
                        quiet: true,
                    });
                }
            }
        }
        out.extend(exits.into_iter().map(Output::ExecutorExited));
    }

    fn tick(&mut self, now: Moment, out: &mut Out) {
        while let Some((time, _)) = self.timers.first() {
            if *time > now {
                break;
            }
            let Some((_, timer)) = self.timers.pop_first() else {
                break;
            };
            match timer {
                Timer::Executor(framework, executor) => {
                    self.executor_deadline(&framework, &executor, now, out);
                }
                Timer::Update(framework, task) => self.send_again(&framework, &task, now, out),
            }
        }
    }

    /// Remembers whether a framework is PARTITION_AWARE, even if it has no executors here.
    fn remember_capabilities(&mut self, framework_id: &FrameworkId, info: &FrameworkInfo) {
        if info.can(&CapabilityType::PartitionAware) {
            self.aware.insert(framework_id.clone());
        } else {
            self.aware.remove(framework_id);
        }
    }

    /// A framework has changed, or its scheduler has reconnected. Repeats its unacknowledged
    /// updates at once, because they may have been lost.
    fn update_framework(&mut self, info: FrameworkInfo, now: Moment, out: &mut Out) {
        if let Some(id) = &info.id {
            self.remember_capabilities(&id.clone(), &info);
        }
        let Some(framework) = info.id.as_ref().and_then(|id| self.frameworks.get_mut(id)) else {
            return;
        };
        let record = Arc::new(FrameworkRecord {
            id: framework.record.id.clone(),
            info,
        });
        out.push(Output::SaveFramework(Arc::clone(&record)));
        framework.record = Arc::clone(&record);
        self.send_all_of(Some(&record.id), now, out);
    }

    /// Removes a framework without executors and tasks.
    fn remove_if_empty(&mut self, id: &FrameworkId, out: &mut Out) {
        let empty = self.frameworks.get(id).is_some_and(|framework| {
            framework.executors.is_empty() && (framework.tasks.is_empty() || framework.removing)
        });
        if empty {
            self.frameworks.remove(id);
            out.push(Output::RemoveFramework(id.clone()));
        }
        if self.lifecycle == Lifecycle::Leaving && self.containers.is_empty() {
            out.push(Output::Left);
        }
    }

    fn finish_recovery(&mut self, out: &mut Out) {
        if self.lifecycle != Lifecycle::Recovering {
            return;
        }
        let awaited = self
            .frameworks
            .values()
            .flat_map(|framework| framework.executors.values())
            .any(|executor| matches!(executor.phase, ExecutorPhase::Away { .. }));
        if !awaited {
            self.lifecycle = Lifecycle::Running;
            out.push(Output::Ready);
        }
    }

    /// Returns 16 bytes.
    fn uuid(&mut self) -> Data {
        Data::from((self.ids)().as_bytes().as_slice())
    }
}
