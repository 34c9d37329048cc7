//! A cluster of real processes: coordinators, a Mesos master, agents, and the network between them.
//! With [`Settings::apart`], each has its own machine, and the harness runs on the host.
//!
//! * `layout`: files and configurations. * `reading`: metrics. * `mesos`: masters and agents. * `pods`: Kubernetes in their place.
//! * `disk`: a disk that can be full. * `clocks`: a clock that can be set.
//! * `outages`: takes disks, pools and the store away, with `syncs` and `relay`.
//! * `power`: ends a coordinator without closing its sockets.
//! * `local_files`: files that steps pass through the disk of an agent. `outside_files`: those that runs leave for each other.
//!   `syscalls` and `file_calls` let the harness see them.
//! * `group`: a command of the user.
//!
//! Everything that is started here also ends here. Nothing else is touched.

mod clocks;
mod disk;
mod file_calls;
mod group;
mod layout;
mod local_files;
mod membership;
mod mesos;
mod outages;
mod outside_files;
mod pods;
mod power;
mod reading;
mod relay;
mod syncs;
mod syscalls;
mod view;

use std::{
    collections::{BTreeMap, BTreeSet},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, bail};
pub use meson_launcher::http::{Answer, Http};
use meson_launcher::machines::Placement;
use meson_launcher::{Process, left};
use nix::{sys::signal::Signal, unistd::Pid};
use tokio::time::{Instant, sleep};

use self::{
    layout::{Addresses, Layout},
    relay::Relay,
};
use crate::{
    history::{Member, Recorder, What},
    proxy::{Network, Shape},
    servers::{KubernetesServer, StoreServer},
    settings::Settings,
};

pub use self::{
    clocks::library as clock_library, disk::SmallDisk, layout::Directory, membership::run_id,
    reading::Reading, view::Leaders,
};
pub(crate) use self::{
    file_calls::FileCall,
    group::ProcessGroup,
    local_files::{LocalFiles, Watch},
    power::SilentSockets,
    syncs::SyncDelay,
};

/// Pause between two checks of a state.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A process that needs longer to start is considered hung.
const READY: Duration = Duration::from_secs(300);

/// How long a process may take to end before it is killed.
const LEAVE: Duration = Duration::from_secs(5);

/// How long a coordinator may take to hand over its shards and end.
const STOP: Duration = Duration::from_secs(120);

/// A process that ended by itself is not started again sooner than this after its last start.
const START_AGAIN: Duration = Duration::from_secs(1);

/// A running cluster.
pub struct Cluster {
    layout: Layout,
    settings: Settings,
    recorder: Recorder,
    http: Http,
    network: Network,
    nodes: BTreeMap<u64, Process>,
    /// The members of the cluster, running or not.
    present: BTreeSet<u64>,
    /// Coordinators that run the previous release.
    outdated: BTreeSet<u64>,
    agents: BTreeMap<u64, Process>,
    /// By their index among the pools.
    masters: BTreeMap<usize, Process>,
    disks: Vec<SmallDisk>,
    kubernetes: Option<Box<dyn KubernetesServer>>,
    store: Option<Box<dyn StoreServer>>,
    relays: Vec<Relay>,
    syncs: BTreeMap<u64, SyncDelay>,
    local_files: Option<LocalFiles>,
    placement: Placement,
}

impl Cluster {
    /// Starts all processes below `folder` and waits until every coordinator is healthy.
    ///
    /// # Errors
    /// A program is missing or does not start. The error has the end of its log.
    pub async fn start(
        bin: &Path,
        folder: &Path,
        settings: &Settings,
        seed: u64,
        small_disks: Option<&[u64]>,
        recorder: &Recorder,
    ) -> Result<Self> {
        let (folder, found) = (layout::create(folder)?, bin.canonicalize());
        let bin = found.with_context(|| format!("cannot find the folder {}", bin.display()))?;
        let traces = layout::traces(&folder);
        let kubernetes = match &settings.kubernetes {
            Some(mounts) => Some(pods::start(&traces, mounts, settings.servers).await?),
            None => None,
        };
        let mut placement = Placement::default();
        if settings.apart && kubernetes.is_none() && settings.own.is_empty() {
            let programs = [std::slice::from_ref(&bin), settings.previous.as_slice()].concat();
            placement = Placement::apart(&folder.join("network"), &programs)?;
            recorder.progress(match placement.is_apart() {
                true => "each server has a machine of its own",
                false => "all servers share this machine, because separate ones need root",
            });
        }
        let (host, for_pods) = (
            placement.host_address(),
            kubernetes.as_ref().map(|it| it.host()),
        );
        let addresses = Addresses::choose(settings, &folder, &mut placement, for_pods)?;
        let layout = Layout::new(bin, folder, addresses, settings)?;
        let start_store = || settings.servers?.start_store(host, &layout.stores());
        let store = settings
            .s3
            .then(|| start_store().context("SeaweedFS is missing"));
        let store = store.transpose()?;
        let network = Network::open(host, layout.mesh(), seed).await?;
        for from in 1..=settings.nodes {
            for to in from + 1..=settings.nodes {
                let pair = [settings.region(from), settings.region(to)];
                let distance = settings.distances.iter().find(|distance| {
                    let [one, other] = &distance.between;
                    [one.as_str(), other] == pair || [other.as_str(), one] == pair
                });
                if let Some(distance) = distance {
                    let shape = Shape::slow(distance.one_way_ms, distance.jitter_ms);
                    network.distance(from, to, shape);
                }
            }
        }
        let mut cluster = Self {
            local_files: settings
                .watches_files
                .then(|| LocalFiles::new(layout.folder()))
                .flatten(),
            layout,
            settings: settings.clone(),
            recorder: recorder.clone(),
            http: Http::new()?,
            network,
            nodes: BTreeMap::new(),
            present: (1..=settings.founders()).collect(),
            outdated: BTreeSet::new(),
            agents: BTreeMap::new(),
            masters: BTreeMap::new(),
            disks: Vec::new(),
            relays: Vec::new(),
            syncs: BTreeMap::new(),
            kubernetes,
            store,
            placement,
        };
        for node in small_disks.unwrap_or_default() {
            let disk = SmallDisk::mount(&cluster.layout.data(*node))?;
            cluster.disks.push(disk);
        }
        cluster.certificates().await?;
        cluster.layout.copy_keys()?;
        for pool in (0..settings.pools().len()).filter(|_| !settings.direct) {
            let relay = Relay::open(host, cluster.layout.master_address(pool)).await?;
            cluster.layout.pools[pool] = relay.address;
            cluster.relays.push(relay);
        }
        cluster.write_configs()?;
        // Masters and agents may be a part of this program.
        cluster.layout.program("mesond")?;
        for pool in 0..settings.pools().len() {
            cluster.start_master(pool)?;
            cluster.wait_for_master(pool).await?;
        }
        for agent in 1..=settings.agents {
            cluster.start_agent(agent)?;
        }
        for node in 1..=settings.founders() {
            cluster.install(node, settings.previous.is_some());
            cluster.start_node(node)?;
        }
        for node in 1..=settings.founders() {
            cluster.wait_healthy(node, READY).await?;
        }
        Ok(cluster)
    }

    async fn certificates(&self) -> Result<()> {
        if self.settings.nodes < 2 {
            return Ok(());
        }
        let folder = self.layout.certificates().display().to_string();
        self.run(
            "mesonctl",
            &["certs", "init", &folder, "--cluster", layout::CLUSTER],
        )
        .await?;
        // The certificates belong to this secret.
        std::fs::copy(format!("{folder}/secret"), self.folder().join("secret"))?;
        Ok(())
    }

    fn write_configs(&self) -> Result<()> {
        let kubernetes = self.kubernetes.iter().zip(&self.settings.kubernetes);
        let pool: String = kubernetes.map(|(it, mounts)| it.pool(mounts)).collect();
        (1..=self.settings.nodes).try_for_each(|node| {
            self.layout
                .write_config(node, &self.network, self.store.as_deref(), &pool)
        })
    }

    /// Returns the S3 server, if the store is not a folder.
    pub fn store(&mut self) -> Option<&mut Box<dyn StoreServer>> {
        self.store.as_mut()
    }

    /// Returns addresses and files.
    #[must_use]
    pub fn directory(&self) -> Directory {
        self.layout.directory()
    }

    /// Returns the coordinators.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        (1..=self.settings.nodes)
            .map(|id| Member {
                id,
                region: self.settings.region(id).to_owned(),
            })
            .collect()
    }

    /// Returns the network between the coordinators.
    #[must_use]
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Returns the Kubernetes cluster, if steps run on one.
    pub fn kubernetes(&self) -> Option<&dyn KubernetesServer> {
        self.kubernetes.as_deref()
    }

    /// Returns the first small disk, if a node has one.
    pub fn disk(&mut self) -> Option<&mut SmallDisk> {
        self.disks.first_mut()
    }

    /// Chooses the release of a coordinator from its next start on.
    pub fn install(&mut self, node: u64, previous: bool) {
        if previous {
            self.outdated.insert(node);
        } else {
            self.outdated.remove(&node);
        }
    }

    /// Raises the cluster version, as an operator does after an upgrade.
    ///
    /// # Errors
    /// A coordinator does not know the new version.
    pub async fn finish_upgrade(&self) -> Result<()> {
        let url = format!("{}/v1/cluster/upgrade", self.layout.url(1));
        let deadline = Instant::now() + READY;
        loop {
            // Coordinators exchange their releases once a second.
            let answer = self.http.post(&url, b"null".to_vec(), STOP).await;
            match answer {
                Ok(answer) if answer.status == 200 => return Ok(()),
                refused if Instant::now() > deadline => bail!(
                    "cannot finish the upgrade: {}",
                    refused.map_or_else(|error| error.to_string(), |answer| answer.text())
                ),
                _ => sleep(CHECK_INTERVAL).await,
            }
        }
    }

    /// Starts a coordinator.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn start_node(&mut self, node: u64) -> Result<()> {
        let program = match &self.settings.previous {
            Some(previous) if self.outdated.contains(&node) => {
                Layout::program_in(previous, "mesond")?
            }
            _ => self.layout.program("mesond")?,
        };
        let mut command = Command::new(program);
        command
            .args(["start", "--config"])
            .arg(self.layout.config(node))
            .env("MESON_LOG", &self.settings.log)
            .env("NO_COLOR", "1");
        if self.settings.own_clocks {
            let clock = self.layout.clock(node);
            if !clock.exists() {
                clocks::set(&clock, 0)?;
            }
            clocks::follow(&mut command, &clock)?;
        }
        let name = format!("node-{node}");
        let spawn = starter(&mut self.placement, &self.layout, &name, command)?;
        let process = match self.settings.slow_disks {
            true => self.syncs.entry(node).or_default().around(spawn)?,
            false => spawn()?,
        };
        self.nodes.insert(node, process);
        self.recorder.note(What::Up { node });
        Ok(())
    }

    /// Sets a coordinator's clock to this number of seconds from the machine's clock.
    ///
    /// # Errors
    /// It has no clock of its own ([`Settings::own_clocks`]), or the file cannot be written.
    pub fn set_clock(&self, node: u64, seconds: i64) -> Result<()> {
        anyhow::ensure!(
            self.settings.own_clocks,
            "the nodes use the clock of the machine"
        );
        clocks::set(&self.layout.clock(node), seconds)
    }

    /// Sends SIGKILL to a coordinator. It stays down until it is started.
    ///
    /// # Errors
    /// It was not running.
    pub async fn kill_node(&mut self, node: u64) -> Result<()> {
        let process = self.nodes.remove(&node);
        // Recorded first: from now on the checks expect nothing of it.
        self.recorder.note(What::Down {
            node,
            by_itself: false,
        });
        match process {
            Some(process) => process.kill().await,
            None => Ok(()),
        }
    }

    /// Sends SIGTERM to a coordinator and waits until it has ended. Kills it after two minutes, as a service
    /// manager does. Returns whether it ended by itself. It stays down until it is started.
    ///
    /// # Errors
    /// It was not running.
    pub async fn stop_node(&mut self, node: u64) -> Result<bool> {
        let process = self.nodes.remove(&node);
        let mut process = process.with_context(|| format!("node {node} does not run"))?;
        self.recorder.note(What::Down {
            node,
            by_itself: false,
        });
        process.signal(Signal::SIGTERM)?;
        let deadline = Instant::now() + STOP;
        while !process.has_ended() {
            if Instant::now() > deadline {
                process.kill().await?;
                return Ok(false);
            }
            sleep(CHECK_INTERVAL).await;
        }
        Ok(true)
    }

    /// Sends SIGSTOP or SIGCONT to a coordinator.
    ///
    /// # Errors
    /// It is not running.
    pub fn signal_node(&self, node: u64, signal: Signal) -> Result<()> {
        let process = self.nodes.get(&node);
        process
            .with_context(|| format!("node {node} does not run"))?
            .signal(signal)
    }

    /// Restarts processes that ended by themselves, as a service manager does.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn tend(&mut self) -> Result<()> {
        let ended: Vec<u64> = self
            .nodes
            .iter_mut()
            .filter(|(_, process)| process.started.elapsed() > START_AGAIN)
            .filter_map(|(node, process)| process.has_ended().then_some(*node))
            .collect();
        for node in ended {
            let status = self.nodes.get_mut(&node).and_then(Process::status);
            // After this exit code, a restart does not help.
            if status.is_some_and(|it| it.code() == Some(2)) {
                bail!(
                    "node {node} cannot start:\n{}",
                    self.layout.end_of_log(&format!("node-{node}"))
                );
            }
            self.recorder.note(What::Down {
                node,
                by_itself: true,
            });
            self.start_node(node)?;
        }
        Ok(())
    }

    /// Waits until a coordinator is healthy.
    ///
    /// # Errors
    /// It is not healthy in time. The error has its problems and the end of its log.
    pub async fn wait_healthy(&mut self, node: u64, limit: Duration) -> Result<()> {
        self.wait_for_health(node, limit, Answer::is_healthy).await
    }

    /// Waits until a coordinator takes requests. It may report problems.
    pub(crate) async fn wait_ready(&mut self, node: u64, limit: Duration) -> Result<()> {
        self.wait_for_health(node, limit, |it| it.status == 200)
            .await
    }

    async fn wait_for_health(
        &mut self,
        node: u64,
        limit: Duration,
        is_good: fn(&Answer) -> bool,
    ) -> Result<()> {
        let url = format!("{}/health", self.layout.url(node));
        let deadline = Instant::now() + limit;
        let mut last = "no answer".to_owned();
        loop {
            if let Some(answer) = self.http.get(&url).await {
                if is_good(&answer) {
                    return Ok(());
                }
                last = answer.text();
            }
            if Instant::now() > deadline {
                bail!(
                    "node {node} is not healthy after {} s ({last}):\n{}",
                    limit.as_secs(),
                    self.layout.end_of_log(&format!("node-{node}"))
                );
            }
            self.tend()?;
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns the leaders, as the node with the newest term sees them. Waits until a node answers.
    pub async fn leaders(&self) -> Leaders {
        let deadline = Instant::now() + READY;
        loop {
            let leaders = Leaders::ask(&self.http, &self.layout.directory()).await;
            if leaders.busiest().is_some() || Instant::now() > deadline {
                return leaders;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns the processor time of a coordinator since its start. `None`: it is not running.
    #[must_use]
    pub fn cpu_time(&self, node: u64) -> Option<Duration> {
        self.nodes.get(&node)?.cpu_time()
    }

    /// Returns the process of a running node.
    #[must_use]
    pub fn pid(&self, node: u64) -> Option<Pid> {
        Some(self.nodes.get(&node)?.pid)
    }

    /// Returns the running nodes.
    #[must_use]
    pub fn running(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// Ends all processes in order: coordinators, agents with their executors, the master, then everything
    /// that is left.
    pub async fn stop(mut self) {
        self.network.heal();
        let nodes = std::mem::take(&mut self.nodes);
        end_all(nodes.into_values(), Signal::SIGTERM).await;
        let agents = std::mem::take(&mut self.agents);
        end_all(agents.into_values(), Signal::SIGUSR1).await;
        let masters = std::mem::take(&mut self.masters);
        end_all(masters.into_values(), Signal::SIGTERM).await;
        left::kill(self.layout.folder(), "").await;
    }

    /// Returns everything that a coordinator has logged since the cluster started.
    #[must_use]
    pub fn log(&self, node: u64) -> PathBuf {
        self.layout.log(&format!("node-{node}"))
    }

    /// Returns the data folder of a coordinator.
    #[must_use]
    pub fn data(&self, node: u64) -> PathBuf {
        self.layout.data(node)
    }

    /// Returns the folder of the programs, as an absolute path.
    pub(crate) fn bin(&self) -> &Path {
        &self.layout.programs.0
    }

    /// Returns the folder with logs and data.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.layout.folder().to_owned()
    }
}

/// Starts the machine of a server, and returns the function that starts its process.
///
/// The process gets a group of its own, so that Ctrl-C does not reach it. The harness ends it in order.
fn starter<'a>(
    placement: &'a mut Placement,
    layout: &Layout,
    name: &'a str,
    mut command: Command,
) -> Result<impl FnOnce() -> Result<Process> + Send + use<'a>> {
    placement.power_on(name)?;
    let log = layout.log(name);
    let start = move |it: &mut Command| Process::spawn(it.process_group(0), &log);
    Ok(move || placement.on(name, &mut command, start))
}

/// Sends a signal to all processes, and kills those that do not end.
async fn end_all(processes: impl Iterator<Item = Process>, signal: Signal) {
    let mut processes: Vec<Process> = processes.collect();
    for process in &processes {
        // A stopped process does not handle other signals.
        let _ = process.signal(Signal::SIGCONT);
        let _ = process.signal(signal);
    }
    let deadline = Instant::now() + LEAVE;
    while processes.iter_mut().any(|process| !process.has_ended()) && Instant::now() < deadline {
        sleep(CHECK_INTERVAL).await;
    }
    // Dropping the remaining processes kills them.
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Dropping the handles kills these processes. The processes that they started must be searched for.
        self.nodes.clear();
        self.agents.clear();
        self.masters.clear();
        left::sweep(self.layout.folder());
    }
}
