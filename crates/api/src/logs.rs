//! Output of steps. Executors send it while the step runs; users read it.

use actix_web::HttpResponse;
use actix_web::web::{Data, Path, Payload, Query};
use meson_artifacts::{Error, LogInfo, LogKey, LogStore};
use meson_core::ids::{IdError, RunId, TaskId};
use meson_protocol::api::LogView;
use meson_protocol::curves::METRICS;
use meson_protocol::logs::{END, LogEnd, ORDER};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::bundles::read as read_body;
use crate::error::Refusal;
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
    /// Has no effect.
    #[expect(dead_code, reason = "release 0.2 has offered it")]
    limit: Option<usize>,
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
    state: Data<ApiOptions>,
    path: Path<(String, String)>,
    query: Query<AppendQuery>,
    body: Payload,
) -> Result<HttpResponse, Refusal> {
    let key = key(&path.0, &path.1)?;
    let bytes = read_body(body, MAX_LOG_BYTES, "a part of a log").await?;
    // The previous release would list the stream, and refuse to read it.
    if matches!(key.stream.as_str(), ORDER | METRICS) && !state.engine.has_version_3().await? {
        return Ok(HttpResponse::NoContent().finish());
    }
    let stored = match query.merge {
        true => state.logs.merge(&key, query.offset, bytes).await,
        false => state.logs.append(&key, query.offset, bytes).await,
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
) -> Result<HttpResponse, Refusal> {
    let key = key(&path.0, &path.1)?;
    let limit = query.limit.unwrap_or(MAX_LOG_BYTES).min(MAX_LOG_BYTES);
    let chunk = state
        .logs
        .read(&key, query.offset, limit)
        .await
        .map_err(|error| Refusal::store("read a log", &error))?;
    Ok(HttpResponse::Ok()
        .content_type("application/octet-stream")
        .insert_header(("Meson-Next-Offset", chunk.next_offset.to_string()))
        .body(chunk.with_notes(query.offset)))
}

pub(crate) async fn list(
    state: Data<ApiOptions>,
    run: Path<String>,
) -> Result<HttpResponse, Refusal> {
    let run = run_id(&run)?;
    let listed = async { views(&state.logs, &run, &state.logs.list(run.as_str()).await?).await };
    let logs = listed
        .await
        .map_err(|error| Refusal::store("list logs", &error))?;
    Ok(HttpResponse::Ok().json(logs))
}

pub(crate) async fn list_of_task(
    state: Data<ApiOptions>,
    task: Path<String>,
) -> Result<HttpResponse, Refusal> {
    let (run, key) = (task_id(&task)?.run, key(&task, "stdout")?);
    let listed = async { views(&state.logs, &run, &state.logs.list_task(&key).await?).await };
    let logs = listed
        .await
        .map_err(|error| Refusal::store("list logs", &error))?;
    Ok(HttpResponse::Ok().json(logs))
}

/// Returns the streams of users, with the facts from the hidden ones. `logs` is sorted.
async fn views(store: &LogStore, run: &RunId, logs: &[LogInfo]) -> Result<Vec<LogView>, Error> {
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
            let end = serde_json::from_slice(&store.read(&end.key, 0, 1024).await?.bytes);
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
