//! `[[pool]]` with `kind = "kubernetes"`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use meson_core::resources::{MilliCpus, Resources};
use meson_core::units::Bytes;
use meson_kubernetes::{NodeClass, PodTemplate, Toleration};
use serde::{Deserialize, Serialize};

use super::owners::{OwnerEntry, terms};
use super::pool_keys::{
    Packing, check_environment, check_name, default_pool, executor_mem, worker_life_s, yes,
};
use super::prices::PoolPrices;
use super::problem::Problem;
use super::spark::PoolSpark;

/// A namespace of a Kubernetes cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct KubernetesPool {
    /// Name of the pool. Steps without `pool` use the pool `default`.
    #[serde(default = "default_pool")]
    pub(crate) name: String,
    /// Region of the pool. Steps with this `region` run in it. Default: the region in the labels of the nodes.
    #[serde(default)]
    pub(crate) region: String,
    /// Namespace for the Pods. Other programs can use it too.
    pub(crate) namespace: String,
    /// Kubeconfig file with the address of the cluster and an account. Default: the service account of the
    /// coordinator's own Pod, or `~/.kube/config`.
    pub(crate) kubeconfig: Option<PathBuf>,
    /// Context in the kubeconfig file. Default: its current context.
    pub(crate) context: Option<String>,
    /// Image for all steps except `docker`, with the programs that they need, such as Python.
    pub(crate) image: String,
    /// User and group id of the steps. It cannot be 0.
    #[serde(default = "nobody")]
    pub(crate) user: u32,
    /// Names of Secrets with credentials for image registries.
    #[serde(default)]
    pub(crate) pull_secrets: Vec<String>,
    /// Service account of the Pods. They get no token for it.
    pub(crate) service_account: Option<String>,
    /// Service account with which `spark` steps start Pods for their executors. The pool then needs another namespace
    /// than the coordinators. Default: Spark uses only the Pod of the step.
    pub(crate) spark_account: Option<String>,
    /// Priority class of the Pods.
    pub(crate) priority_class: Option<String>,
    /// Additional labels of the Pods, like `{ "kueue.x-k8s.io/queue-name" = "ml" }`.
    #[serde(default)]
    pub(crate) labels: BTreeMap<String, String>,
    /// Additional environment variables for steps.
    #[serde(default)]
    pub(crate) environment: BTreeMap<String, String>,
    /// Kubernetes resource of the GPUs.
    #[serde(default = "gpu_resource")]
    pub(crate) gpu_resource: String,
    /// YAML file with additions to each Pod, such as volumes, annotations or a runtime class.
    pod_template: Option<PathBuf>,
    pub(crate) executor: KubernetesExecutor,
    /// Kinds of nodes. Default: they are read from the cluster, without those that an autoscaler could add.
    #[serde(default)]
    pub(crate) nodes: BTreeMap<String, NodeEntry>,
    /// Use nodes with GPUs only for steps that request GPUs.
    #[serde(default = "yes")]
    pub(crate) keep_gpus: bool,
    /// Plan for full nodes (`pack`), or for equally used nodes (`spread`). Kubernetes decides.
    #[serde(default)]
    pub(crate) packing: Packing,
    /// A task runs further attempts of the same owner with the same resources for this number of seconds after its start.
    /// With 0, each attempt has a task of its own.
    #[serde(default = "worker_life_s")]
    pub(crate) worker_life_s: u32,
    #[serde(default, rename = "owner")]
    pub(crate) owners: BTreeMap<String, OwnerEntry>,
    #[serde(default)]
    pub(crate) prices: Option<PoolPrices>,
    #[serde(default)]
    pub(crate) spark: PoolSpark,
}

/// The executor, which starts the step in each Pod.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct KubernetesExecutor {
    /// Image with the program `/meson-executor`.
    pub(crate) image: String,
    /// Memory that each Pod requests for the executor itself, in MiB.
    #[serde(default = "executor_mem")]
    pub(crate) mem: u64,
    /// Folder of each node that keeps inputs and Python environments for later Pods, like `"/var/tmp"`. It must have the
    /// mode 1777, and the namespace must allow `hostPath`. With `""`, each Pod downloads its inputs.
    #[serde(default)]
    pub(crate) cache: String,
    /// Size of the cache of one owner on one node, like `"100g"`. Default: 20 GiB, at most a quarter of the disk.
    #[serde(default)]
    pub(crate) cache_size: Option<String>,
}

impl KubernetesExecutor {
    pub(crate) fn cache_variables(&self) -> Result<Vec<(&'static str, String)>, Problem> {
        super::cache::variables(&self.cache, self.cache_size.as_deref())
    }
}

/// Nodes of the same kind.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeEntry {
    /// Maximum number of nodes, including those that an autoscaler can add.
    count: u32,
    /// Processors that Pods can use on one node.
    cpus: f64,
    /// Memory that Pods can use on one node, like `"60g"`.
    mem: String,
    /// GPUs of one node.
    #[serde(default)]
    gpus: u32,
    /// Labels of these nodes. Steps can use them in `where`.
    #[serde(default)]
    labels: BTreeMap<String, String>,
    /// Taints that the Pods tolerate, like `"nvidia.com/gpu"` or `"team=ml"`.
    #[serde(default)]
    tolerations: Vec<String>,
    /// YAML file with further additions to the Pods on these nodes.
    pod_template: Option<PathBuf>,
}

fn nobody() -> u32 {
    65_534
}

fn gpu_resource() -> String {
    "nvidia.com/gpu".to_owned()
}

impl KubernetesPool {
    /// Returns whether this process runs in a Pod in the namespace of the pool.
    pub(super) fn has_this_pod(&self) -> bool {
        // https://kubernetes.io/docs/tasks/run-application/access-api-from-pod/
        let own =
            std::fs::read_to_string("/var/run/secrets/kubernetes.io/serviceaccount/namespace");
        self.kubeconfig.is_none() && own.is_ok_and(|it| it.trim() == self.namespace)
    }

    /// Makes paths absolute. They are relative to the folder of the configuration file.
    pub(super) fn resolve_paths(&mut self, folder: &Path) {
        let of_nodes = self.nodes.values_mut().map(|it| &mut it.pod_template);
        for path in of_nodes
            .chain([&mut self.kubeconfig, &mut self.pod_template])
            .flatten()
        {
            *path = folder.join(&*path);
        }
    }

    pub(super) fn check(&self) -> Result<(), Problem> {
        check_name(&self.name)?;
        terms(&self.owners)?;
        self.executor.cache_variables()?;
        self.spark.check(true)?;
        for (key, value) in [
            ("pool.namespace", &self.namespace),
            ("pool.image", &self.image),
            ("pool.executor.image", &self.executor.image),
        ] {
            if value.is_empty() {
                return Err((key, "the value is empty".to_owned()));
            }
        }
        if self.user == 0 {
            return Err((
                "pool.user",
                "steps cannot run as root; use another user id".to_owned(),
            ));
        }
        check_environment(&self.environment)?;
        self.templates()?;
        self.node_classes().map(drop)
    }

    /// Reads the Pod templates of the pool and of its kinds of nodes.
    pub(crate) fn templates(
        &self,
    ) -> Result<(PodTemplate, BTreeMap<String, PodTemplate>), Problem> {
        let read = |key, path: &PathBuf| {
            let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
            let template = text.and_then(|text| PodTemplate::parse(&text, &self.gpu_resource));
            template.map_err(|error| (key, format!("cannot use {}: {error}", path.display())))
        };
        let own = self
            .pod_template
            .as_ref()
            .map(|it| read("pool.pod_template", it));
        let of_nodes = self.nodes.iter().filter_map(|(name, entry)| {
            let template = read("pool.nodes.pod_template", entry.pod_template.as_ref()?);
            Some(template.map(|it| (name.clone(), it)))
        });
        Ok((
            own.transpose()?.unwrap_or_default(),
            of_nodes.collect::<Result<_, _>>()?,
        ))
    }

    pub(crate) fn node_classes(&self) -> Result<Vec<NodeClass>, Problem> {
        let classes = self.nodes.iter();
        classes.map(|(name, entry)| entry.class(name)).collect()
    }
}

impl NodeEntry {
    fn class(&self, name: &str) -> Result<NodeClass, Problem> {
        check_name(name)?;
        if !(self.cpus.is_finite() && self.cpus > 0.0) {
            let problem = format!("{} of {name:?} is not a number of processors", self.cpus);
            return Err(("pool.nodes.cpus", problem));
        }
        let mem: Bytes = self
            .mem
            .parse()
            .map_err(|error| ("pool.nodes.mem", format!("of {name:?}: {error}")))?;
        let tolerate = |taint: &String| {
            let (key, value) = match taint.split_once('=') {
                Some((key, value)) => (key, Some(value.to_owned())),
                None => (taint.as_str(), None),
            };
            Toleration {
                key: Some(key.to_owned()),
                operator: Some(match value {
                    Some(_) => "Equal".to_owned(),
                    None => "Exists".to_owned(),
                }),
                value,
                ..Toleration::default()
            }
        };
        Ok(NodeClass {
            name: name.to_owned(),
            size: Resources {
                // The check above has checked the range.
                cpus: MilliCpus((self.cpus * 1000.0).round() as u64),
                mem,
                disk: Bytes(1 << 60),
                gpus: self.gpus,
                ..Resources::ZERO
            },
            count: self.count,
            labels: self.labels.clone(),
            tolerations: self.tolerations.iter().map(tolerate).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::AnyPool;
    use super::super::tests::{GOOD, read};
    use super::*;

    const KUBERNETES: &str = r#"
        [[pool]]
        kind = "kubernetes"
        name = "k8s"
        namespace = "meson"
        image = "registry/steps"
        executor = { image = "registry/meson" }
        [pool.nodes.gpu]
        count = 4
        cpus = 7.5
        mem = "60g"
        tolerations = ["team=ml", "nvidia.com/gpu"]
    "#;

    #[test]
    fn node_classes_have_sizes_and_tolerations() {
        let config = read(&format!("{GOOD}{KUBERNETES}")).unwrap();
        let Some(AnyPool::Kubernetes(pool)) = config.pools.last() else {
            panic!("{:?}", config.pools)
        };
        let [class] = &pool.node_classes().unwrap()[..] else {
            panic!("expected one class")
        };
        assert_eq!((class.count, class.size.cpus), (4, MilliCpus(7500)));
        let operators = class.tolerations.iter().map(|it| it.operator.as_deref());
        assert_eq!(
            operators.collect::<Vec<_>>(),
            [Some("Equal"), Some("Exists")]
        );
    }

    #[test]
    fn errors_in_a_kubernetes_pool_name_the_key() {
        for (from, to, expected) in [
            ("namespace = \"meson\"", "", "missing field `namespace`"),
            ("\"registry/steps\"", "\"\"", "pool.image"),
            ("\"registry/meson\"", "\"\"", "pool.executor.image"),
            ("name = \"k8s\"", "user = 0", "pool.user"),
            ("7.5", "-1.0", "pool.nodes.cpus"),
            ("60g", "60", "pool.nodes.mem"),
        ] {
            let text = format!("{GOOD}{}", KUBERNETES.replacen(from, to, 1));
            let error = read(&text).unwrap_err();
            assert!(error.contains(expected), "{to}: {error}");
        }
    }
}
