//! What a run has read and decided: external data, aliases, approvals, and the runs that it has called.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::key::{Family, RecordKey, Scan};
use super::launch::Resolver;
use super::plan::Plan;
use super::record::{Record, StepRecord};
use super::records::Records;
use super::scope::Scope;
use super::state::State;
use crate::alias::{Named, Use};
use crate::definition::{Builtin, Command, Step, StepKind};
use crate::expression::{ArtifactRef, Template};
use crate::ids::{Attempt, Instance, IterPath, NodeId};
use crate::units::Timestamp;

/// Maximum number of iterations that are read of each step.
pub const MAX_ITERATIONS: usize = 1_000;

/// Only steps that have succeeded count, and not those that a retry has discarded.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Facts {
    pub data: Vec<Data>,
    pub reads: Vec<Use>,
    pub promotions: Vec<Use>,
    pub decisions: Vec<Approved>,
    /// Also those that have not succeeded.
    pub calls: Vec<Call>,
    /// The steps with more than [`MAX_ITERATIONS`].
    pub cut: BTreeSet<String>,
}

/// The result of a step `external`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Data {
    pub url: String,
    /// The digest of the description, which changes with the data.
    pub version: String,
    pub at: Timestamp,
    /// The step, with the values of its variables.
    #[serde(with = "crate::json")]
    pub step: Box<Step>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approved {
    pub step: String,
    pub choice: String,
    pub by: String,
    pub note: String,
    pub at: Timestamp,
}

/// A step that has started a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub workflow: String,
    pub step: String,
    pub path: IterPath,
    /// The newest one. It may have continued the run of an earlier one.
    pub attempt: Attempt,
}

impl Facts {
    pub fn of(plan: &Plan, records: &dyn Records) -> Self {
        let (mut facts, state) = (Self::default(), State::new(plan, records));
        let has_facts = |step: &Step| {
            matches!(
                step.kind,
                StepKind::Command(Command::External { .. })
                    | StepKind::Builtin(Builtin::Alias(_) | Builtin::Promote(_))
                    | StepKind::Approval { .. }
                    | StepKind::Workflow { .. }
            )
        };
        for (node, step) in plan.definition().steps().filter(|it| has_facts(it.1)) {
            let found = instances(records, node, MAX_ITERATIONS + 1);
            facts
                .cut
                .extend((found.len() > MAX_ITERATIONS).then(|| step.name.clone()));
            for (at, record) in found.iter().take(MAX_ITERATIONS) {
                if state.is_valid(at, record.generation) {
                    facts.add(plan, records, step, (at, record));
                }
            }
        }
        facts
    }

    fn add(
        &mut self,
        plan: &Plan,
        records: &dyn Records,
        step: &Step,
        (instance, record): (&Instance, &StepRecord),
    ) -> Option<()> {
        if let StepKind::Workflow { definition, .. } = &step.kind {
            self.calls.push(Call {
                workflow: definition.name.clone(),
                step: step.name.clone(),
                path: instance.path.clone(),
                attempt: record.attempt,
            });
            return Some(());
        }
        let at = record.ended_at.filter(|_| record.state.is_success())?;
        let outputs = records.get(&RecordKey::Outputs(instance.clone()))?;
        let Record::Outputs(outputs) = &*outputs else {
            return None;
        };
        let text = |name: &str| Some(outputs.get(name).and_then(Value::as_str)?.to_owned());
        let digest = |value: &Value| Some(ArtifactRef::from_value(value)?.digest);
        let scope = Scope::new(plan, records, instance);
        let resolver = Resolver { plan, scope };
        let used = |alias: &String, file: Option<&Value>| Use {
            alias: alias.clone(),
            step: step.name.clone(),
            version: text("id")
                .zip(file.and_then(digest))
                .map(|(id, digest)| Named { id, digest }),
            at,
        };
        match &step.kind {
            StepKind::Builtin(Builtin::Alias(alias)) => {
                self.reads.push(used(alias, outputs.get("artifact")));
            }
            StepKind::Builtin(Builtin::Promote(alias)) => {
                let inputs = resolver.inputs(step).ok()?;
                self.promotions
                    .push(used(alias, inputs.get(Builtin::INPUT)));
            }
            StepKind::Approval { .. } => self.decisions.push(Approved {
                step: step.name.clone(),
                choice: text("choice")?,
                by: text("by").unwrap_or_default(),
                note: text("note").unwrap_or_default(),
                at,
            }),
            _ => {
                let mut own = Box::new(step.clone());
                for value in own.env.values_mut() {
                    *value = Template::literal(&resolver.plain(value).unwrap_or_default());
                }
                let url = crate::expression::typed::plain(resolver.inputs(step).ok()?.get("url")?)
                    .as_str()?
                    .to_owned();
                self.data.push(Data {
                    url,
                    version: digest(outputs.get("data")?)?,
                    at,
                    step: own,
                });
            }
        }
        Some(())
    }
}

/// Returns the steps that a retry has started again after this time.
pub fn redone_after(plan: &Plan, records: &dyn Records, time: Timestamp) -> BTreeSet<String> {
    let is_redone = |node: &NodeId| {
        let all = instances(records, *node, MAX_ITERATIONS);
        all.iter()
            .any(|(_, it)| it.generation > 0 && it.entered_at > time)
    };
    let steps = plan.definition().steps().filter(|it| is_redone(&it.0));
    steps.map(|(_, step)| step.name.clone()).collect()
}

fn instances(records: &dyn Records, node: NodeId, limit: usize) -> Vec<(Instance, StepRecord)> {
    let all = Scan::below(Family::Instance, node, IterPath::default());
    let step = |entry| match entry {
        (RecordKey::Instance(at), Record::Step(record)) => Some((at, record)),
        _ => None,
    };
    records
        .scan(&all, None, limit)
        .into_iter()
        .filter_map(step)
        .collect()
}
