//! Kubernetes as a resource manager.
//!
//! ```text
//!   broker ── Command ──► session ──► attempts, nodes (pure) ──► Pods, Secrets
//!      ▲                    ▲                                        │
//!      └───── Event ────────┴─────────────── watch ◄─────────────────┘
//! ```
//!
//! One Pod runs one task. Kubernetes places the Pods, and never starts them again: retries are Meson's. The executor
//! writes the result to the termination message of its container, and a finalizer keeps the Pod until the result is
//! acknowledged. So no coordinator is needed when an attempt ends.
//!
//! | module | content |
//! |---|---|
//! | `session` | carries out decisions and watches the Pods |
//! | `check` | tries a pool without starting anything |
//! | `attempts` | follows each attempt (pure) |
//! | `verdict` | reads the state of an attempt from its Pod, and decides which retry budget is charged (pure) |
//! | `sandbox` | decides whether a Pod that does not start on its node is replaced (pure) |
//! | [`nodes`] | capacity (pure) |
//! | `objects` | creates Pods and Secrets, with the parts `spark`, `cache` and `template` (pure) |
//! | `cluster` | requests to the Kubernetes API |
//! | `refusal` | decides whose fault a refused request is (pure) |
//!
//! Imports go down this list.

mod attempts;
mod cache;
mod check;
mod cluster;
mod exclusion;
pub mod nodes;
mod objects;
mod quota;
#[cfg(test)]
mod recorded;
mod refusal;
mod sandbox;
mod secrets;
mod session;
mod spark;
mod template;
mod verdict;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use meson_actors::BoxError;
use meson_broker::manager::{ResourceManager, SessionError};
use meson_broker::{BrokerContext, Pool, Settings};

pub use self::spark::SparkSettings;
pub use k8s_openapi::api::core::v1::Toleration;

pub use self::nodes::NodeClass;
use self::session::KubernetesManager;
pub use self::template::PodTemplate;

/// Reads results that are too large for a Pod.
#[async_trait]
pub trait Results: Send + Sync + 'static {
    /// Returns the content of a file. `None`: it does not exist.
    ///
    /// # Errors
    /// The file cannot be read now, for this reason.
    async fn read(&self, digest: &str) -> Result<Option<Bytes>, String>;
}

/// A namespace that runs tasks.
#[derive(Clone)]
pub struct KubernetesPool {
    /// The name that steps use. `default` is for steps that name no pool.
    pub name: String,
    /// Empty: the nodes' labels name the region.
    pub region: String,
    pub namespace: String,
    /// `None`: the account of the Pod that this process runs in, or the user's kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// The context in the kubeconfig. `None`: the current one.
    pub context: Option<String>,
    /// The image for steps that name none.
    pub image: String,
    /// The image that contains `/meson-executor`.
    pub executor_image: String,
    /// Memory that the executor uses in addition to its step, in MiB.
    pub executor_mib: u64,
    /// The variables of the executor for its cache, with the folder of the node.
    pub cache: Vec<(&'static str, String)>,
    /// The user and group id of steps.
    pub user: i64,
    /// Names of Secrets with credentials for image registries.
    pub pull_secrets: Vec<String>,
    pub service_account: Option<String>,
    pub spark: SparkSettings,
    pub priority_class: Option<String>,
    /// Additional labels of the Pods.
    pub labels: BTreeMap<String, String>,
    /// Additional environment variables of steps.
    pub environment: BTreeMap<String, String>,
    /// The resource of GPUs, like `nvidia.com/gpu`.
    pub gpu_resource: String,
    /// Empty: they are read from the cluster.
    pub nodes: Vec<NodeClass>,
    pub template: PodTemplate,
    /// Further templates, by the name of the class.
    pub node_templates: BTreeMap<String, PodTemplate>,
    pub results: Arc<dyn Results>,
    pub settings: Settings,
    /// Seed for the ids of pools and sessions.
    pub seed: u64,
}

#[async_trait]
impl Pool for KubernetesPool {
    async fn problems(&self) -> Result<Vec<String>, String> {
        match check::problems(Arc::new(self.clone())).await {
            Err(error @ SessionError::Unavailable(_)) => Err(error.to_string()),
            found => Ok(found.unwrap_or_else(|error| vec![error.to_string()])),
        }
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn region(&self) -> &str {
        &self.region
    }

    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn manager(&self, context: &BrokerContext) -> Result<Arc<dyn ResourceManager>, BoxError> {
        let pool = Arc::new(self.clone());
        Ok(Arc::new(KubernetesManager::new(
            pool,
            context.clock.clone(),
        )))
    }
}
