//! A subscription: sends calls and returns events.

use std::sync::Arc;

use futures::Stream;
use meson_backoff::Backoff;
use reqwest::{Response, StatusCode, Url};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::error::CallError;
use super::{Client, STREAM_ID};
use crate::client::connection::{chain, retry_after, text_of};
use crate::client::masters::leader_changed;
use crate::client::stream::{Events, StreamError};
use crate::scheduler::{Call, Envelope, Event, Subscribed};
use crate::types::FrameworkId;
use crate::zookeeper::Detection;

/// Sends the calls of a subscription. Cheap to clone. Unusable after the event stream has ended.
///
/// To keep the order of calls, await each of them: they may use different connections. An event
/// that a call causes can arrive before the call returns.
#[derive(Clone, Debug)]
pub struct Session(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    client: Arc<Client>,
    url: Url,
    stream_id: String,
    subscribed: Subscribed,
}

impl Session {
    pub(super) fn open(
        client: Arc<Client>,
        url: Url,
        stream_id: String,
        subscribed: Subscribed,
        events: Events<Event>,
    ) -> (Self, EventStream) {
        let master = subscribed.master_info.as_ref();
        let stream = EventStream {
            events: Some(events),
            master: master.map(|info| info.id.clone()),
            detection: client.finder.detection(),
            client: Arc::clone(&client),
        };
        let session = Self(Arc::new(Inner {
            client,
            url,
            stream_id,
            subscribed,
        }));
        (session, stream)
    }

    /// Returns the id to use for later subscriptions.
    pub fn framework_id(&self) -> &FrameworkId {
        &self.0.subscribed.framework_id
    }

    /// Returns the URL of the master.
    pub fn master(&self) -> &str {
        self.0.url.as_str()
    }

    /// Sends a call. `Ok` means that the master has received it. It may still have no effect, for
    /// example ACCEPT of an expired offer.
    ///
    /// The call is repeated only after a 429 response, because then the master has not processed
    /// it.
    pub async fn call(&self, call: Call) -> Result<(), CallError> {
        let inner = &*self.0;
        let options = &inner.client.options;
        let name = call.type_name().to_owned();
        let envelope = Envelope {
            framework_id: Some(self.framework_id().clone()),
            body: call,
        };
        let body = match options.encoding.encode(&envelope) {
            Ok(body) => body,
            Err(source) => return Err(CallError::Encode { call: name, source }),
        };
        let started = Instant::now();
        let mut backoff =
            Backoff::with_jitter(options.first_backoff, options.max_backoff, options.seed);
        loop {
            let request = inner.client.post(inner.url.clone(), body.clone());
            let request = request
                .header(STREAM_ID, &inner.stream_id)
                .timeout(options.call_timeout);
            let response = match request.send().await {
                Ok(response) => response,
                Err(error) if error.is_connect() => {
                    return Err(CallError::Unavailable {
                        call: name,
                        message: chain(&error),
                    });
                }
                Err(source) => return Err(CallError::NoAnswer { call: name, source }),
            };
            match response.status() {
                status if status.is_success() => return Ok(()),
                StatusCode::TOO_MANY_REQUESTS => {
                    let delay = backoff.next_delay();
                    let delay = retry_after(&response).map_or(delay, |asked| asked.max(delay));
                    let waited = started.elapsed();
                    if waited + delay > options.call_timeout {
                        return Err(CallError::RateLimited {
                            call: name,
                            waited,
                            message: text_of(response).await,
                        });
                    }
                    sleep(delay).await;
                }
                status => return Err(self.refusal(name, status, response).await),
            }
        }
    }

    /// Interprets a response other than success.
    async fn refusal(&self, call: String, status: StatusCode, response: Response) -> CallError {
        let framework_id = self.framework_id().clone();
        let message = text_of(response).await;
        match status {
            StatusCode::BAD_REQUEST if message.contains("didn't match the stream ID") => {
                CallError::Fenced {
                    call,
                    framework_id,
                    message,
                }
            }
            StatusCode::FORBIDDEN if message.contains("not subscribed") => {
                CallError::NotSubscribed {
                    call,
                    framework_id,
                    message,
                }
            }
            StatusCode::BAD_REQUEST if message.contains("Framework cannot be found") => {
                CallError::NotSubscribed {
                    call,
                    framework_id,
                    message,
                }
            }
            StatusCode::TEMPORARY_REDIRECT
            | StatusCode::NOT_FOUND
            | StatusCode::SERVICE_UNAVAILABLE => CallError::Unavailable {
                call,
                message: format!("{status}: {message}"),
            },
            _ => CallError::Rejected {
                call,
                status,
                message,
            },
        }
    }
}

/// The events of a subscription after SUBSCRIBED. The stream ends with one error, then `None`.
#[derive(Debug)]
pub struct EventStream {
    events: Option<Events<Event>>,
    /// The master's id, if it is known.
    master: Option<String>,
    /// The leader as ZooKeeper reports it.
    detection: Option<watch::Receiver<Detection>>,
    client: Arc<Client>,
}

impl EventStream {
    /// Returns the next event, or the reason why the stream ended. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<Event, StreamError>> {
        let events = self.events.as_mut()?;
        let master = self.master.as_deref().unwrap_or_default();
        let detection = self.detection.as_mut().filter(|_| !master.is_empty());
        let next = tokio::select! {
            // Return received events first.
            biased;
            next = events.next() => next.and_then(|event| check(&self.client, event)),
            // A master that is frozen or partitioned cannot report this itself.
            () = leader_changed(detection, master) => {
                Err(StreamError::NotLeading(master.to_owned()))
            }
        };
        if next.is_err() {
            self.events = None;
        }
        Some(next)
    }

    /// Converts into a [`Stream`].
    pub fn into_stream(self) -> impl Stream<Item = Result<Event, StreamError>> + Send {
        futures::stream::unfold(self, |mut events| async {
            events.next().await.map(|next| (next, events))
        })
    }
}

/// Converts an ERROR event into the end of the stream.
fn check(client: &Client, event: Event) -> Result<Event, StreamError> {
    let Event::Error(error) = event else {
        return Ok(event);
    };
    let message = error.message;
    if message.contains("failed over") {
        return Err(StreamError::FailedOver(message));
    }
    if message.contains("capacity") && message.contains("exceeded") {
        client.retry.rate_limited(Instant::now());
        return Err(StreamError::RateLimited(message));
    }
    Err(StreamError::Ended(message))
}
