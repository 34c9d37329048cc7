//! Properties that hold after any sequence of events.

use std::ops::RangeInclusive;

use meson_core::ids::IterPath;
use meson_core::matching::Gang;
use meson_core::run::Allocation;
use proptest::prelude::*;

use super::super::task::{Stage, members};
use super::*;

const AGENTS: [&str; 3] = ["a", "b", "c"];
const TASKS: u32 = 6;
const PORTS: RangeInclusive<u16> = 31_000..=32_000;

#[derive(Debug, Clone)]
enum Step {
    StartSession,
    EndSession,
    Capacity {
        agent: usize,
        cpus: u64,
        ports: usize,
    },
    CapacityGone {
        agent: usize,
    },
    Enqueue {
        task: u32,
        cpus: u64,
        ports: u32,
    },
    Confirm {
        task: u32,
    },
    Adopt {
        task: TaskId,
        agent: usize,
        cpus: Option<u64>,
    },
    Kill {
        task: TaskId,
        agent: Option<usize>,
    },
    Unobserved {
        task: u32,
    },
    Wanted {
        task: u32,
        wanted: Option<bool>,
    },
    Update {
        task: TaskId,
        agent: usize,
        report: TaskReport,
        needs_acknowledgement: bool,
    },
    Wait {
        ms: u64,
    },
}

/// Returns how many tasks an attempt has: those with an odd number are gangs.
fn size(task: u32) -> u32 {
    if task % 2 == 1 { 3 } else { 1 }
}

fn step() -> impl Strategy<Value = Step> {
    let (number, agent) = (|| 0..TASKS, || 0..AGENTS.len());
    let member = || {
        let rank = prop_oneof![2 => Just(0_u32), 1 => 1..3_u32];
        (0..TASKS, rank).prop_map(|(n, rank)| task(n).member(rank % size(n)))
    };
    let report = prop_oneof![
        Just(TaskReport::Launching),
        Just(RUNNING),
        Just(FINISHED),
        Just(TaskReport::Failed(step_failure())),
        Just(TaskReport::Lost(TaskFailure::infrastructure("lost"))),
        Just(TaskReport::Killed(TaskFailure::infrastructure("killed"))),
        Just(TaskReport::Refused(TaskFailure::infrastructure("refused"))),
        Just(TaskReport::ResultFollows { killed: false }),
        Just(TaskReport::Unreachable),
        Just(TaskReport::Unknown),
    ];
    prop_oneof![
        1 => Just(Step::StartSession),
        1 => Just(Step::EndSession),
        4 => (agent(), 1..8_u64, 0..8_usize)
            .prop_map(|(agent, cpus, ports)| Step::Capacity { agent, cpus, ports }),
        1 => agent().prop_map(|agent| Step::CapacityGone { agent }),
        6 => (number(), 1..4_u64, 0..3_u32)
            .prop_map(|(task, cpus, ports)| Step::Enqueue { task, cpus, ports }),
        4 => number().prop_map(|task| Step::Confirm { task }),
        3 => (member(), agent(), prop::option::of(1..4_u64))
            .prop_map(|(task, agent, cpus)| Step::Adopt { task, agent, cpus }),
        2 => (member(), prop::option::of(agent()))
            .prop_map(|(task, agent)| Step::Kill { task, agent }),
        1 => number().prop_map(|task| Step::Unobserved { task }),
        1 => (number(), prop::option::of(any::<bool>()))
            .prop_map(|(task, wanted)| Step::Wanted { task, wanted }),
        5 => (member(), agent(), report, any::<bool>()).prop_map(
            |(task, agent, report, needs_acknowledgement)| Step::Update {
                task,
                agent,
                report,
                needs_acknowledgement,
            }
        ),
        3 => prop_oneof![Just(1_u64), Just(600), Just(40_000)].prop_map(|ms| Step::Wait { ms }),
    ]
}

struct Pool {
    world: World,
    /// Ports that launched tasks have, by agent.
    used_ports: BTreeMap<TaskId, (String, Vec<u16>)>,
}

impl Pool {
    fn new() -> Self {
        // Tasks are lost all the time here.
        let never = |settings: &mut Settings| settings.breaker.percent = 101;
        Self {
            world: World::with(never),
            used_ports: BTreeMap::new(),
        }
    }

    /// Returns at most `most` free ports of an agent.
    fn free_ports(&self, agent: &str, most: usize) -> Vec<RangeInclusive<u16>> {
        let used = self.used_ports.values().filter(|(on, _)| on == agent);
        let used: BTreeSet<u16> = used.flat_map(|(_, ports)| ports).copied().collect();
        let free = PORTS.filter(|port| !used.contains(port)).take(most);
        free.map(|port| port..=port).collect()
    }

    fn input(&mut self, step: Step) -> Option<Input> {
        let agent = |agent: usize| AGENTS[agent].to_owned();
        Some(match step {
            Step::StartSession => {
                self.world.commands = 0;
                Input::SessionStarted {
                    id: "f".to_owned(),
                    exclusive: true,
                }
            }
            Step::EndSession => Input::SessionEnded,
            Step::Capacity {
                agent: at,
                cpus,
                ports,
            } => {
                let ports = self.free_ports(AGENTS[at], ports);
                let capacity = self.world.capacity(AGENTS[at], cpus);
                Input::Event(Event::Capacity(Capacity { ports, ..capacity }))
            }
            Step::CapacityGone { agent } => Input::Event(Event::CapacityGone(key(AGENTS[agent]))),
            Step::Enqueue {
                task: n,
                cpus,
                ports,
            } => {
                let mut shape = shape(cpus);
                shape.resources.mem = Size::from_mib(16);
                shape.resources.ports = ports;
                shape.gang = Gang {
                    tasks: size(n),
                    ..Gang::default()
                };
                Input::Enqueue {
                    task: task(n),
                    shape,
                    owner: format!("owner-{}", n % 2),
                    deadline: None,
                }
            }
            Step::Confirm { task: n } => self.world.broker.confirmation(task(n)),
            Step::Adopt {
                task,
                agent: at,
                cpus,
            } => Input::Adopt {
                agent: agent(at).into(),
                claim: cpus.map(|cpus| {
                    let IterPath(path) = &task.path;
                    Box::new(Allocation {
                        preemptible: false,
                        priority: 0,
                        resources: resources(cpus, 16),
                        owner: format!("owner-{}", path[0] % 2).into(),
                        lasts: None,
                        deadline: None,
                        started_at: None,
                    })
                }),
                task,
            },
            Step::Kill { task, agent: at } => Input::Kill {
                task,
                agent: at.map(agent).map(Into::into),
            },
            Step::Unobserved { task: n } => Input::Unobserved(task(n)),
            Step::Wanted { task: n, wanted } => Input::Wanted {
                task: task(n),
                wanted,
            },
            Step::Update {
                task,
                agent,
                report,
                needs_acknowledgement,
            } => {
                if report.is_final() {
                    self.used_ports.remove(&task);
                }
                let uuid = needs_acknowledgement.then_some(&b"u"[..]);
                Input::Event(update(task, AGENTS[agent], report, uuid))
            }
            Step::Wait { ms } => {
                self.world.now = Timestamp(self.world.now.0 + ms);
                return None;
            }
        })
    }

    fn step(&mut self, step: Step) -> Vec<Output> {
        let mut out = Vec::new();
        if let Some(input) = self.input(step) {
            self.world.broker.handle(input, self.world.now, &mut out);
            self.assert_consistent();
        }
        out.extend(self.world.wait(0));
        self.assert_consistent();
        self.assert_launches(&out);
        out
    }

    /// A gang is launched completely, and each port belongs to one task.
    fn assert_launches(&mut self, out: &[Output]) {
        for command in commands(out) {
            let Command::Launch(launch) = command else {
                continue;
            };
            for launched in &launch.tasks {
                let task = &launched.task;
                let IterPath(path) = &task.path;
                let broker = &self.world.broker;
                let agents = &broker.roles["*"].agents;
                let ready = members(&broker.tasks, task).filter(|(id, member)| {
                    member.is_launched() || agents.is_confirmed(member.agent.as_deref(), id)
                });
                assert_eq!(ready.count(), size(path[0]) as usize, "{task} is launched");
                let wanted = launched.resources.ports as usize;
                assert_eq!(launched.ports.len(), wanted);
                let on_agent = self.used_ports.values();
                let on_agent = on_agent.filter(|(agent, _)| *agent == launch.on.agent);
                for (_, used) in on_agent {
                    let is_used = |port: &u16| used.contains(port);
                    assert!(!launched.ports.iter().any(is_used), "{task}: {used:?}");
                }
                let ports = (launch.on.agent.clone(), launched.ports.clone());
                self.used_ports.insert(task.clone(), ports);
            }
        }
    }

    fn assert_consistent(&self) {
        let broker = &self.world.broker;
        let role = &broker.roles["*"];
        broker.tasks.assert_indexed();
        for task in role.queue.tasks() {
            assert!(
                !broker.tasks.contains_key(task),
                "{task} waits and has a place"
            );
        }
        for (task, state) in broker.tasks.iter() {
            if let Stage::Placed { request, .. } = &state.stage {
                let placed = members(&broker.tasks, task).count();
                assert!(placed <= request.shape.gang.tasks as usize, "{task}");
            }
            let must_ask = state.unreachable && state.observed;
            assert!(!must_ask || broker.reconciler.is_open(task), "{task}");
        }
        for task in broker.reconciler.all_unreachable() {
            assert!(broker.reconciler.is_open(task), "{task}");
        }
        self.assert_resources();
        for (id, agent) in role.agents.iter() {
            let tasks = broker.tasks.iter();
            let on_agent = tasks.filter(|(_, task)| task.agent.as_deref() == Some(id));
            let placed = on_agent.filter(|(_, task)| !task.is_launched());
            let placed: BTreeSet<_> = placed.map(|(task, _)| task).collect();
            let held: BTreeSet<_> = agent.places.keys().collect();
            assert_eq!(held, placed, "places on agent {id}");
            assert!(placed.is_empty() || agent.has_capacity(), "agent {id}");
        }
    }

    /// Each task is counted once: for its owner, on its agent and in the queue's ledger.
    fn assert_resources(&self) {
        let broker = &self.world.broker;
        let role = &broker.roles["*"];
        let mut by_owner: BTreeMap<String, Resources> = BTreeMap::new();
        let mut by_agent: BTreeMap<&str, Resources> = BTreeMap::new();
        let mut holdings = BTreeMap::new();
        for (task, state) in broker.tasks.iter() {
            if state.resources == Resources::ZERO {
                continue;
            }
            let agent = state.agent.as_deref().expect("an agent");
            holdings.insert(task, (agent, state.resources));
            let of_owner = by_owner.entry(state.owner.clone());
            let of_owner = of_owner.or_insert(Resources::ZERO);
            *of_owner = of_owner.plus(&state.resources);
            let on_agent = by_agent.entry(agent).or_insert(Resources::ZERO);
            *on_agent = on_agent.plus(&state.resources);
        }
        assert_eq!(broker.held, by_owner);
        assert_eq!(role.queue.holdings(), holdings);
        for (agent, _) in role.agents.iter() {
            let expected = by_agent.remove(agent).unwrap_or(Resources::ZERO);
            assert_eq!(role.agents.held(agent), expected, "agent {agent}");
        }
        assert!(by_agent.is_empty(), "{by_agent:?}");
    }

    fn end_all(&mut self) {
        let tasks: Vec<TaskId> = self.world.broker.tasks.keys().cloned().collect();
        for task in tasks {
            let own = self
                .world
                .broker
                .tasks
                .get(&task)
                .and_then(|it| it.agent.as_deref());
            let agent = AGENTS.iter().position(|it| Some(*it) == own).unwrap_or(0);
            self.step(Step::Kill {
                task: task.clone(),
                agent: None,
            });
            self.step(Step::Update {
                task,
                agent,
                report: TaskReport::Killed(TaskFailure::infrastructure("killed")),
                needs_acknowledgement: true,
            });
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

    #[test]
    fn state_is_consistent_and_all_requests_find_a_place(
        steps in prop::collection::vec(step(), 1..60)
    ) {
        let mut pool = Pool::new();
        for step in steps {
            pool.step(step);
        }
        // A new session with room for everything.
        pool.step(Step::EndSession);
        pool.step(Step::StartSession);
        let queue = &pool.world.broker.roles["*"].queue;
        let mut waiting: BTreeSet<TaskId> = queue.tasks().cloned().collect();
        for agent in 0..AGENTS.len() {
            let (cpus, ports) = (64, usize::MAX);
            for task in placed(&pool.step(Step::Capacity { agent, cpus, ports })) {
                waiting.remove(&task);
            }
        }
        prop_assert!(waiting.is_empty(), "still waiting: {waiting:?}");
        pool.end_all();
        let broker = &pool.world.broker;
        prop_assert!(broker.held.is_empty(), "{:?}", broker.held);
        prop_assert!(broker.roles["*"].queue.holdings().is_empty());
    }
}
