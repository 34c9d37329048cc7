//! Runs: submit, list, show, explain, cancel, retry and delete.

use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path, Query};
use meson_core::definition::{Definition, FORMAT, FORMAT_1};
use meson_core::ids::RunId;
use meson_engine::{Coverage, RunFilter, Submitter};
use meson_protocol::api::{
    AskVerdicts, CancelRun, DrawRunId, RetryRun, RunAccepted, RunRetried, StartRun, SubmitRun,
};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::audit::Created;
use crate::access::{Caller, Sight};
use crate::bundles;
use crate::error::{Refusal, Response};
use crate::options::ApiOptions;
use crate::whose::OwnerQuery;

/// Number of items in a page without `limit`.
pub(crate) const DEFAULT_LIMIT: usize = 50;

pub(crate) fn run_id(text: &str) -> Result<RunId, Refusal> {
    text.parse().map_err(|error: meson_core::ids::IdError| {
        Refusal::bad_request(error.to_string(), "`mesonctl runs` lists the ids of runs")
    })
}

pub(crate) async fn submit(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    body: Json<SubmitRun>,
) -> Response {
    let submitter = admit(&state, &caller, &sight, &body).await?;
    let accepted = state.engine.submit_for(body.into_inner(), submitter).await;
    Ok(accepted_response(
        &accepted.map_err(|error| sight.without_hints(error))?,
    ))
}

pub(crate) async fn again(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    run: Path<String>,
    body: Json<StartRun>,
) -> Response {
    let id = check_owner(&state, &caller, &run).await?;
    let definition = Definition {
        owner: state.engine.summary(&id).await?.owner,
        ..Definition::clone(&*state.engine.definition(&id).await?)
    };
    let submitter = caller.submitter(&definition)?;
    let accepted = state
        .engine
        .start_with(meson_engine::Code::Own(id), body.into_inner(), submitter)
        .await;
    Ok(accepted_response(
        &accepted.map_err(|error| sight.without_hints(error))?,
    ))
}

async fn admit(
    state: &Data<ApiOptions>,
    caller: &Caller,
    sight: &Sight,
    request: &SubmitRun,
) -> Result<Submitter, Refusal> {
    // Deserialization does not check ids. A stored run with an invalid one would break each list of runs.
    for id in request.id.iter().chain(&request.from) {
        run_id(id.as_str())?;
    }
    let submitter = caller.submitter(&request.definition)?;
    if let Some(bundle) = &request.bundle {
        let workflow = Some(request.definition.name.as_str());
        bundles::check(state, caller, sight, bundle, workflow).await?;
    }
    Ok(submitter)
}

pub(crate) async fn verdicts(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    run: Path<String>,
    body: Json<AskVerdicts>,
) -> Response {
    let run = check_owner(&state, &caller, &run).await?;
    let (
        engine,
        AskVerdicts {
            retry,
            new_run,
            start,
        },
    ) = (&state.engine, body.into_inner());
    let verdicts = match new_run {
        None if let Some(start) = start => engine.verdicts_of_repeat(&run, start).await,
        None => engine.verdicts_of_retry(&run, &retry).await,
        Some(new) => {
            let submitter = admit(&state, &caller, &sight, &new).await?;
            engine.verdicts_of_new_run(&run, new, submitter).await
        }
    };
    Ok(HttpResponse::Ok().json(verdicts.map_err(|error| sight.without_hints(error))?))
}

/// Returns the response to a request that has no result.
pub(crate) fn empty() -> Response {
    Ok(HttpResponse::Ok().json(serde_json::json!({})))
}

/// Returns the response for a new run. The audit log names the run.
pub(crate) fn accepted_response(accepted: &RunAccepted) -> HttpResponse {
    let mut response = HttpResponse::Created().json(accepted);
    let created = Created(accepted.id.to_string());
    response.extensions_mut().insert(created);
    response
}

pub(crate) async fn draw_id(state: Data<ApiOptions>, query: Query<DrawRunId>) -> Response {
    let DrawRunId {
        workflow,
        region,
        replication,
    } = query.into_inner();
    let id = state.engine.draw_id(&workflow, &region, replication)?;
    Ok(HttpResponse::Ok().json(RunAccepted { id }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ListQuery {
    /// The `next` of the previous page.
    after: Option<String>,
    /// Maximum number of items.
    limit: Option<usize>,
    /// Only runs of this workflow.
    workflow: Option<String>,
    /// Only runs in one of these states, separated by commas.
    state: Option<String>,
    /// Only runs for which this CEL expression is true.
    #[serde(rename = "where")]
    condition: Option<String>,
    /// Leave out shards that cannot be reached, and name them in `missing`. Otherwise the list is an error.
    #[serde(default)]
    partial: bool,
}

/// Returns whether a list may leave out shards that cannot be reached.
pub(crate) fn coverage(partial: bool) -> Coverage {
    if partial {
        Coverage::Reachable
    } else {
        Coverage::Whole
    }
}

pub(crate) async fn list(Sight { engine, .. }: Sight, query: Query<ListQuery>) -> Response {
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    let query = query.into_inner();
    let (after, partial) = (query.after, query.partial);
    let filter = RunFilter {
        workflow: query.workflow,
        state: query.state,
        condition: query.condition,
    };
    let read = async |after: Option<&str>, limit| {
        engine
            .find_runs(filter.clone(), after, limit, coverage(partial))
            .await
    };
    let page = engine
        .visible_page(after.as_deref(), limit, read, |it| engine.shows(&it.owner))
        .await?;
    Ok(HttpResponse::Ok().json(page))
}

pub(crate) async fn show(state: Data<ApiOptions>, run: Path<String>) -> Response {
    Ok(HttpResponse::Ok().json(state.engine.run(&run_id(&run)?).await?))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct FormatQuery {
    /// 2: steps have typed fields. By default, the definition has format 1, with some settings in `env`.
    format: Option<u16>,
}

impl FormatQuery {
    pub(crate) fn apply(&self, definition: &mut Definition) {
        definition.set_format(self.format.unwrap_or(FORMAT_1).clamp(FORMAT_1, FORMAT));
    }
}

pub(crate) async fn definition(
    state: Data<ApiOptions>,
    run: Path<String>,
    query: Query<FormatQuery>,
) -> Response {
    let mut definition =
        std::sync::Arc::unwrap_or_clone(state.engine.definition(&run_id(&run)?).await?);
    query.apply(&mut definition);
    Ok(HttpResponse::Ok().json(definition))
}

/// Parses the run id, and checks that the caller may change runs of its owner.
pub(crate) async fn check_owner(
    state: &ApiOptions,
    caller: &Caller,
    run: &str,
) -> Result<RunId, Refusal> {
    let run = run_id(run)?;
    if !caller.manages_all_owners() {
        caller.check_owner(&state.engine.summary(&run).await?.owner)?;
    }
    Ok(run)
}

pub(crate) async fn cancel(
    state: Data<ApiOptions>,
    caller: Caller,
    run: Path<String>,
    body: Json<CancelRun>,
) -> Response {
    let run = check_owner(&state, &caller, &run).await?;
    match body.force {
        true => state.engine.force_cancel(&run, &body.reason).await?,
        false => state.engine.cancel(&run, &body.reason).await?,
    }
    empty()
}

pub(crate) async fn retry(
    state: Data<ApiOptions>,
    caller: Caller,
    run: Path<String>,
    body: Json<RetryRun>,
) -> Response {
    let run = check_owner(&state, &caller, &run).await?;
    let (engine, from) = (&state.engine, body.from.as_deref());
    let iterations = match &body.condition {
        Some(_) if !body.reuse.is_empty() => {
            let problem = "a retry with `where` judges no results, so it takes no `reuse`";
            return Err(Refusal::bad_request(problem, "remove one of the two"));
        }
        Some(condition) => Some(engine.retry_iterations(&run, from, condition).await?),
        None => {
            engine.retry_with(&run, from, &body.reuse).await?;
            None
        }
    };
    Ok(HttpResponse::Ok().json(RunRetried { iterations }))
}

pub(crate) async fn delete(state: Data<ApiOptions>, caller: Caller, run: Path<String>) -> Response {
    let run = check_owner(&state, &caller, &run).await?;
    state.engine.delete(&run).await?;
    empty()
}

pub(crate) async fn profile(
    Sight { engine, .. }: Sight,
    caller: Caller,
    workflow: Path<String>,
    query: Query<OwnerQuery>,
) -> Response {
    let (mut found, missing) = engine.profiles(&workflow).await?;
    found.retain(|it| engine.shows(&it.owner));
    query.narrow(&caller, &mut found, |it| &it.owner);
    let newest = found
        .into_iter()
        .next()
        .unwrap_or_else(|| meson_protocol::api::WorkflowProfile {
            workflow: workflow.into_inner(),
            owner: "".into(),
            steps: Vec::new(),
            missing,
        });
    Ok(HttpResponse::Ok().json(newest))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct EventsQuery {
    /// Only events with a higher `seq`.
    #[serde(default)]
    after: u64,
    /// Maximum number of events.
    limit: Option<usize>,
    /// Seconds to wait for an event if there is none.
    #[serde(default)]
    wait: u64,
}

pub(crate) async fn events(
    state: Data<ApiOptions>,
    run: Path<String>,
    query: Query<EventsQuery>,
) -> Response {
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    let events = state
        .engine
        .events(
            &run_id(&run)?,
            query.after,
            limit,
            Duration::from_secs(query.wait),
        )
        .await?;
    Ok(HttpResponse::Ok().json(events))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PageQuery {
    /// The `next` of the previous page.
    pub(crate) after: Option<String>,
    /// Maximum number of items.
    pub(crate) limit: Option<usize>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct StatesQuery {
    /// The iteration of the outer loops, for nested loops.
    pub(crate) within: Option<String>,
}

/// Returns one byte for each iteration.
pub(crate) async fn states(
    state: Data<ApiOptions>,
    path: Path<(String, String)>,
    query: Query<StatesQuery>,
) -> Response {
    let (run, step) = path.into_inner();
    let states = state
        .engine
        .iteration_states(&run_id(&run)?, &step, query.within.as_deref())
        .await?;
    Ok(HttpResponse::Ok()
        .content_type("application/octet-stream")
        .insert_header(("Meson-Iterations", states.len()))
        .body(states))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ExplainQuery {
    /// The position in the enclosing loops, like `2-17`.
    iteration: Option<String>,
}

pub(crate) async fn explain(
    sight: Sight,
    path: Path<(String, String)>,
    query: Query<ExplainQuery>,
) -> Response {
    let (run, step) = path.into_inner();
    let explanation = sight
        .engine
        .explain(&run_id(&run)?, &step, query.iteration.as_deref())
        .await?;
    Ok(HttpResponse::Ok().json(explanation))
}

pub(crate) async fn explain_run(sight: Sight, run: Path<String>) -> Response {
    let explanation = sight.engine.explain_run(&run_id(&run)?).await?;
    Ok(HttpResponse::Ok().json(explanation))
}

pub(crate) async fn changes(sight: Sight, run: Path<String>) -> Response {
    Ok(HttpResponse::Ok().json(sight.engine.changes(&run_id(&run)?).await?))
}
