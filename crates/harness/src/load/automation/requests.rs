//! The requests of the owners. Each is repeated until a node answers it, and then noted.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use meson_core::definition::Definition;
use meson_dsl::{Memory, Options, compile};
use meson_protocol::api::{Page, RunAccepted, RunSummary, SignalSent};
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{Answer, Directory, Http},
    history::{
        Automation, Effect, Recorder,
        automation::{
            AutomatedRun, BRIEF, CACHED, CONSUMER, FOLLOWER, PRODUCERS, QUEUE, RESTING, Signal,
            Started,
        },
    },
    locks::locked,
};

const FILES: [(&str, &str); 10] = [
    (QUEUE, include_str!("queue.star")),
    ("queries", include_str!("queries.star")),
    (PRODUCERS[0], include_str!("producer.star")),
    (PRODUCERS[1], include_str!("producer.star")),
    (CONSUMER, include_str!("consumer.star")),
    (FOLLOWER, include_str!("follower.star")),
    (RESTING, include_str!("resting.star")),
    ("waiting", include_str!("waiting.star")),
    (CACHED, include_str!("cached.star")),
    (BRIEF, include_str!("brief.star")),
];

/// How long one node may take to answer.
const ANSWER: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(250);

/// Returns whether a workflow belongs to this load.
pub(crate) fn is_automated(workflow: &str) -> bool {
    FILES.iter().any(|(name, _)| *name == workflow)
}

/// Compiles the workflows. In their files, `TRACES` is the file for executions, and `OWNER` the end of the workflow's name.
fn compile_all(traces: &Path) -> Result<BTreeMap<&'static str, Definition>> {
    let mut definitions = BTreeMap::new();
    for (name, text) in FILES {
        let text = text
            .replace("\"TRACES\"", &format!("{traces:?}"))
            .replace("OWNER", name.rsplit('-').next().unwrap_or_default());
        let files = Memory::new()
            .with("traced.star", include_str!("../workflows/traced.star"))
            .with("main.star", text);
        let mut compiled = compile(Path::new("main.star"), &files, &Options::default())
            .map_err(|error| anyhow!("cannot compile {name}: {}", error.render(false, 100)))?;
        // The coordinators may run the previous release.
        compiled
            .definition
            .set_format(meson_core::definition::FORMAT_1);
        definitions.insert(name, compiled.definition);
    }
    Ok(definitions)
}

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Users {
    http: Http,
    directory: Directory,
    recorder: Recorder,
    /// How long a request is repeated.
    patience: Duration,
    traces: PathBuf,
    definitions: Arc<BTreeMap<&'static str, Definition>>,
    known: Arc<Mutex<Automation>>,
}

impl Users {
    pub(super) fn new(
        http: &Http,
        directory: &Directory,
        recorder: &Recorder,
        patience: Duration,
    ) -> Result<Self> {
        let traces = directory.traces.with_extension("automation");
        Ok(Self {
            http: http.clone(),
            directory: directory.clone(),
            recorder: recorder.clone(),
            patience,
            definitions: Arc::new(compile_all(&traces)?),
            traces,
            known: Arc::default(),
        })
    }

    pub(super) fn result(&self, problem: Option<String>) -> Result<Automation> {
        Ok(Automation {
            problem,
            effects: Effect::read(&self.traces)?,
            ..locked(&self.known).clone()
        })
    }

    /// Returns the first answer of a node that is not a server error.
    async fn ask(&self, method: Method, path: &str, body: &Value) -> Result<Answer> {
        let deadline = Instant::now() + self.patience;
        let mut last = String::new();
        let mut nodes = self.directory.nodes.values().cycle();
        // Each node gets a share of the requests.
        nodes.nth(locked(&self.known).started.len() % self.directory.nodes.len());
        for url in nodes.take_while(|_| Instant::now() < deadline) {
            let (url, body) = (format!("{url}/v1/{path}"), serde_json::to_vec(body)?);
            let body = if method == Method::GET {
                Vec::new()
            } else {
                body
            };
            match self.http.send(method.clone(), &url, body, ANSWER).await {
                Ok(answer) if answer.status < 500 => return Ok(answer),
                Ok(answer) => last = answer.text(),
                Err(error) => last = format!("{error:#}"),
            }
            sleep(PAUSE).await;
        }
        bail!("no node answers {method} {path}: {last}")
    }

    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Value,
    ) -> Result<T> {
        let answer = self.ask(method.clone(), path, &body).await?;
        let refused = || format!("{method} {path} is refused: {}", answer.text());
        answer.json().with_context(refused)
    }

    pub(super) async fn send(&self, method: Method, path: &str, body: Value) -> Result<()> {
        self.call::<Value>(method, path, body).await.map(drop)
    }

    fn definition(&self, workflow: &str) -> Result<&Definition> {
        let found = self.definitions.get(workflow);
        found.with_context(|| format!("unknown workflow {workflow}"))
    }

    pub(super) async fn deploy(&self, workflow: &str) -> Result<()> {
        let body = json!({ "definition": self.definition(workflow)? });
        let path = format!("workflows/{workflow}");
        self.send(Method::PUT, &path, body).await
    }

    /// Starts a run of the queue. It pauses before these steps.
    pub(super) async fn enqueue(&self, key: &str, pause_before: &[&str]) -> Result<String> {
        let body = json!({ "key": key, "pause_before": pause_before });
        let path = format!("workflows/{QUEUE}/runs");
        self.start(&path, body, QUEUE, "ads").await
    }

    /// Starts a run of a file.
    pub(super) async fn submit(
        &self,
        workflow: &str,
        owner: &str,
        key: &str,
        params: Value,
    ) -> Result<String> {
        let definition = Definition {
            owner: owner.into(),
            ..self.definition(workflow)?.clone()
        };
        let body = json!({ "definition": definition, "key": key, "params": params });
        self.start("runs", body, workflow, owner).await
    }

    async fn start(&self, path: &str, body: Value, workflow: &str, owner: &str) -> Result<String> {
        let asked_at = self.recorder.now();
        let accepted: RunAccepted = self.call(Method::POST, path, body).await?;
        locked(&self.known).started.push(Started {
            run: accepted.id.to_string(),
            workflow: workflow.to_owned(),
            owner: owner.to_owned(),
            asked_at,
            is_deleted: false,
        });
        Ok(accepted.id.to_string())
    }

    /// Sends the signal `go`. It must start a run of each of the `receivers`.
    pub(super) async fn signal(&self, word: &str, receivers: &[&str]) -> Result<()> {
        let body = json!({ "id": word, "values": { "word": word } });
        let sent: SignalSent = self.call(Method::POST, "signals/go", body).await?;
        locked(&self.known).signals.push(Signal {
            word: word.to_owned(),
            cause: format!("go/{}", sent.number),
            receivers: receivers.iter().map(|it| (*it).to_owned()).collect(),
        });
        Ok(())
    }

    /// Waits until a run has this state, or does not exist any more.
    pub(super) async fn until(&self, run: &str, state: &str) -> Result<()> {
        let deadline = Instant::now() + self.patience;
        let path = format!("runs/{run}");
        loop {
            let answer = self.ask(Method::GET, &path, &Value::Null).await?;
            if answer.status == 404
                || answer
                    .json::<Value>()
                    .is_some_and(|it| it["state"] == state)
            {
                return Ok(());
            }
            let is_early = Instant::now() < deadline;
            ensure!(is_early, "{run} is not {state}: {}", answer.text());
            sleep(PAUSE).await;
        }
    }

    pub(super) async fn delete(&self, run: &str) -> Result<()> {
        self.until(run, "succeeded").await?;
        let path = format!("runs/{run}");
        let answer = self.ask(Method::DELETE, &path, &Value::Null).await?;
        // 404: an earlier request has deleted it.
        let is_gone = matches!(answer.status, 200 | 404);
        ensure!(is_gone, "cannot delete {run}: {}", answer.text());
        for started in &mut locked(&self.known).started {
            started.is_deleted |= started.run == run;
        }
        Ok(())
    }

    /// Resumes the run that holds the slot of the queue.
    pub(super) async fn release(&self, holder: &str) -> Result<()> {
        locked(&self.known).released_at = self.recorder.now();
        let path = format!("runs/{holder}/resume");
        // If the request is repeated, the run may have ended.
        self.ask(Method::POST, &path, &Value::Null).await?;
        self.until(holder, "succeeded").await
    }

    /// Reads all runs, until they have ended and each signal has its runs.
    pub(super) async fn until_complete(&self) -> Result<()> {
        loop {
            let mut runs = Vec::new();
            for (workflow, _) in FILES {
                runs.extend(self.runs(workflow).await?);
            }
            let is_complete = {
                let mut known = locked(&self.known);
                (known.runs, known.read_at) = (runs, self.recorder.now());
                known.is_complete()
            };
            if is_complete {
                return Ok(());
            }
            sleep(4 * PAUSE).await;
        }
    }

    async fn runs(&self, workflow: &str) -> Result<Vec<AutomatedRun>> {
        let (mut runs, mut after) = (Vec::new(), String::new());
        loop {
            let path = format!("runs?workflow={workflow}&limit=200{after}");
            let page: Page<RunSummary> = self.call(Method::GET, &path, Value::Null).await?;
            runs.extend(page.items.into_iter().map(|mut run| AutomatedRun {
                id: run.id.to_string(),
                workflow: run.workflow,
                owner: run.owner.to_string(),
                state: run.state,
                cause: run.tags.remove("cause"),
            }));
            match page.next {
                Some(next) => after = format!("&after={next}"),
                None => return Ok(runs),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_workflows_compile_and_have_their_names() {
        for (name, definition) in compile_all(Path::new("/traces")).unwrap() {
            assert_eq!(definition.name, name);
        }
    }
}
