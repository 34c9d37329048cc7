//! A Mesos cluster as one queue of events: the state machines of minimesos' master and agents, and of Meson's executor.
//! The processes are in [`steps`](super::steps).

mod puppets;
mod windows;
mod workers;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use meson_core::ids::TaskId;
use meson_executor::adapters::mesos::machine::{self, Action, Machine, SHORT};
use meson_executor::adapters::wire::Stamp;
use meson_executor::attempt::outcome::Outcome;
use meson_mesos::{
    executor::{self as api, Call, Update},
    scheduler::{self, Subscribe},
    types::{
        AgentInfo, ContainerId, ExecutorId, FrameworkId, MasterInfo, Resource,
        TaskId as MesosTaskId,
    },
};
use meson_protocol::{
    task::{Started, TaskPayload},
    worker::WorkerRequest,
};
use minimesos::{
    agent::{
        self, Timeouts, hello,
        state::{
            AgentState, Input, Output, Recovered, RequestId, Settings,
            records::{FrameworkRecord, ProcessId, RunRecord, TaskRecord},
        },
    },
    link::{FromAgent, ToAgent},
    master::{self, Config, Master, Moment as Time, Registry, Reply, StreamId},
};
use rand::{RngExt, rngs::StdRng};
use uuid::Uuid;

use super::steps::{Execution, Process};
use crate::combinations::source::DISK;
use meson_harness::history::{Effect, Moment};

/// Milliseconds between two processes of the cluster.
const DELAY: u64 = 1;
/// Milliseconds until an agent tries again to register.
const RETRY: u64 = 200;
/// Milliseconds after which an executor without tasks exits.
const IDLE: u64 = 10_000;
const CPUS: f64 = 4.0;

/// News for a scheduler.
pub(super) enum News {
    Event(Box<scheduler::Event>),
    Closed,
}

enum Event {
    ToMaster(Box<master::Input>),
    ToAgent(StreamId, Box<ToAgent>),
    Register(usize),
    Agent(usize, Box<Input>),
    /// An executor connects to its agent.
    Subscribe(usize, ContainerId),
    /// An executor sends a status update.
    Report(usize, ContainerId, Box<Update>),
    /// An executor receives an event.
    ToExecutor(usize, ContainerId, Box<api::Event>),
    Task(usize, ContainerId, Box<machine::Input>),
    Exit(usize, ContainerId),
    /// A worker repeats its request after this attempt.
    Ask(MesosTaskId, TaskId),
    /// A worker looks at its window.
    Window(MesosTaskId),
}

/// An agent, with the data that survive its process.
struct Agent {
    /// `None` while its process does not run.
    state: Option<AgentState>,
    info: AgentInfo,
    stream: Option<StreamId>,
    is_cut_off: bool,
    frameworks: BTreeMap<FrameworkId, FrameworkRecord>,
    runs: BTreeMap<ContainerId, RunRecord>,
    tasks: BTreeMap<(FrameworkId, MesosTaskId), TaskRecord>,
    containers: BTreeMap<ContainerId, Container>,
}

/// A running executor.
struct Container {
    framework: FrameworkId,
    executor: ExecutorId,
    machine: Machine,
    /// The request that opened its stream of events.
    stream: Option<RequestId>,
    /// Tasks with a process, and whether it has started its work.
    processes: BTreeMap<MesosTaskId, (Process, bool)>,
    workers: workers::Workers,
    idle_since: u64,
    is_ending: bool,
}

pub(super) struct Mesos {
    pub(super) now: u64,
    random: StdRng,
    queue: BTreeMap<(u64, u64), Event>,
    next: u64,
    master: Option<Master>,
    masters: u32,
    registry: Registry,
    agents: Vec<Agent>,
    schedulers: BTreeSet<StreamId>,
    news: Vec<(StreamId, News)>,
    requests: Vec<(TaskId, WorkerRequest)>,
    /// Starts and ends of the steps' processes, as in the traces of real ones.
    pub(super) effects: Vec<Effect>,
    /// All processes, in the order of their starts.
    pub(super) executions: Vec<Execution>,
    /// Milliseconds for which each task stays in `TASK_STAGING`, like a job in a queue.
    pub(super) holds_for: u64,
    /// The agent on which each executor exits at its start.
    pub(super) broken: Option<usize>,
}

impl Mesos {
    pub(super) fn new(now: u64, agents: usize, random: StdRng) -> Self {
        let mut mesos = Self {
            now,
            random,
            queue: BTreeMap::new(),
            next: 0,
            master: None,
            masters: 0,
            registry: Registry::default(),
            agents: Vec::new(),
            schedulers: BTreeSet::new(),
            news: Vec::new(),
            requests: Vec::new(),
            effects: Vec::new(),
            executions: Vec::new(),
            holds_for: 0,
            broken: None,
        };
        mesos.start_master();
        for _ in 0..agents {
            mesos.add_agent();
        }
        mesos
    }

    /// Starts an agent on a new machine.
    pub(super) fn add_agent(&mut self) {
        let number = self.agents.len();
        let mut resources = vec![
            Resource::scalar("cpus", CPUS),
            Resource::scalar("mem", 8_192.0),
        ];
        resources.extend((number == 0).then(|| Resource::scalar("disk", DISK.into())));
        self.agents.push(Agent {
            state: None,
            info: AgentInfo {
                hostname: format!("agent-{number}"),
                resources,
                ..AgentInfo::default()
            },
            stream: None,
            is_cut_off: false,
            frameworks: BTreeMap::new(),
            runs: BTreeMap::new(),
            tasks: BTreeMap::new(),
            containers: BTreeMap::new(),
        });
        self.start_agent(number);
    }

    /// Cuts an agent off from the master, or connects it again. Its tasks continue. The master notices only the missing
    /// answers.
    pub(super) fn cut_off(&mut self, number: usize, is_cut_off: bool) {
        self.agents[number].is_cut_off = is_cut_off;
        if is_cut_off {
            self.disconnect(number);
        }
    }

    fn time(&self) -> Time {
        Time(Duration::from_millis(self.now))
    }

    fn later(&mut self, ms: u64, event: Event) {
        self.next += 1;
        self.queue.insert((self.now + ms, self.next), event);
    }

    /// Starts a master with the registry of the previous one.
    pub(super) fn start_master(&mut self) {
        if self.master.is_some() {
            return;
        }
        self.masters += 1;
        let info = MasterInfo {
            id: format!("m{}", self.masters),
            ..MasterInfo::default()
        };
        let config = Config {
            agent_ping_timeout: Duration::from_secs(2),
            max_agent_ping_timeouts: 2,
            agent_reregister_timeout: Duration::from_secs(10),
            ..Config::new(info)
        };
        self.master = Some(Master::new(config, self.registry.clone(), self.time()));
    }

    /// Kills the master. All of its streams close.
    pub(super) fn kill_master(&mut self) {
        self.master = None;
        for stream in std::mem::take(&mut self.schedulers) {
            self.news.push((stream, News::Closed));
        }
        for number in 0..self.agents.len() {
            self.disconnect(number);
        }
    }

    fn disconnect(&mut self, number: usize) {
        if self.agents[number].stream.take().is_some() {
            self.agent(number, Input::Disconnected);
            self.later(RETRY, Event::Register(number));
        }
    }

    /// Starts an agent's process. It finds its executors again.
    pub(super) fn start_agent(&mut self, number: usize) {
        let now = self.time();
        let agent = &mut self.agents[number];
        if agent.state.is_some() {
            return;
        }
        let recovered = agent.frameworks.values().map(|framework| {
            let runs = agent.runs.values();
            let runs = runs.filter(|run| run.framework_id == framework.id);
            let alive = |run: &RunRecord| agent.containers.contains_key(&run.container_id);
            let tasks = agent.tasks.values();
            Recovered {
                framework: framework.clone(),
                runs: runs.map(|run| (run.clone(), alive(run))).collect(),
                tasks: tasks
                    .filter(|task| task.framework_id == framework.id)
                    .cloned()
                    .collect(),
            }
        });
        let recovered = recovered.collect();
        let settings = Settings {
            work_dir: PathBuf::from("/w"),
            timeouts: Timeouts::default(),
            limit_memory: false,
        };
        let mut seed = u128::from(self.next) << 64;
        let ids = Box::new(move || {
            seed += 1;
            Uuid::from_u128(seed)
        });
        let (state, outputs) =
            AgentState::recover(settings, agent.info.clone(), recovered, ids, now);
        agent.state = Some(state);
        let containers: Vec<_> = agent.containers.keys().cloned().collect();
        self.carry_out(number, outputs);
        for container in containers {
            self.later(10, Event::Subscribe(number, container));
        }
    }

    /// Kills an agent's process. With `machine`, everything that runs there ends too.
    pub(super) fn kill_agent(&mut self, number: usize, machine: bool) {
        let agent = &mut self.agents[number];
        agent.state = None;
        if machine {
            agent.containers.clear();
        }
        for container in agent.containers.values_mut() {
            container.stream = None;
        }
        if let Some(stream) = agent.stream.take() {
            let gone = master::Input::AgentGone { stream };
            self.later(DELAY, Event::ToMaster(Box::new(gone)));
        }
    }

    /// Kills an executor, with all of its processes.
    pub(super) fn kill_executor(&mut self, number: usize) {
        let containers = &self.agents[number].containers;
        if let Some(container) = containers.keys().next().cloned() {
            self.exit(number, &container, 9);
        }
    }

    pub(super) fn agents(&self) -> usize {
        self.agents.len()
    }

    /// Returns the agent with the most processes.
    pub(super) fn busiest(&self) -> usize {
        let processes = |number: &usize| -> usize {
            let containers = self.agents[*number].containers.values();
            containers.map(|it| it.processes.len()).sum()
        };
        (0..self.agents.len()).max_by_key(processes).unwrap_or(0)
    }

    /// Returns the tasks that are alive according to the agents, with their states.
    pub(super) fn tasks(&self) -> Vec<(String, String)> {
        let records = self.agents.iter().flat_map(|agent| agent.tasks.values());
        let alive = records.filter(|record| !record.state.is_terminal());
        alive
            .map(|record| (record.task_id.to_string(), record.state.to_string()))
            .collect()
    }

    /// Subscribes a scheduler.
    pub(super) fn subscribe(
        &mut self,
        stream: StreamId,
        framework_id: Option<FrameworkId>,
        subscribe: Subscribe,
    ) {
        if self.master.is_none() {
            self.news.push((stream, News::Closed));
            return;
        }
        self.schedulers.insert(stream.clone());
        self.master(master::Input::Subscribe {
            stream,
            framework_id,
            subscribe: Box::new(subscribe),
        });
    }

    /// Handles a call of a scheduler.
    pub(super) fn call(
        &mut self,
        framework_id: FrameworkId,
        stream: StreamId,
        call: scheduler::Call,
    ) -> Result<(), String> {
        let input = master::Input::Call {
            framework_id,
            stream: Some(stream),
            call: Box::new(call),
        };
        match self.master(input) {
            Some(Reply::Accepted | Reply::Ok) => Ok(()),
            Some(refused) => Err(format!("{refused:?}")),
            None => Err("no master".to_owned()),
        }
    }

    pub(super) fn close(&mut self, stream: StreamId) {
        if self.schedulers.remove(&stream) {
            self.master(master::Input::SchedulerGone { stream });
        }
    }

    pub(super) fn take_news(&mut self) -> Vec<(StreamId, News)> {
        std::mem::take(&mut self.news)
    }

    /// Returns when something happens next.
    pub(super) fn next(&self) -> u64 {
        let queued = self.queue.keys().next().map(|(at, _)| *at);
        let master = self.master.as_ref().map(Master::next_tick);
        let agents = self.agents.iter().filter_map(|agent| agent.state.as_ref());
        let agents = agents.filter_map(AgentState::next_deadline);
        let ticks = master.into_iter().chain(agents);
        let ticks =
            ticks.map(|at| u64::try_from(at.0.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX));
        queued.into_iter().chain(ticks).min().unwrap_or(u64::MAX)
    }

    /// Lets everything happen until this time.
    pub(super) fn advance(&mut self, until: u64) {
        loop {
            let next = self.next();
            if next > until {
                break;
            }
            self.now = next.max(self.now);
            if let Some(entry) = self.queue.first_entry()
                && entry.key().0 <= self.now
            {
                let event = entry.remove();
                self.happen(event);
                continue;
            }
            let now = self.time();
            let is_due = |at: Time| at <= now;
            if self
                .master
                .as_ref()
                .is_some_and(|it| is_due(it.next_tick()))
            {
                self.master(master::Input::Tick);
            }
            for number in 0..self.agents.len() {
                let state = self.agents[number].state.as_ref();
                if state
                    .and_then(AgentState::next_deadline)
                    .is_some_and(is_due)
                {
                    self.agent(number, Input::Tick);
                }
            }
        }
        self.now = until.max(self.now);
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::ToMaster(input) => {
                self.master(*input);
            }
            Event::ToAgent(stream, message) => self.tell_agent(&stream, *message),
            Event::Register(number) => self.register(number),
            Event::Agent(number, input) => self.agent(number, *input),
            Event::Subscribe(number, container) => self.connect(number, container),
            Event::Report(number, container, update) => {
                self.executor_call(number, &container, Call::Update(*update));
            }
            Event::ToExecutor(number, container, event) => {
                self.tell_executor(number, &container, *event);
            }
            Event::Task(number, container, input) => self.task(number, &container, *input),
            Event::Exit(number, container) => self.exit_if_idle(number, &container),
            Event::Window(task) => self.wake_window(&task),
            Event::Ask(task, after) => self.ask(&task, Some(after)),
        }
    }

    fn master(&mut self, input: master::Input) -> Option<Reply> {
        let now = self.time();
        let outputs = self.master.as_mut()?.handle(input, now);
        let mut reply = None;
        for output in outputs {
            match output {
                master::Output::Reply(answer) => reply = reply.or(Some(answer)),
                master::Output::SaveRegistry => {
                    self.registry = self.master.as_ref()?.registry();
                }
                master::Output::ToScheduler { stream, event } => {
                    self.news.push((stream, News::Event(event)));
                }
                master::Output::CloseScheduler { stream } => {
                    self.schedulers.remove(&stream);
                    self.news.push((stream, News::Closed));
                }
                master::Output::ToAgent { stream, message } => {
                    self.later(DELAY, Event::ToAgent(stream, message));
                }
                master::Output::CloseAgent { stream } => {
                    let owner = self
                        .agents
                        .iter()
                        .position(|it| it.stream.as_ref() == Some(&stream));
                    if let Some(number) = owner {
                        self.disconnect(number);
                    }
                }
            }
        }
        reply
    }

    /// Opens a stream from an agent to the master.
    fn register(&mut self, number: usize) {
        let agent = &self.agents[number];
        let Some(state) = agent.state.as_ref().filter(|_| agent.stream.is_none()) else {
            return;
        };
        if self.master.is_none() || agent.is_cut_off {
            self.later(RETRY, Event::Register(number));
            return;
        }
        let hello = Box::new(hello(state));
        self.next += 1;
        let stream = StreamId(format!("agent-{number}-{}", self.next));
        self.agents[number].stream = Some(stream.clone());
        self.later(
            DELAY,
            Event::ToMaster(Box::new(master::Input::AgentHello { stream, hello })),
        );
    }

    fn tell_agent(&mut self, stream: &StreamId, message: ToAgent) {
        let owner = self
            .agents
            .iter()
            .position(|it| it.stream.as_ref() == Some(stream));
        let Some(number) = owner else {
            return;
        };
        match message {
            ToAgent::Registered { agent_id, .. } | ToAgent::Reregistered { agent_id, .. } => {
                self.agents[number].info.id = Some(agent_id.clone());
                self.agent(number, Input::Registered(agent_id));
            }
            ToAgent::Ping { sequence } => self.tell_master(number, FromAgent::Pong { sequence }),
            // The machine was declared lost. It starts again as a new agent.
            ToAgent::Refused { .. } => {
                self.kill_agent(number, true);
                let agent = &mut self.agents[number];
                agent.info.id = None;
                agent.frameworks.clear();
                agent.runs.clear();
                agent.tasks.clear();
                self.start_agent(number);
            }
            message => {
                if let Some(input) = agent::input(message) {
                    self.agent(number, input);
                }
            }
        }
    }

    fn tell_master(&mut self, number: usize, call: FromAgent) {
        let agent = &self.agents[number];
        if let (Some(stream), Some(agent_id)) = (agent.stream.clone(), agent.info.id.clone()) {
            let call = master::Input::AgentCall {
                agent_id,
                stream,
                call: Box::new(call),
            };
            self.later(DELAY, Event::ToMaster(Box::new(call)));
        }
    }

    fn agent(&mut self, number: usize, input: Input) {
        let now = self.time();
        let state = self.agents[number].state.as_mut();
        if let Some(outputs) = state.map(|state| state.handle(input, now)) {
            self.carry_out(number, outputs);
        }
    }

    fn carry_out(&mut self, number: usize, outputs: Vec<Output>) {
        for output in outputs {
            if let Some(call) = agent::call(&output) {
                self.tell_master(number, call);
                continue;
            }
            let agent = &mut self.agents[number];
            match output {
                Output::Ready => self.later(DELAY, Event::Register(number)),
                Output::Event(stream, event) => {
                    let containers = agent.containers.iter();
                    let owner = containers
                        .filter(|(_, it)| it.stream == Some(stream))
                        .map(|(id, _)| id.clone());
                    if let Some(container) = owner.collect::<Vec<_>>().pop() {
                        self.later(DELAY, Event::ToExecutor(number, container, event));
                    }
                }
                Output::Start { run, .. } => self.start(number, run),
                Output::Destroy(container) => self.exit(number, &container, 9),
                Output::SaveFramework(record) => {
                    agent
                        .frameworks
                        .insert(record.id.clone(), (*record).clone());
                }
                Output::SaveRun(run) => {
                    agent.runs.insert(run.container_id.clone(), run);
                }
                Output::SaveTask(task) => {
                    let key = (task.framework_id.clone(), task.task_id.clone());
                    agent.tasks.insert(key, task);
                }
                Output::RemoveFramework(id) => {
                    agent.frameworks.remove(&id);
                    agent.runs.retain(|_, run| run.framework_id != id);
                    agent.tasks.retain(|_, task| task.framework_id != id);
                }
                Output::RemoveRun(_, container) => {
                    agent.runs.remove(&container);
                }
                Output::RemoveTask(framework, task) => {
                    agent.tasks.remove(&(framework, task));
                }
                // Executors here need no answers, and streams to them end with their agent.
                _ => {}
            }
        }
    }

    /// Starts an executor.
    fn start(&mut self, number: usize, run: RunRecord) {
        let container = Container {
            framework: run.framework_id,
            executor: run.executor_id,
            machine: Machine::default(),
            stream: None,
            processes: BTreeMap::new(),
            workers: BTreeMap::new(),
            idle_since: self.now,
            is_ending: false,
        };
        let id = run.container_id;
        self.agents[number].containers.insert(id.clone(), container);
        let process = ProcessId {
            pid: 1,
            start_ticks: self.next,
        };
        let container_id = id.clone();
        let started = Input::Started {
            container_id,
            process,
        };
        let wait = self.random.random_range(5..50);
        self.later(wait, Event::Agent(number, Box::new(started)));
        self.later(wait + 5, Event::Subscribe(number, id.clone()));
        self.later(IDLE, Event::Exit(number, id));
    }

    /// Connects an executor with its agent.
    fn connect(&mut self, number: usize, id: ContainerId) {
        if self.broken == Some(number) {
            return self.exit(number, &id, 127 << 8);
        }
        let agent = &mut self.agents[number];
        if let (Some(container), true) = (agent.containers.get_mut(&id), agent.state.is_some()) {
            self.next += 1;
            container.stream = Some(RequestId(self.next));
            let call = Call::Subscribe(container.machine.subscription());
            self.executor_call(number, &id, call);
        }
    }

    fn executor_call(&mut self, number: usize, id: &ContainerId, call: Call) {
        let agent = &self.agents[number];
        let Some(container) = agent.containers.get(id) else {
            return;
        };
        let request = match (&call, container.stream) {
            (Call::Subscribe(_), Some(stream)) => stream,
            // The next subscription repeats the update.
            (_, None) => return,
            _ => RequestId(u64::MAX),
        };
        let input = Input::Call {
            request,
            framework_id: container.framework.clone(),
            executor_id: container.executor.clone(),
            call: Box::new(call),
        };
        self.agent(number, input);
    }

    fn tell_executor(&mut self, number: usize, id: &ContainerId, event: api::Event) {
        match event {
            api::Event::Subscribed(_) => self.task(number, id, machine::Input::KillingState(true)),
            api::Event::Launch(launch) => {
                self.task(number, id, machine::Input::Launch(Box::new(launch.task)));
            }
            api::Event::LaunchGroup(group) => {
                for task in group.task_group.tasks {
                    self.task(number, id, machine::Input::Launch(Box::new(task)));
                }
            }
            api::Event::Kill(kill) => self.task(number, id, machine::Input::Kill(kill)),
            api::Event::Acknowledged(known) => {
                let (task, uuid) = (known.task_id, known.uuid);
                self.task(number, id, machine::Input::Acknowledged { task, uuid });
            }
            api::Event::Shutdown => {
                let grace = Duration::from_secs(1);
                self.task(number, id, machine::Input::Shutdown { grace });
                if let Some(container) = self.agents[number].containers.get_mut(id) {
                    container.is_ending = true;
                }
                self.later(1_500, Event::Exit(number, id.clone()));
            }
            _ => {}
        }
    }

    /// Passes an input to an executor, or to one of its workers.
    fn task(&mut self, number: usize, id: &ContainerId, mut input: machine::Input) {
        let now = self.now;
        let Some(container) = self.agents[number].containers.get_mut(id) else {
            return;
        };
        match &mut input {
            machine::Input::Started { task, .. } => {
                let Some((process, has_started)) = container.processes.get_mut(task) else {
                    return;
                };
                *has_started = true;
                self.effects.extend(process.effect(Moment::Start, now));
            }
            machine::Input::Ended { task, outcome } => {
                let Some((process, has_started)) = container.processes.remove(task) else {
                    return;
                };
                container.idle_since = now;
                let succeeded =
                    matches!(outcome, Outcome::Completed(result) if result.failure.is_none());
                if succeeded && has_started {
                    self.effects.extend(process.effect(Moment::End, now));
                }
                if container.stays(task, outcome, now) {
                    return self.ask(task, None);
                }
            }
            _ => {}
        }
        self.decide(number, id, input);
    }

    /// Passes an input to the state machine of an executor, and carries out its actions.
    fn decide(&mut self, number: usize, id: &ContainerId, input: machine::Input) {
        let now = self.now;
        let Some(container) = self.agents[number].containers.get_mut(id) else {
            return;
        };
        let mut uuid = self.next;
        let mut stamp = || {
            uuid += 1;
            Stamp {
                uuid: (u128::from(now) << 64 | u128::from(uuid)).to_be_bytes(),
                seconds: now as f64 / 1_000.0,
            }
        };
        let actions = container.machine.decide(input, &mut stamp);
        self.next = uuid;
        for action in actions {
            match action {
                Action::Run { task, payload } => self.run(number, id, task, &payload),
                Action::Stop { task, .. } => {
                    self.stop_worker(&task);
                    let wait = self.random.random_range(0..300);
                    let outcome = Outcome::Killed(Box::default());
                    let ended = machine::Input::Ended { task, outcome };
                    self.later(wait, Event::Task(number, id.clone(), Box::new(ended)));
                }
                Action::Send(update) => {
                    self.later(DELAY, Event::Report(number, id.clone(), update));
                }
            }
        }
    }

    /// Starts the process of a task.
    fn run(&mut self, number: usize, id: &ContainerId, task: MesosTaskId, payload: &TaskPayload) {
        let mut process = Process::of(payload);
        process.result.entered_at =
            meson_protocol::token::ClusterSecret::entered_at(payload.token.expose());
        let outcome = Outcome::Completed(Box::new(process.result.clone()));
        // A warm process needs no start.
        let longest = if payload.spec.options.warm { 2 } else { 30 };
        let (wait, ms) = (self.random.random_range(1..longest), process.ms);
        if let Some(container) = self.agents[number].containers.get_mut(id) {
            container.start_attempt(&task, payload, self.now);
            container.processes.insert(task.clone(), (process, false));
        }
        self.record(payload);
        let lasts = machine::Input::Lasts(task.clone());
        let short = u64::try_from(SHORT.as_millis()).unwrap_or_default();
        let started = machine::Input::Started {
            task: task.clone(),
            started: Started::default(),
        };
        let ended = machine::Input::Ended { task, outcome };
        for (after, input) in [(short, lasts), (wait, started), (wait + ms, ended)] {
            self.later(
                self.holds_for + after,
                Event::Task(number, id.clone(), Box::new(input)),
            );
        }
    }

    fn record(&mut self, payload: &TaskPayload) {
        let spec = payload.spec.clone();
        let containers = self.agents.iter().flat_map(|it| it.containers.values());
        let processes = containers.flat_map(|it| it.processes.values());
        let tasks = processes.map(|(process, _)| &process.task);
        let concurrent = tasks.filter(|task| task.step == spec.task.step);
        let concurrent = concurrent.cloned().collect();
        self.executions.push(Execution {
            spec,
            token: payload.token.clone(),
            concurrent,
        });
    }

    fn exit_if_idle(&mut self, number: usize, id: &ContainerId) {
        let now = self.now;
        let Some(container) = self.agents[number].containers.get(id) else {
            return;
        };
        let unsent = container.machine.subscription();
        let is_idle = container.processes.is_empty()
            && container.workers.is_empty()
            && unsent.unacknowledged_updates.is_empty();
        if container.is_ending || (is_idle && container.idle_since + IDLE <= now) {
            self.exit(number, id, 0);
        } else {
            self.later(1_000, Event::Exit(number, id.clone()));
        }
    }

    fn exit(&mut self, number: usize, id: &ContainerId, status: i32) {
        if self.agents[number].containers.remove(id).is_some() {
            let ended = Input::Ended {
                container_id: id.clone(),
                status: Some(status),
            };
            self.later(DELAY, Event::Agent(number, Box::new(ended)));
        }
    }
}
