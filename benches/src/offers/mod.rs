//! Offers under mixed load: the broker and a Mesos master in simulated time, without a network.
//!
//! It measures how long requests wait because of the protocol (rounds of offers, filters, REVIVE), and the processor time of
//! the broker. For comparison, the same load runs [without a protocol](ideal): there, requests wait only for free resources.

mod ideal;
mod load;
mod scale;

use std::collections::BTreeMap;
use std::time::Duration as StdDuration;

use meson_broker::mesos::{OfferOptions, Reaction, Scheduler};
use meson_broker::messages::AttemptState;
use meson_broker::state::{Input, Output, TaskSignal};
use meson_broker::{ExecutorTemplate, ReleaseReason, Settings, StepUsers};
use meson_core::ids::TaskId;
use meson_core::resources::{MilliCpus, Resources};
use meson_core::run::Seat;
use meson_core::units::{Bytes, Duration, Timestamp};
use meson_mesos::scheduler::{Call, Event as MesosEvent, Subscribe};
use meson_mesos::types::{
    AgentId, AgentInfo, CapabilityType, CommandInfo, Data, FrameworkInfo, MasterInfo, Resource,
    StatusSource, TaskState, TaskStatus,
};
use minimesos::link::{FromAgent, Hello, ToAgent};
use minimesos::master::{self, Config, Master, Moment, Registry};

use self::load::{AGENTS, CPUS, Load, MINUTES, SEEDS};
use crate::figures::{Table, quantile, timed};

/// Milliseconds for a commit, with a message in each direction.
const COMMIT: u64 = 2;
/// Milliseconds between two ticks of the master. It makes offers once per second.
const MASTER_TICK: u64 = 100;
/// Milliseconds from a launch to RUNNING, if the executor runs already.
const START: u64 = 20;

/// Something that happens at a certain time.
enum Event {
    Arrive,
    Confirm {
        task: TaskId,
        agents: Vec<Seat>,
    },
    Acknowledge(TaskId, Seat, Vec<u8>),
    Report {
        agent: AgentId,
        task: String,
        state: TaskState,
    },
}

struct World {
    now: u64,
    serial: u64,
    events: BTreeMap<(u64, u64), Event>,
    master: Master,
    scheduler: Scheduler,
    framework: Option<meson_mesos::types::FrameworkId>,
    load: Load,
    /// When each task was requested, its CPUs, and how long it runs.
    requests: BTreeMap<TaskId, (u64, u64, u64)>,
    /// CPUs of each launched task, and how long it waited.
    waits: Vec<(u64, u64)>,
    /// Processor time of the broker.
    spent: StdDuration,
    /// Processor time of the master.
    master_spent: StdDuration,
    master_ticked: u64,
}

impl World {
    fn new(load: Load) -> Self {
        let executor = ExecutorTemplate {
            command: CommandInfo::shell("meson-executor"),
            resources: Resources {
                cpus: MilliCpus(100),
                mem: Bytes::from_mib(64),
                ..Resources::ZERO
            },
        };
        let options = OfferOptions {
            roles: ["*".to_owned()].into(),
            default_role: "*".to_owned(),
            executor,
            users: StepUsers::default(),
            constrain_offers: true,
        };
        let info = MasterInfo {
            id: "m".to_owned(),
            ..MasterInfo::default()
        };
        let now = 1_000_000;
        let master = Master::new(Config::new(info), Registry::default(), moment(now));
        Self {
            now,
            serial: 0,
            events: BTreeMap::new(),
            master,
            scheduler: Scheduler::new(Settings::new("*"), options),
            framework: None,
            load,
            requests: BTreeMap::new(),
            waits: Vec::new(),
            spent: StdDuration::ZERO,
            master_spent: StdDuration::ZERO,
            master_ticked: now,
        }
    }

    fn later(&mut self, wait: u64, event: Event) {
        self.serial += 1;
        self.events.insert((self.now + wait, self.serial), event);
    }

    fn tell_master(&mut self, input: master::Input) {
        let (outputs, took) = timed(|| self.master.handle(input, moment(self.now)));
        self.master_spent += took;
        for output in outputs {
            match output {
                master::Output::ToScheduler { event, .. } => {
                    if let MesosEvent::Subscribed(subscribed) = &*event {
                        let framework = subscribed.framework_id.clone();
                        self.framework = Some(framework.clone());
                        self.react(|scheduler, now| scheduler.start_session(framework, now));
                    } else {
                        self.react(|scheduler, now| scheduler.event(*event, now));
                    }
                }
                master::Output::ToAgent { stream, message } => self.agent(&stream.0, *message),
                _ => {}
            }
        }
    }

    fn agent(&mut self, stream: &str, message: ToAgent) {
        match message {
            ToAgent::RunTask { task, .. } => {
                let (agent, id) = (task.agent_id.clone(), task.task_id.as_str().to_owned());
                let task: TaskId = id.parse().unwrap_or_else(|_| unreachable!("ours"));
                let lasts = self.requests.get(&task).map_or(1, |(_, _, lasts)| *lasts);
                for (wait, state) in [
                    (START, TaskState::Running),
                    (START + lasts, TaskState::Finished),
                ] {
                    let (agent, task) = (agent.clone(), id.clone());
                    self.later(wait, Event::Report { agent, task, state });
                }
            }
            ToAgent::Ping { sequence } => {
                let call = Box::new(FromAgent::Pong { sequence });
                self.agent_says(AgentId::new(stream.replace("stream", "m-S")), call);
            }
            _ => {}
        }
    }

    fn agent_says(&mut self, agent_id: AgentId, call: Box<FromAgent>) {
        let number = agent_id.as_str().rsplit('S').next().unwrap_or_default();
        let stream = format!("stream{number}").as_str().into();
        self.tell_master(master::Input::AgentCall {
            agent_id,
            stream,
            call,
        });
    }

    fn tell(&mut self, input: Input) {
        self.react(|scheduler, now| scheduler.input(input, now));
    }

    /// Measures the scheduler, and carries out its reaction.
    fn react(&mut self, act: impl FnOnce(&mut Scheduler, Timestamp) -> Reaction) {
        let now = Timestamp(self.now);
        let (reaction, took) = timed(|| act(&mut self.scheduler, now));
        self.spent += took;
        for output in reaction.outputs {
            if let Output::Signal(task, signal) = output {
                self.signal(task, signal);
            }
        }
        for call in reaction.calls {
            self.call(call);
        }
    }

    fn signal(&mut self, task: TaskId, signal: TaskSignal) {
        match signal {
            TaskSignal::Placed { agent, mates, .. } => {
                let mates = mates.into_iter().map(|mate| mate.agent);
                let agents = std::iter::once(agent).chain(mates).collect();
                self.later(COMMIT, Event::Confirm { task, agents });
            }
            TaskSignal::State { agent, uuid, state } => {
                if matches!(state, AttemptState::Failed { .. }) {
                    println!("unexpected: {task} failed: {state:?}");
                }
                if let (Some(agent), Some(uuid)) = (agent, uuid) {
                    self.later(COMMIT, Event::Acknowledge(task, agent, uuid));
                }
            }
            _ => {}
        }
    }

    fn call(&mut self, call: Call) {
        if let Call::Accept(accept) = &call {
            let launches = accept.operations.iter().filter_map(|it| it.launch.as_ref());
            for info in launches.flat_map(|launch| &launch.task_infos) {
                let task: Result<TaskId, _> = info.task_id.as_str().parse();
                let request = task.ok().and_then(|task| self.requests.get(&task).copied());
                if let Some((at, cpus, _)) = request {
                    self.waits.push((cpus, self.now - at));
                }
            }
        }
        let Some(framework_id) = self.framework.clone() else {
            return;
        };
        self.tell_master(master::Input::Call {
            framework_id,
            stream: Some("scheduler".into()),
            call: Box::new(call),
        });
    }

    fn arrive(&mut self) {
        let number = self.requests.len();
        let next = self.load.next();
        let task: TaskId = format!("load-1.step.{number}.1")
            .parse()
            .unwrap_or_else(|_| unreachable!("well formed"));
        let request = (self.now, next.cpus, next.lasts);
        self.requests.insert(task.clone(), request);
        self.tell(Input::Enqueue {
            task,
            shape: load::shape(next.cpus),
            owner: format!("owner-{}", load::owner(number)),
            deadline: None,
        });
        self.later(next.pause, Event::Arrive);
    }

    fn act(&mut self, event: Event) {
        match event {
            Event::Arrive => self.arrive(),
            Event::Confirm { task, agents } => self.tell(Input::Confirm {
                task,
                agents,
                payload: Default::default(),
            }),
            Event::Acknowledge(task, agent, uuid) => {
                self.tell(Input::Acknowledge { task, agent, uuid });
            }
            Event::Report { agent, task, state } => {
                let Some(framework_id) = self.framework.clone() else {
                    return;
                };
                self.serial += 1;
                let status = TaskStatus {
                    source: Some(StatusSource::Executor),
                    uuid: Some(Data(self.serial.to_be_bytes().to_vec().into())),
                    agent_id: Some(agent.clone()),
                    ..TaskStatus::new(meson_mesos::types::TaskId::new(task), state.clone())
                };
                let call = FromAgent::StatusUpdate {
                    framework_id,
                    status: Box::new(status),
                    latest_state: state,
                };
                self.agent_says(agent, Box::new(call));
            }
        }
    }

    /// Registers agents and the scheduler, and begins the load.
    fn begin(&mut self, agents: u64, cpus: u64) {
        for number in 0..agents {
            let hello = Hello {
                agent: AgentInfo {
                    hostname: format!("agent-{number}"),
                    resources: vec![
                        // Room for the executor beside them.
                        Resource::scalar("cpus", cpus as f64 + 0.1),
                        Resource::scalar("mem", 65_536.0),
                    ],
                    ..AgentInfo::default()
                },
                ..Hello::default()
            };
            self.tell_master(master::Input::AgentHello {
                stream: format!("stream{number}").as_str().into(),
                hello: Box::new(hello),
            });
        }
        let framework_info = FrameworkInfo {
            user: "root".to_owned(),
            name: "meson".to_owned(),
            roles: vec!["*".to_owned()],
            checkpoint: Some(true),
            capabilities: [CapabilityType::PartitionAware, CapabilityType::MultiRole]
                .map(Into::into)
                .to_vec(),
            ..FrameworkInfo::default()
        };
        self.tell_master(master::Input::Subscribe {
            stream: "scheduler".into(),
            framework_id: None,
            subscribe: Box::new(Subscribe {
                framework_info,
                ..Subscribe::default()
            }),
        });
        self.later(1, Event::Arrive);
    }

    fn run(&mut self, seconds: u64) {
        let end = self.now + seconds * 1_000;
        while self.now < end {
            let event_at = self.events.keys().next().map_or(end, |(at, _)| *at);
            let tick = self.master_ticked + MASTER_TICK;
            let wake = self.scheduler.next_tick().map_or(end, |at| at.0);
            // Everything that is due now has been done, so the next event is at least a millisecond later.
            let next = event_at
                .min(tick.max(self.now + 1))
                .min(wake.max(self.now + 1));
            self.now = next.max(self.now);
            if event_at <= self.now {
                if let Some((_, event)) = self.events.pop_first() {
                    self.act(event);
                }
            } else if tick <= self.now {
                self.master_ticked = self.now;
                self.tell_master(master::Input::Tick);
            } else {
                self.react(Scheduler::tick);
            }
        }
    }
}

fn moment(ms: u64) -> Moment {
    Moment(StdDuration::from_millis(ms))
}

pub(crate) use self::scale::measure as measure_scale;

pub(crate) fn measure(table: &mut Table) {
    let (mut waits, mut without, mut stranded) = (Vec::new(), Vec::new(), [0; 2]);
    let mut released: BTreeMap<ReleaseReason, u64> = BTreeMap::new();
    let (mut offers, mut launched, mut revives) = (0, 0, 0);
    let mut spent = StdDuration::ZERO;
    for seed in SEEDS {
        let mut world = World::new(Load::mixed(seed));
        world.begin(AGENTS, CPUS);
        world.run(MINUTES * 60);
        waits.append(&mut world.waits);
        without.append(&mut ideal::run(seed));
        let now = world.now;
        for (task, (at, cpus, _)) in &world.requests {
            let long = now - at > 300_000;
            if long
                && world
                    .scheduler
                    .broker
                    .explain(task, Timestamp(now))
                    .is_some()
            {
                stranded[usize::from(*cpus == CPUS)] += 1;
            }
        }
        let stats = world.scheduler.broker.stats();
        launched += stats.launched;
        for (reason, count) in &stats.released {
            *released.entry(*reason).or_default() += count;
        }
        let [received, _, revived] = world.scheduler.translator.counts();
        offers += received;
        revives += revived;
        spent += world.spent;
    }
    let kinds = [
        ("small (1 or 2 of 8 cpus)", false),
        ("large (a whole agent)", true),
    ];
    for (name, large) in kinds {
        let (text, bound) = (spread(&waits, large), spread(&without, large));
        table.add(
            format!("request to launch under mixed load, {name}: p50 / p99 / max, simulated"),
            format!(
                "{text}; {} left for 5 minutes",
                stranded[usize::from(large)]
            ),
            &format!("without a protocol {bound}"),
        );
    }
    let declined: u64 = released.values().sum();
    let reasons = released.iter();
    let reasons: Vec<String> = reasons
        .map(|(reason, count)| format!("{} {count}", reason.name()))
        .collect();
    table.add(
        "offers under mixed load: share declined",
        format!(
            "{:.0} % of {offers} ({}); {launched} launches, {revives} REVIVEs",
            declined as f64 * 100.0 / (offers.max(1) as f64),
            reasons.join(", "),
        ),
        "",
    );
    let each = spent / u32::try_from(launched.max(1)).unwrap_or(u32::MAX);
    table.add(
        "the broker's own time per launch under mixed load",
        crate::figures::ms(each),
        "",
    );
}

/// Returns the median, the 99th percentile, the maximum and the number of the waits of one kind.
fn spread(waits: &[(u64, u64)], large: bool) -> String {
    let of_kind = waits.iter().filter(|(cpus, _)| (*cpus == CPUS) == large);
    let mut waits: Vec<_> = of_kind
        .map(|(_, ms)| StdDuration::from_millis(*ms))
        .collect();
    let mut at = |share| Duration(quantile(&mut waits, share).as_millis() as u64);
    let text = format!("{} / {} / {}", at(0.5), at(0.99), at(1.0));
    format!("{text} of {}", waits.len())
}
