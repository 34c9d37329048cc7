//! Secrets of steps. No response contains a value.

use meson_core::owner::Owner;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::token::Secret;

/// `PUT /v1/secrets/{name}`. Replaces the value of an existing secret. The next attempts get the new
/// value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetSecret {
    #[schema(value_type = String)]
    pub value: Secret,
    /// Only steps of this owner get the value. Empty: all steps. `None`: the first owner of the token,
    /// or all steps if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
}

/// An item of `GET /v1/secrets`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SecretView {
    pub name: String,
    /// Only steps of this owner get the value. Empty: all steps.
    pub owner: Owner,
    /// The token of the user who set the value.
    pub set_by: String,
    /// RFC 3339.
    pub set_at: String,
}
