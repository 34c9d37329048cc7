//! Looks at the spools of the pools that this node serves, so that it hands its shards over if it alone lacks one.

use std::path::PathBuf;

use meson_artifacts::Sight;
use tokio::time::sleep;

use super::LOOK_EVERY;
use super::silence::Silence;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::routing::Node;

pub(super) fn start(jobs: &Jobs, node: &Node) {
    for (pool, folder) in &node.options().spools {
        let input = (node.clone(), format!("pool.{pool}.spool"), folder.clone());
        jobs.start(
            &format!("watch the spool of {pool}"),
            AtLimit::Rest,
            input,
            watch,
        );
    }
}

async fn watch((node, section, folder): (Node, String, PathBuf)) {
    let report = |sight| node.set_spool_sight(&section, sight);
    let mut silence = Silence::new(&node, section.clone(), None, report);
    loop {
        // NFS asks its server when a folder is opened.
        if silence.ask(tokio::fs::read_dir(&folder)).await.is_ok() {
            report(Sight::Uses(String::new()));
        }
        sleep(LOOK_EVERY).await;
    }
}
