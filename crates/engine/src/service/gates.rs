//! Signals, and approvals: steps that wait for the decision of a person.
//!
//! A decision is the end of the attempt. So it is stored in the history of the run, and only the first
//! one counts.

use std::collections::BTreeMap;

use meson_core::definition::StepKind;
use meson_core::ids::{Instance, IterPath, RunId};
use meson_core::run::record::StepPhase;
use meson_core::run::{
    Decision, Family, Gate, Input, Plan, Record, RecordKey, Records, RunHeader, Scan, gate,
    step_record,
};
use meson_core::units::Timestamp;
use meson_protocol::api::{
    ApprovalView, DecideApproval, Page, SendSignal as SignalRequest, SignalSent, Verdict,
};

use super::Engine;
use super::iterations::parse_iteration;
use super::lists::Coverage;
use crate::actors::ActorLeader;
use crate::actors::control::ChangeRun;
use crate::catalog::signals::SendSignal;
use crate::foundation::boxed;
use crate::foundation::error::{EngineError, check_name};
use crate::foundation::layout::ShardKey;
use crate::machine::Reader;
use crate::routing::{Leader, ShardCall, shard_call};

/// Maximum size of the values of a signal as JSON, in bytes.
const MAX_SIGNAL_BYTES: usize = 64 << 10;
/// Maximum length of the id that a client chooses for a signal, in bytes.
const MAX_ID_BYTES: usize = 128;
/// Maximum length of a note, in bytes.
const MAX_NOTE_BYTES: usize = 1_024;
/// Approvals that a list contains for each shard.
const MAX_APPROVALS: usize = 1_000;

impl Engine {
    /// Sends a signal. A repeated request with the same id has no effect. `by` is the name of the
    /// caller's token.
    ///
    /// # Errors
    /// The name or the values are invalid, or the shard is unavailable.
    #[boxed]
    pub async fn send_signal(
        &self,
        name: &str,
        by: &str,
        request: SignalRequest,
    ) -> Result<SignalSent, EngineError> {
        let SignalRequest { id, values, owner } = request;
        let refused = |reason: String, remedy: &str| EngineError::BadInput {
            action: SendSignal::ACTION,
            reason,
            remedy: remedy.to_owned(),
        };
        for name in std::iter::once(name).chain(values.keys().map(String::as_str)) {
            check_name(SendSignal::ACTION, name)?;
        }
        let bytes = serde_json::to_vec(&values).map_or(usize::MAX, |json| json.len());
        if bytes > MAX_SIGNAL_BYTES {
            return Err(EngineError::TooLarge {
                what: "a signal",
                bytes,
                limit: MAX_SIGNAL_BYTES,
                remedy: "store large data elsewhere, and send its address",
            });
        }
        let id = id.unwrap_or_else(|| uuid::Uuid::new_v4().to_string());
        if id.is_empty() || id.len() > MAX_ID_BYTES {
            return Err(refused(
                format!("its id has {} bytes", id.len()),
                "use 1 to 128 bytes",
            ));
        }
        let call = SendSignal {
            name: name.to_owned(),
            id,
            by: by.to_owned(),
            values,
            owner: owner.unwrap_or_default(),
        };
        let number = self
            .node
            .call_and_publish(&ShardKey::signal(name), call)
            .await?;
        Ok(SignalSent {
            name: name.to_owned(),
            number,
        })
    }

    /// Lists the steps that wait for a decision, the oldest first.
    ///
    /// # Errors
    /// A shard is unavailable. With [`Coverage::Reachable`], all shards are unavailable.
    #[boxed]
    pub async fn approvals(&self, coverage: Coverage) -> Result<Page<ApprovalView>, EngineError> {
        let call = self.node.attach(ListApprovals {});
        let (found, missing) = self.call_all_shards(&call, coverage).await?;
        let mut items: Vec<ApprovalView> = found.into_iter().flatten().collect();
        items.sort_by(|a, b| (&a.since, &a.run).cmp(&(&b.since, &b.run)));
        Ok(Page {
            items,
            next: None,
            missing,
        })
    }

    /// Approves or rejects a step that waits for a decision. `by` is the name of the caller's token.
    ///
    /// # Errors
    /// The run or the step does not exist, the step does not wait, another decision was faster, or the
    /// shard is unavailable.
    #[boxed]
    pub async fn decide(
        &self,
        run: &RunId,
        step: &str,
        by: &str,
        request: DecideApproval,
    ) -> Result<(), EngineError> {
        let iteration = parse_iteration(Decide::ACTION, request.iteration.as_deref());
        if request.note.len() > MAX_NOTE_BYTES {
            return Err(EngineError::TooLarge {
                what: "a note",
                bytes: request.note.len(),
                limit: MAX_NOTE_BYTES,
                remedy: "write a shorter note",
            });
        }
        let call = Decide {
            run: run.clone(),
            step: step.to_owned(),
            iteration: iteration?.unwrap_or_default(),
            approve: request.verdict == Verdict::Approve,
            choice: request.choice,
            by: by.to_owned(),
            note: request.note,
        };
        self.node.ask(&ShardKey::run(run), call).await
    }
}

shard_call! {
    /// Lists the steps of a shard that wait for a decision.
    pub(super) struct ListApprovals as Approvals {} -> Vec<ApprovalView>;
}

impl ShardCall<ActorLeader> for ListApprovals {
    const ACTION: &'static str = "list approvals";

    async fn serve(self, leader: ActorLeader) -> Result<Vec<ApprovalView>, EngineError> {
        let (node, shard) = (&leader.node, leader.shard.id());
        let reader = leader.read().await?;
        let runs: Vec<RunId> = node.approvals().iter().map(|run| run.clone()).collect();
        let mut found = Vec::new();
        for run in runs {
            if node.shard_of(&ShardKey::run(&run)) != shard {
                continue;
            }
            // The run may have been deleted.
            let Some(header) = reader.header(&run)? else {
                continue;
            };
            let plan = reader.plan(&header, node.definitions())?;
            add_approvals(&reader, &header, &plan, &mut found);
        }
        Ok(found)
    }
}

fn add_approvals(reader: &Reader, header: &RunHeader, plan: &Plan, found: &mut Vec<ApprovalView>) {
    let records = reader.records(&header.id);
    for (node, step) in plan.definition().steps() {
        if !matches!(step.kind, StepKind::Approval { .. }) {
            continue;
        }
        let live = Scan::below(Family::Live, node, IterPath::default());
        let left = MAX_APPROVALS.saturating_sub(found.len());
        for (key, _) in records.scan(&live, None, left) {
            let Some(instance) = key.instance() else {
                continue;
            };
            let (Some(record), Some(Ok(Gate::Approval { message, choices }))) = (
                step_record(&records, instance),
                gate(plan, &records, instance),
            ) else {
                continue;
            };
            // A pause can hold the step before its attempt.
            if record.phase != StepPhase::Attempt {
                continue;
            }
            let is_in_loop = !instance.path.0.is_empty();
            found.push(ApprovalView {
                run: header.id.clone(),
                workflow: header.workflow.clone(),
                owner: header.owner.clone(),
                step: step.name.clone(),
                iteration: is_in_loop.then(|| instance.path.to_string()),
                message,
                choices,
                since: record.started_at.unwrap_or(record.entered_at).to_rfc3339(),
                until: record.timer.map(Timestamp::to_rfc3339),
            });
        }
    }
}

shard_call! {
    /// Decides about an approval.
    pub(super) struct Decide {
        run: RunId,
        step: String,
        iteration: IterPath,
        /// Whether the step succeeds.
        approve: bool,
        /// `None`: the only choice.
        choice: Option<String>,
        by: String,
        note: String,
    };
}

impl ShardCall<ActorLeader> for Decide {
    const ACTION: &'static str = "decide about the step";

    async fn serve(self, leader: ActorLeader) -> Result<(), EngineError> {
        let (instance, decision) = self.check(&leader).await?;
        loop {
            let attempt = {
                let reader = leader.read().await?;
                let records = reader.records(&self.run);
                let record = step_record(&records, &instance);
                let Some(record) = record
                    .filter(|record| matches!(record.phase, StepPhase::Attempt | StepPhase::Ended))
                else {
                    return Err(self.refused("the step has not started".to_owned()));
                };
                let outputs = match records
                    .get(&RecordKey::Outputs(instance.clone()))
                    .as_deref()
                {
                    Some(Record::Outputs(outputs)) => outputs.clone(),
                    _ => BTreeMap::new(),
                };
                if record.phase == StepPhase::Ended {
                    let recorded = decision.is_recorded(&record, &outputs);
                    return recorded.map_err(|end| self.refused(format!("it has ended: {end}")));
                }
                record.attempt
            };
            let outcome = decision.outcome(leader.node.now());
            let input = Input::ended(instance.clone(), attempt, outcome);
            let run = self.run.clone();
            Box::pin(ChangeRun { run, input }.serve(leader.clone())).await?;
            // If another decision was faster, this one had no effect. The next round finds out.
        }
    }
}

impl Decide {
    fn refused(&self, reason: String) -> EngineError {
        EngineError::BadInput {
            action: Self::ACTION,
            reason,
            remedy: "list the steps that wait with `mesonctl approvals`".to_owned(),
        }
    }

    /// Returns the instance of the step, and the decision with its choice.
    async fn check(&self, leader: &Leader) -> Result<(Instance, Decision), EngineError> {
        let reader = leader.read().await?;
        let plan = reader.plan_of(&self.run, leader.node.definitions())?;
        let found = plan.definition().step_named(&self.step);
        let (node, step) = found
            .ok_or_else(|| EngineError::unknown_step(&self.run, &self.step, plan.definition()))?;
        let StepKind::Approval { choices, .. } = &step.kind else {
            return Err(self.refused(format!("{} is not an approval", self.step)));
        };
        let mut instance = Instance::new(node, self.iteration.clone());
        // The only call of a dynamic function needs no number.
        if let ([calls], []) = (plan.loops(node), &self.iteration.0[..])
            && plan.callees().contains(calls)
            && meson_core::run::summary(&reader.records(&self.run), *calls).expected == 1
        {
            instance.path = instance.path.child(0);
        }
        if !plan.fits(&instance) {
            return Err(self.refused(match plan.loops(node).len() {
                0 => format!("{} is not in a loop", self.step),
                _ => format!("{} is in a loop; name the iteration", self.step),
            }));
        }
        let unclear = |reason| EngineError::BadInput {
            action: Self::ACTION,
            reason,
            remedy: format!("choose one of {}", choices.join(", ")),
        };
        let choice = match (&self.choice, &choices[..]) {
            _ if !self.approve => None,
            (Some(choice), _) if choices.contains(choice) => Some(choice.clone()),
            (Some(choice), _) => {
                return Err(unclear(format!("unknown choice {choice:?}")));
            }
            (None, [only]) => Some(only.clone()),
            (None, _) => {
                return Err(unclear("the step has several choices".to_owned()));
            }
        };
        let decision = Decision {
            choice,
            by: self.by.clone(),
            note: self.note.clone(),
        };
        Ok((instance, decision))
    }
}

/// Describes what a step waits for, and for an approval how to decide.
pub(super) fn describe(gate: &Gate, run: &RunId, step: &str, iteration: &IterPath) -> String {
    let Gate::Approval { choices, .. } = gate else {
        return gate.to_string();
    };
    let mut command = format!("mesonctl approve {run} {step}");
    if !iteration.0.is_empty() {
        command.push_str(&format!(" --iteration {iteration}"));
    }
    if choices.len() > 1 {
        command.push_str(&format!(" --choice {}", choices.join("|")));
    }
    format!("{gate}; decide with `{command}`")
}
