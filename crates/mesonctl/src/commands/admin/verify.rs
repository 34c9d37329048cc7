//! `mesonctl cluster verify`: looks for damaged files, and for replicas that differ.

use std::time::Duration;

use meson_protocol::api::{ClusterView, Integrity, Verification, Verified};

use crate::api::client::Client;
use crate::failure::Failure;
use crate::output::show;

/// The coordinators read all their data at a limited rate.
const TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

pub(super) async fn run(client: &Client, json: bool) -> Result<(), Failure> {
    // Selects a coordinator that responds, because the slow request is not retried elsewhere.
    let _: ClusterView = client.get("/v1/cluster", &[]).await?;
    let slow = client.for_slow_requests(TIMEOUT)?;
    let found: Verification = slow.post("/v1/cluster/verify", &()).await?;
    show::print(json, &found, |found| {
        let nodes = found.nodes.iter().map(|it| line("node", it));
        nodes
            .chain(found.shards.iter().map(|it| line("shard", it)))
            .collect()
    })?;
    match found.result {
        Integrity::Single | Integrity::Intact => Ok(()),
        Integrity::Unknown => Err(Failure::unreachable(
            "cannot verify all data; repeat the command when all coordinators are up and run this release",
        )),
        Integrity::Damaged => Err(Failure::RunFailed(
            "the cluster has damaged data; see docs/operations/runbooks/damaged-data.md".to_owned(),
        )),
    }
}

fn line(kind: &str, part: &Verified) -> String {
    let result = match part.result {
        Integrity::Single => "single",
        Integrity::Intact => "intact",
        Integrity::Unknown => "unknown",
        Integrity::Damaged => "damaged",
    };
    format!("{result:8} {kind} {}: {}\n", part.id, part.detail)
}
