//! No committed checkpoint is lost, a stale attempt commits none, and a search keeps its scores and decisions.
//!
//! The users send the requests of the executors. They go on after a task is killed, like an executor that is cut off.

use std::{cell::RefCell, pin::pin, time::Duration};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream::FuturesUnordered};
use meson_core::{
    ids::{RunId, TaskId},
    run::{LaunchSpec, SavedFolder, view::RunView},
    search::Score,
    units::Bytes,
};
use meson_engine::Engine;
use meson_protocol::task::TrainingState;
use serde_json::json;
use tokio::time::sleep;

use super::users::{Users, compile};
use crate::sim::runs::read_run;
use meson_harness::check::search::{EPOCHS, loss, problems};

const POLL: Duration = Duration::from_millis(100);

pub(super) async fn checkpoints(users: Users) -> Result<String> {
    let definition = compile(&format!(
        "fit = work('sleep 9999', unreachable = '1s', {})
         workflow(name = 'training', flow = fit)",
        if users.one_in(2) {
            "gang = gang(tasks = 2)"
        } else {
            ""
        }
    ))?;
    let (tasks, mut runs) = (Tasks::new(&users, "fit", 12), 0);
    while users.go_on(runs) {
        let run = users.submit("ml", &definition, runs, json!({})).await;
        tasks.serve(&run).await?;
        runs += 1;
    }
    tasks.check()
}

pub(super) async fn search(users: Users) -> Result<String> {
    let definition = compile(
        "trial = work('sleep 9999', unreachable = '1s', outputs = ['own'])
         trials = search({'rate': uniform(0, 1)}, trial, minimize = 'loss', trials = 12, max_parallel = 4)
         best = best_trial(trials)
         workflow(name = 'search', flow = trials >> best)",
    )?;
    let (tasks, mut ended) = (Tasks::new(&users, "trial", EPOCHS), Vec::new());
    while users.go_on(ended.len()) {
        let run = users
            .submit("ads", &definition, ended.len(), json!({}))
            .await;
        ended.push(tasks.serve(&run).await?);
    }
    let listed = users.runs("search").await;
    for run in ended {
        let summary = listed.iter().find(|it| it.id.as_str() == run.id);
        let summary = summary.context("the list lacks a search")?.clone();
        let read = async |engine: Engine, run| read_run(&engine, run).await;
        let ((_, history), _) = users.request(summary, read).await;
        let best = run.steps.iter().find(|it| it.name == "best");
        let outputs = json!(best.context("the search has no result")?.outputs);
        let found = problems(&history.events, &outputs);
        ensure!(found.is_empty(), "{}: {}", run.id, found.join("\n"));
    }
    tasks.check()
}

/// Returns the digest of a checkpoint's folder, which differs for each task.
fn hash(task: &TaskId, epoch: u32) -> String {
    format!("{:032x}{:016x}{epoch:016x}", task.attempt.0, task.rank)
}

/// The tasks of one step. Each epoch but the last ends with a checkpoint.
struct Tasks<'a> {
    users: &'a Users,
    step: &'a str,
    epochs: u32,
    /// The acknowledged checkpoints, with their numbers.
    committed: RefCell<Vec<(TaskId, u32)>>,
}

impl<'a> Tasks<'a> {
    fn new(users: &'a Users, step: &'a str, epochs: u32) -> Self {
        Self {
            users,
            step,
            epochs,
            committed: RefCell::default(),
        }
    }

    fn launched(&self, run: &RunId) -> impl Iterator<Item = LaunchSpec> {
        let all = self.users.executions(self.step).into_iter();
        all.map(|it| it.spec).filter(move |it| it.task.run == *run)
    }

    fn later_attempts(&self, task: &TaskId) -> impl Iterator<Item = LaunchSpec> {
        self.launched(&task.run)
            .filter(|it| it.task.path == task.path && it.task.attempt > task.attempt)
    }

    /// Trains in each task of a run, until the run has succeeded.
    async fn serve(&self, run: &RunId) -> Result<RunView> {
        let mut ended = pin!(self.users.succeeded(run));
        let (mut running, mut seen) = (FuturesUnordered::new(), 0);
        loop {
            for spec in self.launched(run).skip(seen) {
                running.push(self.train(spec));
                seen += 1;
            }
            tokio::select! {
                biased;
                Some(result) = running.next() => result?,
                run = &mut ended => return run,
                () = sleep(POLL) => {}
            }
        }
    }

    async fn train(&self, spec: LaunchSpec) -> Result<()> {
        let task = &spec.task;
        let first = spec.checkpoint.map_or(0, |it| it.number) + 1;
        for epoch in first..=self.epochs {
            self.users.rest(1_500).await;
            let state = self.save(task, epoch).await?;
            if !state.is_current {
                return Ok(());
            }
            if state.is_paused {
                break;
            }
        }
        self.users.finish(task);
        Ok(())
    }

    /// Commits an epoch, and waits for the other tasks of a gang.
    async fn save(&self, task: &TaskId, epoch: u32) -> Result<TrainingState> {
        let folder = SavedFolder {
            hash: hash(task, epoch),
            bytes: Bytes(1),
        };
        let folder = (epoch < self.epochs).then_some((epoch, folder));
        let score = task.path.0.last().map(|it| Score(loss(*it, epoch).into()));
        let send = async |engine: Engine, (task, folder, score)| {
            engine.save_training(task, folder, score, None, None).await
        };
        loop {
            let is_stale = self.later_attempts(task).next().is_some();
            let request = (task.clone(), folder.clone(), score);
            let (state, _) = self.users.request(request, send).await;
            ensure!(!(is_stale && state.is_current), "the stale {task} may save");
            if !state.is_current || folder.is_none() {
                return Ok(state);
            }
            if state.checkpoints >= epoch {
                self.committed.borrow_mut().push((task.clone(), epoch));
                return Ok(state);
            }
            sleep(5 * POLL).await;
        }
    }

    /// Checks that later attempts have started with each committed checkpoint, or with a newer one.
    fn check(&self) -> Result<String> {
        let (committed, mut restored) = (self.committed.borrow(), 0);
        for (task, epoch) in &*committed {
            for later in self.later_attempts(task) {
                let found = later.checkpoint.filter(|it| it.number >= *epoch);
                let found = found.with_context(|| {
                    format!("{} lacks checkpoint {epoch} of {task}", later.task)
                })?;
                if found.number == *epoch {
                    let own = found.folders.get(task.rank as usize);
                    ensure!(
                        own.is_some_and(|it| it.digest.ends_with(&hash(task, *epoch))),
                        "{} got {own:?} as checkpoint {epoch} of {task}",
                        later.task
                    );
                    restored += 1;
                }
            }
        }
        Ok(format!(
            "{}: {} saved, {restored} restored",
            self.step,
            committed.len()
        ))
    }
}
