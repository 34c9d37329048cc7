//! Lets a `spark` step start its executors as Pods, and share a volume with them.

use k8s_openapi::api::core::v1::{
    Container, PersistentVolumeClaimVolumeSource, Pod, PodSpec, Volume,
};
use meson_core::expression::{Piece, ResolvedText};
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_protocol::spark::{MASTER_VARIABLE, SHARED_VARIABLE, is_spark, named_master};

use crate::cache::subfolder;
use crate::template::{SECRET_FOLDER, STEP, variable, volume_mount};

/// The API server, as Pods see it.
pub(crate) const MASTER: &str = "k8s://https://kubernetes.default.svc";
/// The key of the executors' template in the Secret of an attempt.
pub(crate) const TEMPLATE: &str = "spark-executor.json";
const VOLUME: &str = "meson-spark";

#[derive(Debug, Clone, Default)]
pub struct SparkSettings {
    /// The account with which `spark` steps start their own Pods. `None`: they start none.
    pub account: Option<String>,
    /// The master of steps that name none.
    pub master: Option<String>,
    /// The path of the folder that a driver shares with its executors.
    pub shared: Option<String>,
    /// The claim of that folder. `None`: the pool's template mounts it.
    pub claim: Option<String>,
}

impl SparkSettings {
    /// Adds the options that the step has not set, and returns its account. The executors end with `pod`, the Pod of the step.
    /// `None`: the step starts no Pods.
    pub(crate) fn use_pods(
        &self,
        step: &mut LaunchSpec,
        namespace: &str,
        image: &str,
        pod: &str,
    ) -> Option<String> {
        let account = self.account.clone()?;
        let named = named_master(step, self.master.as_deref());
        let named = Some(named.unwrap_or_else(|| MASTER.to_owned()));
        let named = named.filter(|it| it.starts_with("k8s:"))?;
        let LaunchKind::Spark { master, conf, .. } = &mut step.kind else {
            return None;
        };
        *master = Some(named);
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
        Some(account)
    }

    /// Gives the Pod of a step that starts Spark the master and the shared folder.
    pub(crate) fn add_to(&self, step: &LaunchSpec, spec: &mut PodSpec) {
        let Some(container) = spec.containers.first_mut().filter(|_| is_spark(step)) else {
            return;
        };
        let mut shared = self.shared.clone();
        if let (Some(path), Some(claim)) = (&mut shared, &self.claim) {
            // All Pods have the same user, so each gets only the part of its owner.
            let part = subfolder(&step.owner);
            *path = format!("{}/{part}", path.trim_end_matches('/'));
            let mount = volume_mount(VOLUME, path, Some(part));
            container.volume_mounts.get_or_insert_default().push(mount);
            spec.volumes.get_or_insert_default().push(Volume {
                name: VOLUME.to_owned(),
                persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                    claim_name: claim.clone(),
                    read_only: None,
                }),
                ..Volume::default()
            });
        }
        for (name, value) in [
            (MASTER_VARIABLE, self.master.clone()),
            (SHARED_VARIABLE, shared),
        ] {
            if let Some(value) = value {
                let env = container.env.get_or_insert_default();
                env.push(variable(name, &value));
            }
        }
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
