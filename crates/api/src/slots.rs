//! Limits that steps and runs share: list, create, change, delete.

use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path, Query};
use meson_protocol::api::SetLimit;

use crate::access::Sight;
use crate::error::Response;
use crate::options::ApiOptions;
use crate::runs::{DEFAULT_LIMIT, PageQuery, empty};

pub(crate) async fn list(Sight { engine, .. }: Sight, query: Query<PageQuery>) -> Response {
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    let read = async |after: Option<&str>, limit| engine.limits(after, limit).await;
    // The engine leaves out hidden holders.
    let page = engine
        .visible_page(query.after.as_deref(), limit, read, |_| true)
        .await?;
    Ok(HttpResponse::Ok().json(page))
}

pub(crate) async fn set(
    state: Data<ApiOptions>,
    limit: Path<String>,
    body: Json<SetLimit>,
) -> Response {
    state.engine.set_limit(&limit, body.slots).await?;
    empty()
}

pub(crate) async fn remove(state: Data<ApiOptions>, limit: Path<String>) -> Response {
    state.engine.remove_limit(&limit).await?;
    empty()
}
