//! The referee of [`crate::combinations`] plays its games during the faults.

mod function;
mod journal;
mod requests;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use meson_core::expression::{ArtifactRef, Piece, ResolvedText};
use meson_core::run::{Failure, FailureClass, LaunchKind, LaunchSpec, SavedFolder};
use meson_core::search::{Logged, Score};
use meson_core::units::Bytes;
use meson_engine::Engine;
use meson_protocol::task::TaskResult;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::users::Users;
use crate::combinations::cluster::{Cluster, Order, Puppet, Request};
use crate::combinations::generate::{Means, game};
use crate::combinations::{dynamic, referee, source};
use crate::sim::steps::is_puppet;

pub(super) async fn story(users: Users) -> Result<String> {
    let means = Means {
        is_real: false,
        expires_in: 20,
    };
    let (mut games, mut functions, mut processes) = (0, 0, 0);
    while users.go_on(games) {
        let (seed, name) = (users.draw(0..u64::MAX), format!("g{games}"));
        let cluster = Simulated {
            users: &users,
            name: &name,
            seen: 0.into(),
            trainings: RefCell::default(),
        };
        processes += if seed.is_multiple_of(3) {
            functions += 1;
            let game = dynamic::Game::of_seed(seed);
            let end = tokio::select! {
                biased;
                fault = Box::pin(function::serve(&users, &name, &game.body)) => Err(fault),
                end = Box::pin(dynamic::play(&cluster, &game, &name)) => end,
            };
            end.with_context(|| format!("{game}\n"))?
        } else {
            let game = game(seed, means);
            Box::pin(referee::play(&cluster, &game, &name))
                .await
                .with_context(|| source::describe(&game) + "\n")?
        };
        games += 1;
    }
    Ok(format!(
        "{games} games ({functions} dynamic) with {processes} processes"
    ))
}

struct Simulated<'a> {
    users: &'a Users,
    name: &'a str,
    /// The number of executions that the referee knows.
    seen: Cell<usize>,
    /// What executors remember, by handle: the number of checkpoints, and the scores since the last one.
    trainings: RefCell<BTreeMap<usize, (u32, Vec<Logged>)>>,
}

/// There is no store, so the digest of a file is the number in it.
fn hash(content: u32) -> String {
    format!("{content:064}")
}

fn content(digest: &str) -> u32 {
    digest
        .trim_start_matches("sha256:")
        .parse()
        .unwrap_or(u32::MAX)
}

fn arguments(spec: &LaunchSpec) -> Vec<Value> {
    let value = |word: &ResolvedText| match word.0.first() {
        Some(Piece::Path(file)) => json!(content(&file.digest)),
        Some(Piece::Text(text)) => text.parse().unwrap_or_default(),
        None => Value::Null,
    };
    match (
        &spec.kind,
        spec.env.get("CARRIED").and_then(|it| it.0.first()),
    ) {
        (LaunchKind::Argv(words), _) => words.iter().skip(2).map(value).collect(),
        (_, Some(Piece::Text(name))) => {
            Vec::from_iter(spec.items.get(name).or(spec.inputs.get(name)).cloned())
        }
        _ => Vec::new(),
    }
}

impl Simulated<'_> {
    fn finish(&self, puppet: &Puppet, change: impl Fn(&mut TaskResult)) -> bool {
        self.users
            .shared
            .cluster
            .lock()
            .mesos
            .finish(&puppet.task, change);
        false
    }

    /// Commits a checkpoint as an executor does.
    async fn save(&self, puppet: &Puppet, epoch: u32) -> bool {
        let (committed, logged) = self
            .trainings
            .borrow_mut()
            .remove(&puppet.handle)
            .unwrap_or_default();
        let folder = (
            committed + 1,
            SavedFolder {
                hash: hash(epoch),
                bytes: Bytes(1),
            },
        );
        let request = (puppet.task.clone(), Some(folder), Some(logged));
        let send = async |engine: Engine, (task, folder, logged)| {
            engine.save_training(task, folder, None, logged, None).await
        };
        loop {
            let (state, _) = self.users.request(request.clone(), send).await;
            if state.is_paused {
                return self.finish(puppet, |it| it.outputs.clear());
            }
            if !state.is_current || state.checkpoints > committed {
                self.trainings
                    .borrow_mut()
                    .insert(puppet.handle, (state.checkpoints, Vec::new()));
                return state.is_current;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
}

impl Cluster for Simulated<'_> {
    const HAS_FAULTS: bool = true;

    fn patience(&self) -> Duration {
        Duration::from_secs(150)
    }

    fn script(&self) -> String {
        "puppet".to_owned()
    }

    async fn request(&self, request: Request) -> Result<Value> {
        requests::send(self.users, request).await
    }

    fn started(&self) -> Vec<Puppet> {
        let cluster = self.users.shared.cluster.lock();
        let all = &cluster.mesos.executions;
        let new = all
            .iter()
            .map(|it| &it.spec)
            .enumerate()
            .skip(self.seen.replace(all.len()));
        let own = new.filter(|(_, it)| {
            is_puppet(it) && it.task.run.as_str().split(['-', '_']).next() == Some(self.name)
        });
        own.map(|(handle, spec)| {
            let checkpoint = spec.checkpoint.as_ref();
            self.trainings
                .borrow_mut()
                .insert(handle, (checkpoint.map_or(0, |it| it.number), Vec::new()));
            Puppet {
                handle,
                task: spec.task.clone(),
                caller: spec.params["at"].as_str().unwrap_or_default().to_owned(),
                arguments: arguments(spec),
                saved: checkpoint
                    .and_then(|it| it.folders.first())
                    .map_or(0, |it| content(&it.digest)),
            }
        })
        .collect()
    }

    async fn order(&self, puppet: &Puppet, order: Order) -> bool {
        match order {
            Order::Succeed(value) => self.finish(puppet, |result| {
                for (name, output) in &mut result.outputs {
                    *output = match name.as_str() {
                        "v" => json!(value),
                        "list" => (0..value % 3).collect(),
                        _ => ArtifactRef {
                            name: name.clone(),
                            digest: format!("sha256:{}", hash(value)),
                            bytes: Bytes(1),
                            directory: false,
                        }
                        .to_value(),
                    };
                }
            }),
            Order::Exit(code) => self.finish(puppet, |result| {
                result.failure = Some(
                    Failure::new(FailureClass::Step, format!("exit code {code}"))
                        .retryable(code != 78),
                );
            }),
            Order::Save(epoch) => self.save(puppet, epoch).await,
            Order::Log(epoch, value) => {
                self.trainings
                    .borrow_mut()
                    .entry(puppet.handle)
                    .or_default()
                    .1
                    .push((epoch.into(), Score(value.into())));
                true
            }
            // A simulated executor stops the process without a notice.
            Order::AwaitNotice(_) => false,
        }
    }
}
