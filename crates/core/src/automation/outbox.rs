//! Runs that a schedule or a trigger has decided to start.
//!
//! One commit stores the decision and its entry in the outbox. The entry is deleted after the shards of the runs have
//! committed them. The id of each run is derived from its [`Occasion`], so a repeated delivery starts no second run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::state::{Draft, decode, key};
use super::workflows::WorkflowEntry;
use super::{Entry, Error, Kind, Question, Subject};
use crate::definition::{Definition, ParamType};
use crate::owner::Owner;
use crate::trigger::{CAUSE, depth};
use crate::units::Timestamp;

/// Maximum number of triggered runs in a row. A longer chain is taken for a circle.
pub const MAX_DEPTH: u32 = 32;

/// Runs of one version of a workflow. The name of the entry begins with the workflow and a slash.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Starts {
    pub workflow: String,
    pub version: u32,
    pub owner: Owner,
    pub runs: Vec<Start>,
}

impl Entry for Starts {
    const TABLE: &'static str = "outbox/";
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Start {
    /// `schedule`, a trigger, or the token that has started a backfill.
    pub by: String,
    pub occasion: Occasion,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Occasion {
    Schedule {
        time: Timestamp,
        /// The run for this nominal time is cancelled first.
        replaces: Option<Timestamp>,
    },
    Backfill {
        time: Timestamp,
    },
    Event {
        /// The name of the cause.
        key: String,
        tags: BTreeMap<String, String>,
        /// Values for the parameters. `None`: the signal or the artifact is deleted.
        #[serde(with = "crate::json")]
        values: Option<BTreeMap<String, Value>>,
    },
}

pub(super) fn circle(cause: &str) -> String {
    format!(
        "cannot start a run for {cause}: triggers have started {MAX_DEPTH} runs in a row; \
         remove a trigger from this circle of workflows"
    )
}

impl Occasion {
    /// Returns why the run must not start, if it would make a chain of triggers too long.
    pub fn circle(&self) -> Option<String> {
        match self {
            Self::Event { tags, .. } if depth(tags) > MAX_DEPTH => Some(circle(tags.get(CAUSE)?)),
            _ => None,
        }
    }

    /// Returns the parameters for a run of this definition, or why they are unknown.
    pub fn params(&self, definition: &Definition) -> Result<BTreeMap<String, Value>, String> {
        let values = match self {
            Self::Event {
                values: Some(values),
                ..
            } => values,
            Self::Event { tags, .. } if !definition.params.is_empty() => {
                let cause = tags.get(CAUSE).map_or("", String::as_str);
                return Err(format!(
                    "cannot start a run for {cause}: its values are deleted; start the run with `mesonctl run`"
                ));
            }
            _ => return Ok(BTreeMap::new()),
        };
        let params = definition.params.iter().filter_map(|param| {
            let value = match values.get(&param.name)? {
                // `mesonctl signal x date=20261101` sends a number.
                Value::Number(number) if param.kind == ParamType::String => {
                    json!(number.to_string())
                }
                value => value.clone(),
            };
            Some((param.name.clone(), value))
        });
        Ok(params.collect())
    }
}

/// What to commit after a delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    workflow: String,
    /// They are made only if none of their entries has changed since the question.
    changes: Vec<HeldChange>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct HeldChange {
    key: String,
    before: Option<Vec<u8>>,
    after: Option<Vec<u8>>,
}

/// Adds runs of the current version of a workflow to the outbox.
pub(super) fn send(
    d: &mut Draft<'_>,
    name: &str,
    workflow: &WorkflowEntry,
    runs: Vec<Start>,
) -> Result<(), Error> {
    let starts = Starts {
        workflow: name.split('/').next().unwrap_or_default().to_owned(),
        version: workflow.version,
        owner: workflow.owner.clone(),
        runs,
    };
    d.wake(Kind::Outbox, name);
    d.put(name, &starts)
}

pub(super) fn deliver(d: &mut Draft<'_>, name: &str) -> Result<(), Error> {
    let key = key::<Starts>(name);
    match d.bytes(&key)? {
        Some(bytes) => ask(d, decode(&bytes)?, [(key, None)]),
        None => Ok(()),
    }
}

/// Turns a decision with an entry for the outbox into a question. Its changes are committed after the answer.
///
/// Before cluster version 3, the next leader may be of release 0.2, which would not read the outbox.
pub(super) fn deliver_first(d: &mut Draft<'_>) -> Result<(), Error> {
    let changes = &mut d.decision.changes;
    let is_sent =
        |key: &String, value: &mut Option<_>| key.starts_with(Starts::TABLE) && value.is_some();
    let Some((_, Some(bytes))) = changes.extract_if(.., is_sent).next() else {
        return Ok(());
    };
    let held = std::mem::take(&mut d.decision).changes;
    ask(d, decode(&bytes)?, held)
}

fn ask(
    d: &mut Draft<'_>,
    starts: Starts,
    changes: impl IntoIterator<Item = (String, Option<Vec<u8>>)>,
) -> Result<(), Error> {
    let hold = |(key, after): (String, _)| {
        let before = d.bytes(&key)?;
        Ok(HeldChange { key, before, after })
    };
    let receipt = Receipt {
        workflow: starts.workflow.clone(),
        changes: changes
            .into_iter()
            .map(hold)
            .collect::<Result<_, Error>>()?,
    };
    d.ask(Question::Start(starts, receipt));
    Ok(())
}

pub(super) fn delivered(
    d: &mut Draft<'_>,
    subject: Subject,
    receipt: Receipt,
    problem: Option<String>,
) -> Result<(), Error> {
    for change in &receipt.changes {
        if d.bytes(&change.key)? != change.before {
            d.wake_subject(subject);
            return Ok(());
        }
    }
    for change in receipt.changes {
        d.set(change.key, change.after)?;
    }
    // A schedule waits for its entry in the outbox.
    d.wake(Kind::Schedule, &receipt.workflow);
    report(d, &receipt.workflow, problem)
}

/// Stores why the last run of a workflow could not be started. `None`: it was started.
pub(super) fn report(
    d: &mut Draft<'_>,
    workflow: &str,
    problem: Option<String>,
) -> Result<(), Error> {
    match d.get::<WorkflowEntry>(workflow)? {
        Some(known) => d.put(workflow, &WorkflowEntry { problem, ..known }),
        None => Ok(()),
    }
}
