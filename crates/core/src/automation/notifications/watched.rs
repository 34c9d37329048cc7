//! Finds the events in the state of a run.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Notification, NotifiedRun};
use crate::automation::{Entry, RunFacts};
use crate::definition::NotifyOn;
use crate::ids::TaskId;
use crate::run::{RunHeader, RunState, RunStatus};
use crate::units::Timestamp;

/// Maximum number of failed steps in a notification.
const MAX_STEPS: usize = 10;

/// A run with events to announce. Its name is the id of the run. It is deleted after the end of the run was announced.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchedRun {
    /// The targets of the workflow with their events.
    pub(super) notify: BTreeMap<String, BTreeSet<NotifyOn>>,
    /// The number of retries of the run. Its end before this retry was announced.
    pub(super) generation: u32,
    /// The deadline. `None`: the run has none.
    pub(super) late_at: Option<Timestamp>,
    /// When the run failed, if it was retried since then.
    pub(super) failed_at: Option<Timestamp>,
    /// The keys of all announced events.
    pub(super) announced: BTreeSet<String>,
}

impl Entry for WatchedRun {
    const TABLE: &'static str = "watch/";
}

impl WatchedRun {
    /// Returns the events that a target wants, and that were not announced.
    ///
    /// Returns [`NotifyOn::Recovered`] for each success, as the last one. The caller has to check the previous runs.
    pub(super) fn events(&self, run: &RunFacts, now: Timestamp) -> Vec<Event> {
        let status = &run.status;
        if !self.is_current(status) {
            return Vec::new();
        }
        let mut events = Vec::new();
        let ended_at = status.finished_at.unwrap_or(now);
        if let Some(late_at) = self.late_at.filter(|late_at| *late_at <= ended_at) {
            events.push(Event::new(NotifyOn::Late, self.generation, late_at));
        }
        if let Some((at, reason)) = &run.stuck {
            events.push(Event {
                reason: Some(reason.clone()),
                ..Event::new(NotifyOn::Stuck, at.0, *at)
            });
        }
        match status.state {
            RunState::Failed => events.push(Event {
                reason: status.error.clone(),
                steps: run.failed_steps.iter().take(MAX_STEPS).cloned().collect(),
                ..Event::new(NotifyOn::Failed, status.generation, ended_at)
            }),
            RunState::Succeeded => {
                events.push(Event::new(NotifyOn::Succeeded, status.generation, ended_at));
                events.push(Event::new(NotifyOn::Recovered, status.generation, ended_at));
            }
            RunState::Running | RunState::Cancelled => {}
        }
        events.retain(|event| {
            let wanted = self.notify.values().any(|on| on.contains(&event.on));
            wanted && !self.announced.contains(&event.key())
        });
        events
    }

    /// Returns whether all events of the run have happened.
    pub(super) fn is_over(&self, status: &RunStatus) -> bool {
        self.is_current(status) && status.state != RunState::Running
    }

    /// Returns false if the retry of the run is not committed yet.
    fn is_current(&self, status: &RunStatus) -> bool {
        status.generation >= self.generation
    }
}

/// Something that happened to a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Event {
    pub(super) on: NotifyOn,
    /// Distinguishes the event from others of the same kind and run. Must not contain a full stop.
    number: String,
    pub(super) at: Timestamp,
    reason: Option<String>,
    /// The steps that the event is about.
    steps: Vec<String>,
}

impl Event {
    fn new(on: NotifyOn, number: impl ToString, at: Timestamp) -> Self {
        Self {
            on,
            number: number.to_string(),
            at,
            reason: None,
            steps: Vec::new(),
        }
    }

    /// Returns the event of a step that waits for a decision.
    pub(super) fn approval(task: &TaskId, question: String, at: Timestamp) -> Self {
        let TaskId { step, path, .. } = task;
        Self {
            reason: Some(question),
            steps: vec![step.clone()],
            ..Self::new(
                NotifyOn::Approval,
                format!("{step}-{path}-{}", task.attempt.0),
                at,
            )
        }
    }

    pub(super) fn key(&self) -> String {
        format!("{}-{}", self.on.name(), self.number)
    }

    pub(super) fn notification(&self, header: &RunHeader) -> Notification {
        Notification {
            id: format!("{}:{}", header.id, self.key()),
            kind: format!("run.{}", self.on.name()),
            timestamp: self.at.to_rfc3339(),
            data: NotifiedRun {
                workflow: header.workflow.clone(),
                version: header.version,
                run: Some(header.id.clone()),
                owner: header.owner.clone(),
                reason: self.reason.clone(),
                steps: self.steps.clone(),
                started_at: header.created_at.to_rfc3339(),
                scheduled_at: header.scheduled_at.map(Timestamp::to_rfc3339),
                link: None,
            },
        }
    }
}
