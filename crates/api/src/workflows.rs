//! Registered workflows: deploy, list, start, pause and backfill.

use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path, Query};
use meson_protocol::api::{DeployWorkflow, FindDays, PauseWorkflow, StartBackfill, StartRun};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::{Caller, Sight};
use crate::bundles;
use crate::error::{Refusal, Response};
use crate::options::ApiOptions;
use crate::runs::{DEFAULT_LIMIT, PageQuery, accepted_response, empty};

/// Checks that the caller may change a workflow: its owner must be one of the token.
async fn check_owner(state: &ApiOptions, caller: &Caller, workflow: &str) -> Result<(), Refusal> {
    if caller.manages_all_owners() {
        return Ok(());
    }
    caller.check_owner(&state.engine.workflow_owner(workflow).await?)
}

pub(crate) async fn deploy(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    workflow: Path<String>,
    body: Json<DeployWorkflow>,
) -> Response {
    let request = body.into_inner();
    if request.definition.name != *workflow {
        return Err(Refusal::bad_request(
            format!(
                "the definition has the name {:?}, not {:?}",
                request.definition.name, *workflow
            ),
            "use the name of the definition in the path",
        ));
    }
    sight.check_deployment(&caller, &workflow).await?;
    let submitter = caller.submitter(&request.definition)?;
    if let Some(bundle) = &request.bundle {
        bundles::check(&state, &caller, &sight, bundle, Some(&workflow)).await?;
    }
    let deployed = sight.engine.deploy(request, submitter).await;
    Ok(HttpResponse::Ok().json(deployed.map_err(|error| sight.without_hints(error))?))
}

pub(crate) async fn list(Sight { engine, .. }: Sight, query: Query<PageQuery>) -> Response {
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    let read = async |after: Option<&str>, limit| engine.workflows(after, limit).await;
    let page = engine
        .visible_page(query.after.as_deref(), limit, read, |it| {
            engine.shows(&it.owner)
        })
        .await?;
    Ok(HttpResponse::Ok().json(page))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ShowQuery {
    /// Shows the workflow as this region knows it, without its runs. Its pause, schedule, backfills and problem may lag.
    #[serde(default)]
    local: bool,
}

pub(crate) async fn show(
    sight: Sight,
    workflow: Path<String>,
    query: Query<ShowQuery>,
) -> Response {
    let view = match query.local {
        true => sight.engine.workflow_here(&workflow).await?,
        false => sight.engine.workflow(&workflow).await?,
    };
    Ok(HttpResponse::Ok().json(view))
}

pub(crate) async fn delete(
    state: Data<ApiOptions>,
    caller: Caller,
    workflow: Path<String>,
) -> Response {
    check_owner(&state, &caller, &workflow).await?;
    state.engine.delete_workflow(&workflow).await?;
    empty()
}

pub(crate) async fn versions(state: Data<ApiOptions>, workflow: Path<String>) -> Response {
    Ok(HttpResponse::Ok().json(state.engine.versions(&workflow).await?))
}

pub(crate) async fn version(
    state: Data<ApiOptions>,
    path: Path<(String, u32)>,
    query: Query<crate::runs::FormatQuery>,
) -> Response {
    let (workflow, version) = path.into_inner();
    let mut detail = state.engine.version(&workflow, Some(version)).await?;
    query.apply(&mut detail.definition);
    Ok(HttpResponse::Ok().json(detail))
}

pub(crate) async fn start(
    state: Data<ApiOptions>,
    caller: Caller,
    workflow: Path<String>,
    body: Json<StartRun>,
) -> Response {
    check_owner(&state, &caller, &workflow).await?;
    body.from
        .as_ref()
        .map(|it| crate::runs::run_id(it.as_str()))
        .transpose()?;
    let engine = &state.engine;
    let submitter = caller.as_submitter();
    let accepted = engine
        .start_run(&workflow, body.into_inner(), submitter)
        .await?;
    Ok(accepted_response(&accepted))
}

pub(crate) async fn pause(
    state: Data<ApiOptions>,
    caller: Caller,
    workflow: Path<String>,
    body: Json<PauseWorkflow>,
) -> Response {
    check_owner(&state, &caller, &workflow).await?;
    let by = caller.token_name().unwrap_or_default();
    state
        .engine
        .pause_workflow(&workflow, by, &body.note)
        .await?;
    empty()
}

pub(crate) async fn resume(
    state: Data<ApiOptions>,
    caller: Caller,
    workflow: Path<String>,
) -> Response {
    check_owner(&state, &caller, &workflow).await?;
    let by = caller.token_name().unwrap_or_default();
    state.engine.resume_workflow(&workflow, by).await?;
    empty()
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct TimesQuery {
    /// Maximum number of times.
    limit: Option<usize>,
}

pub(crate) async fn schedule(
    state: Data<ApiOptions>,
    workflow: Path<String>,
    query: Query<TimesQuery>,
) -> Response {
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    Ok(HttpResponse::Ok().json(state.engine.schedule_times(&workflow, limit).await?))
}

pub(crate) async fn days(
    state: Data<ApiOptions>,
    workflow: Path<String>,
    query: Query<FindDays>,
) -> Response {
    Ok(HttpResponse::Ok().json(state.engine.days(&workflow, &query, false).await?))
}

pub(crate) async fn check_days(
    state: Data<ApiOptions>,
    caller: Caller,
    workflow: Path<String>,
    query: Query<FindDays>,
) -> Response {
    check_owner(&state, &caller, &workflow).await?;
    Ok(HttpResponse::Ok().json(state.engine.days(&workflow, &query, true).await?))
}

pub(crate) async fn start_backfill(
    state: Data<ApiOptions>,
    caller: Caller,
    workflow: Path<String>,
    body: Json<StartBackfill>,
) -> Response {
    check_owner(&state, &caller, &workflow).await?;
    let by = caller.token_name().unwrap_or("backfill");
    Ok(HttpResponse::Ok().json(state.engine.start_backfill(&workflow, by, &body).await?))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct StopQuery {
    /// The backfill to stop. Default: all.
    id: Option<String>,
}

pub(crate) async fn stop_backfills(
    state: Data<ApiOptions>,
    caller: Caller,
    workflow: Path<String>,
    query: Query<StopQuery>,
) -> Response {
    check_owner(&state, &caller, &workflow).await?;
    let by = caller.token_name().unwrap_or_default();
    state
        .engine
        .stop_backfills(&workflow, by, query.id.as_deref())
        .await?;
    empty()
}
