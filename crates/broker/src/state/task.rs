//! A task that has left the queue, or that another broker has launched.

use meson_core::ids::TaskId;
use meson_core::resources::{MilliCpus, Resources};
use meson_core::run::Seat;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::task::Usage;

use super::queue::QueuedRequest;
use crate::manager::TaskUpdate;

/// First time between two kill commands for a task. Most tasks end after the first one. The time doubles each time.
const KILL_AGAIN: Duration = Duration::from_secs(10);
/// Longest time between two kill commands. When the agent of an unreachable task returns, the task is killed at once.
const KILL_AGAIN_MAX: Duration = Duration::from_secs(300);
/// Most updates that are kept for a task without a step actor.
const MAX_KEPT: usize = 8;

/// A task that has left the queue, or that another broker has launched.
#[derive(Debug, Default)]
pub(super) struct TrackedTask {
    pub(super) agent: Option<String>,
    /// The task that runs this attempt. `None`: it has its own.
    pub(super) worker: Option<Box<TaskId>>,
    /// Resources that are counted for the task. Zero if another broker has launched it and its claim is unknown.
    pub(super) resources: Resources,
    pub(super) owner: String,
    pub(super) stage: Stage,
    /// Whether a step actor receives the updates.
    pub(super) observed: bool,
    /// Whether the agent or executor has reported the task.
    pub(super) reported: bool,
    /// Whether the step actor was informed that the task is unreachable.
    pub(super) unreachable: bool,
    pub(super) killing: bool,
    /// The task is killed to make room, or because its agent goes down for maintenance. The attempt counts as failed, not as killed.
    pub(super) vacating: bool,
    /// The attempt for which it is vacating, if it is not the maintenance.
    pub(super) displaced_by: Option<Box<TaskId>>,
    /// Whether it is vacating because of the maintenance of its agent.
    pub(super) for_maintenance: bool,
    /// How many kill commands were sent.
    pub(super) kills: u32,
    /// When to send the next kill command, or to check whether a run needs the task.
    pub(super) next_action: Option<Timestamp>,
    /// When it was launched. `None` once it runs.
    pub(super) launched_at: Option<Timestamp>,
    /// Its request, if this broker has launched it as a task of its own.
    pub(super) request: Option<Box<QueuedRequest>>,
    pub(super) wait: Option<Box<Wait>>,
    /// The machine that the resource manager has chosen.
    pub(super) host: Option<String>,
    /// The manager's own name for that machine.
    pub(super) node: Option<String>,
    /// The machines that the manager should not choose.
    pub(super) excluded: Vec<String>,
    /// The result of a new worker, until its machine is known.
    pub(super) early_result: Option<bytes::Bytes>,
    /// The container that it runs in, once that is known.
    pub(super) container: Option<String>,
    pub(super) peak_rss_bytes: u64,
    /// The last report of an async step, and the processors that it needs after its second one.
    pub(super) usage: Option<Box<Usage>>,
    pub(super) cpus: Option<MilliCpus>,
    /// Another task in its container used too much memory, so that both end.
    pub(super) bystander: bool,
    /// Number of the newest executor message. Older ones are ignored.
    pub(super) last_message: u64,
    /// Updates that arrived while the task had no step actor.
    pub(super) kept_updates: Vec<TaskUpdate>,
    /// The entry in the index of [`Tasks`](super::tasks::Tasks).
    pub(super) indexed: Option<Due>,
}

/// The state of a task in the queue of its resource manager.
#[derive(Debug)]
pub(super) struct Wait {
    pub(super) reason: String,
    /// Since when it lacks room, or when it last displaced an attempt.
    pub(super) lacks_room_since: Option<Timestamp>,
    /// The resources of the attempts that it has displaced.
    pub(super) freed: Resources,
}

#[derive(Debug, Default)]
pub(super) enum Stage {
    /// Capacity is held for the task until `until`. Then the request returns to the queue.
    Placed {
        request: Box<QueuedRequest>,
        /// The part of its resources that is revocable.
        revocable: Resources,
        since: Timestamp,
        until: Timestamp,
    },
    #[default]
    Launched,
}

/// The next action for a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Due {
    /// Stop holding capacity.
    EndHold(Timestamp),
    /// Send a kill command.
    Kill(Timestamp),
    /// Check whether a run needs the task.
    Check(Timestamp),
}

impl TrackedTask {
    /// Returns a task that capacity is held for.
    pub(super) fn placed(seat: Seat, resources: Resources, owner: String, stage: Stage) -> Self {
        Self {
            resources,
            owner,
            stage,
            observed: true,
            ..Self::found(Some(seat))
        }
    }

    /// Returns a task that another broker has launched.
    pub(super) fn found(seat: Option<Seat>) -> Self {
        Self {
            worker: seat.as_ref().and_then(|seat| seat.worker.clone()),
            agent: seat.map(|seat| seat.id),
            resources: Resources::ZERO,
            ..Self::default()
        }
    }

    pub(super) fn seat(&self) -> Option<Seat> {
        let (id, worker) = (self.agent.clone()?, self.worker.clone());
        Some(Seat { id, worker })
    }

    /// Sets its [`Seat`], unless that is known.
    pub(super) fn found_at(&mut self, seat: Option<&Seat>) {
        if let (None, Some(seat)) = (&self.agent, seat.cloned()) {
            (self.agent, self.worker) = (Some(seat.id), seat.worker);
        }
    }

    /// Returns the next action for the task, and its time.
    pub(super) fn due(&self) -> Option<Due> {
        match &self.stage {
            Stage::Placed { until, .. } => Some(Due::EndHold(*until)),
            Stage::Launched if self.killing => self.next_action.map(Due::Kill),
            Stage::Launched => self.next_action.map(Due::Check),
        }
    }

    pub(super) fn is_launched(&self) -> bool {
        matches!(self.stage, Stage::Launched)
    }

    /// Returns whether it has started, is reachable, and is not being killed.
    pub(super) fn is_running(&self) -> bool {
        let has_started = self.is_launched() && self.launched_at.is_none() && self.wait.is_none();
        has_started && !self.killing && !self.unreachable
    }

    /// Returns whether another broker has launched it, and its resources are unknown.
    pub(super) fn is_uncounted(&self) -> bool {
        self.is_launched() && self.resources == Resources::ZERO
    }

    /// Starts to kill the task. Has no effect if it is being killed already.
    pub(super) fn kill(&mut self, now: Timestamp) {
        if !std::mem::replace(&mut self.killing, true) {
            self.kills = 0;
            self.next_action = Some(now);
        }
    }

    /// Starts to kill a task whose step continues in another attempt.
    pub(super) fn vacate(&mut self, displaced_by: Option<&TaskId>, now: Timestamp) {
        if self.is_launched() && !self.killing {
            self.kill(now);
            self.vacating = true;
            self.displaced_by = displaced_by.cloned().map(Box::new);
        }
    }

    /// Notes that a kill command is sent, and plans the next one.
    pub(super) fn kill_sent(&mut self, now: Timestamp) {
        let wait = Duration(KILL_AGAIN.0 << self.kills.min(5)).min(KILL_AGAIN_MAX);
        self.kills = self.kills.saturating_add(1);
        self.next_action = Some(now.after(wait));
    }

    /// Notes that the task runs. If it is being killed, the kill command may have been lost, and is sent again at once.
    pub(super) fn still_alive(&mut self, now: Timestamp) {
        if self.killing && (self.kills > 1 || self.unreachable) {
            self.kills = 0;
            self.next_action = Some(now);
        }
    }

    /// Keeps an update for the next step actor. If there are too many, the oldest is dropped.
    pub(super) fn keep_update(&mut self, update: TaskUpdate) {
        let is_same = |known: &TaskUpdate| match &update.uuid {
            Some(uuid) => known.uuid.as_ref() == Some(uuid),
            None => *known == update,
        };
        if self.kept_updates.iter().any(is_same) {
            return;
        }
        if self.kept_updates.len() >= MAX_KEPT {
            self.kept_updates.remove(0);
        }
        self.kept_updates.push(update);
    }
}

/// Returns the tasks of an attempt that have left the queue, by rank.
pub(super) fn members<'a>(
    tasks: &'a std::collections::BTreeMap<TaskId, TrackedTask>,
    task: &TaskId,
) -> impl Iterator<Item = (&'a TaskId, &'a TrackedTask)> {
    let first = task.first();
    tasks
        .range(first.clone()..)
        .take_while(move |(other, _)| other.is_same_attempt(&first))
}
