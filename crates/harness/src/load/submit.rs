//! Submits one run as a client with retries does: it has an id of its own, and goes to one node after the
//! other until one reports that it is durable.

use std::time::Duration;

use anyhow::Result;
use meson_core::ids::RunId;
use meson_protocol::api::{Page, RunSummary, SubmitRun};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{Workload, is_automated};
use crate::{
    cluster::{Directory, Http},
    history::{Recorder, What},
};

/// How long one node may take to answer.
const ANSWER: Duration = Duration::from_secs(4);

/// How long a client tries.
const LIMIT: Duration = Duration::from_secs(20);

/// Pause before the next node is tried.
const PAUSE: Duration = Duration::from_millis(100);

/// Submits runs. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Submitter {
    pub(crate) http: Http,
    pub(crate) directory: Directory,
    pub(crate) workload: Workload,
    pub(crate) recorder: Recorder,
}

impl Submitter {
    pub(crate) fn body(&self, run: &str, workflow: &str) -> Result<Vec<u8>> {
        let definition = self.workload.definitions().get(workflow).cloned();
        let traces = self.directory.traces.display().to_string();
        let request = SubmitRun {
            id: Some(run.parse::<RunId>()?),
            params: [("traces".to_owned(), Value::String(traces))].into(),
            ..SubmitRun::new(definition.ok_or_else(|| anyhow::anyhow!("no workflow {workflow}"))?)
        };
        Ok(serde_json::to_vec(&request)?)
    }

    /// Submits a run to these nodes in turn. Returns whether it was acknowledged.
    pub(crate) async fn submit(&self, run: &str, workflow: &str, nodes: &[u64]) -> Result<bool> {
        let body = self.body(run, workflow)?;
        let deadline = Instant::now() + LIMIT;
        let mut last = String::new();
        let mut answered = false;
        for node in nodes.iter().cycle() {
            if Instant::now() > deadline {
                break;
            }
            let Some(url) = self.directory.nodes.get(node) else {
                continue;
            };
            self.recorder.note(What::Asked {
                run: run.to_owned(),
                workflow: workflow.to_owned(),
                node: *node,
            });
            let url = format!("{url}/v1/runs");
            match self.http.post(&url, body.clone(), ANSWER).await {
                Ok(answer) if (200..300).contains(&answer.status) => {
                    let (run, node) = (run.to_owned(), *node);
                    self.recorder.note(What::Acknowledged { run, node });
                    return Ok(true);
                }
                Ok(answer) if (400..500).contains(&answer.status) => {
                    last = answer.text();
                    answered = true;
                    break;
                }
                Ok(answer) => last = answer.text(),
                Err(error) => last = format!("{error:#}"),
            }
            sleep(PAUSE).await;
        }
        let (run, reason) = (run.to_owned(), last);
        self.recorder.note(if answered {
            What::Refused { run, reason }
        } else {
            What::Unknown { run, reason }
        });
        Ok(false)
    }

    /// Returns the shards of active runs, at most 100. `None`: no node answers.
    pub(crate) async fn busy_shards(&self) -> Option<Vec<u16>> {
        let page = self.running().await?;
        // A run that waits for a signal is not interrupted by a fault.
        let busy = page.items.iter().filter(|run| !is_automated(&run.workflow));
        Some(busy.map(|run| run.shard).collect())
    }

    /// Returns the number of active runs, at most 100. `None`: no node answers.
    pub(crate) async fn still_running(&self) -> Option<usize> {
        let page = self.running().await?;
        // A page may be empty although others follow.
        Some(page.items.len() + usize::from(page.next.is_some()))
    }

    async fn running(&self) -> Option<Page<RunSummary>> {
        self.read("/v1/runs?state=running&limit=100", ANSWER).await
    }

    /// Returns the state of a run, from any node.
    pub(crate) async fn state(&self, run: &str) -> Option<String> {
        let found: Value = self.read(&format!("/v1/runs/{run}"), ANSWER).await?;
        found["state"].as_str().map(str::to_owned)
    }

    /// Returns the first valid answer of any node. Each node has the time `limit`.
    pub(super) async fn read<T: DeserializeOwned>(&self, path: &str, limit: Duration) -> Option<T> {
        for url in self.directory.nodes.values() {
            let answer = self.http.get_within(&format!("{url}{path}"), limit).await;
            if let Some(found) = answer.and_then(|answer| answer.json()) {
                return Some(found);
            }
        }
        None
    }
}
