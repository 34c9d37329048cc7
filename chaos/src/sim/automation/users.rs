//! The users of one story: their requests, and what they can observe outside of Meson.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    fmt::Display,
    ops::Range,
    path::Path,
    rc::Rc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use meson_core::{
    definition::Definition,
    ids::{RunId, TaskId},
    run::view::RunView,
};
use meson_dsl::{Memory, Options};
use meson_engine::{Coverage, Engine, EngineError, Submitter};
use meson_protocol::api::{DeployWorkflow, RunSummary, SendSignal, StartRun, SubmitRun};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::sim::{
    client::{Client, NODES},
    pool::Cluster,
    steps::Execution,
    world::EPOCH,
};

/// An owner. Empty: an operator, whose token has none.
pub(super) type Name = &'static str;

/// Time for late requests, and for runs that must not exist.
pub(super) const QUIET: Duration = Duration::from_secs(5);
/// The first and the longest pause between two looks at the cluster.
const POLL: Range<Duration> = Duration::from_millis(200)..Duration::from_secs(2);

/// What all stories share.
pub(super) struct Shared {
    pub(super) client: Client,
    pub(super) cluster: Cluster,
    pub(super) clocks_jump: bool,
    pub(super) faults_are_over: Cell<bool>,
    /// What the users wait for, by story.
    pub(super) waits: RefCell<BTreeMap<&'static str, String>>,
    /// Why the last request failed, by story.
    pub(super) errors: RefCell<BTreeMap<&'static str, String>>,
}

impl Shared {
    pub(super) fn new(client: Client, cluster: Cluster, clocks_jump: bool) -> Self {
        Self {
            client,
            cluster,
            clocks_jump,
            faults_are_over: Cell::new(false),
            waits: RefCell::default(),
            errors: RefCell::default(),
        }
    }
}

pub(super) struct Users {
    story: &'static str,
    pub(super) shared: Rc<Shared>,
    /// The node that gets the next request. It has answered the last one.
    node: Cell<u64>,
    random: RefCell<StdRng>,
}

/// Compiles a workflow file. `work(…)` in it is a `command(…)` with few resources.
pub(super) fn compile(text: &str) -> Result<Definition> {
    compile_files(&[("story.star", text)])
}

/// Compiles the first of these files, each with its name and its text.
pub(super) fn compile_files(texts: &[(&str, &str)]) -> Result<Definition> {
    let work = "def work(run, **more):\n  \
                return command(run = run, resources = {'cpus': 0.1, 'mem': '64m'}, **more)\n";
    let files = texts.iter().fold(Memory::new(), |files, (name, text)| {
        let lines: Vec<&str> = text.lines().map(str::trim_start).collect();
        files.with(*name, format!("{work}{}", lines.join("\n")))
    });
    let (first, _) = texts.first().context("there is no file")?;
    let compiled = meson_dsl::compile(Path::new(first), &files, &Options::default());
    let compiled = compiled.map_err(|error| anyhow!("{}", error.render(false, 100)))?;
    Ok(compiled.definition)
}

/// Returns the fields of a JSON object.
pub(super) fn fields(object: Value) -> BTreeMap<String, Value> {
    serde_json::from_value(object).unwrap_or_default()
}

/// Returns an output of a step, as text.
pub(super) fn output<'a>(run: &'a RunView, step: &str, name: &str) -> Result<&'a str> {
    let found = run.steps.iter().find(|it| it.name == step);
    let value = found.and_then(|step| step.outputs.get(name)?.as_str());
    value.with_context(|| format!("{} has no output {step}.{name}", run.id))
}

pub(super) fn have_ended(runs: &[RunSummary]) -> bool {
    runs.iter().all(|run| run.finished_at.is_some())
}

fn by(owner: Name) -> Submitter {
    Submitter {
        owner: (!owner.is_empty()).then(|| owner.into()),
        token: None,
    }
}

impl Users {
    pub(super) fn new(story: &'static str, shared: &Rc<Shared>, seed: u64) -> Self {
        Self {
            story,
            shared: Rc::clone(shared),
            node: Cell::new(1 + seed % 3),
            random: RefCell::new(StdRng::seed_from_u64(seed)),
        }
    }

    /// Returns the true time, in milliseconds since 1970.
    pub(super) fn now(&self) -> u64 {
        EPOCH + self.shared.client.wire.now()
    }

    pub(super) fn draw(&self, range: Range<u64>) -> u64 {
        self.random.borrow_mut().random_range(range)
    }

    /// Returns true in one of so many cases.
    pub(super) fn one_in(&self, cases: u64) -> bool {
        self.draw(0..cases) == 0
    }

    /// Waits for up to this number of milliseconds.
    pub(super) async fn rest(&self, ms: u64) {
        sleep(Duration::from_millis(self.draw(0..ms))).await;
    }

    /// Returns whether a story begins another round after this number of them.
    pub(super) fn go_on(&self, rounds: usize) -> bool {
        rounds == 0 || !self.shared.faults_are_over.get()
    }

    /// Returns the processes that were started for steps with this name.
    pub(super) fn executions(&self, step: &str) -> Vec<Execution> {
        let cluster = self.shared.cluster.lock();
        let all = cluster.mesos.executions.iter();
        all.filter(|it| it.spec.task.step == step)
            .cloned()
            .collect()
    }

    /// Lets the process of a task succeed now, if it still runs.
    pub(super) fn finish(&self, task: &TaskId) {
        self.shared.cluster.lock().mesos.finish(task, |_| {});
    }

    /// Sends the next request to this node.
    pub(super) fn turn_to(&self, node: u64) {
        self.node.set(node);
    }

    /// Repeats a request with a copy of `data` until it succeeds. Also returns whether the first request did. If it did
    /// not, the cluster may still handle it later.
    pub(super) async fn request<D, T, F>(
        &self,
        data: D,
        request: impl FnOnce(Engine, D) -> F + Copy + Send + 'static,
    ) -> (T, bool)
    where
        D: Clone + Send + 'static,
        T: Send + 'static,
        F: Future<Output = Result<T, EngineError>> + Send + 'static,
    {
        let mut is_first = true;
        loop {
            let (node, data) = (self.node.get(), data.clone());
            let client = &self.shared.client;
            match client.ask(node, move |engine| request(engine, data)).await {
                Some(Ok(value)) => {
                    self.shared.errors.borrow_mut().remove(self.story);
                    return (value, is_first);
                }
                Some(Err(error)) => {
                    let mut errors = self.shared.errors.borrow_mut();
                    errors.insert(self.story, error.to_string());
                }
                None => {}
            }
            is_first = false;
            self.node.set(node % NODES + 1);
            sleep(POLL.start).await;
        }
    }

    /// Waits until `look` returns a value.
    pub(super) async fn until<T>(
        &self,
        what: impl Display,
        look: impl AsyncFn() -> Option<T>,
    ) -> T {
        let waits = &self.shared.waits;
        let mut pause = POLL.start;
        loop {
            waits.borrow_mut().insert(self.story, what.to_string());
            if let Some(value) = look().await {
                waits.borrow_mut().remove(self.story);
                return value;
            }
            sleep(pause).await;
            pause = (pause * 2).min(POLL.end);
        }
    }

    pub(super) async fn until_faults_are_over(&self) {
        while !self.shared.faults_are_over.get() {
            sleep(POLL.start).await;
        }
    }

    /// Registers a workflow. Returns whether the first request succeeded.
    pub(super) async fn deploy(&self, owner: Name, definition: Definition) -> bool {
        let request = DeployWorkflow {
            code: Default::default(),
            tags: Default::default(),
            definition,
            bundle: None,
            note: String::new(),
        };
        let deploy = async |engine: Engine, (request, owner)| engine.deploy(request, owner).await;
        self.request((request, by(owner)), deploy).await.1
    }

    /// Pauses or resumes a workflow. Returns whether the first request succeeded.
    pub(super) async fn set_paused(&self, workflow: &str, paused: bool) -> bool {
        let change = async |engine: Engine, (workflow, paused): (String, bool)| match paused {
            true => engine.pause_workflow(&workflow, "", "").await,
            false => engine.resume_workflow(&workflow, "").await,
        };
        self.request((workflow.to_owned(), paused), change).await.1
    }

    /// Starts a run of a registered workflow, once for each key.
    pub(super) async fn start(&self, workflow: &str, key: impl Display, params: Value) -> RunId {
        let request = StartRun {
            key: Some(key.to_string()),
            params: fields(params),
            ..StartRun::default()
        };
        self.start_with(workflow, request).await
    }

    pub(super) async fn start_with(&self, workflow: &str, request: StartRun) -> RunId {
        let start = async |engine: Engine, (workflow, request): (String, StartRun)| {
            engine.start_run(&workflow, request, by("")).await
        };
        let data = (workflow.to_owned(), request);
        self.request(data, start).await.0.id
    }

    /// Starts a run of a file, once for each key.
    pub(super) async fn submit(
        &self,
        owner: Name,
        definition: &Definition,
        key: impl Display,
        params: Value,
    ) -> RunId {
        let request = SubmitRun {
            key: Some(key.to_string()),
            params: fields(params),
            ..SubmitRun::new(definition.clone())
        };
        self.submit_with(owner, request).await
    }

    pub(super) async fn submit_with(&self, owner: Name, request: SubmitRun) -> RunId {
        let submit = async |engine: Engine, (request, by)| engine.submit_for(request, by).await;
        self.request((request, by(owner)), submit).await.0.id
    }

    /// Sends a signal with the values `sender` and `word`, which is also its id. Returns the cause of a run that it starts.
    pub(super) async fn signal(&self, owner: Name, name: &str, word: &str) -> String {
        let request = SendSignal {
            id: Some(word.to_owned()),
            owner: Some(owner.into()),
            values: fields(json!({ "word": word, "sender": owner })),
        };
        let send = async |engine: Engine, (name, request): (String, SendSignal)| {
            engine.send_signal(&name, "", request).await
        };
        let sent = self.request((name.to_owned(), request), send).await;
        format!("{name}/{}", sent.0.number)
    }

    pub(super) async fn runs(&self, workflow: &str) -> Vec<RunSummary> {
        let list = async |engine: Engine, workflow: String| {
            let page = engine.runs(None, 1_000, Some(&workflow), None, Coverage::Whole);
            page.await
        };
        self.request(workflow.to_owned(), list).await.0.items
    }

    /// Waits until the runs of a workflow meet a condition, and returns them.
    pub(super) async fn until_runs(
        &self,
        what: &str,
        workflow: &str,
        holds: impl Fn(&[RunSummary]) -> bool,
    ) -> Vec<RunSummary> {
        let look = async || Some(self.runs(workflow).await).filter(|runs| holds(runs));
        self.until(format!("{what} of {workflow}"), look).await
    }

    /// Returns a run. `None`: it does not exist.
    pub(super) async fn find(&self, run: &RunId) -> Option<RunView> {
        let read = async |engine: Engine, run: RunId| match engine.run(&run).await {
            Err(error) if error.code() == "run_not_found" => Ok(None),
            found => found.map(|detail| Some(detail.run)),
        };
        self.request(run.clone(), read).await.0
    }

    /// Waits for the end of a run, and checks that it has this state.
    pub(super) async fn ended(&self, run: &RunId, state: &str) -> Result<RunView> {
        let look = async || match self.find(run).await {
            Some(run) if run.finished_at.is_none() => None,
            found => Some(found),
        };
        let found = self.until(format!("the end of {run}"), look).await;
        let found = found.with_context(|| format!("{run} was acknowledged, but is lost"))?;
        ensure!(
            found.state == state,
            "{run} has {}: {:?}",
            found.state,
            found.error
        );
        Ok(found)
    }

    pub(super) async fn succeeded(&self, run: &RunId) -> Result<RunView> {
        self.ended(run, "succeeded").await
    }
}
