//! Plays a game on a cluster and on the model, and compares both after each move.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use meson_core::ids::RunId;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::model::{Game, Model, Move};
use super::source::{self, FUNCTION, SCRIPT};
use crate::combinations::cluster::{Cluster, Order, Puppet, Refusal, Request, RunRequest, Wait};
use crate::combinations::game::Key;
use crate::combinations::histories::Histories;

/// The time in which a paused run could start a process by mistake.
const PAUSE: Duration = Duration::from_millis(300);

/// Plays the moves of a game. `name` must be new in the cluster. Returns the number of processes.
///
/// # Errors
/// The first difference between the cluster and the model.
pub async fn play(cluster: &impl Cluster, game: &Game, name: &str) -> Result<u32> {
    let files = [(
        SCRIPT.to_owned(),
        source::script(game, name, &cluster.script()),
    )];
    let mut referee = Referee {
        cluster,
        submission: Request::Submit(files.into(), name.to_owned(), false),
        model: Model::new(&game.body),
        run: name.parse()?,
        histories: Histories::default(),
        function: None,
        puppets: BTreeMap::new(),
        last_order: None,
        processes: 0,
    };
    match Box::pin(referee.play(&game.moves)).await {
        Ok(()) => Ok(referee.processes),
        Err(fault) => Err(fault.context(referee.histories.describe() + "fault")),
    }
}

struct Referee<'a, C> {
    cluster: &'a C,
    submission: Request,
    model: Model<'a>,
    run: RunId,
    histories: Histories,
    /// The newest process of the function, and that of each running call by its site.
    function: Option<Puppet>,
    puppets: BTreeMap<u32, (Key, Puppet)>,
    /// The order that ends a call. After a fault, its next process gets it too.
    last_order: Option<(Key, Order)>,
    processes: u32,
}

fn function_in(run: &Value) -> &Value {
    let mut steps = run["steps"].as_array().into_iter().flatten();
    steps
        .find(|it| it["name"] == FUNCTION)
        .unwrap_or(&Value::Null)
}

impl<C: Cluster> Referee<'_, C> {
    async fn play(&mut self, moves: &[Move]) -> Result<()> {
        self.start().await?;
        self.settle().await.context("at the start")?;
        for (number, &chosen) in (1..).zip(moves) {
            let place = || format!("move {number}, {chosen:?}");
            self.model.play(chosen);
            self.carry_out(chosen).await.with_context(place)?;
            self.settle().await.with_context(place)?;
        }
        Ok(())
    }

    async fn ask(&self, request: RunRequest) -> Result<Value> {
        Box::pin(
            self.cluster
                .request(Request::Run(self.run.clone(), request)),
        )
        .await
    }

    async fn start(&mut self) -> Result<()> {
        let run = Box::pin(self.cluster.request(self.submission.clone())).await?;
        self.run = run["id"].as_str().unwrap_or_default().parse()?;
        self.histories = Histories::default();
        Ok(())
    }

    async fn carry_out(&mut self, chosen: Move) -> Result<()> {
        let retry = |from| RunRequest::Retry {
            from,
            condition: None,
        };
        let request = match chosen {
            Move::End(site, result) => return self.end_call(site, result).await,
            Move::EndInPause(site, result) => {
                self.ask(RunRequest::Pause).await?;
                self.end_call(site, result).await?;
                return self.end_pause().await;
            }
            Move::LoseFunction => {
                // A suspended function has no process to lose.
                if let Some(function) = self.function.take() {
                    self.cluster.order(&function, Order::Exit(1)).await;
                }
                return Ok(());
            }
            Move::Cancel | Move::ForceCancel => {
                self.puppets.clear();
                RunRequest::Cancel {
                    force: chosen == Move::ForceCancel,
                }
            }
            Move::Retry => retry(None),
            Move::RetryFrom(Some(step)) => retry(Some(format!("s{step}"))),
            Move::RetryFrom(None) => retry(Some(FUNCTION.to_owned())),
            Move::DeleteAndStart => {
                self.ask(RunRequest::Delete).await?;
                return self.start().await;
            }
        };
        self.ask(request).await.map(drop)
    }

    async fn end_call(&mut self, site: u32, result: Option<u32>) -> Result<()> {
        let (key, puppet) = self
            .puppets
            .remove(&site)
            .context("the site has no process")?;
        let order = result.map_or(Order::Exit(1), Order::Succeed);
        self.last_order = Some((key, order));
        self.cluster.order(&puppet, order).await;
        Ok(())
    }

    /// Checks that no call starts, and that a function without a running call frees its resources. Then resumes the run.
    async fn end_pause(&mut self) -> Result<()> {
        let (wait, running) = (Wait::of(self.cluster), self.puppets.len());
        sleep(PAUSE).await;
        while !C::HAS_FAULTS
            && running == 0
            && function_in(&self.ask(RunRequest::Read).await?)["state"] == "running"
        {
            ensure!(
                wait.again().await,
                "no suspension: the function keeps its process"
            );
        }
        self.admit().await?;
        ensure!(
            self.puppets.len() == running,
            "extra process: a call starts during the pause"
        );
        match self.ask(RunRequest::Resume).await {
            // A run without further calls ends during its pause.
            Err(error)
                if self.model.end().is_some()
                    && error.downcast_ref().is_some_and(Refusal::is_wrong_state) =>
            {
                self.compare_end().await
            }
            resumed => resumed.map(drop),
        }
    }

    /// Compares the new processes with the model.
    async fn admit(&mut self) -> Result<()> {
        for puppet in self.cluster.started() {
            self.processes += 1;
            if puppet.task.step == FUNCTION {
                self.function = Some(puppet);
                continue;
            }
            let (task, found) = (&puppet.task, json!(puppet.arguments));
            let key = Key::parse(&task.step, ["", &task.path.to_string()])
                .with_context(|| format!("extra process: {task} is unknown"))?;
            if C::HAS_FAULTS && self.histories.is_stale(&puppet, &key) {
                continue;
            }
            let Some((site, _)) = self
                .model
                .running()
                .into_iter()
                .find(|it| json!(it) == found)
            else {
                // With faults, it may replace a lost one. Otherwise it stays active, and `settle` reports that.
                ensure!(C::HAS_FAULTS, "extra process: {task} starts with {found}");
                if let Some((_, order)) = self.last_order.as_ref().filter(|it| it.0 == key) {
                    self.cluster.order(&puppet, *order).await;
                }
                continue;
            };
            if let Some((known, other)) = self.puppets.get(&site) {
                ensure!(
                    C::HAS_FAULTS && *known == key,
                    "extra process: {task} repeats {}",
                    other.task
                );
                if other.task.attempt > task.attempt {
                    continue;
                }
            }
            self.puppets.insert(site, (key, puppet));
        }
        Ok(())
    }

    /// Returns when the run has exactly the calls of the model, and each running one has its process.
    async fn settle(&mut self) -> Result<()> {
        let (wait, running, calls) = (
            Wait::of(self.cluster),
            self.model.running(),
            self.model.trace.calls.len(),
        );
        loop {
            let has_time = wait.again().await;
            self.admit().await?;
            Box::pin(self.histories.read(self.cluster, &self.run)).await?;
            let (busy, found) = (
                BTreeSet::from_iter(self.histories.busy()),
                self.histories.calls(&self.run),
            );
            let has_ended = self.histories.has_ended(&self.run);
            if (found, busy.len(), has_ended) == (calls, running.len(), self.model.end().is_some())
                && busy == BTreeSet::from_iter(self.puppets.values().map(|it| it.0.clone()))
            {
                self.last_order = None;
                return self.compare_end().await;
            }
            ensure!(
                has_time,
                "wrong calls: {busy:?} of {found} are active, instead of those with the arguments {running:?} of {calls}"
            );
        }
    }

    async fn compare_end(&self) -> Result<()> {
        let Some(end) = self.model.end() else {
            return Ok(());
        };
        let run = self.ask(RunRequest::Read).await?;
        ensure!(
            run["state"] == end,
            "wrong end: the run is {} instead of {end}, with the error {}",
            run["state"],
            run["error"]
        );
        let right = json!(
            self.model
                .trace
                .end
                .as_ref()
                .ok()
                .filter(|_| end == "succeeded")
        );
        let found = &function_in(&run)["outputs"]["result"];
        ensure!(
            *found == right,
            "wrong output: the function returns {found} instead of {right}"
        );
        Ok(())
    }
}
