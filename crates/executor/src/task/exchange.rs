//! Sends a request of an attempt to its run: a call of a dynamic function, a warning, or a request for results.

use std::time::Duration;

use meson_core::run::journal::Request;
use meson_protocol::api::ErrorBody;
use meson_protocol::calls::{Answer, Exchange};
use reqwest::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Attempt;
use crate::client::coordinators::{LONGEST_PAUSE, REQUEST_TIMEOUT, short_body};
use crate::client::retry::Retry;
use crate::failure::TaskFailure;
use crate::setup::secrets::Secrets;

/// How long the coordinators may be unavailable before the attempt fails.
const RETRY_FOR: Duration = Duration::from_secs(600);

/// Adds a warning to the run. Returns whether a coordinator has got it.
pub(super) async fn warn(attempt: &Attempt<'_>, text: String, secrets: &Secrets) -> bool {
    let body = json!(Exchange {
        request: Some(Request::Warn(text)),
        ..Exchange::default()
    });
    let sent = Box::pin(exchange(attempt, &body, secrets));
    matches!(tokio::time::timeout(REQUEST_TIMEOUT, sent).await, Ok(Ok(_)))
}

/// Returns the answer of a coordinator. `None`: the attempt is not the current one of a function.
pub(super) async fn exchange(
    attempt: &Attempt<'_>,
    body: &Value,
    secrets: &Secrets,
) -> Result<Option<Answer>, TaskFailure> {
    if secrets.are_in_value(body) {
        return Err(TaskFailure::permanent(
            "it contains the value of a secret, which everyone who can see the run could read; give the secret to the step in `env`",
        ));
    }
    post(attempt, "calls", body).await
}

/// Sends a request until a coordinator answers. `None`: the attempt may no longer send it.
pub(super) async fn post<T: DeserializeOwned>(
    attempt: &Attempt<'_>,
    route: &str,
    body: &Value,
) -> Result<Option<T>, TaskFailure> {
    let coordinators = attempt.coordinators;
    let mut retry = Retry::within(RETRY_FOR, LONGEST_PAUSE);
    loop {
        let response = coordinators.call(route, |client, url| client.post(url).json(body));
        let error = match response.await {
            Ok(response) if response.status() == StatusCode::FORBIDDEN => return Ok(None),
            Ok(response) if response.status().is_client_error() => {
                let body = response.text().await.unwrap_or_default();
                return Err(TaskFailure::permanent(reason_in(body)));
            }
            Ok(response) if !response.status().is_success() => short_body(response).await,
            Ok(response) => match response.json().await {
                Ok(answer) => return Ok(answer),
                Err(error) => error.to_string(),
            },
            Err(error) => error,
        };
        if coordinators.count() == 0 || !retry.wait().await {
            return Err(TaskFailure::infrastructure(format!(
                "cannot reach a coordinator: {error}"
            )));
        }
    }
}

/// Returns the message in an error of the HTTP API.
fn reason_in(body: String) -> String {
    let text = match serde_json::from_str(&body) {
        Ok(ErrorBody { error }) if error.problems.is_empty() => error.message,
        Ok(ErrorBody { error }) => error.problems.join("; "),
        Err(_) => body,
    };
    text.trim_start_matches("cannot change the run: ")
        .to_owned()
}
