//! The broker's decisions, as a state machine without clock, socket or thread.
//!
//! ```text
//!   Input ──► Broker::handle ──► Output     for each thing that happens
//!             Broker::tick   ──► Output     once after a burst of inputs, and when `next_tick` is due
//! ```
//!
//! | file | content |
//! |---|---|
//! | `input` | [`Input`] and [`Output`] |
//! | `requests` | messages of step actors |
//! | `session`, `events`, `updates` | start and end of sessions; agents and capacity; states of tasks |
//! | `place`, `release` | places and launches tasks; releases capacity, and describes demand |
//! | `periodic` | reconciliation, repeated kills, the circuit breaker, and when to tick next |
//! | `gang` | attempts of several tasks, which are placed and launched together |
//! | `workers` | tasks that run several attempts |
//! | `displacement` | stops preemptible tasks for requests with a higher priority |
//! | `async_steps` | starts async steps by their measured use |
//! | `threads` | divides the idle cores of one machine |
//! | `manager_queue` | launched tasks that wait in the queue of their resource manager |
//! | `launch_failures` | decides whether a failed launch counts for its step |
//! | `memory` | finds the task that used too much memory, if several share a container |
//! | `task`, `tasks`, `step`, `role` | data about one task, all tasks, one step, one role |
//! | `agents`, `queue` | agents with their capacity; waiting requests, and why they wait |
//! | the other files | one rule each: [`circuit_breaker`], [`hold_timeout`], [`maintenance`], [`ports`], [`rate_limiter`], [`recent`], [`reconciler`] |
//!
//! All of it may import [`manager`](crate::manager), [`messages`](crate::messages), `settings` and `stats`, but no
//! particular resource manager.

mod agents;
mod async_steps;
mod circuit_breaker;
mod displacement;
mod events;
mod gang;
mod hold_timeout;
mod input;
mod launch_failures;
mod maintenance;
mod manager_queue;
mod memory;
mod periodic;
mod place;
mod ports;
mod queue;
mod rate_limiter;
mod recent;
mod reconciler;
mod release;
mod requests;
mod role;
mod session;
mod step;
mod task;
mod tasks;
#[cfg(test)]
mod tests;
mod threads;
mod updates;
mod workers;

use std::collections::{BTreeMap, BTreeSet};

use meson_core::ids::TaskId;
use meson_core::matching::Predicate;
use meson_core::resources::Resources;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::{BreakerView, PoolView, Reason};
use rand::SeedableRng;
use rand::rngs::StdRng;

use self::circuit_breaker::CircuitBreaker;
use self::displacement::Displacements;
use self::hold_timeout::HoldTimeout;
pub use self::input::{Input, Output, TaskSignal};
use self::maintenance::MaintenanceSchedule;
use self::queue::QueuedRequest;
use self::rate_limiter::RateLimiter;
use self::recent::RecentAcknowledgements;
use self::reconciler::Reconciler;
use self::role::RoleState;
use self::tasks::Tasks;
use self::workers::Workers;
use crate::manager::TaskUpdate;
use crate::messages::Waiting;
use crate::settings::Settings;
use crate::stats::{Stats, Status};

/// Most tasks that are tracked without a request of a step actor. No run has more, so more are an error or an attack.
const MAX_TASKS: usize = 2_000_000;

/// Most kill commands per second, and at once after a pause. Ten thousand tasks may be cancelled in one instant, and
/// their kills must not delay other commands.
const KILLS_PER_SECOND: u32 = 1_000;

/// The pause between two uses of the capacity has one millisecond for this number of agents.
const AGENTS_PER_MS: usize = 200;

/// The state of a broker.
#[derive(Debug)]
pub struct Broker {
    settings: Settings,
    /// The id of the last session.
    session: Option<String>,
    connected: bool,
    /// See [`Session::exclusive`](crate::manager::Session::exclusive).
    exclusive: bool,
    /// Launches and releases in this session; see [`Capacity::observed`](crate::manager::Capacity::observed).
    commands: u64,
    roles: BTreeMap<String, RoleState>,
    /// Tasks that have left the queue.
    tasks: Tasks,
    workers: Workers,
    displacements: Displacements,
    /// Resources that the tasks of each owner hold.
    held: BTreeMap<String, Resources>,
    thread_shares: threads::ThreadShares,
    async_steps: async_steps::AsyncSteps,
    reconciler: Reconciler,
    /// Updates that were sent to step actors and are not acknowledged yet. If a step actor ends before it has
    /// committed one, the next step actor gets it from here. The agent would repeat it only after 10 s or more.
    unacknowledged: BTreeMap<TaskId, TaskUpdate>,
    recent: RecentAcknowledgements,
    breaker: CircuitBreaker,
    /// The hosts that were reported as set aside.
    set_aside: BTreeSet<String>,
    launch_limit: RateLimiter,
    kill_limit: RateLimiter,
    hold_timeout: HoldTimeout,
    maintenance: MaintenanceSchedule,
    /// Tasks that are launched and do not run yet.
    starting: usize,
    next_implicit: Timestamp,
    next_explicit: Timestamp,
    last_tick: Timestamp,
    /// When capacity may be matched, used and released again.
    next_settle: Timestamp,
    /// There was an input since that was done last.
    unsettled: bool,
    random: StdRng,
    stats: Stats,
}

impl Broker {
    /// Returns a broker without a session.
    pub fn new(settings: Settings) -> Self {
        let roles = settings.roles().into_iter();
        let roles = roles.map(|role| (role.to_owned(), RoleState::new(role)));
        Self {
            session: None,
            connected: false,
            exclusive: false,
            commands: 0,
            roles: roles.collect(),
            tasks: Tasks::default(),
            workers: Workers::default(),
            displacements: Displacements::default(),
            held: BTreeMap::new(),
            thread_shares: BTreeMap::new(),
            async_steps: async_steps::AsyncSteps::default(),
            reconciler: Reconciler::default(),
            unacknowledged: BTreeMap::new(),
            recent: RecentAcknowledgements::default(),
            breaker: CircuitBreaker::default(),
            set_aside: BTreeSet::new(),
            launch_limit: RateLimiter::new(settings.pacing.per_second),
            kill_limit: RateLimiter::new(KILLS_PER_SECOND),
            hold_timeout: HoldTimeout::default(),
            maintenance: MaintenanceSchedule::new(&settings),
            starting: 0,
            next_implicit: Timestamp(0),
            next_explicit: Timestamp(0),
            last_tick: Timestamp(0),
            next_settle: Timestamp(0),
            unsettled: false,
            random: StdRng::seed_from_u64(settings.seed),
            stats: Stats::default(),
            settings,
        }
    }

    /// Handles an input. Call [`tick`](Self::tick) after a burst of them.
    pub fn handle(&mut self, input: Input, now: Timestamp, out: &mut Vec<Output>) {
        let start = out.len();
        match input {
            Input::SessionStarted { id, exclusive } => {
                self.session_started(id, exclusive, now, out);
            }
            Input::SessionEnded => self.session_ended(out),
            Input::Event(event) => self.event(event, now, out),
            Input::Enqueue {
                task,
                shape,
                owner,
                deadline,
            } => {
                let request = QueuedRequest {
                    shape,
                    owner,
                    deadline,
                    since: now,
                };
                self.enqueue(task, request, now, out);
            }
            Input::EnqueueWithBacklog {
                task,
                shape,
                owner,
                deadline,
                backlog,
            } => {
                let request = QueuedRequest {
                    shape,
                    owner,
                    deadline,
                    since: backlog.since.unwrap_or(now).min(now),
                };
                self.enqueue(task.clone(), request, now, out);
                self.set_backlog(&task, backlog);
            }
            Input::Recount { task, backlog } => self.set_backlog(&task, backlog),
            Input::Confirm {
                task,
                agents,
                payload,
            } => self.confirm(task, &agents, payload, now, out),
            Input::Adopt { task, agent, claim } => {
                self.adopt(task, agent, claim.as_deref(), now, out);
            }
            Input::Kill { task, agent } => self.kill(task, agent, now, out),
            Input::Acknowledge { task, agent, uuid } => self.acknowledge(task, agent, uuid, out),
            Input::Unobserved(task) => self.unobserved(&task, now, out),
            Input::Wanted { task, wanted } => self.wanted(&task, wanted, now, out),
            Input::Work { worker, request } => self.work(&worker, request, now, out),
            Input::ResumeLaunches => {
                if self.breaker.close() {
                    self.launches_resumed(out);
                }
            }
        }
        self.address_workers(out, start);
        self.tasks.reindex();
        self.unsettled = true;
    }

    /// Places, launches and releases, and does everything else that is due.
    pub fn tick(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        let start = out.len();
        self.last_tick = now;
        self.expire_workers(now, out);
        self.end_holds(now, out);
        self.update_breaker(now, out);
        self.update_faults(now, out);
        if self.connected {
            if self.next_settle <= now {
                self.settle(now, out);
            }
            self.reconcile(now, out);
            self.make_room_for_urgent(now);
        }
        self.vacate_agents(now);
        self.check_unobserved(now, out);
        self.repeat_kills(now, out);
        self.address_workers(out, start);
        self.answer_windows(now, out);
        for role in self.roles.values_mut() {
            role.queue.prune_backlogs();
        }
        self.tasks.reindex();
    }

    /// Uses the capacity of all agents. The time for this grows with their number, so in large clusters it handles the
    /// requests of some milliseconds together.
    fn settle(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        self.resume_after_limits(now);
        self.place(now, out);
        self.fill_windows(now, out);
        self.launch(now, out);
        self.release_unused(now, out);
        self.send_demand(out);
        let agents = self.roles.values().map(|role| role.agents.len());
        let pause = agents.sum::<usize>() / AGENTS_PER_MS;
        self.next_settle = now.after(Duration(pause as u64));
        self.unsettled = false;
    }

    /// Explains why a task waits. `None`: it is not in the queue.
    pub fn explain(&mut self, task: &TaskId, now: Timestamp) -> Option<Waiting> {
        if let Some(mut waiting) = self.explain_launched(task) {
            waiting.reasons.extend(self.explain_closed(task));
            return Some(waiting);
        }
        let connected = self.connected;
        let mut waiting = self.roles.values_mut().find_map(|role| {
            let agents = role.agents.present().count();
            role.queue.explain(task, connected, agents, now)
        })?;
        let mut closed = self.explain_closed(task);
        closed.extend(self.explain_async(task));
        if !closed.is_empty() {
            // The broker has released the capacity of these agents itself.
            waiting.reasons.retain(|it| it.code != "no_offers");
            waiting.reasons.splice(..0, closed);
        }
        waiting
            .reasons
            .splice(..0, self.displacements.explain(task));
        if let Some(pause) = self.breaker.pause() {
            let text = format!(
                "launches are paused: {}; they resume by themselves, or with `mesonctl pool release`",
                pause.reason
            );
            waiting.reasons.insert(0, Reason::new("brake", text));
        } else if self.roles.values().any(RoleState::is_limited) {
            let text = "the limit for starting tasks is reached".to_owned();
            waiting.reasons.insert(0, Reason::new("pacing", text));
        } else if self.roles.values().any(|role| role.machine_full) && !waiting.fits_no_agent {
            let text = "other steps have requested the processors or the memory of this machine"
                .to_owned();
            waiting.reasons.insert(0, Reason::new("cpus", text));
        } else if waiting.reasons.is_empty() && self.workers.are_leaving() {
            let text = "idle workers are giving their resources back".to_owned();
            waiting.reasons.push(Reason::new("workers", text));
        }
        let leaving = Predicate::Leaving.code();
        if waiting.reasons.iter().any(|it| it.code == leaving) {
            let remark = self.maintenance_remark(now);
            waiting
                .reasons
                .extend(remark.map(|text| Reason::new("remark", text)));
        }
        Some(waiting)
    }

    /// Returns the present state, for metrics.
    pub fn status(&self) -> Status {
        Status {
            connected: self.connected,
            queued: self.queued(),
            live: self.live(),
            starting: self.starting,
            agents: self.present_agents(),
            unacknowledged: self.unacknowledged.len(),
            reconciling: self.reconciler.len(),
            paused: self.breaker.pause().is_some(),
        }
    }

    /// Returns the present state, for people.
    pub fn view(&self, pool: &str, now: Timestamp) -> PoolView {
        let status = self.status();
        let unreachable: BTreeSet<&str> = self
            .roles
            .values()
            .flat_map(|role| role.agents.unreachable(now))
            .collect();
        let (busy, idle) = self.workers.count();
        PoolView {
            shard: None,
            busy_workers: busy as u64,
            idle_workers: idle as u64,
            name: pool.to_owned(),
            connected: status.connected,
            framework: self.session.clone(),
            queued: status.queued as u64,
            live: status.live as u64,
            starting: status.starting as u64,
            agents: status.agents as u64,
            unreachable_hosts: unreachable.into_iter().map(|id| self.host_of(id)).collect(),
            roles: self.roles.keys().cloned().collect(),
            remarks: [
                self.set_aside_remarks(),
                Vec::from_iter(self.maintenance_remark(now)),
            ]
            .concat(),
            problem: None,
            breaker: self.breaker.pause().map(|pause| BreakerView {
                reason: pause.reason.clone(),
                since: pause.since.to_rfc3339(),
                released_at: self
                    .breaker
                    .closes_at(&self.settings.breaker)
                    .map(Timestamp::to_rfc3339),
            }),
        }
    }

    /// Returns the counts since the broker started.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Returns how many requests wait for a place, with the backlogs of their steps.
    pub fn queued(&self) -> usize {
        self.roles.values().map(|role| role.queue.len()).sum()
    }

    /// Returns how many tasks are placed or launched and have not ended.
    pub fn live(&self) -> usize {
        self.tasks.len()
    }

    fn present_agents(&self) -> usize {
        if let [role] = &self.roles.values().collect::<Vec<_>>()[..] {
            return role.agents.present().count();
        }
        let all = self.roles.values().flat_map(|role| role.agents.present());
        all.collect::<BTreeSet<_>>().len()
    }

    /// Returns the state of an owner's role.
    fn role_of(&self, owner: &str) -> Option<&RoleState> {
        self.roles.get(self.settings.role_of(owner))
    }

    fn role_of_mut(&mut self, owner: &str) -> Option<&mut RoleState> {
        self.roles.get_mut(self.settings.role_of(owner))
    }

    /// Returns the host name of an agent, or its id if the name is unknown.
    fn host_of(&self, agent: &str) -> String {
        let mut roles = self.roles.values();
        let name = roles.find_map(|role| {
            let name = role.agents.hostname(agent)?;
            (!name.is_empty()).then(|| name.to_owned())
        });
        name.unwrap_or_else(|| agent.to_owned())
    }
}
