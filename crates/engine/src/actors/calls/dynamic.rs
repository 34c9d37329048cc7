//! The call with which the function of a dynamic workflow starts steps, and follows its journal.

use std::time::Duration;

use meson_core::ids::TaskId;
use meson_core::run::calls::{Page, page};
use meson_core::run::{Input, journal};
use meson_core::units::Timestamp;
use meson_protocol::calls::Exchange;
use tokio::time::Instant;

use crate::actors::ActorLeader;
use crate::actors::control::ChangeRun;
use crate::admission::dynamic::admit;
use crate::foundation::error::EngineError;
use crate::machine::Reader;
use crate::routing::{Leader, ShardCall, shard_call};
use crate::runs::attempts::StepOf;

/// Executors wait ten seconds for an answer.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

shard_call! {
    /// See [`Exchange`].
    pub(crate) struct CallSteps {
        pub(crate) task: TaskId,
        /// From the token of the attempt.
        pub(crate) entered_at: Option<Timestamp>,
        pub(crate) exchange: Exchange,
    } -> Option<Page>;
}

impl ShardCall<ActorLeader> for CallSteps {
    const ACTION: &'static str = "call a step";

    fn wait(&self) -> Duration {
        Duration::from_millis(self.exchange.wait_ms.into()).min(LONGEST_WAIT)
    }

    async fn serve(mut self, leader: ActorLeader) -> Result<Option<Page>, EngineError> {
        let (until, seen) = (Instant::now() + self.wait(), self.exchange.seen);
        let mut known = seen;
        if let Some(request) = self.exchange.request.take() {
            let Some(step) = self.current(&leader, &leader.read().await?)? else {
                return Ok(None);
            };
            known = known.saturating_add(request.parts().len().try_into().unwrap_or(u32::MAX));
            let request = Box::new(admit(&leader.node, &step, request).await?);
            let input = Input::Dynamic {
                instance: step.instance,
                attempt: self.task.attempt,
                request,
            };
            ChangeRun {
                run: self.task.run.clone(),
                input,
            }
            .serve(leader.clone())
            .await?;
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
            .filter(|step| step.plan.function().as_ref() == Some(&step.instance));
        Ok(function.map(|step| Page {
            now: Some(leader.node.now()),
            ..page(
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
    fn current(&self, leader: &Leader, reader: &Reader) -> Result<Option<StepOf>, EngineError> {
        Ok(StepOf::find(leader, reader, &self.task)?.filter(|step| {
            step.is_live(&self.task)
                && step.record.kill.is_none()
                && self
                    .entered_at
                    .is_none_or(|it| it == step.record.entered_at)
        }))
    }
}
