//! Aliases of artifacts: list, set, delete.

use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path, Query};
use meson_protocol::api::{AliasSet, SetAlias};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::{Caller, Sight};
use crate::error::Response;
use crate::options::ApiOptions;
use crate::runs::empty;
use crate::whose::OwnerQuery;

pub(crate) async fn list(Sight { engine, .. }: Sight) -> Response {
    Ok(HttpResponse::Ok().json(engine.aliases().await?))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct DigestQuery {
    /// The content that the version must have. It can be an earlier version of the alias, whose id has other content now.
    digest: Option<String>,
    /// This is a step back in the history. The next one then leads to the version before this one.
    #[serde(default)]
    back: bool,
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
    let content = (query.digest.as_deref(), query.back);
    let id = state
        .engine
        .set_alias(&alias, owner, &body.id, content, by)
        .await?;
    Ok(HttpResponse::Ok().json(AliasSet { id }))
}

pub(crate) async fn delete(
    state: Data<ApiOptions>,
    caller: Caller,
    alias: Path<String>,
    query: Query<OwnerQuery>,
) -> Response {
    let owner = caller.chosen_owner(query.owner.as_ref())?;
    state.engine.delete_alias(&alias, owner).await?;
    empty()
}
