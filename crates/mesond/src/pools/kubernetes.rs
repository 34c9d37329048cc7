//! Creates a Kubernetes pool from its configuration.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::TryStreamExt;
use meson_artifacts::{Digest, ParseDigestError, Stores};
use meson_kubernetes::{Results, SparkSettings};
use meson_protocol::task::MAX_TASK_BYTES;

use super::{settings, unusable};
use crate::config::{ConfigError, KubernetesPool, Problem};
use crate::system;

pub(super) fn pool(
    pool: &KubernetesPool,
    stores: &Stores,
) -> Result<meson_kubernetes::KubernetesPool, ConfigError> {
    let wrong = |problem: Problem| unusable(&pool.name, problem);
    let nodes = pool.node_classes().map_err(wrong)?;
    let (template, node_templates) = pool.templates().map_err(wrong)?;
    let life = pool.worker_life_s.into();
    let settings = settings("*", pool.keep_gpus, pool.packing, &pool.owners, life);
    Ok(meson_kubernetes::KubernetesPool {
        name: pool.name.clone(),
        region: pool.region.clone(),
        namespace: pool.namespace.clone(),
        kubeconfig: pool.kubeconfig.clone(),
        context: pool.context.clone(),
        image: pool.image.clone(),
        executor_image: pool.executor.image.clone(),
        executor_mib: pool.executor.mem,
        // `KubernetesPool::check` has validated them.
        cache: pool.executor.cache_variables().unwrap_or_default(),
        user: pool.user.into(),
        pull_secrets: pool.pull_secrets.clone(),
        service_account: pool.service_account.clone(),
        spark: SparkSettings {
            account: pool.spark_account.clone(),
            master: pool.spark.master.clone(),
            shared: pool.spark.shared.clone(),
            claim: pool.spark.claim.clone(),
        },
        priority_class: pool.priority_class.clone(),
        labels: pool.labels.clone(),
        environment: pool.environment.clone(),
        gpu_resource: pool.gpu_resource.clone(),
        nodes,
        template,
        node_templates,
        results: Arc::new(StoredResults(stores.clone())),
        settings,
        seed: system::seed(),
    })
}

/// Reads results that are too large for a Pod from the artifact store.
struct StoredResults(Stores);

#[async_trait]
impl Results for StoredResults {
    async fn read(&self, digest: &str) -> Result<Option<Bytes>, String> {
        let digest: Digest = digest
            .parse()
            .map_err(|error: ParseDigestError| error.to_string())?;
        // It is in the store of the Pod's region, and in the area of its owner.
        let found = self
            .0
            .locate(self.0.nearest(), "", &digest, &|_| true)
            .await;
        let Some(found) = found.map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        let size = found.blob.bytes;
        if size > MAX_TASK_BYTES as u64 {
            return Err(format!("{digest} is too large for a result"));
        }
        let parts: Vec<Bytes> = found
            .blob
            .stream(0..size)
            .try_collect()
            .await
            .map_err(|error| error.to_string())?;
        Ok(Some(parts.concat().into()))
    }
}
