//! Attempts, their broker and a Mesos cluster in one queue of events: only state machines, without a runtime. So one
//! seed takes milliseconds.
//!
//! ```text
//!  commits ◄── StepState ◄── messages ──► Broker ◄──► Translator ◄── calls, events ──► Mesos
//! ```
//!
//! All messages have random delays. Calls to the master get lost, or their answers do. Calls and status updates arrive
//! twice. Brokers and step actors are killed, and continue from the committed state. With odd seeds, tasks become workers.
//! Some of those seeds (13, 215, 417, …) also have loops of short steps, which fill the windows of the workers.
//! With half of the seeds, urgent steps displace preemptible ones.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use meson_broker::{
    Settings,
    manager::Event as ManagerEvent,
    mesos::{Reaction, Scheduler},
    state::{Input, Output},
};
use meson_core::{
    expression::{Piece, ResolvedText},
    ids::{Attempt, Instance, IterPath, NodeId, TaskId},
    matching::{Gang, Shape},
    resources::{MilliCpus, Resources},
    run::{Allocation, Input as RunInput, LaunchKind, Outcome, Seat, TaskPlacement},
    units::{Bytes, Duration, Timestamp},
};
use meson_engine::step::{Action, Event as StepEvent, StepState};
use meson_mesos::{
    scheduler::{Call, Decline, Event as MesosEvent, Subscribe},
    types::FrameworkId,
};
use meson_protocol::{
    task::{TaskPayload, WorkerTerms},
    worker::{WorkerAnswer, WorkerRequest},
};
use minimesos::master::StreamId;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    Report, Timeline,
    mesos::{Mesos, News},
    pool::{framework, offer_options},
    world::EPOCH,
};

const AGENTS: usize = 3;
const ITERATIONS: u32 = 200;
/// A seed with loops takes seconds, not milliseconds.
const LOOPS_EVERY: u64 = 202;
/// Milliseconds until the end of the last fault.
const FAULTS: u64 = 90_000;
/// Milliseconds that all attempts have to end after that. Reconciliation waits up to 15 minutes.
const RECOVERY: u64 = 3_600_000;

enum Event {
    /// A new step.
    Request,
    Loop,
    /// A message from a step actor to this life of the broker.
    ToBroker(u32, Box<Input>),
    ToStep(TaskId, Box<StepEvent>),
    /// The report of this life of a step actor is committed.
    Committed(TaskId, u64, Box<RunInput>),
    /// A call of a session, or the loss of the call.
    Call(StreamId, Box<Call>, bool),
    News(StreamId, Option<Box<MesosEvent>>),
    /// The session ends without a word from the master.
    Broken(StreamId),
    /// The request of a worker, and the answer to its request after an attempt.
    Work(TaskId, WorkerRequest),
    ToWorker(TaskId, TaskId, WorkerAnswer),
    /// The broker stops holding this request.
    Wait(TaskId, WorkerRequest),
    StartBroker,
    Fault,
    Heal(Heal),
}

enum Heal {
    Master,
    Agent(usize),
}

/// An attempt, as far as it is committed, with its actor.
struct Committed {
    seats: Vec<TaskPlacement>,
    /// The agents of all its placements, by rank.
    agents: BTreeSet<(u32, Seat)>,
    tasks: u32,
    cpus: u64,
    outcome: Option<Outcome>,
    actor: Option<Actor>,
}

impl Committed {
    fn resources(&self) -> Resources {
        Resources {
            cpus: MilliCpus(self.cpus * 1_000),
            mem: Bytes::from_mib(64),
            ..Resources::ZERO
        }
    }
}

struct Actor {
    life: u64,
    state: StepState,
    /// When the last report is committed, and when the last message arrives at the broker. Later ones follow.
    reported: u64,
    sent: u64,
}

/// A broker with its session.
struct Leader {
    life: u32,
    scheduler: Scheduler,
    stream: Option<StreamId>,
    /// When the last call arrives at the master, and when the last signal at a step actor.
    called: u64,
    told: u64,
    /// Workers that wait for an answer, with their requests.
    workers: BTreeMap<TaskId, WorkerRequest>,
}

struct Simulation {
    now: u64,
    random: StdRng,
    queue: BTreeMap<(u64, u64), Event>,
    next: u64,
    mesos: Mesos,
    leader: Option<Leader>,
    lives: u32,
    framework: Option<FrameworkId>,
    attempts: BTreeMap<TaskId, Committed>,
    /// The updates that report an end.
    ends: BTreeSet<Vec<u8>>,
    has_workers: bool,
    has_priorities: bool,
    has_loops: bool,
    /// How often an attempt was passed to a window, and how often one was returned.
    in_windows: usize,
    returned: usize,
    requested: u32,
    faults_until: u64,
    problem: Option<String>,
    timeline: Timeline,
}

/// Runs a simulation.
pub(super) fn run(seed: u64) -> Report {
    let mut simulation = Simulation::new(seed);
    let ended = simulation.run().and_then(|()| simulation.check());
    let ms = simulation.now - EPOCH;
    let all = simulation.attempts.values();
    let in_workers = all.filter(|it| it.seats.iter().any(|seat| seat.agent.worker.is_some()));
    let (all, in_workers) = (simulation.attempts.len(), in_workers.count());
    let outcomes = simulation.attempts.values().map(|it| &it.outcome);
    let displaced = outcomes
        .filter(|it| matches!(it, Some(Outcome::Failed(it)) if it.is_displacement()))
        .count();
    let (in_windows, returned) = (simulation.in_windows, simulation.returned);
    let done = format!(
        "{all} attempts, {in_workers} in workers, {in_windows} in windows, {returned} returned, {displaced} displaced"
    );
    Report::new(seed, ms, simulation.timeline, 0, ended.map(|()| done))
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mesos = Mesos::new(EPOCH, AGENTS, StdRng::seed_from_u64(random.random()));
        let mut simulation = Self {
            now: EPOCH,
            random,
            queue: BTreeMap::new(),
            next: 0,
            mesos,
            leader: None,
            lives: 0,
            framework: None,
            attempts: BTreeMap::new(),
            ends: BTreeSet::new(),
            has_workers: seed % 2 == 1,
            has_priorities: seed % 4 >= 2,
            has_loops: seed % LOOPS_EVERY == 13,
            in_windows: 0,
            returned: 0,
            requested: 0,
            faults_until: EPOCH + FAULTS,
            problem: None,
            timeline: Timeline::default(),
        };
        simulation.later(0, Event::StartBroker);
        simulation.later(1, Event::Request);
        simulation.later(3_000, Event::Fault);
        simulation
    }

    fn at(&mut self, time: u64, event: Event) {
        self.next += 1;
        self.queue.insert((time, self.next), event);
    }

    fn later(&mut self, ms: u64, event: Event) {
        self.at(self.now + ms, event);
    }

    fn delay(&mut self) -> u64 {
        // A late signal delays all later ones, and loops have many.
        let one_in = if self.has_loops { 500 } else { 20 };
        match self.random.random_range(0..one_in) {
            0 => self.random.random_range(0..500),
            _ => self.random.random_range(1..5),
        }
    }

    /// Returns whether a fault hits a message, and notes it. Each kind hits one of 200 messages.
    fn hits(&mut self, name: &str, message: &str) -> bool {
        let hits = self.now < self.faults_until && self.random.random_ratio(1, 200);
        if hits {
            self.timeline.fault(self.now - EPOCH, name, message);
        }
        hits
    }

    fn run(&mut self) -> Result<()> {
        let limit = self.faults_until + RECOVERY;
        while !self.is_over() {
            let queued = self.queue.keys().next().map_or(u64::MAX, |(at, _)| *at);
            let leader = self.leader.as_ref();
            let tick = leader.and_then(|it| it.scheduler.next_tick());
            // Everything that is due now was done, so the next tick is at least a millisecond later.
            let tick = tick.map_or(u64::MAX, |at| at.0.max(self.now + 1));
            let mesos = self.mesos.next();
            self.now = queued.min(tick).min(mesos).max(self.now);
            if self.now >= limit {
                bail!("not all attempts have ended:\n{}", self.left());
            }
            self.mesos.advance(self.now);
            for (stream, news) in self.mesos.take_news() {
                let event = match news {
                    News::Event(event) => Some(event),
                    News::Closed => None,
                };
                if let Some(MesosEvent::Update(update)) = event.as_deref()
                    && self.hits("update doubled", update.status.task_id.as_str())
                {
                    let delay = self.random.random_range(1..2_000);
                    self.later(delay, Event::News(stream.clone(), event.clone()));
                }
                self.later(1, Event::News(stream, event));
            }
            for (worker, request) in self.mesos.take_requests() {
                if !self.hits("request lost", &worker.to_string()) {
                    let delay = self.delay();
                    self.later(delay, Event::Work(worker, request));
                }
            }
            if queued <= self.now {
                if let Some((_, event)) = self.queue.pop_first() {
                    self.happen(event);
                }
            } else if tick <= self.now {
                self.react(Scheduler::tick);
            }
            if let Some(problem) = self.problem.take() {
                bail!(problem);
            }
        }
        Ok(())
    }

    fn is_over(&self) -> bool {
        let ended = |it: &Committed| it.outcome.is_some() && it.actor.is_none();
        self.now > self.faults_until
            && self.attempts.values().all(ended)
            && self.mesos.tasks().is_empty()
    }

    /// Describes everything that has not ended.
    fn left(&mut self) -> String {
        let mut left = Vec::new();
        for (task, attempt) in &self.attempts {
            if let Some(actor) = &attempt.actor {
                left.push(format!(
                    "{task}: {} tasks with {} cpus, {:?}",
                    attempt.tasks, attempt.cpus, actor.state
                ));
            }
            let leader = self.leader.as_mut();
            let waiting =
                leader.and_then(|it| it.scheduler.broker.explain(task, Timestamp(self.now)));
            left.extend(waiting.map(|waiting| format!("{task} waits: {waiting:?}")));
        }
        let tasks = self.mesos.tasks().into_iter();
        left.extend(tasks.map(|(task, state)| format!("{task} is {state}")));
        left.join("\n")
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Loop => self.request_loop(),
            Event::Request => self.request(),
            Event::ToBroker(life, input) => {
                if self.leader.as_ref().is_some_and(|it| it.life == life) {
                    self.react(|scheduler, now| scheduler.input(*input, now));
                }
            }
            Event::ToStep(task, event) => self.step(&task, *event),
            Event::Committed(task, life, input) => self.committed(&task, life, *input),
            Event::Call(stream, call, is_answered) => self.call(stream, *call, is_answered),
            Event::News(stream, event) => self.news(&stream, event),
            Event::Broken(stream) => {
                self.mesos.close(stream.clone());
                self.news(&stream, None);
            }
            Event::Work(worker, request) => self.work(worker, request),
            Event::ToWorker(worker, succeeded, answer) => {
                self.mesos.answer(&worker, &succeeded, answer);
            }
            Event::Wait(worker, request) => {
                if self.leader.as_ref().and_then(|it| it.workers.get(&worker)) == Some(&request) {
                    self.answer_worker(worker, WorkerAnswer::Wait);
                }
            }
            Event::StartBroker => self.start_broker(),
            Event::Fault => self.fault(),
            Event::Heal(Heal::Master) => self.mesos.start_master(),
            Event::Heal(Heal::Agent(agent)) => self.mesos.start_agent(agent),
        }
    }

    /// Passes the request of a worker to the broker.
    fn work(&mut self, worker: TaskId, request: WorkerRequest) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        leader.workers.insert(worker.clone(), request.clone());
        let wait = match request.window {
            Some(_) => Event::Wait(worker.clone(), request.clone()),
            None => Event::ToWorker(
                worker.clone(),
                request.succeeded.clone(),
                WorkerAnswer::Wait,
            ),
        };
        self.later(2_000, wait);
        let input = Input::Work { worker, request };
        self.react(|scheduler, now| scheduler.input(input, now));
    }

    /// Passes an answer to a worker, and checks that everything it says was committed.
    fn answer_worker(&mut self, worker: TaskId, answer: WorkerAnswer) {
        let leader = self.leader.as_mut();
        let Some(request) = leader.and_then(|it| it.workers.remove(&worker)) else {
            return;
        };
        let last = request.succeeded;
        let is_over = |task: &TaskId| {
            self.attempts
                .get(task)
                .is_some_and(|it| it.outcome.is_some())
        };
        let has_ended = is_over(&last);
        let is_placed = |payload: &[u8]| {
            let next = TaskPayload::decode(payload).ok();
            let next = next.and_then(|it| self.attempts.get(&it.spec.task));
            let mut seats = next.into_iter().flat_map(|it| &it.agents);
            seats.any(|(_, seat)| seat.worker.as_deref() == Some(&worker))
        };
        let is_right = match &answer {
            WorkerAnswer::Run(payload) => has_ended && is_placed(payload),
            WorkerAnswer::Window(answer) => {
                self.in_windows += answer.attempts.len();
                let mut successes = request.window.iter().flat_map(|it| &it.successes);
                has_ended
                    && answer.attempts.iter().all(|(_, it)| is_placed(it))
                    && successes
                        .all(|it| !answer.committed.contains(&it.ticket) || is_over(&it.task))
            }
            WorkerAnswer::Leave { is_committed } => has_ended || !is_committed,
            WorkerAnswer::Wait => true,
        };
        if !is_right {
            self.problem = Some(format!("{worker} gets an answer before its commit"));
        }
        if !self.hits("answer to a worker lost", &worker.to_string()) {
            let delay = self.delay();
            self.later(delay, Event::ToWorker(worker, last, answer));
        }
    }

    /// Begins a new step with one or several tasks.
    fn request(&mut self) {
        self.requested += 1;
        let tasks = if self.random.random_ratio(1, 8) { 2 } else { 1 };
        let cpus = self.random.random_range(1..=3);
        self.attempt(self.first_attempt(IterPath::default()), tasks, cpus);
        if self.now < self.faults_until - 20_000 {
            // Workers need successors.
            let most = if self.has_workers && !self.has_loops {
                1_000
            } else {
                3_000
            };
            let pause = self.random.random_range(0..most);
            self.later(pause, Event::Request);
        }
    }

    /// Begins a loop of short steps.
    fn request_loop(&mut self) {
        self.requested += 1;
        for index in 0..ITERATIONS {
            self.attempt(self.first_attempt(IterPath::default().child(index)), 1, 1);
        }
    }

    fn first_attempt(&self, path: IterPath) -> TaskId {
        TaskId {
            run: format!("run-{}", self.requested)
                .parse()
                .unwrap_or_else(|_| unreachable!("valid")),
            step: "step".to_owned(),
            path,
            attempt: Attempt(1),
            rank: 0,
        }
    }

    fn attempt(&mut self, task: TaskId, tasks: u32, cpus: u64) {
        let committed = Committed {
            seats: Vec::new(),
            agents: BTreeSet::new(),
            tasks,
            cpus,
            outcome: None,
            actor: None,
        };
        self.attempts.insert(task.clone(), committed);
        self.start_actor(&task);
    }

    /// Starts the actor of an attempt from the committed state.
    /// Returns -1 for a preemptible step, or else 0 or 1.
    fn priority(&self, task: &TaskId) -> i32 {
        let step = task.run.as_str().trim_start_matches("run-").parse::<i32>();
        step.map_or(0, |step| step % 3 - 1) * i32::from(self.has_priorities)
    }

    fn start_actor(&mut self, task: &TaskId) {
        let Some(attempt) = self.attempts.get_mut(task) else {
            return;
        };
        let instance = Instance {
            node: NodeId(1),
            path: IterPath::default(),
        };
        let seats = attempt.seats.clone();
        let pool = "default".to_owned();
        self.next += 1;
        attempt.actor = Some(Actor {
            life: self.next,
            state: StepState::new(task.clone(), instance, pool, attempt.tasks, seats),
            reported: 0,
            sent: 0,
        });
        if self.leader.is_some() {
            self.later(
                1,
                Event::ToStep(task.clone(), Box::new(StepEvent::BrokerAvailable)),
            );
        }
    }

    fn step(&mut self, task: &TaskId, event: StepEvent) {
        let Some(attempt) = self.attempts.get_mut(task) else {
            return;
        };
        let Some(actor) = &mut attempt.actor else {
            return;
        };
        for action in actor.state.on(event) {
            self.carry_out(task, action);
        }
    }

    fn carry_out(&mut self, task: &TaskId, action: Action) {
        let input = match action {
            // The run does not describe an attempt that has ended.
            Action::Enqueue
                if self
                    .attempts
                    .get(task)
                    .is_some_and(|it| it.outcome.is_some()) =>
            {
                return self.carry_out(task, Action::Stop);
            }
            Action::Enqueue => {
                let Some(attempt) = self.attempts.get(task) else {
                    return;
                };
                let gang = Gang {
                    tasks: attempt.tasks,
                    ..Gang::default()
                };
                Input::Enqueue {
                    task: task.clone(),
                    shape: Shape {
                        resources: attempt.resources(),
                        in_worker: self.has_workers && gang.is_single(),
                        gang,
                        preemptible: self.priority(task) < 0,
                        priority: self.priority(task),
                        ..Shape::default()
                    },
                    owner: "ada".into(),
                    deadline: None,
                }
            }
            Action::Adopt { rank, agent } => Input::Adopt {
                task: task.member(rank),
                agent,
                claim: self.attempts.get(task).map(|attempt| {
                    Box::new(Allocation {
                        preemptible: self.priority(task) < 0,
                        priority: self.priority(task),
                        resources: attempt.resources(),
                        owner: "ada".into(),
                        lasts: None,
                        deadline: None,
                        started_at: None,
                    })
                }),
            },
            Action::Confirm { agents } => Input::Confirm {
                task: task.clone(),
                agents,
                payload: self.payload(task).into(),
            },
            Action::Kill { rank, agent } => Input::Kill {
                task: task.member(rank),
                agent,
            },
            Action::Acknowledge { rank, agent, uuid } => Input::Acknowledge {
                task: task.member(rank),
                agent,
                uuid,
            },
            Action::Report(input) => {
                let (now, delay) = (self.now, self.delay());
                if let Some(actor) = self.actor(task) {
                    let at = actor.reported.max(now + delay);
                    actor.reported = at;
                    let life = actor.life;
                    self.at(at, Event::Committed(task.clone(), life, Box::new(input)));
                }
                return;
            }
            Action::StartLaunchTimer => return self.timer(task, 30_000, StepEvent::LaunchTimeout),
            Action::StartResultTimer { rank } => {
                return self.timer(task, 180_000, StepEvent::ResultTimeout { rank });
            }
            Action::StartKillTimer => return self.timer(task, 10_000, StepEvent::KillTimeout),
            Action::Stop => {
                if let Some(attempt) = self.attempts.get_mut(task) {
                    attempt.actor = None;
                }
                return;
            }
            Action::Move { .. } | Action::Progress { .. } | Action::Usage(_) => return,
        };
        let delay = self.delay();
        let Some(life) = self.leader.as_ref().map(|leader| leader.life) else {
            return;
        };
        let now = self.now;
        if let Some(actor) = self.actor(task) {
            actor.sent = actor.sent.max(now + delay);
            let at = actor.sent;
            self.at(at, Event::ToBroker(life, Box::new(input)));
        }
    }

    fn actor(&mut self, task: &TaskId) -> Option<&mut Actor> {
        self.attempts.get_mut(task)?.actor.as_mut()
    }

    /// Timers are never stopped here, so some fire too early.
    fn timer(&mut self, task: &TaskId, ms: u64, event: StepEvent) {
        self.later(ms, Event::ToStep(task.clone(), Box::new(event)));
    }

    fn payload(&mut self, task: &TaskId) -> Vec<u8> {
        let is_iteration = !task.path.0.is_empty();
        let seconds = match self.random.random_range(0..10) {
            0 if is_iteration && self.random.random_ratio(1, 8) => 1.0,
            _ if is_iteration => 0.0,
            0 => 20.0,
            1..4 => 2.0,
            _ => 0.01,
        };
        let text = ResolvedText(vec![Piece::Text(format!("sleep {seconds}"))]);
        let mut payload = TaskPayload::of(task.clone(), LaunchKind::Shell(text));
        payload.spec.options.warm = is_iteration;
        payload.spec.outputs = vec!["by".to_owned()];
        let is_single = self.attempts.get(task).is_some_and(|it| it.tasks == 1);
        payload.worker = (self.has_workers && is_single).then(|| WorkerTerms {
            pool: "default".to_owned(),
            life: Duration::from_secs(40),
            // The others behave like executors of release 0.3.
            allows_window: self.has_loops && self.random.random_ratio(7, 8),
        });
        payload.encode().unwrap_or_default()
    }

    /// Applies a committed report, and tells the actor.
    fn committed(&mut self, task: &TaskId, life: u64, input: RunInput) {
        let Some(attempt) = self.attempts.get_mut(task) else {
            return;
        };
        // The run rejects the report, because the attempt has ended.
        if attempt.outcome.is_some() {
            return self.answer(task, life);
        }
        let mut next = None;
        match input {
            RunInput::Launching {
                agent, host, mates, ..
            } => {
                attempt.seats = vec![TaskPlacement { agent, host }];
                attempt.seats.extend(mates);
                let agents = attempt.seats.iter().map(|seat| seat.agent.clone());
                attempt.agents.extend((0..).zip(agents));
            }
            RunInput::Returned { .. } => {
                attempt.seats.clear();
                attempt.agents.clear();
                self.returned += 1;
            }
            RunInput::Ended { outcome, .. } => {
                if !matches!(outcome, Outcome::Succeeded { .. }) {
                    next = Some((attempt.tasks, attempt.cpus));
                }
                if let (Outcome::Succeeded { outputs }, 1) = (&outcome, attempt.tasks)
                    && outputs.get("by").and_then(|by| by.as_str()) != Some(&task.to_string())
                {
                    self.problem = Some(format!("{task} has the outputs {outputs:?}"));
                }
                attempt.outcome = Some(outcome);
            }
            _ => {}
        }
        self.answer(task, life);
        if let Some((tasks, cpus)) = next {
            let mut next = task.clone();
            next.attempt.0 += 1;
            self.attempt(next, tasks, cpus);
        }
    }

    /// Tells a step actor that its oldest report was committed.
    fn answer(&mut self, task: &TaskId, life: u64) {
        if self.actor(task).is_some_and(|actor| actor.life == life) {
            self.step(task, StepEvent::Committed);
        }
    }

    fn start_broker(&mut self) {
        if self.leader.is_none() {
            self.lives += 1;
            self.leader = Some(Leader {
                life: self.lives,
                scheduler: Scheduler::new(Settings::new("*"), offer_options()),
                stream: None,
                called: 0,
                told: 0,
                workers: BTreeMap::new(),
            });
            let tasks: Vec<TaskId> = self.attempts.keys().cloned().collect();
            for task in tasks {
                self.later(1, Event::ToStep(task, Box::new(StepEvent::BrokerAvailable)));
            }
        }
        self.subscribe();
    }

    /// Opens a session with the master.
    fn subscribe(&mut self) {
        self.next += 1;
        let stream = StreamId(format!("broker-{}", self.next));
        if let Some(leader) = self.leader.as_mut().filter(|it| it.stream.is_none()) {
            leader.stream = Some(stream.clone());
            let subscribe = Subscribe {
                framework_info: framework(self.framework.clone()),
                ..Subscribe::default()
            };
            self.mesos
                .subscribe(stream, self.framework.clone(), subscribe);
        }
    }

    fn news(&mut self, stream: &StreamId, event: Option<Box<MesosEvent>>) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        if leader.stream.as_ref() != Some(stream) {
            return;
        }
        match event.map(|event| *event) {
            Some(MesosEvent::Subscribed(subscribed)) => {
                let id = subscribed.framework_id;
                self.framework = Some(id.clone());
                self.react(|scheduler, now| scheduler.start_session(id, now));
            }
            Some(MesosEvent::Error(_)) | None => {
                leader.stream = None;
                self.react(|scheduler, now| scheduler.input(Input::SessionEnded, now));
                self.later(200, Event::StartBroker);
            }
            Some(event) => {
                if let MesosEvent::Update(update) = &event
                    && update.status.state.is_terminal()
                {
                    let uuid = update.status.uuid.iter();
                    self.ends.extend(uuid.map(|uuid| uuid.0.to_vec()));
                }
                self.react(|scheduler, now| scheduler.event(event, now));
            }
        }
    }

    /// Lets the scheduler do something, and carries out its reaction.
    fn react(&mut self, act: impl FnOnce(&mut Scheduler, Timestamp) -> Reaction) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        let Reaction { outputs, calls } = act(&mut leader.scheduler, Timestamp(self.now));
        let (mut signals, mut questions, mut answers) = (Vec::new(), Vec::new(), Vec::new());
        for output in outputs {
            match output {
                Output::Signal(task, signal) => signals.push((task, signal)),
                Output::CheckWanted(task) => questions.push(task),
                Output::Worker(worker, answer) => answers.push((worker, answer)),
                _ => {}
            }
        }
        let (life, stream) = (leader.life, leader.stream.clone());
        for (worker, answer) in answers {
            self.answer_worker(worker, answer);
        }
        for task in questions {
            let wanted = self.attempts.get(&task.first());
            let wanted = Some(wanted.is_some_and(|it| it.outcome.is_none()));
            let answer = Input::Wanted { task, wanted };
            let delay = self.delay();
            self.later(delay, Event::ToBroker(life, Box::new(answer)));
        }
        for (task, signal) in signals {
            let attempt = task.first();
            if self.actor(&attempt).is_none() {
                let unobserved = Input::Unobserved(task);
                self.later(1, Event::ToBroker(life, Box::new(unobserved)));
                continue;
            }
            let delay = self.delay();
            let Some(leader) = &mut self.leader else {
                return;
            };
            leader.told = leader.told.max(self.now + delay);
            let at = leader.told;
            let signal = signal.into_signal(task, "default");
            self.at(
                at,
                Event::ToStep(attempt, Box::new(StepEvent::Signal(signal))),
            );
        }
        let Some(stream) = stream else {
            return;
        };
        for call in calls {
            let delay = self.delay();
            let Some(leader) = &mut self.leader else {
                return;
            };
            leader.called = leader.called.max(self.now + delay);
            let at = leader.called;
            self.send(at, &stream, call);
        }
    }

    /// Sends a call that arrives at this time, unless a fault hits it.
    fn send(&mut self, at: u64, stream: &StreamId, call: Call) {
        let name = &call.type_name().to_owned();
        let arrival =
            |is_answered| Event::Call(stream.clone(), Box::new(call.clone()), is_answered);
        if self.hits("call lost", name) {
            self.uncertain(at, stream, call);
        } else if self.hits("answer lost", name) {
            self.at(at, arrival(false));
            self.uncertain(at, stream, call);
        } else {
            self.at(at, arrival(true));
            // A session never repeats a call that launches tasks.
            if !matches!(call, Call::Accept(_)) && self.hits("call doubled", name) {
                self.at(at, arrival(true));
            }
        }
    }

    /// Reacts as a session does after a failed answer to offers: declines them, and reports that a launch is uncertain.
    fn uncertain(&mut self, at: u64, stream: &StreamId, call: Call) {
        let (offer_ids, operations) = match call {
            Call::Accept(accept) => (accept.offer_ids, accept.operations),
            Call::Decline(decline) => (decline.offer_ids, Vec::new()),
            _ => return,
        };
        let filters = None;
        let decline = Call::Decline(Decline { offer_ids, filters });
        self.at(at + 1, Event::Call(stream.clone(), Box::new(decline), true));
        let launches = operations.into_iter().filter_map(|it| it.launch);
        let infos = launches.flat_map(|launch| launch.task_infos);
        let tasks: Vec<TaskId> = infos
            .filter_map(|it| it.task_id.as_str().parse().ok())
            .collect();
        if let (Some(leader), false) = (&self.leader, tasks.is_empty()) {
            let uncertain = Input::Event(ManagerEvent::LaunchUncertain(tasks));
            self.at(at + 2, Event::ToBroker(leader.life, Box::new(uncertain)));
        }
    }

    /// Passes a call to the master, and checks that everything it says was committed.
    fn call(&mut self, stream: StreamId, call: Call, is_answered: bool) {
        match &call {
            Call::Accept(accept) => {
                let launches = accept.operations.iter().filter_map(|it| it.launch.as_ref());
                for info in launches.flat_map(|launch| &launch.task_infos) {
                    let Ok(task) = info.task_id.as_str().parse::<TaskId>() else {
                        continue;
                    };
                    // If a placement is repeated, an earlier confirmation may arrive late and launch it.
                    let seat = (task.rank, Seat::on(&info.agent_id.value));
                    let committed = self.attempts.get(&task.first());
                    if committed.is_none_or(|it| !it.agents.contains(&seat)) {
                        let (agent, seats) = (&info.agent_id, committed.map(|it| &it.seats));
                        self.problem = Some(format!(
                            "{task} is launched on {agent}, committed is {seats:?}"
                        ));
                    }
                }
            }
            Call::Acknowledge(known) if self.ends.contains(&*known.uuid.0) => {
                let task = known.task_id.as_str().parse::<TaskId>().ok();
                let attempt = task.and_then(|task| self.attempts.get(&task.first()));
                if attempt.is_some_and(|it| it.outcome.is_none()) {
                    let task = &known.task_id;
                    self.problem = Some(format!(
                        "the end of {task} is acknowledged before its commit"
                    ));
                }
            }
            _ => {}
        }
        let Some(framework) = self.framework.clone() else {
            return;
        };
        let refused = self.mesos.call(framework, stream.clone(), call).is_err();
        if refused && is_answered {
            self.later(1, Event::Broken(stream));
        }
    }

    /// Injects a fault, and plans the next one.
    fn fault(&mut self) {
        if self.now >= self.faults_until {
            self.mesos.start_master();
            for agent in 0..AGENTS {
                self.mesos.start_agent(agent);
            }
            return;
        }
        let lasts = self.random.random_range(0..15_000);
        let agent = self.random.random_range(0..AGENTS);
        let (name, text) = match self.random.random_range(0..8) {
            0 | 1 => {
                if let Some(stream) = self.leader.take().and_then(|leader| leader.stream) {
                    self.later(lasts / 4, Event::Broken(stream));
                }
                let tasks: Vec<TaskId> = self.attempts.keys().cloned().collect();
                for task in tasks {
                    self.step(&task, StepEvent::BrokerLost);
                }
                self.later(lasts / 8, Event::StartBroker);
                ("broker killed", format!("for {} ms", lasts / 8))
            }
            2 => {
                let stream = self
                    .leader
                    .as_ref()
                    .and_then(|leader| leader.stream.clone());
                if let Some(stream) = stream {
                    self.later(0, Event::Broken(stream));
                }
                ("session broken", "between broker and master".to_owned())
            }
            3 => {
                self.mesos.kill_master();
                self.later(lasts, Event::Heal(Heal::Master));
                ("Mesos master killed", format!("for {lasts} ms"))
            }
            4 => {
                self.mesos.kill_agent(agent, false);
                self.later(lasts, Event::Heal(Heal::Agent(agent)));
                ("agent killed", format!("agent {agent}, for {lasts} ms"))
            }
            5 => {
                self.mesos.kill_agent(agent, true);
                self.later(lasts, Event::Heal(Heal::Agent(agent)));
                (
                    "machine of an agent lost",
                    format!("agent {agent}, for {lasts} ms"),
                )
            }
            6 => {
                self.mesos.kill_executor(agent);
                ("executor killed", format!("agent {agent}"))
            }
            // The coordinator of the runs is replaced. Before that, reports on their way are committed or lost.
            _ => {
                let reports = self
                    .queue
                    .extract_if(.., |_, it| matches!(it, Event::Committed(..)));
                let reports: Vec<Event> = reports.map(|(_, event)| event).collect();
                if self.random.random_ratio(1, 2) {
                    reports.into_iter().for_each(|report| self.happen(report));
                }
                let live = self.attempts.iter().filter(|(_, it)| it.actor.is_some());
                let live: Vec<TaskId> = live.map(|(task, _)| task.clone()).collect();
                for task in live {
                    self.start_actor(&task);
                }
                ("step actors killed", "all of them".to_owned())
            }
        };
        self.timeline.fault(self.now - EPOCH, name, text);
        let pause = self.random.random_range(0..10_000);
        let next = (self.now + pause).min(self.faults_until);
        self.at(next, Event::Fault);
        if self.has_loops && self.random.random_ratio(1, 2) {
            // The fault should hit full windows.
            let start = next - self.random.random_range(0..2_000);
            self.at(start.max(self.now), Event::Loop);
        }
    }

    /// Checks the traces of the processes.
    fn check(&self) -> Result<()> {
        let mut starts = BTreeSet::new();
        for effect in &self.mesos.effects {
            if effect.moment == meson_harness::history::Moment::Start {
                ensure!(
                    starts.insert(effect.to_string()),
                    "{effect} was started twice"
                );
            }
        }
        let mut successes = BTreeMap::new();
        for (task, attempt) in &self.attempts {
            let has_succeeded = matches!(attempt.outcome, Some(Outcome::Succeeded { .. }));
            *successes.entry((&task.run, &task.path)).or_insert(0) += u32::from(has_succeeded);
        }
        for ((run, path), count) in successes {
            ensure!(count == 1, "{run}[{path}] has {count} successful attempts");
        }
        if let Some(leader) = &self.leader {
            ensure!(
                leader.scheduler.broker.queued() == 0,
                "the broker still has requests"
            );
        }
        Ok(())
    }
}
