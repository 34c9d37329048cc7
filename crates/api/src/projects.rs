//! Large projects, whose bundle is an index of chunks in the store.
//!
//! The permission for a bundle includes its chunks. That is safe, because an index is only accepted if the area of its sender
//! has all of them.

use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use bytes::Bytes;
use futures::StreamExt;
use meson_artifacts::project::{Index, read_chunks};
use meson_artifacts::{Area, Digest, Error, Found, Located};
use meson_core::owner::Owner;
use meson_protocol::api::MissingChunks;
use tokio::time::timeout;

use crate::access::Place;
use crate::content::{send, unreadable};
use crate::error::{Refusal, Response};
use crate::options::ApiOptions;

/// The client needs the rest of its time limit to send the project without the store.
const LOOKUPS_WITHIN: Duration = Duration::from_secs(15);
/// The end of a tar file.
static END: [u8; 1024] = [0; 1024];

/// Returns `None` for a bundle that contains its files.
pub(crate) fn index_in(bundle: &[u8]) -> Result<Option<Index>, Refusal> {
    Index::decode(bundle)
        .map_err(|error| Refusal::bad_request(error.to_string(), "send the project with mesonctl"))
}

pub(crate) async fn missing(
    place: &Place,
    owner: &Owner,
    index: &Index,
) -> Result<MissingChunks, Refusal> {
    let refused = |problem: String| MissingChunks {
        missing: Vec::new(),
        problem: Some(problem),
    };
    let area = match place.files(owner) {
        Err(refusal) if place.store.refusal().is_some() => return Ok(refused(refusal.to_string())),
        area => area?,
    };
    let down = || Error::Down {
        section: place.store.section(),
    };
    let found = tokio::select! {
        biased;
        () = place.store.down() => Err(down()),
        found = timeout(LOOKUPS_WITHIN, Box::pin(area.missing_chunks(index))) => found.unwrap_or_else(|_| Err(down())),
    };
    Ok(match found {
        Ok(missing) => MissingChunks {
            missing: missing.iter().map(Digest::to_string).collect(),
            problem: None,
        },
        Err(error) => refused(format!(
            "cannot store the project: {error}; try again, or check the object store"
        )),
    })
}

/// Stores the list that keeps the chunks of a project. `index` was decoded from `bundle`.
pub(crate) async fn put(
    state: &ApiOptions,
    place: &Place,
    owner: &Owner,
    bundle: &Bytes,
    index: &Index,
) -> Result<(), Refusal> {
    let area = place.files(owner)?;
    let stored = state
        .stores
        .ask(&place.store, Box::pin(area.put_project(bundle, index)));
    stored.await.map_err(|error| match error {
        Error::MissingPiece { digest } => Refusal::new(
            StatusCode::CONFLICT,
            "missing_piece",
            format!("cannot store the project: the store lacks its chunk {digest}"),
            "send the project again",
        ),
        error => Refusal::store("store a project", &error),
    })
}

/// Fails unless a store has the project with this index.
pub(crate) async fn find(state: &ApiOptions, bundle: &[u8]) -> Result<Found, Refusal> {
    let (stores, digest) = (&state.stores, Digest::of(bundle));
    let found = Box::pin(stores.project(stores.nearest(), "", &digest)).await;
    let found = found.map_err(|error| Refusal::store("find the chunks of a project", &error))?;
    found.ok_or_else(|| {
        Refusal::new(
            StatusCode::NOT_FOUND,
            "bundle_not_found",
            format!("the store does not contain the chunks of bundle {digest}"),
            "send the project again",
        )
    })
}

/// Sends all files of a project as one tar file.
pub(crate) async fn to_user(state: &ApiOptions, bundle: &[u8], index: &Index) -> Response {
    let chunks = read_chunks(find(state, bundle).await?.blob.store, index.chunks());
    let tar = chunks.chain(futures::stream::iter([Ok(Bytes::from_static(&END))]));
    send(
        HttpResponse::Ok(),
        index.bytes() + END.len() as u64,
        tar.boxed(),
    )
    .await
}

/// Finds a chunk for an attempt of this owner. The caller checks that the attempt has this bundle.
pub(crate) async fn chunk(
    state: &ApiOptions,
    place: &Place,
    owner: &Owner,
    bundle: Digest,
    digest: Digest,
) -> Result<Found, Refusal> {
    let area = Area::name(&owner.area_key(), &place.residency);
    let found = Box::pin(state.stores.project(&place.store, &area, &bundle)).await;
    let chunk = found
        .map_err(|error| unreadable(&error))?
        // Without the list, this region could not find its own copies of the chunks.
        .inspect(|project| state.stores.bring_later(project, &place.store))
        .and_then(|Found { store, blob }| {
            let bytes = blob
                .list
                .as_ref()?
                .files
                .iter()
                .find(|it| it.digest == digest)?
                .bytes;
            let blob = Located {
                store: blob.store,
                digest,
                bytes,
                list: None,
            };
            Some(Found { store, blob })
        });
    chunk.ok_or_else(|| {
        Refusal::new(
            StatusCode::GONE,
            "no_such_artifact",
            format!("the store has no chunk {digest} of bundle {bundle}"),
            "send the project again",
        )
    })
}
