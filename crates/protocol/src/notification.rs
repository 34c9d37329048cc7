//! Notifications about runs, for people and programs outside of the cluster.
//!
//! Their JSON and the signature of requests follow [Standard Webhooks].
//!
//! [Standard Webhooks]: https://www.standardwebhooks.com

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

pub use meson_core::automation::notifications::{Notification, NotifiedRun};

/// The secret that signs the requests to a webhook. Its text is `whsec_` and Base64.
#[derive(Clone, PartialEq, Eq)]
pub struct WebhookSecret(Vec<u8>);

impl WebhookSecret {
    /// Minimum length.
    pub const MIN_BYTES: usize = 24;

    /// Returns the value of the header `webhook-signature`. `timestamp`: the header
    /// `webhook-timestamp`, in seconds since 1970.
    pub fn sign(&self, id: &str, timestamp: u64, body: &[u8]) -> String {
        #[expect(clippy::expect_used, reason = "HMAC accepts keys of any length")]
        let mut mac = <Hmac<Sha256> as KeyInit>::new_from_slice(&self.0).expect("any key length");
        mac.update(format!("{id}.{timestamp}.").as_bytes());
        mac.update(body);
        format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "it must be `whsec_` and at least {} bytes in Base64; create it with \
     `echo whsec_$(openssl rand -base64 32)`",
    WebhookSecret::MIN_BYTES
)]
pub struct InvalidSecret;

impl FromStr for WebhookSecret {
    type Err = InvalidSecret;

    fn from_str(text: &str) -> Result<Self, InvalidSecret> {
        let text = text.strip_prefix("whsec_").ok_or(InvalidSecret)?;
        let bytes = STANDARD_NO_PAD.decode(text.trim_end_matches('='));
        let bytes = bytes.map_err(|_| InvalidSecret)?;
        if bytes.len() < Self::MIN_BYTES {
            return Err(InvalidSecret);
        }
        Ok(Self(bytes))
    }
}

impl fmt::Debug for WebhookSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_equals_that_of_the_reference_library() {
        let secret: WebhookSecret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw".parse().unwrap();
        let body = b"{\"test\": 2432232314}";
        assert_eq!(
            secret.sign("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, body),
            "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
        );
        for wrong in [
            "",
            "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
            "whsec_c2hvcnQ=",
            "whsec_?",
        ] {
            assert_eq!(
                wrong.parse::<WebhookSecret>(),
                Err(InvalidSecret),
                "{wrong}"
            );
        }
    }

    #[test]
    fn sentence_has_the_last_line_of_a_traceback() {
        let notification = Notification {
            id: "report-1:failed-0".to_owned(),
            kind: "run.failed".to_owned(),
            timestamp: "2026-12-23T06:00:00.000Z".to_owned(),
            data: NotifiedRun {
                workflow: "report".to_owned(),
                version: Some(3),
                run: Some("report-1".parse().unwrap()),
                owner: "".into(),
                reason: Some(
                    "step train failed: exit status 1\nTraceback:\n  File \"a.py\"\nKeyError: 'x'\n"
                        .to_owned(),
                ),
                steps: vec!["train".to_owned()],
                started_at: "2026-12-23T05:00:00.000Z".to_owned(),
                scheduled_at: None,
                link: None,
            },
        };
        assert_eq!(
            notification.text(),
            "Workflow report failed in run report-1: step train failed: exit status 1: KeyError: 'x'"
        );
    }
}
