//! Checkpoints and curves of steps, and the cost of runs.

use std::collections::BTreeSet;

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use actix_web::web::{Data, Json, Path, Payload, Query};
use futures::{StreamExt, TryStreamExt};
use meson_artifacts::{Error, LogKey, LogScope, Saver, Store};
use meson_core::run::SavedFolder;
use meson_core::search::Score;
use meson_core::units::Bytes;
use meson_engine::curves::{join, summaries};
use meson_protocol::api::{RunCurves, RunScores};
use meson_protocol::curves::{MAX_SUMMARY_BYTES, Summary};
use meson_protocol::task::SaveTraining;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::{Caller, Place, Sight};
use crate::bundles::read as read_body;
use crate::error::{Refusal, Response};
use crate::logs::{key, task_id, task_of};
use crate::options::ApiOptions;
use crate::runs::run_id;
use crate::store::label_checkpoint;
use crate::uploads::{digest, owner_of};

/// The default and the maximum of `limit`.
const MAX_SHOWN: usize = 100;
/// A response gets no further steps and iterations when it has this number of curves.
const MAX_CURVES: usize = 20_000;
/// The number of steps and iterations whose summaries are read at a time.
const PARALLEL_READS: usize = 16;

pub(crate) async fn save(
    state: Data<ApiOptions>,
    (caller, place): (Caller, Place),
    sight: Sight,
    task: Path<String>,
    body: Json<SaveTraining>,
) -> Response {
    let (
        task,
        SaveTraining {
            checkpoint,
            score,
            logged,
            left,
            reads,
        },
    ) = (task_id(&task)?, body.into_inner());
    let number = |text: String| {
        text.parse()
            .map(Score)
            .map_err(|_| Refusal::bad_request("the score is not a number", ""))
    };
    let score = score.map(number).transpose()?;
    let logged = logged.map(|all| {
        all.into_iter()
            .map(|it| number(it.score).map(|score| (it.step, score)))
            .collect()
    });
    let logged = logged.transpose()?;
    let (mut folder, mut stored, owner) = (None, None, owner_of(caller));
    let find = async |text: &str| {
        let digest = digest(text)?;
        let found = sight.locate(&state.stores, &place, &digest, &owner).await?;
        let found = found.ok_or_else(|| {
            let problem = format!("the store does not contain {digest}");
            Refusal::new(
                StatusCode::CONFLICT,
                "no_such_file",
                problem,
                "upload it first",
            )
        })?;
        let (hash, bytes) = (digest.to_hex(), Bytes(found.blob.bytes));
        Ok::<_, Refusal>((digest, SavedFolder { hash, bytes }))
    };
    if let Some(left) = left {
        let (_, files) = find(&left).await?;
        state.engine.leave_files(task.clone(), files).await?;
    }
    if let Some(checkpoint) = checkpoint {
        let (digest, saved) = find(&checkpoint.digest).await?;
        stored = Some((checkpoint.number, digest, saved.bytes.0));
        folder = Some((checkpoint.number, saved));
    }
    let saved = state
        .engine
        .save_training(task.clone(), folder, score, logged, reads)
        .await?;
    // Otherwise the executor repeats its request.
    if let Some((number, digest, bytes)) = stored
        && (saved.checkpoints >= number || saved.is_paused || !saved.is_current)
    {
        let is_committed = saved.is_current && saved.checkpoints >= number;
        let saver = is_committed.then(|| Saver {
            task: task.to_string(),
            number,
        });
        label_checkpoint(&place.files(&owner)?, &digest, bytes, saver.as_ref()).await;
    }
    Ok(HttpResponse::Ok().json(saved))
}

pub(crate) async fn put_summary(place: Place, task: Path<String>, body: Payload) -> Response {
    let key = key(&task, "stdout")?;
    let bytes = read_body(body, MAX_SUMMARY_BYTES, "a summary of metrics").await?;
    Summary::decode(&bytes).map_err(|error| Refusal::bad_request(error.to_string(), ""))?;
    if key.rank == 0 {
        let stored = place.logs(&key.run).await?.put_summary(&key, bytes).await;
        stored.map_err(|error| Refusal::store("store metrics", &error))?;
    }
    Ok(HttpResponse::NoContent().finish())
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct CurvesQuery {
    /// Only this step.
    step: Option<String>,
    /// Only these iterations, like `0,7,12`.
    iterations: Option<String>,
    /// Only this metric.
    name: Option<String>,
    /// Maximum number of steps and iterations, at most 100.
    limit: Option<usize>,
}

pub(crate) async fn curves(
    state: Data<ApiOptions>,
    run: Path<String>,
    query: Query<CurvesQuery>,
) -> Response {
    let failed = |error: Error| Refusal::store("read metrics", &error);
    let run = run_id(&run)?;
    let scope = LogScope {
        run: run.as_str(),
        step: query.step.as_deref(),
        iteration: query
            .iterations
            .as_deref()
            .filter(|it| query.step.is_some() && !it.contains(',')),
    };
    let mut keys = state.stores.summaries(scope).await.map_err(failed)?;
    let mut lost = state.engine.attempts_without_store(&run).await?;
    lost.retain(|(task, _)| query.step.as_ref().is_none_or(|step| *step == task.step));
    if let Some(wanted) = &query.iterations {
        let wanted: BTreeSet<&str> = wanted.split(',').collect();
        keys.retain(|(it, _)| wanted.contains(it.iteration.as_str()));
        lost.retain(|(it, _)| wanted.contains(it.path.to_string().as_str()));
    }
    let missing = lost.first().map(|(task, problem)| match lost.len() - 1 {
        0 => format!("the values of {task} are missing: {problem}"),
        more => format!("the values of {task} and {more} more attempts are missing: {problem}"),
    });
    let numbers = |it: &LogKey| {
        Vec::from_iter(
            it.iteration
                .split('-')
                .filter_map(|it| it.parse::<u32>().ok()),
        )
    };
    keys.sort_by_cached_key(|(it, _)| (it.step.clone(), numbers(it), it.attempt));
    let mut all: Vec<&[(LogKey, Store)]> = keys
        .chunk_by(|(a, _), (b, _)| (&a.step, &a.iteration) == (&b.step, &b.iteration))
        .collect();
    let limit = query.limit.unwrap_or(MAX_SHOWN).min(MAX_SHOWN);
    let mut found = RunCurves {
        omitted: all.len(),
        missing,
        ..RunCurves::default()
    };
    all.truncate(limit);
    let mut names = BTreeSet::new();
    let mut read = futures::stream::iter(all)
        .map(async |attempts| summaries(attempts).await.map(|it| (attempts, it)))
        .buffered(PARALLEL_READS);
    while found.curves.len() < MAX_CURVES
        && let Some((attempts, mut summaries)) = read.try_next().await.map_err(failed)?
    {
        for summary in &mut summaries {
            names.extend(summary.0.keys().cloned());
            if let Some(wanted) = &query.name {
                summary.0.retain(|name, _| name == wanted);
            }
        }
        found.curves.extend(join(attempts, &summaries));
        let tasks = attempts.iter().map(|(it, _)| task_of(&run, it));
        found.tasks.extend(tasks);
        found.omitted -= 1;
    }
    found.names.extend(names);
    Ok(HttpResponse::Ok().json(found))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ScoresQuery {
    /// The task that has produced a version. Its iteration then represents the steps of its loop.
    task: Option<String>,
}

pub(crate) async fn scores(
    state: Data<ApiOptions>,
    run: Path<String>,
    query: Query<ScoresQuery>,
) -> Response {
    let task = query
        .task
        .as_deref()
        .filter(|it| !it.is_empty())
        .map(task_id)
        .transpose()?;
    let scores: RunScores = state
        .engine
        .scores(Some(&state.stores), &run_id(&run)?, task)
        .await?;
    Ok(HttpResponse::Ok().json(scores))
}

pub(crate) async fn cost(state: Data<ApiOptions>, run: Path<String>) -> Response {
    Ok(HttpResponse::Ok().json(state.engine.cost(&run_id(&run)?).await?))
}
