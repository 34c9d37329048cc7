//! The space in the stores.

use std::time::{Duration, SystemTime};

use actix_web::HttpResponse;
use actix_web::web::{Data, Json, block};
use meson_artifacts::{BlobStore, Digest, Saver};
use meson_engine::EngineError;
use meson_protocol::api::FreeStore;
use tokio::time::timeout;

use crate::error::{Refusal, Response};
use crate::options::ApiOptions;

const LABEL_WITHIN: Duration = Duration::from_secs(5);

pub(crate) async fn usage(state: Data<ApiOptions>) -> Response {
    let mut usage = state.engine.store_usage().await?;
    if let Some(local) = state.local.clone() {
        usage.local = block(move || local.usage()).await.ok();
    }
    Ok(HttpResponse::Ok().json(usage))
}

pub(crate) async fn free(state: Data<ApiOptions>, body: Json<FreeStore>) -> Response {
    let age = Duration::from_secs(body.older_than_s.into());
    // A file that the store shares is freed only after its other links.
    let local = free_local(&state, age).await?;
    let mut freed = state.engine.free_store(age).await?;
    freed.freed_bytes += local;
    Ok(HttpResponse::Ok().json(freed))
}

/// Deletes the folders of deleted runs, and the cache entries that were unused for this time. Returns their bytes.
async fn free_local(state: &ApiOptions, age: Duration) -> Result<u64, Refusal> {
    let Some(local) = state.local.clone() else {
        return Ok(0);
    };
    let (listed, mut deleted) = (local.clone(), Vec::new());
    for (run, folder) in block(move || listed.attempts()).await.unwrap_or_default() {
        match state.engine.summary(&run).await {
            Err(EngineError::RunNotFound { .. }) => deleted.push(folder),
            found => drop(found?),
        }
    }
    let now = Duration::from_millis(state.engine.now().0);
    let unused_since = SystemTime::UNIX_EPOCH + now.saturating_sub(age);
    Ok(block(move || local.free(&deleted, unused_since))
        .await
        .unwrap_or(0))
}

/// Lets the retention free a checkpoint soon after it is replaced. A failure must not stop the training.
pub(crate) async fn label_checkpoint(
    store: &BlobStore,
    digest: &Digest,
    bytes: u64,
    saver: Option<&Saver>,
) {
    let result = timeout(LABEL_WITHIN, store.label_checkpoint(digest, bytes, saver)).await;
    if !matches!(result, Ok(Ok(()))) {
        tracing::warn!(%digest, ?result, "cannot label a checkpoint; it will stay as long as other unused files");
    }
}
