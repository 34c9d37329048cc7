//! Repeats some iterations of a loop, after the end of their run.

use meson_core::ids::RunId;
use meson_core::run::{Record, RecordKey, Records, SelectError};

use crate::actors::ActorLeader;
use crate::actors::control::send_to_actor;
use crate::actors::messages::RetrySelected;
use crate::foundation::error::EngineError;
use crate::machine::Reader;
use crate::routing::{ShardCall, shard_call};

shard_call! {
    /// Selects iterations of a run that has ended, and repeats them. The reply is their number.
    pub(crate) struct RetryIterations {
        pub(crate) run: RunId,
        pub(crate) from: Option<String>,
        pub(crate) condition: String,
        /// The number of retries of the run before this one.
        pub(crate) after: u32,
    } -> u32;
}

impl ShardCall<ActorLeader> for RetryIterations {
    const ACTION: &'static str = "retry the iterations";

    async fn serve(self, leader: ActorLeader) -> Result<u32, EngineError> {
        let Self {
            run,
            from,
            condition,
            after,
        } = self;
        leader.admit_retry(&run, Some(after)).await?;
        // The time limit of the call ends this loop.
        loop {
            let reader = leader.read().await?;
            let header = reader.existing_header(&run)?;
            if reader.status(&run)?.unwrap_or_default().generation > after {
                // An earlier request was committed, but its reply was lost.
                return Ok(repeated(&reader, &run, after));
            }
            let plan = reader.plan(&header, leader.node.definitions())?;
            drop(reader);
            let step = |name: &String| {
                let unknown = || EngineError::unknown_step(&run, name, plan.definition());
                plan.step_named(name).ok_or_else(unknown)
            };
            let retry = RetrySelected {
                from: from.as_ref().map(step).transpose()?,
                condition: condition.clone(),
                after,
            };
            if let Some(count) = send_to_actor(&leader, &run, retry).await? {
                return count.map_err(not_selected);
            }
        }
    }
}

/// Returns the number of iterations in the first retry after the retry `after`.
fn repeated(reader: &Reader, run: &RunId, after: u32) -> u32 {
    let records = reader.records(run);
    match records.get(&RecordKey::PartialRetries).as_deref() {
        Some(Record::PartialRetries(retries)) => retries
            .iter()
            .find(|retry| retry.generation > after)
            .map_or(0, |retry| retry.selection.iterations.len()),
        _ => 0,
    }
}

fn not_selected(error: SelectError) -> EngineError {
    let remedy = match &error {
        SelectError::NoLoop | SelectError::NotReached => "retry the run without an expression",
        SelectError::AmbiguousLoop => {
            "name a loop variable in the expression, or the step from which to start"
        }
        SelectError::NoMatch { .. } => "list the failures with `mesonctl status RUN`",
        SelectError::Filter(_) | SelectError::Eval(_) => {
            "correct the expression; example: lr > 0.1 && error.contains('memory')"
        }
    };
    EngineError::BadInput {
        action: RetryIterations::ACTION,
        reason: error.to_string(),
        remedy: remedy.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use meson_core::run::FailureClass;

    use crate::flows::{for_each, task, workflow};
    use crate::machine::LOADED;
    use crate::scripted::{Cluster, Fate};
    use crate::world::{World, until};

    #[actix::test]
    async fn retry_of_iterations_loads_the_run_once() {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster::new(Duration::ZERO, |_, _| Fate::Fail(FailureClass::Step));
        let world = World::open(dir.path(), &cluster).await;
        let mut step = task("a");
        step.retries = Some(0);
        let definition = workflow("loaded", for_each(3, None, step));
        let run = world.submit("loaded-1", &definition).await;
        world.ended(&run).await;
        let active = &world.engine.node.metrics().active_runs;
        until("the end of the run's actor", async || active.get() == 0).await;

        let loads = || {
            LOADED
                .lock()
                .unwrap()
                .iter()
                .filter(|it| **it == run)
                .count()
        };
        let before = loads();
        let retried = world.engine.retry_iterations(&run, None, "item > 0").await;
        assert_eq!(retried.unwrap(), 2);
        assert_eq!(loads(), before + 1);
        world.ended(&run).await;
        world.close().await;
    }
}
