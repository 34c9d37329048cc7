//! Checks ID tokens: <https://openid.net/specs/openid-connect-core-1_0.html#IDTokenValidation>.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use meson_core::units::{Duration, Timestamp};
use openidconnect::core::{CoreIdToken, CoreIdTokenVerifier};
use openidconnect::{
    ClaimsVerificationError, ClientId, Nonce, NonceVerifier, SignatureVerificationError,
};
use serde_json::Value;

use crate::claims::Claims;
use crate::discovery::{Discovered, LEAST_AGE, Provider, USUAL_AGE};
use crate::error::{SignOnError, excerpt, with_causes};

/// The clock of a provider may be ahead by this time.
const CLOCK_DIFFERENCE: Duration = Duration::from_secs(60);
const MAX_BYTES: usize = 64 << 10;

/// An ID token that is not checked yet.
pub(crate) struct IdToken {
    parsed: CoreIdToken,
    claims: Claims,
    /// Header and claims. The signature is left out, because a token can have several valid ones.
    signed: String,
}

/// The content of a valid ID token.
pub(crate) struct Verified {
    pub(crate) claims: Claims,
    /// Identifies the ID token.
    pub(crate) signed: String,
}

impl IdToken {
    pub(crate) fn parse(text: &str) -> Result<Self, SignOnError> {
        let malformed =
            |reason: &str| SignOnError::IdToken(format!("is malformed: {}", excerpt(reason)));
        if text.len() > MAX_BYTES {
            return Err(malformed(&format!("it has more than {MAX_BYTES} bytes")));
        }
        let [header, payload, _] = text.split('.').collect::<Vec<_>>()[..] else {
            return Err(malformed(
                "it does not have three parts with dots between them",
            ));
        };
        let parsed = text
            .parse()
            .map_err(|error| malformed(&with_causes(&error)))?;
        let json = BASE64_URL_SAFE_NO_PAD.decode(payload.trim_end_matches('='));
        let claims = serde_json::from_slice(&json.unwrap_or_default());
        Ok(Self {
            parsed,
            claims: claims.map_err(|error| malformed(&error.to_string()))?,
            signed: format!("{header}.{payload}"),
        })
    }

    /// Returns the values of a claim. They may be forged.
    pub(crate) fn unverified(&self, name: &str) -> Vec<String> {
        self.claims.values(name)
    }

    /// Checks signature, issuer, audience and times. `nonce` is `None` for jobs, which have no flow.
    pub(crate) async fn verify(
        self,
        provider: &Provider,
        audience: &str,
        nonce: Option<&Nonce>,
        now: Timestamp,
    ) -> Result<Verified, SignOnError> {
        let check = |known: &Discovered| self.check(known, audience, nonce, now);
        let mut checked = check(&*provider.discover(USUAL_AGE).await?);
        if let Err(ClaimsVerificationError::SignatureVerification(_)) = checked {
            // The provider may have a new key.
            checked = check(&*provider.discover(LEAST_AGE).await?);
        }
        checked.map_err(|error| SignOnError::IdToken(self.explain(&error, provider)))?;
        if let Some(start) = self
            .time("nbf")
            .filter(|it| *it > now.after(CLOCK_DIFFERENCE))
        {
            let start = start.to_rfc3339();
            return Err(SignOnError::IdToken(format!("is not valid before {start}")));
        }
        Ok(Verified {
            claims: self.claims,
            signed: self.signed,
        })
    }

    fn check(
        &self,
        known: &Discovered,
        audience: &str,
        nonce: Option<&Nonce>,
        now: Timestamp,
    ) -> Result<(), ClaimsVerificationError> {
        let now = std::time::UNIX_EPOCH + std::time::Duration::from_millis(now.0);
        // With several audiences, `azp` names the one for which the token was issued.
        let is_authorized = self.claims.text("azp") == Some(audience);
        // The verifier of a public client refuses `none`, and all algorithms with a shared secret.
        let verifier = CoreIdTokenVerifier::new_public_client(
            ClientId::new(audience.to_owned()),
            known.document.issuer.clone(),
            known.keys.clone(),
        )
        .allow_any_alg()
        .set_other_audience_verifier_fn(move |_| is_authorized)
        .set_time_fn(move || now.into());
        let check_nonce = |found: Option<&Nonce>| nonce.map_or(Ok(()), |own| own.verify(found));
        self.parsed.claims(&verifier, check_nonce).map(drop)
    }

    fn time(&self, name: &str) -> Option<Timestamp> {
        let seconds = self.claims.get(name).and_then(Value::as_f64)?;
        Some(Timestamp((seconds * 1_000.0) as u64))
    }

    fn explain(&self, error: &ClaimsVerificationError, provider: &Provider) -> String {
        use ClaimsVerificationError::{Expired, InvalidNonce, SignatureVerification};
        use SignatureVerificationError::{CryptoError, NoMatchingKey, NoSignature};
        match (error, self.time("exp")) {
            (Expired(_), Some(at)) => format!("expired at {}", at.to_rfc3339()),
            (InvalidNonce(_), _) => "belongs to another sign-on".to_owned(),
            (SignatureVerification(NoSignature), _) => "is not signed".to_owned(),
            (SignatureVerification(NoMatchingKey | CryptoError(_)), _) => {
                format!(
                    "is not signed with a key of provider {:?}",
                    provider.options.name
                )
            }
            _ => format!("is invalid: {}", excerpt(&with_causes(error))),
        }
    }
}
