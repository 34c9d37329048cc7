//! A registered workflow that starts every second, while faults happen.

use std::time::Duration;

use anyhow::{Result, bail};
use meson_core::definition::{Automation, Definition, FORMAT_1, Node, NodeKind, Step, StepKind};
use meson_core::ids::NodeId;
use meson_core::schedule::{Overlap, Schedule, Times};
use meson_core::units;
use meson_protocol::api::DeployWorkflow;
use reqwest::Method;
use tokio::time::sleep;

use crate::cluster::{Directory, Http};

/// The name of the workflow.
pub const SCHEDULED: &str = "tick";

const LIMIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(250);
/// Number of attempts with all nodes.
const TRIES: u32 = 240;

/// Returns the request that registers the workflow, and starts its schedule.
#[must_use]
pub fn request() -> DeployWorkflow {
    let automation = Automation {
        schedule: Some(Schedule {
            times: Times::Every(units::Duration::from_secs(1)),
            overlap: Overlap::Allow,
            // Longer than any outage.
            catchup: Some(units::Duration::from_secs(86_400)),
            jitter: None,
        }),
        ..Automation::default()
    };
    let definition = Definition {
        // The coordinators may run the previous release.
        format: FORMAT_1,
        name: SCHEDULED.to_owned(),
        doc: String::new(),
        params: Vec::new(),
        owner: "".into(),
        region: String::new(),
        replication: meson_core::definition::Replication::Global,
        residency: Default::default(),
        retention: None,
        automation,
        nodes: vec![Node {
            parent: None,
            kind: NodeKind::Step(Box::new(Step::new("nothing", StepKind::Noop))),
        }],
        root: NodeId(0),
    };
    DeployWorkflow {
        code: Default::default(),
        tags: Default::default(),
        definition,
        bundle: None,
        note: String::new(),
    }
}

/// Registers the workflow, which starts it.
///
/// # Errors
/// No node accepts it.
pub(crate) async fn begin(http: &Http, directory: &Directory) -> Result<()> {
    let path = format!("/v1/workflows/{SCHEDULED}");
    let body = serde_json::to_vec(&request())?;
    send(http, directory, Method::PUT, &path, body).await
}

/// Stops the schedule.
///
/// # Errors
/// No node accepts it.
pub(crate) async fn end(http: &Http, directory: &Directory) -> Result<()> {
    let path = format!("/v1/workflows/{SCHEDULED}/pause");
    send(http, directory, Method::POST, &path, b"{}".to_vec()).await
}

async fn send(
    http: &Http,
    directory: &Directory,
    method: Method,
    path: &str,
    body: Vec<u8>,
) -> Result<()> {
    let mut last = "no answer".to_owned();
    for _ in 0..TRIES {
        for url in directory.nodes.values() {
            let url = format!("{url}{path}");
            match http.send(method.clone(), &url, body.clone(), LIMIT).await {
                Ok(answer) if (200..300).contains(&answer.status) => return Ok(()),
                Ok(answer) => last = answer.text(),
                Err(error) => last = format!("{error:#}"),
            }
        }
        sleep(PAUSE).await;
    }
    bail!("no node accepts {method} {path}: {last}")
}
