//! Tries a pool without starting anything.

use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use meson_broker::manager::{LaunchTask, SessionError};
use meson_core::ids::TaskId;
use meson_core::resources::Resources;
use meson_core::run::LaunchKind;
use meson_protocol::task::TaskPayload;

use crate::KubernetesPool;
use crate::cluster::{self, Cluster};
use crate::nodes::{NO_NODES, NodeClass, classes};
use crate::objects::Objects;
use crate::refusal::NotCreated;

/// Returns the problems of a pool, each with its remedy.
pub(crate) async fn problems(pool: Arc<KubernetesPool>) -> Result<Vec<String>, SessionError> {
    let cluster = cluster::connect(&pool).await?;
    cluster.check_rights().await?;
    let classes = node_classes(&pool, &cluster).await?;
    if classes.is_empty() {
        return Ok(vec![NO_NODES.to_owned()]);
    }
    Ok(refused_pods(&pool, &cluster, &classes).await)
}

/// Returns the configured kinds of nodes, or else those of the cluster.
pub(crate) async fn node_classes(
    pool: &KubernetesPool,
    cluster: &Cluster,
) -> Result<Vec<NodeClass>, SessionError> {
    if !pool.nodes.is_empty() {
        return Ok(pool.nodes.clone());
    }
    let nodes = cluster.nodes().await.map_err(|error| {
        SessionError::Refused(format!(
            "cannot read the nodes: {error}; describe them with `nodes` in the pool's configuration, or let the \
             account list nodes"
        ))
    })?;
    Ok(classes(&nodes, &pool.gpu_resource))
}

/// Returns why the namespace would refuse the Pod of an ordinary step, for example because of its security standard.
pub(crate) async fn refused_pods(
    pool: &Arc<KubernetesPool>,
    cluster: &Cluster,
    classes: &[NodeClass],
) -> Vec<String> {
    let Ok(task) = "meson-check.step.1".parse::<TaskId>() else {
        return Vec::new();
    };
    let payload = TaskPayload::of(task.clone(), LaunchKind::Argv(Vec::new()));
    let task = LaunchTask {
        task,
        resources: Resources::DEFAULT,
        revocable: Resources::ZERO,
        ports: Vec::new(),
        excluded: Vec::new(),
        owner: String::new(),
        payload: payload.encode().unwrap_or_default().into(),
    };
    let objects = Objects {
        pool: Arc::clone(pool),
        id: "check".to_owned(),
        owner: OwnerReference::default(),
    };
    let mut problems = Vec::new();
    for class in classes {
        let Ok((_, mut pod)) = objects.attempt(&task, &class.name, class) else {
            continue;
        };
        pod.metadata.owner_references = None;
        if let Err(NotCreated::Invalid(message) | NotCreated::Blocked(message)) =
            cluster.try_pod(&pod).await
        {
            problems.push(format!(
                "Kubernetes does not accept the Pod of a step: {message}; change `pod_template`, or the namespace {}",
                pool.namespace
            ));
        }
    }
    problems.dedup();
    problems
}
