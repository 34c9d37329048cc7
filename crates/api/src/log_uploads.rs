//! Receives the output of steps from their executors.

use std::collections::BTreeMap;

use actix_web::HttpResponse;
use actix_web::web::{Data, Path, Payload, Query};
use meson_artifacts::{LogKey, SUMMARY};
use meson_protocol::curves::Summary;
use meson_protocol::logs::{MAX_WHOLE_BYTES, WholeLogs};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::Place;
use crate::bundles::read as read_body;
use crate::error::{Refusal, Response};
use crate::limits::MAX_LOG_BYTES;
use crate::logs::{key_of, stream_of, task_id};
use crate::options::ApiOptions;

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

pub(crate) async fn append(
    state: Data<ApiOptions>,
    place: Place,
    path: Path<(String, String)>,
    query: Query<AppendQuery>,
    body: Payload,
) -> Response {
    let task = task_id(&path.0)?;
    let key = stream_of(&task, &path.1)?;
    let bytes = read_body(body, MAX_LOG_BYTES, "a part of a log").await?;
    let logs = place.logs(&key.run).await?;
    let stored = match query.merge {
        true => logs.merge(&key, query.offset, bytes).await,
        false => logs.append(&key, query.offset, bytes).await,
    };
    stored.map_err(|error| Refusal::store("store a log", &error))?;
    // The leader of the run may be in another region.
    actix_web::rt::spawn(async move { state.engine.log_has_grown(task).await });
    Ok(HttpResponse::NoContent().finish())
}

/// The ends of these attempts are reported afterwards, and wake the followers of the run.
pub(crate) async fn put_whole(
    state: Data<ApiOptions>,
    task: Path<String>,
    body: Payload,
) -> Response {
    let run = task_id(&task)?.run;
    let body = read_body(body, MAX_WHOLE_BYTES, "the logs of short attempts").await?;
    let invalid = |problem: String| Refusal::bad_request(problem, "");
    let WholeLogs(all) = WholeLogs::decode(&body).map_err(|it| invalid(it.to_string()))?;
    let mut stores = BTreeMap::<String, (Place, Vec<(LogKey, _)>)>::new();
    for log in all {
        if log.task.run != run {
            return Err(invalid(format!(
                "{} is not an attempt of the run {run}",
                log.task
            )));
        }
        let place = Place::of_token(&state, &log.task, log.token.expose())?;
        let (_, streams) = stores
            .entry(place.store.region.clone())
            .or_insert((place, Vec::new()));
        for (name, bytes) in log.streams {
            streams.push((stream_of(&log.task, &name)?, bytes));
        }
        if let Some(bytes) = log.summary {
            Summary::decode(&bytes).map_err(|it| invalid(it.to_string()))?;
            streams.push((key_of(&log.task, SUMMARY), bytes));
        }
    }
    for (place, streams) in stores.into_values() {
        let stored = place.logs(run.as_str()).await?.put_whole(streams).await;
        stored.map_err(|error| Refusal::store("store logs", &error))?;
    }
    Ok(HttpResponse::NoContent().finish())
}
