//! Signals, and approvals: steps that wait for the decision of a person.

use std::collections::BTreeMap;

use meson_core::ids::RunId;
use meson_core::owner::Owner;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// `POST /v1/signals/{name}`
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SendSignal {
    /// Chosen by the client, so that it can repeat the request: the same id adds no second signal.
    /// `None`: the server chooses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// At most 64 KiB as JSON.
    #[serde(default)]
    pub values: BTreeMap<String, Value>,
    /// The owner that sends the signal. `None`: the first owner of the token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
}

/// The response to [`SendSignal`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignalSent {
    pub name: String,
    /// The number of the signal. Later signals with this name have higher numbers.
    pub number: u64,
}

/// `POST /v1/runs/{run}/steps/{step}/decision`. The first decision counts. It can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DecideApproval {
    pub verdict: Verdict,
    /// One of the choices. Only needed if the step has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub choice: Option<String>,
    #[serde(default)]
    pub note: String,
    /// The position in the enclosing loops, like `2-17`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iteration: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Approve,
    /// The step fails.
    Reject,
}

/// An item of `GET /v1/approvals`: a step that waits for a decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApprovalView {
    pub run: RunId,
    pub workflow: String,
    pub owner: Owner,
    pub step: String,
    /// The position in the enclosing loops.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iteration: Option<String>,
    pub message: String,
    pub choices: Vec<String>,
    /// RFC 3339. When the step began to wait.
    pub since: String,
    /// RFC 3339. When the step fails without a decision. `None`: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}
