//! Stores the files of a script that ends without a success.

use std::time::Duration;

use meson_core::definition::KEPT_FILES;
use meson_core::run::FailureClass;
use meson_protocol::task::SaveTraining;
use tokio::time::{Instant, sleep_until, timeout};

use super::Attempt;
use super::checkpoints::tell;
use super::results::Results;
use crate::attempt::outcome::Outcome;
use crate::attempt::runner::StopSignal;
use crate::setup::secrets::Secrets;

const AFTER_FAILURE: Duration = Duration::from_secs(1_800);
const AFTER_STOP: Duration = Duration::from_secs(120);
/// A stop waits this long for a coordinator to report its cause.
const ASK_WITHIN: Duration = Duration::from_secs(10);

pub(super) async fn store(
    attempt: &Attempt<'_>,
    outcome: &Outcome,
    secrets: &Secrets,
    stop: &mut StopSignal,
) {
    let resumes = attempt.resumes_from_files();
    let is_stopped = match outcome {
        Outcome::Killed(_) => true,
        Outcome::Completed(it)
            if it
                .failure
                .as_ref()
                .is_some_and(|it| resumes || it.class != FailureClass::Infrastructure) =>
        {
            false
        }
        Outcome::Completed(_) => return,
    };
    // The upload reports an error of the listing.
    if attempt.payload.spec.task.rank > 0
        || !attempt.workdir.has_files(attempt).await.unwrap_or(true)
    {
        return;
    }
    let stored = tokio::select! {
        stored = upload(attempt, secrets, is_stopped, resumes) => stored,
        () = deadline(stop, is_stopped) => Err("the time for their upload is over".to_owned()),
    };
    if let Err(cause) = stored {
        attempt.workdir.forget_stored();
        let text = format!("cannot keep the files of this attempt: {cause}");
        attempt.logs.stderr.note(&secrets.masker().mask(&text));
    }
}

async fn deadline(stop: &mut StopSignal, is_stopped: bool) {
    let mut end = Instant::now()
        + if is_stopped {
            AFTER_STOP
        } else {
            AFTER_FAILURE
        };
    loop {
        tokio::select! {
            () = sleep_until(stop.limit().map_or(end, |it| it.min(end))) => return,
            _ = stop.requested() => end = end.min(Instant::now() + AFTER_STOP),
        }
    }
}

async fn upload(
    attempt: &Attempt<'_>,
    secrets: &Secrets,
    is_stopped: bool,
    resumes: bool,
) -> Result<(), String> {
    let mut request = SaveTraining::default();
    if is_stopped {
        let state = timeout(ASK_WITHIN, tell(attempt.coordinators, &request)).await;
        let state = state.map_err(|_| "no coordinator answers".to_owned())??;
        // After a preemption, another attempt continues at the checkpoint. A stopped trial keeps its checkpoint.
        if !state.is_current || (state.is_wanted && !resumes) || state.is_paused {
            return Ok(());
        }
    }
    let layout = attempt.layout.of_step(&attempt.payload.spec);
    let folder = attempt
        .workdir
        .gather(attempt, secrets)
        .await
        .map_err(|it| it.0.message)?;
    let stored = Results::new(attempt, &layout)
        .store(KEPT_FILES, &folder)
        .await;
    request.left = Some(stored.map_err(|it| it.0.message)?.digest);
    match tell(attempt.coordinators, &request).await?.has_left_files {
        true => Ok(()),
        false => Err("the run has given up the attempt".to_owned()),
    }
}
