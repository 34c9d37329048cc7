//! Translates between the broker and Mesos's scheduler API, without clock or socket.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meson_core::ids::TaskId;
use meson_core::matching::Shape;
use meson_core::resources::Resources;
use meson_core::run::Seat;
use meson_core::units::{Duration, Timestamp};
use meson_mesos::scheduler::{
    Acknowledge, Call, Decline, Event as MesosEvent, Failure, InverseOfferAnswer, InverseOffers,
    Kill, Offers, Reconcile, ReconcileTask, Roles,
};
use meson_mesos::types::{
    AgentId, Data, ExecutorInfo, Filters, FrameworkId, OfferId, StatusReason, StatusSource,
    TaskStatus,
};

use super::MesosPool;
use super::constraints::{SentConstraints, UsefulOffers};
use super::executor::{ExecutorTemplate, StepUsers, as_user, for_gpu_task, start_executor};
use super::launch::accept;
use super::offer_demand::{DemandCall, OfferDemand};
use super::offers::{AgentOffers, outage};
use super::resources::{merge, total};
use super::status;
use crate::manager::{
    CapacityKey, Command, Demand, Event, Launch, TaskFailure, TaskReport, TaskUpdate,
};
use crate::metrics::OfferCounters;

/// How long declined offers are refused. REVIVE ends that.
const REFUSE: Duration = Duration::from_secs(600);
/// The same for agents that are about to go down. If their maintenance is called off, only the next offer shows it.
const REFUSE_LEAVING: Duration = Duration::from_secs(15);
/// Constraints are sent after a request has waited for this time. Most requests find a place before that.
const CONSTRAIN_AFTER: Duration = Duration::from_secs(2);

/// Options of a Mesos pool that concern offers and launches.
#[derive(Debug, Clone)]
pub struct OfferOptions {
    /// All roles of the framework.
    pub roles: BTreeSet<String>,
    /// The role of offers that name none.
    pub default_role: String,
    pub executor: ExecutorTemplate,
    pub users: StepUsers,
    /// See [`MesosPool::constrain_offers`].
    pub constrain_offers: bool,
}

impl OfferOptions {
    pub(super) fn of(pool: &MesosPool) -> Self {
        let roles = pool.settings.roles().into_iter();
        Self {
            roles: roles.map(str::to_owned).collect(),
            default_role: pool.settings.role.clone(),
            executor: pool.executor.clone(),
            users: pool.users.clone(),
            constrain_offers: pool.constrain_offers,
        }
    }
}

/// The translation of one event or command: reports for the broker, and calls for the master.
#[derive(Debug, Default)]
pub struct Translated {
    pub events: Vec<Event>,
    pub calls: Vec<Call>,
}

/// Keeps the offers that are not answered yet, and what the master was told about demand.
#[derive(Debug)]
pub struct Translator {
    options: OfferOptions,
    framework: FrameworkId,
    /// The usual executor of each role, in this session.
    executors: BTreeMap<String, Arc<ExecutorInfo>>,
    agents: BTreeMap<CapacityKey, AgentOffers>,
    roles: BTreeMap<String, RoleDemand>,
    constraints: SentConstraints,
    /// Whether demand has changed since the constraints were checked.
    demand_changed: bool,
    /// Accepted inverse offers, by agent.
    inverse_offers: BTreeMap<String, OfferId>,
    /// Launches and releases in this session; see [`Capacity::observed`](crate::manager::Capacity::observed).
    observed: u64,
    counters: OfferCounters,
}

/// The needs of one role.
#[derive(Debug, Default)]
struct RoleDemand {
    offers: OfferDemand,
    /// Shapes of the waiting requests. Empty if there are too many.
    shapes: Vec<Shape>,
    /// Since when requests wait. `None`: no request waits.
    waiting_since: Option<Timestamp>,
}

impl RoleDemand {
    fn has_waited(&self, now: Timestamp) -> bool {
        let since = self.waiting_since;
        since.is_some_and(|since| now.since(since) >= CONSTRAIN_AFTER)
    }
}

impl Translator {
    pub fn new(options: OfferOptions) -> Self {
        Self::with_counters(options, OfferCounters::default())
    }

    pub(crate) fn with_counters(options: OfferOptions, counters: OfferCounters) -> Self {
        let roles = options.roles.iter();
        let roles = roles.map(|role| (role.clone(), RoleDemand::default()));
        Self {
            framework: FrameworkId::default(),
            executors: BTreeMap::new(),
            agents: BTreeMap::new(),
            roles: roles.collect(),
            constraints: SentConstraints::default(),
            demand_changed: false,
            inverse_offers: BTreeMap::new(),
            observed: 0,
            counters,
            options,
        }
    }

    /// Prepares for a new session of this framework. Offers of an earlier session are void.
    pub fn start_session(&mut self, framework: &FrameworkId) {
        self.framework = framework.clone();
        self.executors.clear();
        self.agents
            .values_mut()
            .for_each(AgentOffers::start_session);
        self.agents.retain(|_, offers| !offers.is_forgettable());
        for role in self.roles.values_mut() {
            role.offers.start_session();
            role.shapes.clear();
            role.waiting_since = None;
        }
        self.constraints.start_session();
        self.inverse_offers.clear();
        self.observed = 0;
    }

    /// Returns how many offers were received, accepted, and how many REVIVE calls were made.
    pub fn counts(&self) -> [u64; 3] {
        let counters = &self.counters;
        [&counters.received, &counters.used, &counters.revives].map(|counter| counter.get())
    }

    /// Translates an event of the master.
    pub fn event(&mut self, event: MesosEvent, now: Timestamp, out: &mut Translated) {
        match event {
            MesosEvent::Offers(offers) => self.offers(offers, now, out),
            MesosEvent::Rescind(rescind) => self.rescinded(&rescind.offer_id, out),
            MesosEvent::InverseOffers(offers) => self.inverse_offers(offers, out),
            MesosEvent::RescindInverseOffer(rescind) => {
                let offers = self.inverse_offers.iter();
                let mut offers = offers.filter(|(_, id)| **id == rescind.inverse_offer_id);
                if let Some(agent) = offers.next().map(|(agent, _)| agent.clone()) {
                    self.inverse_offers.remove(&agent);
                    out.events.push(Event::MaintenanceCancelled(agent));
                }
            }
            MesosEvent::Update(update) => self.update(&update.status, now, out),
            MesosEvent::Message(message) => {
                let agent = message.agent_id.as_str().to_owned();
                out.events.push(Event::AgentSeen(agent));
                out.events.push(Event::Message(message.data.0));
            }
            MesosEvent::Failure(failure) => self.failure(&failure, out),
            _ => {}
        }
    }

    fn offers(&mut self, offers: Offers, now: Timestamp, out: &mut Translated) {
        for role in self.roles.values_mut() {
            role.offers.offers_arrived(now);
        }
        let mut changed = BTreeSet::new();
        for offer in offers.offers {
            self.counters.received.inc();
            let agent = offer.agent_id.as_str().to_owned();
            if offer.unavailability.is_none() {
                self.inverse_offers.remove(&agent);
            }
            let role = offer.allocation_info.as_ref();
            let role = role.and_then(|info| info.role.as_ref());
            let role = role.unwrap_or(&self.options.default_role).clone();
            if let Some(demand) = self.roles.get_mut(&role) {
                demand.offers.offered(now);
            }
            let key = CapacityKey { role, agent };
            self.agents.entry(key.clone()).or_default().add(offer);
            changed.insert(key);
        }
        for key in changed {
            self.report_capacity(&key, out);
        }
    }

    fn rescinded(&mut self, offer: &OfferId, out: &mut Translated) {
        self.counters.rescinded.inc();
        let mut agents = self.agents.iter_mut();
        let had_offer = agents.find_map(|(key, offers)| offers.remove(offer).then(|| key.clone()));
        let Some(key) = had_offer else {
            return;
        };
        out.events.push(Event::CapacityGone(key.clone()));
        self.report_capacity(&key, out);
    }

    /// Accepts requests to free agents for maintenance.
    fn inverse_offers(&mut self, offers: InverseOffers, out: &mut Translated) {
        let mut ids = Vec::new();
        for offer in offers.inverse_offers {
            if let Some(agent) = &offer.agent_id {
                let agent = agent.as_str().to_owned();
                self.inverse_offers.insert(agent.clone(), offer.id.clone());
                let outage = outage(&offer.unavailability);
                out.events.push(Event::Maintenance { agent, outage });
            }
            ids.push(offer.id);
        }
        if ids.is_empty() {
            return;
        }
        self.counters.inverse_offers.inc_by(ids.len() as u64);
        out.calls
            .push(Call::AcceptInverseOffers(InverseOfferAnswer {
                inverse_offer_ids: ids,
                filters: None,
            }));
    }

    fn update(&mut self, status: &TaskStatus, now: Timestamp, out: &mut Translated) {
        let agent = status.agent_id.as_ref();
        // Other updates of the master do not show that the agent is connected.
        let is_connected = status.reason == Some(StatusReason::AgentReregistered)
            || status.source != Some(StatusSource::Master);
        if let Some(agent) = agent.filter(|_| is_connected) {
            let agent = agent.as_str().to_owned();
            out.events.push(Event::AgentSeen(agent));
        }
        if let Some(agent) = agent.filter(|_| status.reason == Some(StatusReason::AgentDraining)) {
            // The agent drops all launches until its executors have ended, even if it is reactivated.
            for (key, offers) in &mut self.agents {
                if key.agent == agent.as_str() {
                    offers.dismiss_executors(&key.agent, now, &mut out.calls);
                }
            }
        }
        if let Ok(task) = status.task_id.as_str().parse::<TaskId>() {
            out.events.push(Event::Update(status::update(task, status)));
            return;
        }
        tracing::warn!(task = status.task_id.as_str(), state = %status.state, "ignored the update of a task with an invalid id");
        if let (Some(agent), Some(uuid)) = (agent, &status.uuid) {
            out.calls.push(Call::Acknowledge(Acknowledge {
                agent_id: agent.clone(),
                task_id: status.task_id.clone(),
                uuid: uuid.clone(),
            }));
        }
    }

    /// Handles the end of an executor or the loss of an agent. Executors that end normally are reported too. Their tasks
    /// have updates of their own.
    fn failure(&mut self, failure: &Failure, out: &mut Translated) {
        let Some(agent) = &failure.agent_id else {
            return;
        };
        let agent = agent.as_str().to_owned();
        let Some(executor) = &failure.executor_id else {
            self.agents
                .retain(|key, offers| key.agent != agent || !offers.is_empty());
            out.events.push(Event::AgentLost(agent));
            return;
        };
        let mut keys = Vec::new();
        for (key, offers) in &mut self.agents {
            if key.agent == agent {
                offers.executor_ended(executor);
                keys.push(key.clone());
            }
        }
        out.events.push(Event::AgentSeen(agent));
        for key in keys {
            // A new executor needs a part of the offers.
            self.report_capacity(&key, out);
        }
    }

    fn executor(&mut self, role: &str) -> Arc<ExecutorInfo> {
        let executor = self.executors.entry(role.to_owned());
        let new = || Arc::new(self.options.executor.info(&self.framework, role));
        Arc::clone(executor.or_insert_with(new))
    }

    /// Reports the capacity of an agent, if it has offers.
    fn report_capacity(&mut self, key: &CapacityKey, out: &mut Translated) {
        let executor = self.executor(&key.role);
        let overhead = &self.options.executor.resources;
        let offers = self.agents.get(key);
        let capacity =
            offers.and_then(|it| it.capacity(&key.role, &executor, overhead, self.observed));
        out.events.extend(capacity.map(Event::Capacity));
    }

    /// Translates a command of the broker.
    pub fn command(&mut self, command: Command, now: Timestamp, out: &mut Translated) {
        let task_id = |task: &TaskId| meson_mesos::types::TaskId::new(task.to_string());
        match command {
            Command::Launch(launch) => self.launch(launch, out),
            Command::Release(keys) => self.release(&keys, now, out),
            Command::Demand(demand) => self.demand(demand, now),
            Command::Kill { task, agent } => out.calls.push(Call::Kill(Kill {
                task_id: task_id(&task),
                agent_id: agent.map(AgentId::new),
                kill_policy: None,
            })),
            Command::Acknowledge { task, agent, uuid } => {
                out.calls.push(Call::Acknowledge(Acknowledge {
                    agent_id: AgentId::new(agent.id),
                    task_id: task_id(&task),
                    uuid: Data(uuid.into()),
                }));
            }
            Command::Reconcile(tasks) => {
                let tasks = tasks.into_iter().map(|(task, agent)| ReconcileTask {
                    task_id: task_id(&task),
                    agent_id: agent.map(AgentId::new),
                });
                let tasks = tasks.collect();
                out.calls.push(Call::Reconcile(Reconcile { tasks }));
            }
        }
    }

    fn launch(&mut self, launch: Launch, out: &mut Translated) {
        self.observed += 1;
        let Launch { on, tasks } = launch;
        let usual = self.executor(&on.role);
        let offers = self.agents.entry(on.clone()).or_default();
        let (ids, resources) = offers.take();
        let mut resources = merge(resources, &on.role);
        let (mut launched, mut expected) = (Vec::new(), Vec::new());
        let mut left = total(&resources, false);
        for task in tasks {
            let mut usual = match self.options.users.of(&task.owner, &task.payload) {
                Some(user) => as_user(&usual, user),
                None => (*usual).clone(),
            };
            if task.resources.gpus > 0 && !self.options.executor.is_local() {
                expected.push(for_gpu_task(&usual, ""));
                usual = for_gpu_task(&usual, &task.task.to_string());
            } else if !expected.contains(&usual) {
                expected.push(usual.clone());
            }
            let running = offers.running(&usual).cloned();
            let mut needed = task.resources.minus(&task.revocable);
            needed.ports = 0;
            if running.is_none() {
                needed = needed.plus(&self.options.executor.resources);
            }
            if ids.is_empty() || !needed.fits_in(&left) {
                let problem = "the offer was withdrawn before the launch, or has no room for the task's executor";
                out.events.push(Event::Update(TaskUpdate {
                    task: task.task,
                    agent: Some(Seat::on(&on.agent)),
                    uuid: None,
                    report: TaskReport::Failed(TaskFailure::infrastructure(problem)),
                    container: None,
                }));
                continue;
            }
            left = left.minus(&needed);
            let executor = running.unwrap_or_else(|| start_executor(&usual, &mut resources));
            offers.executor_started(&executor, &usual);
            launched.push((task, executor));
        }
        offers.expect(expected, &usual);
        if launched.is_empty() {
            return out.calls.extend(decline(ids, REFUSE_LEAVING));
        }
        self.counters.used.inc_by(ids.len() as u64);
        let call = accept(&on.agent, ids, resources, launched, seconds(REFUSE));
        out.calls.push(call);
    }

    fn release(&mut self, keys: &[CapacityKey], now: Timestamp, out: &mut Translated) {
        self.observed += 1;
        let (mut declined, mut leaving) = (Vec::new(), Vec::new());
        for key in keys {
            let Some(offers) = self.agents.get_mut(key) else {
                continue;
            };
            if let Some(demand) = self.roles.get(&key.role)
                && let Some(executor) = self.executors.get(&key.role)
                && offers.executors_block(
                    &demand.shapes,
                    executor,
                    &self.options.executor.resources,
                )
            {
                offers.dismiss_executors(&key.agent, now, &mut out.calls);
            }
            let has_outage = offers.has_outage();
            let (ids, _) = offers.take();
            if let Some(demand) = self.roles.get_mut(&key.role) {
                demand.offers.declined(ids.len());
            }
            if has_outage {
                leaving.extend(ids);
            } else {
                declined.extend(ids);
            }
        }
        out.calls.extend(decline(declined, REFUSE));
        out.calls.extend(decline(leaving, REFUSE_LEAVING));
    }

    fn demand(&mut self, demand: Demand, now: Timestamp) {
        let Some(role) = self.roles.get_mut(&demand.role) else {
            return;
        };
        self.demand_changed = true;
        role.offers.set(demand.waiting, demand.gangs, demand.grown);
        role.shapes = demand.shapes;
        let since = role.waiting_since.unwrap_or(now);
        role.waiting_since = demand.waiting.then_some(since);
    }

    /// Notes that the master has refused the last UPDATE_FRAMEWORK.
    pub fn constraints_refused(&mut self) {
        self.constraints.refused();
    }

    /// Makes the calls that follow from demand. To be called after a burst of events and commands, and when
    /// [`next_tick`](Self::next_tick) is due.
    pub fn tick(&mut self, now: Timestamp, out: &mut Translated) {
        if self.options.constrain_offers {
            self.update_constraints(now, out);
        }
        let is_only_role = self.roles.len() == 1;
        for (name, role) in &mut self.roles {
            let has_offers = || {
                let mut agents = self.agents.iter();
                agents.any(|(key, offers)| key.role == *name && !offers.is_empty())
            };
            let Some(call) = role.offers.next_call(has_offers, now) else {
                continue;
            };
            // An empty list means all roles.
            let roles = Roles {
                roles: if is_only_role {
                    Vec::new()
                } else {
                    vec![name.clone()]
                },
            };
            out.calls.push(match call {
                DemandCall::Revive => {
                    self.counters.revives.inc();
                    Call::Revive(roles)
                }
                DemandCall::Suppress => {
                    self.counters.suppressions.inc();
                    Call::Suppress(roles)
                }
            });
        }
    }

    /// Removes constraints at once if they harm a request, and makes them stricter now and then.
    fn update_constraints(&mut self, now: Timestamp, out: &mut Translated) {
        let constraints = &mut self.constraints;
        let is_due = constraints.next_due().is_none_or(|at| at <= now);
        if !std::mem::take(&mut self.demand_changed) && !is_due {
            return;
        }
        let waiting = self.roles.iter();
        let waiting = waiting.filter(|(_, role)| role.waiting_since.is_some());
        let harmed: BTreeSet<String> = waiting
            .filter(|(name, role)| !constraints.cover(name, &role.shapes))
            .map(|(name, _)| name.clone())
            .collect();
        let mut changed = constraints.relax(&harmed, now);
        if !changed
            && constraints.may_tighten(now)
            && self.roles.values().any(|role| role.has_waited(now))
        {
            let waited = self.roles.iter().filter(|(_, role)| role.has_waited(now));
            // An offer that lacks only the resources of executors is useful: it leads to their dismissal.
            let overhead = &self.options.executor.resources;
            let reclaimable = self.agents.values().map(|it| it.reclaimable(overhead));
            let reclaimable = reclaimable.fold(Resources::ZERO, |most, it| most.max(&it));
            let useful = waited.map(|(name, role)| {
                let mut shapes = role.shapes.clone();
                for shape in &mut shapes {
                    shape.resources = shape.resources.minus(&reclaimable);
                }
                (name.clone(), UsefulOffers::of(&shapes))
            });
            changed = constraints.tighten(useful.collect(), now);
        }
        if !changed {
            return;
        }
        self.counters.constraint_updates.inc();
        let suppressed = self.roles.iter();
        let suppressed = suppressed.filter(|(_, role)| role.offers.is_suppressed());
        let suppressed = suppressed.map(|(name, _)| name.clone()).collect();
        let call = constraints.call(suppressed);
        out.calls.push(Call::UpdateFramework(call));
        for role in harmed {
            if let Some(role) = self.roles.get_mut(&role) {
                // The master may have held back useful offers.
                role.offers.revive();
            }
        }
    }

    /// Returns when [`tick`](Self::tick) has something to do, if nothing happens before.
    pub fn next_tick(&self) -> Option<Timestamp> {
        let demands = self.roles.values().map(|role| role.offers.next_due());
        let waiting_since = self.roles.values().filter_map(|role| role.waiting_since);
        let constrain = waiting_since
            .min()
            .filter(|_| self.options.constrain_offers);
        let constrain = constrain.map(|since| {
            let due = since.after(CONSTRAIN_AFTER);
            self.constraints
                .next_due()
                .map_or(due, |next| next.max(due))
        });
        demands.flatten().chain(constrain).min()
    }
}

/// Returns the call that declines offers and refuses them for a time, if there are any.
fn decline(offer_ids: Vec<OfferId>, refuse: Duration) -> Option<Call> {
    let filters = Some(Filters::refuse(seconds(refuse)));
    (!offer_ids.is_empty()).then_some(Call::Decline(Decline { offer_ids, filters }))
}

fn seconds(duration: Duration) -> f64 {
    duration.0 as f64 / 1000.0
}
