//! Uploads of executors and of users. Executors have no credentials for the store. If the store signs requests, they
//! get one and write directly. Otherwise, the data is streamed through the coordinator.

use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use actix_web::web::{Data, Path, Payload, Query};
use futures::{Stream, StreamExt};
use meson_artifacts::{BlobStore, Digest, Error, MAX_LIST_BYTES, ParseDigestError};
use meson_core::owner::Owner;
use meson_engine::metrics::Metrics;
use meson_protocol::task::UploadPlace;
use prometheus_client::metrics::counter::Counter;
use serde::Deserialize;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use utoipa::IntoParams;

use crate::access::{Caller, Place, Sight};
use crate::bundles;
use crate::destination::Destination;
use crate::error::{Refusal, Response};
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
        let help = "Transfers of artifacts that passed this coordinator instead of going directly to or from the store";
        metrics.register(|registry| registry.register("store_detours", help, counter.clone()));
        Self(counter)
    }

    pub(crate) fn count(&self, is_detour: bool) {
        self.0.inc_by(is_detour.into());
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
pub(crate) struct TargetQuery {
    /// The size of the output.
    bytes: u64,
    /// It is a piece, which needs no upload if the store has it.
    #[serde(default)]
    piece: bool,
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
}

pub(crate) fn digest(text: &str) -> Result<Digest, Refusal> {
    text.parse()
        .map_err(|error: ParseDigestError| Refusal::bad_request(error.to_string(), ""))
}

/// Returns the owner of the attempt's run. It is only unknown while no owner is private.
pub(crate) fn owner_of(caller: Caller) -> Owner {
    match caller {
        Caller::Task(Some(attempt)) => attempt.owner,
        Caller::Task(None) | Caller::Token(_) | Caller::Anyone => Owner::default(),
    }
}

/// Returns the path of a blob if all executors run on this machine, as the user of this process.
pub(crate) fn local_file(state: &ApiOptions, store: &BlobStore, digest: &Digest) -> Option<String> {
    let file = store.file_of(digest).filter(|_| state.shells.is_some())?;
    file.into_os_string().into_string().ok()
}

fn not_stored(error: Error) -> Refusal {
    let (status, code, remedy) = match error {
        Error::Mismatch { .. } | Error::TooLarge { .. } => (
            StatusCode::UNPROCESSABLE_ENTITY,
            "other_content",
            "send the content that has this digest",
        ),
        Error::List { .. } => (StatusCode::UNPROCESSABLE_ENTITY, "bad_list", ""),
        Error::MissingPiece { .. } => (StatusCode::CONFLICT, "missing_piece", ""),
        _ => return Refusal::store("store an artifact", &error),
    };
    Refusal::new(
        status,
        code,
        format!("cannot store an artifact: {error}"),
        remedy,
    )
}

async fn place_of_piece(
    sight: &Sight,
    store: &BlobStore,
    digest: &Digest,
    bytes: u64,
) -> Result<UploadPlace, Refusal> {
    let exists = store.size(digest).await.map_err(not_stored)? == Some(bytes);
    Ok(UploadPlace {
        takes_pieces: true,
        is_stored: exists && sight.engine.keeps_piece(&digest.to_string()).await,
        ..UploadPlace::default()
    })
}

/// Returns a signed URL for an upload, or no URL if the executor must use [`output`].
pub(crate) async fn output_target(
    state: Data<ApiOptions>,
    (caller, place): (Caller, Place),
    sight: Sight,
    path: Path<(String, String)>,
    query: Query<TargetQuery>,
) -> Response {
    let (digest, store) = (digest(&path.1)?, place.files(&owner_of(caller))?);
    let mut place = match query.piece {
        true => place_of_piece(&sight, &store, &digest, query.bytes).await?,
        false => UploadPlace {
            file: local_file(&state, &store, &digest),
            is_stored: store.can_skip(&digest, query.bytes).await
                && sight.engine.keeps_piece(&digest.to_string()).await,
            ..UploadPlace::default()
        },
    };
    if !place.is_stored
        && let Some(signed) = store
            .signed_put(&digest, query.bytes)
            .await
            .map_err(not_stored)?
    {
        place.url = Some(signed.url.into());
        place.headers = signed.headers.into_iter().collect();
    }
    Ok(HttpResponse::Ok().json(place))
}

/// Returns whether a piece of a user's file needs an upload.
pub(crate) async fn argument_target(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    path: Path<String>,
    (query, destination): (Query<ArgumentQuery>, Query<Destination>),
) -> Response {
    let store = destination.area(&state, &caller, &sight).await?;
    let place = place_of_piece(&sight, &store, &digest(&path)?, query.bytes).await?;
    Ok(HttpResponse::Ok().json(place))
}

pub(crate) async fn output_list(
    (caller, place): (Caller, Place),
    sight: Sight,
    uploads: Data<Uploads>,
    path: Path<(String, String)>,
    body: Payload,
) -> Response {
    let store = place.files(&owner_of(caller))?;
    unless_stalled(&sight, receive_list(&store, &uploads, &path.1, body)).await
}

pub(crate) async fn argument_list(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    uploads: Data<Uploads>,
    path: Path<String>,
    (_, destination): (Query<ArgumentQuery>, Query<Destination>),
    body: Payload,
) -> Response {
    let store = destination.area(&state, &caller, &sight).await?;
    receive_list(&store, &uploads, &path, body).await
}

async fn receive_list(store: &BlobStore, uploads: &Uploads, name: &str, body: Payload) -> Response {
    let (digest, _permit) = (digest(name)?, uploads.acquire().await?);
    let list = timeout(
        10 * PAUSE_TIMEOUT,
        bundles::read(body, MAX_LIST_BYTES, "a list of pieces"),
    )
    .await;
    let list = list
        .map_err(|_| Refusal::bad_request("the list has not arrived in time", "send it again"))??;
    store
        .put_list(&digest, list)
        .await
        .map_err(|error| match error {
            // The piece is moved away, or it was deleted.
            Error::Mismatch { expected, .. } if expected != digest => {
                not_stored(Error::MissingPiece { digest: expected })
            }
            Error::NotFound { .. } => not_stored(Error::MissingPiece { digest }),
            error => not_stored(error),
        })?;
    Ok(HttpResponse::NoContent().finish())
}

/// Stores an output after checking its digest.
pub(crate) async fn output(
    (caller, place): (Caller, Place),
    sight: Sight,
    (uploads, detours): (Data<Uploads>, Data<Detours>),
    path: Path<(String, String)>,
    query: Query<OutputQuery>,
    body: Payload,
) -> Response {
    let digest = digest(&path.1)?;
    let store = place.files(&owner_of(caller))?;
    let is_detour = store.allows_signed_put(&digest).await.map_err(not_stored)?;
    let stored = unless_stalled(
        &sight,
        receive(&store, &uploads, &digest, query.bytes, body),
    )
    .await;
    stored.inspect(|_| detours.count(is_detour))
}

/// Stores a file that a run will get as a parameter. The retention deletes it if no run uses it.
pub(crate) async fn argument(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    uploads: Data<Uploads>,
    path: Path<String>,
    (query, destination): (Query<ArgumentQuery>, Query<Destination>),
    body: Payload,
) -> Response {
    let digest = digest(&path)?;
    let store = destination.area(&state, &caller, &sight).await?;
    receive(&store, &uploads, &digest, query.bytes, body).await
}

/// Ends an upload when the disk of this node stalls. The executor then tries another node, without waiting for its time limit.
async fn unless_stalled(sight: &Sight, upload: impl Future<Output = Response>) -> Response {
    let mut upload = Box::pin(upload);
    loop {
        if let Ok(result) = timeout(Duration::from_secs(1), &mut upload).await {
            return result;
        }
        if sight.engine.is_stalled() {
            return Err(Refusal::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "busy",
                "the disk of this coordinator is stalled",
                "use another coordinator",
            ));
        }
    }
}

async fn receive(
    store: &BlobStore,
    uploads: &Uploads,
    digest: &Digest,
    bytes: u64,
    body: Payload,
) -> Response {
    let _permit = uploads.acquire().await?;
    let stored = store.receive(digest, bytes, Box::pin(chunks(body))).await;
    stored
        .map(|()| HttpResponse::NoContent().finish())
        .map_err(not_stored)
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
