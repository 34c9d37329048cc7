//! Keeps requests away from a place that is not the cluster's store, such as the empty folder below a lost mount.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// The object with the [`StoreId`].
pub const ID_OBJECT: &str = "store.json";
/// The longest time that a request waits at [`Gate::Undecided`].
const DECIDED_WITHIN: Duration = Duration::from_secs(8);

/// The identity of a store. A copy of the store has it too. Any cluster may write it, so it says nothing about the owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreId {
    /// A random text.
    pub id: String,
    /// The id of the store that the cluster has given up for this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
}

/// Which requests of this process reach a store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Gate {
    #[default]
    Open,
    /// Requests wait for some seconds.
    Undecided,
    /// A folder must have this id before each request, and after each write. A bucket does not vanish in silence.
    Expects(String),
    /// Requests fail with this cause and remedy.
    Closed(String),
}

/// What a coordinator finds at the address of a store, as it reports that to the others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sight {
    /// It has not looked yet.
    #[default]
    Unknown,
    /// The store does not respond.
    Silent,
    /// It uses the store with this id. Empty: that store has none yet.
    Uses(String),
    /// It expects the cluster to agree on this store soon. `None`: the store has no id yet.
    Awaits(Option<String>),
    /// It would use this store, but other nodes see another one.
    Offers(Option<String>),
    /// It finds another store than that of the cluster, or none.
    Lacks,
}

impl Sight {
    /// Returns whether the coordinator certainly cannot use the cluster's store.
    #[must_use]
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::Offers(_) | Self::Lacks)
    }
}

/// Waits for a decision. Returns the id that the store must have, or why no request may pass.
pub(crate) async fn pass(gate: &watch::Sender<Gate>) -> Result<Option<String>, String> {
    if *gate.borrow() == Gate::Undecided {
        let mut changes = gate.subscribe();
        let decided = changes.wait_for(|it| *it != Gate::Undecided);
        let _ = Box::pin(tokio::time::timeout(DECIDED_WITHIN, decided)).await;
    }
    match &*gate.borrow() {
        Gate::Open => Ok(None),
        Gate::Expects(id) => Ok(Some(id.clone())),
        Gate::Closed(problem) => Err(problem.clone()),
        Gate::Undecided => Err(
            "the cluster has not agreed on this store yet; start most of its coordinators"
                .to_owned(),
        ),
    }
}
