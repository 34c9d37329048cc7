//! The settings of a provider.

use meson_core::units::Duration;
use meson_protocol::token::Secret;

use crate::rules::Rule;

#[derive(Debug, Clone)]
pub struct ProviderOptions {
    /// The name in the configuration, in addresses and in the audit log.
    pub name: String,
    /// The claim `iss` of its ID tokens.
    pub issuer: String,
    /// CA certificates in PEM. `None`: the authorities of this machine.
    pub ca: Option<Vec<u8>>,
    /// `None`: people cannot sign on with this provider.
    pub client: Option<ClientOptions>,
    /// The claim `aud` of ID tokens that jobs bring. `None`: jobs cannot sign on with this provider.
    pub audience: Option<String>,
    /// The claim that names the person or job. If it is missing, `sub` is used.
    pub name_claim: String,
    /// Lifetime of the resulting tokens.
    pub lifetime: Duration,
    pub rules: Vec<Rule>,
}

/// The registration of Meson at a provider.
#[derive(Debug, Clone)]
pub struct ClientOptions {
    pub id: String,
    /// `None`: a public client.
    pub secret: Option<Secret>,
    /// Requested in addition to `openid`.
    pub scopes: Vec<String>,
}
