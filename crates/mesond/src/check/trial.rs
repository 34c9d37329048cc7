//! `mesond check --trial`: uses the running cluster.
//!
//! Only a real step tries the image, the volumes, the executor, and its connection to the coordinators. Only a real file shows
//! that two nodes have the same store, and not a copy of it.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use meson_artifacts::Digest;
use meson_core::resources::Resources;
use meson_protocol::api::{Explanation, FORWARDED_HEADER, RunAccepted};
use reqwest::{Method, RequestBuilder, Response};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::nodes::{Nodes, successful};

pub(super) const NOT_RUNNING: &str = "a trial needs a running coordinator on this node";
const POLL: Duration = Duration::from_millis(250);

/// Writes a file to the store of a region through each node, and reads it through the others. Returns the problems.
pub(super) async fn files(nodes: &Nodes, region: &str) -> Vec<String> {
    let mut problems = Vec::new();
    for writer in nodes.urls.keys().copied() {
        let content = format!("mesond check {:032x}\n", rand::random::<u128>());
        let path = format!("/v1/files/{}", Digest::of(content.as_bytes()));
        let write = nodes
            .request(Method::PUT, writer, &path)
            .query(&[("region", region), ("bytes", &content.len().to_string())]);
        if let Err(error) = served_there(write.body(content.clone())).await {
            problems.push(format!("cannot write through node {writer}: {error:#}"));
            continue;
        }
        for reader in nodes.urls.keys().filter(|it| **it != writer) {
            let read = async {
                let found = served_there(nodes.request(Method::GET, *reader, &path)).await?;
                ensure!(found.text().await? == content, "it has another content");
                Ok(())
            };
            if let Err(error) = read.await {
                problems.push(format!(
                    "node {reader} cannot read a file that node {writer} has written: {error:#}; give all nodes one store"
                ));
            }
        }
    }
    problems
}

async fn served_there(request: RequestBuilder) -> anyhow::Result<Response> {
    let response = successful(request.send().await?).await?;
    ensure!(
        !response.headers().contains_key(FORWARDED_HEADER),
        "it lacks a store, and passes its requests on"
    );
    Ok(response)
}

/// Runs a step in a pool. Cancels it after its first failure, or after `limit`.
pub(super) async fn step(nodes: &Nodes, pool: &str, limit: Duration) -> anyhow::Result<()> {
    let post = |path: &str, body: Value| nodes.request(Method::POST, nodes.own, path).json(&body);
    let RunAccepted { id, .. } = send(post("/v1/runs", workflow(pool))).await?;
    let path = format!("/v1/runs/{id}");
    let outcome = follow(nodes, &path, limit).await;
    if outcome.is_err() {
        // The run may have ended.
        let _ = send::<Value>(post(&format!("{path}/cancel"), json!({}))).await;
    }
    outcome.with_context(|| format!("run {id}"))
}

/// Returns a request for a step with an artifact, whose upload needs a coordinator and the store.
fn workflow(pool: &str) -> Value {
    let step = json!({
        "name": "trial",
        "kind": {"command": {"shell": "echo trial > \"$MESON_ARTIFACT_MESOND_CHECK\""}},
        "produces": [{"name": "mesond_check", "id": "trial"}],
        "resources": Resources::DEFAULT,
        "retries": 0,
        "pool": pool,
    });
    let definition = json!({
        "format": 1,
        "name": "mesond_check",
        "replication": "regional",
        "nodes": [{"parent": null, "kind": {"step": step}}],
        "root": 0,
    });
    json!({"definition": definition, "force": true})
}

async fn follow(nodes: &Nodes, path: &str, limit: Duration) -> anyhow::Result<()> {
    let (started, get) = (Instant::now(), |path: &str| {
        nodes.request(Method::GET, nodes.own, path)
    });
    loop {
        let run: Value = send(get(path)).await?;
        if run["state"] == "succeeded" {
            return Ok(());
        }
        let step = &run["steps"][0];
        if let Some(error) = step["error"].as_str().or(run["error"].as_str()) {
            bail!("{error}");
        }
        // Meson would repeat an infrastructure failure for minutes.
        let has_failed = step["retries_used"]["platform"].as_u64() > Some(0);
        if has_failed || started.elapsed() >= limit {
            let why: Explanation = send(get(&format!("{path}/steps/trial/explain"))).await?;
            let mut reasons = vec![why.summary];
            reasons.extend(why.reasons.into_iter().map(|it| it.text));
            let seconds = started.elapsed().as_secs();
            bail!("no success after {seconds} s: {}", reasons.join("; "));
        }
        sleep(POLL).await;
    }
}

async fn send<T: DeserializeOwned>(request: RequestBuilder) -> anyhow::Result<T> {
    let response = request.send().await.context(NOT_RUNNING)?;
    Ok(successful(response).await?.json().await?)
}
