//! `mesond check --trial`: runs a step in a pool, through the running coordinator of this node.
//!
//! Only a real step tries the image, the volumes, the executor, and its connection to the coordinators.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use meson_core::resources::Resources;
use meson_core::units::Timestamp;
use meson_protocol::api::{Explanation, RunAccepted};
use reqwest::{Client, RequestBuilder};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::certificates::Certificates;
use crate::config::Config;
use crate::system;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(250);
/// Each request has its own token. It lasts long enough for clocks that differ.
const TOKEN_SECONDS: u64 = 600;

struct Trial {
    http: Client,
    /// The URL of `/v1/runs`.
    runs: String,
    secret: meson_protocol::token::ClusterSecret,
}

/// Runs the step. Cancels it after its first failure, or after `limit`.
pub(crate) async fn run(config: &Config, pool: &str, limit: Duration) -> anyhow::Result<()> {
    let trial = Trial::new(config).context("a trial needs a running coordinator on this node")?;
    let submit = trial.http.post(&trial.runs).json(&workflow(pool));
    let RunAccepted { id, .. } = trial.send(submit).await?;
    let url = format!("{}/{id}", trial.runs);
    let outcome = trial.follow(&url, limit).await;
    if outcome.is_err() {
        let cancel = trial.http.post(format!("{url}/cancel")).json(&json!({}));
        // The run may have ended.
        let _ = trial.send::<Value>(cancel).await;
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

/// Returns a client that trusts these CA certificates. `None`: those of the system.
pub(crate) fn client(authority: Option<String>) -> reqwest::Result<reqwest::Client> {
    let builder = || meson_http::client_builder().timeout(REQUEST_TIMEOUT);
    match authority {
        Some(pem) => builder()
            .tls_certs_only(reqwest::Certificate::from_pem_bundle(pem.as_bytes())?)
            .build(),
        None => meson_http::build(|| Ok(builder())),
    }
}

impl Trial {
    fn new(config: &Config) -> anyhow::Result<Self> {
        let secret = meson_protocol::secret::read(&config.secret_file()?)?;
        let (http, cluster) = (&config.http, config.cluster.as_ref());
        let member = cluster.and_then(|it| it.own(config.node.id));
        let named = member.map(|it| &it.http).or(http.advertise.first());
        let listen = || format!("{}://{}", http.scheme(), http.listen);
        let url = named.cloned().unwrap_or_else(listen);
        Ok(Self {
            http: client(Certificates::authority_of(config, &secret)?)?,
            runs: format!("{}/v1/runs", url.trim_end_matches('/')),
            secret,
        })
    }

    async fn follow(&self, url: &str, limit: Duration) -> anyhow::Result<()> {
        let started = Instant::now();
        loop {
            let run: Value = self.send(self.http.get(url)).await?;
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
                let explain = self.http.get(format!("{url}/steps/trial/explain"));
                let why: Explanation = self.send(explain).await?;
                let mut reasons = vec![why.summary];
                reasons.extend(why.reasons.into_iter().map(|it| it.text));
                let seconds = started.elapsed().as_secs();
                bail!("no success after {seconds} s: {}", reasons.join("; "));
            }
            sleep(POLL).await;
        }
    }

    async fn send<T: DeserializeOwned>(&self, request: RequestBuilder) -> anyhow::Result<T> {
        let expires_at = Timestamp((system::now().0 / 1000 + TOKEN_SECONDS) * 1000);
        let token = self.secret.offline_token(expires_at, rand::random());
        let response = request.bearer_auth(token.text()).send().await;
        let response = response.context("a trial needs a running coordinator on this node")?;
        let status = response.status();
        let body = response.text().await?;
        ensure!(
            status.is_success(),
            "the coordinator answers {status}: {body}"
        );
        Ok(serde_json::from_str(&body)?)
    }
}
