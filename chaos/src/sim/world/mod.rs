//! Runs all processes of a simulation in turn, and injects faults.

mod aim;
mod disks;
mod faults;
mod outages;
mod scenes;
mod stages;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    rc::Rc,
    sync::{Arc, atomic::Ordering::SeqCst},
};

use anyhow::{Context, Result, bail, ensure};
use futures::future::{FutureExt, LocalBoxFuture};
use meson_consensus::{ConsensusNode, Leadership, Term};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tempfile::TempDir;

use self::{aim::Aim, disks::Disks, faults::Fault, stages::Stages};
use super::{
    Report, Timeline,
    client::Client,
    host::Host,
    mesos::Mesos,
    node::{
        Directory, Link, MachineClock, Release, Request, Services, Start, Task, copy_folder, shards,
    },
    pool::Cluster,
    wire::{Place, Process, Wire},
    witness::Witness,
};
use crate::crash::{PowerLoss, strike, tracker};

/// Milliseconds in which each process runs before the next one does. No message is faster.
const TICK: u64 = 2;
/// The time of all clocks when a simulation starts, in milliseconds since 1970.
pub(super) const EPOCH: u64 = 1_795_449_600_000;
/// Additional milliseconds for a message to another region.
pub(super) const FAR: u64 = 40;
/// Milliseconds between two checks of the nodes.
const CHECK: u64 = 10;
/// The most milliseconds until an election begins after the loss of a leader.
const ELECTION: u64 = 3_000;
/// The most milliseconds for [`World::play`].
const PLAY: u64 = 90_000;
/// In memory, because the simulation itself decides which writes a power loss destroys.
const MEMORY: &str = "/dev/shm";

/// Returns the program that a node runs.
pub(super) type Program = Box<dyn Fn(Start) -> LocalBoxFuture<'static, ()>>;

struct Node {
    release: Release,
    data: PathBuf,
    clock: MachineClock,
    /// `None`: it was killed.
    running: Option<(Process, Host)>,
    /// When it was paused.
    paused: Option<u64>,
}

pub(super) struct World {
    pub(super) wire: Wire,
    pub(super) directory: Directory,
    pub(super) random: StdRng,
    pub(super) now: u64,
    /// Whether faults change the clocks of nodes.
    pub(super) clocks_jump: bool,
    pub(super) spoils_disks: bool,
    disks: Disks,
    program: Program,
    nodes: BTreeMap<u64, Node>,
    /// The first member that is far away from the others.
    far: Option<u64>,
    folder: TempDir,
    /// The number of data folders.
    folders: u32,
    clients: Option<Host>,
    pub(super) mesos: Option<Cluster>,
    /// The leader of each term of a shard.
    leaders: BTreeMap<(u16, Term), u64>,
    pub(super) timeline: Timeline,
    witness: Witness,
    aim: Rc<RefCell<Aim>>,
    is_aiming: bool,
    /// The present aimed fault, and when it ends.
    aimed: Option<(Fault, u64)>,
    stages: Stages,
}

/// Creates a cluster, and lets `play` decide what happens there. It returns a description of the work. Nodes with a higher number than
/// `founders` do not belong to the cluster yet.
pub(super) fn simulate(
    seed: u64,
    founders: u64,
    nodes: u64,
    release: Release,
    program: Program,
    play: impl FnOnce(&mut World) -> Result<String>,
) -> Report {
    let mut world = match World::new(seed, founders, nodes, release, program) {
        Ok(world) => world,
        Err(error) => return Report::new(seed, 0, Timeline::default(), 0, Err(error)),
    };
    let ended = play(&mut world);
    let digest = world.wire.digest();
    Report::new(seed, world.now, world.timeline, digest, ended)
}

impl World {
    fn new(
        seed: u64,
        founders: u64,
        nodes: u64,
        release: Release,
        program: Program,
    ) -> Result<Self> {
        let mut random = StdRng::seed_from_u64(seed);
        let slowest = *[2, 4, 12].choose(&mut random).unwrap_or(&2);
        let wire = Wire::new(StdRng::seed_from_u64(random.random()), TICK..=slowest);
        let folder = tempfile::Builder::new().prefix("meson-sim-").to_owned();
        let folder = match Path::new(MEMORY).is_dir() {
            true => folder.tempdir_in(MEMORY),
            false => folder.tempdir(),
        };
        let directory = Directory::default();
        let mut world = Self {
            wire,
            witness: directory.witness(),
            aim: Aim::start(random.random(), directory.witness()),
            is_aiming: false,
            aimed: None,
            stages: Stages::new(seed),
            directory,
            random,
            now: 0,
            clocks_jump: true,
            spoils_disks: false,
            disks: Disks::default(),
            program,
            nodes: BTreeMap::new(),
            far: None,
            folder: folder.context("cannot create a folder for the data")?,
            folders: 0,
            clients: None,
            mesos: None,
            leaders: BTreeMap::new(),
            timeline: Timeline::default(),
        };
        world.directory.lock().founders = founders;
        if world.random.random_ratio(1, 4) {
            world.far = Some(founders);
            let (far, others) = (
                Place::Node(founders),
                (1..=nodes).filter(|it| *it != founders),
            );
            others.for_each(|node| world.wire.set_distance(Place::Node(node), far, FAR));
            world.note(format!("node {founders} is {FAR} ms away from the others"));
        }
        for node in 1..=nodes {
            let data = world.next_folder(node)?;
            let new = Node {
                release,
                data,
                clock: MachineClock::default(),
                running: None,
                paused: None,
            };
            world.nodes.insert(node, new);
            world.start(node)?;
        }
        Ok(world)
    }

    /// Creates a data folder for a node.
    fn next_folder(&mut self, node: u64) -> Result<PathBuf> {
        self.folders += 1;
        let folder = self.folder.path().join(format!("{node}-{}", self.folders));
        fs::create_dir_all(&folder)?;
        Ok(folder)
    }

    pub(super) fn note(&mut self, text: impl Into<String>) {
        self.timeline.note(self.now, text.into());
    }

    /// Starts a node, unless it runs.
    fn start(&mut self, number: u64) -> Result<()> {
        let Some(node) = self.nodes.get_mut(&number) else {
            return Ok(());
        };
        if node.running.is_none() {
            let had_data = !ConsensusNode::is_new(shards(&node.data));
            self.directory.lock().had_data.insert(number, had_data);
            self.aim
                .borrow_mut()
                .folders
                .insert(number, node.data.clone());
            let process = self.wire.start(Place::Node(number));
            let link = Link {
                wire: self.wire.clone(),
                own: process,
                directory: self.directory.clone(),
            };
            let main = (self.program)(Start {
                node: number,
                release: node.release,
                link: Arc::new(link),
                data: node.data.clone(),
                seed: self.random.random(),
                clock: Arc::clone(&node.clock),
                far: self.far,
            });
            node.running = Some((process, Host::start(main)?));
        }
        Ok(())
    }

    pub(super) fn add_mesos(&mut self, cluster: Cluster) {
        self.wire.start(Place::Mesos);
        self.mesos = Some(cluster);
    }

    /// Adds a process with clients. No fault affects it.
    pub(super) fn add_clients<F: Future<Output = ()> + 'static>(
        &mut self,
        main: impl FnOnce(Client, u64) -> F,
    ) -> Result<()> {
        let own = self.wire.start(Place::Clients);
        let client = || Client {
            wire: self.wire.clone(),
            own,
            directory: self.directory.clone(),
        };
        let main = main(client(), self.random.random());
        let workers = self.mesos.clone().map(|it| client().serve_workers(it));
        self.clients = Some(Host::start(async {
            drop(workers.map(tokio::task::spawn_local));
            main.await;
        })?);
        Ok(())
    }

    /// Replaces the clients, and lets time pass until the new one has ended.
    pub(super) fn play<T: 'static, F: Future<Output = Result<T>> + 'static>(
        &mut self,
        part: impl FnOnce(Client) -> F,
    ) -> Result<T> {
        let ended: Rc<RefCell<Option<Result<T>>>> = Rc::default();
        let slot = Rc::clone(&ended);
        self.add_clients(|client, _| part(client).map(move |it| *slot.borrow_mut() = Some(it)))?;
        let limit = self.now + PLAY;
        loop {
            self.pass(100)?;
            if let Some(result) = ended.take() {
                return result;
            }
            ensure!(self.now < limit, "no result after {PLAY} ms");
        }
    }

    /// Lets all processes run for a moment.
    pub(super) fn step(&mut self) {
        self.wire.tick(self.now);
        self.witness.sent();
        super::show_time(self.now);
        for (number, node) in &mut self.nodes {
            let (Some((_, host)), None) = (&mut node.running, node.paused) else {
                continue;
            };
            let messages = self.wire.deliver(Place::Node(*number));
            let _named = tracing::info_span!("node", id = number).entered();
            self.aim.borrow_mut().node = *number;
            host.step(messages, TICK);
        }
        for services in self.directory.lock().running.values() {
            let shards = services.consensus.shards().iter();
            for shard in shards.filter(|it| it.leadership().borrow().local) {
                self.witness.leads(shard, self.nodes.keys().copied());
            }
        }
        if let Some(mesos) = &self.mesos {
            mesos.step(self.wire.deliver(Place::Mesos), EPOCH + self.now);
        }
        if let Some(clients) = &mut self.clients {
            clients.step(self.wire.deliver(Place::Clients), TICK);
        }
        self.now += TICK;
    }

    /// Lets time pass, and checks that no node has failed or broken a promise, and that each term of a shard has one leader.
    pub(super) fn pass(&mut self, ms: u64) -> Result<()> {
        for _ in 0..ms / TICK {
            self.step_and_aim()?;
            self.isolate_learner()?;
            let requests = std::mem::take(&mut self.directory.lock().requests);
            for (node, request) in requests {
                self.change(node, request)?;
            }
            if !self.now.is_multiple_of(CHECK) || self.disks.has_lost_commits {
                continue;
            }
            self.restart_unfit()?;
            if self.now.is_multiple_of(10 * CHECK) {
                self.lead_with_former_groups()?;
            }
            if let Some(violation) = self.witness.violation() {
                bail!(violation);
            }
            for (node, services) in &self.directory.lock().running {
                if let Some(failure) = &*services.consensus.failures().borrow() {
                    bail!("node {node} failed: {failure}");
                }
                for shard in services.consensus.shards() {
                    let leadership = *shard.leadership().borrow();
                    if leadership.local {
                        let key = (shard.id().get(), leadership.term);
                        let leader = *self.leaders.entry(key).or_insert(*node);
                        ensure!(
                            leader == *node,
                            "{key:?} has the leaders {leader} and {node}"
                        );
                    }
                }
            }
        }
        Ok(())
    }

    fn change(&mut self, node: u64, request: Request) -> Result<()> {
        self.kill(&[node], None)?;
        match request {
            Request::Restart => {
                self.note(format!("node {node} restarts"));
                self.start(node)?;
            }
            Request::LoseData => {
                let name = "data of a node lost";
                self.timeline.fault(self.now, name, format!("node {node}"));
                self.witness.disk_replaced(node, false);
                self.directory.lock().spoiled.insert(node);
                // A new machine has the right time.
                self.set_clock(node, 0);
                let data = self.next_folder(node)?;
                if let Some(node) = self.nodes.get_mut(&node) {
                    node.data = data;
                }
                self.start(node)?;
            }
            Request::Install(release) => {
                let name = match release {
                    Release::Previous => "node downgraded",
                    Release::Present => "node upgraded",
                };
                self.timeline.fault(self.now, name, format!("node {node}"));
                if let Some(node) = self.nodes.get_mut(&node) {
                    node.release = release;
                }
                self.start(node)?;
            }
            Request::Remove => {
                let name = "member replaced";
                self.timeline.fault(self.now, name, format!("node {node}"));
                self.nodes.remove(&node);
            }
        }
        Ok(())
    }

    /// Begins a fault. A kill takes place at any moment of the next step.
    fn begin(&mut self, fault: &Fault) -> Result<()> {
        self.timeline
            .fault(self.now, fault.name(self.nodes.len()), format!("{fault}"));
        match fault {
            Fault::Kill(nodes, power_loss) => self.kill(nodes, *power_loss)?,
            Fault::Pause(node) => {
                if let Some(node) = self.nodes.get_mut(node) {
                    node.paused = Some(self.now);
                }
            }
            Fault::Clock(node, ms) => self.set_clock(*node, *ms),
            Fault::Cut(directions) => {
                for (from, to) in directions {
                    self.wire.cut(*from, *to, true);
                }
            }
            Fault::Master => self.with_mesos(Mesos::kill_master),
            Fault::Agent(agent, machine) => {
                self.with_mesos(|mesos| mesos.kill_agent(*agent, *machine));
            }
            Fault::Away(agent, is_replaced) => self.with_mesos(|mesos| {
                mesos.cut_off(*agent, true);
                if *is_replaced {
                    mesos.add_agent();
                }
            }),
            Fault::Executor(agent) => self.with_mesos(|mesos| mesos.kill_executor(*agent)),
        }
        Ok(())
    }

    fn set_clock(&self, node: u64, ahead: i64) {
        if let Some(node) = self.nodes.get(&node) {
            node.clock.store(ahead, SeqCst);
        }
    }

    fn with_mesos(&self, change: impl FnOnce(&mut Mesos)) {
        if let Some(cluster) = &self.mesos {
            change(&mut cluster.lock().mesos);
        }
    }

    /// Kills nodes within a step. Their messages of this step do not arrive, and any part of its writes is on disk.
    pub(super) fn kill(&mut self, nodes: &[u64], power_loss: Option<PowerLoss>) -> Result<()> {
        let synced = |node: &u64| {
            let data = &self.nodes.get(node)?.data;
            fs::read(tracker(&shards(data))).ok()
        };
        let synced: Vec<_> = nodes.iter().map(synced).collect();
        self.step();
        self.wire.tick(self.now - TICK);
        for (number, synced) in nodes.iter().zip(synced) {
            self.stop(*number, power_loss, synced)?;
        }
        Ok(())
    }

    /// Kills a node at once. `synced` is the content of its tracker before the last step.
    fn stop(
        &mut self,
        number: u64,
        power_loss: Option<PowerLoss>,
        synced: Option<Vec<u8>>,
    ) -> Result<()> {
        let next = self.next_folder(number)?;
        let Some(node) = self.nodes.get_mut(&number) else {
            return Ok(());
        };
        let Some((process, host)) = node.running.take() else {
            return Ok(());
        };
        node.paused = None;
        self.wire.kill(process);
        self.witness.killed(number);
        let services = self.directory.lock().running.remove(&number);
        self.directory.lock().standby.remove(&number);
        // The journal on a bad disk may be missing.
        let power_loss = power_loss
            .filter(|_| services.is_some() || !self.directory.lock().spoiled.contains(&number));
        std::mem::forget(services);
        copy_folder(&node.data, &next).context("cannot copy the data")?;
        node.data = next;
        let shards = shards(&node.data);
        if let Some(how) = power_loss {
            // Power may also fail before the step's own syncs. Then nothing after them is on disk either.
            if let (PowerLoss::Cut, Some(synced)) = (how, synced) {
                fs::write(tracker(&shards), synced)?;
                for note in ["node/seal", "node/reached"] {
                    let _ = fs::remove_file(shards.join(note));
                }
            }
            if let Some(lost @ 1..) = strike(&shards, how, &mut self.random)? {
                let text = format!("node {number}, {lost} bytes");
                self.timeline.fault(self.now, "unsynced writes lost", text);
            }
        }
        host.kill();
        Ok(())
    }

    /// Ends a fault.
    fn end(&mut self, fault: &Fault) -> Result<()> {
        self.note(format!("{} is over: {fault}", fault.name(self.nodes.len())));
        match fault {
            Fault::Kill(nodes, _) => {
                for node in nodes {
                    self.start(*node)?;
                }
            }
            Fault::Pause(node) => self.resume(*node),
            Fault::Clock(node, _) => self.set_clock(*node, 0),
            Fault::Cut(directions) => {
                for (from, to) in directions {
                    self.wire.cut(*from, *to, false);
                }
            }
            Fault::Master => self.with_mesos(Mesos::start_master),
            Fault::Agent(agent, _) => self.with_mesos(|mesos| mesos.start_agent(*agent)),
            Fault::Away(agent, _) => self.with_mesos(|mesos| mesos.cut_off(*agent, false)),
            Fault::Executor(_) => {}
        }
        Ok(())
    }

    fn resume(&mut self, node: u64) {
        self.aim.borrow_mut().node = node;
        let Some(node) = self.nodes.get_mut(&node) else {
            return;
        };
        if let (Some(since), Some((_, host))) = (node.paused.take(), &mut node.running) {
            host.resume(self.now - since);
        }
    }

    /// Ends all faults.
    pub(super) fn heal(&mut self) -> Result<()> {
        self.stop_aiming()?;
        self.note("all faults end");
        self.wire.heal();
        self.with_mesos(|mesos| {
            mesos.start_master();
            for agent in 0..mesos.agents() {
                mesos.start_agent(agent);
            }
        });
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.set_clock(node, 0);
            self.resume(node);
            self.start(node)?;
        }
        Ok(())
    }

    /// Injects random faults, one after the other, and ends all of them.
    pub(super) fn trouble(&mut self, faults: u32) -> Result<()> {
        self.choose_targets();
        for _ in 0..faults {
            if self.spoils_disks {
                self.spoil_disk()?;
            }
            self.is_aiming = true;
            let calm = self.random.random_range(0..3_000);
            self.pass(calm)?;
            let is_regional = self.directory.lock().is_regional;
            if is_regional && self.random.random_ratio(2, 3) {
                self.stop_aiming()?;
                self.outage()?;
                continue;
            }
            if self.mesos.is_some() && self.clocks_jump && self.random.random_ratio(1, 16) {
                self.darken_room()?;
                continue;
            }
            if self.random.random_ratio(1, 8) {
                self.depose()?;
                continue;
            }
            let (mut fault, lasts) = self.draw_fault();
            if self.random.random_ratio(1, 12)
                && let Some(candidate) = self.provoke_election()?
            {
                fault = Fault::Kill(vec![candidate], None);
            }
            self.begin(&fault)?;
            self.pass(lasts)?;
            self.end(&fault)?;
        }
        self.kill_after_truncation()?;
        // New groups often come late.
        if self.spoils_disks && self.directory.lock().task == Task::Reshape {
            self.spoil_disk()?;
        }
        self.is_aiming = true;
        let calm = self.random.random_range(0..3_000);
        self.pass(calm)?;
        self.heal()
    }

    /// Cuts off the messages of the first shard's leader until a candidate has the vote of another node. Returns the candidate.
    ///
    /// If the candidate is killed now, a term passes without a leader. The old leader has the longest log, and is elected again,
    /// with the commands of its old term still waiting.
    fn provoke_election(&mut self) -> Result<Option<u64>> {
        let views = |world: &Self| -> Vec<(u64, Leadership)> {
            let nodes = world.directory.lock();
            let first = |(node, services): (&u64, &Services)| {
                let shard = services.consensus.shards().first()?;
                Some((*node, *shard.leadership().borrow()))
            };
            nodes.running.iter().filter_map(first).collect()
        };
        let Some((leader, led)) = views(self).into_iter().find(|(_, view)| view.local) else {
            return Ok(None);
        };
        let others = self.nodes.keys().filter(|node| **node != leader);
        let cut = others.map(|node| (Place::Node(leader), Place::Node(*node)));
        let cut = Fault::Cut(cut.collect());
        self.begin(&cut)?;
        let (limit, mut candidate, mut voters) = (self.now + ELECTION, None, 0);
        while voters < 2 && self.now < limit {
            self.pass(TICK)?;
            let mut later = views(self);
            later.retain(|(node, view)| *node != leader && view.term > led.term);
            candidate = candidate.or(later.first().map(|(node, _)| *node));
            voters = later.len();
        }
        self.end(&cut)?;
        if let Some(node) = candidate {
            self.timeline
                .fault(self.now, "election interrupted", format!("node {node}"));
        }
        Ok(candidate)
    }
}
