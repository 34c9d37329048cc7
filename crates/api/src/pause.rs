//! Pauses runs, and skips steps.

use actix_web::web::{Data, Json, Path};
use meson_protocol::api::{PauseRun, SkipStep};

use crate::access::Caller;
use crate::error::Response;
use crate::options::ApiOptions;
use crate::runs::{check_owner, empty};

pub(crate) async fn pause(
    state: Data<ApiOptions>,
    caller: Caller,
    run: Path<String>,
    body: Json<PauseRun>,
) -> Response {
    let run = check_owner(&state, &caller, &run).await?;
    let by = caller.token_name().unwrap_or_default();
    state.engine.pause(&run, by, &body.note).await?;
    empty()
}

pub(crate) async fn resume(state: Data<ApiOptions>, caller: Caller, run: Path<String>) -> Response {
    let run = check_owner(&state, &caller, &run).await?;
    let by = caller.token_name().unwrap_or_default();
    state.engine.resume(&run, by).await?;
    empty()
}

pub(crate) async fn skip(
    state: Data<ApiOptions>,
    caller: Caller,
    path: Path<(String, String)>,
    body: Json<SkipStep>,
) -> Response {
    let (run, step) = path.into_inner();
    let run = check_owner(&state, &caller, &run).await?;
    let by = caller.token_name().unwrap_or_default();
    let iteration = body.iteration.as_deref();
    state.engine.skip(&run, &step, iteration, by).await?;
    empty()
}
