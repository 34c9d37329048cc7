//! How long a client waits, and which requests it sends again: docs/reference/clients.md.
//!
//! sdk/python/src/meson/_client/patience.py has the same rule. `test_patience.py` compares the two clients.

use std::time::Duration;

use reqwest::Method;
use reqwest::header::{HeaderMap, RETRY_AFTER};

/// Rounds over all coordinators. The pause grows with each round. A leader election can take that long.
pub(crate) const ROUNDS: u32 = 4;
pub(crate) const PAUSE: Duration = Duration::from_millis(250);
/// A waiting command gives up after this time without an answer.
pub(crate) const OUTAGE: Duration = Duration::from_secs(300);
/// After an outage, executors need this time to send the logs that they have kept.
pub(crate) const LATE_LOGS: Duration = Duration::from_secs(4);

/// What happens if a request arrives twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Read,
    /// Stores content under its digest.
    Upload,
    /// Has an id, by which the cluster ignores a copy.
    Keyed,
    /// Sets a state. A copy is harmless now, but would undo later changes if a frozen coordinator applied it late.
    Setting,
    /// Each copy has an effect.
    Action,
}

/// Why the client does not know whether a request had an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// The coordinator may still apply the request.
    Pending,
    /// The connection broke, or the server stopped waiting for the result.
    Ended,
}

impl Kind {
    pub(crate) fn of(method: &Method, path: &str) -> Self {
        let path = path.split('?').next().unwrap_or_default();
        let parts: Vec<&str> = path.split('/').skip(2).collect();
        match (method.as_str(), parts.as_slice()) {
            ("GET", _) | ("POST", ["runs", _, "stacks" | "verdicts"] | [.., "days", "check"]) => {
                Self::Read
            }
            (_, ["files" | "bundles", ..]) => Self::Upload,
            ("POST", ["signals", _] | [.., "runs"]) => Self::Keyed,
            ("POST", [.., "retry" | "reset"]) => Self::Action,
            _ => Self::Setting,
        }
    }

    pub(crate) fn may_repeat(self, doubt: Doubt) -> bool {
        match self {
            Self::Read | Self::Upload | Self::Keyed => true,
            Self::Setting => doubt == Doubt::Ended,
            Self::Action => false,
        }
    }
}

/// Returns the pause that a response requests in seconds, and at least one second.
pub(crate) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds: u32 = headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(seconds.max(1).into()))
}

/// Adds up to a half, so that clients do not return together.
pub(crate) fn with_jitter(pause: Duration) -> Duration {
    pause.mul_f64(1.0 + rand::random::<f64>() / 2.0)
}

/// Returns the message of a command that stops waiting for a run.
pub(crate) fn run_continues(run: &str) -> String {
    format!(
        "run {run} continues\n  follow it: mesonctl status --watch {run}\n  cancel it: mesonctl cancel {run}"
    )
}
