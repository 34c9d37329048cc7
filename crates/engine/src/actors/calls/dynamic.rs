//! The call with which the function of a dynamic workflow starts steps, and follows its journal.

use std::time::Duration;

use meson_core::definition::{Callee, Definition, StepKind};
use meson_core::ids::{Instance, TaskId};
use meson_core::run::Input;
use meson_core::run::calls::{Page, page};
use meson_core::run::journal::{self, Request};
use meson_core::run::record::StepPhase;
use meson_core::units::Timestamp;
use meson_protocol::calls::Exchange;
use tokio::time::Instant;

use super::attempts::StepOf;
use crate::actors::control::ChangeRun;
use crate::admission::residency;
use crate::catalog::copies::{Copier, files_in};
use crate::catalog::secrets;
use crate::foundation::error::EngineError;
use crate::machine::Reader;
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Executors wait ten seconds for an answer.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

shard_call! {
    /// See [`Exchange`]. Needs cluster version 4.
    pub(crate) struct CallSteps {
        pub(crate) task: TaskId,
        /// From the token of the attempt.
        pub(crate) entered_at: Option<Timestamp>,
        pub(crate) exchange: Exchange,
    } -> Option<Page>;
}

impl ShardCall for CallSteps {
    const ACTION: &'static str = "call a step";

    fn wait(&self) -> Duration {
        Duration::from_millis(self.exchange.wait_ms.into()).min(LONGEST_WAIT)
    }

    async fn serve(mut self, leader: Leader) -> Result<Option<Page>, EngineError> {
        let (until, seen) = (Instant::now() + self.wait(), self.exchange.seen);
        let mut known = seen;
        if let Some(request) = self.exchange.request.take() {
            let Some((instance, step)) = self.current(&leader, &leader.read().await?)? else {
                return Ok(None);
            };
            let request = Box::new(admit(&leader.node, &step, request).await?);
            let input = Input::Dynamic {
                instance,
                attempt: self.task.attempt,
                request,
            };
            ChangeRun {
                run: self.task.run.clone(),
                input,
            }
            .serve(leader.clone())
            .await?;
            known = known.saturating_add(1);
        }
        let mut changes = leader.node.updates().subscribe(&self.task.run);
        // Most commits of the run do not concern the journal, so this check must be cheap.
        while Instant::now() < until {
            let entries =
                journal(&Reader::local(&leader.shard).await?.records(&self.task.run)).entries;
            if entries > known || !leader.next_change(&mut changes, until).await? {
                break;
            }
        }
        let reader = leader.read().await?;
        let function = self
            .current(&leader, &reader)?
            .filter(|(instance, step)| step.plan.function().as_ref() == Some(instance));
        Ok(function.map(|(_, step)| {
            page(
                &step.plan,
                &reader.records(&self.task.run),
                self.task.attempt,
                seen,
            )
        }))
    }
}

impl CallSteps {
    /// Returns the step of the attempt. `None`: the attempt is replaced, or being killed.
    fn current(
        &self,
        leader: &Leader,
        reader: &Reader,
    ) -> Result<Option<(Instance, StepOf)>, EngineError> {
        let found =
            StepOf::find(leader, reader, &self.task)?.filter(|StepOf { record, .. }| {
                record.attempt == self.task.attempt
                    && record.phase == StepPhase::Attempt
                    && record.kill.is_none()
                    && self.entered_at.is_none_or(|it| it == record.entered_at)
            });
        let path = self.task.path.clone();
        Ok(found.and_then(|it| {
            Some((
                Instance {
                    node: it.plan.step_named(&self.task.step)?,
                    path,
                },
                it,
            ))
        }))
    }
}

/// Does for a request what a submission does for a definition and its parameters.
async fn admit(node: &Node, step: &StepOf, mut request: Request) -> Result<Request, EngineError> {
    match &mut request {
        Request::Define { callee, .. } => admit_callee(node, step, callee).await?,
        Request::Start { arguments, .. } => {
            if let Some(copier) = Copier::of(node, step.plan.definition(), &step.header) {
                copier
                    .copy_within(&files_in(arguments), node.timing().call / 2)
                    .await?;
            }
        }
        Request::Suspend { .. } | Request::Raise(_) => {}
    }
    Ok(request)
}

async fn admit_callee(node: &Node, step: &StepOf, callee: &mut Callee) -> Result<(), EngineError> {
    let header = &step.header;
    // These checks read only the steps. The run checks the tree.
    let mut definition = Definition {
        nodes: std::mem::take(&mut callee.nodes),
        ..Definition::clone(step.plan.definition())
    };
    let mut problems = node.misplaced_steps(&definition);
    let mut open = vec![&definition];
    while let Some(next) = open.pop() {
        for (_, step) in next.steps() {
            if *step.owner_or(&header.owner) != header.owner {
                problems.push(format!("step {} has another owner than the run, whose function has no token for that; remove `owner`", step.name));
            }
            if let StepKind::Workflow { definition, .. } = &step.kind {
                open.push(definition);
            }
        }
    }
    if !problems.is_empty() {
        return Err(EngineError::Rejected {
            workflow: definition.name,
            problems,
        });
    }
    residency::confine(node, &mut definition, &header.owner)?;
    residency::check(node, &definition, &header.id)?;
    secrets::check(node, &definition, &header.owner).await?;
    callee.nodes = definition.nodes;
    Ok(())
}
