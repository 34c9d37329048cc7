//! Whole coordinators, with runs of the workflows of the load.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::{Result, bail, ensure};
use futures::future::{FutureExt, join, join3, try_join_all};
use meson_core::{definition::Definition, ids::RunId, units::Timestamp};
use meson_engine::{Coverage, Engine, EngineError, ErrorKind, Submitter, machine::stored_version};
use meson_protocol::api::{EventView, RunSummary, SubmitRun};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::Value;
use tokio::time::sleep;

use super::{
    Report,
    client::{Client, FOUNDERS, NODES},
    coordinator::{SHARDS, serve},
    independence,
    node::{Directory, Release, Task},
    operator::Operator,
    pool::Cluster,
    wire::Wire,
    world::{EPOCH, World, simulate},
};
use meson_harness::{
    check,
    history::{End, Entry, History, Member as HistoryMember, Replica, RunAtEnd, TaskAtEnd, What},
    load::{SCHEDULED, Workload, schedule},
};

const AGENTS: usize = 2;
pub(super) const FAULTS: u32 = 6;
/// Workflows of the load whose steps need no object store.
const WORKFLOWS: [&str; 13] = [
    "chain", "choice", "computed", "diamond", "fan", "flaky", "gang", "lanes", "nested", "pair",
    "quick", "race", "rounds",
];
/// Time for a majority to elect another leader.
const ELECTION: Duration = Duration::from_secs(1);
/// Time for the schedule to start the runs that it has missed.
const CATCH_UP: Duration = Duration::from_secs(2);
/// Milliseconds that the cluster has to end all runs after the last fault.
pub(super) const RECOVERY: u64 = 180_000;
/// Milliseconds that all replicas have to become equal after the last run.
const SETTLING: u64 = 30_000;
/// Longer than the pause after which a schedule submits its refused runs again.
const REFUSED_RUNS: Duration = Duration::from_secs(12);

/// The requests of the clients and their answers, in order.
#[derive(Clone, Default)]
struct Clients(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    entries: Vec<Entry>,
    is_over: bool,
    end: Option<End>,
}

impl Clients {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note_request(&self, wire: &Wire, run: &str, workflow: String, node: u64) {
        let run = run.to_owned();
        self.note(
            wire,
            What::Asked {
                run,
                workflow,
                node,
            },
        );
    }

    fn note(&self, wire: &Wire, what: What) {
        let at = EPOCH + wire.now();
        self.lock().entries.push(Entry { at, what });
    }
}

/// Submits runs, and reads them when the load is over.
async fn load(client: Client, clients: Clients, installed: Release, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let workload = match Workload::compile() {
        Ok(workload) => workload,
        Err(error) => panic!("{error:#}"),
    };
    wait_for_versions(&client, installed).await;
    let operator = Operator {
        client: client.clone(),
        random: StdRng::seed_from_u64(random.random()),
    };
    let deploy = client.insist(|engine| async move {
        let deployed = engine.deploy(schedule::request(), Submitter::default());
        deployed.await.is_ok()
    });
    let users = async {
        join(deploy, submit(&client, &clients, &workload, random)).await;
        sleep(CATCH_UP).await;
        let pause =
            |engine: Engine| async move { engine.pause_workflow(SCHEDULED, "", "").await.is_ok() };
        client.insist(pause).await;
    };
    let probes = Box::pin(probe_minorities(&client, &clients, &workload));
    join3(Box::pin(users), probes, operator.work(installed)).await;
    let (may_refuse, mut scheduled) = (client.directory.lock().has_small_limits, None);
    for node in (1..=NODES).cycle() {
        sleep(Duration::from_millis(500)).await;
        if let Some(Some(end)) = client.ask(node, read).await {
            if may_refuse && scheduled != Some(end.scheduled.len()) {
                scheduled = Some(end.scheduled.len());
                sleep(REFUSED_RUNS).await;
                continue;
            }
            clients.lock().end = Some(end);
            break;
        }
    }
    std::future::pending::<()>().await;
}

/// Waits until the previous release has set its version. The present code treats a shard without a version as a new one of
/// the present release.
pub(super) async fn wait_for_versions(client: &Client, installed: Release) {
    while installed == Release::Previous && !has_versions(&client.directory) {
        sleep(Duration::from_millis(100)).await;
    }
}

/// Returns whether a node has a cluster version in each shard.
fn has_versions(directory: &Directory) -> bool {
    let nodes = directory.lock();
    nodes.running.values().any(|node| {
        node.consensus
            .shards()
            .iter()
            .all(|shard| matches!(stored_version(shard).now_or_never(), Some(Ok(Some(_)))))
    })
}

/// Submits runs until the faults are over.
async fn submit(client: &Client, clients: &Clients, workload: &Workload, mut random: StdRng) {
    let wire = &client.wire;
    let mut number = 0;
    while !clients.lock().is_over {
        number += 1;
        let workflow = *WORKFLOWS.choose(&mut random).unwrap_or(&"pair");
        let run = format!("{workflow}-{number}");
        let Some(definition) = workload.definitions().get(workflow) else {
            continue;
        };
        let request = submission(&run, definition);
        let first = random.random_range(0..NODES);
        for node in (0..NODES * 4).map(|turn| (first + turn) % NODES + 1) {
            let (run, request) = (run.clone(), request.clone());
            let workflow = workflow.to_owned();
            clients.note_request(wire, &run, workflow, node);
            let answer = client.ask(node, |engine| async move { engine.submit(request).await });
            match answer.await {
                Some(Ok(_)) => {
                    clients.note(wire, What::Acknowledged { run, node });
                    break;
                }
                Some(Err(error)) if error.kind() == ErrorKind::BadInput => {
                    let reason = error.to_string();
                    clients.note(wire, What::Refused { run, reason });
                    break;
                }
                _ => sleep(Duration::from_millis(100)).await,
            }
        }
        sleep(Duration::from_millis(random.random_range(0..1_500))).await;
    }
}

fn submission(run: &str, definition: &Definition) -> SubmitRun {
    SubmitRun {
        id: run.parse::<RunId>().ok(),
        params: [("traces".to_owned(), Value::from("x"))].into(),
        ..SubmitRun::new(definition.clone())
    }
}

/// Submits a run to each deposed leader, and asks it for runs that the others have accepted since the cut.
async fn probe_minorities(client: &Client, clients: &Clients, workload: &Workload) {
    let wire = &client.wire;
    // Returns the id of the run if the node has acknowledged it.
    let offer = |node: u64, run: String| async move {
        let workflow = "pair".to_owned();
        let request = submission(&run, &workload.definitions()[&workflow]);
        let id = request.id.clone();
        clients.note_request(wire, &run, workflow, node);
        let answer = client.ask(node, |engine| async move { engine.submit(request).await });
        answer.await?.ok()?;
        clients.note(wire, What::Acknowledged { run, node });
        id
    };
    while !clients.lock().is_over {
        sleep(Duration::from_millis(200)).await;
        let minority = client.directory.lock().minority.take();
        let Some((node, end)) = minority else {
            continue;
        };
        let write = async {
            let run = format!("pair-{end}w");
            if offer(node, run.clone()).await.is_some() && wire.now() < end {
                let status = Some(201);
                clients.note(wire, What::MinorityWrite { node, run, status });
            }
        };
        let read = |turn: u64| async move {
            sleep(ELECTION).await;
            let run = format!("pair-{end}r{turn}");
            let Some(id) = offer((node + turn) % FOUNDERS + 1, run.clone()).await else {
                return;
            };
            let answer = client.ask(node, |engine| async move { engine.summary(&id).await });
            let status = match answer.await {
                Some(Ok(_)) if wire.now() < end => Some(200),
                Some(Err(error)) if error.kind() == ErrorKind::NotFound => Some(404),
                _ => None,
            };
            clients.note(wire, What::MinorityRead { node, run, status });
        };
        join3(Box::pin(write), Box::pin(read(0)), Box::pin(read(1))).await;
    }
}

/// Reads all runs. `None`: some have not ended.
async fn read(engine: Engine) -> Option<End> {
    let running = engine
        .runs(None, 10, None, Some("running"), Coverage::Whole)
        .await;
    if !running.ok()?.items.is_empty() {
        return None;
    }
    let mut end = End::default();
    let mut after: Option<String> = None;
    loop {
        let page = engine
            .runs(after.as_deref(), 1_000, None, None, Coverage::Whole)
            .await
            .ok()?;
        let (scheduled, others): (Vec<_>, Vec<_>) = page
            .items
            .into_iter()
            .partition(|run| run.workflow == SCHEDULED);
        end.scheduled
            .extend(scheduled.into_iter().filter_map(|run| run.scheduled_at));
        // At the same time, because each answer may take a round trip between regions.
        let runs = others.into_iter().map(|run| read_run(&engine, run));
        end.runs.extend(try_join_all(runs).await.ok()?);
        after = page.next;
        if after.is_none() {
            return Some(end);
        }
    }
}

/// Reads the history of a run.
pub(super) async fn read_run(
    engine: &Engine,
    run: RunSummary,
) -> Result<(String, RunAtEnd), EngineError> {
    let mut events = Vec::new();
    loop {
        let last = events.last().map_or(0, |event: &EventView| event.seq);
        let more = engine.events(&run.id, last, 1_000, Duration::ZERO).await?;
        if more.is_empty() {
            break;
        }
        events.extend(more);
    }
    let at_end = RunAtEnd {
        workflow: run.workflow,
        shard: run.shard,
        state: run.state,
        error: None,
        events,
    };
    Ok((run.id.to_string(), at_end))
}

/// Runs a simulation.
pub(super) fn run(seed: u64, task: Task) -> Report {
    simulate_coordinators(seed, task, |world, installed| {
        world.directory.lock().has_small_limits = seed % 5 == 4;
        world.directory.lock().has_backlogs = seed % 3 == 2;
        Ok(format!("{} runs", run_and_check(world, installed)?))
    })
}

/// Returns what the operator does while nodes lose their data.
pub(super) fn task_beside_repairs(seed: u64) -> Task {
    match seed.is_multiple_of(3) {
        true => Task::Reshape,
        false => Task::Nothing,
    }
}

/// Runs a simulation in which nodes lose their data.
pub(super) fn run_repairs(seed: u64) -> Report {
    simulate_coordinators(seed, task_beside_repairs(seed), |world, installed| {
        world.spoils_disks = true;
        if seed % 12 != 1 {
            return Ok(format!("{} runs", run_and_check(world, installed)?));
        }
        world.add_clients(|client, seed| load(client, Clients::default(), installed, seed))?;
        world.trouble(FAULTS / 2)?;
        world.wait_for_repairs()?;
        world.lose_commits()?;
        Ok("a report of lost commits".to_owned())
    })
}

/// Runs a simulation in which a node lacks the replica of a shard.
pub(super) fn run_regions(seed: u64) -> Report {
    let cluster = Cluster::new(EPOCH, AGENTS, StdRng::seed_from_u64(seed));
    let pool = cluster.clone();
    let program = Box::new(move |start| serve(start, pool.clone()).boxed_local());
    simulate(
        seed,
        FOUNDERS,
        FOUNDERS,
        Release::Present,
        program,
        |world| {
            world.directory.lock().is_regional = true;
            world.add_mesos(cluster);
            let runs = run_and_check(world, Release::Present)?;
            independence::check(world)?;
            Ok(format!("{runs} runs"))
        },
    )
}

/// Starts coordinators and Mesos. `work` adds clients and faults, and returns a description of what was done.
pub(super) fn simulate_coordinators(
    seed: u64,
    task: Task,
    work: impl FnOnce(&mut World, Release) -> Result<String>,
) -> Report {
    let cluster = Cluster::new(EPOCH, AGENTS, StdRng::seed_from_u64(seed));
    let pool = cluster.clone();
    let program = Box::new(move |start| serve(start, pool.clone()).boxed_local());
    let installed = match seed % 4 {
        0 => Release::Previous,
        _ => Release::Present,
    };
    simulate(seed, FOUNDERS, NODES, installed, program, |world| {
        world.directory.lock().task = task;
        world.add_mesos(cluster);
        work(world, installed)
    })
}

/// Reads the present state of all replicas.
pub(super) fn replicas(world: &World) -> Result<Vec<Replica>> {
    // An engine locks the directory to find its connections.
    let (running, task, is_regional) = {
        let nodes = world.directory.lock();
        (nodes.running.clone(), nodes.task, nodes.is_regional)
    };
    let mut all = Vec::new();
    for (node, services) in &running {
        let view = services.with_engine(|it| it.replicas(true).now_or_never()?.ok());
        let view = view.flatten();
        ensure!(view.is_some(), "node {node} cannot be read");
        let states = view.into_iter().flat_map(|view| view.shards);
        let shards = services.with_engine(|it| it.cluster().shards);
        let own = Vec::from_iter(
            shards
                .into_iter()
                .flatten()
                .filter(|it| it.replicas.contains(node))
                .map(|it| it.id),
        );
        let has_replica = |shard| match task {
            Task::Reshape => own.contains(&shard),
            Task::Replace | Task::Nothing => !(is_regional && shard == 1 && *node == FOUNDERS),
        };
        for state in states.filter(|it| has_replica(it.shard)) {
            all.push(Replica {
                node: *node,
                shard: state.shard,
                applied: state.applied_index,
                digest: state.digest.unwrap_or_default(),
            });
        }
    }
    Ok(all)
}

/// Returns whether all replicas of each shard have applied the same log entries.
fn are_equal(replicas: &[Replica]) -> bool {
    let mut applied = BTreeMap::new();
    replicas
        .iter()
        .all(|it| *applied.entry(it.shard).or_insert(it.applied) == it.applied)
}

/// Gives the replicas time to become equal, and returns them.
pub(super) fn settled_replicas(world: &mut World) -> Result<Vec<Replica>> {
    let limit = world.now + SETTLING;
    loop {
        world.pass(5_000)?;
        let replicas = replicas(world)?;
        if are_equal(&replicas) || world.now >= limit {
            return Ok(replicas);
        }
    }
}

/// Returns the number of runs.
fn run_and_check(world: &mut World, installed: Release) -> Result<u64> {
    let clients = Clients::default();
    let known = clients.clone();
    world.add_clients(|client, seed| load(client, known, installed, seed))?;
    world.trouble(FAULTS)?;
    clients.lock().is_over = true;
    let limit = world.now + RECOVERY;
    while clients.lock().end.is_none() {
        ensure!(
            world.now < limit,
            "some runs do not end, or the operator cannot finish an upgrade or a change of members"
        );
        world.pass(500)?;
    }
    world.wait_for_repairs()?;
    let replicas = settled_replicas(world)?;
    let mut known = clients.lock();
    let mut end = known.end.take().unwrap_or_default();
    let now = Timestamp(EPOCH + world.now);
    let is_future = |time: &&String| time.parse().is_ok_and(|time: Timestamp| time > now);
    if let Some(time) = end.scheduled.iter().find(is_future) {
        bail!("the run for {time} has started early");
    }
    let shards = replicas
        .iter()
        .map(|it| it.shard + 1)
        .fold(SHARDS, u16::max);
    end.replicas = replicas;
    if let Some(cluster) = &world.mesos {
        let cluster = cluster.lock();
        end.effects.clone_from(&cluster.mesos.effects);
        let tasks = cluster.mesos.tasks().into_iter();
        end.tasks = tasks.map(|(id, state)| TaskAtEnd { id, state }).collect();
    }
    let all = end.runs.len() as u64;
    let history = History {
        scenario: "simulation".to_owned(),
        nodes: (1..=NODES)
            .map(|id| HistoryMember {
                id,
                region: String::new(),
            })
            .collect(),
        shards,
        entries: std::mem::take(&mut known.entries),
        workflows: Workload::compile()?.definitions().clone(),
        end,
        ..History::default()
    };
    let violations = check::check(&history);
    let texts: Vec<String> = violations.iter().map(ToString::to_string).collect();
    ensure!(texts.is_empty(), "{}", texts.join("\n"));
    Ok(all)
}
