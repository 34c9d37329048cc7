//! The iterations of a step: search, progress, failures and matrix.

use actix_web::HttpResponse;
use actix_web::web::{Data, Path, Query};
use meson_engine::{IterationFilter, MatrixRequest};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::error::Response;
use crate::options::ApiOptions;
use crate::runs::{DEFAULT_LIMIT, StatesQuery, run_id};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct IterationsQuery {
    /// The `next` of the previous page.
    after: Option<String>,
    /// Maximum number of items.
    limit: Option<usize>,
    /// Only iterations for which this CEL expression is true.
    #[serde(rename = "where")]
    condition: Option<String>,
    /// Only iterations below this iteration of the outer loops, for nested loops.
    within: Option<String>,
    /// Also count the matching iterations, from this page on.
    #[serde(default)]
    count: bool,
}

pub(crate) async fn iterations(
    state: Data<ApiOptions>,
    path: Path<(String, String)>,
    query: Query<IterationsQuery>,
) -> Response {
    let (run, step) = path.into_inner();
    let query = query.into_inner();
    let filter = IterationFilter {
        condition: query.condition,
        within: query.within,
        count: query.count,
    };
    let (after, limit) = (query.after.as_deref(), query.limit.unwrap_or(DEFAULT_LIMIT));
    let page = state
        .engine
        .find_iterations(&run_id(&run)?, &step, filter, after, limit)
        .await?;
    Ok(HttpResponse::Ok().json(page))
}

pub(crate) async fn progress(
    state: Data<ApiOptions>,
    path: Path<(String, String)>,
    query: Query<StatesQuery>,
) -> Response {
    let (run, step) = path.into_inner();
    let (run, within) = (run_id(&run)?, query.within.as_deref());
    let progress = state.engine.step_progress(&run, &step, within).await?;
    Ok(HttpResponse::Ok().json(progress))
}

pub(crate) async fn failures(
    state: Data<ApiOptions>,
    path: Path<(String, String)>,
    query: Query<StatesQuery>,
) -> Response {
    let (run, step) = path.into_inner();
    let (run, within) = (run_id(&run)?, query.within.as_deref());
    let groups = state.engine.step_failures(&run, &step, within).await?;
    Ok(HttpResponse::Ok().json(groups))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct MatrixQuery {
    /// The loop variable for the columns.
    x: String,
    /// The loop variable for the rows. Without it, there is one row.
    y: Option<String>,
    /// The output whose mean is returned for each cell, or `seconds` for the duration.
    value: Option<String>,
    /// Only iterations for which this CEL expression is true.
    #[serde(rename = "where")]
    condition: Option<String>,
    /// Only iterations below this iteration of the outer loops, for nested loops.
    within: Option<String>,
}

pub(crate) async fn matrix(
    state: Data<ApiOptions>,
    path: Path<(String, String)>,
    query: Query<MatrixQuery>,
) -> Response {
    let (run, step) = path.into_inner();
    let query = query.into_inner();
    let request = MatrixRequest {
        x: query.x,
        y: query.y,
        value: query.value,
        condition: query.condition,
        within: query.within,
    };
    let run = run_id(&run)?;
    let matrix = state.engine.step_matrix(&run, &step, request).await?;
    Ok(HttpResponse::Ok().json(matrix))
}
