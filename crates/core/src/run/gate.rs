//! Steps without a task that wait for a signal, or for the decision of a person.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::failure::{Failure, FailureClass};
use super::input::Outcome;
use super::key::RecordKey;
use super::launch::Resolver;
use super::plan::Plan;
use super::record::{Record, StepRecord, StepState};
use super::records::Records;
use super::scope::Scope;
use super::state::header;
use crate::definition::{NodeKind, SIGNAL, Step, StepKind};
use crate::expression::{EvalError, Expression};
use crate::ids::{Instance, is_name};
use crate::owner::Owner;
use crate::units::Timestamp;

/// The output with the number and the sender of the received signal. It is not a valid name, so no
/// value of a signal can replace it.
const RECEIVED: &str = "$signal";

/// What an attempt without a task waits for.
#[derive(Debug, Clone, PartialEq)]
pub enum Gate {
    Signal(Box<AwaitedSignal>),
    Approval {
        message: String,
        /// The possible answers, apart from a rejection.
        choices: Vec<String>,
    },
}

/// The signal that an attempt waits for.
#[derive(Debug, Clone, PartialEq)]
pub struct AwaitedSignal {
    pub name: String,
    /// The owner of the step.
    pub owner: Owner,
    /// Signals up to this number do not count. Numbers are times in milliseconds.
    pub after: u64,
    /// Replaces `after` if it has the shard of the name. Unlike times, these numbers do not depend on clocks.
    pub after_by_shard: BTreeMap<u16, u64>,
    /// Values that the signal must have.
    outputs: Vec<String>,
    condition: Option<Expression>,
    /// The variables of the condition, without the signal.
    variables: Value,
}

/// Returns what a step waits for. `None`: it does not wait, but runs something.
pub fn gate(
    plan: &Plan,
    records: &dyn Records,
    instance: &Instance,
) -> Option<Result<Gate, EvalError>> {
    let step = plan
        .step(instance.node)
        .filter(|step| !step.kind.has_task() && plan.fits(instance))?;
    let resolver = Resolver {
        plan,
        scope: Scope::new(plan, records, instance),
    };
    match &step.kind {
        StepKind::Approval { message, choices } => {
            Some(resolver.plain(message).map(|message| Gate::Approval {
                message,
                choices: choices.clone(),
            }))
        }
        StepKind::Signal { .. } => {
            let header = header(records)?;
            let (after, by_shard) = match last_received(plan, records, instance) {
                Some(last) => (last, BTreeMap::new()),
                None => (
                    header.created_at.0.saturating_sub(1),
                    header.signals_before.clone(),
                ),
            };
            let signal = awaited(&resolver, step, &header.owner, after);
            let signal = signal.map(|signal| AwaitedSignal {
                after_by_shard: by_shard,
                ..signal
            });
            Some(signal.map(|signal| Gate::Signal(Box::new(signal))))
        }
        _ => None,
    }
}

fn awaited(
    resolver: &Resolver<'_>,
    step: &Step,
    owner: &Owner,
    after: u64,
) -> Result<AwaitedSignal, EvalError> {
    let StepKind::Signal { name, condition } = &step.kind else {
        return Err(EvalError::State("the step waits for no signal".to_owned()));
    };
    let name = resolver.plain(name)?;
    if !is_name(&name) {
        return Err(EvalError::State(format!(
            "invalid signal name {name:?}: use 1 to 64 letters, digits, `_` or `-`"
        )));
    }
    let variables = match condition {
        None => json!({}),
        Some(condition) => {
            let references = resolver.plan.expression(condition)?.references();
            let own = references.iter().filter(|it| it.root != SIGNAL);
            resolver.scope.context(own)?
        }
    };
    Ok(AwaitedSignal {
        name,
        owner: step.owner_or(owner).clone(),
        after,
        after_by_shard: BTreeMap::new(),
        outputs: step.outputs.clone(),
        condition: condition.clone(),
        variables,
    })
}

/// Returns the number of the signal that the step received in the last round of the innermost
/// `repeat`, or in its last dynamic call. So each round waits for another signal.
fn last_received(plan: &Plan, records: &dyn Records, instance: &Instance) -> Option<u64> {
    let is_repeat = |node: &_| {
        matches!(plan.kind(*node), NodeKind::Repeat { .. }) || plan.kind(*node).is_calls()
    };
    let level = plan.loops(instance.node).iter().rposition(is_repeat)?;
    (0..instance.path.0[level]).rev().find_map(|round| {
        let mut earlier = instance.clone();
        earlier.path.0[level] = round;
        match records.get(&RecordKey::Outputs(earlier)).as_deref() {
            Some(Record::Outputs(outputs)) => outputs.get(RECEIVED)?.get("number")?.as_u64(),
            _ => None,
        }
    })
}

impl AwaitedSignal {
    /// Returns the outputs of the step if a signal ends its wait. `None`: the step waits on.
    pub fn accept(
        &self,
        number: u64,
        by: &str,
        values: &BTreeMap<String, Value>,
    ) -> Result<Option<BTreeMap<String, Value>>, EvalError> {
        if self.outputs.iter().any(|name| !values.contains_key(name)) {
            return Ok(None);
        }
        if let Some(condition) = &self.condition {
            let mut variables = self.variables.clone();
            if let Value::Object(variables) = &mut variables {
                variables.insert(SIGNAL.to_owned(), json!(values));
            }
            if !condition.holds(&variables)? {
                return Ok(None);
            }
        }
        let mut outputs = values.clone();
        let received = json!({ "number": number, "by": by });
        outputs.insert(RECEIVED.to_owned(), received);
        Ok(Some(outputs))
    }
}

impl fmt::Display for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Signal(signal) => write!(f, "waits for signal {}", signal.name),
            Self::Approval { message, .. } => write!(f, "waits for approval: {message}"),
        }
    }
}

/// The decision of a person about an approval.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// `None`: rejected.
    pub choice: Option<String>,
    /// The name of the token. Empty: the coordinator needs no tokens.
    pub by: String,
    pub note: String,
}

impl Decision {
    /// Returns how the decision ends the attempt.
    #[must_use]
    pub fn outcome(&self, at: Timestamp) -> Outcome {
        match &self.choice {
            Some(choice) => Outcome::Succeeded {
                outputs: BTreeMap::from([
                    ("choice".to_owned(), json!(choice)),
                    ("by".to_owned(), json!(self.by)),
                    ("note".to_owned(), json!(self.note)),
                    ("at".to_owned(), json!(at.to_rfc3339())),
                ]),
            },
            None => {
                Outcome::Failed(Failure::new(FailureClass::Step, self.to_string()).retryable(false))
            }
        }
    }

    /// Reads the decision from the outputs of an approval.
    #[must_use]
    pub fn from_outputs(outputs: &BTreeMap<String, Value>) -> Option<Self> {
        let text = |name: &str| Some(outputs.get(name)?.as_str()?.to_owned());
        Some(Self {
            choice: Some(text("choice")?),
            by: text("by")?,
            note: text("note")?,
        })
    }

    /// Returns whether an ended step has this decision. If not, returns why the step ended.
    pub fn is_recorded(
        &self,
        step: &StepRecord,
        outputs: &BTreeMap<String, Value>,
    ) -> Result<(), String> {
        let recorded = match (&step.failure, Self::from_outputs(outputs)) {
            (_, Some(decision)) if step.state == StepState::Succeeded => decision.to_string(),
            (Some(failure), _) => failure.message.clone(),
            (None, _) => step.state.name().to_owned(),
        };
        if recorded == self.to_string() {
            Ok(())
        } else {
            Err(recorded)
        }
    }
}

impl fmt::Display for Decision {
    /// Formats the decision as `publish, chosen by ann: looks good` or `rejected by ann: too slow`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.choice {
            Some(choice) if self.by.is_empty() => f.write_str(choice)?,
            Some(choice) => write!(f, "{choice}, chosen by {}", self.by)?,
            None if self.by.is_empty() => f.write_str("rejected")?,
            None => write!(f, "rejected by {}", self.by)?,
        }
        if self.note.is_empty() {
            return Ok(());
        }
        write!(f, ": {}", self.note)
    }
}
