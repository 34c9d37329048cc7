//! Commits what each node finds in its own files and mounts, so that no node has its own truth.
//!
//! * [`settings`]: the shared sections of its configuration. [`stores`]: the identity of each store.
//! * [`spools`]: the shared folders of its pools. [`silence`]: places that do not answer.
//! * [`addresses`]: the new address of a node that has moved.

mod addresses;
mod settings;
mod silence;
mod spools;
pub(crate) mod stores;

use std::time::Duration;

use crate::foundation::supervision::{AtLimit, Jobs};
use crate::routing::Node;

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Starts the jobs. They run until the engine shuts down.
pub(crate) fn start(jobs: &Jobs, node: &Node) {
    jobs.start(
        "compare settings",
        AtLimit::Rest,
        node.clone(),
        settings::run,
    );
    if node.options().addresses.is_some() {
        jobs.start(
            "follow addresses",
            AtLimit::Rest,
            node.clone(),
            addresses::run,
        );
    }
    stores::start(jobs, node);
    spools::start(jobs, node);
}
