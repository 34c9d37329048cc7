//! Sends the requests of the referee to simulated coordinators, so that each has its effect once.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use meson_core::definition::Definition;
use meson_core::ids::RunId;
use meson_dsl::{Memory, Options};
use meson_engine::{Engine, EngineError, ErrorKind};
use meson_protocol::api::{DecideApproval, SubmitRun, Verdict};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{content, function};
use crate::combinations::cluster::{Refusal, Request, RunRequest};
use crate::combinations::dynamic::source::SCRIPT;
use crate::combinations::source::{Files, LIMIT, MAIN};
use crate::sim::automation::users::{QUIET, Users};

fn compile(files: Files) -> Result<Definition> {
    let files = files
        .into_iter()
        .fold(Memory::new(), |all, (name, text)| all.with(name, text));
    let compiled = meson_dsl::compile(Path::new(MAIN), &files, &Options::default());
    Ok(compiled
        .map_err(|error| anyhow!("{}", error.render(false, 100)))?
        .definition)
}

pub(super) async fn send(users: &Users, request: Request) -> Result<Value> {
    let versions = async |name: &str| {
        let (all, _) = users
            .request((), async |engine: Engine, ()| engine.aliases().await)
            .await;
        all.into_iter()
            .find(|it| it.alias == format!("{name}@best"))
            .map(|it| it.history)
            .unwrap_or_default()
    };
    let set = async |engine: Engine, (name, id, digest): (String, String, Option<String>)| {
        engine
            .set_alias(
                &format!("{name}@best"),
                "".into(),
                &id,
                (digest.as_deref(), false),
                "",
            )
            .await
            .map(Value::from)
    };
    let (answer, is_first) = match request {
        Request::Submit(files, key, force) => {
            // The key of a dynamic game is its name.
            let definition = if files.contains_key(SCRIPT) {
                function::definition(&key)?
            } else {
                compile(files)?
            };
            let request = SubmitRun {
                key: Some(key),
                force,
                ..SubmitRun::new(definition)
            };
            users
                .request(request, async |engine: Engine, it| {
                    engine.submit(it).await.map(|it| json!(it))
                })
                .await
        }
        Request::Deploy(files) => (Value::Null, users.deploy("", compile(files)?).await),
        Request::Run(run, request) => return of_run(users, run, request).await,
        Request::Runs(workflow) => return Ok(json!({ "items": users.runs(&workflow).await })),
        Request::Signal(name) => {
            return Ok(users
                .signal("", &name, &users.now().to_string())
                .await
                .into());
        }
        Request::SetLimit => {
            users
                .request((), async |engine: Engine, ()| {
                    engine.set_limit(LIMIT, 50).await.map(Value::from)
                })
                .await
        }
        Request::Champion(name) => {
            return Ok(json!(
                versions(&name).await.first().map(|it| content(&it.digest))
            ));
        }
        Request::SetAlias(name) => users.request((name, "only".to_owned(), None), set).await,
        Request::AliasBack(name) => {
            let previous = versions(&name)
                .await
                .into_iter()
                .nth(1)
                .context("wrong champion: it has no history")?;
            users
                .request((name, previous.id, Some(previous.digest)), set)
                .await
        }
        Request::HideAlias(_) | Request::Log(_) | Request::Backup | Request::Restore => {
            bail!("{request:?} needs a store")
        }
    };
    await_late_copies(is_first).await;
    Ok(answer)
}

/// A request without an answer may still arrive, and undo the next move.
async fn await_late_copies(is_first: bool) {
    if !is_first {
        sleep(3 * QUIET).await;
    }
}

async fn of_run(users: &Users, run: RunId, request: RunRequest) -> Result<Value> {
    let changes = !matches!(
        request,
        RunRequest::Read | RunRequest::Events(_) | RunRequest::Cost
    );
    let resumes = matches!(request, RunRequest::Resume);
    let retries = match request {
        RunRequest::Retry { .. } => users.find(&run).await.map(|it| it.retries),
        _ => None,
    };
    let send = async |engine: Engine, (run, request, retries): (RunId, RunRequest, Option<u32>)| {
        if retries.is_some() && Some(engine.run(&run).await?.run.retries) > retries {
            return Ok(Ok(Value::Null));
        }
        match Box::pin(call(&engine, &run, request)).await {
            Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout) => {
                Err(error)
            }
            answer => Ok(answer),
        }
    };
    let (answer, is_first) = users.request((run, request, retries), send).await;
    await_late_copies(is_first || !changes).await;
    let answer = answer.map_err(|error| Refusal {
        code: error.code().to_owned(),
        text: error.to_string(),
    });
    match answer {
        Err(refusal) if resumes && !refusal.is_wrong_state() => Err(refusal.into()),
        // An earlier copy may have had the effect. The referee notices if not.
        Err(_) if changes => Ok(Value::Null),
        Err(refusal) if refusal.code == "run_not_found" => Ok(Value::Null),
        answer => Ok(answer?),
    }
}

async fn call(engine: &Engine, run: &RunId, request: RunRequest) -> Result<Value, EngineError> {
    match request {
        RunRequest::Read => return Ok(json!(engine.run(run).await?)),
        RunRequest::Events(after) => {
            return Ok(json!(
                engine.events(run, after, 1_000, Duration::ZERO).await?
            ));
        }
        RunRequest::Cost => return Ok(json!(engine.cost(run).await?)),
        RunRequest::Pause => engine.pause(run, "", "").await?,
        RunRequest::Resume => engine.resume(run, "").await?,
        RunRequest::Cancel { force: false } => engine.cancel(run, "").await?,
        RunRequest::Cancel { force: true } => engine.force_cancel(run, "").await?,
        RunRequest::Retry {
            from,
            condition: None,
        } => engine.retry(run, from.as_deref()).await?,
        RunRequest::Retry {
            from,
            condition: Some(condition),
        } => {
            _ = engine
                .retry_iterations(run, from.as_deref(), &condition)
                .await?
        }
        RunRequest::Skip(key) => {
            engine
                .skip(run, &key.step(), key.iteration().as_deref(), "")
                .await?
        }
        RunRequest::Decide { step, approves } => {
            let verdict = if approves {
                Verdict::Approve
            } else {
                Verdict::Reject
            };
            let decision = DecideApproval {
                verdict,
                choice: None,
                note: String::new(),
                iteration: step.iteration(),
            };
            engine.decide(run, &step.step(), "", decision).await?;
        }
        RunRequest::Delete => engine.delete(run).await?,
    }
    Ok(Value::Null)
}
