//! Property tests with random sequences of events: only one update per task is sent at a time,
//! every task ends after its executor has, and the same inputs give the same outputs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use meson_mesos::executor::{Call, Subscribe, Update};
use meson_mesos::types::{
    AgentId, CommandInfo, Data, ExecutorInfo, Resource, StatusSource, TaskInfo, TaskState,
    TaskStatus,
};
use proptest::prelude::*;

use super::records::{ProcessId, RunRecord, TaskRecord};
use super::tests::{from_master, ids};
use super::*;

/// An event. Small numbers identify tasks and executors.
#[derive(Debug, Clone)]
enum Step {
    Run { task: u8, executor: u8 },
    Kill { task: u8 },
    Started { executor: u8 },
    Subscribe { executor: u8 },
    Report { task: u8, executor: u8, state: u8 },
    Acknowledge { task: u8 },
    StreamEnds { executor: u8 },
    Dies { executor: u8 },
    UsesMemory { executor: u8, megabytes: u8 },
    Shutdown { executor: u8 },
    MasterGoes,
    MasterComes,
    Wait { seconds: u16 },
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    let (task, executor) = (0..4u8, 0..2u8);
    prop_oneof![
        4 => (task.clone(), executor.clone()).prop_map(|(task, executor)| Step::Run { task, executor }),
        1 => task.clone().prop_map(|task| Step::Kill { task }),
        3 => executor.clone().prop_map(|executor| Step::Started { executor }),
        4 => executor.clone().prop_map(|executor| Step::Subscribe { executor }),
        6 => (task.clone(), executor.clone(), 0..3u8)
            .prop_map(|(task, executor, state)| Step::Report { task, executor, state }),
        6 => task.prop_map(|task| Step::Acknowledge { task }),
        1 => executor.clone().prop_map(|executor| Step::StreamEnds { executor }),
        1 => executor.clone().prop_map(|executor| Step::Dies { executor }),
        1 => (executor.clone(), 0..255u8)
            .prop_map(|(executor, megabytes)| Step::UsesMemory { executor, megabytes }),
        1 => executor.prop_map(|executor| Step::Shutdown { executor }),
        1 => Just(Step::MasterGoes),
        2 => Just(Step::MasterComes),
        2 => (0..700u16).prop_map(|seconds| Step::Wait { seconds }),
        1 => Just(Step::Crash),
    ]
}

/// An agent with a simulated master, executors and disk.
struct Simulation {
    state: AgentState,
    now: Moment,
    requests: u64,
    uuids: u128,
    connected: bool,
    /// Only a recovered agent registers with the master.
    ready: bool,
    log: Vec<String>,
    /// The saved records.
    framework: Option<FrameworkRecord>,
    runs: BTreeMap<ContainerId, RunRecord>,
    tasks: BTreeMap<TaskId, TaskRecord>,
    /// Live containers, and whether the agent is killing them.
    alive: BTreeMap<ContainerId, bool>,
    streams: BTreeMap<ExecutorId, RequestId>,
    /// The sent update of each task that the scheduler has not acknowledged.
    unacknowledged: BTreeMap<TaskId, Data>,
    /// Launched tasks without a reported end.
    open: BTreeSet<TaskId>,
}

fn settings() -> Settings {
    Settings {
        work_dir: PathBuf::from("/w"),
        timeouts: Timeouts::default(),
        limit_memory: true,
    }
}

fn framework_id() -> FrameworkId {
    FrameworkId::new("F")
}

fn executor_id(executor: u8) -> ExecutorId {
    ExecutorId::new(format!("e{executor}"))
}

impl Simulation {
    fn new() -> Self {
        let now = Moment(Duration::from_secs(1000));
        let ids = ids(1 << 64);
        let (state, out) =
            AgentState::recover(settings(), AgentInfo::default(), Vec::new(), ids, now);
        let mut simulation = Self {
            state,
            now,
            requests: 0,
            uuids: 0,
            connected: false,
            ready: false,
            log: Vec::new(),
            framework: None,
            runs: BTreeMap::new(),
            tasks: BTreeMap::new(),
            alive: BTreeMap::new(),
            streams: BTreeMap::new(),
            unacknowledged: BTreeMap::new(),
            open: BTreeSet::new(),
        };
        simulation.execute(out);
        simulation.input(Input::Registered(AgentId::new("S")));
        simulation
    }

    fn input(&mut self, input: Input) {
        match input {
            Input::Registered(_) => {
                self.connected = true;
                // After a reconnect, all pending updates can be sent again.
                self.unacknowledged.clear();
            }
            Input::Disconnected => self.connected = false,
            _ => {}
        }
        let out = self.state.handle(input, self.now);
        self.execute(out);
    }

    fn execute(&mut self, out: Vec<Output>) {
        for output in out {
            self.log.push(format!("{output:?}"));
            match output {
                Output::SaveFramework(record) => self.framework = Some((*record).clone()),
                Output::RemoveFramework(_) => {
                    self.framework = None;
                    self.runs.clear();
                    self.tasks.clear();
                }
                Output::SaveRun(run) => {
                    self.runs.insert(run.container_id.clone(), run);
                }
                Output::RemoveRun(_, id) => {
                    self.runs.remove(&id);
                }
                Output::SaveTask(task) => {
                    self.tasks.insert(task.task_id.clone(), task);
                }
                Output::RemoveTask(_, id) => {
                    self.tasks.remove(&id);
                }
                Output::Start { run, .. } => {
                    assert!(
                        self.runs.contains_key(&run.container_id),
                        "the executor was started before its record was saved"
                    );
                    self.alive.insert(run.container_id, false);
                }
                Output::Destroy(id) => {
                    self.alive.insert(id, true);
                }
                Output::Update(update) => {
                    assert!(self.connected, "sent an update without a connection");
                    let task_id = update.status.task_id.clone();
                    let uuid = update.status.uuid.clone().expect("an update has a uuid");
                    let Some(record) = self.tasks.get(&task_id) else {
                        // The response to a kill of an unknown task.
                        assert!(update.status.source == Some(StatusSource::Agent));
                        continue;
                    };
                    assert_eq!(
                        record
                            .pending
                            .front()
                            .and_then(|status| status.uuid.clone()),
                        Some(uuid.clone()),
                        "the sent update is not the oldest saved one"
                    );
                    if let Some(before) = self.unacknowledged.insert(task_id, uuid.clone()) {
                        assert_eq!(
                            before, uuid,
                            "sent an update before the acknowledgement of the previous one"
                        );
                    }
                    if update.status.state.is_terminal() {
                        self.open.remove(&update.status.task_id);
                    }
                }
                Output::Ready => self.ready = true,
                Output::Answer(..)
                | Output::Event(..)
                | Output::Close(_)
                | Output::MessageToScheduler { .. }
                | Output::LimitMemory(..)
                | Output::ExecutorExited(_) => {}
                Output::Unregister | Output::Left => panic!("the agent left the cluster"),
            }
        }
    }

    fn container(&self, executor: u8) -> Option<ContainerId> {
        let id = executor_id(executor);
        self.runs
            .values()
            .find(|run| run.executor_id == id && self.alive.contains_key(&run.container_id))
            .map(|run| run.container_id.clone())
    }

    fn call(&mut self, executor: u8, call: Call) {
        self.requests += 1;
        let request = RequestId(self.requests);
        if matches!(call, Call::Subscribe(_)) {
            self.streams.insert(executor_id(executor), request);
        }
        self.input(Input::Call {
            request,
            framework_id: framework_id(),
            executor_id: executor_id(executor),
            call: Box::new(call),
        });
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Run { task, executor } => {
                let task_id = TaskId::new(format!("t{task}"));
                if !self.connected
                    || self.open.contains(&task_id)
                    || self.tasks.contains_key(&task_id)
                {
                    return;
                }
                self.open.insert(task_id.clone());
                self.input(from_master(ToAgent::RunTask {
                    framework: FrameworkInfo {
                        id: Some(framework_id()),
                        checkpoint: Some(true),
                        ..FrameworkInfo::default()
                    },
                    task: Box::new(TaskInfo {
                        task_id,
                        resources: vec![Resource::scalar("mem", 64.0)],
                        executor: Some(ExecutorInfo {
                            executor_id: executor_id(executor),
                            command: Some(CommandInfo::shell("x")),
                            ..ExecutorInfo::default()
                        }),
                        ..TaskInfo::default()
                    }),
                }));
            }
            Step::Kill { task } if self.connected => self.input(from_master(ToAgent::KillTask {
                framework_id: framework_id(),
                task_id: TaskId::new(format!("t{task}")),
                kill_policy: None,
            })),
            Step::Started { executor } => {
                if let Some(container_id) = self.container(executor) {
                    let process = ProcessId {
                        pid: 1,
                        start_ticks: 1,
                    };
                    self.input(Input::Started {
                        container_id,
                        process,
                    });
                }
            }
            Step::Subscribe { executor } if self.container(executor).is_some() => {
                self.call(executor, Call::Subscribe(Subscribe::default()));
            }
            Step::Report {
                task,
                executor,
                state,
            } if self.container(executor).is_some() => {
                self.uuids += 1;
                let states = [TaskState::Starting, TaskState::Running, TaskState::Finished];
                let status = TaskStatus {
                    uuid: Some(Data::from(
                        Uuid::from_u128(self.uuids).as_bytes().as_slice(),
                    )),
                    ..TaskStatus::new(
                        TaskId::new(format!("t{task}")),
                        states[usize::from(state)].clone(),
                    )
                };
                self.call(executor, Call::Update(Update { status }));
            }
            Step::Acknowledge { task } if self.connected => {
                let task_id = TaskId::new(format!("t{task}"));
                if let Some(uuid) = self.unacknowledged.remove(&task_id) {
                    self.input(from_master(ToAgent::AcknowledgeUpdate {
                        framework_id: framework_id(),
                        task_id,
                        uuid,
                    }));
                }
            }
            Step::StreamEnds { executor } => {
                if let Some(stream) = self.streams.remove(&executor_id(executor)) {
                    self.input(Input::StreamEnded(stream));
                }
            }
            Step::Dies { executor } => {
                if let Some(container_id) = self.container(executor) {
                    self.dies(container_id);
                }
            }
            Step::UsesMemory {
                executor,
                megabytes,
            } => {
                if let Some(container_id) = self.container(executor) {
                    self.input(Input::MemoryExceeded {
                        container_id,
                        used_mb: megabytes.into(),
                    });
                }
            }
            Step::Shutdown { executor } => self.input(from_master(ToAgent::ShutdownExecutor {
                framework_id: framework_id(),
                executor_id: executor_id(executor),
            })),
            Step::MasterGoes => self.input(Input::Disconnected),
            Step::MasterComes if self.ready => self.input(Input::Registered(AgentId::new("S"))),
            Step::Wait { seconds } => self.wait(Duration::from_secs(seconds.into())),
            Step::Crash => self.crash(),
            _ => {}
        }
    }

    fn dies(&mut self, container_id: ContainerId) {
        self.alive.remove(&container_id);
        self.input(Input::Ended {
            container_id,
            status: Some(9),
        });
    }

    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(next) = self.state.next_deadline().filter(|next| *next <= end) {
            self.now = self.now.max(next);
            self.input(Input::Tick);
        }
        self.now = end;
        self.end_killed();
    }

    /// Ends the containers that the agent is killing.
    fn end_killed(&mut self) {
        let destroyed: Vec<ContainerId> = self
            .alive
            .iter()
            .filter(|(_, destroy)| **destroy)
            .map(|(id, _)| id.clone())
            .collect();
        for id in destroyed {
            self.dies(id);
        }
    }

    fn crash(&mut self) {
        let recovered = self
            .framework
            .iter()
            .map(|framework| Recovered {
                framework: framework.clone(),
                runs: self
                    .runs
                    .values()
                    .map(|run| (run.clone(), self.alive.contains_key(&run.container_id)))
                    .collect(),
                tasks: self.tasks.values().cloned().collect(),
            })
            .collect();
        self.connected = false;
        self.ready = false;
        self.streams.clear();
        // The restarted agent does not know which containers were being killed.
        self.alive.values_mut().for_each(|destroy| *destroy = false);
        let info = AgentInfo {
            id: Some(AgentId::new("S")),
            ..AgentInfo::default()
        };
        self.uuids += 1 << 32;
        let ids = ids(self.uuids << 64);
        let (state, out) = AgentState::recover(settings(), info, recovered, ids, self.now);
        self.state = state;
        self.execute(out);
    }

    /// Ends all executors and acknowledges all updates.
    fn settle(&mut self) {
        self.wait(Duration::from_secs(3));
        let containers: Vec<ContainerId> = self.alive.keys().cloned().collect();
        for id in containers {
            self.dies(id);
        }
        self.input(Input::Registered(AgentId::new("S")));
        for _ in 0..10_000 {
            let Some((task_id, uuid)) = self.unacknowledged.pop_first() else {
                break;
            };
            self.input(from_master(ToAgent::AcknowledgeUpdate {
                framework_id: framework_id(),
                task_id,
                uuid,
            }));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn every_task_ends_and_no_record_remains(steps in prop::collection::vec(step(), 0..60)) {
        let mut simulation = Simulation::new();
        for step in &steps {
            simulation.step(step);
        }
        simulation.settle();
        prop_assert!(simulation.open.is_empty(), "tasks without end: {:?}", simulation.open);
        prop_assert!(simulation.tasks.is_empty(), "remaining records: {:?}", simulation.tasks.keys());
        prop_assert!(simulation.runs.is_empty());
        prop_assert!(simulation.framework.is_none());
        prop_assert_eq!(simulation.state.inventory(), vec![]);
    }

    #[test]
    fn the_same_inputs_give_the_same_outputs(steps in prop::collection::vec(step(), 0..40)) {
        let run = || {
            let mut simulation = Simulation::new();
            for step in &steps {
                simulation.step(step);
            }
            simulation.log
        };
        prop_assert_eq!(run(), run());
    }
}
