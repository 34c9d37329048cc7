//! The secrets of an attempt. They stay in memory, and are hidden in everything that the attempt reports.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_protocol::api::ErrorBody;
use meson_protocol::task::TaskSecrets;
use meson_protocol::token::Secret;
use reqwest::StatusCode;
use serde_json::{Map, Value};

use crate::attempt::masking::Masker;
use crate::client::coordinators::{Coordinators, LONGEST_PAUSE};
use crate::client::retry::Retry;
use crate::failure::TaskFailure;

/// The time limit for the secrets, including all retries.
const FETCH_WITHIN: Duration = Duration::from_secs(300);

/// Errors that another attempt would get, too.
const PERMANENT: [&str; 2] = ["secret_not_found", "bad_input"];

/// By default, the step uses no secrets.
#[derive(Debug, Default)]
pub struct Secrets {
    /// The values by environment variable.
    variables: BTreeMap<String, Secret>,
    masker: Masker,
}

impl Secrets {
    /// # Errors
    /// The values are too long.
    pub fn new(variables: BTreeMap<String, Secret>) -> Result<Self, TaskFailure> {
        let masker = Masker::new(variables.values().map(Secret::expose));
        let masker = masker.map_err(|error| {
            TaskFailure::infrastructure(format!("cannot hide the secrets of the step: {error}"))
        })?;
        Ok(Self { variables, masker })
    }

    /// Requests the secrets of this attempt from the coordinators.
    ///
    /// # Errors
    /// The step may not use a secret, the attempt is not active, or no coordinator responds.
    pub async fn fetch(coordinators: &Coordinators) -> Result<Self, TaskFailure> {
        let mut retry = Retry::within(FETCH_WITHIN, LONGEST_PAUSE);
        loop {
            let response = coordinators.call("secrets", |client, url| client.get(url));
            let failure = match response.await {
                Ok(response) if response.status().is_success() => {
                    match response.json::<TaskSecrets>().await {
                        Ok(secrets) => return Self::new(secrets.variables),
                        // The error may contain a part of the response.
                        Err(_) => "a coordinator sent an invalid response".to_owned(),
                    }
                }
                Ok(response) => {
                    // Another coordinator may send them.
                    coordinators.skip();
                    refused(response).await?
                }
                Err(failure) => failure,
            };
            tracing::debug!(failure, "cannot fetch the secrets of a step");
            if !retry.wait().await {
                return Err(TaskFailure::infrastructure(format!(
                    "cannot fetch the secrets of the step: {failure}"
                )));
            }
        }
    }

    pub fn variables(&self) -> &BTreeMap<String, Secret> {
        &self.variables
    }

    /// Returns a masker for a stream or a text of the step.
    pub fn masker(&self) -> Masker {
        self.masker.clone()
    }

    /// Returns whether a text contains a whole secret.
    pub fn are_in(&self, text: &str) -> bool {
        self.masker.has_value(text)
    }

    /// Returns whether a text in a JSON value contains a whole secret.
    pub fn are_in_value(&self, value: &Value) -> bool {
        any_text(value, &|it| self.are_in(it))
    }

    /// Removes the parts of secrets from an exception that `sdk/python/src/meson/_runtime/exceptions.py` has written.
    ///
    /// Such a part may be only the name of a host, so the class and the other attributes stay for the caller.
    pub fn hide_in_exception(&self, exception: &mut Map<String, Value>) {
        let is_in_pickle = |latin: &str| {
            let bytes = Vec::from_iter(latin.chars().map(|it| it as u8));
            let texts = [latin.into(), String::from_utf8_lossy(&bytes)];
            texts.iter().any(|it| self.masker.mask(it) != *it)
        };
        let has_part = |value: &Value| any_text(value, &is_in_pickle);
        if exception.get("pickle").is_some_and(has_part) {
            exception.remove("pickle");
        }
        if let Some(Value::String(text)) = exception.get_mut("text") {
            *text = self.masker.mask(text);
        }
        let mut lacks_argument = false;
        if let Some(Value::Object(attributes)) = exception.get_mut("parts") {
            attributes.retain(|name, value| {
                lacks_argument |= name.parse::<u8>().is_ok() && has_part(value);
                !has_part(value)
            });
        }
        if lacks_argument {
            // The text is then the only argument.
            exception.remove("arguments");
        }
    }
}

fn any_text(value: &Value, is_wanted: &impl Fn(&str) -> bool) -> bool {
    match value {
        Value::String(text) => is_wanted(text),
        Value::Array(items) => items.iter().any(|item| any_text(item, is_wanted)),
        Value::Object(fields) => fields
            .iter()
            .any(|(name, field)| is_wanted(name) || any_text(field, is_wanted)),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Handles an error response. Returns its message if the request can be repeated.
async fn refused(response: reqwest::Response) -> Result<String, TaskFailure> {
    let status = response.status();
    let Ok(ErrorBody { error }) = response.json().await else {
        return Ok(format!("a coordinator returned {status}"));
    };
    let message = match error.remedy.as_str() {
        "" => error.message,
        remedy => format!("{}; {remedy}", error.message),
    };
    if PERMANENT.contains(&error.code.as_str()) {
        return Err(TaskFailure::permanent(message));
    }
    if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
        return Err(TaskFailure::infrastructure(message));
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_are_found_in_texts_and_json_values() {
        let variables = [("A".to_owned(), Secret::from("hünter\"2"))].into();
        let secrets = Secrets::new(variables).unwrap();
        assert!(secrets.are_in("as hünter\"2"));
        for value in [
            json!("hünter\"2"),
            json!([1, {"x": "hünter\"2!"}]),
            json!({"hünter\"2": 1}),
        ] {
            assert!(secrets.are_in_value(&value), "{value}");
        }
        assert!(!secrets.are_in_value(&json!({"x": ["hunter", 2, null, true]})));
        assert!(!format!("{secrets:?}").contains("nter"));
        assert!(!Secrets::default().are_in("hünter\"2"));
    }
}
