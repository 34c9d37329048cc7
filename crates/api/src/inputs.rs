//! Inputs of attempts. Executors have no credentials for the store, so they ask a coordinator, with the token of their
//! attempt. If the store signs requests, the executor gets one and reads directly.
//!
//! A step could read such credentials from an executor on its machine, and then read or change every artifact.

use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::http::header::LOCATION;
use actix_web::web::{Data, Path, Query};
use actix_web::{HttpRequest, HttpResponse};
use meson_artifacts::{Digest, Found, Piece, PieceList};
use meson_protocol::task::InputPieces;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::{Caller, Place, Sight};
use crate::content::{partial, requested_range, send, unreadable};
use crate::error::{Refusal, Response};
use crate::logs::task_id;
use crate::options::ApiOptions;
use crate::projects;
use crate::uploads::{Detours, digest, local_file, owner_of};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct GrantQuery {
    /// Proves that the artifact is an input of the attempt. For a chunk of its project: the digest of its bundle.
    grant: String,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct InputQuery {
    /// Proves that the artifact is an input of the attempt. For a chunk of its project: the digest of its bundle.
    grant: String,
    /// Whether a redirect to the store is possible.
    #[serde(default = "yes")]
    direct: bool,
    /// The range lies within one piece. A redirect then leads to this piece, instead of the whole content.
    #[serde(default)]
    piece: bool,
}

fn yes() -> bool {
    true
}

async fn locate(
    state: &ApiOptions,
    (caller, place): (Caller, &Place),
    sight: &Sight,
    path: &(String, String),
    grant: &str,
) -> Result<Found, Refusal> {
    let task = task_id(&path.0)?;
    let digest = digest(&path.1)?;
    if let Ok(bundle) = grant.parse::<Digest>() {
        caller.check_bundle(grant)?;
        return projects::chunk(state, place, &owner_of(caller), bundle, digest).await;
    }
    if !state.engine.verify_input(&task, &digest.to_string(), grant) {
        return Err(Refusal::new(
            StatusCode::FORBIDDEN,
            "not_an_input",
            format!("{digest} is not an input of {task}"),
            "add it to the inputs of the step",
        ));
    }
    // The grant only shows that the run names the digest, for example in a parameter.
    let found = sight
        .locate(&state.stores, place, &digest, &owner_of(caller))
        .await?;
    if let Some(area) = found.as_ref().map(Found::area).filter(|it| {
        !place
            .residency
            .is_within(&it.regions().into_iter().collect())
    }) {
        return Err(Refusal::new(
            StatusCode::CONFLICT,
            "confined_file",
            format!("the file is confined to {}", area.regions().join(",")),
            "give the workflow this `residency`",
        ));
    }
    found.ok_or_else(|| {
        Refusal::new(
            StatusCode::GONE,
            "no_such_artifact",
            format!("the store does not contain {digest}"),
            "run the step that created it again; a private owner must share its files with the owner of this run",
        )
    })
}

/// Returns a range of an input, or redirects to a signed URL for it. An input from another region is copied first.
pub(crate) async fn read(
    state: Data<ApiOptions>,
    (caller, place): (Caller, Place),
    sight: Sight,
    detours: Data<Detours>,
    request: HttpRequest,
    path: Path<(String, String)>,
    query: Query<InputQuery>,
) -> Response {
    let found = locate(&state, (caller, &place), &sight, &path, &query.grant).await?;
    let mut blob = found.blob.clone();
    let range = requested_range(&request, blob.bytes)?.unwrap_or(0..blob.bytes);
    let object = match (&blob.list, query.piece) {
        (None, false) => Some(Piece {
            digest: blob.digest,
            bytes: blob.bytes,
        }),
        (Some(list), true) => list
            .covering(range.clone())
            .next()
            .map(|(_, piece, _)| piece),
        _ => None,
    };
    if let Some(object) = object {
        blob.store = state.stores.bring(&found, object, &place.store).await;
    }
    if let Some(object) = object.filter(|_| query.direct)
        && let Some(signed) = blob.store.signed_get(&object.digest).await
    {
        return Ok(HttpResponse::TemporaryRedirect()
            .insert_header((LOCATION, signed.url))
            .finish());
    }
    detours.count(blob.store.signs_requests());
    send(
        partial(&range, blob.bytes),
        range.end - range.start,
        blob.stream(range),
    )
    .await
}

pub(crate) async fn pieces(
    state: Data<ApiOptions>,
    (caller, place): (Caller, Place),
    sight: Sight,
    path: Path<(String, String)>,
    query: Query<GrantQuery>,
) -> Response {
    let found = locate(&state, (caller, &place), &sight, &path, &query.grant)
        .await?
        .blob;
    let pieces = found.list.iter().flat_map(|list| &list.content);
    Ok(HttpResponse::Ok().json(InputPieces {
        pieces: pieces.map(|piece| piece.bytes).collect(),
        file: local_file(&state, &found.store, &found.digest).filter(|_| found.list.is_none()),
    }))
}

/// Reads all pieces of an input whose content had a wrong digest.
pub(crate) async fn check(
    state: Data<ApiOptions>,
    (caller, place): (Caller, Place),
    sight: Sight,
    path: Path<(String, String)>,
    query: Query<GrantQuery>,
) -> Response {
    let mut found = locate(&state, (caller, &place), &sight, &path, &query.grant).await?;
    if query.grant.parse::<Digest>().is_ok() {
        // An upload skips a stored chunk, so a damaged one must be moved away like a piece.
        let (digest, bytes) = (found.blob.digest, found.blob.bytes);
        found.blob.list = Some(Arc::new(PieceList {
            content: vec![Piece { digest, bytes }],
            files: Vec::new(),
        }));
    }
    found
        .blob
        .check()
        .await
        .map_err(|error| unreadable(&error))?;
    Ok(HttpResponse::NoContent().finish())
}
