//! Bundles: the packed files of workflows, by digest.
//!
//! A bundle has no owner. So if any owner is hidden from a caller, the digest is not enough to read or use a bundle. The
//! caller must have uploaded it, or must be able to read a registered workflow that has it. To read it, a run is enough.

use actix_web::error::PayloadError;
use actix_web::http::StatusCode;
use actix_web::web::{Data, Path, Payload, Query};
use actix_web::{HttpRequest, HttpResponse};
use bytes::Bytes;
use meson_artifacts::Digest;
use meson_artifacts::project::Index;
use meson_core::ids::RunId;
use meson_engine::EngineError;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::{Access, Caller, Sight, TASK_HEADER};
use crate::destination::Destination;
use crate::error::{Refusal, Response};
use crate::limits::{self, MAX_BUNDLE_BYTES};
use crate::options::ApiOptions;
use crate::projects;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct BundleQuery {
    /// A registered workflow that has the bundle. Needed if other owners are private.
    workflow: Option<String>,
    /// A run that has the bundle, instead of `workflow`.
    run: Option<String>,
    /// A version whose record has the bundle, instead of `workflow`: the name of the artifact, a slash, and the id.
    version: Option<String>,
}

/// Stores a bundle in the shards, or a confined one in the store of its region.
pub(crate) async fn put(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    digest: Path<String>,
    destination: Query<Destination>,
    body: Payload,
) -> Response {
    let bytes = read(body, MAX_BUNDLE_BYTES, "a bundle").await?;
    let (owner, place) = destination.resolve(&state, &caller, &sight).await?;
    let index = projects::index_in(&bytes)?;
    if let Some(index) = &index {
        verify(&bytes, &digest)?;
        projects::put(&state, &place, &owner, &bytes, index).await?;
    }
    if place.residency.is_anywhere() {
        destination.put_bundle(&state, &digest, bytes).await?;
    } else if index.is_none() {
        verify(&bytes, &digest)?;
        let stored = place.files(&owner)?.put_bytes(bytes).await;
        stored.map_err(|error| Refusal::store("store a bundle", &error))?;
    }
    if let Some(receipt) = receipt(&caller, &sight, &digest) {
        let stored = place.store.blobs.put_bytes(receipt).await;
        stored.map_err(|error| Refusal::store("record the upload of a bundle", &error))?;
    }
    Ok(HttpResponse::NoContent().finish())
}

fn verify(bundle: &[u8], digest: &str) -> Result<(), Refusal> {
    match Digest::of(bundle).to_string() == digest {
        true => Ok(()),
        false => Err(Refusal::bad_request(
            format!("the bundle does not have the digest {digest}"),
            "send it again",
        )),
    }
}

/// Returns the chunks of an index that need an upload.
pub(crate) async fn missing(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    digest: Path<String>,
    destination: Query<Destination>,
    body: Payload,
) -> Response {
    let bytes = read(body, MAX_BUNDLE_BYTES, "a bundle").await?;
    let (owner, place) = destination.resolve(&state, &caller, &sight).await?;
    verify(&bytes, &digest)?;
    let index = projects::index_in(&bytes)?.unwrap_or_default();
    Ok(HttpResponse::Ok().json(projects::missing(&place, &owner, &index).await?))
}

/// Sends a bundle. A user gets the files of a large project, so no client has to read an index.
pub(crate) async fn get(
    state: Data<ApiOptions>,
    access: Data<Access>,
    caller: Caller,
    sight: Sight,
    digest: Path<String>,
    query: Query<BundleQuery>,
    request: HttpRequest,
) -> Response {
    caller.check_bundle(&digest)?;
    if !is_of_run(&sight, &digest, query.run.as_deref()).await?
        && !is_of_version(&sight, &digest, query.version.as_deref()).await?
    {
        check_access(&state, &caller, &sight, &digest, query.workflow.as_deref()).await?;
    }
    let mut of_project = None;
    let load = async {
        let bundle = state.engine.bundle(&digest).await;
        bundle.inspect(|it| of_project = Index::begins(it).then(|| it.clone()))
    };
    let response = access.bodies.respond(Box::pin(load)).await?;
    if let Some(bundle) = of_project.filter(|_| !request.headers().contains_key(TASK_HEADER))
        && let Some(index) = projects::index_in(&bundle)?
    {
        return projects::to_user(&state, &bundle, &index).await;
    }
    Ok(response)
}

/// Returns the content of a blob that records an upload by a token with these owners. Callers cannot compute it, and the
/// retention deletes it like each unused blob. `None`: the caller needs no receipt.
fn receipt(caller: &Caller, sight: &Sight, digest: &str) -> Option<Bytes> {
    match caller {
        Caller::Token(token) if !sight.is_whole() => {
            Some(sight.engine.bundle_receipt(digest, &token.owners))
        }
        Caller::Token(_) | Caller::Anyone | Caller::Task(_) => None,
    }
}

/// Refuses a bundle for a run or a deployment if the caller may not use it, or if its chunks are gone.
pub(crate) async fn check(
    state: &ApiOptions,
    caller: &Caller,
    sight: &Sight,
    digest: &str,
    workflow: Option<&str>,
) -> Result<(), Refusal> {
    check_access(state, caller, sight, digest, workflow).await?;
    match state.engine.bundle(digest).await {
        Ok(bundle) if Index::begins(&bundle) => projects::find(state, &bundle).await.map(drop),
        // The engine reports a missing bundle after the mistakes in the definition.
        Ok(_) | Err(EngineError::BundleNotFound { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Refuses a caller that has only the digest of a bundle, if any owner is hidden from it.
async fn check_access(
    state: &ApiOptions,
    caller: &Caller,
    sight: &Sight,
    digest: &str,
    workflow: Option<&str>,
) -> Result<(), Refusal> {
    let Some(receipt) = receipt(caller, sight, digest) else {
        return Ok(());
    };
    let (stores, receipt) = (&state.stores, Digest::of(&receipt));
    let stored = stores
        .search(stores.nearest(), |it| async move {
            it.blobs.size(&receipt).await
        })
        .await;
    let stored = stored.map_err(|error| Refusal::store("check the upload of a bundle", &error))?;
    if stored.is_some() {
        return Ok(());
    }
    match is_used(sight, digest, workflow).await {
        Ok(true) => Ok(()),
        Err(refusal) if refusal.code() != "workflow_not_found" => Err(refusal),
        _ => Err(Refusal::new(
            StatusCode::FORBIDDEN,
            "private_owner",
            format!(
                "cannot access bundle {digest}: the cluster has private owners, so a digest is not enough"
            ),
            "upload the bundle first; to read it, name its workflow with `?workflow=NAME`",
        )),
    }
}

async fn is_of_run(sight: &Sight, digest: &str, run: Option<&str>) -> Result<bool, Refusal> {
    let Some(run) = run.and_then(|it| it.parse::<RunId>().ok()) else {
        return Ok(false);
    };
    sight.check_run(&run).await?;
    Ok(sight.engine.run(&run).await?.run.bundle.as_deref() == Some(digest))
}

async fn is_of_version(
    sight: &Sight,
    digest: &str,
    version: Option<&str>,
) -> Result<bool, Refusal> {
    let Some((name, id)) = version.and_then(|it| it.split_once('/')) else {
        return Ok(false);
    };
    let mut found = sight.engine.artifacts_with(name, id).await?;
    found.extend(sight.engine.aliased(&format!("{name}{id}")).await?);
    for artifact in found.iter().filter(|it| sight.engine.shows(&it.owner)) {
        let record = sight.engine.version_facts(artifact).await?.record;
        if record.is_some_and(|it| it.bundle.as_deref() == Some(digest)) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn is_used(sight: &Sight, digest: &str, workflow: Option<&str>) -> Result<bool, Refusal> {
    let Some(workflow) = workflow else {
        return Ok(false);
    };
    sight.check_workflow(workflow).await?;
    let versions = sight.engine.versions(workflow).await?;
    Ok(versions
        .iter()
        .any(|it| it.bundle.as_deref() == Some(digest)))
}

/// Reads a body of at most `limit` bytes.
pub(crate) async fn read(body: Payload, limit: usize, what: &str) -> Result<Bytes, Refusal> {
    match body.to_bytes_limited(limit).await {
        Ok(Ok(bytes)) => Ok(bytes),
        Ok(Err(error)) => Err(match error.as_error::<PayloadError>() {
            Some(error) => limits::refusal(error),
            None => Refusal::bad_request(error.to_string(), "send it again"),
        }),
        Err(_) => Err(limits::too_large(what, limit)),
    }
}
