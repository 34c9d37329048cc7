//! Output of steps. Executors send it while the step runs; users read it.

use std::collections::BTreeSet;

use actix_web::HttpResponse;
use actix_web::web::{Data, Path, Payload, Query};
use meson_artifacts::{Error, LogChunk, LogInfo, LogKey, Stores};
use meson_core::ids::{IdError, RunId, TaskId};
use meson_protocol::api::LogView;
use meson_protocol::curves::METRICS;
use meson_protocol::logs::{END, LogEnd, ORDER};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::Place;
use crate::bundles::read as read_body;
use crate::error::{Refusal, Response};
use crate::limits::MAX_LOG_BYTES;
use crate::options::ApiOptions;
use crate::runs::run_id;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct OffsetQuery {
    /// Position of the first byte.
    #[serde(default)]
    offset: u64,
    /// Maximum number of bytes to read.
    limit: Option<usize>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct AppendQuery {
    /// Position of the first byte.
    #[serde(default)]
    offset: u64,
    /// The body repeats earlier parts, which can be deleted.
    #[serde(default)]
    merge: bool,
}

pub(crate) fn task_id(task: &str) -> Result<TaskId, Refusal> {
    let invalid = |error: IdError| Refusal::bad_request(error.to_string(), "");
    task.parse().map_err(invalid)
}

pub(crate) fn key(task: &str, stream: &str) -> Result<LogKey, Refusal> {
    let task = task_id(task)?;
    if !matches!(stream, "stdout" | "stderr" | ORDER | METRICS) {
        return Err(Refusal::bad_request(
            format!("unknown stream {stream:?}"),
            "use stdout or stderr",
        ));
    }
    Ok(LogKey {
        run: task.run.to_string(),
        step: task.step.clone(),
        iteration: task.path.to_string(),
        attempt: task.attempt.0,
        rank: task.rank,
        stream: stream.to_owned(),
    })
}

pub(crate) async fn append(
    place: Place,
    path: Path<(String, String)>,
    query: Query<AppendQuery>,
    body: Payload,
) -> Response {
    let key = key(&path.0, &path.1)?;
    let bytes = read_body(body, MAX_LOG_BYTES, "a part of a log").await?;
    let logs = place.logs(&key.run).await?;
    let stored = match query.merge {
        true => logs.merge(&key, query.offset, bytes).await,
        false => logs.append(&key, query.offset, bytes).await,
    };
    stored.map_err(|error| Refusal::store("store a log", &error))?;
    Ok(HttpResponse::NoContent().finish())
}

/// Returns the bytes from `offset` on. The header `Meson-Next-Offset` has the offset for the next request. A line
/// replaces each missing part.
pub(crate) async fn read(
    state: Data<ApiOptions>,
    path: Path<(String, String)>,
    query: Query<OffsetQuery>,
) -> Response {
    let key = key(&path.0, &path.1)?;
    let limit = query.limit.unwrap_or(MAX_LOG_BYTES).min(MAX_LOG_BYTES);
    let chunk = chunk(&state, &key, query.offset, limit).await?;
    Ok(HttpResponse::Ok()
        .content_type("application/octet-stream")
        .insert_header(("Meson-Next-Offset", chunk.next_offset.to_string()))
        .body(chunk.with_notes(query.offset)))
}

/// Reads a part of a log. It is empty if there are no further bytes yet.
pub(crate) async fn chunk(
    state: &ApiOptions,
    key: &LogKey,
    from: u64,
    limit: usize,
) -> Result<LogChunk, Refusal> {
    let home = state
        .stores
        .of(&state.engine.home_of_run(&run_id(&key.run)?));
    let found = searched(
        state,
        key,
        "read a log",
        state.stores.read_log_at(home, key, from, limit).await,
    )
    .await?;
    Ok(found.unwrap_or(LogChunk {
        next_offset: from,
        ..LogChunk::default()
    }))
}

/// Returns the result of a search in all stores. A store that is down is no error, unless the attempt of `key` has used it.
pub(crate) async fn searched<T>(
    state: &ApiOptions,
    key: &LogKey,
    action: &str,
    result: Result<Option<T>, Error>,
) -> Result<Option<T>, Refusal> {
    if let Err(Error::Down { .. }) = result {
        let task = task_id(&task_of(&run_id(&key.run)?, key))?.first();
        let lost = state.engine.attempts_without_store(&task.run).await?;
        if lost.iter().all(|(it, _)| *it != task) {
            return Ok(None);
        }
    }
    result.map_err(|error| Refusal::store(action, &error))
}

pub(crate) async fn list(state: Data<ApiOptions>, run: Path<String>) -> Response {
    let run = run_id(&run)?;
    let logs = state.stores.logs_of_run(run.as_str()).await;
    listed(
        &state,
        &run,
        logs,
        state.engine.attempts_without_store(&run).await?,
    )
    .await
}

pub(crate) async fn list_of_task(state: Data<ApiOptions>, task: Path<String>) -> Response {
    let (key, task) = (key(&task, "stdout")?, task_id(&task)?);
    let stores = &state.stores;
    let logs = if stores.are_several() && state.engine.is_writing_logs(&task).await {
        let home = stores.of(&state.engine.home_of_run(&task.run));
        stores.logs_of_live_task(home, &key).await
    } else {
        stores.logs_of_task(&key).await
    };
    let lost = state
        .engine
        .attempts_without_store(&task.run)
        .await?
        .into_iter();
    let lost = lost
        .filter(|(it, _)| *it == task.first())
        .map(|(_, problem)| (task.clone(), problem));
    listed(&state, &task.run, logs, lost.collect()).await
}

/// Returns the logs that were found, and an empty one with its problem for each task whose store is down.
async fn listed(
    state: &ApiOptions,
    run: &RunId,
    logs: Result<Vec<LogInfo>, Error>,
    mut lost: Vec<(TaskId, String)>,
) -> Response {
    let views = async { views(&state.stores, run, &logs?).await };
    let mut views = views
        .await
        .map_err(|error| Refusal::store("list logs", &error))?;
    let found = BTreeSet::from_iter(views.iter().filter(|it| it.bytes > 0).map(|it| &it.task));
    lost.retain(|(task, _)| !found.contains(&task.to_string()));
    let replaced = BTreeSet::from_iter(lost.iter().map(|(task, _)| task.to_string()));
    views.retain(|it| !replaced.contains(&it.task));
    views.extend(lost.into_iter().map(|(task, problem)| LogView {
        task: task.to_string(),
        iteration: task.path.to_string(),
        step: task.step,
        attempt: task.attempt.0,
        stream: "stderr".to_owned(),
        bytes: 0,
        has_order: false,
        missing: Some(format!("the log is missing: {problem}")),
    }));
    views.sort_by(|a, b| {
        (&a.step, &a.iteration, a.attempt).cmp(&(&b.step, &b.iteration, b.attempt))
    });
    Ok(HttpResponse::Ok().json(views))
}

/// Returns the streams of users, with the facts from the hidden ones. `logs` is sorted.
async fn views(stores: &Stores, run: &RunId, logs: &[LogInfo]) -> Result<Vec<LogView>, Error> {
    let mut views = Vec::new();
    for of_task in logs.chunk_by(|a, b| task_of(run, &a.key) == task_of(run, &b.key)) {
        let named = |name: &str| of_task.iter().find(|it| it.key.stream == name);
        let mut streams = Vec::from_iter(
            ["stderr", "stdout"]
                .into_iter()
                .filter_map(|name| Some((name, named(name)?.end_offset))),
        );
        let mut missing = None;
        if let Some(end) = named(END) {
            let end = serde_json::from_slice(
                &stores
                    .read_log(&end.key, 0, 1024)
                    .await?
                    .unwrap_or_default()
                    .bytes,
            );
            missing = end
                .unwrap_or(LogEnd::Lost)
                .missing(streams.iter().map(|it| it.1).sum());
        }
        if missing.is_some() && streams.is_empty() {
            streams.push(("stderr", 0));
        }
        let key = &of_task[0].key;
        views.extend(streams.into_iter().map(|(stream, bytes)| LogView {
            task: task_of(run, key),
            step: key.step.clone(),
            iteration: key.iteration.clone(),
            attempt: key.attempt,
            stream: stream.to_owned(),
            bytes,
            has_order: named(ORDER).is_some(),
            missing: missing.clone(),
        }));
    }
    Ok(views)
}

pub(crate) fn task_of(run: &RunId, key: &LogKey) -> String {
    let iteration = if key.iteration.is_empty() {
        String::new()
    } else {
        format!(".{}", key.iteration)
    };
    let rank = match key.rank {
        0 => String::new(),
        rank => format!("-{rank}"),
    };
    format!("{run}.{}{iteration}.{}{rank}", key.step, key.attempt)
}
