//! Attempts, their broker and a Mesos cluster in one queue of events: only state machines, without a runtime. So one
//! seed takes milliseconds.
//!
//! ```text
//!  commits ◄── StepState ◄── messages ──► Broker ◄──► Translator ◄── calls, events ──► Mesos
//! ```
//!
//! All messages have random delays. Calls to the master get lost, or their answers do. Calls and status updates arrive
//! twice. Brokers and step actors are killed, and continue from the committed state. With odd seeds, tasks become workers.
//! A quarter of those seeds also have loops of short steps, which fill the windows of the workers.
//! With half of the seeds, urgent steps displace preemptible ones.
//! With the seeds 4, 204, 404, …, tasks wait for hours in the `queue` of their manager.
//! With the seeds 20, 21, 120, 121, …, an agent is `broken`.
//!
//! `actors` has the side of the attempts, `session` that of the broker, and `faults` what happens to both.

mod actors;
mod broken;
mod faults;
mod queue;
mod session;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use meson_broker::mesos::Scheduler;
use meson_broker::state::Input;
use meson_core::ids::{Attempt, IterPath, TaskId};
use meson_core::resources::{MilliCpus, Resources};
use meson_core::run::{Input as RunInput, Outcome, Seat, TaskPlacement};
use meson_core::units::{Bytes, Timestamp};
use meson_engine::step::{Event as StepEvent, StepState};
use meson_mesos::scheduler::{Call, Event as MesosEvent};
use meson_mesos::types::FrameworkId;
use meson_protocol::worker::{WorkerAnswer, WorkerRequest};
use minimesos::master::StreamId;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::sim::mesos::{Mesos, News};
use crate::sim::world::EPOCH;
use crate::sim::{Report, Timeline};

const AGENTS: usize = 3;
const ITERATIONS: u32 = 200;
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
    has_queue: bool,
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
        .filter(|it| matches!(it, Some(Outcome::Failed(it)) if it.is_free()))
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
        let mut mesos = Mesos::new(EPOCH, AGENTS, StdRng::seed_from_u64(random.random()));
        let has_queue = seed % queue::EVERY == 4;
        if has_queue {
            mesos.holds_for = random.random_range(queue::WAIT);
        }
        mesos.broken = broken::agent(seed);
        let faults_until = EPOCH + FAULTS + mesos.holds_for;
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
            has_loops: matches!(seed % 16, 13 | 15) && broken::agent(seed).is_none(),
            in_windows: 0,
            returned: 0,
            requested: 0,
            faults_until,
            has_queue,
            problem: None,
            timeline: Timeline::default(),
        };
        simulation.later(0, Event::StartBroker);
        simulation.later(1, Event::Request);
        // A launch that a fault hits may be lost before it enters the queue.
        simulation.later(if has_queue { 20_000 } else { 3_000 }, Event::Fault);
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
        let hits =
            !self.has_queue && self.now < self.faults_until && self.random.random_ratio(1, 200);
        if hits {
            self.timeline.fault(self.now - EPOCH, name, message);
        }
        hits
    }

    fn run(&mut self) -> Result<()> {
        let limit = self.faults_until + RECOVERY + self.mesos.holds_for;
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

    /// Begins a new step with one or several tasks.
    fn request(&mut self) {
        self.requested += 1;
        let tasks = if self.random.random_ratio(1, 8) { 2 } else { 1 };
        let cpus = if self.has_queue {
            1
        } else {
            self.random.random_range(1..=3)
        };
        self.attempt(self.first_attempt(IterPath::default()), tasks, cpus);
        if self.now < self.faults_until - 20_000
            && !(self.has_broken_agent() && self.requested == broken::STEPS)
            && !(self.has_queue && self.requested == queue::STEPS)
        {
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

    /// Checks the traces of the processes.
    fn check(&self) -> Result<()> {
        self.check_queue()?;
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
