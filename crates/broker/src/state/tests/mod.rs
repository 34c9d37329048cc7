//! Tests of the state machine, by subject. The resource manager is played by the tests.

mod adoption;
mod agents;
mod async_steps;
mod backlogs;
mod displacement;
mod gangs;
mod launch_failures;
mod limits;
mod manager_queue;
mod placement;
mod ports;
mod properties;
mod reconciliation;
mod releases;
mod updates;
mod workers;

use std::sync::Arc;

use bytes::Bytes;
use meson_core::matching::{Agent, Shape};
use meson_core::resources::MilliCpus;
use meson_core::run::{FailureClass, LaunchKind, LaunchSpec};
use meson_core::units::{Bytes as Size, Duration};
use meson_protocol::task::TaskPayload;

use super::*;
use crate::fixtures::{resources, shape, task};
use crate::manager::{Capacity, CapacityKey, Command, Event, LaunchTask, TaskFailure, TaskReport};
use crate::messages::AttemptState;
use crate::stats::{ReleaseReason, Timing};

/// A broker with a session, and a clock.
struct World {
    broker: Broker,
    now: Timestamp,
    /// Launches and releases in this session.
    commands: u64,
}

fn key(agent: &str) -> CapacityKey {
    CapacityKey {
        role: "*".to_owned(),
        agent: agent.to_owned(),
    }
}

/// A payload that can be given to the tasks of a gang.
fn payload() -> Bytes {
    let payload = TaskPayload::of(task(1), LaunchKind::Argv(Vec::new()));
    payload.encode().unwrap().into()
}

impl Broker {
    /// Returns the confirmation of the placement that an attempt has now.
    pub(crate) fn confirmation(&self, task: TaskId) -> Input {
        let members = self.members(&task).into_iter();
        let agents = members.filter_map(|id| self.tasks.get(&id)?.seat());
        Input::Confirm {
            task,
            agents: agents.collect(),
            payload: payload(),
        }
    }

    /// Asserts what holds at any time, and returns whether a task is in the queue or tracked.
    pub(crate) fn assert_consistent(&mut self, task: &TaskId, now: Timestamp) -> bool {
        self.tasks.assert_indexed();
        assert!(self.starting <= self.tasks.len());
        self.explain(task, now).is_some() || self.tasks.contains_key(task)
    }
}

impl World {
    fn new() -> Self {
        Self::with(|_| {})
    }

    fn with(change: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = Settings::new("*");
        change(&mut settings);
        let mut world = Self {
            broker: Broker::new(settings),
            now: Timestamp(1_000_000),
            commands: 0,
        };
        world.start_session();
        world
    }

    fn start_session(&mut self) -> Vec<Output> {
        self.commands = 0;
        self.input(Input::SessionStarted {
            id: "f".to_owned(),
            exclusive: true,
        })
    }

    /// Returns the outputs of an input and the tick after it.
    fn input(&mut self, input: Input) -> Vec<Output> {
        let mut out = Vec::new();
        self.broker.handle(input, self.now, &mut out);
        self.broker.tick(self.now, &mut out);
        self.count(&out);
        out
    }

    fn event(&mut self, event: Event) -> Vec<Output> {
        self.input(Input::Event(event))
    }

    fn wait(&mut self, ms: u64) -> Vec<Output> {
        self.now = Timestamp(self.now.0 + ms);
        let mut out = Vec::new();
        self.broker.tick(self.now, &mut out);
        self.count(&out);
        out
    }

    fn count(&mut self, out: &[Output]) {
        let commands = commands(out).into_iter();
        let counted = commands.filter(|it| matches!(it, Command::Launch(_) | Command::Release(_)));
        self.commands += counted.count() as u64;
    }

    fn enqueue(&mut self, n: u32, cpus: u64) -> Vec<Output> {
        self.enqueue_shape(n, shape(cpus))
    }

    fn enqueue_shape(&mut self, n: u32, shape: Shape) -> Vec<Output> {
        self.input(Input::Enqueue {
            task: task(n),
            shape,
            owner: "ada".to_owned(),
            deadline: None,
        })
    }

    /// Returns free capacity of an agent, with 1 GiB of memory.
    fn capacity(&self, agent: &str, cpus: u64) -> Capacity {
        let host = format!("{agent}.example");
        Capacity {
            role: "*".to_owned(),
            agent: Arc::new(Agent::new(agent, host, "", "", BTreeMap::new())),
            free: resources(cpus, 1024),
            revocable: Resources::ZERO,
            ports: Vec::new(),
            warm: true,
            cpu_unit: MilliCpus(0),
            outage: None,
            observed: self.commands,
        }
    }

    fn report(&mut self, agent: &str, cpus: u64) -> Vec<Output> {
        let capacity = self.capacity(agent, cpus);
        self.event(Event::Capacity(capacity))
    }

    fn withdraw(&mut self, agent: &str) -> Vec<Output> {
        self.event(Event::CapacityGone(key(agent)))
    }

    fn confirm(&mut self, tasks: impl IntoIterator<Item = u32>) -> Vec<Output> {
        tasks
            .into_iter()
            .flat_map(|n| self.input(self.broker.confirmation(task(n))))
            .collect()
    }

    /// Sends an update of a task on agent `a`. Without `uuid`, it needs no acknowledgement.
    fn update(&mut self, n: u32, report: TaskReport, uuid: Option<&[u8]>) -> Vec<Output> {
        self.event(update(task(n), "a", report, uuid))
    }

    /// Asks to kill a task, without naming its agent.
    fn cancel(&mut self, n: u32) -> Vec<Output> {
        self.input(Input::Kill {
            task: task(n),
            agent: None,
        })
    }

    fn wanted(&mut self, task: TaskId, wanted: Option<bool>) -> Vec<Output> {
        self.input(Input::Wanted { task, wanted })
    }

    fn adopt(&mut self, task: TaskId) -> Vec<Output> {
        self.input(Input::Adopt {
            task,
            agent: "a".into(),
            claim: None,
        })
    }

    /// A task that runs on agent `a`, which has 4 CPUs.
    fn running(n: u32) -> Self {
        let mut world = Self::new();
        world.enqueue(n, 1);
        world.report("a", 4);
        world.confirm([n]);
        world.update(n, RUNNING, Some(b"1"));
        world
    }
}

const RUNNING: TaskReport = TaskReport::Running { url: None };
const FINISHED: TaskReport = TaskReport::Finished {
    result: Bytes::new(),
};

fn update(task: TaskId, agent: &str, report: TaskReport, uuid: Option<&[u8]>) -> Event {
    Event::Update(TaskUpdate {
        task,
        agent: Some(agent.into()),
        uuid: uuid.map(<[u8]>::to_vec),
        report,
        container: None,
    })
}

fn step_failure() -> TaskFailure {
    TaskFailure {
        class: FailureClass::Step,
        ..TaskFailure::infrastructure("exit code 1")
    }
}

fn commands(out: &[Output]) -> Vec<&Command> {
    let commands = out.iter().filter_map(|output| match output {
        Output::Command(command) => Some(command),
        _ => None,
    });
    commands.collect()
}

fn states(out: &[Output]) -> Vec<&AttemptState> {
    let states = out.iter().filter_map(|output| match output {
        Output::Signal(_, TaskSignal::State { state, .. }) => Some(state),
        _ => None,
    });
    states.collect()
}

fn placed(out: &[Output]) -> Vec<TaskId> {
    let placed = out.iter().filter_map(|output| match output {
        Output::Signal(task, TaskSignal::Placed { .. }) => Some(task.clone()),
        _ => None,
    });
    placed.collect()
}

fn launches(out: &[Output]) -> Vec<&LaunchTask> {
    let launches = commands(out)
        .into_iter()
        .filter_map(|command| match command {
            Command::Launch(launch) => Some(&launch.tasks),
            _ => None,
        });
    launches.flatten().collect()
}

fn launched(out: &[Output]) -> Vec<TaskId> {
    launches(out).iter().map(|it| it.task.clone()).collect()
}

/// Returns the agents of released capacity.
fn released(out: &[Output]) -> Vec<String> {
    let released = commands(out)
        .into_iter()
        .filter_map(|command| match command {
            Command::Release(keys) => Some(keys),
            _ => None,
        });
    released.flatten().map(|key| key.agent.clone()).collect()
}

fn failure(out: &[Output]) -> Option<FailureClass> {
    states(out).into_iter().find_map(|state| match state {
        AttemptState::Failed { class, .. } => Some(*class),
        _ => None,
    })
}

fn count(out: &[Output], is_wanted: impl Fn(&Command) -> bool) -> usize {
    let commands = commands(out).into_iter();
    commands.filter(|command| is_wanted(command)).count()
}

fn is_kill(command: &Command) -> bool {
    matches!(command, Command::Kill { .. })
}

fn is_acknowledge(command: &Command) -> bool {
    matches!(command, Command::Acknowledge { .. })
}

/// Whether demand has grown, so that released capacity is needed again.
fn is_grown_demand(command: &Command) -> bool {
    matches!(command, Command::Demand(demand) if demand.grown)
}
