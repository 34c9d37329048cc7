//! Pools: list, resume launches, reset.

use actix_web::HttpResponse;
use actix_web::web::{Data, Path};

use crate::error::Response;
use crate::options::ApiOptions;

pub(crate) async fn list(state: Data<ApiOptions>) -> HttpResponse {
    HttpResponse::Ok().json(state.engine.pools().await)
}

/// Kills all tasks of a pool, and registers it again with its resource manager.
pub(crate) async fn reset(state: Data<ApiOptions>, pool: Path<String>) -> Response {
    Ok(HttpResponse::Ok().json(state.engine.reset_pool(&pool).await?))
}

/// Resumes launches that the circuit breaker has paused.
pub(crate) async fn release(state: Data<ApiOptions>, pool: Path<String>) -> Response {
    Ok(HttpResponse::Ok().json(state.engine.release_pool(&pool).await?))
}
