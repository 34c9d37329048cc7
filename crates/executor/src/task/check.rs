//! Answers a [`check`] of outside paths. It needs no folder, no log and no process.

use meson_protocol::task::{Started, TaskPayload, TaskResult};
use meson_protocol::{check, stamps};

use crate::attempt::outcome::Outcome;
use crate::attempt::runner::{EventSender, StopSignal};
use crate::failure::TaskFailure;
use crate::setup::storage::blocking;

pub(super) async fn run(
    payload: &TaskPayload,
    stop: &mut StopSignal,
    events: &EventSender,
) -> Outcome {
    let Some(key) = payload.name_key.clone() else {
        return Outcome::failed(TaskFailure::permanent(
            "its coordinator has sent no key for names",
        ));
    };
    events.started(Started::default()).await;
    let paths = check::paths(&payload.spec);
    let sights = tokio::select! {
        sights = blocking(move || stamps::all(paths, &key)) => sights,
        _ = stop.requested() => return Outcome::Killed(Box::default()),
    };
    match sights {
        Ok(sights) => Outcome::Completed(Box::new(TaskResult {
            outputs: check::answer(&sights),
            ..TaskResult::default()
        })),
        Err(failure) => Outcome::failed(failure),
    }
}
