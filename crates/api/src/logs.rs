//! Lists and reads the output of steps.

use std::collections::BTreeSet;
use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::web::{Data, Path, Query};
use futures::{StreamExt, TryStreamExt};
use meson_artifacts::{Error, LogChunk, LogInfo, LogKey, LogScope, Stores};
use meson_core::ids::{IdError, RunId, TaskId};
use meson_engine::ErrorKind;
use meson_protocol::api::{LogChanges, LogView};
use meson_protocol::curves::METRICS;
use meson_protocol::logs::{END, LogEnd, ORDER};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::error::{Refusal, Response};
use crate::limits::MAX_LOG_BYTES;
use crate::options::ApiOptions;
use crate::runs::run_id;

const PARALLEL_LISTINGS: usize = 16;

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
pub(crate) struct ScopeQuery {
    /// Only this step.
    step: Option<String>,
    /// Only this iteration, like `3`, or `2-17` in nested loops.
    iteration: Option<String>,
}

impl ScopeQuery {
    fn of<'a>(&'a self, run: &'a RunId) -> LogScope<'a> {
        LogScope {
            run: run.as_str(),
            step: self.step.as_deref(),
            iteration: self.iteration.as_deref(),
        }
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ChangesQuery {
    /// The `next` of the previous response. Without it, the response has all logs.
    after: Option<String>,
    /// Seconds to wait if no log has changed.
    #[serde(default)]
    wait: u64,
}

pub(crate) fn task_id(task: &str) -> Result<TaskId, Refusal> {
    let invalid = |error: IdError| Refusal::bad_request(error.to_string(), "");
    task.parse().map_err(invalid)
}

pub(crate) fn key(task: &str, stream: &str) -> Result<LogKey, Refusal> {
    stream_of(&task_id(task)?, stream)
}

/// Refuses a stream that executors do not write.
pub(crate) fn stream_of(task: &TaskId, stream: &str) -> Result<LogKey, Refusal> {
    match stream {
        "stdout" | "stderr" | ORDER | METRICS => Ok(key_of(task, stream)),
        _ => Err(Refusal::bad_request(
            format!("unknown stream {stream:?}"),
            "use stdout or stderr",
        )),
    }
}

pub(crate) fn key_of(task: &TaskId, stream: &str) -> LogKey {
    LogKey {
        run: task.run.to_string(),
        step: task.step.clone(),
        iteration: task.path.to_string(),
        attempt: task.attempt.0,
        rank: task.rank,
        stream: stream.to_owned(),
    }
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

pub(crate) async fn list(
    state: Data<ApiOptions>,
    run: Path<String>,
    scope: Query<ScopeQuery>,
) -> Response {
    let run = run_id(&run)?;
    let scope = scope.of(&run);
    Ok(HttpResponse::Ok().json(views_in(&state, &run, scope).await?))
}

pub(crate) async fn changes(
    state: Data<ApiOptions>,
    run: Path<String>,
    scope: Query<ScopeQuery>,
    query: Query<ChangesQuery>,
) -> Response {
    let run = run_id(&run)?;
    let scope = scope.of(&run);
    let after = query
        .after
        .as_deref()
        .map(str::parse)
        .transpose()
        .map_err(|_| {
            Refusal::bad_request("invalid `after`", "use the `next` of the previous response")
        })?;
    let changed = state
        .engine
        .changed_logs(&run, after, Duration::from_secs(query.wait));
    // The store has the logs, also while their shard has no leader.
    let changed = match changed.await {
        Err(error) if error.kind() == ErrorKind::NotFound => return Err(error.into()),
        changed => changed.ok(),
    };
    let next = changed.as_ref().map(|it| it.next.to_string());
    let logs = match changed.and_then(|it| it.tasks) {
        None => views_in(&state, &run, scope).await?,
        Some(tasks) => {
            let tasks = tasks
                .iter()
                .filter(|it| scope.has(&it.step, &it.path.to_string()));
            let views = futures::stream::iter(tasks).map(|it| views_of_task(&state, it));
            views.buffered(PARALLEL_LISTINGS).try_concat().await?
        }
    };
    Ok(HttpResponse::Ok().json(LogChanges { next, logs }))
}

pub(crate) async fn list_of_task(state: Data<ApiOptions>, task: Path<String>) -> Response {
    Ok(HttpResponse::Ok().json(views_of_task(&state, &task_id(&task)?).await?))
}

async fn views_in(
    state: &ApiOptions,
    run: &RunId,
    scope: LogScope<'_>,
) -> Result<Vec<LogView>, Refusal> {
    let logs = state.stores.logs_in(scope).await;
    let mut lost = state.engine.attempts_without_store(run).await?;
    lost.retain(|(it, _)| scope.has(&it.step, &it.path.to_string()));
    listed(state, run, logs, lost).await
}

async fn views_of_task(state: &ApiOptions, task: &TaskId) -> Result<Vec<LogView>, Refusal> {
    let (key, stores) = (key_of(task, "stdout"), &state.stores);
    let logs = if stores.are_several() && state.engine.is_writing_logs(task).await {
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
    listed(state, &task.run, logs, lost.collect()).await
}

/// Returns the logs that were found, and an empty one with its problem for each task whose store is down.
async fn listed(
    state: &ApiOptions,
    run: &RunId,
    logs: Result<Vec<LogInfo>, Error>,
    mut lost: Vec<(TaskId, String)>,
) -> Result<Vec<LogView>, Refusal> {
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
    Ok(views)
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
