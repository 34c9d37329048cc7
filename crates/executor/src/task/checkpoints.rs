//! Restores and commits the folder `MESON_CHECKPOINT`.
//!
//! ```text
//!   copy the folder ──► upload its new pieces ──► commit its digest ──► in a gang: wait for the other tasks
//! ```

use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_artifacts::{BlobRef, Error, Links, fetch, send};
use meson_protocol::task::{SaveTraining, StoredCheckpoint, TrainingState};

use super::retention::remove_old;
use super::{Attempt, checkpoint_note};
use crate::attempt::folder::Folder;
use crate::attempt::layout::Layout;
use crate::client::coordinators::{Coordinators, short_body};
use crate::client::downloads::Inputs;
use crate::client::retry::Retry;
use crate::client::uploads::Outputs;
use crate::failure::TaskFailure;
use crate::setup::storage::blocking;
use crate::telemetry::metrics::SavedCurves;

/// A commit is repeated for this time while no coordinator answers, like the upload of an output.
const RETRY_FOR: Duration = Duration::from_secs(90 * 60);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Downloads the checkpoint at which an attempt starts.
pub(super) async fn restore(attempt: &Attempt<'_>) -> Result<SavedCurves, TaskFailure> {
    let (spec, layout) = (&attempt.payload.spec, attempt.layout);
    if spec.task.rank > 0 {
        // Most libraries save on rank 0, and load on all ranks.
        let path = layout.first_checkpoint();
        std::fs::create_dir_all(&path).map_err(|error| {
            TaskFailure::infrastructure(format!("cannot create {}: {error}", path.display()))
        })?;
        restore_rank(attempt, 0, path).await?;
    }
    let curves = restore_rank(attempt, spec.task.rank, layout.checkpoint()).await?;
    if let Some(saved) = &spec.checkpoint {
        attempt
            .logs
            .stderr
            .note(&format!("continuing from checkpoint {}", saved.number));
    }
    Ok(curves)
}

async fn restore_rank(
    attempt: &Attempt<'_>,
    rank: u32,
    path: PathBuf,
) -> Result<SavedCurves, TaskFailure> {
    let spec = &attempt.payload.spec;
    let saved = spec.checkpoint.as_ref();
    let Some((number, folder)) =
        saved.and_then(|it| Some((it.number, it.folders.get(rank as usize)?)))
    else {
        return Ok(SavedCurves::default());
    };
    let failed = |cause: String| {
        TaskFailure::infrastructure(format!(
            "cannot restore checkpoint {number}: {cause}; to start without it, use `mesonctl retry {} --from {}`",
            spec.task.run, spec.task.step
        ))
    };
    let blob = BlobRef::from_parts(&folder.digest, folder.bytes.0, true)
        .map_err(|error| failed(error.to_string()))?;
    let inputs = Inputs::new(attempt.coordinators, attempt.payload, false);
    remove_old(&path).map_err(|error| failed(error.to_string()))?;
    let fetched = fetch(&inputs, &blob, &path).await;
    attempt.coordinators.meter().finish();
    fetched.map_err(|error: Error| failed(error.to_string()).retryable(error.is_retryable()))?;
    let curves = blocking(move || checkpoint_note::apply(&path)).await?;
    curves.map_err(|error| failed(error.to_string()))
}

/// A copy of the checkpoint's folder, where the step cannot change it. Dropping it deletes the copy.
pub(super) struct Snapshot(PathBuf);

impl Snapshot {
    /// `chosen` is the path of the folder in the working directory. `layout` is that of the step.
    pub(super) async fn take(
        layout: Layout,
        chosen: Option<PathBuf>,
        path: PathBuf,
    ) -> Result<Self, String> {
        let copied = blocking(move || {
            let snapshot = Self(path);
            remove_old(&snapshot.0)?;
            std::fs::create_dir_all(snapshot.0.parent().unwrap_or(Path::new("")))?;
            let real = chosen.map_or_else(|| layout.checkpoint(), |it| layout.work().join(it));
            let seen_as = [&real, &layout.checkpoint()].map(|it| layout.for_step(it));
            let mut names = real.iter().skip(layout.root().iter().count());
            names
                .try_fold(Folder::open(layout.root())?, |at, name| {
                    Folder::open(&at.entry(name))
                })?
                .copy_to(&snapshot.0, &seen_as)
                .map(|()| snapshot)
        });
        copied.await.map_err(|failure| failure.0.message)?.map_err(|error| match error.kind() {
            std::io::ErrorKind::StorageFull => "the disk of the agent has no room for a copy of its folder; delete old \
                                                files in $MESON_CHECKPOINT, or request `disk` for twice their size"
                .to_owned(),
            _ => format!("cannot copy its folder: {error}; do not change $MESON_CHECKPOINT until Meson has answered"),
        })
    }

    /// Returns when the checkpoint with this number is committed, or the search has stopped the trial.
    /// Calls `on_wait` once if it must wait for the other tasks of a gang.
    pub(super) async fn commit(
        self,
        coordinators: &Coordinators,
        number: u32,
        scores: SaveTraining,
        curves: SavedCurves,
        on_wait: impl FnOnce(),
    ) -> Result<TrainingState, String> {
        let folder = self.0.clone();
        blocking(move || checkpoint_note::write(&folder, curves))
            .await
            .map_err(|failure| failure.0.message)?
            .map_err(|error| format!("cannot record the times of its files: {error}"))?;
        let sent = send(&Outputs(coordinators), &self.0, Links::Keep).await;
        coordinators.meter().finish();
        drop(self);
        let digest = sent.map_err(|error| error.to_string())?.digest.to_string();
        // Each try sends all of it, because a restored cluster may lack an earlier one.
        let request = SaveTraining {
            checkpoint: Some(StoredCheckpoint { number, digest }),
            ..scores
        };
        let mut pause = Retry::new(LONGEST_PAUSE);
        let mut on_wait = Some(on_wait);
        loop {
            match tell(coordinators, &request).await? {
                state if !state.is_current => {
                    return Err("a later attempt has replaced this one".to_owned());
                }
                state if state.checkpoints >= number || state.is_paused => return Ok(state),
                TrainingState {
                    ended_rank: Some(rank),
                    ..
                } => {
                    return Err(format!(
                        "rank {rank} of the gang has ended without it; each task must commit each checkpoint, also if only rank 0 writes files"
                    ));
                }
                _ => {}
            }
            if let Some(on_wait) = on_wait.take() {
                on_wait();
            }
            pause.wait().await;
        }
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        let _ = remove_old(&self.0);
    }
}

/// Sends a request until a coordinator has answered.
pub(super) async fn tell(
    coordinators: &Coordinators,
    request: &SaveTraining,
) -> Result<TrainingState, String> {
    let mut retry = Retry::within(RETRY_FOR, LONGEST_PAUSE);
    loop {
        let response = coordinators.call("training", |client, url| client.post(url).json(request));
        let error = match response.await {
            Ok(response) if !response.status().is_success() => {
                return Err(format!(
                    "a coordinator refused it: {}",
                    short_body(response).await
                ));
            }
            Ok(response) => match response.json().await {
                Ok(state) => return Ok(state),
                Err(error) => error.to_string(),
            },
            Err(error) => error,
        };
        if coordinators.count() == 0 || !retry.wait().await {
            return Err(error);
        }
    }
}
