//! Sign-on with OpenID Connect.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::TokenView;
use crate::token::Secret;

/// An item of `GET /v1/sign-on`: a provider with which people can sign on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProviderView {
    pub name: String,
}

/// `POST /v1/sign-on/start`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StartSignOn {
    pub provider: String,
}

/// The response to [`StartSignOn`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignOnStarted {
    /// The page of the provider that the person must open in a browser.
    pub url: String,
    /// A secret that the client keeps, to finish the sign-on.
    #[schema(value_type = String)]
    pub flow: Secret,
}

/// `POST /v1/sign-on/finish` and `POST /v1/sign-on/session`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FinishSignOn {
    /// From the start of the sign-on.
    #[schema(value_type = String)]
    pub flow: Secret,
    /// The whole address to which the provider has sent the browser.
    #[schema(value_type = String)]
    pub response: Secret,
}

/// `POST /v1/sign-on/job`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SignOnJob {
    #[schema(value_type = String)]
    pub id_token: Secret,
}

/// The result of a sign-on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignedOn {
    /// For `Authorization: Bearer TOKEN`.
    #[schema(value_type = String)]
    pub token: Secret,
    pub details: TokenView,
}
