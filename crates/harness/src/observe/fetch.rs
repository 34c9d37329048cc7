//! Reads the whole state of the cluster at the end.

use std::{collections::BTreeMap, path::Path, time::Duration};

use anyhow::{Context, Result, anyhow, bail};
use futures::future::try_join_all;
use meson_core::definition::Definition;
use meson_protocol::api::{ArtifactView, EventView, LogView, Page, ReplicasView, RunSummary};
use serde::de::DeserializeOwned;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep};

use crate::check::replicas::differences;
use crate::cluster::{Answer, Directory, Http, Leaders};
use crate::history::{ArtifactAtEnd, Effect, End, Replica, RunAtEnd, TaskAtEnd};
use crate::load::{DATA, SCHEDULED, is_automated};

/// Items per page: the most that a node returns.
const PAGE: usize = 1_000;

/// Number of attempts with all nodes. There is a pause in between, because a leader may be changing.
const TRIES: u32 = 40;
const PAUSE: Duration = Duration::from_millis(250);

/// How long a node may take to hash its records, while the others do the same.
const HASHED: Duration = Duration::from_secs(60);

/// Reads everything that the checks need. `has_own`: there are workflows of the user too. Fails if one of the
/// `members` does not show its replicas.
pub(crate) async fn fetch(
    http: &Http,
    directory: &Directory,
    workflows: &BTreeMap<String, Definition>,
    has_own: bool,
    members: &[u64],
) -> Result<End> {
    let asker = Asker { http, directory };
    let mut end = End {
        effects: Effect::read(&directory.traces)?,
        tasks: asker.tasks().await?,
        replicas: asker.replicas(members).await?,
        ..End::default()
    };
    for (summary, error) in asker.runs().await? {
        if summary.workflow == SCHEDULED {
            end.scheduled.extend(summary.scheduled_at);
            continue;
        }
        if is_automated(&summary.workflow) {
            continue;
        }
        let id = summary.id.to_string();
        let mut workflow = summary.workflow;
        if has_own && workflows.contains_key(&workflow) {
            workflow = workflow_of(&asker.ask(&format!("/v1/runs/{id}")).await?);
        }
        let run = RunAtEnd {
            workflow,
            shard: summary.shard,
            state: summary.state,
            error,
            events: asker.events(&id).await?,
        };
        end.artifacts
            .extend(asker.artifacts(&id, &run, workflows).await?);
        end.runs.insert(id, run);
    }
    Ok(end)
}

/// Returns the name under which the checks know the workflow of a run. A user may have chosen a name of the harness.
fn workflow_of(run: &Value) -> String {
    let name = run["workflow"].as_str().unwrap_or_default();
    match run["params"]["traces"].is_null() {
        true => format!("{name} (own)"),
        false => name.to_owned(),
    }
}

/// Reads only these runs, from a cluster that has others too. Leaves out those that do not exist.
pub(crate) async fn fetch_runs(http: &Http, directory: &Directory, ids: &[String]) -> Result<End> {
    let (asker, mut end) = (Asker { http, directory }, End::default());
    for id in ids {
        let path = format!("/v1/runs/{id}");
        if asker.any(&path).await?.status == 404 {
            continue;
        }
        let run: Value = asker.ask(&path).await?;
        let run = RunAtEnd {
            workflow: workflow_of(&run),
            shard: serde_json::from_value(run["shard"].clone())?,
            state: serde_json::from_value(run["state"].clone())?,
            error: run["error"].as_str().map(str::to_owned),
            events: asker.events(id).await?,
        };
        end.runs.insert(id.clone(), run);
    }
    Ok(end)
}

/// Returns the outputs of a run's last step.
pub(crate) async fn last_outputs(http: &Http, directory: &Directory, run: &str) -> Result<Value> {
    let run: Value = Asker { http, directory }
        .ask(&format!("/v1/runs/{run}"))
        .await?;
    let last = run["steps"].as_array().and_then(|steps| steps.last());
    Ok(last.map_or(Value::Null, |step| step["outputs"].clone()))
}

/// Reads from any node.
pub(crate) struct Asker<'a> {
    pub(crate) http: &'a Http,
    pub(crate) directory: &'a Directory,
}

impl Asker<'_> {
    /// Returns the first successful response of any node.
    pub(crate) async fn any(&self, path: &str) -> Result<Answer> {
        let mut last = "no answer".to_owned();
        for _ in 0..TRIES {
            for url in self.directory.nodes.values() {
                match self.http.get(&format!("{url}{path}")).await {
                    Some(answer) if answer.status < 500 => return Ok(answer),
                    Some(answer) => last = answer.text(),
                    None => {}
                }
            }
            sleep(PAUSE).await;
        }
        bail!("no node answers {path}: {last}")
    }

    pub(crate) async fn ask<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let answer = self.any(path).await?;
        answer
            .json()
            .with_context(|| format!("{path}: {}", answer.text()))
    }

    /// Writes a response to a file.
    pub(crate) async fn download(&self, path: &str, to: &Path, limit: Duration) -> Result<()> {
        let mut result = Err(anyhow!("the cluster has no nodes"));
        for url in self.directory.nodes.values() {
            result = self.http.download(&format!("{url}{path}"), to, limit).await;
            if result.is_ok() {
                break;
            }
        }
        result.with_context(|| format!("cannot download {path}"))
    }

    async fn runs(&self) -> Result<Vec<(RunSummary, Option<String>)>> {
        let mut runs = Vec::new();
        let mut after = String::new();
        loop {
            let page: Page<RunSummary> = self.ask(&format!("/v1/runs?limit={PAGE}{after}")).await?;
            for summary in page.items {
                let mut error = None;
                if summary.state != "succeeded" {
                    let run: Value = self.ask(&format!("/v1/runs/{}", summary.id)).await?;
                    error = run["error"].as_str().map(str::to_owned);
                }
                runs.push((summary, error));
            }
            match page.next {
                Some(next) => after = format!("&after={next}"),
                None => return Ok(runs),
            }
        }
    }

    pub(crate) async fn events(&self, run: &str) -> Result<Vec<EventView>> {
        let mut events: Vec<EventView> = Vec::new();
        loop {
            let after = events.last().map_or(0, |event| event.seq);
            let page: Vec<EventView> = self
                .ask(&format!("/v1/runs/{run}/events?limit={PAGE}&after={after}"))
                .await?;
            if page.is_empty() {
                return Ok(events);
            }
            events.extend(page);
        }
    }

    /// Returns the artifacts of the run's successful steps.
    async fn artifacts(
        &self,
        id: &str,
        run: &RunAtEnd,
        workflows: &BTreeMap<String, Definition>,
    ) -> Result<Vec<ArtifactAtEnd>> {
        let Some(definition) = workflows.get(&run.workflow) else {
            return Ok(Vec::new());
        };
        let mut found = Vec::new();
        for (_, step) in definition.steps() {
            let done = run.events.iter().any(|event| {
                event.step.as_deref() == Some(&step.name) && event.text.ends_with(": succeeded")
            });
            if !done {
                continue;
            }
            if run.workflow == DATA && !step.produces.is_empty() {
                found.push(self.log(id, &step.name).await?);
            }
            for artifact in &step.produces {
                // In the load, an artifact has the id of its run.
                let path = format!("/v1/artifacts/{}/{id}", artifact.name);
                let view: Option<ArtifactView> = self.any(&path).await?.json();
                let content = self.any(&format!("{path}/content")).await?;
                let read = (content.status == 200)
                    .then(|| format!("sha256:{}", hex::encode(Sha256::digest(&content.body))));
                // The content is known too: it is the id of the run. A step checks that of `DATA`.
                let right = run.workflow == DATA || content.body.as_ref() == id.as_bytes();
                found.push(ArtifactAtEnd {
                    run: id.to_owned(),
                    id: format!("{}/{id}", artifact.name),
                    digest: view.map(|view| view.digest),
                    found: read.map(|read| {
                        if right {
                            read
                        } else {
                            format!("{read} (wrong)")
                        }
                    }),
                });
            }
        }
        Ok(found)
    }

    /// Returns the log of the step that counts to 20,000, like an artifact. A log that states a missing end is right too.
    async fn log(&self, run: &str, step: &str) -> Result<ArtifactAtEnd> {
        let digest = |bytes: &[u8]| format!("sha256:{}", hex::encode(Sha256::digest(bytes)));
        let expected: String = (1..=20_000).map(|number| format!("{number}\n")).collect();
        let expected = digest(expected.as_bytes());
        let logs: Vec<LogView> = self.ask(&format!("/v1/runs/{run}/logs")).await?;
        let last = logs
            .iter()
            .filter(|it| it.step == step)
            .max_by_key(|it| it.attempt);
        let found = match last {
            Some(log) if log.missing.is_some() => Some(expected.clone()),
            Some(log) => Some(digest(
                &self
                    .any(&format!("/v1/tasks/{}/logs/stdout", log.task))
                    .await?
                    .body,
            )),
            None => None,
        };
        Ok(ArtifactAtEnd {
            run: run.to_owned(),
            id: format!("log of {step}"),
            digest: Some(expected),
            found,
        })
    }

    /// Returns each node's copy of each shard. Repeats for a while if they differ, because the last entries
    /// may still be on their way.
    async fn replicas(&self, members: &[u64]) -> Result<Vec<Replica>> {
        let began = Instant::now();
        let mut replicas = self.replicas_now(true, members, HASHED).await?;
        // A large state takes longer to arrive.
        let deadline = began + (began.elapsed() + PAUSE) * TRIES;
        while !same(&replicas) && Instant::now() < deadline {
            sleep(PAUSE).await;
            // A hash reads all records, and would slow down a node that catches up.
            if same(&self.replicas_now(false, members, HASHED).await?) || Instant::now() >= deadline
            {
                replicas = self.replicas_now(true, members, HASHED).await?;
            }
        }
        Ok(replicas)
    }

    /// Asks all nodes at once, so that a commit rarely falls between their answers. Without `digest`, the digests are empty.
    /// The `members` must answer within `limit`.
    async fn replicas_now(
        &self,
        digest: bool,
        members: &[u64],
        limit: Duration,
    ) -> Result<Vec<Replica>> {
        let leaders = Leaders::ask(self.http, self.directory).await;
        let mut views = Vec::new();
        let deadline = Instant::now() + limit;
        for (node, url) in &self.directory.nodes {
            let url = format!("{url}/v1/cluster/replicas?digest={digest}");
            views.push(async move {
                loop {
                    let answer = self.http.get_within(&url, limit).await;
                    let view = answer.as_ref().and_then(|it| it.json::<ReplicasView>());
                    if view.is_some() || !members.contains(node) {
                        return anyhow::Ok(view);
                    }
                    if Instant::now() >= deadline {
                        let last = answer.map_or_else(|| "no answer".to_owned(), |it| it.text());
                        bail!("cannot compare the replicas of node {node}: {url}: {last}");
                    }
                    sleep(PAUSE).await;
                }
            });
        }
        let mut replicas = Vec::new();
        for view in try_join_all(views).await?.into_iter().flatten() {
            replicas.extend(view.shards.into_iter().filter_map(|shard| {
                leaders.has_replica(view.node, shard.shard).then_some(())?;
                Some(Replica {
                    node: view.node,
                    shard: shard.shard,
                    applied: shard.applied_index,
                    digest: if digest { shard.digest? } else { String::new() },
                })
            }));
        }
        Ok(replicas)
    }

    /// Returns the tasks that are alive according to the Mesos masters.
    async fn tasks(&self) -> Result<Vec<TaskAtEnd>> {
        let mut tasks = Vec::new();
        for master in &self.directory.masters {
            tasks.extend(self.tasks_of(master).await?);
        }
        Ok(tasks)
    }

    async fn tasks_of(&self, master: &str) -> Result<Vec<TaskAtEnd>> {
        let url = format!("{master}/state");
        let answer = self
            .http
            .get(&url)
            .await
            .with_context(|| format!("the Mesos master {master} does not answer"))?;
        let state: Value = answer
            .json()
            .with_context(|| format!("invalid response of the Mesos master {master}"))?;
        let frameworks = state["frameworks"].as_array().into_iter().flatten();
        Ok(frameworks
            .flat_map(|framework| framework["tasks"].as_array().into_iter().flatten())
            .map(|task| TaskAtEnd {
                id: task["id"].as_str().unwrap_or_default().to_owned(),
                state: task["state"].as_str().unwrap_or_default().to_owned(),
            })
            .filter(|task| is_alive(&task.state))
            .collect())
    }
}

/// Returns whether all copies of each shard are equal.
fn same(replicas: &[Replica]) -> bool {
    differences(replicas).is_empty()
}

fn is_alive(state: &str) -> bool {
    matches!(
        state,
        "TASK_STAGING" | "TASK_STARTING" | "TASK_RUNNING" | "TASK_KILLING" | "TASK_UNREACHABLE"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_members_must_show_their_replicas() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let directory = Directory {
            nodes: BTreeMap::from([(2, format!("http://{}", silent.local_addr().unwrap()))]),
            masters: Vec::new(),
            traces: std::path::PathBuf::new(),
        };
        let (http, limit) = (Http::new().unwrap(), Duration::from_millis(10));
        let asker = Asker {
            http: &http,
            directory: &directory,
        };
        assert!(asker.replicas_now(true, &[], limit).await.is_ok());
        let error = asker.replicas_now(true, &[2], limit).await.unwrap_err();
        assert!(error.to_string().contains("replicas of node 2"), "{error}");
    }
}
