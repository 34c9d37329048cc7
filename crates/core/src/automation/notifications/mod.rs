//! The events of runs that people and programs get notifications about.
//!
//! ```text
//!   the run's actor ── Watch, before the run can end ──► WatchedRun ──► one Delivery for each event and target
//! ```
//!
//! All entries are in the shard of the run. Because a [`WatchedRun`] exists before the run can end, the next leader
//! finds each event that its predecessor has not announced. An event is announced in one commit with its mark in the
//! watched run, so it is announced once. A [`Delivery`] stays until its target has accepted it.

mod delivery;
mod message;
mod watched;

use std::collections::{BTreeMap, BTreeSet};

pub use self::delivery::Delivery;
pub(super) use self::delivery::{deliver, delivered};
pub use self::message::{Notification, NotifiedRun};
use self::watched::Event;
pub use self::watched::WatchedRun;
use super::schedules::SkipReason;
use super::state::Draft;
use super::workflows::WorkflowEntry;
use super::{Error, Kind, Question, RunFacts};
use crate::definition::{Automation, NotifyOn};
use crate::ids::{RunId, TaskId};
use crate::run::{RunHeader, RunState};
use crate::units::Timestamp;

/// Maximum number of approvals that one run announces. A loop may have thousands of them.
const MAX_APPROVALS: usize = 100;

#[derive(Debug, Clone)]
pub enum Request {
    /// Makes sure that the next end of the run is announced. Must be committed before the run can end.
    Watch {
        /// The targets with their events.
        notify: BTreeMap<String, BTreeSet<NotifyOn>>,
        /// Number of retries of the run, including one that is about to be committed.
        generation: u32,
    },
    /// Announces a step that waits for a decision, with its question.
    Approval(TaskId, String),
}

/// The last result of a workflow before a time.
#[derive(Debug, Clone, Copy)]
pub struct PreviousEnd {
    /// The time in the question.
    pub before: Timestamp,
    /// `None`: no run has succeeded or failed.
    pub end: Option<(Timestamp, RunState)>,
}

/// Returns whether events of the run are announced. A run that is a step of another run is not watched: its failure is
/// that of the other run.
pub fn is_watched(header: &RunHeader, automation: &Automation) -> bool {
    header.version.is_some() && !automation.notify.is_empty()
}

pub(super) fn decide(d: &mut Draft<'_>, id: &RunId, request: Request) -> Result<(), Error> {
    let Some(run) = d.state.store.run(id)? else {
        return Ok(());
    };
    let watched = match (request, d.get::<WatchedRun>(id.as_str())?) {
        (Request::Watch { generation, .. }, Some(known)) if known.generation >= generation => {
            return Ok(());
        }
        (Request::Watch { notify, generation }, known) => {
            let mut known = known.unwrap_or_default();
            // A quick retry must not hide the failure.
            for event in known
                .events(&run, d.now)
                .iter()
                .filter(|it| it.on != NotifyOn::Recovered)
            {
                announce(d, &mut known, &run, event)?;
            }
            let is_new = |late_at: &Timestamp| generation == 0 || *late_at > d.now;
            WatchedRun {
                notify,
                generation,
                late_at: run.header.due_at.filter(is_new),
                failed_at: run
                    .status
                    .finished_at
                    .filter(|_| run.status.state == RunState::Failed),
                announced: known.announced,
            }
        }
        (Request::Approval(task, question), Some(mut known))
            if known.announced.len() < MAX_APPROVALS =>
        {
            announce(
                d,
                &mut known,
                &run,
                &Event::approval(&task, question, d.now),
            )?;
            known
        }
        (Request::Approval(..), _) => return Ok(()),
    };
    d.wake(Kind::Watch, id.as_str());
    d.put(id.as_str(), &watched)
}

/// Announces the new events of a run. `previous` is needed for [`NotifyOn::Recovered`].
pub(super) fn review(
    d: &mut Draft<'_>,
    name: &str,
    previous: Option<PreviousEnd>,
) -> Result<(), Error> {
    let Some(mut watched) = d.get::<WatchedRun>(name)? else {
        return Ok(());
    };
    let run = name.parse().ok().map(|id| d.state.store.run(&id));
    let Some(run) = run.transpose()?.flatten() else {
        return d.delete::<WatchedRun>(name);
    };
    for event in watched.events(&run, d.now) {
        if event.on == NotifyOn::Recovered {
            let Some(previous) = previous.filter(|it| it.before == event.at) else {
                let RunHeader { workflow, id, .. } = run.header;
                d.ask(Question::PreviousEnd(workflow, id, event.at));
                return d.put(name, &watched);
            };
            let before_retry = watched.failed_at.map(|at| (at, RunState::Failed));
            let last = previous
                .end
                .into_iter()
                .chain(before_retry)
                .max_by_key(|(at, _)| *at);
            if last.is_none_or(|(_, state)| state != RunState::Failed) {
                continue;
            }
        }
        announce(d, &mut watched, &run, &event)?;
    }
    if watched.is_over(&run.status) {
        return d.delete::<WatchedRun>(name);
    }
    if let Some(late_at) = watched.late_at.filter(|late_at| *late_at > d.now) {
        d.wake_at(Kind::Watch, name, late_at);
    }
    d.put(name, &watched)
}

/// Announces an event to the targets that want it, unless it was announced before.
fn announce(
    d: &mut Draft<'_>,
    watched: &mut WatchedRun,
    run: &RunFacts,
    event: &Event,
) -> Result<(), Error> {
    let key = event.key();
    if !watched.announced.insert(key.clone()) {
        return Ok(());
    }
    for (target, _) in watched
        .notify
        .iter()
        .filter(|(_, on)| on.contains(&event.on))
    {
        let name = format!("{}/{key}/{target}", run.header.id);
        d.put(
            &name,
            &Delivery::new(target, event.notification(&run.header), d.now),
        )?;
        d.wake(Kind::Delivery, &name);
    }
    Ok(())
}

/// Announces the last one of some skipped times. Its deliveries are in the shard of the workflow.
pub(super) fn announce_skipped(
    d: &mut Draft<'_>,
    name: &str,
    workflow: &WorkflowEntry,
    time: Timestamp,
    reason: SkipReason,
) -> Result<(), Error> {
    let on = NotifyOn::Skipped;
    let notification = Notification {
        id: format!("{name}:{}-{}", on.name(), time.0),
        kind: format!("run.{}", on.name()),
        timestamp: d.now.to_rfc3339(),
        data: NotifiedRun {
            workflow: name.to_owned(),
            version: Some(workflow.version),
            run: None,
            owner: workflow.owner.clone(),
            reason: Some(reason.text().to_owned()),
            steps: Vec::new(),
            started_at: d.now.to_rfc3339(),
            scheduled_at: Some(time.to_rfc3339()),
            link: None,
        },
    };
    let targets = workflow.automation.notify.iter();
    for (target, _) in targets.filter(|(_, events)| events.contains(&on)) {
        let name = format!("{}/{target}", notification.id);
        d.put(&name, &Delivery::new(target, notification.clone(), d.now))?;
        d.wake(Kind::Delivery, &name);
    }
    Ok(())
}
