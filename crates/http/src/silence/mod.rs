//! The rule by which executors and `mesonctl` leave a coordinator that has lost its power, is frozen or is cut off. None of
//! these closes a connection.
//!
//! ```text
//!   no progress for QUIET ──► probe the coordinator ──► after half of PROBE: probe the others too
//!            ▲                        │ it answers                │ one of them answers, and PROBE is over
//!            └────────────────────────┘                           └──► the coordinator is silent
//! ```
//!
//! A slow network or a busy client delays all probes, and then no coordinator counts as silent. The Python package has the
//! same rule in `_client/silence.py`, and `test_patience.py` compares the two.

mod bodies;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::select_ok;
use reqwest::{Client, RequestBuilder, Response};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::bodies::Progress;

/// A request without progress for this time causes a probe.
const QUIET: Duration = Duration::from_millis(400);
/// The least time that a coordinator has for its probe.
const PROBE: Duration = Duration::from_millis(800);
/// A large transfer can fill the queues of the network, so its probes get this multiple of the time.
const LARGE_PATIENCE: u32 = 3;
/// A body with more bytes is large.
const LARGE: u64 = 65_536;
/// Probes without any answer end after this time, and begin again.
const PROBE_AGAIN: Duration = Duration::from_secs(5);
/// A silent coordinator is the last choice for this time.
const AVOID: Duration = Duration::from_secs(30);

/// Why a request has no response, or only a part of it.
#[derive(Debug, thiserror::Error)]
pub enum Unanswered {
    #[error(transparent)]
    Failed(#[from] reqwest::Error),
    /// The server may still handle the request.
    #[error("no response in {:.1} s", .0.as_secs_f64())]
    Silent(Duration),
}

/// The coordinators that a process has found silent, each with the time. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Silences(Arc<Mutex<BTreeMap<String, Instant>>>);

impl Silences {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the indexes of the URLs in the order of their turns: `current` first, and the silent ones last.
    #[must_use]
    pub fn order(&self, urls: &[String], current: usize) -> Vec<usize> {
        let mut silent = self.lock();
        silent.retain(|_, since| since.elapsed() < AVOID);
        let mut order = Vec::from_iter(0..urls.len());
        order.sort_by_key(|it| (silent.contains_key(&urls[*it]), *it != current % urls.len()));
        order
    }

    /// Returns the watch for one request to `urls[index]`.
    #[must_use]
    pub fn watch(&self, urls: &Arc<[String]>, index: usize) -> Watch {
        Watch {
            choice: (urls.len() > 1).then(|| (self.clone(), Arc::clone(urls), index)),
            ..Watch::default()
        }
    }
}

/// Ends one request if its server is silent. The default never does.
#[derive(Debug, Clone, Default)]
pub struct Watch {
    /// `None`: there is no other server.
    choice: Option<(Silences, Arc<[String]>, usize)>,
    limit: Option<Duration>,
    round: u32,
}

impl Watch {
    /// Also ends the request after this time without progress.
    #[must_use]
    pub fn within(self, limit: Duration) -> Self {
        Self {
            limit: Some(limit),
            ..self
        }
    }

    /// Doubles the time of probes for each earlier round over all coordinators.
    #[must_use]
    pub fn in_round(self, round: u32) -> Self {
        Self { round, ..self }
    }

    /// Sends a request. The watch continues while the body of the response is read.
    ///
    /// # Errors
    /// The request has failed, or the server is silent.
    pub async fn send(self, request: RequestBuilder) -> Result<Response, Unanswered> {
        if self.choice.is_none() && self.limit.is_none() {
            return Ok(request.send().await?);
        }
        let (client, request) = request.build_split();
        let (mut request, progress) = (request?, Progress::new());
        let is_large = bodies::observe(&mut request, &progress);
        let silence = async { Box::pin(self.silence(&client, &progress, is_large)).await };
        let response = tokio::select! {
            biased;
            response = client.execute(request) => response?,
            silence = silence => return Err(silence),
        };
        Ok(bodies::watch(response, self, client))
    }

    /// Completes when the request must end.
    async fn silence(&self, client: &Client, progress: &Progress, is_large: bool) -> Unanswered {
        let stalled = async {
            match self.limit {
                Some(limit) => progress.pause_of(limit).await,
                None => pending().await,
            }
        };
        let silent = async {
            let Some((silences, urls, index)) = &self.choice else {
                return pending().await;
            };
            let patience = if is_large { LARGE_PATIENCE } else { 1 };
            let least = PROBE * patience * 2_u32.pow(self.round);
            loop {
                sleep(QUIET).await;
                let last = progress.last();
                if last.elapsed() < QUIET {
                    continue;
                }
                let found = timeout(least + PROBE_AGAIN, is_silent(client, urls, *index, least));
                if found.await == Ok(true) && progress.last() == last {
                    silences.lock().insert(urls[*index].clone(), Instant::now());
                    return;
                }
            }
        };
        tokio::select! {
            () = stalled => {}
            () = silent => {}
        }
        Unanswered::Silent(progress.last().elapsed())
    }
}

/// Returns whether a coordinator does not answer a probe within the `least` time, although another one does. Waits for
/// that other one.
async fn is_silent(client: &Client, urls: &[String], index: usize, least: Duration) -> bool {
    let probe = |url: &String| Box::pin(client.get(format!("{url}/livez")).send());
    let start = Instant::now();
    let another_answers = async {
        sleep(PROBE / 2).await;
        let others = urls.iter().enumerate().filter(|it| it.0 != index);
        let asked = Instant::now();
        if select_ok(others.map(|(_, url)| probe(url))).await.is_err() {
            return false;
        }
        // The way to this coordinator may be as slow.
        sleep_until((start + least).max(Instant::now() + 2 * asked.elapsed())).await;
        true
    };
    tokio::select! {
        biased;
        // After a restart, a machine refuses the probe, and leaves the old connection open.
        Ok(_) = probe(&urls[index]) => false,
        is_silent = another_answers => is_silent,
    }
}
