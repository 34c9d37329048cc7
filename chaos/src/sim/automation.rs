//! Whole coordinators, with limits, signals, triggers, pauses and deployments of two owners.
//!
//! The users repeat each request until it is answered, so they know which runs must exist in the end.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use anyhow::{Result, ensure};
use futures::future::{FutureExt, join3};
use meson_core::{
    definition::Automation,
    ids::RunId,
    trigger::{EndState, Trigger},
    version::ClusterVersion,
};
use meson_engine::{Coverage, Engine, Submitter};
use meson_protocol::api::{RunSummary, SendSignal, StartRun, SubmitRun};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::sleep;

use super::{
    Report,
    client::Client,
    node::Release,
    operator::Operator,
    runs::{FAULTS, RECOVERY, simulate_coordinators, wait_for_versions},
    world::World,
};
use crate::load::schedule::idle_workflow;

/// The workflow with `max_runs = 1`.
const QUEUE: &str = "queue";
/// More than one coordinator puts into the stored queue of a limit.
const LONG_QUEUE: usize = 150;
const SHORT_QUEUE: usize = 10;
/// Time for late requests and runs that must not exist.
const QUIET: Duration = Duration::from_secs(5);

struct Users {
    client: Client,
    /// The node that gets the next request. It has answered the last one.
    node: Cell<u64>,
    faults_are_over: Rc<Cell<bool>>,
    /// What the users wait for, by story.
    waits: Rc<RefCell<BTreeMap<&'static str, String>>>,
}

/// A workflow with a trigger on a signal, and one of another owner that starts after it.
struct Episode {
    first: String,
    second: String,
    /// The signals that must start one run each.
    expected: BTreeSet<String>,
    /// A signal that may start one run. A late request may have paused the workflow again.
    uncertain: Option<String>,
}

fn by(owner: &str) -> Submitter {
    Submitter {
        owner: (!owner.is_empty()).then(|| owner.into()),
        token: None,
    }
}

impl Users {
    /// Repeats a request until it returns a value. Also returns the number of requests.
    async fn get<T: Send + 'static, F: Future<Output = Option<T>> + Send + 'static>(
        &self,
        request: impl Fn(Engine) -> F + Clone + Send + 'static,
    ) -> (T, u64) {
        let first = self.node.get();
        let (value, requests) = self.client.get(first, request).await;
        self.node.set(first + requests - 1);
        (value, requests)
    }

    /// Registers a workflow as an author with this owner, or as an operator.
    async fn deploy(&self, owner: &'static str, name: &str, automation: Automation) {
        let request = idle_workflow(name, automation);
        let deploy = move |engine: Engine| {
            let request = request.clone();
            async move { engine.deploy(request, by(owner)).await.ok() }
        };
        self.get(deploy).await;
    }

    async fn runs(&self, workflow: &str) -> Vec<RunSummary> {
        let workflow = workflow.to_owned();
        let list = move |engine: Engine| {
            let workflow = workflow.clone();
            async move {
                let page = engine.runs(None, 1_000, Some(&workflow), None, Coverage::Whole);
                Some(page.await.ok()?.items)
            }
        };
        self.get(list).await.0
    }

    /// Waits until the runs of a workflow meet a condition.
    async fn until(
        &self,
        (story, what): (&'static str, &str),
        workflow: &str,
        holds: impl Fn(&[RunSummary]) -> bool,
    ) {
        let text = format!("{what} of {workflow}");
        self.waits.borrow_mut().insert(story, text);
        while !holds(&self.runs(workflow).await) {
            sleep(Duration::from_millis(500)).await;
        }
        self.waits.borrow_mut().remove(story);
    }

    /// Queues runs behind one that is paused, and lets them run after the faults.
    async fn queue(&self, length: usize) -> Result<()> {
        let automation = Automation {
            max_runs: Some(1),
            ..Automation::default()
        };
        self.deploy("ads", QUEUE, automation).await;
        let holder = self.enqueue(0).await;
        let is_paused = |runs: &[RunSummary]| runs.iter().any(|run| run.state == "paused");
        self.until(("queue", "the first run"), QUEUE, is_paused)
            .await;
        // At the same time, so that the queue is long while most faults happen.
        futures::future::join_all((1..=length).map(|number| self.enqueue(number))).await;
        while !self.faults_are_over.get() {
            sleep(Duration::from_millis(500)).await;
        }
        let runs = self.runs(QUEUE).await;
        ensure!(
            runs.len() == length + 1,
            "{} keys have {} runs",
            length + 1,
            runs.len()
        );
        for run in runs.iter().filter(|run| run.id != holder) {
            ensure!(
                run.state == "queued",
                "the limit is exceeded: {} is {}",
                run.id,
                run.state
            );
        }
        let resume = move |engine: Engine| {
            let holder = holder.clone();
            async move {
                let has_ended = engine.summary(&holder).await.ok()?.finished_at.is_some();
                (has_ended || engine.resume(&holder, "").await.is_ok()).then_some(())
            }
        };
        self.get(resume).await;
        let have_succeeded = |runs: &[RunSummary]| runs.iter().all(|run| run.state == "succeeded");
        self.until(("queue", "the turn of each run"), QUEUE, have_succeeded)
            .await;
        Ok(())
    }

    /// Starts a run with a key. Run 0 pauses before its step.
    async fn enqueue(&self, number: usize) -> RunId {
        let request = StartRun {
            key: Some(number.to_string()),
            pause_before: (number == 0)
                .then(|| "nothing".to_owned())
                .into_iter()
                .collect(),
            ..StartRun::default()
        };
        let start = move |engine: Engine| {
            let request = request.clone();
            async move { engine.start_run(QUEUE, request, by("")).await.ok() }
        };
        self.get(start).await.0.id
    }

    /// Sends a signal, and returns the cause of its run.
    async fn signal(&self, name: &str, id: &str) -> String {
        let (signal, id) = (name.to_owned(), id.to_owned());
        let send = move |engine: Engine| {
            let (signal, id) = (signal.clone(), Some(id.clone()));
            let values = BTreeMap::new();
            async move {
                engine
                    .send_signal(
                        &signal,
                        "",
                        SendSignal {
                            id,
                            values,
                            owner: None,
                        },
                    )
                    .await
                    .ok()
            }
        };
        format!("{name}/{}", self.get(send).await.0.number)
    }

    /// Pauses or resumes a workflow. Returns whether the first request was answered.
    async fn set_paused(&self, workflow: &str, paused: bool) -> bool {
        let workflow = workflow.to_owned();
        let change = move |engine: Engine| {
            let workflow = workflow.clone();
            async move {
                match paused {
                    true => engine.pause_workflow(&workflow, "", "").await.ok(),
                    false => engine.resume_workflow(&workflow, "").await.ok(),
                }
            }
        };
        self.get(change).await.1 == 1
    }

    /// Sends signals before the deployment, after it, during a pause, and after the pause.
    async fn episode(&self, number: usize) -> Episode {
        let (first, second) = (format!("first{number}"), format!("second{number}"));
        let triggered = |trigger: Trigger| Automation {
            triggers: vec![trigger],
            ..Automation::default()
        };
        self.signal(&first, "early").await;
        let on_signal = triggered(Trigger::Signal(first.clone()));
        self.deploy("ml", &first, on_signal.clone()).await;
        let after = Trigger::After {
            workflow: first.clone(),
            state: EndState::Any,
        };
        self.deploy("ads", &second, triggered(after)).await;
        let mut expected = BTreeSet::from([self.signal(&first, "before").await]);
        // A pause drops events that have no run yet.
        self.until(("episodes", "a run"), &first, |runs| !runs.is_empty())
            .await;
        let is_certain = self.set_paused(&first, true).await;
        self.signal(&first, "ignored").await;
        let changed = Automation {
            max_runs: Some(2),
            ..on_signal
        };
        self.deploy("", &first, changed).await;
        self.set_paused(&first, false).await;
        let mut uncertain = Some(self.signal(&first, "after").await);
        expected.extend(uncertain.take_if(|_| is_certain));
        Episode {
            first,
            second,
            expected,
            uncertain,
        }
    }

    /// Returns the number of episodes.
    async fn episodes(&self, mut random: StdRng) -> Result<usize> {
        // In cluster version 2, triggers compare the clocks of coordinators, and lose events if a clock jumps.
        let is_upgraded = |engine: Engine| async move {
            (engine.cluster().version >= Some(ClusterVersion::V3.0)).then_some(())
        };
        self.get(is_upgraded).await;
        let mut episodes = Vec::new();
        while episodes.is_empty() || !self.faults_are_over.get() {
            episodes.push(self.episode(episodes.len()).await);
            sleep(Duration::from_millis(random.random_range(0..1_500))).await;
        }
        for episode in &episodes {
            let count = episode.expected.len();
            let are_there = |runs: &[RunSummary]| runs.len() >= count;
            self.until(("episodes", "all runs"), &episode.second, are_there)
                .await;
        }
        sleep(QUIET).await;
        for episode in &episodes {
            self.check(episode).await?;
        }
        Ok(episodes.len())
    }

    async fn check(&self, episode: &Episode) -> Result<()> {
        let Episode { first, second, .. } = episode;
        let (firsts, seconds) = (self.runs(first).await, self.runs(second).await);
        let mut found = causes(&firsts);
        found.dedup();
        ensure!(
            found.len() == firsts.len(),
            "a signal has two runs of {first}"
        );
        found.retain(|cause| Some(cause) != episode.uncertain.as_ref());
        let expected = &episode.expected;
        ensure!(
            found.iter().eq(expected),
            "{first} has runs for {found:?} instead of {expected:?}"
        );
        let ended: BTreeSet<String> = firsts.iter().map(|run| run.id.to_string()).collect();
        let found = causes(&seconds);
        ensure!(
            found.iter().eq(&ended),
            "{second} has runs for {found:?} instead of {ended:?}"
        );
        for (runs, owner) in [(&firsts, "ml"), (&seconds, "ads")] {
            for run in runs {
                ensure!(run.owner == owner, "{} belongs to {:?}", run.id, run.owner);
            }
        }
        Ok(())
    }

    /// Checks that two owners get different runs for the same key.
    async fn keys(&self) -> Result<()> {
        let request = SubmitRun {
            key: Some("once".to_owned()),
            ..SubmitRun::new(idle_workflow("keyed", Automation::default()).definition)
        };
        for owner in ["ml", "ads", "ml"] {
            let request = request.clone();
            let submit = move |engine: Engine| {
                let request = request.clone();
                async move { engine.submit_for(request, by(owner)).await.ok() }
            };
            self.waits
                .borrow_mut()
                .insert("keys", format!("the key of {owner}"));
            self.get(submit).await;
        }
        self.waits.borrow_mut().remove("keys");
        let runs = self.runs("keyed").await.len();
        ensure!(runs == 2, "the keys of two owners have {runs} runs");
        Ok(())
    }

    async fn work(self, installed: Release, seed: u64) -> Result<String> {
        let mut random = StdRng::seed_from_u64(seed);
        wait_for_versions(&self.client, installed).await;
        let operator = Operator {
            client: self.client.clone(),
            random: StdRng::seed_from_u64(random.random()),
        };
        let length = if random.random_ratio(1, 3) {
            LONG_QUEUE
        } else {
            SHORT_QUEUE
        };
        // Owners have their own keys after the upgrade.
        let keys = operator.work(installed).then(|()| self.keys());
        let (queue, episodes) = (
            Box::pin(self.queue(length)),
            Box::pin(self.episodes(random)),
        );
        let (queue, episodes, keys) = join3(queue, episodes, Box::pin(keys)).await;
        queue.and(keys)?;
        Ok(format!("{length} waiters and {} episodes", episodes?))
    }
}

/// Returns the causes of triggered runs, sorted.
fn causes(runs: &[RunSummary]) -> Vec<String> {
    let causes = runs.iter().filter_map(|run| run.tags.get("cause").cloned());
    let mut causes: Vec<String> = causes.collect();
    causes.sort();
    causes
}

/// Runs a simulation.
pub(super) fn run(seed: u64) -> Report {
    simulate_coordinators(seed, run_and_check)
}

fn run_and_check(world: &mut World, installed: Release) -> Result<String> {
    let (faults_are_over, waits) = (Rc::new(Cell::new(false)), Rc::default());
    let result = Rc::new(RefCell::new(None));
    world.add_clients(|wire, own, directory, seed| {
        let users = Users {
            client: Client {
                wire,
                own,
                directory,
            },
            node: Cell::new(1),
            faults_are_over: Rc::clone(&faults_are_over),
            waits: Rc::clone(&waits),
        };
        let result = Rc::clone(&result);
        async move {
            result.replace(Some(Box::pin(users.work(installed, seed)).await));
            std::future::pending().await
        }
    })?;
    world.trouble(FAULTS)?;
    faults_are_over.set(true);
    let limit = world.now + RECOVERY;
    loop {
        if let Some(result) = result.take() {
            return result;
        }
        ensure!(
            world.now < limit,
            "the users still wait: {:?}",
            waits.borrow().values()
        );
        world.pass(500)?;
    }
}
