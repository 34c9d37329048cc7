//! A node whose data is lost, damaged or old stays out of service until the cluster grants it a new data folder.
//!
//! ```text
//!   this node                                        leader of the cluster's shard
//!   tells its Outage to each member that asks ─────► each shard works without it: grants a folder in the topology
//!   sets its data aside, starts with that folder ◄───┘
//!   receives each shard as a new replica ◄────────── jobs::reshape
//! ```
//!
//! The members ask at the node's known address. So a second process with its number, on another machine, gets no folder.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::ready;
use futures::stream::{FuturesUnordered, StreamExt};
use meson_consensus::{ConsensusNode, NodeId, Options};

use super::bootstrap::{self, BootstrapError, RUNBOOK, SHARDS};
pub use super::history::Outage;
use super::wire::{fetch_topology, newest_topology};
use crate::foundation::boxed;
use crate::foundation::coordinators::Coordinators;
use crate::foundation::topology::Topology;

/// The folder for replaced data, in the data folder. Only an operator deletes it.
pub const SET_ASIDE: &str = "set-aside";
pub const REPLACED: &str = "its data folder is an old one, which a repair has replaced";
const ASK_EVERY: Duration = Duration::from_millis(250);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl Outage {
    /// Waits for a grant, and passes the reason for that to `report`. Then replaces the node's data by an empty folder with these
    /// `options`. Returns the place of the former data.
    ///
    /// # Errors
    /// The data folder cannot be written.
    pub async fn repair(
        &self,
        data: &Path,
        mut options: Options,
        peers: &dyn Coordinators,
        mut report: impl FnMut(String),
    ) -> Result<PathBuf, BootstrapError> {
        let Some(request) = &self.request else {
            report(self.reason.clone());
            return std::future::pending().await;
        };
        let own = options.node_id;
        let is_granted = |it: &Topology| {
            it.repairs
                .get(&own)
                .is_some_and(|it| it.incarnation == *request)
        };
        let topology = loop {
            let others = peers.links().into_iter().map(|it| it.node);
            let newest = newest_topology(peers, others.collect(), ANSWER_TIMEOUT).await;
            if let Some(topology) = newest.filter(is_granted) {
                break topology;
            }
            report(format!(
                "{}; {}; see {RUNBOOK}",
                self.reason,
                obstacle(peers)
            ));
            tokio::time::sleep(ASK_EVERY).await;
        };
        options.folder = topology.folder_of(own);
        options.incarnation.clone_from(request);
        options.shards = topology.shards_to_open();
        // After a crash between these steps, the node has no usable shards, and asks again. It never uses a grant twice.
        let aside = set_aside(data, &options)?;
        topology.write(data)?;
        ConsensusNode::create(data.join(SHARDS), &options)?;
        Ok(aside)
    }
}

/// Returns whether the first member that answers knows a later folder of this node than its `own` topology. Raft is safe without
/// this, but the node would serve old data for a moment, such as revoked tokens.
#[boxed]
pub async fn is_replaced(node: NodeId, own: &Topology, peers: &dyn Coordinators) -> bool {
    let others = peers.links().into_iter();
    let answers = FuturesUnordered::from_iter(
        others.map(|it| fetch_topology(peers, it.node, ANSWER_TIMEOUT)),
    );
    let first = answers.filter_map(|it| ready(it.ok())).next().await;
    first.is_some_and(|it| it.folder_of(node) > own.folder_of(node))
}

fn obstacle(peers: &dyn Coordinators) -> String {
    let links = peers.links();
    if links.is_empty() {
        return "it knows no other node that could repair it".to_owned();
    }
    let problems = links
        .into_iter()
        .filter_map(|it| Some(format!("; cannot reach node {}: {}", it.node, it.problem?)));
    format!(
        "it keeps its data until a healthy majority without it can repair it{}",
        String::from_iter(problems)
    )
}

/// Moves the shards away, with copies of the small files that belong to them.
fn set_aside(data: &Path, options: &Options) -> Result<PathBuf, BootstrapError> {
    let numbered = |number: u64| data.join(SET_ASIDE).join(number.to_string());
    let aside = (1..=u64::MAX)
        .map(numbered)
        .find(|it| !it.exists())
        .unwrap_or_default();
    let failed = |source| BootstrapError::SetAside {
        to: aside.clone(),
        source,
    };
    let copy_files = || -> io::Result<()> {
        fs::create_dir_all(&aside)?;
        for entry in fs::read_dir(data)? {
            let entry = entry?;
            if entry.path().extension().is_some_and(|it| it == "json") {
                match fs::read(entry.path()) {
                    // That may be the reason for the repair.
                    Err(error) if meson_consensus::is_lost_data(&error) => {}
                    read => fs::write(aside.join(entry.file_name()), read?)?,
                }
            }
        }
        Ok(())
    };
    copy_files().map_err(failed)?;
    bootstrap::write_filled_record(data, options.incarnation.clone())?;
    if data.join(SHARDS).exists() {
        fs::rename(data.join(SHARDS), aside.join(SHARDS)).map_err(failed)?;
        File::open(&aside)
            .and_then(|it| it.sync_all())
            .map_err(failed)?;
    }
    Ok(aside)
}
