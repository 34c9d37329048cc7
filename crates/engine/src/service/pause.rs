//! Pauses runs, and skips steps.

use meson_core::ids::RunId;
use meson_core::run::Input;
use meson_protocol::api::RunSummary;

use super::Engine;
use super::iterations::parse_iteration;
use crate::actors::control;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;

impl Engine {
    /// Pauses a run: running steps continue, and no others start. Does nothing if the run is already
    /// paused. `by` is the name of the caller's token.
    ///
    /// # Errors
    /// The run does not exist or has ended, or its shard is unavailable.
    #[boxed]
    pub async fn pause(&self, run: &RunId, by: &str, note: &str) -> Result<(), EngineError> {
        self.active("pause", run).await?;
        let (by, note) = (by.to_owned(), note.to_owned());
        control::change(&self.node, run, Input::Pause { by, note }).await
    }

    /// Ends the pause of a run. Does nothing if the run is not paused.
    ///
    /// # Errors
    /// The run does not exist or has ended, or its shard is unavailable.
    #[boxed]
    pub async fn resume(&self, run: &RunId, by: &str) -> Result<(), EngineError> {
        // If the call is repeated, it must not end a later pause.
        let pause = self.active("resume", run).await?.paused;
        let since = pause.and_then(|pause| pause.at.parse().ok());
        let by = by.to_owned();
        control::change(&self.node, run, Input::Resume { by, since }).await
    }

    /// Skips a step that is not running. In a failed run, [`retry`](Self::retry) then continues
    /// after the step.
    ///
    /// # Errors
    /// The run, the step or the iteration does not exist, the step is running or has succeeded, or
    /// the shard is unavailable.
    #[boxed]
    pub async fn skip(
        &self,
        run: &RunId,
        step: &str,
        iteration: Option<&str>,
        by: &str,
    ) -> Result<(), EngineError> {
        let path = parse_iteration("skip the step", iteration)?;
        let node = self.find_step(run, step).await?;
        let by = by.to_owned();
        control::change(&self.node, run, Input::Skip { node, path, by }).await
    }

    /// Returns the summary of a run that has not ended.
    async fn active(&self, action: &'static str, run: &RunId) -> Result<RunSummary, EngineError> {
        let summary = self.summary(run).await?;
        if summary.finished_at.is_none() {
            return Ok(summary);
        }
        Err(EngineError::WrongState {
            action,
            run: run.clone(),
            state: summary.state,
            remedy: "the run has already ended; to continue a failed run, use `mesonctl retry`, or `mesonctl run --from` with new code",
        })
    }
}
