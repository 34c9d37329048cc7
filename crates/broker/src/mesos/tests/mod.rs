//! The broker together with the translator: which calls follow from which events of a Mesos master.

mod fuzz;
mod offers;
mod resources;
mod sessions;

use std::ops::Deref;

use meson_core::ids::TaskId;
use meson_core::matching::Shape;
use meson_core::run::FailureClass;
use meson_core::units::{Bytes as Size, Timestamp};
use meson_mesos::scheduler::{Call, Event, Offers, Rescind, Update};
use meson_mesos::types::{
    AgentId, CommandInfo, Data, FrameworkId, Offer, OfferId, Resource, StatusSource, TaskInfo,
    TaskState, TaskStatus,
};

use super::{ExecutorTemplate, OfferOptions, Reaction, Scheduler, StepUsers, Translated};
use crate::fixtures::{resources, shape, task};
use crate::messages::AttemptState;
use crate::settings::Settings;
use crate::state::{Input, Output, TaskSignal};

/// A broker with a session at a Mesos master, which is played by the tests.
struct World {
    scheduler: Scheduler,
    now: Timestamp,
}

impl Deref for Reaction {
    type Target = [Output];

    fn deref(&self) -> &[Output] {
        &self.outputs
    }
}

fn offer(id: &str, agent: &str, cpus: u64) -> Offer {
    Offer {
        id: OfferId::new(id),
        agent_id: AgentId::new(agent),
        hostname: format!("{agent}.example"),
        resources: vec![
            Resource::scalar("cpus", cpus as f64),
            Resource::scalar("mem", 1024.0),
        ],
        ..Offer::default()
    }
}

fn options(settings: &Settings) -> OfferOptions {
    let roles = settings.roles().into_iter();
    OfferOptions {
        roles: roles.map(str::to_owned).collect(),
        default_role: settings.role.clone(),
        executor: ExecutorTemplate {
            command: CommandInfo::shell("meson-executor"),
            resources: resources(0, 32),
        },
        users: StepUsers::default(),
        constrain_offers: true,
    }
}

impl World {
    fn new() -> Self {
        Self::with(|_| {}, |_| {})
    }

    fn with(
        change_settings: impl FnOnce(&mut Settings),
        change_options: impl FnOnce(&mut OfferOptions),
    ) -> Self {
        let mut settings = Settings::new("*");
        change_settings(&mut settings);
        let mut options = options(&settings);
        change_options(&mut options);
        let mut world = Self {
            scheduler: Scheduler::new(settings, options),
            now: Timestamp(1_000_000),
        };
        world.start_session();
        world
    }

    fn start_session(&mut self) -> Reaction {
        let framework = FrameworkId::new("f");
        self.scheduler.start_session(framework, self.now)
    }

    fn input(&mut self, input: Input) -> Reaction {
        self.scheduler.input(input, self.now)
    }

    fn event(&mut self, event: Event) -> Reaction {
        self.scheduler.event(event, self.now)
    }

    fn wait(&mut self, ms: u64) -> Reaction {
        self.now = Timestamp(self.now.0 + ms);
        self.scheduler.tick(self.now)
    }

    fn enqueue(&mut self, n: u32, cpus: u64) -> Reaction {
        self.enqueue_for("ada", n, cpus)
    }

    fn enqueue_for(&mut self, owner: &str, n: u32, cpus: u64) -> Reaction {
        self.input(Input::Enqueue {
            task: task(n),
            shape: shape(cpus),
            owner: owner.to_owned(),
            deadline: None,
        })
    }

    fn offer(&mut self, id: &str, agent: &str, cpus: u64) -> Reaction {
        self.offers(vec![offer(id, agent, cpus)])
    }

    fn offers(&mut self, offers: Vec<Offer>) -> Reaction {
        self.event(Event::Offers(Offers { offers }))
    }

    fn rescind(&mut self, offer: &str) -> Reaction {
        let offer_id = OfferId::new(offer);
        self.event(Event::Rescind(Rescind { offer_id }))
    }

    fn confirm(&mut self, n: u32) -> Reaction {
        self.input(self.scheduler.broker.confirmation(task(n)))
    }

    fn update(&mut self, n: u32, state: TaskState, uuid: &str) -> Reaction {
        let status = TaskStatus {
            uuid: Some(Data::from(uuid)),
            agent_id: Some(AgentId::new("a")),
            source: Some(StatusSource::Executor),
            ..TaskStatus::new(meson_mesos::types::TaskId::new(task(n).to_string()), state)
        };
        self.event(Event::Update(Update { status }))
    }

    /// A task that runs on agent `a`.
    fn running(n: u32) -> Self {
        let mut world = Self::new();
        world.enqueue(n, 1);
        world.offer("o1", "a", 4);
        world.confirm(n);
        world.update(n, TaskState::Running, "1");
        world
    }
}

impl Reaction {
    fn count(&self, is_wanted: impl Fn(&Call) -> bool) -> usize {
        self.calls.iter().filter(|call| is_wanted(call)).count()
    }

    fn placed(&self) -> Vec<TaskId> {
        let placed = self.iter().filter_map(|output| match output {
            Output::Signal(task, TaskSignal::Placed { .. }) => Some(task.clone()),
            _ => None,
        });
        placed.collect()
    }

    /// Returns the launched tasks as the master receives them.
    fn launched(&self) -> Vec<TaskInfo> {
        let accepts = self.calls.iter().filter_map(|call| match call {
            Call::Accept(accept) => Some(accept),
            _ => None,
        });
        let launches = accepts.flat_map(|accept| &accept.operations);
        let launches = launches.filter_map(|operation| operation.launch.clone());
        launches.flat_map(|launch| launch.task_infos).collect()
    }

    fn failure(&self) -> Option<FailureClass> {
        self.iter().find_map(|output| match output {
            Output::Signal(
                _,
                TaskSignal::State {
                    state: AttemptState::Failed { class, .. },
                    ..
                },
            ) => Some(*class),
            _ => None,
        })
    }
}

fn is_revive(call: &Call) -> bool {
    matches!(call, Call::Revive(_))
}

fn is_suppress(call: &Call) -> bool {
    matches!(call, Call::Suppress(_))
}

fn is_decline(call: &Call) -> bool {
    matches!(call, Call::Decline(_))
}
