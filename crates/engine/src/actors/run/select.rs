//! Selects iterations of a run that has ended, and repeats them.
//!
//! The run's actor does this, because it needs all records anyway. A large run takes seconds to load.

use actix::prelude::*;
use meson_actors::crash;
use meson_core::run::{Input, Rejected, SelectError, select};
use tokio::sync::oneshot;

use super::RunActor;
use super::inbox::PendingInput;
use crate::actors::messages::{ReportError, RetrySelected};

impl Handler<RetrySelected> for RunActor {
    type Result = ResponseFuture<Result<Result<u32, SelectError>, ReportError>>;

    fn handle(&mut self, retry: RetrySelected, ctx: &mut Self::Context) -> Self::Result {
        if !self.run.has_ended() {
            let reason = Rejected::StillRunning.to_string();
            return Box::pin(async move { Err(ReportError::Rejected(reason)) });
        }
        let RetrySelected {
            from,
            condition,
            after,
        } = retry;
        let (selected, count) = oneshot::channel();
        let (reply, committed) = oneshot::channel();
        let (plan, records) = self.run.take_records();
        let selection = meson_consensus::blocking(move || {
            let selection = select(&plan, &records, from, &condition);
            (selection, records)
        });
        // The actor handles nothing else until it has its records again.
        ctx.wait(selection.into_actor(self).map(move |done, actor, ctx| {
            let (selection, records) = match done {
                Ok(done) => done,
                Err(error) => crash(format!("cannot select iterations: {error}")),
            };
            actor.run.return_records(records);
            let count = selection.map(|selection| {
                let count = selection.iterations.len();
                let input = Input::RetryIterations {
                    selection,
                    from,
                    after: Some(after),
                };
                actor.receive(PendingInput::with_reply(input, reply), ctx);
                count
            });
            // The sender may have stopped waiting.
            let _ = selected.send(count);
        }));
        Box::pin(async move {
            let count = count.await.map_err(|_| ReportError::NotCommitted)?;
            if count.is_ok() {
                let committed = committed.await;
                committed.unwrap_or(Err(ReportError::NotCommitted))?;
            }
            Ok(count)
        })
    }
}
