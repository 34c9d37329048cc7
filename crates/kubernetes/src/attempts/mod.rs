//! Follows each attempt, from its Pod and the commands of the broker. It only decides: observations come in, [`Action`]s
//! come out.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use k8s_openapi::api::core::v1::{Event, Pod};
use meson_broker::manager::{LaunchTask, TaskFailure, TaskReport, TaskUpdate};
use meson_core::ids::TaskId;
use meson_core::resources::Resources;
use meson_core::run::Seat;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::pod::PodResult;

use crate::exclusion::Stranded;
use crate::nodes::Use;
use crate::objects::{EXCLUDED, Note, name, note};
use crate::sandbox;
use crate::verdict::{State, state};

/// A final update that is not acknowledged is reported again after this time.
const REPORT_AGAIN: Duration = Duration::from_secs(10);
/// How long Kubernetes may try to pull an image or to create a container.
const START_WITHIN: Duration = Duration::from_secs(300);
/// A kubelet ends a deleted Pod within its grace period of a minute. After this time, its node counts as unreachable.
const END_WITHIN: Duration = Duration::from_secs(180);
/// A class offers no capacity if one of its Pods waits longer than this for a node.
const NODE_WITHIN: Duration = Duration::from_secs(3);
/// After this time, other Pods may pass a waiting one. It may fit on no node, for example because of its volumes.
const PASS_AFTER: Duration = Duration::from_secs(300);
/// How long a Pod may have a node without a sandbox. The cause is examined again at this interval.
const SANDBOX_WITHIN: Duration = Duration::from_secs(300);

/// Something to do.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Action {
    /// Create Secret and Pod.
    Create {
        task: Box<LaunchTask>,
        place: String,
    },
    /// Let Kubernetes end the Pod.
    Delete(TaskId),
    /// Remove Pod and Secret: the result is stored.
    Remove(TaskId),
    /// Read the Pod again: the list does not contain it.
    Read(TaskId),
    /// Prevent the creation of this attempt.
    Forbid(TaskId),
    /// Read the result from the artifact store, by its digest.
    Fetch(TaskId, String),
    /// Read the events of a Pod that has no sandbox.
    Examine(TaskId),
    /// Tell the broker that the node of this Pod cannot start it, and why.
    BlameNode(TaskId, String),
    Report(TaskUpdate),
}

/// Why the namespace does not accept a Pod now.
pub(crate) enum Hold {
    Quota(String),
    Blocked(String),
}

#[derive(Default)]
struct Attempt {
    place: String,
    resources: Resources,
    state: Option<State>,
    /// Since when it has this state.
    since: Timestamp,
    /// Identifies the Pod.
    uid: Option<String>,
    killed: bool,
    excludes_nodes: bool,
    /// Only while its Pod has a node without a sandbox: when to look for the cause.
    examine_at: Option<Timestamp>,
    may_wait_for_volume: bool,
    hold: Option<Hold>,
    /// When this session first saw that the Pod is deleted.
    deleted_at: Option<Timestamp>,
    /// The final update, until it is acknowledged.
    end: Option<TaskUpdate>,
    reported_at: Option<Timestamp>,
    /// Pod and Secret are being removed.
    removed: bool,
}

/// All attempts, by task id.
#[derive(Default)]
pub(crate) struct Attempts {
    all: BTreeMap<TaskId, Attempt>,
    pub(crate) stranded: Stranded,
}

impl Attempts {
    /// Starts an attempt.
    pub(crate) fn launch(
        &mut self,
        task: LaunchTask,
        place: &str,
        now: Timestamp,
        actions: &mut Vec<Action>,
    ) {
        if self.all.contains_key(&task.task) {
            tracing::warn!(task = %task.task, "ignored a second launch");
            return;
        }
        let attempt = Attempt::new(place, task.resources, now);
        self.all.insert(task.task.clone(), attempt);
        actions.push(Action::Create {
            task: Box::new(task),
            place: place.to_owned(),
        });
    }

    /// Handles an attempt whose Pod cannot be created yet.
    pub(crate) fn held(&mut self, task: &TaskId, hold: Hold, actions: &mut Vec<Action>) {
        if let Some(attempt) = self.all.get_mut(task) {
            attempt.hold = Some(hold);
            actions.push(report(task, Some(attempt), attempt.report(task)));
        }
    }

    /// Returns why Pods are blocked.
    pub(crate) fn blocks(&self) -> BTreeSet<&str> {
        let waiting = self.all.values().filter(|it| it.state.is_none());
        let blocks = waiting.filter_map(|it| match &it.hold {
            Some(Hold::Blocked(why)) => Some(why.as_str()),
            _ => None,
        });
        blocks.collect()
    }

    /// Handles the events of a Pod after [`Action::Examine`].
    pub(crate) fn examined(&mut self, task: &TaskId, events: &[Event], actions: &mut Vec<Action>) {
        if let Some(attempt) = self.all.get_mut(task).filter(|it| it.lacks_sandbox())
            && let Some(fault) = sandbox::fault(events, attempt.may_wait_for_volume)
        {
            let message = format!("the Pod got no sandbox on its node: {fault}");
            attempt.ended(task, TaskReport::Failed(TaskFailure::not_started(&message)));
            actions.push(Action::BlameNode(task.clone(), message));
        }
    }

    /// Handles an attempt that Kubernetes does not accept.
    pub(crate) fn refused(
        &mut self,
        task: &TaskId,
        failure: TaskFailure,
        actions: &mut Vec<Action>,
    ) {
        if self.all.remove(task).is_some() {
            actions.push(report(task, None, TaskReport::Failed(failure)));
        }
    }

    /// Handles the current content of a Pod. Returns its task. `None`: the Pod is not Meson's.
    pub(crate) fn seen(
        &mut self,
        pod: &Pod,
        now: Timestamp,
        actions: &mut Vec<Action>,
    ) -> Option<TaskId> {
        let Note {
            task,
            slot: place,
            resources,
        } = note(pod)?;
        let attempt = self.all.entry(task.clone());
        let attempt = attempt.or_insert_with(|| Attempt::new(&place, resources, now));
        attempt.uid.clone_from(&pod.metadata.uid);
        let notes = pod.metadata.annotations.as_ref();
        attempt.excludes_nodes = notes.is_some_and(|it| it.contains_key(EXCLUDED));
        let examine_at = attempt.examine_at.unwrap_or(now.after(SANDBOX_WITHIN));
        attempt.examine_at = sandbox::is_missing(pod).then_some(examine_at);
        attempt.may_wait_for_volume = sandbox::may_wait_for_volume(pod);
        if attempt.removed || attempt.end.is_some() {
            return Some(task);
        }
        let before = attempt.report(&task);
        if pod.metadata.deletion_timestamp.is_some() {
            attempt.deleted_at.get_or_insert(now);
        }
        let state = match state(pod) {
            State::Running | State::Starting(_) if attempt.is_overdue(now) => State::Unreachable,
            state => state,
        };
        if attempt.state.as_ref() == Some(&state) && before == attempt.report(&task) {
            return Some(task);
        }
        if attempt.killed && attempt.state.is_none() {
            // The broker has killed it before the Pod existed.
            actions.push(Action::Delete(task.clone()));
        }
        // The scheduler's reason can change while a Pod waits.
        // The time for a container that cannot start begins with its first problem, and not with a long pull.
        let has_problem = |state: &State| matches!(state, State::Starting(Some(_)));
        let kind = |state: &State| (std::mem::discriminant(state), has_problem(state));
        if attempt.state.as_ref().map(kind) != Some(kind(&state)) {
            attempt.since = now;
        }
        attempt.state = Some(state);
        match &attempt.state {
            Some(State::Ended(end)) => match end.result.clone() {
                PodResult::Here(result) => {
                    let report = end.report(result.into());
                    attempt.ended(&task, report);
                }
                PodResult::Stored(digest) => actions.push(Action::Fetch(task.clone(), digest)),
            },
            _ if before != attempt.report(&task) => {
                actions.push(report(&task, Some(attempt), attempt.report(&task)));
            }
            _ => {}
        }
        Some(task)
    }

    /// Handles a complete list of Pods. A cached list can be old, so each missing Pod is read again.
    pub(crate) fn listed(&self, tasks: &BTreeSet<TaskId>, actions: &mut Vec<Action>) {
        for (task, attempt) in &self.all {
            if attempt.state.is_some() && !tasks.contains(task) {
                actions.push(Action::Read(task.clone()));
            }
        }
    }

    /// Handles a Pod that does not exist any more.
    pub(crate) fn gone(&mut self, task: &TaskId) {
        let Some(attempt) = self.all.get_mut(task) else {
            return;
        };
        if attempt.removed {
            self.all.remove(task);
        } else if attempt.end.is_none() {
            let message = "the Pod was deleted together with its result";
            let failure = TaskFailure::infrastructure(message);
            let report = match attempt.killed {
                true => TaskReport::Killed(failure),
                false => TaskReport::Lost(failure),
            };
            attempt.ended(task, report);
        }
    }

    /// Handles the result of an attempt from the artifact store.
    pub(crate) fn fetched(&mut self, task: &TaskId, result: Option<Bytes>) {
        let Some(attempt) = self.all.get_mut(task) else {
            return;
        };
        if let Some(State::Ended(end)) = &attempt.state {
            let report = match result {
                Some(result) => end.report(result),
                None => TaskReport::Failed(TaskFailure::infrastructure(
                    "the artifact store does not contain the result of the step",
                )),
            };
            attempt.ended(task, report);
        }
    }

    /// Handles the success of [`Action::Forbid`]: the attempt was never started, and never will be.
    pub(crate) fn forbidden(&self, task: &TaskId, actions: &mut Vec<Action>) {
        if !self.all.contains_key(task) {
            // A wait of days can outlast more sessions than a step has infrastructure failures.
            let failure = TaskFailure::not_started(
                "the broker began a new session before the Pod was created, which may have waited for a quota",
            );
            actions.push(report(task, None, TaskReport::Failed(failure)));
        }
    }

    /// Returns whether an attempt is still to be created. The broker may have killed it in the meantime.
    pub(crate) fn may_start(&mut self, task: &TaskId, actions: &mut Vec<Action>) -> bool {
        match self.all.get(task) {
            Some(attempt) if attempt.killed => {
                self.all.remove(task);
                let failure = TaskFailure::infrastructure("killed before its Pod was created");
                actions.push(report(task, None, TaskReport::Killed(failure)));
                false
            }
            Some(_) => true,
            None => false,
        }
    }

    pub(crate) fn kill(&mut self, task: &TaskId, actions: &mut Vec<Action>) {
        match self.all.get_mut(task) {
            Some(attempt) => {
                attempt.killed = true;
                if attempt.state.is_some() && attempt.end.is_none() {
                    actions.push(Action::Delete(task.clone()));
                }
            }
            None => actions.push(Action::Forbid(task.clone())),
        }
    }

    pub(crate) fn acknowledge(&mut self, task: &TaskId, uuid: &[u8], actions: &mut Vec<Action>) {
        if let Some(attempt) = self.all.get_mut(task)
            && let Some(end) = &attempt.end
            && end.uuid.as_deref() == Some(uuid)
        {
            attempt.end = None;
            attempt.removed = true;
            actions.push(Action::Remove(task.clone()));
        }
    }

    /// Reports the state of these attempts, or of all if there are none.
    pub(crate) fn reconcile(&mut self, tasks: &[TaskId], actions: &mut Vec<Action>) {
        let all: Vec<TaskId> = self.all.keys().cloned().collect();
        for task in if tasks.is_empty() { &all } else { tasks } {
            match self.all.get_mut(task) {
                None => actions.push(Action::Forbid(task.clone())),
                Some(attempt) if attempt.end.is_some() => attempt.reported_at = None,
                Some(attempt) if attempt.removed => {}
                Some(attempt) => actions.push(report(task, Some(attempt), attempt.report(task))),
            }
        }
    }

    /// Decides what is due.
    pub(crate) fn decide(&mut self, now: Timestamp, actions: &mut Vec<Action>) {
        for (task, attempt) in &mut self.all {
            if let Some(State::Unscheduled(Some(why))) = &attempt.state
                && attempt.excludes_nodes
                && attempt.is_open()
                && self
                    .stranded
                    .gives_up(task, why, now.since(attempt.since), now)
            {
                let failure = TaskFailure::not_started(
                    "the Pod excluded the nodes on which launches fail, and found no other one",
                );
                attempt.ended(task, TaskReport::Failed(failure));
            }
            if attempt.lacks_sandbox() && attempt.examine_at.is_some_and(|it| now >= it) {
                attempt.examine_at = Some(now.after(SANDBOX_WITHIN));
                actions.push(Action::Examine(task.clone()));
            }
            if let Some(State::Starting(Some(problem))) = &attempt.state
                && attempt.is_open()
                && (problem.permanent || now.since(attempt.since) >= START_WITHIN)
            {
                let failure = TaskFailure::new(
                    problem.class,
                    format!("Kubernetes cannot start the container: {}", problem.message),
                    Bytes::new(),
                );
                attempt.ended(task, TaskReport::Failed(failure));
            }
            if matches!(attempt.state, Some(State::Running | State::Starting(_)))
                && attempt.end.is_none()
                && !attempt.removed
                && attempt.is_overdue(now)
            {
                attempt.state = Some(State::Unreachable);
                actions.push(report(task, Some(attempt), TaskReport::Unreachable));
            }
            let is_due = |at: Timestamp| now.since(at) >= REPORT_AGAIN;
            if let Some(end) = &attempt.end
                && attempt.reported_at.is_none_or(is_due)
            {
                attempt.reported_at = Some(now);
                actions.push(Action::Report(end.clone()));
            }
        }
    }

    /// Returns how the Pods use the nodes.
    pub(crate) fn used(&self, now: Timestamp) -> Use {
        let mut used = Use::default();
        for attempt in self.all.values() {
            if attempt.end.is_some() || attempt.removed {
                continue;
            }
            let place = used
                .places
                .entry(attempt.place.clone())
                .or_insert(Resources::ZERO);
            *place = place.plus(&attempt.resources);
            if let Some(State::Unscheduled(reason)) = &attempt.state
                && now.since(attempt.since) >= NODE_WITHIN
                && let Some((class, _)) = attempt.place.rsplit_once('-')
            {
                let reason = reason
                    .clone()
                    .unwrap_or_else(|| "no reason given".to_owned());
                used.waiting.insert(class.to_owned(), reason);
                if now.since(attempt.since) < PASS_AFTER {
                    used.closed.insert(class.to_owned());
                }
            }
            if let Some(State::Starting(Some(problem))) = &attempt.state {
                used.problems.insert(problem.message.clone());
            }
        }
        used
    }
}

impl Attempt {
    fn new(place: &str, resources: Resources, now: Timestamp) -> Self {
        Self {
            place: place.to_owned(),
            resources,
            since: now,
            ..Self::default()
        }
    }

    fn is_open(&self) -> bool {
        self.end.is_none() && !self.killed && !self.removed
    }

    fn lacks_sandbox(&self) -> bool {
        self.is_open() && self.examine_at.is_some() && self.state == Some(State::Starting(None))
    }

    fn is_overdue(&self, now: Timestamp) -> bool {
        self.deleted_at
            .is_some_and(|at| now.since(at) >= END_WITHIN)
    }

    /// Returns the state of an attempt that has not ended.
    fn report(&self, task: &TaskId) -> TaskReport {
        let queued = |why: &str, lacks_room| TaskReport::Queued {
            reason: format!("Pod {} {why}", name(task)),
            lacks_room,
        };
        match &self.state {
            Some(State::Running) if self.killed || self.deleted_at.is_some() => TaskReport::Killing,
            Some(State::Running) => TaskReport::Running { url: None },
            Some(State::Unreachable) => TaskReport::Unreachable,
            // Its result is being read.
            Some(State::Ended(_)) => TaskReport::ResultFollows {
                killed: self.killed,
            },
            Some(State::Unscheduled(Some(why))) => queued(
                &format!("waits for a node: {why}"),
                why.contains("Insufficient "),
            ),
            Some(State::Unscheduled(None)) => queued("waits for the scheduler", false),
            Some(State::Starting(Some(problem))) => {
                queued(&format!("cannot start: {}", problem.message), false)
            }
            Some(State::Starting(None)) => queued(
                "waits for its volumes, network or images; `kubectl describe pod` shows which",
                false,
            ),
            None => match &self.hold {
                Some(Hold::Quota(quota)) => queued(&format!("waits for a quota: {quota}"), true),
                Some(Hold::Blocked(why)) => {
                    queued(&format!("waits until Kubernetes accepts it: {why}"), false)
                }
                None => queued("is not created yet", false),
            },
        }
    }

    fn ended(&mut self, task: &TaskId, report: TaskReport) {
        // The broker acknowledges the update with this id.
        let uuid = self.uid.clone().unwrap_or_else(|| task.to_string());
        self.end = Some(TaskUpdate {
            task: task.clone(),
            agent: Some(Seat::on(&self.place)),
            uuid: Some(uuid.into_bytes()),
            report,
            container: None,
        });
        self.reported_at = None;
    }
}

fn report(task: &TaskId, attempt: Option<&Attempt>, report: TaskReport) -> Action {
    Action::Report(TaskUpdate {
        task: task.clone(),
        agent: attempt.map(|attempt| Seat::on(&attempt.place)),
        uuid: None,
        report,
        container: None,
    })
}

#[cfg(test)]
mod tests;
