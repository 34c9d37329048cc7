//! Artifacts: list, show, register, download.

use actix_web::http::StatusCode;
use actix_web::http::header::{HeaderName, HeaderValue};
use actix_web::web::{Data, Json, Path, Query};
use actix_web::{HttpRequest, HttpResponse};
use meson_artifacts::{Digest, Located};
use meson_core::alias;
use meson_core::expression::ArtifactRef;
use meson_core::owner::Owner;
use meson_core::units::Bytes;
use meson_engine::EngineError;
use meson_protocol::api::{ArtifactView, RegisterArtifact};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::{Caller, Place, Sight};
use crate::content::to_user;
use crate::error::{Refusal, Response};
use crate::logs::task_id;
use crate::options::ApiOptions;
use crate::runs::coverage;
use crate::uploads::digest as parse_digest;
use crate::whose::OwnerQuery;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ListQuery {
    /// Only artifacts with this name.
    name: Option<String>,
    /// The `next` of the previous page.
    after: Option<String>,
    /// Maximum number of items.
    limit: Option<usize>,
    /// Leave out shards that cannot be reached, and name them in `missing`. Otherwise the list is an error.
    #[serde(default)]
    partial: bool,
}

pub(crate) async fn list(Sight { engine, .. }: Sight, query: Query<ListQuery>) -> Response {
    let (name, limit) = (query.name.as_deref(), query.limit.unwrap_or(100));
    let read = async |after: Option<&str>, limit| {
        engine
            .artifacts(name, after, limit, coverage(query.partial))
            .await
    };
    let page = engine
        .visible_page(query.after.as_deref(), limit, read, |it| {
            engine.shows(&it.owner)
        })
        .await?;
    Ok(HttpResponse::Ok().json(page))
}

/// Returns the artifact that the caller means. Refuses to guess between owners.
pub(crate) async fn find(
    sight: &Sight,
    caller: &Caller,
    (name, id): (String, String),
    query: &OwnerQuery,
) -> Result<ArtifactView, Refusal> {
    let mut found;
    if id.starts_with('@') && alias::split(&format!("{name}{id}")).is_some() {
        found = sight.engine.aliased(&format!("{name}{id}")).await?;
        // An id like `@champion` counts only for the owner that the caller means, and only without such an alias.
        let meant = query
            .owner
            .clone()
            .map_or_else(|| caller.chosen_owner(None), Ok)?;
        if found.iter().all(|it| it.owner != meant) {
            found.extend(
                sight
                    .engine
                    .artifacts_with(&name, &id)
                    .await?
                    .into_iter()
                    .filter(|it| it.owner == meant),
            );
        }
    } else {
        found = sight.engine.artifacts_with(&name, &id).await?;
    }
    found.retain(|it| sight.engine.shows(&it.owner));
    query.narrow(caller, &mut found, |it| &it.owner);
    if found.iter().any(|it| it.owner != found[0].owner) {
        let owners: Vec<_> = found.iter().map(|it| &it.owner).collect();
        return Err(Refusal::new(
            StatusCode::CONFLICT,
            "several_owners",
            format!("the owners {owners:?} have an artifact {name} with the id {id:?}"),
            "choose one with `--owner`, or with the query parameter `owner`",
        ));
    }
    let newest = found.into_iter().next();
    Ok(newest.ok_or(EngineError::ArtifactNotFound { name, id })?)
}

pub(crate) async fn show(
    sight: Sight,
    caller: Caller,
    path: Path<(String, String)>,
    query: Query<OwnerQuery>,
) -> Response {
    Ok(HttpResponse::Ok().json(find(&sight, &caller, path.into_inner(), &query).await?))
}

pub(crate) async fn record(
    sight: Sight,
    caller: Caller,
    path: Path<(String, String)>,
    query: Query<OwnerQuery>,
) -> Response {
    let found = find(&sight, &caller, path.into_inner(), &query).await?;
    Ok(HttpResponse::Ok().json(sight.engine.version_facts(&found).await?))
}

pub(crate) async fn delete(
    sight: Sight,
    caller: Caller,
    path: Path<(String, String)>,
    query: Query<OwnerQuery>,
) -> Response {
    let (name, id) = path.into_inner();
    let found = find(&sight, &caller, (name.clone(), id.clone()), &query).await?;
    query.check_change(&caller, &format!("artifact {name} {id}"), &found.owner)?;
    sight.engine.delete_artifact(name, id, &found.owner).await?;
    crate::runs::empty()
}

pub(crate) async fn register(
    state: Data<ApiOptions>,
    sight: Sight,
    caller: Caller,
    path: Path<(String, String)>,
    body: Json<RegisterArtifact>,
) -> Response {
    let ((name, id), digest) = (path.into_inner(), parse_digest(&body.digest)?);
    let owner = caller.chosen_owner(body.owner.as_ref())?;
    let found = locate(&state, &sight, &digest, &owner).await?;
    let task = body.task.as_deref().map(task_id).transpose()?;
    if let Some(task) = &task {
        sight.check_run(&task.run).await?;
        if sight.engine.summary(&task.run).await?.owner != owner {
            let problem = format!("run {} has another owner than the artifact", task.run);
            return Err(Refusal::bad_request(
                problem,
                "set `owner` to the owner of the run",
            ));
        }
    }
    if body.file.as_deref().is_some_and(|it| !is_file_name(it)) {
        return Err(Refusal::bad_request(
            "`file` is not the name of a file",
            "use 1 to 255 bytes without a slash",
        ));
    }
    let blob = ArtifactRef {
        name: body.file.clone().unwrap_or_else(|| name.clone()),
        digest: digest.to_string(),
        bytes: Bytes(found.bytes),
        directory: body.directory,
    };
    let registered = sight
        .engine
        .register_artifact(blob, (&name, &id), owner, task)
        .await?;
    Ok(HttpResponse::Ok().json(registered))
}

fn is_file_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && name.len() <= 255 && !name.contains(['/', '\0'])
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ContentQuery {
    /// Selects one of several owners that use the same name. Default: an owner of the token.
    #[param(value_type = Option<String>)]
    owner: Option<Owner>,
    /// A file or folder in a folder. The response is then a part of the archive that contains it, and may contain more.
    path: Option<String>,
}

/// Returns the stored content: a file, or a tar archive of a folder. The header `Meson-Kind` is `file` or
/// `directory`. The client must check the digest in the header `Meson-Digest`.
pub(crate) async fn content(
    state: Data<ApiOptions>,
    sight: Sight,
    caller: Caller,
    path: Path<(String, String)>,
    query: Query<ContentQuery>,
    request: HttpRequest,
) -> Response {
    let whose = OwnerQuery {
        owner: query.owner.clone(),
    };
    let artifact = find(&sight, &caller, path.into_inner(), &whose).await?;
    let digest = artifact
        .digest
        .parse()
        .map_err(|error: meson_artifacts::ParseDigestError| {
            Refusal::store("read an artifact", &error)
        })?;
    // A step can name any digest as its artifact.
    let found = locate(&state, &sight, &digest, &artifact.owner).await?;
    let mut response = to_user(&found, query.path.as_deref(), &request).await?;
    let kind = if artifact.directory {
        "directory"
    } else {
        "file"
    };
    for (name, value) in [
        ("meson-digest", artifact.digest.as_str()),
        ("meson-kind", kind),
    ] {
        if let Ok(value) = HeaderValue::from_str(value) {
            response
                .headers_mut()
                .insert(HeaderName::from_static(name), value);
        }
    }
    Ok(response)
}

/// Returns a stored file, or the tar archive of a folder. Outputs of steps contain the digests of their files.
pub(crate) async fn file(
    state: Data<ApiOptions>,
    sight: Sight,
    digest: Path<String>,
    request: HttpRequest,
) -> Response {
    let digest = parse_digest(&digest)?;
    let found = locate(&state, &sight, &digest, &Owner::default()).await?;
    to_user(&found, None, &request).await
}

async fn locate(
    state: &ApiOptions,
    sight: &Sight,
    digest: &Digest,
    likely: &Owner,
) -> Result<Located, Refusal> {
    let found = sight
        .locate(&state.stores, &Place::nearest(state), digest, likely)
        .await?;
    Ok(found.ok_or_else(|| no_such_file(digest))?.blob)
}

/// The error is the same for the file of a private owner, so it does not show that this owner has some content.
fn no_such_file(digest: &Digest) -> Refusal {
    Refusal::new(
        StatusCode::NOT_FOUND,
        "no_such_file",
        format!("the store does not contain {digest}"),
        "run the step that created it again; for the file of a private owner, use a token of this owner",
    )
}
