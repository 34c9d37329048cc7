//! Inputs and outputs of attempts. Executors have no credentials for the store, so they ask a coordinator,
//! with the token of their attempt.
//!
//! S3 supports signed URLs: the executor gets one and transfers the data directly. With other stores, the
//! data is streamed through the coordinator.

use std::ops::Range;
use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::http::header::{LOCATION, RANGE};
use actix_web::web::{Data, Path, Payload, Query};
use actix_web::{HttpRequest, HttpResponse};
use futures::{Stream, StreamExt};
use meson_artifacts::{BlobStore, Digest, Error, Located, ParseDigestError};
use meson_core::ids::{IdError, TaskId};
use meson_core::owner::Owner;
use meson_engine::metrics::Metrics;
use meson_protocol::task::UploadPlace;
use prometheus_client::metrics::counter::Counter;
use serde::Deserialize;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use utoipa::IntoParams;

use crate::access::{Caller, Sight};
use crate::error::Refusal;
use crate::options::ApiOptions;

/// Maximum number of simultaneous uploads. Each needs up to 10 MiB of memory.
const MAX_UPLOADS: usize = 16;
/// Maximum pause between two parts of an upload.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Limits simultaneous uploads.
pub(crate) struct Uploads(Semaphore);

impl Default for Uploads {
    fn default() -> Self {
        Self(Semaphore::new(MAX_UPLOADS))
    }
}

/// Counts transfers of executors that pass this coordinator, although the store accepts signed requests.
pub(crate) struct Detours(Counter);

impl Detours {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        let counter = Counter::default();
        let help = "Transfers of artifacts that passed this coordinator instead of going directly to or from S3";
        metrics.register(|registry| registry.register("store_detours", help, counter.clone()));
        Self(counter)
    }

    fn count(&self, store: &BlobStore) {
        self.0.inc_by(store.signs_requests().into());
    }
}

impl Uploads {
    async fn acquire(&self) -> Result<SemaphorePermit<'_>, Refusal> {
        match timeout(PAUSE_TIMEOUT, self.0.acquire()).await {
            Ok(Ok(permit)) => Ok(permit),
            _ => Err(Refusal::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "busy",
                format!("this coordinator is already storing {MAX_UPLOADS} artifacts"),
                "try again, or use another coordinator",
            )),
        }
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct InputQuery {
    /// Proves that the artifact is an input of the attempt.
    grant: String,
    /// Whether a redirect to the store is possible.
    #[serde(default = "yes")]
    direct: bool,
}

fn yes() -> bool {
    true
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct OutputQuery {
    /// The size of the output.
    bytes: u64,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ArgumentQuery {
    /// The size of the file.
    bytes: u64,
    /// The owner of the run. Default: the first owner of the token.
    #[param(value_type = Option<String>)]
    owner: Option<Owner>,
}

pub(crate) fn digest(text: &str) -> Result<Digest, Refusal> {
    text.parse()
        .map_err(|error: ParseDigestError| Refusal::bad_request(error.to_string(), ""))
}

/// Returns the owner of the attempt's run. It is only unknown while no owner is private.
fn owner_of(caller: Caller) -> Owner {
    match caller {
        Caller::Task(Some(attempt)) => attempt.owner,
        Caller::Task(None) | Caller::Token(_) | Caller::Anyone => Owner::default(),
    }
}

/// Returns the area of the store for the outputs of an attempt.
async fn area(state: &ApiOptions, caller: Caller, sight: &Sight) -> Result<BlobStore, Refusal> {
    let area = sight.engine.area_of(&owner_of(caller)).await?;
    Ok(state.blobs.in_area(&area))
}

/// Returns a part of an input, or redirects to a signed URL for it.
pub(crate) async fn input(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    detours: Data<Detours>,
    request: HttpRequest,
    path: Path<(String, String)>,
    query: Query<InputQuery>,
) -> Result<HttpResponse, Refusal> {
    let task: TaskId = path
        .0
        .parse()
        .map_err(|error: IdError| Refusal::bad_request(error.to_string(), ""))?;
    let digest = digest(&path.1)?;
    if !state
        .engine
        .verify_input(&task, &digest.to_string(), &query.grant)
    {
        return Err(Refusal::new(
            StatusCode::FORBIDDEN,
            "not_an_input",
            format!("{digest} is not an input of {task}"),
            "add it to the inputs of the step",
        ));
    }
    // The grant only shows that the run names the digest, for example in a parameter.
    let found = sight
        .locate(&state.blobs, &digest, &owner_of(caller))
        .await?;
    let Some(Located { store, bytes: size }) = found else {
        return Err(Refusal::new(
            StatusCode::GONE,
            "no_such_artifact",
            format!("the store does not contain {digest}"),
            "run the step that created it again; a private owner must share its files with the owner of this run",
        ));
    };
    let failed = |error: Error| Refusal::store("read an artifact", &error);
    if query.direct
        && let Some(signed) = store.signed_get(&digest).await.map_err(failed)?
    {
        return Ok(HttpResponse::TemporaryRedirect()
            .insert_header((LOCATION, signed.url))
            .finish());
    }
    detours.count(&store);
    let range = request.headers().get(RANGE).and_then(|it| it.to_str().ok());
    let range = range.map_or(Some(0..size), |text| parse_range(text, size));
    let Some(range) = range else {
        return Err(Refusal::new(
            StatusCode::RANGE_NOT_SATISFIABLE,
            "bad_range",
            format!("{digest} has {size} bytes"),
            "send a range within this size, like bytes=FIRST-LAST",
        ));
    };
    Ok(HttpResponse::PartialContent()
        .content_type("application/octet-stream")
        .insert_header((
            "Content-Range",
            format!(
                "bytes {}-{}/{size}",
                range.start,
                range.end.saturating_sub(1)
            ),
        ))
        .no_chunking(range.end - range.start)
        .streaming(store.stream(&digest, range)))
}

/// Parses `bytes=FIRST-LAST`, the only form that executors use. Returns `None` for other text.
fn parse_range(text: &str, size: u64) -> Option<Range<u64>> {
    let (first, last) = text.strip_prefix("bytes=")?.split_once('-')?;
    let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
    (first <= last && last < size).then(|| first..last + 1)
}

/// Returns a signed URL for an upload, or no URL if the executor must use [`output`].
pub(crate) async fn upload_target(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    path: Path<(String, String)>,
    query: Query<OutputQuery>,
) -> Result<HttpResponse, Refusal> {
    let digest = digest(&path.1)?;
    let signed = area(&state, caller, &sight)
        .await?
        .signed_put(&digest, query.bytes)
        .await
        .map_err(|error| Refusal::store("store an artifact", &error))?;
    let place = signed.map_or_else(UploadPlace::default, |signed| UploadPlace {
        url: Some(signed.url.into()),
        headers: signed.headers.into_iter().collect(),
    });
    Ok(HttpResponse::Ok().json(place))
}

/// Stores an output after checking its digest.
pub(crate) async fn output(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    (uploads, detours): (Data<Uploads>, Data<Detours>),
    path: Path<(String, String)>,
    query: Query<OutputQuery>,
    body: Payload,
) -> Result<HttpResponse, Refusal> {
    let digest = digest(&path.1)?;
    let store = area(&state, caller, &sight).await?;
    let stored = receive(&store, &uploads, &digest, query.bytes, body).await;
    stored.inspect(|_| detours.count(&store))
}

/// Stores a file that a run will get as a parameter. The retention deletes it if no run uses it.
pub(crate) async fn argument(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    uploads: Data<Uploads>,
    path: Path<String>,
    query: Query<ArgumentQuery>,
    body: Payload,
) -> Result<HttpResponse, Refusal> {
    let digest = digest(&path)?;
    let owner = match (&query.owner, &caller) {
        (Some(owner), _) => caller.check_owner(owner).map(|()| owner.clone())?,
        (None, Caller::Token(token)) => token.owners.first().cloned().unwrap_or_default(),
        (None, Caller::Anyone | Caller::Task(_)) => Owner::default(),
    };
    let store = state.blobs.in_area(&sight.engine.area_of(&owner).await?);
    receive(&store, &uploads, &digest, query.bytes, body).await
}

async fn receive(
    store: &BlobStore,
    uploads: &Uploads,
    digest: &Digest,
    bytes: u64,
    body: Payload,
) -> Result<HttpResponse, Refusal> {
    let _permit = uploads.acquire().await?;
    match store.receive(digest, bytes, Box::pin(chunks(body))).await {
        Ok(()) => Ok(HttpResponse::NoContent().finish()),
        Err(error @ (Error::Mismatch { .. } | Error::TooLarge { .. })) => Err(Refusal::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "other_content",
            format!("cannot store an artifact: {error}"),
            "send the content that has this digest",
        )),
        Err(error) => Err(Refusal::store("store an artifact", &error)),
    }
}

fn chunks(body: Payload) -> impl Stream<Item = Result<bytes::Bytes, Error>> {
    let interrupted = |why: String| Error::Store {
        action: "receive",
        object: "an artifact".to_owned(),
        store: "its sender".to_owned(),
        source: why.into(),
    };
    futures::stream::unfold(Some(body), move |body| async move {
        let mut body = body?;
        match timeout(PAUSE_TIMEOUT, body.next()).await {
            Ok(None) => None,
            Ok(Some(Ok(chunk))) => Some((Ok(chunk), Some(body))),
            Ok(Some(Err(error))) => Some((Err(interrupted(error.to_string())), None)),
            Err(_) => Some((
                Err(interrupted("the upload paused for too long".to_owned())),
                None,
            )),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_must_lie_within_the_artifact() {
        assert_eq!(parse_range("bytes=0-0", 1), Some(0..1));
        assert_eq!(parse_range("bytes=3-9", 10), Some(3..10));
        for bad in [
            "bytes=0-10",
            "bytes=4-3",
            "bytes=-3",
            "bytes=3-",
            "items=0-1",
            "",
        ] {
            assert_eq!(parse_range(bad, 10), None, "{bad}");
        }
    }
}
