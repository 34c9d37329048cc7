//! Reads the addresses and keys of a provider when they are needed. So a coordinator starts without the provider.
//!
//! <https://openid.net/specs/openid-connect-discovery-1_0.html>

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use openidconnect::core::CoreJsonWebKeySet;
use openidconnect::{AuthUrl, IssuerUrl, TokenUrl, UserInfoUrl};
use serde::Deserialize;
use tokio::time::Instant;

use crate::error::{SignOnError, excerpt};
use crate::options::ProviderOptions;
use crate::transport::Transport;

/// A key that the provider has withdrawn is accepted for at most this time.
pub(crate) const USUAL_AGE: Duration = Duration::from_secs(300);
/// Minimum time between two reads. Callers without a token can cause them.
pub(crate) const LEAST_AGE: Duration = Duration::from_secs(2);

/// The part of the discovery document that Meson uses. The type of the library needs an authorization endpoint, which
/// GitHub Actions does not have: <https://github.com/ramosbugs/openidconnect-rs/issues/201>.
#[derive(Deserialize)]
pub(crate) struct Document {
    pub(crate) issuer: IssuerUrl,
    jwks_uri: String,
    pub(crate) authorization_endpoint: Option<AuthUrl>,
    pub(crate) token_endpoint: Option<TokenUrl>,
    pub(crate) userinfo_endpoint: Option<UserInfoUrl>,
    pub(crate) token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

pub(crate) struct Discovered {
    pub(crate) document: Document,
    pub(crate) keys: CoreJsonWebKeySet,
    read_at: Instant,
}

pub(crate) struct Provider {
    pub(crate) options: ProviderOptions,
    pub(crate) transport: Transport,
    known: Mutex<Option<Arc<Discovered>>>,
    /// The last failed read. Locked during a read, so that simultaneous requests share its result.
    failure: tokio::sync::Mutex<Option<(Instant, String)>>,
}

impl Provider {
    pub(crate) fn new(options: ProviderOptions) -> Result<Self, String> {
        Ok(Self {
            transport: Transport::new(&options)?,
            options,
            known: Mutex::default(),
            failure: tokio::sync::Mutex::default(),
        })
    }

    /// Returns addresses and keys that are not older than `age`.
    pub(crate) async fn discover(&self, age: Duration) -> Result<Arc<Discovered>, SignOnError> {
        let lock = || self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let known = || lock().clone().filter(|it| it.read_at.elapsed() < age);
        if let Some(known) = known() {
            return Ok(known);
        }
        let mut failure = self.failure.lock().await;
        if let Some(known) = known() {
            return Ok(known);
        }
        if let Some((_, reason)) = failure.as_ref().filter(|(at, _)| at.elapsed() < LEAST_AGE) {
            return Err(self.unavailable(reason));
        }
        match self.read().await {
            Ok(read) => Ok(lock().insert(Arc::new(read)).clone()),
            Err(reason) => {
                tracing::warn!(
                    provider = self.options.name,
                    reason,
                    "cannot read the keys of a provider"
                );
                let error = self.unavailable(&reason);
                *failure = Some((Instant::now(), reason));
                Err(error)
            }
        }
    }

    pub(crate) fn unavailable(&self, reason: &str) -> SignOnError {
        SignOnError::Unavailable {
            provider: self.options.name.clone(),
            reason: reason.to_owned(),
        }
    }

    async fn read(&self) -> Result<Discovered, String> {
        let issuer = &self.options.issuer;
        let url = format!(
            "{}/.well-known/openid-configuration",
            issuer.trim_end_matches('/')
        );
        let document: Document = self.transport.get(&url).await?;
        if document.issuer.as_str() != issuer {
            return Err(format!(
                "{url} names the issuer {:?}, but the configuration has {issuer:?}",
                excerpt(&document.issuer)
            ));
        }
        Ok(Discovered {
            keys: self.transport.get(&document.jwks_uri).await?,
            document,
            read_at: Instant::now(),
        })
    }
}
