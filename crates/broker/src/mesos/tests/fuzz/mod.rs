//! Random events in any order, also invalid ones: nothing panics, no request is forgotten, no offer is answered twice, and no
//! task is launched twice.

mod ops;

use std::collections::{BTreeMap, BTreeSet};

use meson_core::run::Allocation;
use meson_core::units::Duration;
use meson_mesos::resources::range_total;
use meson_mesos::scheduler::{Failure, InverseOffers, Message};
use meson_mesos::types::{AllocationInfo, ExecutorId, InverseOffer, TimeInfo, Unavailability};
use meson_protocol::task::TaskPayload;
use proptest::prelude::*;

use self::ops::{OWNERS, Op, ROLES, op};
use super::*;
use crate::settings::{BreakerPolicy, Pacing};

struct Fuzz {
    world: World,
    connected: bool,
    /// Requests that must not be forgotten.
    open: BTreeSet<TaskId>,
    placed: BTreeSet<TaskId>,
    launched: BTreeSet<TaskId>,
    /// Offers of this session that are not answered.
    offers: BTreeSet<OfferId>,
    next_offer: u32,
    /// The last update of each task that needs an acknowledgement, with its agent.
    updates: BTreeMap<TaskId, (String, Vec<u8>)>,
}

fn owner(n: u32) -> String {
    OWNERS[n as usize % OWNERS.len()].to_owned()
}

impl Fuzz {
    fn new() -> Self {
        let change = |settings: &mut Settings| {
            let role = "research".to_owned();
            settings.owner_roles.insert("bob".to_owned(), role);
            settings.pacing = Pacing {
                starting_per_agent: 3,
                per_second: 5,
            };
            settings.breaker = BreakerPolicy {
                least_agents: 2,
                ..BreakerPolicy::default()
            };
            settings.vacate_before = Some(Duration::from_secs(10));
        };
        Self {
            world: World::with(change, |_| {}),
            connected: true,
            open: BTreeSet::new(),
            placed: BTreeSet::new(),
            launched: BTreeSet::new(),
            offers: BTreeSet::new(),
            next_offer: 0,
            updates: BTreeMap::new(),
        }
    }

    fn input(&mut self, input: Input) {
        let reaction = self.world.input(input);
        self.check(reaction);
    }

    fn event(&mut self, event: Event) {
        if self.connected {
            let reaction = self.world.event(event);
            self.check(reaction);
        }
    }

    fn check(&mut self, reaction: Reaction) {
        for call in reaction.calls {
            match call {
                Call::Accept(accept) => {
                    self.answered(&accept.offer_ids);
                    let operations = accept.operations.into_iter();
                    let launches = operations.filter_map(|operation| operation.launch);
                    let infos = launches.flat_map(|launch| launch.task_infos);
                    self.check_launch(infos.collect());
                }
                Call::Decline(decline) => self.answered(&decline.offer_ids),
                Call::Reconcile(reconcile) => assert!(reconcile.tasks.len() <= 1_000),
                _ => {}
            }
        }
        for output in reaction.outputs {
            let Output::Signal(task, signal) = output else {
                continue;
            };
            let has_ended = match signal {
                TaskSignal::Placed { .. } => {
                    self.placed.insert(task.clone());
                    false
                }
                TaskSignal::Withdrawn => true,
                TaskSignal::State { agent, uuid, state } => {
                    if let (Some(agent), Some(uuid)) = (agent, uuid) {
                        self.updates.insert(task.clone(), (agent.id, uuid));
                    }
                    matches!(
                        state,
                        AttemptState::Finished { .. }
                            | AttemptState::Failed { .. }
                            | AttemptState::Killed
                    )
                }
                _ => false,
            };
            if has_ended {
                self.open.remove(&task);
                self.placed.remove(&task);
            }
        }
    }

    fn answered(&mut self, offers: &[OfferId]) {
        for id in offers {
            assert!(self.offers.remove(id), "{id:?} was answered before");
        }
    }

    fn check_launch(&mut self, infos: Vec<TaskInfo>) {
        let mut used = BTreeSet::new();
        for info in infos {
            let task: TaskId = info.task_id.as_str().parse().unwrap();
            let payload = TaskPayload::decode(&info.data.unwrap().0).unwrap();
            let ranges = range_total(&info.resources, "ports");
            let ports = ranges.iter().flat_map(|range| range.begin..=range.end);
            let ports: Vec<u64> = ports.collect();
            let known = payload.spec.ports.iter().copied().map(u64::from);
            assert_eq!(ports, known.collect::<Vec<_>>());
            for port in ports {
                assert!(used.insert(port), "two tasks have port {port}");
            }
            assert!(
                self.launched.insert(task.clone()),
                "{task} was launched twice"
            );
        }
    }

    fn enqueue(&mut self, n: u32, cpus: u64) {
        let task = task(n);
        // Task ids are never used again.
        if self.launched.contains(&task) {
            return;
        }
        self.open.insert(task.clone());
        let mut shape = shape(cpus);
        shape.resources.ports = n % 3;
        self.input(Input::Enqueue {
            task,
            shape,
            owner: owner(n),
            deadline: None,
        });
    }

    fn offer(&mut self, id: u16, agent: u8, cpus: f64, role: usize, unavailable: bool) {
        // Ids of real offers are unique. Some are not here.
        let id = if id < 36 {
            self.next_offer += 1;
            OfferId::new(format!("o-{}", self.next_offer))
        } else {
            OfferId::new(format!("repeated-{id}"))
        };
        if !self.connected || !self.offers.insert(id.clone()) {
            return;
        }
        let last = if agent > 2 { u64::MAX } else { 65_534 };
        let role = Some(ROLES[role].to_owned()).filter(|role| !role.is_empty());
        let offer = Offer {
            id,
            agent_id: AgentId::new(format!("a{agent}")),
            hostname: format!("host-{agent}"),
            resources: vec![
                Resource::scalar("cpus", cpus),
                Resource::scalar("mem", cpus * 100.0),
                Resource::scalar("cpus", 0.5),
                // Some ports occur twice, some ranges are empty, and some are too large.
                Resource::ranges("ports", [(0, 3), (u64::from(agent), 3), (9, 7)]),
                Resource::ranges("ports", [(65_530, last)]),
            ],
            allocation_info: Some(AllocationInfo { role }),
            executor_ids: vec![ExecutorId::new("foreign")],
            unavailability: unavailable.then(Unavailability::default),
            ..Offer::default()
        };
        let offers = vec![offer];
        self.event(Event::Offers(Offers { offers }));
    }

    fn confirm_all(&mut self) {
        for task in std::mem::take(&mut self.placed) {
            self.input(self.world.scheduler.broker.confirmation(task));
        }
    }

    fn apply(&mut self, op: Op) {
        match op {
            Op::Wait(ms) => {
                let reaction = self.world.wait(ms);
                self.check(reaction);
            }
            Op::Subscribe => {
                self.offers.clear();
                self.connected = true;
                let reaction = self.world.start_session();
                self.check(reaction);
            }
            Op::Disconnect => {
                self.offers.clear();
                self.connected = false;
                self.world
                    .scheduler
                    .translator
                    .start_session(&FrameworkId::new("f"));
                self.input(Input::SessionEnded);
            }
            Op::Enqueue { task, cpus } => self.enqueue(task, cpus),
            Op::Confirm(n) => {
                self.placed.remove(&task(n));
                self.input(self.world.scheduler.broker.confirmation(task(n)));
            }
            Op::ConfirmAll => self.confirm_all(),
            Op::Adopt { task: n, agent } => {
                self.open.insert(task(n));
                let claim = Allocation {
                    preemptible: false,
                    priority: 0,
                    resources: resources(1, 64),
                    owner: owner(n).into(),
                    lasts: None,
                    deadline: None,
                    started_at: None,
                };
                self.input(Input::Adopt {
                    task: task(n),
                    agent: format!("a{agent}").into(),
                    claim: n.is_multiple_of(2).then(|| Box::new(claim)),
                });
            }
            Op::Kill(n) => self.input(Input::Kill {
                task: task(n),
                agent: None,
            }),
            Op::Unobserved(n) => {
                self.open.remove(&task(n));
                self.placed.remove(&task(n));
                self.input(Input::Unobserved(task(n)));
            }
            Op::Wanted { task: n, wanted } => {
                if wanted == Some(false) {
                    self.open.remove(&task(n));
                }
                self.input(Input::Wanted {
                    task: task(n),
                    wanted,
                });
            }
            Op::Acknowledge { task: n, uuid } => self.input(Input::Acknowledge {
                task: task(n),
                agent: "a0".into(),
                uuid: vec![uuid],
            }),
            Op::AcknowledgeLast(n) => {
                if let Some((agent, uuid)) = self.updates.remove(&task(n)) {
                    self.input(Input::Acknowledge {
                        task: task(n),
                        agent: agent.into(),
                        uuid,
                    });
                }
            }
            Op::Offer {
                id,
                agent,
                cpus,
                role,
                unavailable,
            } => self.offer(id, agent, cpus, role, unavailable),
            Op::Rescind(id) => {
                let id = u32::from(id).min(self.next_offer);
                let offer_id = OfferId::new(format!("o-{id}"));
                self.offers.remove(&offer_id);
                self.event(Event::Rescind(Rescind { offer_id }));
            }
            Op::Update(status) => self.event(Event::Update(Update { status: *status })),
            Op::Inverse { agent, start } => {
                let offer = InverseOffer {
                    id: OfferId::new(format!("i-{agent}")),
                    agent_id: Some(AgentId::new(format!("a{agent}"))),
                    unavailability: Unavailability {
                        start: TimeInfo { nanoseconds: start },
                        duration: None,
                    },
                    ..InverseOffer::default()
                };
                let inverse_offers = vec![offer];
                self.event(Event::InverseOffers(InverseOffers { inverse_offers }));
            }
            Op::Failure { agent, executor } => self.event(Event::Failure(Failure {
                agent_id: Some(AgentId::new(format!("a{agent}"))),
                executor_id: executor.then(|| ExecutorId::new("foreign")),
                status: Some(9),
            })),
            Op::Message(data) => self.event(Event::Message(Message {
                data: Data(data.into()),
                ..Message::default()
            })),
            Op::ResumeLaunches => self.input(Input::ResumeLaunches),
            Op::ConstraintsRefused => self.world.scheduler.translator.constraints_refused(),
        }
    }

    fn assert_consistent(&mut self) {
        for task in &self.open {
            let known = self
                .world
                .scheduler
                .broker
                .assert_consistent(task, self.world.now);
            assert!(known, "{task} is forgotten");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn random_events_keep_the_state_consistent(ops in prop::collection::vec(op(), 1..120)) {
        let mut fuzz = Fuzz::new();
        let count = ops.len();
        for op in ops {
            fuzz.apply(op);
            fuzz.assert_consistent();
            prop_assert!(fuzz.world.scheduler.broker.live() <= count + 12);
        }
    }

    #[test]
    fn all_requests_are_launched_after_random_events(ops in prop::collection::vec(op(), 1..80)) {
        let mut fuzz = Fuzz::new();
        for op in ops {
            fuzz.apply(op);
        }
        fuzz.apply(Op::Subscribe);
        fuzz.apply(Op::ResumeLaunches);
        for round in 0..60 {
            fuzz.apply(Op::Wait(1_000));
            for role in [0, 1] {
                // New agents, because maintenance of the others may be planned.
                fuzz.offer(0, 10 + round, 16.0, role, false);
            }
            fuzz.confirm_all();
            if fuzz.world.scheduler.broker.queued() == 0 {
                break;
            }
        }
        prop_assert_eq!(fuzz.world.scheduler.broker.queued(), 0);
        fuzz.assert_consistent();
    }
}

#[test]
fn updates_of_unknown_tasks_are_not_kept() {
    let mut fuzz = Fuzz::new();
    for n in 0..100_000 {
        let id = meson_mesos::types::TaskId::new(task(n).to_string());
        let status = TaskStatus::new(id, TaskState::Unknown);
        fuzz.apply(Op::Update(Box::new(status)));
    }
    assert_eq!(fuzz.world.scheduler.broker.live(), 0);
    assert_eq!(fuzz.world.scheduler.broker.status().reconciling, 0);
}
