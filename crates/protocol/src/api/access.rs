//! Roles and access tokens.

use meson_core::owner::Owner;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::token::Secret;

/// The permissions of a token. Each role includes the roles before it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Read everything, except the data of other owners that are private.
    Viewer,
    /// Submit, cancel and retry runs of certain owners.
    Author,
    /// Manage pools, and the runs of all owners.
    Operator,
    /// Manage nodes and tokens.
    Admin,
}

impl Role {
    /// All roles, the weakest first.
    pub const ALL: [Self; 4] = [Self::Viewer, Self::Author, Self::Operator, Self::Admin];

    /// Returns the name in commands and in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Author => "author",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
}

impl std::fmt::Display for Role {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.name())
    }
}

impl std::str::FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let role = Self::ALL.into_iter().find(|role| role.name() == text);
        role.ok_or_else(|| format!("unknown role {text:?}; use viewer, author, operator or admin"))
    }
}

/// `PUT /v1/tokens/{name}`. The client creates the token, and the cluster stores only its digest.
/// So the client can safely repeat the request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateToken {
    pub role: Role,
    /// An author may manage the runs of these owners, and a viewer may read them if they are private. Runs without an owner get the first one.
    #[serde(default)]
    pub owners: Vec<Owner>,
    /// `None`: the token does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_s: Option<u64>,
    /// SHA-256 of the whole token, in hexadecimal digits.
    pub sha256: String,
}

/// An item of `GET /v1/tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenView {
    /// Unique in the cluster.
    pub name: String,
    pub role: Role,
    /// An author may manage the runs of these owners.
    pub owners: Vec<Owner>,
    /// RFC 3339.
    pub created_at: String,
    /// RFC 3339. `None`: the token does not expire.
    pub expires_at: Option<String>,
    /// `valid`, `expired` or `revoked`.
    pub state: String,
    /// `None`: the token does not come from a sign-on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Identity>,
    /// The token may also read the data of these private owners.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reads: Vec<Owner>,
}

/// The person or job that has signed on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Identity {
    /// The name of the person or job, like an email address.
    pub person: String,
    /// The name of the provider in the configuration.
    pub provider: String,
    /// The permanent id at the provider: the claim `sub`.
    pub subject: String,
}

/// `POST /v1/session`. The response sets a cookie with the token, for the web interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SignIn {
    #[schema(value_type = String)]
    pub token: Secret,
}

/// `GET /v1/session`: the caller and its permissions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SessionView {
    /// The name of the token. Empty: this coordinator needs no tokens.
    pub name: String,
    pub role: Role,
    /// An author may manage the runs of these owners.
    pub owners: Vec<Owner>,
    /// Whether requests need a token.
    pub tokens: bool,
    /// `None`: the token does not come from a sign-on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Identity>,
}
