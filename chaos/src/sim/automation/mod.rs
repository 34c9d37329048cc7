//! Whole coordinators, with the automation of several owners.
//!
//! Each file but `users` is a story: users work with one feature while the faults happen, and then check the result. They
//! repeat each request until it is answered, so they know which runs must exist in the end. The seed chooses the stories, and
//! they run at the same time.

mod attempts;
mod cache;
mod calls;
mod days;
mod games;
mod keys;
mod kills;
mod limits;
mod notifications;
mod owners;
mod profiles;
mod refusals;
mod retention;
mod schedules;
mod signals;
mod training;
mod triggers;
mod users;
mod waste;

use std::{cell::RefCell, collections::BTreeSet, rc::Rc};

use anyhow::{Context, Result, ensure};
use futures::future::{FutureExt, LocalBoxFuture, try_join, try_join_all};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use self::users::{Shared, Users};
use super::{
    Report,
    node::{Release, Task},
    operator::Operator,
    runs::{
        FAULTS, RECOVERY, settled_replicas, simulate_coordinators, task_beside_repairs,
        wait_for_versions,
    },
    world::World,
};
use meson_harness::{
    check,
    history::{End, History},
};

/// Returns a description of the work.
type Story = fn(Users) -> LocalBoxFuture<'static, Result<String>>;

/// Stories, each with the percentage of the seeds that have it.
type Stories = &'static [(&'static str, u32, Story)];

const TRAININGS: Stories = &[
    ("checkpoints", 100, |it| {
        training::checkpoints(it).boxed_local()
    }),
    ("search", 100, |it| training::search(it).boxed_local()),
];

const GAMES: Stories = &[
    ("games", 100, |it| games::story(it).boxed_local()),
    ("waste", 15, |it| waste::story(it).boxed_local()),
];

/// Are added while the operator changes the groups of shards.
const BESIDE_NEW_GROUPS: Stories = &[("slow queue", 100, |it| {
    schedules::slow_queue(it).boxed_local()
})];

const STORIES: Stories = &[
    ("queue", 40, |it| limits::queue(it).boxed_local()),
    ("limit", 30, |it| limits::shared(it).boxed_local()),
    ("triggers", 45, |it| triggers::story(it).boxed_local()),
    ("signals", 30, |it| signals::story(it).boxed_local()),
    ("schedules", 50, |it| schedules::story(it).boxed_local()),
    ("notifications", 30, |it| {
        notifications::story(it).boxed_local()
    }),
    ("attempts", 35, |it| attempts::story(it).boxed_local()),
    ("cache", 25, |it| cache::story(it).boxed_local()),
    ("keys", 40, |it| keys::story(it).boxed_local()),
    ("owners", 30, |it| owners::story(it).boxed_local()),
    ("profiles", 20, |it| profiles::story(it).boxed_local()),
    ("deletion", 25, |it| retention::deletion(it).boxed_local()),
    ("retention", 50, |it| retention::expiry(it).boxed_local()),
    ("kills", 30, |it| kills::story(it).boxed_local()),
    ("refusals", 30, |it| refusals::story(it).boxed_local()),
    ("calls", 30, |it| calls::story(it).boxed_local()),
    ("days", 25, |it| days::story(it).boxed_local()),
];

/// Runs a simulation.
pub(super) fn run(seed: u64, task: Task) -> Report {
    simulate(seed, STORIES, task, false)
}

/// Runs a simulation in which nodes lose their data.
pub(super) fn run_repairs(seed: u64) -> Report {
    simulate(seed, STORIES, task_beside_repairs(seed), true)
}

/// Runs a simulation with the stories of trainings.
pub(super) fn run_trainings(seed: u64) -> Report {
    simulate(seed, TRAININGS, Task::Replace, false)
}

/// Runs a simulation with random workflows and actions.
pub(super) fn run_games(seed: u64) -> Report {
    simulate(seed, GAMES, Task::Replace, false)
}

fn simulate(seed: u64, all: Stories, task: Task, spoils_disks: bool) -> Report {
    simulate_coordinators(seed, task, |world, installed| {
        // Half of the upgrades, and some of the other seeds.
        world.clocks_jump = seed % 8 > 1;
        world.spoils_disks = spoils_disks;
        world.directory.lock().has_small_limits = seed % 5 == 4;
        if task == Task::Reshape {
            world.hide_next_groups();
        }
        let done = tell_stories(world, installed, all)?;
        world.wait_for_repairs()?;
        check_cluster(world)?;
        Ok(done)
    })
}

/// Runs the stories of a seed, and the work of the operator.
async fn work(shared: Rc<Shared>, installed: Release, seed: u64, all: Stories) -> Result<String> {
    let mut random = StdRng::seed_from_u64(seed);
    wait_for_versions(&shared.client, installed).await;
    let operator = Operator {
        client: shared.client.clone(),
        random: StdRng::seed_from_u64(random.random()),
    };
    let mut stories = Vec::new();
    let reshapes = shared.client.directory.lock().task == Task::Reshape;
    let more = if reshapes { BESIDE_NEW_GROUPS } else { &[] };
    for &(name, percentage, story) in all.iter().chain(more) {
        let users = Users::new(name, &shared, random.random());
        if random.random_ratio(percentage, 100) {
            stories.push(story(users).map(move |done| done.context(name)));
        }
    }
    let operator = Box::pin(operator.work(installed)).map(Ok);
    let (mut done, ()) = try_join(try_join_all(stories), operator).await?;
    done.retain(|text| !text.is_empty());
    Ok(done.join(", "))
}

/// Injects the faults, and waits for the end of all stories.
fn tell_stories(world: &mut World, installed: Release, all: Stories) -> Result<String> {
    let cluster = world.mesos.clone().context("Mesos is missing")?;
    let (clocks_jump, result) = (world.clocks_jump, Rc::new(RefCell::new(None)));
    let mut shared = None;
    world.add_clients(|client, seed| {
        let shared = shared.insert(Rc::new(Shared::new(client, cluster, clocks_jump)));
        let (work, result) = (
            work(Rc::clone(shared), installed, seed, all),
            Rc::clone(&result),
        );
        async move {
            result.replace(Some(Box::pin(work).await));
            std::future::pending().await
        }
    })?;
    let shared = shared.context("the clients are missing")?;
    world.trouble(FAULTS)?;
    world.raise_limits()?;
    shared.faults_are_over.set(true);
    let limit = world.now + RECOVERY;
    loop {
        if let Some(result) = result.take() {
            return result;
        }
        ensure!(
            world.now < limit,
            "the users or the operator still wait: {:?}; last errors: {:?}",
            shared.waits.borrow(),
            shared.errors.borrow()
        );
        world.pass(500)?;
    }
}

/// Checks that the replicas are equal, that no attempt was started twice, and that no task is left.
fn check_cluster(world: &mut World) -> Result<()> {
    let end = End {
        replicas: settled_replicas(world)?,
        ..End::default()
    };
    let history = History {
        end,
        ..History::default()
    };
    let violations = check::check(&history);
    let texts: Vec<String> = violations.iter().map(ToString::to_string).collect();
    ensure!(texts.is_empty(), "{}", texts.join("\n"));
    // The broker waits a while before it kills the tasks of a deleted run.
    let limit = world.now + RECOVERY;
    while world.now < limit
        && world
            .mesos
            .as_ref()
            .is_some_and(|it| !it.lock().mesos.tasks().is_empty())
    {
        world.pass(1_000)?;
    }
    let cluster = world.mesos.as_ref().context("Mesos is missing")?.lock();
    let mut started = BTreeSet::new();
    for (task, token) in cluster
        .mesos
        .executions
        .iter()
        .map(|it| (&it.spec.task, it.token.expose()))
    {
        ensure!(started.insert((task, token)), "{task} was started twice");
    }
    let left = cluster.mesos.tasks();
    ensure!(left.is_empty(), "tasks are left: {left:?}");
    Ok(())
}
