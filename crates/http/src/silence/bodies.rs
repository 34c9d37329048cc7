//! Observes the progress of the bodies of a request and its response.

use std::error::Error;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body::{Body as HttpBody, Frame, SizeHint};
use reqwest::{Body, Client, Request, Response, ResponseBuilderExt};
use tokio::time::{Instant, sleep_until};

use super::{LARGE, Unanswered, Watch};

/// When the connection has last taken bytes of a request. Clones share it.
#[derive(Clone)]
pub(super) struct Progress(Arc<Mutex<Instant>>);

impl Progress {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    pub(super) fn last(&self) -> Instant {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    /// Completes after this time without progress.
    pub(super) async fn pause_of(&self, time: Duration) {
        while self.last().elapsed() < time {
            sleep_until(self.last() + time).await;
        }
    }
}

fn is_large(body: &Body) -> bool {
    body.size_hint().upper().is_none_or(|it| it > LARGE)
}

/// Lets a large body report its progress. Returns whether the request has one.
pub(super) fn observe(request: &mut Request, progress: &Progress) -> bool {
    let Some(body) = request.body_mut().take_if(|it| is_large(it)) else {
        return false;
    };
    *request.body_mut() = Some(Body::wrap(Outgoing {
        body,
        rest: Bytes::new(),
        progress: progress.clone(),
    }));
    true
}

/// Passes a body on in small parts. The connection takes the next one when its buffer has room.
struct Outgoing {
    body: Body,
    rest: Bytes,
    progress: Progress,
}

impl HttpBody for Outgoing {
    type Data = Bytes;
    type Error = reqwest::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => self.rest = frame.into_data().unwrap_or_default(),
                end => return Poll::Ready(end),
            }
        }
        self.progress.note();
        let length = self.rest.len().min(LARGE as usize);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.len() as u64;
        let exact = self.body.size_hint().exact();
        exact.map_or_else(SizeHint::new, |it| SizeHint::with_exact(it + rest))
    }
}

/// Returns the same response. Reading its body fails if the server falls silent.
pub(super) fn watch(response: Response, watch: Watch, client: Client) -> Response {
    let with_url = http::Response::builder().url(response.url().clone());
    let mut response = http::Response::<Body>::from(response).map(|body| {
        Body::wrap(Incoming {
            is_large: is_large(&body),
            body,
            watch,
            client,
            silence: Mutex::default(),
        })
    });
    let url = with_url.extensions_ref().cloned().unwrap_or_default();
    response.extensions_mut().extend(url);
    response.into()
}

struct Incoming {
    body: Body,
    is_large: bool,
    watch: Watch,
    client: Client,
    /// Set while the reader waits for bytes. The lock only makes the body `Sync`.
    silence: Mutex<Option<BoxFuture<'static, Unanswered>>>,
}

impl HttpBody for Incoming {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = self.get_mut();
        let waiting = this.silence.get_mut();
        let waiting = waiting.unwrap_or_else(PoisonError::into_inner);
        if let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(context) {
            *waiting = None;
            return Poll::Ready(frame.map(|it| it.map_err(Into::into)));
        }
        let silence = waiting.get_or_insert_with(|| {
            let (watch, client, is_large) =
                (this.watch.clone(), this.client.clone(), this.is_large);
            Box::pin(async move { watch.silence(&client, &Progress::new(), is_large).await })
        });
        let error = ready!(silence.as_mut().poll(context));
        *waiting = None;
        Poll::Ready(Some(Err(error.into())))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
