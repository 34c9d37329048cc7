//! The main loop: passes all events to the state machine and executes its outputs in order.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use meson_mesos::recordio;
use meson_mesos::types::{ExecutorId, ExecutorInfo};
use tokio::sync::{mpsc, oneshot};
use tracing::{debug, error, info, warn};

use super::AgentError;
use super::container::Containers;
use super::http::Incoming;
use super::sandboxes;
use super::session::FromMaster;
use super::state::records::{AgentRecord, TaskRecord};
use super::state::{AgentState, Answer, Input, Inventory, Output, RequestId};
use super::store::{Store, StoreError};
use crate::clock::Clock;
use crate::link::{FromAgent, Hello, RunningExecutor, RunningTask, ToAgent};

/// The limit for sending the last calls to the master.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Requests of the process that runs the agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Control {
    /// End now. Executors keep running.
    Stop,
    /// Shut down the executors and leave the cluster, then end.
    Leave,
}

pub(crate) struct Runner {
    pub(crate) state: AgentState,
    pub(crate) clock: Clock,
    pub(crate) store: Store,
    pub(crate) containers: Containers,
    pub(crate) inputs: mpsc::Receiver<Input>,
    pub(crate) calls: mpsc::Receiver<Incoming>,
    pub(crate) master: mpsc::Receiver<FromMaster>,
    pub(crate) control: mpsc::Receiver<Control>,
    pub(crate) work_dir: PathBuf,
    pub(crate) unregisters_last: bool,
    pub(crate) connections: Connections,
}

/// Open connections.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    /// `None` while the agent is not registered.
    to_master: Option<mpsc::Sender<FromAgent>>,
    /// Whether the agent has recovered.
    ready: bool,
    /// All executors have ended, and the agent's data can be deleted.
    left: bool,
    /// The session that waits until the agent has recovered.
    hello: Option<oneshot::Sender<Hello>>,
    /// Calls of executors without a response.
    answers: HashMap<RequestId, (oneshot::Sender<Answer>, Option<mpsc::Sender<Bytes>>)>,
    /// Event streams of executors.
    streams: HashMap<RequestId, mpsc::Sender<Bytes>>,
    /// Streams that failed while sending. The state machine does not know this yet.
    broken: Vec<RequestId>,
    /// The reason why the master rejected the agent.
    rejection: Option<String>,
}

impl Runner {
    /// Executes the outputs of the recovery, then runs until the agent ends.
    pub(crate) async fn run(mut self, first: Vec<Output>) -> Result<(), AgentError> {
        self.execute(first)?;
        let mut sweeps = tokio::time::interval(sandboxes::INTERVAL);
        loop {
            while let Some(stream) = self.connections.broken.pop() {
                self.handle(Input::StreamEnded(stream))?;
            }
            if self.connections.left {
                return self.finish_leaving().await;
            }
            let due = self.state.next_deadline();
            let wake = async {
                match due {
                    Some(time) => tokio::time::sleep_until(self.clock.instant(time)).await,
                    None => std::future::pending().await,
                }
            };
            let input = tokio::select! {
                control = self.control.recv() => match control {
                    Some(Control::Leave) => Some(Input::Leave),
                    Some(Control::Stop) | None => return Ok(()),
                },
                Some(call) = self.calls.recv() => Some(self.incoming(call)),
                Some(input) = self.inputs.recv() => Some(input),
                Some(event) = self.master.recv() => self.handle_master_event(event)?,
                () = wake => Some(Input::Tick),
                _ = sweeps.tick() => {
                    self.sweep();
                    None
                }
            };
            if let Some(input) = input {
                self.handle(input)?;
            }
        }
    }

    fn handle(&mut self, input: Input) -> Result<(), AgentError> {
        if let Input::Ended { container_id, .. } | Input::StartFailed { container_id, .. } = &input
        {
            self.containers.forget(container_id);
        }
        if let Input::Started {
            container_id,
            process,
        } = &input
        {
            self.containers.started(container_id, *process);
        }
        let out = self.state.handle(input, self.clock.now());
        self.execute(out)
    }

    fn incoming(&mut self, call: Incoming) -> Input {
        self.connections
            .answers
            .insert(call.request, (call.answer, call.events));
        Input::Call {
            request: call.request,
            framework_id: call.framework_id,
            executor_id: call.executor_id,
            call: Box::new(call.call),
        }
    }

    fn handle_master_event(&mut self, event: FromMaster) -> Result<Option<Input>, AgentError> {
        Ok(match event {
            FromMaster::Hello(ask) => {
                self.connections.hello = Some(ask);
                self.send_hello();
                None
            }
            FromMaster::Registered(agent_id, sender) => {
                let known = self.state.info().id.as_ref();
                if known != Some(&agent_id) {
                    let mut info = self.state.info().clone();
                    info.id = Some(agent_id.clone());
                    self.store.set_agent(&AgentRecord { info })?;
                }
                self.connections.to_master = Some(sender);
                Some(Input::Registered(agent_id))
            }
            FromMaster::Disconnected => {
                self.connections.to_master = None;
                Some(Input::Disconnected)
            }
            FromMaster::Rejected(message) => {
                error!(reason = message, "the master rejected this agent");
                self.connections.rejection = Some(message);
                Some(Input::Leave)
            }
            FromMaster::Message(message) => input(*message),
        })
    }

    fn send_hello(&mut self) {
        // The master would offer the resources of a leaving agent again, and lose the tasks on them.
        if self.connections.ready
            && !self.state.is_leaving()
            && let Some(ask) = self.connections.hello.take()
        {
            let _ = ask.send(hello(&self.state));
        }
    }

    fn execute(&mut self, outputs: Vec<Output>) -> Result<(), AgentError> {
        for output in outputs {
            if let Some(call) = call(&output) {
                if !(self.unregisters_last && self.state.is_leaving()) {
                    self.send_to_master(call);
                }
                continue;
            }
            match output {
                Output::Ready => {
                    self.connections.ready = true;
                    self.send_hello();
                }
                Output::Left => {
                    if self.unregisters_last {
                        self.send_to_master(FromAgent::Unregister);
                    }
                    self.connections.left = true;
                }
                Output::Start { framework, run } => {
                    let agent_id = self.state.info().id.as_ref();
                    let agent_id = agent_id.map(ToString::to_string).unwrap_or_default();
                    self.containers.start(framework, run, agent_id);
                }
                Output::LimitMemory(container_id, megabytes) => {
                    self.containers.limit_memory(&container_id, megabytes);
                }
                Output::Destroy(container_id) => self.containers.destroy(&container_id),
                Output::Answer(request, answer) => self.answer(request, answer),
                Output::Event(stream, event) => match recordio::encode_json(&event) {
                    Ok(record) => self.send_event(stream, record),
                    Err(error) => error!(%error, "cannot encode an event"),
                },
                Output::Close(stream) => {
                    self.connections.streams.remove(&stream);
                }
                record => self.record(record)?,
            }
        }
        Ok(())
    }

    /// Saves or deletes records. The agent ends if this fails, because it could not keep its state
    /// across a restart.
    fn record(&self, output: Output) -> Result<(), StoreError> {
        let store = &self.store;
        match &output {
            Output::SaveFramework(framework) => {
                store.set_framework(framework.id.as_str(), framework)
            }
            Output::SaveRun(run) => {
                store.set_run(run.framework_id.as_str(), run.container_id.as_str(), run)
            }
            Output::SaveTask(task) => {
                store.set_task(task.framework_id.as_str(), task.task_id.as_str(), task)
            }
            Output::RemoveFramework(id) => store.remove_framework(id.as_str()),
            Output::RemoveRun(id, container) => store.remove_run(id.as_str(), container.as_str()),
            Output::RemoveTask(id, task) => store.remove_task(id.as_str(), task.as_str()),
            _ => Ok(()),
        }
    }

    fn send_to_master(&mut self, call: FromAgent) {
        if let FromAgent::ExecutorTerminated {
            executor_id,
            status,
            ..
        } = &call
        {
            info!(executor = %executor_id, status, "executor ended");
        }
        let Some(sender) = &self.connections.to_master else {
            return;
        };
        // Messages may be lost. An executor that sends too many must not block other calls.
        let is_message = matches!(call, FromAgent::ExecutorMessage { .. });
        if is_message && sender.capacity() < sender.max_capacity() / 2 {
            debug!("dropped a message of an executor: the queue to the master is half full");
            return;
        }
        if let Err(error) = sender.try_send(call) {
            // The session notices the dropped sender and reconnects. Then all important calls are
            // repeated.
            warn!(%error, "the queue of calls to the master is full; reconnecting");
            self.connections.to_master = None;
        }
    }

    fn answer(&mut self, request: RequestId, answer: Answer) {
        let Some((sender, events)) = self.connections.answers.remove(&request) else {
            return;
        };
        if answer == Answer::Streaming
            && let Some(events) = events
        {
            self.connections.streams.insert(request, events);
        }
        if sender.send(answer).is_err() && self.connections.streams.remove(&request).is_some() {
            // The executor closed the connection before it got the response.
            self.connections.broken.push(request);
        }
    }

    fn send_event(&mut self, stream: RequestId, record: Bytes) {
        if let Some(sender) = self.connections.streams.get(&stream)
            && let Err(error) = sender.try_send(record)
        {
            debug!(%error, "closed the event stream of an executor");
            self.connections.streams.remove(&stream);
            self.connections.broken.push(stream);
        }
    }

    /// Deletes old sandboxes in the background.
    fn sweep(&self) {
        let live: BTreeSet<PathBuf> = self
            .state
            .inventory()
            .into_iter()
            .flat_map(|inventory| inventory.executors)
            .map(|run| run.directory)
            .collect();
        let before = UNIX_EPOCH + self.clock.now().0.saturating_sub(sandboxes::GC_DELAY);
        let work_dir = self.work_dir.clone();
        tokio::task::spawn_blocking(move || {
            let removed = sandboxes::sweep(&work_dir, &live, before);
            if removed > 0 {
                info!(removed, "deleted old sandboxes");
            }
        });
    }

    /// Sends the last calls and deletes the agent's data, after all executors have ended.
    async fn finish_leaving(mut self) -> Result<(), AgentError> {
        if let Some(sender) = self.connections.to_master.take() {
            // The session closes the channel after it has sent the waiting calls.
            let capacity = sender.max_capacity();
            let all_sent = async {
                while sender.capacity() < capacity {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                // The last call leaves the queue before it is sent.
                tokio::time::sleep(Duration::from_millis(50)).await;
            };
            let _ = tokio::time::timeout(LEAVE_TIMEOUT, all_sent).await;
        }
        self.store.clear()?;
        info!("agent left the cluster");
        match self.connections.rejection {
            Some(message) => Err(AgentError::Refused { message }),
            None => Ok(()),
        }
    }
}

/// Converts an output of the state machine into a call to the master. `None`: the output is not for the master.
pub fn call(output: &Output) -> Option<FromAgent> {
    Some(match output {
        Output::Update(update) => FromAgent::StatusUpdate {
            framework_id: update.framework_id.clone(),
            status: Box::new((*update.status).clone()),
            latest_state: update.latest_state.clone(),
        },
        Output::MessageToScheduler {
            framework_id,
            executor_id,
            data,
        } => FromAgent::ExecutorMessage {
            framework_id: framework_id.clone(),
            executor_id: executor_id.clone(),
            data: data.clone(),
        },
        Output::ExecutorExited(exit) => FromAgent::ExecutorTerminated {
            framework_id: exit.framework_id.clone(),
            executor_id: exit.executor_id.clone(),
            status: exit.status,
            quiet: exit.quiet,
        },
        Output::Unregister => FromAgent::Unregister,
        _ => return None,
    })
}

/// Converts a message of the master into an input of the state machine.
pub fn input(message: ToAgent) -> Option<Input> {
    match message {
        // The session handles these.
        ToAgent::Registered { .. }
        | ToAgent::Reregistered { .. }
        | ToAgent::Refused { .. }
        | ToAgent::Ping { .. } => None,
        message => Some(Input::Master(Box::new(message))),
    }
}

/// Describes the agent and its tasks for the master.
pub fn hello(state: &AgentState) -> Hello {
    let mut hello = Hello {
        agent: state.info().clone(),
        ..Hello::default()
    };
    for Inventory {
        framework,
        executors,
        tasks,
    } in state.inventory()
    {
        hello.frameworks.push(framework.info.clone());
        let mut running: BTreeMap<ExecutorId, RunningExecutor> = executors
            .into_iter()
            .map(|run| {
                let executor = RunningExecutor {
                    framework_id: framework.id.clone(),
                    executor: (*run.info).clone(),
                    tasks: Vec::new(),
                };
                (run.executor_id, executor)
            })
            .collect();
        for record in tasks {
            let TaskRecord {
                info: Some(info), ..
            } = &record
            else {
                continue;
            };
            // The executor has ended, but updates of its tasks remain.
            let gone = || RunningExecutor {
                framework_id: framework.id.clone(),
                executor: info.executor.clone().unwrap_or_else(|| ExecutorInfo {
                    executor_id: record.executor_id.clone(),
                    framework_id: Some(framework.id.clone()),
                    ..ExecutorInfo::default()
                }),
                tasks: Vec::new(),
            };
            running
                .entry(record.executor_id.clone())
                .or_insert_with(gone)
                .tasks
                .push(RunningTask {
                    task: (**info).clone(),
                    state: record.state.clone(),
                    latest: record.latest.as_deref().cloned(),
                });
        }
        hello.executors.extend(running.into_values());
    }
    hello
}
