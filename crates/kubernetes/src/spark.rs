//! Lets a `spark` step start its executors as Pods.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Container, Pod};
use meson_core::expression::{Piece, ResolvedText};

use crate::template::{SECRET_FOLDER, STEP};

/// The API server, as Pods see it.
pub(crate) const MASTER: &str = "k8s://https://kubernetes.default.svc";
/// The key of the executors' template in the Secret of an attempt.
pub(crate) const TEMPLATE: &str = "spark-executor.json";

/// Adds the options that the step has not set. The executors end with `pod`, the Pod of the step.
pub(crate) fn use_pods(
    conf: &mut BTreeMap<String, ResolvedText>,
    namespace: &str,
    image: &str,
    pod: &str,
) {
    let template = format!("{SECRET_FOLDER}/{TEMPLATE}");
    for (name, value) in [
        ("spark.kubernetes.namespace", namespace),
        ("spark.kubernetes.container.image", image),
        ("spark.kubernetes.driver.pod.name", pod),
        ("spark.kubernetes.executor.podTemplateFile", &template),
    ] {
        let text = || ResolvedText(vec![Piece::Text(value.to_owned())]);
        conf.entry(name.to_owned()).or_insert_with(text);
    }
}

/// Returns the template of the executors: the step's Pod without Meson's executor. Spark uses its first container.
pub(crate) fn executor_template(mut pod: Pod, gpu_resource: &str) -> Pod {
    let is_own = |volume: &str| matches!(volume, "task" | "cache");
    let Some(spec) = &mut pod.spec else {
        return pod;
    };
    if let Some(init) = &mut spec.init_containers {
        init.retain(|it| it.name != crate::template::EXECUTOR);
    }
    if let Some(volumes) = &mut spec.volumes {
        volumes.retain(|it| !is_own(&it.name));
        // The size is that of the driver. The memory limit of an executor also limits this volume.
        let shared = volumes.iter_mut().find(|it| it.name == "shared-memory");
        if let Some(folder) = shared.and_then(|it| it.empty_dir.as_mut()) {
            folder.size_limit = None;
        }
    }
    if let Some(step) = spec.containers.iter_mut().find(|it| it.name == STEP) {
        let Container {
            mut env,
            env_from,
            mut resources,
            mut volume_mounts,
            security_context,
            working_dir,
            ..
        } = std::mem::take(step);
        // Spark sets the host name of an executor itself.
        env.iter_mut()
            .for_each(|all| all.retain(|it| it.name != "SPARK_LOCAL_HOSTNAME"));
        volume_mounts
            .iter_mut()
            .for_each(|all| all.retain(|it| !is_own(&it.name)));
        // Spark replaces the processors and the memory. The GPUs and the disk of the step belong to the driver.
        if let Some(limits) = resources.as_mut().and_then(|it| it.limits.as_mut()) {
            limits.remove(gpu_resource);
        }
        if let Some(requests) = resources.as_mut().and_then(|it| it.requests.as_mut()) {
            requests.remove("ephemeral-storage");
        }
        *step = Container {
            name: "spark-kubernetes-executor".to_owned(),
            env,
            env_from,
            resources,
            volume_mounts,
            security_context,
            working_dir,
            ..Container::default()
        };
    }
    pod
}
