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
use meson_core::ids::RunId;
use meson_core::owner::Owner;
use serde::{Deserialize, Serialize};
use sha2::Sha256;

/// Maximum length of the reason in a sentence, in characters.
const REASON_CHARS: usize = 200;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    /// The same for each attempt to deliver the notification, so that receivers can ignore a
    /// repeated one. Contains no full stop, because it is a part of the signed text.
    pub id: String,
    /// `run.` and the name of the event, like `run.failed`.
    #[serde(rename = "type")]
    pub kind: String,
    /// RFC 3339. When the event happened. For `run.late`, the deadline.
    pub timestamp: String,
    pub data: NotifiedRun,
}

/// The run of a notification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotifiedRun {
    pub workflow: String,
    /// The version of the workflow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    pub run: RunId,
    pub owner: Owner,
    /// Why the run failed or is stuck, or the question of an approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The failed steps, at most ten, or the step that waits for an approval.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<String>,
    /// RFC 3339.
    pub started_at: String,
    /// RFC 3339. The time of the schedule for which the run was started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<String>,
    /// A page about the run. The coordinator that sends the notification adds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
}

impl Notification {
    /// Returns the notification as one sentence for people.
    pub fn text(&self) -> String {
        let NotifiedRun { workflow, run, .. } = &self.data;
        let reason = self.data.reason.as_deref().map(one_line);
        let reason = reason.map_or_else(String::new, |reason| format!(": {reason}"));
        match self.kind.as_str() {
            "run.failed" => format!("Workflow {workflow} failed in run {run}{reason}"),
            "run.recovered" => format!("Workflow {workflow} succeeded again in run {run}"),
            "run.late" => format!(
                "Workflow {workflow} is late: run {run} has not ended by {}",
                self.timestamp
            ),
            "run.stuck" => format!(
                "Workflow {workflow} is stuck in run {run}, which needs `mesonctl retry` or `mesonctl cancel`{reason}"
            ),
            "run.approval" => {
                format!("Workflow {workflow} waits for an approval in run {run}{reason}")
            }
            other => format!("Workflow {workflow}: {other} in run {run}{reason}"),
        }
    }
}

/// Returns the first and the last line of an error. The last line of a traceback is the actual error.
fn one_line(text: &str) -> String {
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let first = lines.next().unwrap_or_default();
    let line = match lines.next_back() {
        Some(last) => format!("{first}: {last}"),
        None => first.to_owned(),
    };
    if line.chars().count() <= REASON_CHARS {
        return line;
    }
    line.chars().take(REASON_CHARS - 1).chain(['…']).collect()
}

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
                run: "report-1".parse().unwrap(),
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
