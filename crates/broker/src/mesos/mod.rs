//! Apache Mesos as a resource manager.
//!
//! ```text
//!   broker ── Command ──► session ──► translator (pure) ──► Call ──► master
//!     ▲                      │            ▲    │
//!     └─────── Event ────────┴────────────┼────┘
//!                                         └── offers, updates ◄── master
//! ```
//!
//! Mesos offers free resources to a framework and keeps them for it until it answers. So there is more to say than
//! the broker's commands: which offers are wanted, and for how long others may have them.
//!
//! * `client`: opens sessions, and describes the framework. `session`: sends calls and passes events on.
//! * `translator`: translates between the broker and the scheduler API, without clock or socket. Its parts:
//!   `offers` (capacity of an agent), `offer_demand` (SUPPRESS and REVIVE), `constraints` (which offers are useful),
//!   `status` (states and reasons of tasks), `launch` (ACCEPT), `executor` and `resources`.
//! * `scheduler`: broker and translator together, for simulations.
//!
//! It may import `manager`, `host`, `settings`, `metrics` and `start`, and `scheduler` also `state`. Mesos was retired in 2025; see
//! <https://attic.apache.org/projects/mesos.html>.

mod client;
mod constraints;
mod executor;
mod launch;
mod offer_demand;
mod offers;
pub(crate) mod resources;
mod scheduler;
mod session;
pub(crate) mod status;
#[cfg(test)]
mod tests;
mod translator;

use std::sync::Arc;

use meson_actors::BoxError;
use meson_mesos::client::Tls;
use meson_mesos::encoding::Encoding;
use meson_mesos::secret::Credential;

use self::client::Mesos;
pub use self::executor::{ExecutorTemplate, StepUsers};
pub(crate) use self::launch::OWNER_LABEL;
pub use self::scheduler::{Reaction, Scheduler};
pub use self::session::{Calls, start};
pub use self::translator::{OfferOptions, Translated, Translator};
use crate::host::BrokerContext;
use crate::manager::ResourceManager;
use crate::settings::Settings;
use crate::start::Pool;

/// A Mesos cluster that runs tasks.
#[derive(Debug, Clone)]
pub struct MesosPool {
    /// The name that steps use. `default` is for steps that name no pool.
    pub name: String,
    /// Empty: in no particular region.
    pub region: String,
    /// Addresses of the masters, or one `zk://` address.
    pub masters: Vec<String>,
    pub encoding: Encoding,
    pub credential: Option<Credential>,
    /// Certificates for https.
    pub tls: Option<Tls>,
    /// A web page about this framework.
    pub webui_url: Option<String>,
    /// Whether to use agents with GPUs.
    pub gpus: bool,
    /// Whether to use revocable resources, for preemptible steps.
    pub revocable: bool,
    /// Whether to use agents in other regions than the master's.
    pub region_aware: bool,
    pub settings: Settings,
    pub executor: ExecutorTemplate,
    pub users: StepUsers,
    /// Whether to tell the master which offers are useful, so that it sends no others.
    pub constrain_offers: bool,
    /// Seed for random delays.
    pub seed: u64,
}

#[async_trait::async_trait]
impl Pool for MesosPool {
    async fn problems(&self) -> Result<Vec<String>, String> {
        let problem = |error: String| {
            format!("cannot use a Mesos master: {error}; check `masters`, `tls` and `credential`")
        };
        match client::connect(self) {
            Ok(client) => client.reach().await.map(|_| Vec::new()).map_err(problem),
            Err(error) => Ok(vec![problem(error.to_string())]),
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
        Ok(Arc::new(Mesos::new(self, context)?))
    }
}
