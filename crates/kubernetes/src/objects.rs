//! The Kubernetes objects of an attempt.
//!
//! | object | purpose |
//! |---|---|
//! | ConfigMap of the pool | owns all others: deleting it uninstalls the pool. Contains the newest session |
//! | Secret | the description of the attempt, with its token. An empty one means: never start this attempt |
//! | Pod | runs the attempt |
//!
//! Secret and Pod have the same name. A Pod needs the description in its Secret, so it cannot start without it.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Capabilities, Container, EmptyDirVolumeSource, EnvVar, EnvVarSource, KeyToPath,
    LocalObjectReference, ObjectFieldSelector, Pod, PodAffinityTerm, PodSecurityContext, PodSpec,
    ResourceRequirements, SeccompProfile, Secret, SecretVolumeSource, SecurityContext, Volume,
    WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta, OwnerReference};
use k8s_openapi::{ByteString, DeepMerge};
use meson_broker::manager::LaunchTask;
use meson_core::expression::{Piece, ResolvedText};
use meson_core::ids::TaskId;
use meson_core::matching::Gang;
use meson_core::resources::Resources;
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_mesos::types::{Data, TaskInfo};
use meson_protocol::task::TaskPayload;
use sha2::{Digest, Sha256};

use crate::nodes::{NodeClass, ZONE};
use crate::template::{self, EXECUTOR, SECRET_FOLDER, STEP, WORK, variable, volume_mount};
use crate::{KubernetesPool, cache, exclusion, spark};

/// Keeps an ended Pod until its result is stored.
pub(crate) const FINALIZER: &str = "meson-workflows/result";
/// Label with the id of the pool.
pub(crate) const POOL: &str = "meson-workflows/pool";
/// Label of the Pods of a gang.
const GANG: &str = "meson-workflows/gang";
/// Kueue starts the Pods of a group together. The label with its queue is in the pool's configuration.
const KUEUE_QUEUE: &str = "kueue.x-k8s.io/queue-name";
const KUEUE_GROUP: &str = "kueue.x-k8s.io/pod-group-name";
const KUEUE_COUNT: &str = "kueue.x-k8s.io/pod-group-total-count";
const KUEUE_RETRIABLE: &str = "kueue.x-k8s.io/retriable-in-group";
/// Annotations of a Pod.
const TASK: &str = "meson-workflows/task";
const SLOT: &str = "meson-workflows/slot";
const RESOURCES: &str = "meson-workflows/resources";
/// Only if the Pod excludes nodes on which launches fail.
pub(crate) const EXCLUDED: &str = "meson-workflows/excluded";
/// The key of the description in a Secret.
const DESCRIPTION: &str = "task";

/// Time from SIGTERM to SIGKILL, in seconds. The executor gives the step less, and then uploads its logs.
const GRACE_SECONDS: i64 = 60;
/// The longest name that leaves room for a suffix.
const MAX_NAME: usize = 200;

/// What Meson has written on a Pod.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Note {
    pub(crate) task: TaskId,
    /// The place that the broker has chosen, like `gpu-3`.
    pub(crate) slot: String,
    pub(crate) resources: Resources,
}

/// Reads what Meson has written on a Pod. `None`: the Pod is not Meson's.
pub(crate) fn note(pod: &Pod) -> Option<Note> {
    let notes = pod.metadata.annotations.as_ref()?;
    Some(Note {
        task: notes.get(TASK)?.parse().ok()?,
        slot: notes.get(SLOT)?.clone(),
        resources: serde_json::from_str(notes.get(RESOURCES)?).ok()?,
    })
}

/// Returns the name of an attempt's objects. It is the task id, if Kubernetes allows it.
pub(crate) fn name(task: &TaskId) -> String {
    let id = task.to_string();
    let allowed = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '.' | '-');
    let lower = id.to_lowercase();
    let mut name: String = lower
        .chars()
        .map(|letter| if allowed(letter) { letter } else { '-' })
        .take(MAX_NAME)
        .collect();
    // Between dots, a name must begin and end with a letter or digit.
    for wrong in ["-.", ".-", ".."] {
        while name.contains(wrong) {
            name = name.replace(wrong, "-");
        }
    }
    if name != id {
        name.push_str(&format!("-{}", short_digest(&id)));
    }
    name
}

pub(crate) fn short_digest(text: &str) -> String {
    let digest = Sha256::digest(text.as_bytes());
    digest
        .iter()
        .take(4)
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// Creates the objects of a pool's attempts.
#[derive(Clone)]
pub(crate) struct Objects {
    pub(crate) pool: std::sync::Arc<KubernetesPool>,
    /// The id of the pool.
    pub(crate) id: String,
    /// The ConfigMap of the pool.
    pub(crate) owner: OwnerReference,
}

impl Objects {
    fn metadata(&self, task: &TaskId) -> ObjectMeta {
        ObjectMeta {
            name: Some(name(task)),
            labels: Some([(POOL.to_owned(), self.id.clone())].into()),
            annotations: Some([(TASK.to_owned(), task.to_string())].into()),
            owner_references: Some(vec![self.owner.clone()]),
            ..ObjectMeta::default()
        }
    }

    /// Returns the Secret that prevents an attempt from starting.
    pub(crate) fn empty_secret(&self, task: &TaskId) -> Secret {
        Secret {
            metadata: self.metadata(task),
            immutable: Some(true),
            ..Secret::default()
        }
    }

    /// Returns Secret and Pod of an attempt.
    ///
    /// # Errors
    /// Kubernetes cannot run this step, for this reason.
    pub(crate) fn attempt(
        &self,
        task: &LaunchTask,
        slot: &str,
        class: &NodeClass,
    ) -> Result<(Secret, Pod), String> {
        let mut payload = TaskPayload::decode(&task.payload).map_err(|error| error.to_string())?;
        let (mut image, mut volumes) = (self.pool.image.clone(), Vec::new());
        // The executor runs in the image of the step, so the step is an ordinary process.
        if let LaunchKind::Docker {
            image: own,
            args,
            entrypoint,
            mounts,
        } = &payload.spec.kind
        {
            let Some(program) = entrypoint else {
                return Err(format!(
                    "Kubernetes does not show Meson the entry point of the image {own}; add it to the step, like \
                     docker(entrypoint = [\"/bin/publish\"], …)"
                ));
            };
            volumes = mounts.iter().map(plain).collect::<Result<_, _>>()?;
            image.clone_from(own);
            payload.spec.kind = LaunchKind::Argv([&program[..], &args[..]].concat());
        }
        let (settings, namespace) = (&self.pool.spark, &self.pool.namespace);
        let account = settings.use_pods(&mut payload.spec, namespace, &image, &name(&task.task));
        let mut pod = self.pod(&payload.spec, &task.resources, image, class);
        if let Some(spec) = &mut pod.spec {
            cache::mount_models(&payload.spec.owner, spec);
            settings.add_to(&payload.spec, spec);
            template::mount(spec, &volumes)?;
        }
        let info = TaskInfo {
            name: task.task.step.clone(),
            task_id: meson_mesos::types::TaskId::new(task.task.to_string()),
            data: Some(Data(payload.encode().map_err(|it| it.to_string())?.into())),
            ..TaskInfo::default()
        };
        let mut files = BTreeMap::from([(DESCRIPTION.to_owned(), json(&info)?)]);
        if account.is_some() {
            let template = spark::executor_template(pod.clone(), &self.pool.gpu_resource);
            files.insert(spark::TEMPLATE.to_owned(), json(&template)?);
        }
        let spec = pod.spec.get_or_insert_default();
        if account.is_some() {
            spec.automount_service_account_token = Some(true);
            spec.service_account_name = account;
        }
        for node in &task.excluded {
            exclusion::exclude(spec, node);
        }
        mount_secret(spec, name(&task.task), files.keys());
        pod.metadata.merge_from(self.metadata(&task.task));
        pod.metadata.finalizers = Some(vec![FINALIZER.to_owned()]);
        let resources = serde_json::to_string(&task.resources).unwrap_or_default();
        pod.metadata.annotations.get_or_insert_default().extend([
            (SLOT.to_owned(), slot.to_owned()),
            (RESOURCES.to_owned(), resources),
        ]);
        if !task.excluded.is_empty() {
            let notes = pod.metadata.annotations.get_or_insert_default();
            notes.insert(EXCLUDED.to_owned(), task.excluded.join(","));
        }
        if !payload.spec.gang.is_single() {
            join_gang(&task.task, &payload.spec.gang, &mut pod.metadata, spec);
        }
        let secret = Secret {
            data: Some(files),
            ..self.empty_secret(&task.task)
        };
        Ok((secret, pod))
    }

    /// Returns a Pod with the settings and templates of the pool, without anything that names its attempt.
    fn pod(
        &self,
        step: &LaunchSpec,
        resources: &Resources,
        image: String,
        class: &NodeClass,
    ) -> Pod {
        // Autoscalers would end the step to save a node. See
        // https://karpenter.sh/docs/concepts/disruption/#pod-level-controls.
        let stays = [
            ("cluster-autoscaler.kubernetes.io/safe-to-evict", "false"),
            ("karpenter.sh/do-not-disrupt", "true"),
        ];
        let stays = stays.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut spec = self.spec(resources, image, class);
        cache::mount(&self.pool.cache, &step.owner, &mut spec);
        let mut pod = Pod {
            metadata: ObjectMeta {
                labels: Some(self.pool.labels.clone()),
                annotations: (!step.preemptible).then(|| stays.into()),
                ..ObjectMeta::default()
            },
            spec: Some(spec),
            status: None,
        };
        self.pool.template.apply(&mut pod);
        if let Some(template) = self.pool.node_templates.get(&class.name) {
            template.apply(&mut pod);
        }
        pod
    }

    fn spec(&self, resources: &Resources, image: String, class: &NodeClass) -> PodSpec {
        let pool = &self.pool;
        let executor = Container {
            name: EXECUTOR.to_owned(),
            image: Some(pool.executor_image.clone()),
            command: Some(vec![
                "/meson-executor".to_owned(),
                "--install".to_owned(),
                format!("{WORK}/bin"),
            ]),
            // A quota needs resources for each container. Only the larger of the two containers counts.
            resources: Some(requirements(
                &Resources {
                    gpus: 0,
                    ..*resources
                },
                pool,
            )),
            volume_mounts: Some(vec![volume_mount("work", WORK, None)]),
            security_context: Some(no_privileges()),
            ..Container::default()
        };
        let from_field = |name: &str, field: &str| EnvVar {
            name: name.to_owned(),
            value_from: Some(EnvVarSource {
                field_ref: Some(ObjectFieldSelector {
                    field_path: field.to_owned(),
                    ..ObjectFieldSelector::default()
                }),
                ..EnvVarSource::default()
            }),
            ..EnvVar::default()
        };
        let mut env = vec![
            from_field("MESON_POD_ADDRESS", "status.podIP"),
            // Other Pods find a Spark driver by its address: Pods have no host names.
            variable("SPARK_LOCAL_HOSTNAME", "$(MESON_POD_ADDRESS)"),
            // The image may not have a home folder for the user.
            variable("HOME", WORK),
            // The image may not know the user id. PyTorch then needs this name.
            variable("USER", "meson"),
        ];
        env.extend(
            pool.environment
                .iter()
                .map(|(name, value)| variable(name, value)),
        );
        let step = Container {
            name: STEP.to_owned(),
            image: Some(image),
            command: Some(vec![
                format!("{WORK}/bin/meson-executor"),
                "--pod".to_owned(),
                format!("{SECRET_FOLDER}/{DESCRIPTION}"),
                "--host".to_owned(),
                "$(MESON_POD_ADDRESS)".to_owned(),
            ]),
            working_dir: Some(WORK.to_owned()),
            // If the executor cannot start, its last log lines explain it.
            termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
            env: Some(env),
            resources: Some(requirements(resources, pool)),
            volume_mounts: Some(vec![
                volume_mount("work", WORK, None),
                volume_mount("shared-memory", "/dev/shm", None),
            ]),
            security_context: Some(no_privileges()),
            ..Container::default()
        };
        let references = pool.pull_secrets.iter();
        let references = references.map(|name| LocalObjectReference { name: name.clone() });
        PodSpec {
            init_containers: Some(vec![executor]),
            containers: vec![step],
            restart_policy: Some("Never".to_owned()),
            termination_grace_period_seconds: Some(GRACE_SECONDS),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            service_account_name: pool.service_account.clone(),
            priority_class_name: pool.priority_class.clone(),
            image_pull_secrets: Some(references.collect()),
            node_selector: Some(class.labels.clone()),
            tolerations: Some(class.tolerations.clone()),
            security_context: Some(PodSecurityContext {
                run_as_non_root: Some(true),
                run_as_user: Some(pool.user),
                run_as_group: Some(pool.user),
                fs_group: Some(pool.user),
                seccomp_profile: Some(SeccompProfile {
                    type_: "RuntimeDefault".to_owned(),
                    ..SeccompProfile::default()
                }),
                ..PodSecurityContext::default()
            }),
            volumes: Some(vec![
                Volume {
                    name: "work".to_owned(),
                    empty_dir: Some(EmptyDirVolumeSource::default()),
                    ..Volume::default()
                },
                // The default of 64 MiB is too small for the data loaders of PyTorch. The step's limit includes it.
                Volume {
                    name: "shared-memory".to_owned(),
                    empty_dir: Some(EmptyDirVolumeSource {
                        medium: Some("Memory".to_owned()),
                        size_limit: Some(Quantity(format!(
                            "{}Mi",
                            resources.mem.to_mib_ceil().max(64)
                        ))),
                    }),
                    ..Volume::default()
                },
            ]),
            ..PodSpec::default()
        }
    }
}

fn json(value: &impl serde::Serialize) -> Result<ByteString, String> {
    let bytes = serde_json::to_vec(value).map_err(|error| error.to_string())?;
    Ok(ByteString(bytes))
}

/// Returns the text of a mount.
fn plain(mount: &ResolvedText) -> Result<String, String> {
    let texts = mount.0.iter().map(|piece| match piece {
        Piece::Text(text) => Ok(text.as_str()),
        _ => Err(
            "on Kubernetes, `mounts` can only name volumes; pass artifacts in `inputs`".to_owned(),
        ),
    });
    texts.collect()
}

/// Gives the step these files of its Secret. An empty Secret has none of them, so the Pod cannot start.
fn mount_secret<'a>(spec: &mut PodSpec, secret: String, files: impl Iterator<Item = &'a String>) {
    let item = |file: &String| KeyToPath {
        key: file.clone(),
        path: file.clone(),
        mode: None,
    };
    spec.volumes.get_or_insert_default().push(Volume {
        name: "task".to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret),
            items: Some(files.map(item).collect()),
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    });
    if let Some(step) = spec.containers.first_mut() {
        let mount = volume_mount("task", SECRET_FOLDER, None);
        step.volume_mounts.get_or_insert_default().push(mount);
    }
}

/// Marks the Pod of a gang. The executors exchange their addresses.
fn join_gang(task: &TaskId, gang: &Gang, metadata: &mut ObjectMeta, spec: &mut PodSpec) {
    let id = format!("gang-{}", short_digest(&task.first().to_string()));
    let labels = metadata.labels.get_or_insert_default();
    if labels.contains_key(KUEUE_QUEUE) {
        labels.insert(KUEUE_GROUP.to_owned(), id.clone());
        metadata.annotations.get_or_insert_default().extend([
            (KUEUE_COUNT.to_owned(), gang.tasks.to_string()),
            // Another attempt is another group.
            (KUEUE_RETRIABLE.to_owned(), "false".to_owned()),
        ]);
    }
    labels.insert(GANG.to_owned(), id.clone());
    let others = |topology: &str| PodAffinityTerm {
        label_selector: Some(LabelSelector {
            match_labels: Some([(GANG.to_owned(), id.clone())].into()),
            ..LabelSelector::default()
        }),
        topology_key: topology.to_owned(),
        ..PodAffinityTerm::default()
    };
    if gang.distinct_agents {
        let affinity = spec.affinity.get_or_insert_default();
        let apart = affinity.pod_anti_affinity.get_or_insert_default();
        let terms = &mut apart.required_during_scheduling_ignored_during_execution;
        terms
            .get_or_insert_default()
            .push(others("kubernetes.io/hostname"));
    }
    if gang.same_zone {
        // Not required, because nodes without a zone would then take no Pod.
        let affinity = spec.affinity.get_or_insert_default();
        let together = affinity.pod_affinity.get_or_insert_default();
        let terms = &mut together.preferred_during_scheduling_ignored_during_execution;
        terms.get_or_insert_default().push(WeightedPodAffinityTerm {
            pod_affinity_term: others(ZONE),
            weight: 100,
        });
    }
}

/// The strictest Pod security standard, "restricted", requires these.
fn no_privileges() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        capabilities: Some(Capabilities {
            drop: Some(vec!["ALL".to_owned()]),
            ..Capabilities::default()
        }),
        ..SecurityContext::default()
    }
}

/// Returns the resources of the container: those of the step, and memory for the executor.
fn requirements(resources: &Resources, pool: &KubernetesPool) -> ResourceRequirements {
    let memory = resources.mem.to_mib_ceil() + pool.executor_mib;
    let memory = Quantity(format!("{memory}Mi"));
    let mut requests: BTreeMap<String, Quantity> = [
        ("cpu".to_owned(), Quantity(format!("{}m", resources.cpus.0))),
        ("memory".to_owned(), memory.clone()),
    ]
    .into();
    let mut limits: BTreeMap<String, Quantity> = [("memory".to_owned(), memory)].into();
    if resources.disk.0 > 0 {
        let disk = Quantity(format!("{}Mi", resources.disk.to_mib_ceil()));
        requests.insert("ephemeral-storage".to_owned(), disk);
    }
    if resources.gpus > 0 {
        limits.insert(
            pool.gpu_resource.clone(),
            Quantity(resources.gpus.to_string()),
        );
    }
    ResourceRequirements {
        requests: Some(requests),
        limits: Some(limits),
        ..ResourceRequirements::default()
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::sync::Arc;

    use async_trait::async_trait;
    use meson_broker::Settings;
    use serde_json::Value;

    use super::*;
    use crate::{KubernetesPool, Results};

    struct Nothing;

    #[async_trait]
    impl Results for Nothing {
        async fn read(&self, _: &str) -> Result<Option<bytes::Bytes>, String> {
            Ok(None)
        }
    }

    fn objects() -> Objects {
        Objects {
            pool: Arc::new(KubernetesPool {
                template: Default::default(),
                node_templates: BTreeMap::new(),
                name: "default".to_owned(),
                region: String::new(),
                namespace: "ml".to_owned(),
                kubeconfig: None::<PathBuf>,
                context: None,
                image: "steps".to_owned(),
                executor_image: "meson".to_owned(),
                executor_mib: 64,
                cache: Vec::new(),
                user: 1000,
                pull_secrets: Vec::new(),
                service_account: None,
                spark: crate::SparkSettings {
                    account: Some("spark".to_owned()),
                    ..Default::default()
                },
                priority_class: None,
                labels: [(KUEUE_QUEUE.to_owned(), "ml".to_owned())].into(),
                environment: BTreeMap::new(),
                gpu_resource: "nvidia.com/gpu".to_owned(),
                nodes: Vec::new(),
                results: Arc::new(Nothing),
                settings: Settings::new("*"),
                seed: 1,
            }),
            id: "meson-default-1".to_owned(),
            owner: OwnerReference::default(),
        }
    }

    /// Returns the description and the Pod of a task.
    fn attempt(kind: LaunchKind, change: impl FnOnce(&mut Gang)) -> (TaskPayload, Value) {
        let class = NodeClass {
            name: "cpu".to_owned(),
            size: Resources::DEFAULT,
            count: 1,
            labels: BTreeMap::new(),
            tolerations: Vec::new(),
        };
        let mut payload = TaskPayload::of("r-1.a.1".parse().unwrap(), kind);
        change(&mut payload.spec.gang);
        let task = LaunchTask {
            task: payload.spec.task.clone(),
            resources: Resources::DEFAULT,
            revocable: Resources::ZERO,
            ports: Vec::new(),
            excluded: Vec::new(),
            owner: "".into(),
            payload: payload.encode().unwrap().into(),
        };
        let (secret, pod) = objects().attempt(&task, "cpu-1", &class).unwrap();
        let description = &secret.data.unwrap()[DESCRIPTION].0;
        let info: TaskInfo = serde_json::from_slice(description).unwrap();
        let payload = TaskPayload::decode(&info.data.unwrap()).unwrap();
        (payload, serde_json::to_value(pod).unwrap())
    }

    fn spark(master: Option<&str>) -> LaunchKind {
        LaunchKind::Spark {
            app: ResolvedText(Vec::new()),
            args: Vec::new(),
            main_class: None,
            version: None,
            master: master.map(str::to_owned),
            conf: BTreeMap::new(),
        }
    }

    #[test]
    fn only_spark_on_kubernetes_gets_an_account() {
        let single = |_: &mut Gang| {};
        let (payload, pod) = attempt(spark(None), single);
        let LaunchKind::Spark { master, conf, .. } = payload.spec.kind else {
            panic!("another kind")
        };
        assert_eq!(master.as_deref(), Some(crate::spark::MASTER));
        assert_eq!(conf.len(), 4);
        assert_eq!(pod["spec"]["serviceAccountName"], "spark");
        assert_eq!(pod["spec"]["automountServiceAccountToken"], true);
        for kind in [spark(Some("local[2]")), LaunchKind::Argv(Vec::new())] {
            let (_, pod) = attempt(kind, single);
            assert_eq!(pod["spec"]["serviceAccountName"], Value::Null);
            assert_eq!(pod["spec"]["automountServiceAccountToken"], false);
        }
    }

    #[test]
    fn executors_of_spark_keep_further_resources_but_no_gpus() {
        let (_, mut pod) = attempt(spark(None), |_| {});
        let limits = "/spec/containers/0/resources/limits";
        *pod.pointer_mut(limits).unwrap() =
            serde_json::json!({"rdma/hca": "1", "nvidia.com/gpu": "2"});
        let pod = spark::executor_template(serde_json::from_value(pod).unwrap(), "nvidia.com/gpu");
        let pod = serde_json::to_value(pod).unwrap();
        assert_eq!(
            pod.pointer(limits),
            Some(&serde_json::json!({"rdma/hca": "1"}))
        );
    }

    #[test]
    fn gang_is_a_group_of_kueue_on_different_nodes() {
        let (_, pod) = attempt(LaunchKind::Argv(Vec::new()), |gang| {
            gang.tasks = 2;
            gang.distinct_agents = true;
        });
        let group = &pod["metadata"]["labels"][KUEUE_GROUP];
        assert!(group.is_string(), "{pod:#}");
        assert_eq!(pod["metadata"]["annotations"][KUEUE_COUNT], "2");
        let affinity = &pod["spec"]["affinity"]["podAntiAffinity"];
        let terms = &affinity["requiredDuringSchedulingIgnoredDuringExecution"];
        assert_eq!(&terms[0]["labelSelector"]["matchLabels"][GANG], group);
    }
}
