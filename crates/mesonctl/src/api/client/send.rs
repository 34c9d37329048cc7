//! Sends one request to the coordinators in turn, by the rule in [`patience`].

use std::collections::BTreeMap;
use std::time::Duration;

use meson_http::silence::{Unanswered, Watch};
use meson_protocol::api::{ErrorBody, ErrorDetail};
use reqwest::{Method, RequestBuilder, Response};
use tokio::time::{Instant, sleep, timeout_at};

use super::Client;
use crate::api::connection::{Target, reason};
use crate::api::patience::{self, Doubt, Kind, PAUSE, ROUNDS};
use crate::api::replies::{self, Reply};
use crate::failure::Failure;

/// The code of an error that comes from a proxy.
const NOT_MESON: &str = "not_meson";
pub(crate) const IN_DOUBT: &str =
    "the request may still take effect; check that before you repeat it";

impl Client {
    /// Sends the request. Repeats it after each `Retry-After` that ends within the time limit.
    pub(super) async fn send(
        &self,
        method: Method,
        path: &str,
        build: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<TimedResponse, Failed> {
        let (start, mut is_first) = (Instant::now(), true);
        let mut is_in_doubt = false;
        loop {
            let sent = Box::pin(self.send_to_any(&method, path, &build, &mut is_in_doubt)).await;
            let mut failed = match sent {
                Ok(response) => return Ok(response),
                Err(failed) => failed,
            };
            let left = self.timeout.saturating_sub(start.elapsed());
            let Some(pause) = failed.retry_after.filter(|it| *it <= left) else {
                if is_in_doubt && failed.is_temporary {
                    failed.failure = failed.failure.and(IN_DOUBT);
                }
                return Err(failed);
            };
            if std::mem::take(&mut is_first) {
                eprintln!(
                    "waiting up to {} s: {}",
                    self.timeout.as_secs(),
                    failed.failure
                );
            }
            sleep(patience::with_jitter(pause).min(left)).await;
        }
    }

    /// Sends the request to each coordinator in turn, for several rounds, until one answers. Sets `is_in_doubt` if a
    /// write has an unknown result.
    async fn send_to_any(
        &self,
        method: &Method,
        path: &str,
        build: &impl Fn(RequestBuilder) -> RequestBuilder,
        is_in_doubt: &mut bool,
    ) -> Result<TimedResponse, Failed> {
        let deadline = Instant::now() + self.timeout;
        let left = || deadline.saturating_duration_since(Instant::now());
        let kind = Kind::of(method, path);
        let (current, silences) = {
            let contact = self.contact();
            (contact.current, contact.silences.clone())
        };
        let mut replies: BTreeMap<usize, Reply> = BTreeMap::new();
        let mut retry_after: Option<Duration> = None;
        'rounds: for round in 0..ROUNDS {
            if round > 0 {
                sleep((PAUSE * round).min(left())).await;
            }
            for (turn, index) in silences.order(&self.urls, current).into_iter().enumerate() {
                if left().is_zero() {
                    break 'rounds;
                }
                let share = time_for_one(left(), self.urls.len() - 1 - turn);
                let turn_end = Instant::now() + share;
                let (url, watch) = (&self.urls[index], silences.watch(&self.urls, index));
                let request = build(self.http.request(method.clone(), format!("{url}{path}")));
                let watch = watch.in_round(round);
                let sent = self.send_to(url, request, kind, watch, [turn_end, deadline]);
                let miss = match sent.await {
                    Ok(response) => {
                        if let Some(members) = &self.target.members {
                            members.learn(&response);
                        }
                        self.note_answer(index);
                        return Ok(TimedResponse { response, deadline });
                    }
                    Err(SendError::Final(failed)) => {
                        self.note_answer(index);
                        return Err(failed);
                    }
                    Err(SendError::TryNext(miss)) => *miss,
                };
                self.note_miss(&miss.reply);
                let reply = match replies.remove(&index) {
                    Some(earlier) => earlier.or_later(miss.reply),
                    None => miss.reply,
                };
                replies.insert(index, reply);
                retry_after = retry_after.max(miss.retry_after);
                if let Some(doubt) = miss.doubt {
                    *is_in_doubt = !matches!(kind, Kind::Read | Kind::Upload);
                    if !kind.may_repeat(doubt) {
                        retry_after = None;
                        break 'rounds;
                    }
                }
            }
            if retry_after.is_some() || replies.values().all(Reply::is_not_meson) {
                break;
            }
        }
        let replies: Vec<(&str, Reply)> = replies
            .into_iter()
            .map(|(index, reply)| (self.urls[index].as_str(), reply))
            .collect();
        Err(Failed::temporary(replies::failure(&replies), retry_after))
    }

    fn note_answer(&self, index: usize) {
        let mut contact = self.contact();
        contact.current = index;
        contact.has_answered = true;
    }

    fn note_miss(&self, reply: &Reply) {
        let mut contact = self.contact();
        contact.missed_at = contact.has_answered.then(Instant::now);
        contact.has_answered |= matches!(reply, Reply::Unavailable(_, it) if it.code != NOT_MESON);
    }

    /// Sends the request to one coordinator, and waits for the end of its turn, or for the deadline if no other one may get the request.
    async fn send_to(
        &self,
        url: &str,
        request: RequestBuilder,
        kind: Kind,
        mut watch: Watch,
        [turn_end, deadline]: [Instant; 2],
    ) -> Result<Response, SendError> {
        let (start, may_leave) = (Instant::now(), kind.may_repeat(Doubt::Pending));
        let silent = |doubt| SendError::next(Reply::Silent(start.elapsed()), doubt);
        if !may_leave && self.urls.len() > 1 {
            let probe = std::mem::take(&mut watch).send(self.http.get(format!("{url}/livez")));
            if let Err(_) | Ok(Err(Unanswered::Silent(_))) = timeout_at(turn_end, probe).await {
                return Err(silent(None));
            }
        }
        let end = match may_leave && !self.is_slow_request {
            true => turn_end,
            false => deadline,
        };
        let sent = timeout_at(end, Box::pin(send_once(&self.target, request, watch))).await;
        sent.unwrap_or_else(|_| Err(silent(Some(Doubt::Pending))))
    }
}

/// A response whose body must arrive before the request's deadline.
pub(super) struct TimedResponse {
    pub(super) response: Response,
    pub(super) deadline: Instant,
}

/// The error of a request, after all coordinators.
pub(super) struct Failed {
    pub(super) failure: Failure,
    pub(super) is_temporary: bool,
    pub(super) retry_after: Option<Duration>,
}

impl Failed {
    pub(super) fn temporary(failure: Failure, retry_after: Option<Duration>) -> Self {
        Self {
            failure,
            is_temporary: true,
            retry_after,
        }
    }
}

impl From<Failed> for Failure {
    fn from(failed: Failed) -> Self {
        failed.failure
    }
}

/// The error of one coordinator.
pub(super) struct Miss {
    reply: Reply,
    /// `None`: the request was not sent, or was refused.
    doubt: Option<Doubt>,
    retry_after: Option<Duration>,
}

pub(super) enum SendError {
    /// Every coordinator would return this error.
    Final(Failed),
    /// Another coordinator may be able to answer.
    TryNext(Box<Miss>),
}

impl SendError {
    fn lasting(failure: Failure) -> Self {
        Self::Final(Failed {
            failure,
            is_temporary: false,
            retry_after: None,
        })
    }

    fn next(reply: Reply, doubt: Option<Doubt>) -> Self {
        Self::TryNext(Box::new(Miss {
            reply,
            doubt,
            retry_after: None,
        }))
    }
}

/// Returns the time limit for one coordinator while `others` are still to be tried. A coordinator that
/// hangs must not use up all the time.
fn time_for_one(left: Duration, others: usize) -> Duration {
    if others == 0 { left } else { left / 2 }
}

pub(super) async fn send_once(
    target: &Target,
    request: RequestBuilder,
    watch: Watch,
) -> Result<Response, SendError> {
    // The port can change its user while a command waits for a run.
    if let Some(error) = target.check_listener().map_err(SendError::lasting)? {
        return Err(SendError::next(Reply::NoResponse(error.to_string()), None));
    }
    let response = match watch.send(request).await {
        Ok(response) if response.status().is_success() => return Ok(response),
        Ok(response) => response,
        Err(Unanswered::Silent(time)) => {
            return Err(SendError::next(Reply::Silent(time), Some(Doubt::Pending)));
        }
        Err(Unanswered::Failed(error)) => {
            let doubt = match (error.is_connect(), error.is_timeout()) {
                (true, _) => None,
                (false, true) => Some(Doubt::Pending),
                (false, false) => Some(Doubt::Ended),
            };
            return Err(SendError::next(Reply::NoResponse(reason(&error)), doubt));
        }
    };
    let (status, retry_after) = (response.status(), patience::retry_after(response.headers()));
    let text = response.text().await.unwrap_or_default();
    // All errors of coordinators have this JSON form.
    let detail = match serde_json::from_str::<ErrorBody>(&text) {
        Ok(body) => body.error,
        Err(_) if matches!(status.as_u16(), 429 | 502..=504) => ErrorDetail {
            code: NOT_MESON.to_owned(),
            message: format!("a proxy or another server has answered {status}"),
            remedy: "check that a coordinator runs behind it, and check --url or MESON_URL"
                .to_owned(),
            problems: Vec::new(),
        },
        Err(_) => return Err(SendError::next(Reply::NotMeson(status.to_string()), None)),
    };
    Err(match status.as_u16() {
        code @ 502..=504 => SendError::TryNext(Box::new(Miss {
            reply: Reply::Unavailable(status, detail),
            doubt: (code != 503).then_some(Doubt::Ended),
            retry_after,
        })),
        429 | 507 => SendError::Final(Failed::temporary(
            Failure::from_response(status, detail),
            retry_after,
        )),
        _ => SendError::lasting(Failure::from_response(status, detail)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn coordinators_get_half_of_the_time_and_the_last_all_of_it() {
        let seconds = Duration::from_secs;
        assert_eq!(time_for_one(seconds(8), 2), seconds(4));
        assert_eq!(time_for_one(seconds(4), 1), seconds(2));
        assert_eq!(time_for_one(seconds(2), 0), seconds(2));
    }
}
