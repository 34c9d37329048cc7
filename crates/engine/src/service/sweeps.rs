//! Answers questions about all iterations of a step: which match, how far they are, and how their results
//! depend on the loop variables.

use std::time::Duration;

use meson_core::ids::{IterPath, RunId};
use meson_core::run::view::{
    self, FindError, IterationPage, Matrix, MatrixError, MatrixQuery, Search, StepProgress,
};
use meson_protocol::api::Explanation;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::Engine;
use super::iterations::{outside, parse_iteration, read_step};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::routing::{Json, Leader, ShardCall, shard_call};

/// A request for the progress waits at most this long for the reason why iterations wait.
const WAIT: Duration = Duration::from_millis(500);

/// Which iterations of a step a list contains.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IterationFilter {
    /// A CEL expression. `docs/reference/http-api.md` lists its variables.
    pub condition: Option<String>,
    /// An iteration of the outer loops, such as `2`.
    pub within: Option<String>,
    /// Whether to count all matches.
    pub count: bool,
}

/// What a matrix contains. See [`MatrixQuery`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MatrixRequest {
    pub x: String,
    pub y: Option<String>,
    pub value: Option<String>,
    pub condition: Option<String>,
    pub within: Option<String>,
}

impl Engine {
    /// Returns a page of the iterations that match, in order. A page can be short or empty although there are
    /// more matches.
    ///
    /// # Errors
    /// The run or the step does not exist, the filter or `after` is invalid, or the shard is unavailable.
    #[boxed]
    pub async fn find_iterations(
        &self,
        run: &RunId,
        step: &str,
        filter: IterationFilter,
        after: Option<&str>,
        limit: usize,
    ) -> Result<IterationPage, EngineError> {
        if filter == IterationFilter::default() {
            return self.iterations(run, step, after, limit).await;
        }
        let call = FindIterations {
            run: run.clone(),
            step: step.to_owned(),
            condition: filter.condition,
            within: parse_iteration(FindIterations::ACTION, filter.within.as_deref())?,
            after: parse_iteration(FindIterations::ACTION, after)?,
            limit: self.page_size(limit),
            count: filter.count,
        };
        let Json(page) = self.node.call(&ShardKey::run(run), call).await?;
        Ok(page)
    }

    /// Summarizes the iterations of a step.
    ///
    /// # Errors
    /// The run or the step does not exist, `within` does not fit the loops, or the shard is unavailable.
    #[boxed]
    pub async fn step_progress(
        &self,
        run: &RunId,
        step: &str,
        within: Option<&str>,
    ) -> Result<StepProgress, EngineError> {
        let call = ReadProgress {
            run: run.clone(),
            step: step.to_owned(),
            within: parse_iteration(ReadProgress::ACTION, within)?,
        };
        let Json(mut progress) = self.node.call(&ShardKey::run(run), call).await?;
        if progress.limited_by.is_none() && progress.waiting() > 0 {
            let explanation = timeout(WAIT, self.explain(run, step, None)).await;
            progress.limited_by = explanation.ok().and_then(Result::ok).map(why_waiting);
        }
        Ok(progress)
    }

    /// Arranges the iterations of a step by the values of one or two loop variables.
    ///
    /// # Errors
    /// The run or the step does not exist, the request is invalid, the matrix would be too large, or the shard
    /// is unavailable.
    #[boxed]
    pub async fn step_matrix(
        &self,
        run: &RunId,
        step: &str,
        request: MatrixRequest,
    ) -> Result<Matrix, EngineError> {
        let call = ReadMatrix {
            run: run.clone(),
            step: step.to_owned(),
            request,
        };
        let Json(matrix) = self.node.call(&ShardKey::run(run), call).await?;
        Ok(matrix)
    }
}

/// Returns the reason of an explanation without the iteration that it explains.
fn why_waiting(explanation: Explanation) -> String {
    if explanation.waiting.is_some()
        && let Some(reason) = explanation.reasons.into_iter().next()
    {
        return reason.text;
    }
    let prefix = explanation.iteration.map(|it| format!("iteration {it}: "));
    let summary = explanation.summary;
    let text = prefix.and_then(|prefix| summary.strip_prefix(&prefix));
    text.map(str::to_owned).unwrap_or(summary)
}

shard_call! {
    /// Finds iterations of a step.
    pub(super) struct FindIterations {
        run: RunId,
        step: String,
        condition: Option<String>,
        within: Option<IterPath>,
        after: Option<IterPath>,
        limit: usize,
        count: bool,
    } -> Json<IterationPage>;
}

impl ShardCall for FindIterations {
    const ACTION: &'static str = "find iterations";

    async fn serve(self, leader: Leader) -> Result<Json<IterationPage>, EngineError> {
        let search = Search {
            condition: self.condition,
            within: self.within.unwrap_or_default(),
            after: self.after,
            limit: self.limit,
            count: self.count,
            now: leader.node.now(),
        };
        let found = read_step(&leader, self.run, &self.step, move |plan, records, step| {
            view::find_iterations(plan, records, step, &search)
        });
        let invalid = |error: FindError| EngineError::BadInput {
            action: Self::ACTION,
            reason: error.to_string(),
            remedy: "correct the expression; example: state == 'failed' && lr > 0.1".to_owned(),
        };
        found.await?.map(Json).map_err(invalid)
    }
}

shard_call! {
    /// Summarizes the iterations of a step.
    pub(super) struct ReadProgress as Progress {
        run: RunId,
        step: String,
        within: Option<IterPath>,
    } -> Json<StepProgress>;
}

impl ShardCall for ReadProgress {
    const ACTION: &'static str = "read the progress of the step";

    async fn serve(self, leader: Leader) -> Result<Json<StepProgress>, EngineError> {
        let (within, now) = (self.within, leader.node.now());
        let progress = read_step(&leader, self.run, &self.step, move |plan, records, step| {
            view::progress(plan, records, step, within.as_ref(), now)
        });
        progress
            .await?
            .map(Json)
            .ok_or_else(|| outside(Self::ACTION))
    }
}

shard_call! {
    /// Arranges the iterations of a step by loop variables.
    pub(super) struct ReadMatrix as Matrix {
        run: RunId,
        step: String,
        request: MatrixRequest,
    } -> Json<Matrix>;
}

impl ShardCall for ReadMatrix {
    const ACTION: &'static str = "compare the iterations";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<Json<Matrix>, EngineError> {
        let MatrixRequest {
            x,
            y,
            value,
            condition,
            within,
        } = self.request;
        let query = MatrixQuery {
            x,
            y,
            value,
            condition,
            within: parse_iteration(Self::ACTION, within.as_deref())?,
            now: leader.node.now(),
        };
        let matrix = read_step(&leader, self.run, &self.step, move |plan, records, step| {
            view::matrix(plan, records, step, &query)
        });
        let invalid = |error: MatrixError| EngineError::BadInput {
            action: Self::ACTION,
            remedy: match &error {
                MatrixError::Within => return outside(Self::ACTION),
                MatrixError::TooLarge { .. } | MatrixError::NotPlain { .. } => {
                    "choose another loop variable, or one with fewer values"
                }
                _ => "correct the request; example: x=depth&y=rate&value=rmse",
            }
            .to_owned(),
            reason: error.to_string(),
        };
        matrix.await?.map(Json).map_err(invalid)
    }
}
