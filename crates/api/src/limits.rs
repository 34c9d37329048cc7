//! Limits for request and response bodies, so that slow clients and large bodies do not affect other requests.
//!
//! A body must arrive within [`BODY_TIMEOUT`] and without pauses longer than [`PAUSE_TIMEOUT`]. All request
//! bodies together use at most [`MEMORY`] bytes. Each takes its part as its bytes arrive, so an idle client
//! uses none. Responses with bundles have the same amount. The operating system closes the connection of a
//! client that does not read its response. So an event stream can last forever, but only while it is read.

use std::future::Future;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use actix_web::body::{MessageBody, SizedStream};
use actix_web::dev::{Payload, ServiceRequest, ServiceResponse};
use actix_web::error::PayloadError;
use actix_web::http::StatusCode;
use actix_web::http::header::CONTENT_LENGTH;
use actix_web::middleware::Next;
use actix_web::{HttpMessage, HttpResponse};
use bytes::Bytes;
use futures::{StreamExt, stream};
use meson_engine::EngineError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

use crate::error::{Refusal, Response};

/// Maximum size of a JSON request body.
pub(crate) const MAX_JSON_BYTES: usize = 4 << 20;
/// Maximum size of a bundle, the packed files of a workflow.
pub(crate) const MAX_BUNDLE_BYTES: usize = 16 << 20;
/// Maximum size of a part of a log in one request.
pub(crate) const MAX_LOG_BYTES: usize = 1 << 20;

/// Maximum length of the path and the query of a URL, in bytes. An expression of maximum length fits in, with
/// all characters encoded.
pub(crate) const MAX_URL_BYTES: usize = 16 << 10;

/// Maximum pause between two parts of a body.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for a whole body.
const BODY_TIMEOUT: Duration = Duration::from_secs(120);
/// Memory for all request bodies, and again for all responses, in bytes. The process may use up to four times
/// as much, because buffers grow in steps.
const MEMORY: usize = 64 << 20;

/// A response is copied to the connection in chunks of this size.
const CHUNK: usize = 64 << 10;
/// The connection is closed if the client does not read its response for this time.
pub(crate) const UNREAD_TIMEOUT: Duration = Duration::from_secs(30);

/// Refuses requests with a long URL.
pub(crate) async fn check_url(
    request: ServiceRequest,
    next: Next<impl MessageBody>,
) -> Result<ServiceResponse<impl MessageBody>, actix_web::Error> {
    let url = request.uri().path_and_query();
    let bytes = url.map_or(0, |url| url.as_str().len());
    if bytes <= MAX_URL_BYTES {
        return next.call(request).await;
    }
    let refusal = Refusal::new(
        StatusCode::URI_TOO_LONG,
        "url_too_long",
        format!("the URL has {bytes} bytes, but at most {MAX_URL_BYTES} are possible"),
        "use shorter values",
    );
    Err(refusal.into())
}

/// Free memory for bodies, in bytes.
pub(crate) struct Bodies {
    requests: Arc<Semaphore>,
    responses: Arc<Semaphore>,
}

impl Default for Bodies {
    fn default() -> Self {
        let memory = || Arc::new(Semaphore::new(MEMORY));
        Self {
            requests: memory(),
            responses: memory(),
        }
    }
}

/// The memory that one body uses. It is released when this is dropped.
#[derive(Clone, Default)]
pub(crate) struct BodyMemory(Arc<Mutex<Option<OwnedSemaphorePermit>>>);

impl BodyMemory {
    fn add(&self, more: OwnedSemaphorePermit) {
        let mut held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match &mut *held {
            Some(held) => held.merge(more),
            None => *held = Some(more),
        }
    }
}

impl Bodies {
    /// Applies the limits to the request's body. The result must live until the request is answered.
    pub(crate) fn limit(&self, request: &mut ServiceRequest) -> Result<BodyMemory, Refusal> {
        let length = request.headers().get(CONTENT_LENGTH);
        let length = length.and_then(|length| length.to_str().ok()?.parse::<usize>().ok());
        if length.is_some_and(|length| length > MAX_BUNDLE_BYTES) {
            return Err(too_large("the request body", MAX_BUNDLE_BYTES));
        }
        let held = BodyMemory::default();
        if let Payload::None = request.parts().1 {
            return Ok(held);
        }
        let body = Body {
            payload: request.take_payload(),
            until: Instant::now() + BODY_TIMEOUT,
            memory: Arc::clone(&self.requests),
            held: held.clone(),
        };
        let limited = stream::unfold(Some(body), |body| async move {
            let mut body = body?;
            let chunk = body.next().await?;
            let more = chunk.is_ok().then_some(body);
            Some((chunk, more))
        });
        request.set_payload(Payload::Stream {
            payload: limited.boxed_local(),
        });
        Ok(held)
    }

    /// Loads and sends a bundle, as soon as there is memory for a bundle of maximum size.
    pub(crate) async fn respond(
        &self,
        load: impl Future<Output = Result<Bytes, EngineError>>,
    ) -> Response {
        let most = u32::try_from(MAX_BUNDLE_BYTES).unwrap_or(u32::MAX);
        let memory = Arc::clone(&self.responses).acquire_many_owned(most);
        let Ok(Ok(mut memory)) = timeout(PAUSE_TIMEOUT, memory).await else {
            return Err(busy());
        };
        let bytes = load.await?;
        let size = bytes.len();
        let held = memory.split(size);
        drop(memory);
        let chunks = (0..size).step_by(CHUNK).map(move |from| {
            let _held = &held;
            Ok::<_, !>(bytes.slice(from..size.min(from + CHUNK)))
        });
        Ok(HttpResponse::Ok()
            .content_type("application/octet-stream")
            .body(SizedStream::new(size as u64, stream::iter(chunks))))
    }
}

struct Body {
    payload: Payload,
    until: Instant,
    memory: Arc<Semaphore>,
    held: BodyMemory,
}

impl Body {
    async fn next(&mut self) -> Option<Result<Bytes, PayloadError>> {
        let until = self.until.min(Instant::now() + PAUSE_TIMEOUT);
        let Ok(chunk) = timeout_at(until, self.payload.next()).await else {
            return Some(Err(failed(io::ErrorKind::TimedOut)));
        };
        let chunk = match chunk? {
            Ok(chunk) => chunk,
            Err(error) => return Some(Err(error)),
        };
        let bytes = u32::try_from(chunk.len()).unwrap_or(u32::MAX);
        let memory = Arc::clone(&self.memory).acquire_many_owned(bytes);
        match timeout_at(until, memory).await {
            Ok(Ok(more)) => {
                self.held.add(more);
                Some(Ok(chunk))
            }
            _ => Some(Err(failed(io::ErrorKind::ResourceBusy))),
        }
    }
}

fn failed(kind: io::ErrorKind) -> PayloadError {
    PayloadError::Io(kind.into())
}

fn busy() -> Refusal {
    Refusal::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "busy",
        "too many large requests at a time",
        "try again in a moment, or ask another coordinator",
    )
}

pub(crate) fn too_large(what: &str, limit: usize) -> Refusal {
    Refusal::new(
        StatusCode::PAYLOAD_TOO_LARGE,
        "too_large",
        format!("{what} is larger than {limit} bytes"),
        "pass large files as artifacts",
    )
}

/// Converts an error while reading a body.
pub(crate) fn refusal(error: &PayloadError) -> Refusal {
    match error {
        PayloadError::Io(error) if error.kind() == io::ErrorKind::TimedOut => Refusal::new(
            StatusCode::REQUEST_TIMEOUT,
            "too_slow",
            format!(
                "the request body did not arrive within {} s, or paused for {} s",
                BODY_TIMEOUT.as_secs(),
                PAUSE_TIMEOUT.as_secs()
            ),
            "try again over a faster connection",
        ),
        PayloadError::Io(error) if error.kind() == io::ErrorKind::ResourceBusy => busy(),
        _ => Refusal::bad_request(
            format!("the request body ended early: {error}"),
            "send it again",
        ),
    }
}

#[cfg(test)]
mod tests {
    use actix_web::ResponseError;
    use actix_web::test::TestRequest;

    use super::*;

    /// Returns a request whose body has these chunks and then hangs.
    fn request(chunks: Vec<Bytes>) -> ServiceRequest {
        let mut request = TestRequest::post().to_srv_request();
        let chunks = stream::iter(chunks.into_iter().map(Ok));
        let payload = chunks.chain(stream::pending()).boxed_local();
        request.set_payload(Payload::Stream { payload });
        request
    }

    #[tokio::test(start_paused = true)]
    async fn paused_body_is_refused() {
        let bodies = Bodies::default();
        let mut request = request(vec![Bytes::from_static(b"abc")]);
        let _held = bodies.limit(&mut request).unwrap();
        let mut payload = request.take_payload();
        assert_eq!(payload.next().await.unwrap().unwrap(), "abc");
        let error = payload.next().await.unwrap().unwrap_err();
        assert_eq!(refusal(&error).status_code(), StatusCode::REQUEST_TIMEOUT);
        assert!(payload.next().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn unread_responses_use_limited_memory() {
        let bodies = Bodies::default();
        let bundle = Bytes::from(vec![0; MAX_BUNDLE_BYTES]);
        let respond = || bodies.respond(async { Ok(bundle.clone()) });
        let mut unread = Vec::new();
        for _ in 0..MEMORY / MAX_BUNDLE_BYTES {
            unread.push(respond().await.unwrap());
        }
        let refused = respond().await.unwrap_err();
        assert_eq!(refused.status_code(), StatusCode::SERVICE_UNAVAILABLE);
        unread.pop();
        let bytes = actix_web::body::to_bytes(respond().await.unwrap().into_body());
        assert_eq!(bytes.await.unwrap().len(), MAX_BUNDLE_BYTES);
    }

    #[tokio::test(start_paused = true)]
    async fn request_bodies_share_limited_memory() {
        let bodies = Bodies::default();
        let large = Bytes::from(vec![0; MEMORY / 2 + 1]);
        let mut first = request(vec![large.clone()]);
        let held = bodies.limit(&mut first).unwrap();
        assert!(first.take_payload().next().await.unwrap().is_ok());

        let mut second = request(vec![large.clone()]);
        let _held = bodies.limit(&mut second).unwrap();
        let error = second.take_payload().next().await.unwrap().unwrap_err();
        assert_eq!(
            refusal(&error).status_code(),
            StatusCode::SERVICE_UNAVAILABLE
        );

        drop(held);
        let mut third = request(vec![large]);
        let _held = bodies.limit(&mut third).unwrap();
        assert!(third.take_payload().next().await.unwrap().is_ok());
    }
}
