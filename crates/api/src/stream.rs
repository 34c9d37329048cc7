//! The event stream: one connection for everything that a client watches, as [server-sent events].
//!
//! A response is written only as fast as the client reads it, and nothing is queued for the client. A client
//! that does not read is disconnected like any other (see [`limits`](crate::limits)).
//!
//! [server-sent events]: https://html.spec.whatwg.org/multipage/server-sent-events.html

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix_web::http::{StatusCode, header};
use actix_web::web::{Data, Query};
use actix_web::{HttpRequest, HttpResponse};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use meson_engine::{EventBatch, StreamEvent, Watched};
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep_until};
use utoipa::IntoParams;

use crate::access::session::Session;
use crate::access::{Access, Caller, Sight};
use crate::error::{Refusal, Response};
use crate::options::ApiOptions;
use crate::runs::run_id;

/// Without events, a comment is sent after this time. It shows the client that the connection works.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// The open streams of this coordinator.
pub(crate) struct Streams {
    limit: usize,
    free: Arc<Semaphore>,
    closing: watch::Sender<bool>,
}

impl Streams {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            limit,
            free: Arc::new(Semaphore::new(limit.min(Semaphore::MAX_PERMITS))),
            closing: watch::Sender::new(false),
        }
    }

    /// Ends all streams.
    pub(crate) fn close(&self) {
        self.closing.send_replace(true);
    }

    fn open(&self) -> Result<OwnedSemaphorePermit, Refusal> {
        Arc::clone(&self.free).try_acquire_owned().map_err(|_| {
            Refusal::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "too_many_streams",
                format!(
                    "this coordinator has {} event streams, its limit",
                    self.limit
                ),
                "use another coordinator, or increase `streams` in [http]",
            )
        })
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct StreamQuery {
    /// Ids, separated by commas.
    #[serde(default)]
    runs: String,
    /// Names, separated by commas.
    #[serde(default)]
    workflows: String,
    #[serde(default)]
    all: bool,
    /// The id of the last event. The header `Last-Event-ID` comes first, because browsers send it when they
    /// connect again.
    after: Option<String>,
}

fn list<T: Ord>(
    text: &str,
    parse: impl Fn(&str) -> Result<T, Refusal>,
) -> Result<BTreeSet<T>, Refusal> {
    let names = text.split(',').map(str::trim);
    names.filter(|name| !name.is_empty()).map(parse).collect()
}

pub(crate) async fn open(
    state: Data<ApiOptions>,
    access: Data<Access>,
    streams: Data<Streams>,
    request: HttpRequest,
    caller: Caller,
    sight: Sight,
    query: Query<StreamQuery>,
) -> Response {
    let mut watched = Watched {
        runs: list(&query.runs, run_id)?,
        workflows: list(&query.workflows, |name| Ok(name.to_owned()))?,
        all: query.all,
    };
    let last = request.headers().get("last-event-id");
    let last = last.and_then(|last| last.to_str().ok());
    let after = last.or(query.after.as_deref());
    let slot = streams.open()?;
    // The engine refuses more runs.
    if watched.runs.len() <= Watched::MAX_RUNS {
        for run in watched.runs.clone() {
            match sight.check_run(&run).await {
                // The run was deleted since the last event. A hidden owner could create another one with its id.
                Err(refusal) if after.is_some() && refusal.code() == "run_not_found" => {
                    watched.runs.remove(&run);
                }
                checked => checked?,
            }
        }
    }
    let events = sight.engine.watch(watched, after).await?;
    let session = Session::new(state, access, &request, &caller, &sight);
    let body = Body {
        events,
        position: String::new(),
        next_check: next_check(Some(&session)),
        session: Some(session),
        closing: streams.closing.subscribe(),
        _slot: slot,
    };
    Ok(HttpResponse::Ok()
        .content_type("text/event-stream")
        .insert_header((header::CACHE_CONTROL, "no-store"))
        // nginx would otherwise collect the events.
        .insert_header(("X-Accel-Buffering", "no"))
        .streaming(stream::unfold(body, Body::next)))
}

/// The body of a response.
struct Body {
    events: BoxStream<'static, EventBatch>,
    /// The position after the last batch.
    position: String,
    /// When the token is checked, and a heartbeat is sent.
    next_check: Instant,
    /// `None` only in tests.
    session: Option<Session>,
    closing: watch::Receiver<bool>,
    _slot: OwnedSemaphorePermit,
}

impl Body {
    /// Returns the next part. `None`: the token has expired, other owners are private, or the coordinator stops.
    async fn next(mut self) -> Option<(Result<Bytes, !>, Self)> {
        loop {
            let batch = tokio::select! {
                biased;
                _ = self.closing.wait_for(|closing| *closing) => return None,
                () = sleep_until(self.next_check) => None,
                batch = self.events.next() => Some(batch?),
            };
            let Some(batch) = batch else {
                if let Some(session) = &self.session
                    && !session.is_valid().await
                {
                    return None;
                }
                self.next_check = next_check(self.session.as_ref());
                // The id also updates the position of the client. Without data, this is no event.
                let text = format!(":\nid: {}\n\n", self.position);
                return Some((Ok(text.into()), self));
            };
            // The first batch tells the client where the stream begins.
            let is_first = self.position.is_empty();
            self.position = batch.position;
            if is_first || !batch.events.is_empty() {
                // The client connects again, and gets the events that it may see now.
                if let Some(session) = &self.session
                    && !session.has_same_sight().await
                {
                    return None;
                }
                let text = text(&batch.events, &self.position);
                return Some((Ok(text.into()), self));
            }
        }
    }
}

fn next_check(session: Option<&Session>) -> Instant {
    let left = session.and_then(Session::time_left);
    Instant::now() + left.map_or(HEARTBEAT, |left| left.min(HEARTBEAT))
}

/// Writes events. Only the last one has the new position as its id. So if the connection breaks in between,
/// the client gets all of them again.
fn text(events: &[StreamEvent], position: &str) -> String {
    let mut text = String::new();
    for (number, event) in (1..).zip(events) {
        let (name, data) = match event {
            StreamEvent::Run(run) => ("run", json(run)),
            StreamEvent::Step(step) => ("step", json(step)),
            StreamEvent::Workflow(workflow) => ("workflow", json(workflow)),
            StreamEvent::WorkflowDeleted(name) => {
                let name = serde_json::json!({ "name": name });
                ("workflow_deleted", name.to_string())
            }
            StreamEvent::Reset => ("reset", "{}".to_owned()),
        };
        text.push_str(&format!("event: {name}\ndata: {data}\n"));
        if number < events.len() {
            text.push('\n');
        }
    }
    text.push_str(&format!("id: {position}\n\n"));
    text
}

/// Returns the value as JSON, which has no line breaks.
fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn quiet_stream_sends_heartbeats_until_it_is_closed() {
        let streams = Streams::new(1);
        let slot = streams.open().unwrap();
        let error = streams.open().unwrap_err();
        assert_eq!(error.code(), "too_many_streams");
        let first = EventBatch {
            events: Vec::new(),
            position: "7".to_owned(),
        };
        let body = Body {
            events: stream::iter([first]).chain(stream::pending()).boxed(),
            position: String::new(),
            next_check: next_check(None),
            session: None,
            closing: streams.closing.subscribe(),
            _slot: slot,
        };
        let mut parts = Box::pin(stream::unfold(body, Body::next));
        assert_eq!(parts.next().await, Some(Ok(Bytes::from("id: 7\n\n"))));
        let begin = Instant::now();
        for n in 1..=2 {
            assert_eq!(parts.next().await, Some(Ok(Bytes::from(":\nid: 7\n\n"))));
            assert_eq!(begin.elapsed(), HEARTBEAT * n);
        }
        streams.close();
        assert_eq!(parts.next().await, None);
        assert!(streams.open().is_ok(), "an ended stream counts");
    }

    #[test]
    fn only_the_last_event_of_a_batch_has_an_id() {
        let deleted = |name: &str| StreamEvent::WorkflowDeleted(name.to_owned());
        assert_eq!(
            text(&[deleted("a"), StreamEvent::Reset], "7"),
            "event: workflow_deleted\ndata: {\"name\":\"a\"}\n\nevent: reset\ndata: {}\nid: 7\n\n"
        );
    }
}
