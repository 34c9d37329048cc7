//! Work that must go on: runs, steps and triggers.

use std::fmt::Write;

use anyhow::{Result, bail, ensure};
use futures::future::join_all;
use meson_protocol::api::{RunAccepted, SubmitRun};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::{Prober, STEPS, SUBMISSION, Trial};
use crate::history::What;
use crate::load::compile_text;
use crate::locks::locked;
use crate::names::variant_name;
use crate::waiting::repeat;

/// The ends of the names of registered workflows, and what starts them.
const STARTS: [(&str, &str); 4] = [
    ("signal", "triggers = [on_signal(NAME)]"),
    ("after", "triggers = [after(NAME + \"_signal\")]"),
    ("schedule", "schedule = every(\"3s\", overlap = \"allow\")"),
    ("artifact", "triggers = [on_artifact(NAME)]"),
];

const FEATURES: &str = "features";

impl Prober {
    fn workflow_path(&self, kind: &str) -> String {
        format!("/v1/workflows/{}_{kind}", self.name)
    }

    pub(super) async fn deploy(&self, node: u64, deadline: Instant) -> Result<()> {
        for (kind, start) in STARTS {
            let text = format!(
                "NAME = {:?}\nnothing = noop()\nworkflow(name = NAME + \"_{kind}\", flow = nothing, replication = \"global\", {start})",
                self.name
            );
            let (path, body) = (
                self.workflow_path(kind),
                json!({ "definition": compile_text(&text)? }),
            );
            repeat(deadline, async || {
                self.call::<Value>(node, Method::PUT, &path, &body).await
            })
            .await?;
        }
        Ok(())
    }

    async fn signal(&self, node: u64, run: &str) -> Result<Value> {
        let path = format!("/v1/signals/{}", self.name);
        self.call(node, Method::POST, &path, &json!({ "id": run }))
            .await
    }

    /// Does nothing before the step waits, and after the decision.
    async fn approve(&self, node: u64, run: &str) {
        let path = format!("/v1/runs/{run}/steps/review/decision");
        let body = json!({ "verdict": "approve" });
        let _ = self.call::<Value>(node, Method::POST, &path, &body).await;
    }

    /// Lets the unfinished runs end, and deletes the registered workflows, through any node.
    pub(crate) async fn finish(&self, deadline: Instant) -> Result<()> {
        let unfinished = std::mem::take(&mut *locked(&self.unfinished));
        for run in &unfinished {
            let release = async || {
                for node in self.directory.nodes.keys() {
                    let _ = self.signal(*node, run).await;
                    self.approve(*node, run).await;
                    let found = self.get::<Value>(*node, &format!("/v1/runs/{run}")).await;
                    if found.is_ok_and(|it| it["finished_at"].is_string()) {
                        return Ok(());
                    }
                }
                bail!("the run {run} has not ended")
            };
            // The checks of the history report a run that has not ended.
            let _ = repeat(deadline, release).await;
        }
        for kind in STARTS.map(|(kind, _)| kind).into_iter().chain([FEATURES]) {
            let delete = async || {
                for node in self.directory.nodes.keys() {
                    let url = self.url(*node, &self.workflow_path(kind));
                    let answer = self
                        .http
                        .send(Method::DELETE, &url, Vec::new(), super::ANSWER)
                        .await;
                    if answer.is_ok_and(|it| it.status < 500) {
                        return Ok(());
                    }
                }
                bail!(
                    "cannot delete the workflows whose names begin with {}; use `mesonctl workflow delete`",
                    self.name
                )
            };
            repeat(deadline, delete).await?;
        }
        Ok(())
    }

    /// Returns a run if it has succeeded. Otherwise the error explains why not.
    async fn succeeded(&self, node: u64, run: &str, explains: bool) -> Result<Value> {
        let found: Value = self.get(node, &format!("/v1/runs/{run}")).await?;
        let state = found["state"].as_str().unwrap_or_default();
        if state == "succeeded" {
            return Ok(found);
        }
        let mut why = found["error"].as_str().unwrap_or_default().to_owned();
        if why.is_empty() && explains {
            let explained: Value = self.get(node, &format!("/v1/runs/{run}/explain")).await?;
            why = explained["steps"][0]["summary"]
                .as_str()
                .unwrap_or_default()
                .to_owned();
        }
        bail!("the run {run} is {state}: {why}")
    }
}

impl Trial<'_> {
    fn pools(&self) -> impl Iterator<Item = &String> {
        let has_broker = |pool: &String| {
            let shard = self.prober.brokers.get(pool);
            shard.is_none_or(|it| !self.lost_shards.contains(it))
        };
        self.prober
            .pools
            .iter()
            .filter(move |it| has_broker(it) && !self.loss.pools.contains(it))
    }

    fn is_late(&self) -> bool {
        Instant::now() >= self.deadline
    }

    /// Submits a workflow, with the same id in each try.
    async fn submit(&self, node: u64, text: &str) -> Option<String> {
        let (prober, request) = (self.prober, OnceCell::new());
        let prepare = async || {
            let definition = compile_text(text)?;
            let path = format!(
                "/v1/run-id?workflow={}&replication={}",
                definition.name,
                variant_name(definition.replication)
            );
            let id = Some(prober.get::<RunAccepted>(node, &path).await?.id);
            anyhow::Ok(serde_json::to_value(SubmitRun {
                id,
                ..SubmitRun::new(definition)
            })?)
        };
        let submit = async || {
            prober
                .call(
                    node,
                    Method::POST,
                    "/v1/runs",
                    request.get_or_try_init(prepare).await?,
                )
                .await
        };
        let RunAccepted { id } = self.expect(node, SUBMISSION, submit).await?;
        prober.recorder.note(What::ProbeRun {
            run: id.to_string(),
        });
        Some(id.to_string())
    }

    /// Starts a run in the region of a node, with a step in each surviving pool.
    pub(super) async fn steps(&self, node: u64) -> Option<()> {
        let prober = self.prober;
        let is_home_lost = locked(&prober.homes)
            .get(&node)
            .is_some_and(|it| self.lost_shards.contains(it));
        let replication = if is_home_lost { "global" } else { "regional" };
        let (mut text, mut flow) = ("nothing = noop()\n".to_owned(), "nothing".to_owned());
        for (index, pool) in self.pools().enumerate() {
            writeln!(text, "pool_{index} = command(run = \"true\", pool = {pool:?}, resources = {{\"cpus\": 0.1, \"mem\": \"32m\"}})").ok()?;
            write!(flow, " | pool_{index}").ok()?;
        }
        write!(
            text,
            "workflow(name = \"{}_steps\", replication = {replication:?}, flow = {flow})",
            prober.name
        )
        .ok()?;
        let run = self.submit(node, &text).await?;
        if !locked(&prober.homes).contains_key(&node) {
            let read = async || prober.get::<Value>(node, &format!("/v1/runs/{run}")).await;
            let shard = repeat(self.deadline, read).await.ok()?["shard"].as_u64()?;
            locked(&prober.homes).insert(node, u16::try_from(shard).ok()?);
        }
        self.expect(node, STEPS, async || {
            prober.succeeded(node, &run, self.is_late()).await.map(drop)
        })
        .await
    }

    /// Starts a run with each kind of step, which also fires each kind of trigger. Returns its id.
    pub(super) async fn features(&self, node: u64) -> Option<String> {
        let (prober, pool) = (self.prober, self.pools().next().map_or("", String::as_str));
        let has_store = !self.loss.store && !pool.is_empty();
        let text = format!(
            "NAME = {:?}\nPOOL = {pool:?}\nHAS_STORE = {}\n{}",
            prober.name,
            u8::from(has_store),
            include_str!("features.star")
        );
        // Only the artifacts of a registered workflow fire triggers.
        let (path, key) = (
            prober.workflow_path(FEATURES),
            prober.recorder.now().to_string(),
        );
        let start = async || {
            let body = json!({ "definition": compile_text(&text)? });
            prober
                .call::<Value>(node, Method::PUT, &path, &body)
                .await?;
            prober
                .call(
                    node,
                    Method::POST,
                    &format!("{path}/runs"),
                    &json!({ "key": key }),
                )
                .await
        };
        let RunAccepted { id } = self.expect(node, "deployment and start", start).await?;
        let run = id.to_string();
        prober.recorder.note(What::ProbeRun { run: run.clone() });
        self.expect(node, "signal", async || prober.signal(node, &run).await)
            .await;
        let ended = async || {
            prober.approve(node, &run).await;
            prober.succeeded(node, &run, self.is_late()).await
        };
        let Some(ended) = self.expect(node, "each kind of step", ended).await else {
            locked(&prober.unfinished).push(run.clone());
            return Some(run);
        };
        let kinds = STARTS
            .iter()
            .filter(|(kind, _)| has_store || *kind != "artifact");
        join_all(kinds.map(|(kind, _)| self.has_started(node, kind, &ended["created_at"]))).await;
        Some(run)
    }

    async fn has_started(&self, node: u64, kind: &str, since: &Value) {
        let started = async || {
            let workflow: Value = self
                .prober
                .get(node, &self.prober.workflow_path(kind))
                .await?;
            let is_new = |run: &Value| {
                run["state"] == "succeeded" && run["created_at"].as_str() >= since.as_str()
            };
            ensure!(
                workflow["recent"]
                    .as_array()
                    .is_some_and(|runs| runs.iter().any(is_new)),
                "it has started no run"
            );
            Ok(())
        };
        self.expect(node, &format!("start by {kind}"), started)
            .await;
    }
}
