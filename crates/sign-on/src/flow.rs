//! The secrets of one sign-on of a person.
//!
//! The client keeps the flow as a text. State, nonce and PKCE verifier are HMACs of this text. So each coordinator
//! can compute them again, a changed flow has another state, and a stolen code is useless without the flow.

use meson_core::units::{Duration, Timestamp};
use meson_protocol::token::ClusterSecret;
use openidconnect::url::Url;
use openidconnect::{AuthorizationCode, CsrfToken, Nonce, PkceCodeVerifier, RedirectUrl};
use serde::{Deserialize, Serialize};

use crate::error::{SignOnError, excerpt};

/// Time for the person to sign on at the provider.
const LIFETIME: Duration = Duration::from_secs(15 * 60);

#[derive(Serialize, Deserialize)]
pub(crate) struct Flow {
    pub(crate) provider: String,
    /// The page to which the provider sends the browser. Each provider has its own, so that a provider cannot get the
    /// code of another one: <https://www.rfc-editor.org/rfc/rfc9700#section-4.4.2.2>.
    pub(crate) redirect: RedirectUrl,
    expires_at: Timestamp,
    random: String,
}

fn invalid(reason: &str) -> SignOnError {
    SignOnError::Flow(reason.to_owned())
}

impl Flow {
    /// `origin` is the address of the web interface. The provider refuses addresses that are not registered there.
    pub(crate) fn new(provider: &str, origin: &str, now: Timestamp) -> Result<Self, SignOnError> {
        let redirect = RedirectUrl::new(format!("{origin}/sign-on/{provider}"));
        Ok(Self {
            provider: provider.to_owned(),
            redirect: redirect.map_err(|_| invalid("the header Host is invalid"))?,
            expires_at: now.after(LIFETIME),
            random: CsrfToken::new_random_len(32).into_secret(),
        })
    }

    pub(crate) fn parse(text: &str) -> Result<Self, SignOnError> {
        let bytes = hex::decode(text).unwrap_or_default();
        serde_json::from_slice(&bytes).map_err(|_| invalid("the flow is malformed"))
    }

    pub(crate) fn text(&self) -> String {
        // Texts and numbers can always be encoded.
        hex::encode(serde_json::to_vec(self).unwrap_or_default())
    }

    pub(crate) fn state(&self, key: &ClusterSecret) -> CsrfToken {
        CsrfToken::new(self.derive(key, "state"))
    }

    pub(crate) fn nonce(&self, key: &ClusterSecret) -> Nonce {
        Nonce::new(self.derive(key, "nonce"))
    }

    pub(crate) fn verifier(&self, key: &ClusterSecret) -> PkceCodeVerifier {
        PkceCodeVerifier::new(self.derive(key, "verifier"))
    }

    fn derive(&self, key: &ClusterSecret, purpose: &str) -> String {
        hex::encode(key.derive(&format!("{purpose} {}", self.text())))
    }

    /// Returns the code in `response`, the address to which the provider has sent the browser.
    pub(crate) fn code(
        &self,
        key: &ClusterSecret,
        response: &str,
        now: Timestamp,
    ) -> Result<AuthorizationCode, SignOnError> {
        let url = Url::parse(response.trim());
        let url = url.map_err(|_| invalid("the response is not an address; copy all of it"))?;
        let get = |name: &str| {
            let found = url.query_pairs().find(|(key, _)| key == name);
            found.map(|(_, value)| value.into_owned())
        };
        // The comparison of HMACs takes a time that reveals nothing about the state.
        let is_own =
            get("state").is_some_and(|it| key.derive(&it) == key.derive(self.state(key).secret()));
        if !is_own || url.path() != self.redirect.url().path() {
            return Err(invalid("the response does not belong to this sign-on"));
        }
        if self.expires_at <= now {
            return Err(invalid(&format!("the sign-on took more than {LIFETIME}")));
        }
        if let Some(error) = get("error") {
            let details = get("error_description").map(|it| format!(": {it}"));
            return Err(SignOnError::Refused {
                provider: self.provider.clone(),
                reason: excerpt(&format!(
                    "the sign-on: {error}{}",
                    details.unwrap_or_default()
                )),
            });
        }
        let code = get("code").ok_or_else(|| invalid("the response contains no code"))?;
        Ok(AuthorizationCode::new(code))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_is_only_taken_from_the_response_of_its_flow() {
        let key = ClusterSecret::new([7; 32]).unwrap();
        let now = Timestamp(1_000);
        let new = || Flow::new("company", "https://meson.example", now).unwrap();
        let flow = Flow::parse(&new().text()).unwrap();
        let response = |provider: &str, flow: &Flow, rest: &str| {
            let state = flow.state(&key).into_secret();
            format!("https://meson.example/sign-on/{provider}?state={state}&{rest}")
        };
        let own = response("company", &flow, "code=abc");
        assert_eq!(flow.code(&key, &own, now).unwrap().secret(), "abc");
        for (response, at, cause) in [
            (own.clone(), now.after(LIFETIME), "took more than 15m"),
            (
                response("company", &new(), "code=abc"),
                now,
                "does not belong",
            ),
            (response("other", &flow, "code=abc"), now, "does not belong"),
            (
                response("company", &flow, "error=access_denied"),
                now,
                "access_denied",
            ),
            (response("company", &flow, ""), now, "no code"),
            ("abc".to_owned(), now, "not an address"),
        ] {
            let error = flow.code(&key, &response, at).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
        let extended = Flow {
            expires_at: Timestamp(u64::MAX),
            ..flow
        };
        assert!(extended.code(&key, &own, now).is_err());
    }
}
