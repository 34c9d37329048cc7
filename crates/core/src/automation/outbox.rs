//! Runs that a schedule or a trigger has decided to start.
//!
//! One commit stores the decision and its entry in the outbox. The entry is deleted after the shards of the runs have
//! committed them. The id of each run is derived from its [`Occasion`], so a repeated delivery starts no second run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::backfills;
use super::days::Turn;
use super::state::{Draft, decode, key};
use super::workflows::WorkflowEntry;
use super::{Entry, Error, Kind, Question, Subject};
use crate::definition::{Definition, ParamType};
use crate::owner::Owner;
use crate::run_time::RunTime;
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
    /// Needs cluster version 7.
    Repeat(Turn, backfills::Options),
    Event {
        /// The name of the cause.
        key: String,
        tags: BTreeMap<String, String>,
        /// Values for the parameters. `None`: the signal or the artifact is deleted.
        #[serde(with = "crate::json")]
        values: Option<BTreeMap<String, Value>>,
        /// The time of the run after which this one starts.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        time: Option<RunTime>,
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

/// Names the entry of the outbox that was delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    workflow: String,
    key: String,
    /// The entry at the time of the question. It is deleted only if it has not changed since.
    sent: Vec<u8>,
}

/// Returns the workflow with which the name of an entry begins.
pub fn workflow_of(name: &str) -> &str {
    name.split('/').next().unwrap_or_default()
}

/// Adds runs of the current version of a workflow to the outbox.
pub(super) fn send(
    d: &mut Draft<'_>,
    name: &str,
    workflow: &WorkflowEntry,
    runs: Vec<Start>,
) -> Result<(), Error> {
    let starts = Starts {
        workflow: workflow_of(name).to_owned(),
        version: workflow.version,
        owner: workflow.owner.clone(),
        runs,
    };
    d.wake(Kind::Outbox, name);
    d.put(name, &starts)
}

pub(super) fn deliver(d: &mut Draft<'_>, name: &str) -> Result<(), Error> {
    let key = key::<Starts>(name);
    if let Some(sent) = d.bytes(&key)? {
        let starts: Starts = decode(&sent)?;
        let workflow = starts.workflow.clone();
        d.ask(Question::Start(
            starts,
            Receipt {
                workflow,
                key,
                sent,
            },
        ));
    }
    Ok(())
}

pub(super) fn delivered(
    d: &mut Draft<'_>,
    subject: Subject,
    receipt: Receipt,
    problem: Option<String>,
) -> Result<(), Error> {
    if d.bytes(&receipt.key)? != Some(receipt.sent) {
        d.wake_subject(subject);
        return Ok(());
    }
    d.set(receipt.key, None)?;
    // A schedule and a backfill wait for their entries in the outbox.
    match d.get::<backfills::Backfill>(&subject.name)? {
        Some(_) => d.wake(Kind::Backfill, &subject.name),
        None => d.wake(Kind::Schedule, &receipt.workflow),
    }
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
