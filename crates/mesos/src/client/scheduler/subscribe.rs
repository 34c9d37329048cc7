//! Finds the leading master and subscribes.

use std::sync::Arc;
use std::time::Duration;

use reqwest::{Response, StatusCode, Url, header};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::error::SubscribeError;
use super::session::{EventStream, Session};
use super::{Client, PATH, STREAM_ID, SchedulerClient};
use crate::client::connection::{chain, retry_after, text_of};
use crate::client::stream::Events;
use crate::encoding::Encoding;
use crate::scheduler::{Call, Envelope, Event, Subscribe};
use crate::types::{FrameworkId, FrameworkInfo};
use crate::zookeeper::Detection;

/// The number of followed redirects. Two masters could redirect to each other.
pub(super) const MAX_REDIRECTS: usize = 5;

/// The result of one attempt to subscribe.
enum Attempt {
    Subscribed(Box<(Session, EventStream)>),
    /// Retry for this reason, after the given delay at least.
    Retry(String, Option<Duration>),
}

impl Attempt {
    fn retry(why: impl Into<String>) -> Self {
        Self::Retry(why.into(), None)
    }
}

impl SchedulerClient {
    /// Subscribes as a new framework, or with the id of an earlier subscription.
    ///
    /// Retries with back-off while masters refuse connections, respond with 404 or 503, or do not
    /// lead. It also waits if earlier subscriptions ended quickly.
    pub async fn subscribe(
        &self,
        info: FrameworkInfo,
        framework_id: Option<FrameworkId>,
    ) -> Result<(Session, EventStream), SubscribeError> {
        self.subscribe_with(
            Subscribe {
                framework_info: info,
                ..Subscribe::default()
            },
            framework_id,
        )
        .await
    }

    /// The same with all fields of SUBSCRIBE.
    pub async fn subscribe_with(
        &self,
        mut subscribe: Subscribe,
        framework_id: Option<FrameworkId>,
    ) -> Result<(Session, EventStream), SubscribeError> {
        let client = &*self.0;
        subscribe.framework_info.id.clone_from(&framework_id);
        let envelope = Envelope {
            framework_id,
            body: Call::Subscribe(subscribe),
        };
        let body = client.options.encoding.encode(&envelope)?;
        let started = Instant::now();
        *client.last_error() = None;
        sleep(client.retry.first_delay(started)).await;
        let mut last = String::new();
        let mut detection = client.finder.detection();
        loop {
            // A leader that is reported from here on ends the next delay early.
            if let Some(detection) = &mut detection {
                detection.mark_unchanged();
            }
            let (mut whys, mut longest) = (Vec::new(), Duration::ZERO);
            match client.finder.candidates().await {
                Err(why) => whys.push(why),
                Ok(masters) => {
                    for master in masters {
                        match self.try_subscribe(&master, &body).await? {
                            Attempt::Subscribed(subscribed) => {
                                client.retry.subscribed(Instant::now());
                                *client.last_error() = None;
                                return Ok(*subscribed);
                            }
                            Attempt::Retry(why, wait) => {
                                whys.push(format!("{}: {why}", short(&master)));
                                longest = longest.max(wait.unwrap_or_default());
                            }
                        }
                    }
                }
            }
            let why = whys.join("; ");
            // Warn once per reason. It may stay the same for hours.
            if why == last {
                tracing::debug!(why, "not subscribed yet");
            } else {
                tracing::warn!(why, "not subscribed yet, trying again");
            }
            *client.last_error() = Some(why.clone());
            last = why;
            let delay = client
                .retry
                .next_delay()
                .max(longest.min(client.options.max_backoff));
            let waited = started.elapsed();
            let limit = client.options.give_up_after;
            if limit.is_some_and(|limit| waited + delay > limit) {
                return Err(SubscribeError::Unreachable {
                    masters: client.finder.masters().describe(),
                    waited,
                    last,
                });
            }
            if timeout(delay, elected(detection.as_mut())).await.is_ok() {
                client.retry.leader_changed();
            }
        }
    }

    async fn try_subscribe(&self, master: &Url, body: &[u8]) -> Result<Attempt, SubscribeError> {
        let client = &*self.0;
        let mut url = with_path(master.clone());
        for _ in 0..=MAX_REDIRECTS {
            let request = client.post(url.clone(), body.to_vec());
            let response = match timeout(client.options.call_timeout, request.send()).await {
                Err(_) => return Ok(Attempt::retry("no response in time")),
                Ok(Err(error)) => return Ok(Attempt::retry(chain(&error))),
                Ok(Ok(response)) => response,
            };
            match response.status() {
                StatusCode::OK => return self.first_event(url, response).await,
                StatusCode::TEMPORARY_REDIRECT => match redirect_target(&url, &response) {
                    Ok(target) => url = target,
                    Err(why) => return Ok(Attempt::retry(why)),
                },
                status => return client.refusal(&url, status, response).await,
            }
        }
        Ok(Attempt::retry("too many redirects"))
    }

    async fn first_event(&self, url: Url, response: Response) -> Result<Attempt, SubscribeError> {
        let stream_id = response.headers().get(STREAM_ID);
        let Some(stream_id) = stream_id.and_then(|id| id.to_str().ok()).map(str::to_owned) else {
            return Ok(Attempt::retry(format!("the response has no {STREAM_ID}")));
        };
        let options = &self.0.options;
        // The master's own word on the encoding counts, if there is one.
        let encoding = response.headers().get(header::CONTENT_TYPE);
        let encoding = encoding.and_then(|kind| Encoding::of_media_type(kind.to_str().ok()?));
        let encoding = encoding.unwrap_or(options.encoding);
        let mut events = Events::<Event>::new(
            response,
            Box::new(move |record| encoding.decode(record)),
            options.max_record_bytes,
            Some(options.call_timeout),
        );
        let subscribed = match events.next().await {
            Ok(Event::Subscribed(subscribed)) => subscribed,
            Ok(Event::Error(error)) => {
                return Err(SubscribeError::Refused {
                    master: url.to_string(),
                    message: error.message,
                });
            }
            Ok(other) => {
                let why = format!("the first event is {}", other.type_name());
                return Ok(Attempt::retry(why));
            }
            Err(error) => return Ok(Attempt::retry(error.to_string())),
        };
        let heartbeat = subscribed
            .heartbeat_interval_seconds
            .and_then(|s| Duration::try_from_secs_f64(s).ok());
        events.set_timeout(heartbeat.map(|interval| interval * options.missed_heartbeats.max(1)));
        tracing::info!(master = %url, framework = %subscribed.framework_id, "subscribed");
        let client = Arc::clone(&self.0);
        Ok(Attempt::Subscribed(Box::new(Session::open(
            client, url, stream_id, subscribed, events,
        ))))
    }
}

impl Client {
    /// Interprets a response other than success and redirect.
    async fn refusal(
        &self,
        url: &Url,
        status: StatusCode,
        response: Response,
    ) -> Result<Attempt, SubscribeError> {
        let wait = retry_after(&response);
        let message = text_of(response).await;
        let master = url.to_string();
        match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(SubscribeError::Unauthorized {
                master,
                status,
                message,
                authenticated: self.options.credential.is_some(),
            }),
            // A starting master refuses connections first, then responds with 404 and 503. Proxies
            // limit the rate of requests.
            StatusCode::NOT_FOUND | StatusCode::TOO_MANY_REQUESTS => {
                Ok(Attempt::Retry(format!("{status}: {message}"), wait))
            }
            status if status.is_server_error() => {
                Ok(Attempt::Retry(format!("{status}: {message}"), wait))
            }
            status => Err(SubscribeError::Rejected {
                master,
                status,
                message,
            }),
        }
    }
}

/// Waits until ZooKeeper reports a new leader. Without ZooKeeper it never returns.
async fn elected(detection: Option<&mut watch::Receiver<Detection>>) {
    if let Some(detection) = detection {
        while detection.changed().await.is_ok() {
            if matches!(*detection.borrow(), Detection::Leader(_)) {
                return;
            }
        }
    }
    std::future::pending().await
}

/// Adds the path of the scheduler API, unless the address has a path.
pub(super) fn with_path(mut url: Url) -> Url {
    if matches!(url.path(), "" | "/") {
        url.set_path(PATH);
    }
    url
}

fn short(master: &Url) -> &str {
    let end = master.as_str().find(PATH).unwrap_or(master.as_str().len());
    master.as_str()[..end].trim_end_matches('/')
}

/// Returns the target of a redirect. Masters send `//host:port/path`, a URL, or only the host.
pub(super) fn redirect_target(from: &Url, response: &Response) -> Result<Url, String> {
    let location = response.headers().get(header::LOCATION);
    let location = location.and_then(|location| location.to_str().ok());
    let target = location.and_then(|location| from.join(location).ok());
    let target = target.ok_or("the redirect has no valid target")?;
    if from.scheme() == "https" && target.scheme() != "https" {
        return Err(format!("will not follow a redirect from https to {target}"));
    }
    Ok(with_path(target))
}
