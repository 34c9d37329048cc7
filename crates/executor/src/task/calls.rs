//! Serves the function of a dynamic workflow, which has neither a token nor access to the store.
//!
//! The function connects to a socket in its task folder. Each line is a [`Message`], and its answer is `{"Ok": …}` or
//! `{"Err": "…"}`. `sdk/python/src/meson/_dynamic/link.py` is the other side.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use meson_core::run::journal::Request;
use meson_core::run::{FailureClass, Gathered, LaunchKind, limits};
use meson_protocol::calls::{Answer, Exchange};
use meson_protocol::task::TaskPayload;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixListener;

use super::exchange::{exchange, warn};
use super::handover::Handover;
use super::results::Results;
use super::{Attempt, collect, gathered, inputs};
use crate::attempt::folder::{Folder, take_text};
use crate::attempt::layout::{EXCEPTION, Layout, SOCKET, WARNING};
use crate::attempt::render::{FILE_KEY, with_files};
use crate::failure::TaskFailure;
use crate::setup::secrets::Secrets;

/// The name of the input for a download.
const FETCHED: &str = "results";
/// Posts that are read at once form a group.
const READ_BYTES: usize = 256 << 10;
const MESSAGE_BYTES: u64 = 8 << 20;
/// A function that uses its closed socket writes its output, and exits. Any other one is killed after this time.
pub(super) const EXIT_WITHIN: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Message {
    /// Sends an [`Exchange`] to a coordinator.
    Exchange(Value),
    /// Commits a [`Request`] before the next message, and has no answer. Its refusal fails the attempt.
    Post(Value),
    /// Returns a value with references instead of its files.
    Store(Value),
    /// Does the opposite.
    Fetch(Value),
}

/// Opens the socket, before the process starts. `None`: the step is no dynamic function.
pub(super) fn listen(attempt: &Attempt<'_>) -> Result<Option<UnixListener>, TaskFailure> {
    // The full path can be too long for a socket.
    let open = || UnixListener::bind(Folder::open(attempt.layout.root())?.entry(SOCKET));
    attempt
        .payload
        .spec
        .dynamic
        .is_some()
        .then(open)
        .transpose()
        .map_err(broken)
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn broken(error: io::Error) -> TaskFailure {
    TaskFailure::infrastructure(format!("cannot serve the calls of the function: {error}"))
}

/// Answers messages until the function closes its connection. After a failure, the function must not continue.
pub(super) async fn serve(
    attempt: &Attempt<'_>,
    listener: UnixListener,
    secrets: &Secrets,
) -> Result<(), TaskFailure> {
    let mut socket =
        BufReader::with_capacity(READ_BYTES, listener.accept().await.map_err(broken)?.0);
    let mut payload = attempt.payload.clone();
    let mut posts = Vec::new();
    for number in 0u64.. {
        let mut line = Vec::new();
        if !(&mut socket)
            .take(MESSAGE_BYTES)
            .read_until(b'\n', &mut line)
            .await
            .is_ok_and(|read| read > 0)
        {
            break;
        }
        let message = serde_json::from_slice(&line);
        if !matches!(message, Ok(Message::Post(_))) {
            commit(attempt, &mut posts, secrets).await?;
        }
        let answer = match message {
            Ok(Message::Post(request)) => {
                posts.push(request);
                if posts.len() == limits::GROUPED || !socket.buffer().contains(&b'\n') {
                    commit(attempt, &mut posts, secrets).await?;
                }
                continue;
            }
            Ok(Message::Exchange(body)) => {
                exchange(attempt, &body, secrets).await.and_then(|answer| {
                    let Answer { page, grants } = answer.ok_or_else(|| {
                        TaskFailure::infrastructure(
                            "the run no longer waits for this attempt of its function",
                        )
                    })?;
                    payload.grants.extend(grants);
                    Ok(json!(page))
                })
            }
            Ok(Message::Store(value)) => store(attempt, value, number).await,
            Ok(Message::Fetch(value)) => fetch(attempt, &mut payload, secrets, value, number).await,
            Err(error) => Err(TaskFailure::permanent(format!(
                "it is too long or too deep ({error}); pass less data at once"
            ))),
        };
        let answer = split_refusal(answer)?;
        if socket
            .write_all(format!("{}\n", json!(answer)).as_bytes())
            .await
            .is_err()
        {
            break;
        }
    }
    Ok(())
}

/// Commits posts as one group. Fails if one of them is refused, because the function may already rely on it.
async fn commit(
    attempt: &Attempt<'_>,
    posts: &mut Vec<Value>,
    secrets: &Secrets,
) -> Result<(), TaskFailure> {
    if posts.is_empty() {
        return Ok(());
    }
    let posts = std::mem::take(posts);
    let refusal = |request: Value| async move {
        let body = json!({"request": request, "seen": u32::MAX, "wait_ms": 0});
        split_refusal(exchange(attempt, &body, secrets).await).map(Result::err)
    };
    if refusal(json!({"group": posts})).await?.is_some() {
        for post in posts {
            if let Some(reason) = refusal(post.clone()).await? {
                let place = post["start"]["call"]["place"].as_str().unwrap_or_default();
                let message = format!("cannot make the call{place}: {reason}");
                return Err(TaskFailure::permanent(secrets.masker().mask(&message)));
            }
        }
    }
    Ok(())
}

/// Separates a failure of the infrastructure from the reason of a refusal, which is the inner error.
fn split_refusal<T>(result: Result<T, TaskFailure>) -> Result<Result<T, String>, TaskFailure> {
    match result {
        Err(failure) if failure.0.class == FailureClass::Infrastructure => Err(failure),
        other => Ok(other.map_err(|it| it.0.message)),
    }
}

/// Uploads a list of files.
async fn store(attempt: &Attempt<'_>, mut files: Value, number: u64) -> Result<Value, TaskFailure> {
    let handover = Handover::of(attempt, number);
    if let Some(handover) = &handover {
        handover.take(attempt, &mut files).await?;
    }
    let layout = handover.as_ref().map_or(attempt.layout, |it| &it.layout);
    collect::upload_files(
        &mut Results::new(attempt, layout),
        layout,
        "argument",
        files,
    )
    .await
}

/// Downloads the files of a value as if it were the only input of an attempt.
async fn fetch(
    attempt: &Attempt<'_>,
    payload: &mut TaskPayload,
    secrets: &Secrets,
    value: Value,
    number: u64,
) -> Result<Value, TaskFailure> {
    let spec = &mut payload.spec;
    // A running process cannot get further read-only folders, so all files are copies.
    let handover = Handover::of(attempt, number);
    if handover.is_none() {
        spec.kind = LaunchKind::Argv(Vec::new());
    }
    (
        spec.params,
        spec.items,
        spec.env,
        spec.options,
        spec.workdir,
    ) = Default::default();
    spec.inputs = [(FETCHED.to_owned(), value.clone())].into();
    let layout = match &handover {
        Some(handover) => handover.layout.clone(),
        None => Layout::on_host(attempt.layout.fetched().join(number.to_string())),
    };
    std::fs::create_dir_all(layout.inputs()).map_err(broken)?;
    let attempt = Attempt {
        payload,
        layout: &layout,
        ..*attempt
    };
    let mut provided = inputs::provide(&attempt, secrets).await?;
    Box::pin(gathered::provide(&attempt, secrets, &mut provided)).await?;
    let mut value = with_files(&value, &provided.local, &layout)?;
    let Ok(()) = Gathered::replace_in(&mut value, &|of| {
        let file = provided.local.results.get(of);
        Ok::<_, Infallible>(json!({ FILE_KEY: file.map(|it| layout.for_step(&it.for_library)) }))
    });
    handover.map_or(Ok(()), |it| it.give()).map_err(broken)?;
    Ok(value)
}

/// Commits the exception that a called step has written, so that the function can raise it.
pub(super) async fn report_exception(
    attempt: &Attempt<'_>,
    secrets: &Secrets,
) -> Result<(), TaskFailure> {
    let text = take_text(attempt.layout, EXCEPTION, limits::EXCEPTION_BYTES).unwrap_or_default();
    // Each line has fewer details than the one before.
    let mut lines = text.lines().flat_map(serde_json::from_str::<Value>);
    if let Some(Value::Object(mut exception)) = lines.find(|it| !secrets.are_in_value(it)) {
        secrets.hide_in_exception(&mut exception);
        let request = Some(Request::Raise(Value::Object(exception).to_string()));
        exchange(
            attempt,
            &json!(Exchange {
                request,
                ..Exchange::default()
            }),
            secrets,
        )
        .await?;
    }
    Ok(())
}

/// Adds the warning that a Python step has written to its run.
pub(super) async fn report_warning(attempt: &Attempt<'_>, secrets: &Secrets) {
    if let Some(text) = take_text(attempt.layout, WARNING, 4 * limits::REASON_BYTES) {
        warn(attempt, text, secrets).await;
    }
}
