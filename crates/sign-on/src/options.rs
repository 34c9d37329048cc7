//! The settings of a provider.

use meson_core::units::Duration;
use meson_protocol::token::Secret;
use reqwest::Url;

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

/// Checks an address of a provider. Without TLS, the network could replace its keys.
///
/// # Errors
/// The address is invalid, or neither uses HTTPS nor belongs to this machine.
pub fn check_url(text: &str) -> Result<(), String> {
    let url = Url::parse(text).map_err(|error| format!("invalid URL {text:?}: {error}"))?;
    let is_local = || {
        url.as_str()
            .parse()
            .is_ok_and(|it| meson_http::is_loopback(&it))
    };
    match url.scheme() {
        "https" => Ok(()),
        "http" if is_local() => Ok(()),
        _ => Err(format!("the URL {text:?} must start with https://")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_may_use_plain_http() {
        for (url, accepted) in [
            ("https://login.example.com/realm", true),
            ("http://127.0.0.1:8080", true),
            ("http://login.example.com", false),
            ("http://localhost.example.com", false),
            ("login.example.com", false),
        ] {
            assert_eq!(check_url(url).is_ok(), accepted, "{url}");
        }
    }
}
