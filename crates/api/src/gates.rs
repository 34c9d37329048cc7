//! Signals, and steps that wait for a decision.

use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path, Query};
use meson_protocol::api::{DecideApproval, SendSignal};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::{Caller, Sight};
use crate::error::Response;
use crate::options::ApiOptions;
use crate::runs::{check_owner, coverage, empty};

pub(crate) async fn signal(
    state: Data<ApiOptions>,
    caller: Caller,
    name: Path<String>,
    body: Json<SendSignal>,
) -> Response {
    let by = caller.token_name().unwrap_or_default();
    let mut request = body.into_inner();
    request.owner = Some(caller.chosen_owner(request.owner.as_ref())?);
    let sent = state.engine.send_signal(&name, by, request).await?;
    Ok(HttpResponse::Ok().json(sent))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ApprovalsQuery {
    /// Leave out shards that cannot be reached, and name them in `missing`. Otherwise the list is an error.
    #[serde(default)]
    partial: bool,
}

pub(crate) async fn approvals(
    Sight { engine, .. }: Sight,
    query: Query<ApprovalsQuery>,
) -> Response {
    let mut page = engine.approvals(coverage(query.partial)).await?;
    page.items.retain(|it| engine.shows(&it.owner));
    Ok(HttpResponse::Ok().json(page))
}

pub(crate) async fn decide(
    state: Data<ApiOptions>,
    caller: Caller,
    path: Path<(String, String)>,
    body: Json<DecideApproval>,
) -> Response {
    let (run, step) = path.into_inner();
    let run = check_owner(&state, &caller, &run).await?;
    let by = caller.token_name().unwrap_or_default();
    state
        .engine
        .decide(&run, &step, by, body.into_inner())
        .await?;
    empty()
}
