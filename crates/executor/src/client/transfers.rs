//! What [downloads](crate::client::downloads) and [uploads](crate::client::uploads) share. Only coordinators have the credentials of the
//! artifact store, so they sign each request for it.
//!
//! If the store keeps failing, a request takes a detour through a coordinator: the agent may have no access to the store.

use std::time::Duration;

use meson_artifacts::Error;
use meson_http::silence::{Unanswered, Watch};
use reqwest::{RequestBuilder, Response};

use crate::client::coordinators::{
    Coordinators, LONGEST_PAUSE, REQUEST_TIMEOUT, root_cause, short_body,
};
use crate::client::retry::Retry;

/// The slowest rate at which a coordinator reads or writes the store, while its client sees no progress.
const MIN_BYTES_PER_SECOND: u64 = 128 << 10;
/// Stores answer some requests with errors like "slow down", also when they work.
const TRIES_BEFORE_DETOUR: usize = 3;
pub(crate) const STORE: &str = "the artifact store";

/// Returns the longest time without progress for a request that transfers `bytes`.
pub(crate) fn time_limit(bytes: u64) -> Duration {
    REQUEST_TIMEOUT * 3 + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND)
}

/// Why a try has failed.
pub(crate) enum Failed {
    /// Another try may succeed.
    Now(String),
    Finally(Error),
}

/// Repeats one part of a transfer.
pub(crate) struct TransferRetry<'a> {
    coordinators: &'a Coordinators,
    /// `read` or `write`.
    action: &'static str,
    digest: String,
    retry: Retry,
    /// Begins with the first failure.
    limit: Duration,
    store_failures: usize,
    /// Whether the next try may use the store.
    pub(crate) is_direct: bool,
}

impl<'a> TransferRetry<'a> {
    pub(crate) fn new(
        coordinators: &'a Coordinators,
        action: &'static str,
        digest: impl ToString,
        limit: Duration,
    ) -> Self {
        Self {
            coordinators,
            action,
            digest: digest.to_string(),
            retry: Retry::new(LONGEST_PAUSE),
            limit,
            store_failures: 0,
            is_direct: coordinators.tries_store(),
        }
    }

    /// Starts the time limit again.
    pub(crate) fn progressed(&mut self) {
        self.retry = Retry::new(LONGEST_PAUSE);
    }

    /// Waits before the next try, or returns the error if there is none.
    pub(crate) async fn wait(&mut self, failed: Failed) -> Result<(), Error> {
        let failure = match failed {
            Failed::Now(failure) => failure,
            Failed::Finally(error) => return Err(error),
        };
        tracing::debug!(digest = self.digest, failure, "a transfer was interrupted");
        self.coordinators.meter().failed(&failure);
        self.retry.limit(self.limit);
        if self.retry.wait().await {
            return Ok(());
        }
        Err(self.error(failure))
    }

    /// Handles an error response of a coordinator.
    pub(crate) async fn refused(&self, response: Response) -> Failed {
        let status = response.status();
        let failure = format!("{status} {}", short_body(response).await);
        Failed::Finally(self.error(failure))
    }

    /// Sends a signed request. The failure does not contain its URL, which gives access to the store.
    pub(crate) async fn ask_store(
        &mut self,
        request: RequestBuilder,
        limit: Duration,
    ) -> Result<Response, Failed> {
        let sent = Box::pin(Watch::default().within(limit).send(request)).await;
        let has_succeeded = sent.as_ref().is_ok_and(|it| it.status().is_success());
        self.store_failures += usize::from(!has_succeeded);
        self.is_direct = has_succeeded || !self.store_failures.is_multiple_of(TRIES_BEFORE_DETOUR);
        self.coordinators.store_answered(has_succeeded);
        let failure = match sent {
            Ok(response) if has_succeeded => return Ok(response),
            Ok(response) => {
                // The rest of the body can repeat the signature.
                let (status, body) = (response.status(), short_body(response).await);
                let code = body
                    .split_once("<Code>")
                    .and_then(|(_, rest)| rest.split_once('<'));
                format!("{status} {}", code.unwrap_or_default().0)
            }
            Err(Unanswered::Failed(error)) => root_cause(&error.without_url()),
            Err(silent) => silent.to_string(),
        };
        tracing::warn!(failure, "a request to the artifact store failed");
        Err(Failed::Now(format!("{STORE}: {failure}")))
    }

    fn error(&self, failure: String) -> Error {
        Error::Store {
            action: self.action,
            object: self.digest.clone(),
            store: STORE.to_owned(),
            source: failure.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::coordinators::Clients;

    #[tokio::test(start_paused = true)]
    async fn time_limit_begins_with_the_first_failure() {
        let mut payload = crate::fixtures::payload("r-1.a.1", "true");
        payload.coordinators = vec!["http://127.0.0.1:9".to_owned()];
        let coordinators = Coordinators::of(&Clients::new().unwrap(), &payload, "t").unwrap();
        let mut retry =
            TransferRetry::new(&coordinators, "write", "d", Duration::from_secs(90 * 60));
        for (hours, is_repeated) in [(3, true), (1, true), (1, false)] {
            tokio::time::advance(Duration::from_secs(hours * 3600)).await;
            assert_eq!(
                retry.wait(Failed::Now("reset".into())).await.is_ok(),
                is_repeated
            );
        }
    }
}
