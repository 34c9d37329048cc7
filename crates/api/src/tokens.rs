//! Access tokens: list, create, revoke.

use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path};
use meson_protocol::api::CreateToken;

use crate::error::Response;
use crate::options::ApiOptions;
use crate::runs::empty;

pub(crate) async fn list(state: Data<ApiOptions>) -> Response {
    Ok(HttpResponse::Ok().json(state.engine.tokens().await?))
}

pub(crate) async fn create(
    state: Data<ApiOptions>,
    name: Path<String>,
    body: Json<CreateToken>,
) -> Response {
    state.engine.create_token(&name, body.into_inner()).await?;
    empty()
}

pub(crate) async fn revoke(state: Data<ApiOptions>, name: Path<String>) -> Response {
    state.engine.revoke_token(&name).await?;
    empty()
}
