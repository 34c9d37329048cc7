//! Reads and retries the iterations of a loop as a whole. A loop can have many thousands, so this
//! runs on threads that may block.

use bytes::Bytes;
use meson_core::ids::{IterPath, NodeId, RunId};
use meson_core::run::view::{self, FailureGroups};
use meson_core::run::{Plan, Records, RunState};
use meson_protocol::api::RunSummary;

use super::Engine;
use crate::actors::calls::retry::RetryIterations;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::codec;
use crate::routing::{Json, Leader, ShardCall, shard_call};

impl Engine {
    /// Returns the states of a step's iterations, with one byte for each. See [`view::states`].
    /// `within` is the iteration of the outer loops, if the step is in nested ones.
    ///
    /// # Errors
    /// The run or the step does not exist, `within` does not fit the loops, or the shard is
    /// unavailable.
    #[boxed]
    pub async fn iteration_states(
        &self,
        run: &RunId,
        step: &str,
        within: Option<&str>,
    ) -> Result<Bytes, EngineError> {
        let call = ReadStates {
            run: run.clone(),
            step: step.to_owned(),
            within: parse_iteration(ReadStates::ACTION, within)?,
        };
        self.node.call(&ShardKey::run(run), call).await
    }

    /// Returns the failed iterations of a step, grouped by cause. `within` selects an iteration of the outer
    /// loops.
    ///
    /// # Errors
    /// The run or the step does not exist, `within` does not fit the loops, or the shard is unavailable.
    #[boxed]
    pub async fn step_failures(
        &self,
        run: &RunId,
        step: &str,
        within: Option<&str>,
    ) -> Result<FailureGroups, EngineError> {
        let call = ListFailures {
            run: run.clone(),
            step: step.to_owned(),
            within: parse_iteration(ListFailures::ACTION, within)?,
        };
        let Json(groups) = self.node.call(&ShardKey::run(run), call).await?;
        Ok(groups)
    }

    /// Continues a run that has ended with the iterations of a loop that did not succeed and for
    /// which `condition` is true. In these iterations, it starts from the step `from`, or else from
    /// the steps that did not succeed. Returns the number of iterations. See
    /// [`select`](meson_core::run::select).
    ///
    /// # Errors
    /// The run or the step does not exist, the run has not ended, the condition is invalid or
    /// matches nothing, or the shard is unavailable.
    #[boxed]
    pub async fn retry_iterations(
        &self,
        run: &RunId,
        from: Option<&str>,
        condition: &str,
    ) -> Result<u32, EngineError> {
        let summary = self.summary(run).await?;
        self.require_outcome(&summary).await?;
        let RunSummary { state, retries, .. } = summary;
        let ended = [RunState::Succeeded, RunState::Failed, RunState::Cancelled];
        if !ended.iter().any(|ended| ended.name() == state) {
            return Err(EngineError::WrongState {
                action: "retry iterations of",
                run: run.clone(),
                state,
                remedy: "wait until it has ended, or cancel it first",
            });
        }
        let key = ShardKey::run(run);
        let call = RetryIterations {
            run: run.clone(),
            from: from.map(str::to_owned),
            condition: condition.to_owned(),
            after: retries,
        };
        self.node.ask(&key, call).await
    }
}

/// The error for an iteration of the outer loops that does not exist.
pub(super) fn outside(action: &'static str) -> EngineError {
    EngineError::BadInput {
        action,
        reason: "`within` is not an iteration of the loops around the step".to_owned(),
        remedy: "in nested loops, pass an iteration of the outer loops, such as within=2"
            .to_owned(),
    }
}

/// Calls `read` with the records of a step, on a thread that may block.
pub(super) async fn read_step<T: Send + 'static>(
    leader: &Leader,
    run: RunId,
    step: &str,
    read: impl FnOnce(&Plan, &dyn Records, NodeId) -> T + Send + 'static,
) -> Result<T, EngineError> {
    let reader = leader.read().await?;
    let plan = reader.plan_of(&run, leader.node.definitions())?;
    let unknown = || EngineError::unknown_step(&run, step, plan.definition());
    let step = plan.step_named(step).ok_or_else(unknown)?;
    let result = meson_consensus::blocking(move || read(&plan, &reader.records(&run), step));
    result.await.map_err(codec)
}

shard_call! {
    /// Reads the states of a step's iterations.
    pub(super) struct ReadStates as States {
        run: RunId,
        step: String,
        within: Option<IterPath>,
    } -> Bytes;
}

impl ShardCall for ReadStates {
    const ACTION: &'static str = "read the states of the iterations";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<Bytes, EngineError> {
        let Self { run, step, within } = self;
        let states = read_step(&leader, run, &step, move |plan, records, step| {
            view::states(plan, records, step, within.as_ref())
        });
        states
            .await?
            .map(Bytes::from)
            .ok_or_else(|| outside(Self::ACTION))
    }
}

shard_call! {
    /// Reads the failures of a step.
    pub(super) struct ListFailures as Failures {
        run: RunId,
        step: String,
        within: Option<IterPath>,
    } -> Json<FailureGroups>;
}

impl ShardCall for ListFailures {
    const ACTION: &'static str = "list the failures";

    async fn serve(self, leader: Leader) -> Result<Json<FailureGroups>, EngineError> {
        let within = self.within;
        let groups = read_step(&leader, self.run, &self.step, move |plan, records, step| {
            view::failures(plan, records, step, within.as_ref())
        });
        groups.await?.map(Json).ok_or_else(|| outside(Self::ACTION))
    }
}

/// Parses the iteration that a request names. `None`: it names none.
pub(super) fn parse_iteration(
    action: &'static str,
    text: Option<&str>,
) -> Result<Option<IterPath>, EngineError> {
    let parse = |text: &str| {
        text.parse().map_err(|_| EngineError::BadInput {
            action,
            reason: format!("invalid iteration {text:?}"),
            remedy: "write a number such as `17`, or `2-17` in nested loops".to_owned(),
        })
    };
    text.map(parse).transpose()
}
