//! Decides whether an event that matches a trigger starts a run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::automation::news::{News, NewsEvent, Source};
use crate::automation::outbox::{self, MAX_DEPTH, Occasion, Start, workflow_of};
use crate::automation::state::Draft;
use crate::automation::workflows::WorkflowEntry;
use crate::automation::{Entry, Error, Kind, Question};
use crate::owner::{Owner, Owners};
use crate::run::MAX_TAG_BYTES;
use crate::trigger::{CAUSE, DEPTH, Trigger};

/// An event that matches a trigger. The name is the workflow, and the shard and number of the news.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    pub trigger: Trigger,
    pub news: News,
}

impl Entry for Cause {
    const TABLE: &'static str = "cause/";
}

/// What other shards know about an event.
#[derive(Debug, Clone, Default)]
pub struct EventFacts {
    /// The owner in the question.
    pub owner: Owner,
    /// `None`: the event is a signal, or its news has no source and the run is deleted.
    pub source: Option<Source>,
    /// May be empty if the source has the same owner.
    pub owners: Owners,
    /// Values for parameters. `None`: the signal or the artifact is deleted.
    pub values: Option<BTreeMap<String, Value>>,
}

impl Cause {
    /// Returns whether the event may start a run.
    ///
    /// A step reads an artifact with the secrets of its workflow, and may unpickle it. So an artifact counts only if a
    /// registered workflow of the expected owner has stored it.
    fn is_allowed(&self, facts: &EventFacts) -> bool {
        let EventFacts {
            owner,
            source,
            owners,
            ..
        } = facts;
        match (&self.news.event, source) {
            (NewsEvent::SignalSent { audience, .. }, _) => audience.includes(owner),
            (NewsEvent::RunEnded { .. }, Some(source)) => {
                owners.audience(&source.owner).includes(owner)
            }
            (NewsEvent::RunEnded { .. }, None) => true,
            (NewsEvent::ArtifactStored { .. }, source) => source.as_ref().is_some_and(|it| {
                it.depth.is_some()
                    && it.owner == *self.trigger.producer(owner)
                    && owners.shares(&it.owner, owner)
            }),
        }
    }

    /// Returns the id of the run, the artifact or the signal.
    fn object(&self) -> String {
        let mut object = match &self.news.event {
            NewsEvent::RunEnded { run, .. } => run.to_string(),
            NewsEvent::ArtifactStored { name, id, .. } => format!("{name}/{id}"),
            NewsEvent::SignalSent { name, number, .. } => format!("{name}/{number}"),
        };
        object.truncate(object.floor_char_boundary(MAX_TAG_BYTES));
        object
    }
}

/// Returns a cause with its workflow. Deletes the cause if the workflow is paused or deleted.
fn read(d: &mut Draft<'_>, name: &str) -> Result<Option<(Cause, WorkflowEntry)>, Error> {
    let workflow = d.get::<WorkflowEntry>(workflow_of(name))?;
    match workflow.filter(|it| it.paused.is_none()) {
        Some(workflow) => Ok(d.get(name)?.map(|cause| (cause, workflow))),
        None => d.delete::<Cause>(name).map(|()| None),
    }
}

pub(in crate::automation) fn examine(d: &mut Draft<'_>, name: &str) -> Result<(), Error> {
    if let Some((cause, workflow)) = read(d, name)? {
        d.ask(Question::Event(Box::new(cause), workflow.owner));
    }
    Ok(())
}

pub(in crate::automation) fn conclude(
    d: &mut Draft<'_>,
    name: &str,
    facts: EventFacts,
) -> Result<(), Error> {
    let Some((cause, workflow)) = read(d, name)? else {
        return Ok(());
    };
    if workflow.owner != facts.owner {
        d.wake(Kind::Cause, name);
        return Ok(());
    }
    d.delete::<Cause>(name)?;
    if !cause.is_allowed(&facts) {
        return Ok(());
    }
    let object = cause.object();
    let depth = facts.source.and_then(|it| it.depth).unwrap_or(0);
    // The next run is refused. Its failure must not continue the circle.
    if depth > MAX_DEPTH {
        return outbox::report(d, workflow_of(name), Some(outbox::circle(&object)));
    }
    let mut tags = BTreeMap::from([(CAUSE.to_owned(), object)]);
    tags.extend((depth > 0).then(|| (DEPTH.to_owned(), (depth + 1).to_string())));
    let start = Start {
        by: cause.trigger.to_string(),
        occasion: Occasion::Event {
            key: name.to_owned(),
            tags,
            values: facts.values,
            time: match cause.news.event {
                NewsEvent::RunEnded { time, .. } => time,
                _ => None,
            },
        },
    };
    outbox::send(d, name, &workflow, vec![start])
}
