//! The actor of an attempt that waits for a signal. It needs no resources from a broker.

use std::time::Duration;

use actix::prelude::*;
use meson_actors::ChildSpec;
use meson_core::run::{AwaitedSignal, Input, Outcome};
use tracing::warn;

use super::actor::{KillStep, StepSeed};
use super::child_run::{report, report_end};
use crate::catalog::signals::ReadSignals;
use crate::foundation::layout::ShardKey;

/// Pause before a failed call is repeated.
const RETRY: Duration = Duration::from_secs(1);
/// The actor reads the signals at least this often, also if nothing wakes it.
const CHECK: Duration = Duration::from_secs(60);

pub(in crate::actors) struct SignalActor {
    seed: StepSeed,
    signal: AwaitedSignal,
    /// Whether an earlier incarnation has crashed.
    restarted: bool,
}

/// Returns the child that a run starts for such an attempt.
pub(in crate::actors) fn wait_for_signal(
    seed: StepSeed,
    signal: AwaitedSignal,
) -> ChildSpec<SignalActor> {
    seed.into_child(move |seed, restarted| {
        seed.node.metrics().active_steps.inc();
        std::future::ready(Ok(SignalActor {
            seed,
            signal: signal.clone(),
            restarted,
        }))
    })
}

impl Actor for SignalActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        let work = wait(self.seed.clone(), self.signal.clone(), self.restarted);
        ctx.spawn(work.into_actor(self).map(|(), _, ctx| ctx.stop()));
    }
}

impl Drop for SignalActor {
    fn drop(&mut self) {
        self.seed.node.progress().remove(&self.seed.task);
        self.seed.node.metrics().active_steps.dec();
    }
}

impl Handler<KillStep> for SignalActor {
    type Result = ();

    fn handle(&mut self, _: KillStep, ctx: &mut Self::Context) {
        let seed = self.seed.clone();
        let ended = async move { report_end(&seed, Outcome::Killed).await };
        ctx.spawn(ended.into_actor(self).map(|(), _, ctx| ctx.stop()));
    }
}

/// Waits for the signal, and reports the end of the attempt.
async fn wait(seed: StepSeed, mut signal: AwaitedSignal, restarted: bool) {
    match seed.describe().await {
        // The earlier incarnation may have received the kill request.
        Ok(Some(details)) if restarted && details.kill => {
            return report_end(&seed, Outcome::Killed).await;
        }
        Ok(Some(_)) => {}
        // The attempt has ended, or the run's actor stops.
        Ok(None) | Err(_) => return,
    }
    let running = Input::Running {
        instance: seed.instance.clone(),
        attempt: seed.task.attempt,
        url: None,
    };
    report(&seed, running).await;
    let key = ShardKey::signal(&signal.name);
    let shard = seed.node.shard_of(&key).get();
    signal.after = *signal.after_by_shard.get(&shard).unwrap_or(&signal.after);
    // Subscribes before the first read, so that no signal is missed.
    let mut updates = seed.node.signals().subscribe(&signal.name);
    loop {
        let call = ReadSignals {
            name: signal.name.clone(),
            after: signal.after,
        };
        let page = match seed.node.call(&key, call).await {
            Ok(page) => page,
            Err(error) => {
                warn!(task = %seed.task, %error, "cannot read signals, trying again");
                tokio::time::sleep(RETRY).await;
                continue;
            }
        };
        if page.is_empty() {
            // After the time limit, reads again.
            let _ = tokio::time::timeout(CHECK, updates.changed()).await;
        }
        for sent in page {
            signal.after = sent.number;
            if !sent.audience.includes(&signal.owner) {
                continue;
            }
            match signal.accept(sent.number, &sent.by, &sent.values) {
                Ok(Some(outputs)) => {
                    // The sender may still wait for replicas, and this signal must not count for a run that a later step starts.
                    seed.node.publish(&key).await;
                    return report_end(&seed, Outcome::Succeeded { outputs }).await;
                }
                Ok(None) => {}
                // Another signal may have the values that the condition needs.
                Err(error) => seed.node.progress().update(&seed.task, |progress| {
                    progress.message =
                        format!("waits for signal {}; ignored one: {error}", signal.name);
                }),
            }
        }
    }
}
