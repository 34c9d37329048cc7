//! Holds back the success of an attempt until its files have their [second copies](crate::catalog::copies).

use std::time::Duration;

use actix::prelude::*;
use meson_artifacts::SingleCopy;
use meson_core::run::{Failure, FailureClass, Input, Outcome};
use tokio::time::{Instant, sleep};

use super::RunActor;
use super::inbox::PendingInput;
use crate::actors::messages::DescribeAttempt;
use crate::catalog::copies::{Copier, files_in};

const TRY_EVERY: Duration = Duration::from_secs(1);

impl RunActor {
    pub(super) fn copier(&self) -> Option<Copier> {
        Copier::of(&self.seed.node, self.run.definition(), self.run.header())
    }

    /// Passes an input on to [`Self::accept`], after the files in it are copied. The sender of the input waits.
    pub(super) fn receive(&mut self, mut pending: PendingInput, ctx: &mut Context<Self>) {
        let Input::Ended {
            instance,
            attempt,
            outcome: Outcome::Succeeded { outputs },
            ..
        } = &pending.input
        else {
            return self.accept(pending, ctx);
        };
        let work = self.copier().and_then(|copier| {
            let files = Some(files_in(outputs)).filter(|it| !it.is_empty())?;
            Some((copier, files, self.run.attempt(instance, *attempt)?.0))
        });
        let Some((copier, files, task)) = work else {
            return self.accept(pending, ctx);
        };
        let (node, run, instance, attempt) = (
            self.seed.node.clone(),
            ctx.address(),
            instance.clone(),
            *attempt,
        );
        let other_outcome = async move {
            let show = |message: String| node.progress().update(&task, |it| it.message = message);
            let copied = async {
                show("copying its files to a second region".to_owned());
                let mut readable_at = Instant::now();
                while let Err(error) = copier.copy(&files).await {
                    match &error {
                        SingleCopy::NoTarget(_) => readable_at = Instant::now(),
                        SingleCopy::Unreadable(_)
                            if readable_at.elapsed() < node.timing().pool_failover => {}
                        SingleCopy::Unreadable(cause) => return Some(lost(cause)),
                    }
                    show(format!("its files need a copy in a second region: {error}"));
                    sleep(TRY_EVERY).await;
                }
                None
            };
            let stopped = async {
                loop {
                    sleep(TRY_EVERY).await;
                    let details = run.send(DescribeAttempt {
                        with_values: false,
                        instance: instance.clone(),
                        attempt,
                    });
                    if !matches!(details.await, Ok(Some(details)) if !details.kill) {
                        return Some(Outcome::Killed);
                    }
                }
            };
            let outcome = tokio::select! {
                biased;
                outcome = copied => outcome,
                outcome = stopped => outcome,
            };
            node.progress().remove(&task);
            outcome
        };
        ctx.spawn(
            other_outcome
                .into_actor(self)
                .map(move |other, actor, ctx| {
                    if let (Some(other), Input::Ended { outcome, .. }) = (other, &mut pending.input)
                    {
                        *outcome = other;
                    }
                    actor.accept(pending, ctx);
                }),
        );
    }
}

fn lost(cause: &str) -> Outcome {
    Outcome::Failed(Failure::new(
        FailureClass::Infrastructure,
        format!("its files were lost before a second region had them: {cause}"),
    ))
}
