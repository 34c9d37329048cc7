//! Plays a game on a cluster and on the model, and compares both after each move.
//!
//! The text of each fault begins with its kind and a colon.

mod compare;
mod search;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use meson_core::ids::RunId;
use serde_json::Value;
use tokio::time::timeout;

use super::cluster::{Cluster, Order, Puppet, Request, RunRequest, Wait};
use super::game::{Game, Key, Kind, Move, Node, Process, Reaction, Removal};
use super::histories::Histories;
use super::model::Model;
use super::source::{self, Files};

/// The retention of a game that expires, and the longest time between two deletions.
const EXPIRY: Duration = Duration::from_mins(1 + 10);

/// Plays the moves of a game, and then lets its run end. `name` must be new in the cluster. Returns the number of processes.
///
/// # Errors
/// The first difference between the cluster and the model.
pub async fn play(cluster: &impl Cluster, game: &Game, name: &str) -> Result<u32> {
    let mut referee = Referee {
        cluster,
        flow: &game.flow,
        name,
        files: source::files(game, name, &cluster.script()),
        model: Model::new(&game.flow),
        run: (name.parse()?, 0),
        backup: None,
        keys: 0,
        histories: Histories::default(),
        arrived: Vec::new(),
        puppets: BTreeMap::new(),
        last_order: None,
        processes: 0,
    };
    let Err(fault) = Box::pin(referee.play(&game.moves)).await else {
        return Ok(referee.processes);
    };
    let _ = referee.busy_steps().await;
    Err(fault.context(referee.histories.describe() + "fault"))
}

struct Referee<'a, C> {
    cluster: &'a C,
    flow: &'a Node,
    name: &'a str,
    files: Files,
    model: Model<'a>,
    /// The run with its idempotency key, now and in the backup.
    run: (RunId, u32),
    backup: Option<(RunId, u32)>,
    keys: u32,
    histories: Histories,
    /// Processes that are not compared yet.
    arrived: Vec<Puppet>,
    /// The processes of each execution of the model.
    puppets: BTreeMap<u32, Vec<Puppet>>,
    /// The order that ends a step. After a fault, its next process gets it too.
    last_order: Option<(Key, Order)>,
    processes: u32,
}

impl<C: Cluster> Referee<'_, C> {
    async fn play(&mut self, moves: &[Move]) -> Result<()> {
        self.begin().await.context("at the start")?;
        for (number, chosen) in (1..).zip(moves) {
            if self.model.possible_moves().contains(chosen) {
                self.turn(chosen)
                    .await
                    .with_context(|| format!("move {number}, {chosen:?}"))?;
            }
        }
        let leads_on = |it: &Move| matches!(it, Move::Resume | Move::Succeed(_));
        while let Some(chosen) = self.model.possible_moves().into_iter().find(leads_on) {
            self.turn(&chosen)
                .await
                .with_context(|| format!("after the moves, {chosen:?}"))?;
        }
        Ok(())
    }

    fn wait(&self) -> Wait {
        Wait::of(self.cluster)
    }

    fn has(&self, kind: Kind) -> bool {
        self.flow.all().iter().any(|it| it.kind == kind)
    }

    async fn request(&self, request: Request) -> Result<Value> {
        Box::pin(self.cluster.request(request)).await
    }

    async fn ask(&self, request: RunRequest) -> Result<Value> {
        self.request(Request::Run(self.run.0.clone(), request))
            .await
    }

    async fn submit(&self, files: Files, key: u32, force: bool) -> Result<RunId> {
        let run = self
            .request(Request::Submit(
                files,
                format!("{}-{key}", self.name),
                force,
            ))
            .await?;
        Ok(run["id"].as_str().unwrap_or_default().parse()?)
    }

    async fn begin(&mut self) -> Result<()> {
        if self.has(Kind::Process(Process::Limited)) {
            self.request(Request::SetLimit).await?;
        }
        if self.has(Kind::Promote) {
            self.request(Request::Deploy(source::served(self.name)))
                .await?;
        }
        self.start(false).await?;
        self.settle().await
    }

    async fn start(&mut self, force: bool) -> Result<()> {
        self.run.0 = self.submit(self.files.clone(), self.run.1, force).await?;
        self.histories = Histories::default();
        if self.has(Kind::Signal) {
            self.request(Request::Signal(self.name.to_owned())).await?;
        }
        Ok(())
    }

    async fn turn(&mut self, chosen: &Move) -> Result<()> {
        let printer = match chosen {
            Move::Succeed(key) if !C::HAS_FAULTS && !self.flow.kind_of(key.0).has_own_loop() => {
                self.puppets_of(key)
                    .pop()
                    .map(|it| (it.task, self.execution(key)))
            }
            _ => None,
        };
        let urgent = Box::pin(self.carry_out(chosen)).await?;
        self.model.play(chosen);
        if let Some(urgent) = urgent {
            self.await_urgent(urgent).await?;
        }
        self.settle().await?;
        if let Some((task, number)) = printer {
            self.expect("wrong log", Request::Log(task), |log| {
                *log == format!("{number}\n")
            })
            .await?;
        }
        self.compare_results().await
    }

    /// Returns the urgent run of a preemption.
    async fn carry_out(&mut self, chosen: &Move) -> Result<Option<RunId>> {
        let (name, step) = (self.name.to_owned(), |id: &u32| format!("s{id}"));
        let of_run = |request| Request::Run(self.run.0.clone(), request);
        let retry = |from, condition| of_run(RunRequest::Retry { from, condition });
        let request = match chosen {
            Move::Succeed(key) | Move::Fail(key) if self.flow.kind_of(key.0) == Kind::Approval => {
                of_run(RunRequest::Decide {
                    step: key.clone(),
                    approves: matches!(chosen, Move::Succeed(_)),
                })
            }
            Move::Succeed(key)
            | Move::Fail(key)
            | Move::Crash(key)
            | Move::Save(key)
            | Move::SaveAlone(key) => {
                return self.direct(key, chosen).await.map(|()| None);
            }
            Move::Preempt(key, reaction) => {
                let order = match reaction {
                    Reaction::Saves => Order::Save(self.model.run.nodes[key].saved + 1),
                    Reaction::Leaves => Order::Succeed(0),
                    Reaction::Finishes => Order::Succeed(self.execution(key)),
                };
                return self
                    .preempt(
                        &self.puppets_of(key),
                        *reaction != Reaction::Finishes,
                        order,
                    )
                    .await
                    .map(Some);
            }
            Move::Skip(key) => of_run(RunRequest::Skip(key.clone())),
            Move::Pause => of_run(RunRequest::Pause),
            Move::Resume => of_run(RunRequest::Resume),
            Move::Cancel => of_run(RunRequest::Cancel { force: false }),
            Move::ForceCancel => of_run(RunRequest::Cancel { force: true }),
            Move::Retry => retry(None, None),
            Move::RetryFrom(id) => retry(Some(step(id)), None),
            Move::RetryWhere(each, index, from) => retry(
                from.as_ref().map(step),
                Some(format!(
                    "{} == {index}",
                    source::index(*each, self.flow.kind_of(*each))
                )),
            ),
            Move::Again(removal, force) => {
                self.remove(*removal).await?;
                return self.start(*force).await.map(|()| None);
            }
            Move::SetAlias => Request::SetAlias(name),
            Move::AliasBack => Request::AliasBack(name),
            // With or without a refusal, the alias must keep its content.
            Move::HideAlias => {
                return self
                    .request(Request::HideAlias(name))
                    .await
                    .map_or(Ok(None), |_| Ok(None));
            }
            Move::Backup => {
                self.backup = Some(self.run.clone());
                Request::Backup
            }
            Move::Restore => {
                self.run = self.backup.take().context("there is no backup")?;
                self.histories = Histories::default();
                Request::Restore
            }
        };
        self.request(request).await.map(|_| None)
    }

    async fn remove(&mut self, removal: Removal) -> Result<()> {
        match removal {
            Removal::Keep => {
                self.keys += 1;
                self.run.1 = self.keys;
            }
            Removal::Delete => drop(self.ask(RunRequest::Delete).await?),
            Removal::Expire => {
                let mut wait = self.wait();
                wait.limit += EXPIRY;
                while !self.ask(RunRequest::Read).await?.is_null() {
                    ensure!(
                        wait.again().await,
                        "no expiry: the run outlasts its retention"
                    );
                }
            }
        }
        Ok(())
    }

    fn execution(&self, key: &Key) -> u32 {
        self.model.run.nodes[key].execution
    }

    /// Returns the processes of a step, by rank.
    fn puppets_of(&self, key: &Key) -> Vec<Puppet> {
        let mut all = self
            .puppets
            .get(&self.execution(key))
            .cloned()
            .unwrap_or_default();
        all.sort_by_key(|it| it.task.rank);
        all
    }

    /// Returns whether all have carried out the order, and wait for another one.
    async fn order(&self, puppets: &[Puppet], order: Order) -> Result<bool> {
        let answers = join_all(puppets.iter().map(|it| self.cluster.order(it, order)));
        let answers = timeout(self.cluster.patience(), answers).await.ok();
        Ok(!answers
            .with_context(|| format!("endless wait: {order:?} does not return"))?
            .contains(&false))
    }

    /// Lets the processes of a step make a move.
    async fn direct(&mut self, key: &Key, chosen: &Move) -> Result<()> {
        let (puppets, success) = (self.puppets_of(key), Order::Succeed(self.execution(key)));
        let save = Order::Save(self.model.run.nodes[key].saved + 1);
        let last = match (chosen, self.flow.kind_of(key.0)) {
            (_, Kind::Process(Process::Trials(search))) => {
                return Box::pin(self.search(key, search)).await;
            }
            (Move::Save(_), _) => {
                while !self.order(&self.puppets_of(key), save).await? {
                    ensure!(
                        C::HAS_FAULTS,
                        "failed save: {key:?} cannot commit its checkpoint"
                    );
                    self.puppets.remove(&self.execution(key));
                    self.settle().await?;
                }
                return Ok(());
            }
            (Move::SaveAlone(_), _) => {
                self.order(&puppets[1..], success).await?;
                ensure!(
                    !self.order(&puppets[..1], save).await?,
                    "wrong save: rank 0 alone commits a checkpoint"
                );
                success
            }
            (Move::Crash(_), _) => return self.order(&puppets, Order::Exit(1)).await.map(drop),
            // With this code, the step fails without its retry.
            (Move::Fail(_), Kind::Process(Process::Flaky)) => Order::Exit(78),
            (Move::Fail(_), _) => Order::Exit(1),
            _ => success,
        };
        self.last_order = Some((key.clone(), last));
        self.order(&puppets, last).await.map(drop)
    }

    /// Starts an urgent run, and gives an order during the notice.
    async fn preempt(&mut self, puppets: &[Puppet], looks: bool, order: Order) -> Result<RunId> {
        self.keys += 1;
        let urgent = self.submit(source::urgent(), self.keys, false).await?;
        if self.order(puppets, Order::AwaitNotice(looks)).await? {
            self.order(puppets, order).await?;
        }
        Ok(urgent)
    }

    async fn await_urgent(&self, run: RunId) -> Result<()> {
        self.expect("no room", Request::Run(run, RunRequest::Read), |it| {
            it["state"] == "succeeded"
        })
        .await
    }
}
