//! Aliases of artifacts: list, set, delete.

use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path, Query};
use meson_protocol::api::SetAlias;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::{Caller, Sight};
use crate::error::Refusal;
use crate::options::ApiOptions;
use crate::runs::empty;
use crate::whose::OwnerQuery;

type Response = Result<HttpResponse, Refusal>;

pub(crate) async fn list(Sight { engine, .. }: Sight) -> Response {
    Ok(HttpResponse::Ok().json(engine.aliases().await?))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct DigestQuery {
    /// The content that the version must have. It can be an earlier version of the alias, whose id has other content now.
    digest: Option<String>,
}

pub(crate) async fn set(
    state: Data<ApiOptions>,
    caller: Caller,
    alias: Path<String>,
    query: Query<DigestQuery>,
    body: Json<SetAlias>,
) -> Response {
    let owner = caller.chosen_owner(body.owner.as_ref())?;
    let by = caller.token_name().unwrap_or_default();
    state
        .engine
        .set_alias(&alias, owner, Some(&body.id), query.digest.as_deref(), by)
        .await?;
    empty()
}

pub(crate) async fn delete(
    state: Data<ApiOptions>,
    caller: Caller,
    alias: Path<String>,
    query: Query<OwnerQuery>,
) -> Response {
    let owner = caller.chosen_owner(query.owner.as_ref())?;
    state
        .engine
        .set_alias(&alias, owner, None, None, "")
        .await?;
    empty()
}
