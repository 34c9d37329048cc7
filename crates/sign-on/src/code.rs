//! The authorization code flow with PKCE: <https://openid.net/specs/openid-connect-core-1_0.html#CodeFlowAuth>.

use meson_core::units::Timestamp;
use meson_protocol::token::ClusterSecret;
use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreErrorResponseType, CoreGenderClaim,
};
use openidconnect::{
    AccessToken, AuthType, AuthorizationCode, ClientId, ClientSecret, OAuth2TokenResponse,
    PkceCodeChallenge, RequestTokenError, Scope, SubjectIdentifier, TokenResponse, UserInfoClaims,
};

use crate::claims::Claims;
use crate::discovery::{Discovered, LEAST_AGE, Provider, USUAL_AGE};
use crate::error::{SignOnError, excerpt, with_causes};
use crate::flow::Flow;
use crate::id_token::{IdToken, Verified};
use crate::options::{ClientOptions, check_url};

/// One sign-on of a person at a provider.
pub(crate) struct CodeFlow<'a> {
    pub(crate) provider: &'a Provider,
    pub(crate) client: &'a ClientOptions,
    pub(crate) flow: &'a Flow,
    pub(crate) key: &'a ClusterSecret,
}

impl CodeFlow<'_> {
    /// Returns the page of the provider that the person must open.
    pub(crate) async fn url(&self) -> Result<String, SignOnError> {
        // A new read shows whether the provider is available. The browser would show a less helpful error.
        let known = self.provider.discover(LEAST_AGE).await?;
        let endpoint = known.document.authorization_endpoint.clone();
        let endpoint = endpoint.ok_or_else(|| {
            self.provider
                .unavailable("it has no authorization endpoint")
        })?;
        check_url(&endpoint).map_err(|reason| self.provider.unavailable(&reason))?;
        let (state, nonce) = (self.flow.state(self.key), self.flow.nonce(self.key));
        let challenge = PkceCodeChallenge::from_code_verifier_sha256(&self.flow.verifier(self.key));
        let scopes = self.client.scopes.iter().filter(|it| *it != "openid");
        let (url, ..) = self
            .client(&known)
            .set_auth_uri(endpoint)
            .authorize_url(
                CoreAuthenticationFlow::AuthorizationCode,
                || state,
                || nonce,
            )
            .add_scopes(scopes.cloned().map(Scope::new))
            .set_pkce_challenge(challenge)
            .url();
        Ok(url.into())
    }

    /// Exchanges the code for the claims of the person. The provider accepts a code only once.
    pub(crate) async fn redeem(
        &self,
        code: AuthorizationCode,
        now: Timestamp,
    ) -> Result<Verified, SignOnError> {
        let provider = self.provider;
        let known = provider.discover(USUAL_AGE).await?;
        let endpoint = known.document.token_endpoint.clone();
        let endpoint = endpoint.ok_or_else(|| provider.unavailable("it has no token endpoint"))?;
        let client = self.client(&known).set_token_uri(endpoint);
        let request = client
            .exchange_code(code)
            .set_pkce_verifier(self.flow.verifier(self.key));
        let response = request.request_async(&provider.transport).await;
        let response = response.map_err(|error| match error {
            RequestTokenError::ServerResponse(response) => SignOnError::Refused {
                provider: provider.options.name.clone(),
                reason: excerpt(&match response.error() {
                    CoreErrorResponseType::InvalidGrant => {
                        format!("the code, which was used before or has expired: {response}")
                    }
                    _ => format!("the client of Meson: {response}"),
                }),
            },
            RequestTokenError::Request(error) => provider.unavailable(&error.0),
            other => provider.unavailable(&excerpt(&with_causes(&other))),
        })?;
        let token = response.id_token();
        let token = token.ok_or_else(|| provider.unavailable("it returns no ID token"))?;
        let nonce = self.flow.nonce(self.key);
        let token = IdToken::parse(&token.to_string())?;
        let mut verified = token
            .verify(provider, &self.client.id, Some(&nonce), now)
            .await?;
        let (options, claims) = (&provider.options, &mut verified.claims);
        let mut used = options.rules.iter().flat_map(|rule| rule.claims.keys());
        let decides = used.any(|name| claims.lacks(name));
        if decides || claims.lacks(&options.name_claim) {
            let completed = self.complete(&known, response.access_token(), claims).await;
            // The name is only for display.
            if decides {
                completed?;
            }
        }
        Ok(verified)
    }

    /// Asks the provider for claims that the ID token lacks. Some providers return groups only in this way.
    async fn complete(
        &self,
        known: &Discovered,
        token: &AccessToken,
        claims: &mut Claims,
    ) -> Result<(), SignOnError> {
        let provider = self.provider;
        let Some(endpoint) = known.document.userinfo_endpoint.clone() else {
            return Ok(());
        };
        let subject = SubjectIdentifier::new(claims.text("sub").unwrap_or_default().to_owned());
        let client = self.client(known).set_user_info_url(endpoint);
        let request = client.user_info(token.clone(), Some(subject));
        let failed = |error: &dyn std::error::Error| {
            provider.unavailable(&format!(
                "cannot read the user's claims: {}",
                excerpt(&with_causes(error))
            ))
        };
        let found: UserInfoClaims<Claims, CoreGenderClaim> = request
            .request_async(&provider.transport)
            .await
            .map_err(|error| failed(&error))?;
        let found = serde_json::to_value(found).and_then(serde_json::from_value);
        claims.complete(found.map_err(|error| failed(&error))?);
        Ok(())
    }

    fn client(&self, known: &Discovered) -> CoreClient {
        let id = ClientId::new(self.client.id.clone());
        let client = CoreClient::new(id, known.document.issuer.clone(), known.keys.clone())
            .set_redirect_uri(self.flow.redirect.clone());
        let Some(secret) = &self.client.secret else {
            return client;
        };
        let methods = known
            .document
            .token_endpoint_auth_methods_supported
            .as_ref();
        let has_basic = methods.is_none_or(|all| all.iter().any(|it| it == "client_secret_basic"));
        client
            .set_client_secret(ClientSecret::new(secret.expose().to_owned()))
            .set_auth_type(if has_basic {
                AuthType::BasicAuth
            } else {
                AuthType::RequestBody
            })
    }
}
