//! The space in the stores.

use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::web::{Data, Json};
use meson_artifacts::{BlobStore, Digest};
use meson_protocol::api::FreeStore;
use tokio::time::timeout;

use crate::error::Refusal;
use crate::options::ApiOptions;

const LABEL_WITHIN: Duration = Duration::from_secs(5);

pub(crate) async fn usage(state: Data<ApiOptions>) -> Result<HttpResponse, Refusal> {
    Ok(HttpResponse::Ok().json(state.engine.store_usage().await?))
}

pub(crate) async fn free(
    state: Data<ApiOptions>,
    body: Json<FreeStore>,
) -> Result<HttpResponse, Refusal> {
    let age = Duration::from_secs(body.older_than_s.into());
    Ok(HttpResponse::Ok().json(state.engine.free_store(age).await?))
}

/// Lets the retention free a checkpoint soon after it is replaced. A failure must not stop the training.
pub(crate) async fn label_checkpoint(store: &BlobStore, digest: &Digest, bytes: u64) {
    let result = timeout(LABEL_WITHIN, store.label_checkpoint(digest, bytes)).await;
    if !matches!(result, Ok(Ok(()))) {
        tracing::warn!(%digest, ?result, "cannot label a checkpoint; it will stay as long as other unused files");
    }
}
