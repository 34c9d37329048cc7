//! Sends notifications to the targets in the configuration: webhooks, chats and commands.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use futures::FutureExt;
use futures::future::BoxFuture;
use meson_engine::Notifier;
use meson_protocol::notification::Notification;
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder};
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::Semaphore;

use crate::config::{Address, Config};
use crate::system;

/// Time limit for a request or a command.
const TIME_LIMIT: Duration = Duration::from_secs(20);
/// Notifications that one target gets at the same time. Further ones wait, so that a slow target does not
/// delay the others.
const PARALLEL: usize = 4;

/// All targets of this cluster.
pub(crate) struct Targets {
    targets: BTreeMap<String, Target>,
    client: Client,
    cluster: String,
    /// The page of a run. `{run}` stands for its id.
    run_page: Option<String>,
}

struct Target {
    address: Address,
    slots: Semaphore,
}

impl Targets {
    pub(crate) fn new(config: &Config) -> anyhow::Result<Self> {
        let targets = config.notify.iter().flatten().map(|(name, target)| {
            let address = target.address(name);
            let address = address.map_err(|(key, problem)| anyhow::anyhow!("{key}: {problem}"))?;
            let slots = Semaphore::new(PARALLEL);
            Ok((name.clone(), Target { address, slots }))
        });
        let url = config.http.advertise.first();
        let own_page = url.map(|url| format!("{}/runs/{{run}}", url.trim_end_matches('/')));
        // A redirect could lead to another service of the operator's network.
        let client =
            meson_http::build(|| anyhow::Ok(meson_http::client_builder().redirect(Policy::none())));
        Ok(Self {
            targets: targets.collect::<anyhow::Result<_>>()?,
            client: client.context("cannot create the HTTP client for notifications")?,
            cluster: config.node.cluster.clone(),
            run_page: config.http.run_page.clone().or(own_page),
        })
    }

    async fn deliver(&self, target: &str, notification: &Notification) -> Result<(), String> {
        let Some(Target { address, slots }) = self.targets.get(target) else {
            return Err("an operator has removed this target from the configuration".to_owned());
        };
        let _slot = slots.acquire().await;
        let mut notification = notification.clone();
        // Clusters may have runs with the same id.
        notification.id = format!("{}:{}", self.cluster, notification.id);
        let page = self.run_page.as_ref().zip(notification.data.run.as_ref());
        notification.data.link = page.map(|(page, run)| page.replace("{run}", run.as_str()));
        let attempt = async {
            match address {
                Address::Webhook { url, secret } => {
                    let body = encode(&notification)?;
                    let timestamp = system::wall_clock().as_secs();
                    let signature = secret.sign(&notification.id, timestamp, &body);
                    let request = self.client.post(url);
                    let request = request
                        .header("webhook-id", &notification.id)
                        .header("webhook-timestamp", timestamp)
                        .header("webhook-signature", signature)
                        .header(CONTENT_TYPE, "application/json");
                    request_accepted(request.body(body)).await
                }
                Address::Chat { url } => {
                    let message = json!({ "text": chat_text(&notification) });
                    request_accepted(self.client.post(url.expose()).json(&message)).await
                }
                Address::Command { program, arguments } => {
                    run_command(program, arguments, &encode(&notification)?).await
                }
            }
        };
        match tokio::time::timeout(TIME_LIMIT, attempt).await {
            Ok(result) => result,
            Err(_) => Err(format!("no answer within {} seconds", TIME_LIMIT.as_secs())),
        }
    }
}

impl Notifier for Targets {
    fn targets(&self) -> Option<Vec<String>> {
        Some(self.targets.keys().cloned().collect())
    }

    fn send<'n>(
        &'n self,
        target: &'n str,
        notification: &'n Notification,
    ) -> BoxFuture<'n, Result<(), String>> {
        self.deliver(target, notification).boxed()
    }
}

fn encode(notification: &Notification) -> Result<Vec<u8>, String> {
    serde_json::to_vec(notification).map_err(|error| error.to_string())
}

/// Sends a request. Any status except 2xx is an error. The body of the response is ignored.
async fn request_accepted(request: RequestBuilder) -> Result<(), String> {
    match request.send().await {
        Ok(response) if response.status().is_success() => Ok(()),
        Ok(response) => Err(format!("it answered with status {}", response.status())),
        Err(error) => Err(cause(error)),
    }
}

/// Returns the innermost error. The outer ones contain the URL, which may be secret.
pub(crate) fn cause(error: reqwest::Error) -> String {
    let error = anyhow::Error::new(error.without_url());
    error.root_cause().to_string()
}

/// Runs a program with `input`. It must exit with status 0. Its standard error goes to this program's log.
async fn run_command(program: &str, arguments: &[String], input: &[u8]) -> Result<(), String> {
    let child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn();
    let mut child = child.map_err(|error| format!("cannot start its program: {error}"))?;
    if let Some(mut stdin) = child.stdin.take() {
        // A program may exit without reading its input.
        let _ = stdin.write_all(input).await;
    }
    match child.wait().await {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("its program failed: {status}")),
        Err(error) => Err(format!("cannot wait for its program: {error}")),
    }
}

/// Returns the sentence for a chat. The three escaped characters could otherwise mention people or hide a link.
fn chat_text(notification: &Notification) -> String {
    let text = notification.text();
    let text = text
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;");
    match &notification.data.link {
        Some(link) => format!("{text} <{link}|show the run>"),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use meson_protocol::notification::NotifiedRun;

    use super::*;

    fn notification(reason: &str) -> Notification {
        Notification {
            id: "report-1:failed-0".to_owned(),
            kind: "run.failed".to_owned(),
            timestamp: "2026-12-23T06:00:00.000Z".to_owned(),
            data: NotifiedRun {
                workflow: "report".to_owned(),
                version: Some(1),
                run: Some("report-1".parse().unwrap()),
                owner: "".into(),
                reason: Some(reason.to_owned()),
                steps: Vec::new(),
                started_at: "2026-12-23T05:00:00.000Z".to_owned(),
                scheduled_at: None,
                link: None,
            },
        }
    }

    fn targets(targets: &[(&str, &[&str])]) -> Targets {
        let target = |(name, command): &(&str, &[&str])| {
            let mut words = command.iter().map(|word| (*word).to_owned());
            let address = Address::Command {
                program: words.next().unwrap(),
                arguments: words.collect(),
            };
            let slots = Semaphore::new(PARALLEL);
            ((*name).to_owned(), Target { address, slots })
        };
        Targets {
            targets: targets.iter().map(target).collect(),
            client: meson_http::client_builder().build().unwrap(),
            cluster: "test".to_owned(),
            run_page: Some("https://meson.example/runs/{run}".to_owned()),
        }
    }

    #[tokio::test]
    async fn command_reads_the_notification_from_its_input() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("input").display().to_string();
        let targets = targets(&[("save", &["tee", &file]), ("fail", &["false"])]);
        targets.send("save", &notification("x")).await.unwrap();
        let saved: serde_json::Value =
            serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
        assert_eq!(saved["id"], "test:report-1:failed-0");
        assert_eq!(saved["type"], "run.failed");
        assert_eq!(saved["data"]["link"], "https://meson.example/runs/report-1");
        let error = targets.send("fail", &notification("x")).await.unwrap_err();
        assert!(error.contains("exit status: 1"), "{error}");
        let error = targets.send("gone", &notification("x")).await.unwrap_err();
        assert!(error.contains("removed"), "{error}");
    }

    #[test]
    fn error_text_cannot_mention_people_in_a_chat() {
        let text = chat_text(&notification("<!channel> & more"));
        assert!(text.ends_with("&lt;!channel&gt; &amp; more"), "{text}");
    }
}
