//! Describes the cluster of a scenario: defaults, and a TOML file that changes them.

mod topology;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use meson_core::definition::Replication;
use meson_protocol::token::Secret;
use serde::Deserialize;

use crate::servers::Servers;

/// All settings. Every key is optional.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Number of coordinators. A single one has no network.
    pub nodes: u64,
    /// How many of the coordinators are no members at first.
    pub spares: u64,
    /// Number of Mesos agents.
    pub agents: u64,
    /// Number of Raft groups. Ignored if there are `groups`.
    pub shards: u16,
    /// Regions of the coordinators and agents, in turn. A region may occur several times: two nodes in each
    /// of two regions and a witness are `["eu", "eu", "us", "us", "witness"]`.
    pub regions: Vec<String>,
    /// Whether each region that has agents gets a Mesos master of its own. Otherwise all share one.
    pub pool_per_region: bool,
    /// The regions that have a store of their own. Each is a folder.
    pub stores: Vec<String>,
    /// The one of these regions whose store is also the default one. `None`: that is a further folder.
    pub default_store: Option<String>,
    /// Whether Mesos tasks become workers.
    pub workers: bool,
    /// Milliseconds after which steps leave an unreachable pool for another region.
    pub spill_ms: u64,
    /// Groups of shards. Without any, every node votes in every shard.
    #[serde(rename = "group")]
    pub groups: Vec<Group>,
    pub timing: Timing,
    /// When logs are shortened. `None`: the default of a coordinator.
    pub snapshots: Option<Snapshots>,
    /// Whether nodes connect directly instead of through the proxy. The network then has no faults and no
    /// overhead.
    pub direct: bool,
    /// Distances between regions.
    #[serde(rename = "distance")]
    pub distances: Vec<Distance>,
    pub load: LoadSettings,
    /// Milliseconds without a fault before each fault.
    pub steady_ms: u64,
    /// Length of a fault in milliseconds.
    pub fault_ms: u64,
    /// Number of events that a node misses during a long absence.
    pub absence_events: u64,
    /// Milliseconds that the cluster may need to recover from a fault.
    pub recover_ms: u64,
    /// Milliseconds that runs may need to end after the last fault.
    pub end_ms: u64,
    /// Whether each coordinator has a clock that can be set (libfaketime).
    pub own_clocks: bool,
    /// Log filter of the coordinators, as in `MESON_LOG`.
    pub log: String,
    /// Run steps on a Kubernetes cluster instead of Mesos. Its containers also see these files and folders of this
    /// machine. Set by scenarios and tests.
    #[serde(skip)]
    pub kubernetes: Option<Vec<String>>,
    /// Store artifacts and logs on an S3 server instead of in a folder. Set by a scenario.
    #[serde(skip)]
    pub s3: bool,
    /// `max_load` of the coordinators. `None`: their default. Set by a scenario.
    #[serde(skip)]
    pub max_load: Option<usize>,
    /// Programs of the previous release, with which all coordinators start. `None`: they start with the
    /// current release. Set on the command line.
    #[serde(skip)]
    pub previous: Option<PathBuf>,
    /// Use the timers of `cluster-config`, even in scenarios that would make them longer. Set on the command line.
    #[serde(skip)]
    pub shipped_timing: bool,
    /// Names and regions of the pools, if the cluster is the copy of a real one. Scenarios keep its topology and its timers.
    #[serde(skip)]
    pub copied_pools: Vec<(String, String)>,
    /// Whether the only founder has no `[cluster]` until the first change of the shape. Set by a scenario.
    #[serde(skip)]
    pub begins_alone: bool,
    /// Whether the syncs of each coordinator can be delayed. Set by scenarios.
    #[serde(skip)]
    pub slow_disks: bool,
    /// The zone of each coordinator, if the cluster is a copy.
    #[serde(skip)]
    pub zones: Vec<String>,
    /// Whether the harness sees the files that steps open, while it aims faults. Set by scenarios.
    #[serde(skip)]
    pub watches_files: bool,
    /// Whether the agents share a cache, as those of a real pool have one.
    #[serde(skip)]
    pub has_cache: bool,
    /// Whether each server gets a machine of its own, if the harness runs as root. Pods and a user's steps need the host.
    #[serde(skip)]
    pub apart: bool,
    #[serde(skip)]
    pub own: OwnWorkflows,
    #[serde(skip)]
    pub servers: Option<&'static dyn Servers>,
}

/// Files of the user's workflows, and how to run them.
#[derive(Clone, Debug, Default)]
pub struct OwnWorkflows {
    pub files: Vec<PathBuf>,
    /// Each is `NAME=VALUE`. A workflow gets those that it declares.
    pub params: Vec<String>,
    /// The longest time of a run.
    pub limit: Duration,
    /// A command to test like a workflow. Empty: there is none.
    pub command: Vec<String>,
    /// The options of `mesonctl run` for that command.
    pub command_options: Vec<String>,
    /// Names and values.
    pub secrets: Vec<(String, Secret)>,
    /// A command for `sh` that must succeed after each run.
    pub check: Option<String>,
    /// The approvals that the test gives, each as `STEP` or `STEP=CHOICE`.
    pub approved: Vec<String>,
    /// The names of results that are not compared.
    pub ignored: Vec<String>,
    /// A command for `sh` that compares two files.
    pub compare: Option<String>,
    /// A step is killed after at most this many of its checkpoints.
    pub most_kills: u32,
    /// Whether that command resumes by itself.
    pub resumes: bool,
    /// Whether the files of a single step are watched too.
    pub is_strict: bool,
    /// Whether their steps get aimed faults, before the faults of the scenario.
    pub gets_aimed_faults: bool,
}

impl OwnWorkflows {
    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.command.is_empty()
    }
}

/// Raft's timers in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Timing {
    /// Interval of a leader's heartbeats.
    pub heartbeat_ms: u64,
    /// Shortest time without a heartbeat after which a node starts an election.
    pub election_min_ms: u64,
    /// Longest such time.
    pub election_max_ms: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Self::ONE_NETWORK
    }
}

impl Timing {
    /// The defaults of a coordinator.
    pub const ONE_NETWORK: Self = Self {
        heartbeat_ms: 50,
        election_min_ms: 150,
        election_max_ms: 300,
    };
    /// The timers of `cluster-config/three-regions.toml`.
    pub const REGIONS: Self = Self {
        heartbeat_ms: 300,
        election_min_ms: 1_500,
        election_max_ms: 3_000,
    };
}

/// When logs are shortened, as `[snapshots]` in a coordinator's configuration.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Snapshots {
    /// Log entries between two snapshots.
    pub every_entries: u64,
    /// Entries that are kept although a snapshot contains them.
    pub keep_entries: u64,
}

/// The distance between two regions.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Distance {
    pub between: [String; 2],
    /// Milliseconds in one direction: half a round trip.
    pub one_way_ms: u64,
    /// Largest random addition, in milliseconds.
    #[serde(default)]
    pub jitter_ms: u64,
}

/// Shards with the same home, as `[[cluster.group]]` in a coordinator's configuration.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Group {
    /// The region that leads while it can. Empty: any.
    #[serde(default)]
    pub home: String,
    /// Whether its shards survive the loss of a node or of a region.
    pub replication: Replication,
    /// Number of shards.
    pub shards: u16,
    /// Number of replicas of each shard. `None`: each node that may have one.
    pub replicas: Option<u16>,
    /// Nodes in other regions that vote in a regional group.
    #[serde(default)]
    pub witnesses: Vec<u64>,
}

impl Group {
    /// Returns a group without witnesses, and without a limit on its replicas.
    #[must_use]
    pub fn new(home: &str, replication: Replication, shards: u16) -> Self {
        Self {
            home: home.to_owned(),
            replication,
            shards,
            replicas: None,
            witnesses: Vec::new(),
        }
    }

    fn check(&self, settings: &Settings) -> Result<()> {
        ensure!(
            self.home.is_empty() || settings.regions.contains(&self.home),
            "group.home: unknown region {:?}, expected one of {:?}",
            self.home,
            settings.regions
        );
        let regional = self.replication == Replication::Regional;
        ensure!(
            !regional || !self.home.is_empty(),
            "group.home: a regional group needs a home region"
        );
        ensure!(self.shards > 0, "group.shards: a group needs at least one");
        let stranger = self
            .witnesses
            .iter()
            .find(|node| !(1..=settings.nodes).contains(*node));
        ensure!(
            stranger.is_none(),
            "group.witnesses: unknown node {stranger:?}"
        );
        Ok(())
    }
}

/// The load during the faults.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LoadSettings {
    pub runs_per_second: f64,
    /// No new runs are submitted while this many may still be active.
    pub most_open: usize,
    /// Each fault waits until this many runs were accepted since the last one.
    pub runs_per_fault: usize,
    /// Names of workflows in `src/load/workflows`. Empty: all.
    pub workflows: Vec<String>,
    /// Whether two owners use limits, triggers, signals and cached steps.
    pub automation: bool,
    /// Their runs that wait under `max_runs` from before the first fault.
    pub waiters: usize,
}

impl Default for LoadSettings {
    fn default() -> Self {
        Self {
            runs_per_second: 4.0,
            most_open: 24,
            runs_per_fault: 6,
            workflows: Vec::new(),
            automation: true,
            waiters: 8,
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            nodes: 3,
            spares: 0,
            agents: 2,
            shards: 4,
            regions: vec!["eu".to_owned()],
            pool_per_region: false,
            stores: Vec::new(),
            default_store: None,
            workers: false,
            spill_ms: 30_000,
            groups: Vec::new(),
            timing: Timing::ONE_NETWORK,
            snapshots: None,
            direct: false,
            distances: Vec::new(),
            load: LoadSettings::default(),
            steady_ms: 1_500,
            fault_ms: 2_500,
            absence_events: 100_000,
            recover_ms: 30_000,
            end_ms: 90_000,
            own_clocks: false,
            log: "warn,openraft=error,mesond=info,meson_engine=info".to_owned(),
            kubernetes: None,
            s3: false,
            max_load: None,
            previous: None,
            shipped_timing: false,
            copied_pools: Vec::new(),
            begins_alone: false,
            slow_disks: false,
            zones: Vec::new(),
            watches_files: false,
            has_cache: false,
            apart: false,
            own: OwnWorkflows::default(),
            servers: None,
        }
    }
}

impl Settings {
    /// Reads a file with these settings, or the configuration of a coordinator.
    ///
    /// # Errors
    /// The file cannot be read, or a value is invalid. The error names the key.
    pub fn read(path: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(path)
            .with_context(|| format!("cannot read the configuration {}", path.display()))?;
        Self::parse(&text).with_context(|| format!("invalid configuration {}", path.display()))
    }

    pub(crate) fn parse(text: &str) -> Result<Self> {
        let settings: Self = match topology::is_of_mesond(text) {
            true => topology::copy(text)?,
            false => toml::from_str(text)?,
        };
        ensure!(
            (1..=9).contains(&settings.nodes),
            "nodes: {} is not between 1 and 9",
            settings.nodes
        );
        ensure!(
            (1..=99).contains(&settings.agents),
            "agents: {} is not between 1 and 99",
            settings.agents
        );
        ensure!(
            (1..=1024).contains(&settings.shards),
            "shards: {} is not between 1 and 1024",
            settings.shards
        );
        ensure!(
            !settings.regions.is_empty(),
            "regions: the list is empty; remove the key for a single region"
        );
        ensure!(
            settings.groups.is_empty() || settings.nodes > 1,
            "group: a single node has all shards; remove the groups"
        );
        for group in &settings.groups {
            group.check(&settings)?;
        }
        ensure!(
            settings
                .default_store
                .iter()
                .all(|it| settings.stores.contains(it)),
            "default_store: expected one of {:?}",
            settings.stores
        );
        let timing = settings.timing;
        ensure!(
            0 < timing.heartbeat_ms
                && 2 * timing.heartbeat_ms <= timing.election_min_ms
                && timing.election_min_ms < timing.election_max_ms,
            "timing: heartbeat_ms must be at most half of election_min_ms, and that below election_max_ms"
        );
        ensure!(
            !settings.direct || settings.distances.is_empty(),
            "direct: distances between regions need the proxy"
        );
        for distance in &settings.distances {
            for region in &distance.between {
                ensure!(
                    settings.regions.contains(region),
                    "distance.between: unknown region {region:?}, expected one of {:?}",
                    settings.regions
                );
            }
        }
        ensure!(
            settings.load.runs_per_second > 0.0 && settings.load.runs_per_second <= 1_000.0,
            "load.runs_per_second: {} is not between 0 and 1000",
            settings.load.runs_per_second
        );
        Ok(settings)
    }

    /// Returns the Mesos masters by region. An empty region means that the master serves all.
    #[must_use]
    pub fn pools(&self) -> Vec<String> {
        if self.kubernetes.is_some() {
            return Vec::new();
        }
        if self.is_copy() {
            return self
                .copied_pools
                .iter()
                .map(|(_, region)| region.clone())
                .collect();
        }
        if !self.pool_per_region {
            return vec![String::new()];
        }
        let mut pools: Vec<String> = Vec::new();
        for agent in 1..=self.agents {
            let region = self.region(agent);
            if !pools.iter().any(|pool| pool == region) {
                pools.push(region.to_owned());
            }
        }
        pools
    }

    /// Returns the number of the first members.
    #[must_use]
    pub fn founders(&self) -> u64 {
        self.nodes.saturating_sub(self.spares)
    }

    /// Returns the master of an agent, as an index into [`pools`](Self::pools).
    #[must_use]
    pub fn pool_of(&self, agent: u64) -> usize {
        if self.is_copy() {
            return usize::try_from(agent - 1).unwrap_or_default() % self.copied_pools.len();
        }
        let region = self.region(agent);
        let own = self.pools().iter().position(|pool| pool == region);
        own.unwrap_or_default()
    }

    pub(crate) fn is_copy(&self) -> bool {
        !self.copied_pools.is_empty()
    }

    /// Returns the name of a pool, by its index in [`pools`](Self::pools).
    pub(crate) fn pool_name(&self, pool: usize) -> String {
        match self.copied_pools.get(pool) {
            Some((name, _)) => name.clone(),
            None if pool == 0 => "default".to_owned(),
            None => self.pools().swap_remove(pool),
        }
    }

    /// Returns the regions that have a pool.
    pub(crate) fn pool_regions(&self) -> Vec<String> {
        let regions: BTreeSet<_> = self
            .pools()
            .into_iter()
            .filter(|it| !it.is_empty())
            .collect();
        regions.into_iter().collect()
    }

    pub(crate) fn agent_region(&self, agent: u64) -> &str {
        let pool = self
            .copied_pools
            .get(self.pool_of(agent))
            .filter(|(_, region)| !region.is_empty());
        pool.map_or_else(|| self.region(agent), |(_, region)| region)
    }

    /// Returns the number of Raft groups.
    #[must_use]
    pub fn all_shards(&self) -> u16 {
        match self.groups.iter().map(|group| group.shards).sum() {
            0 => self.shards,
            all => all,
        }
    }

    pub(crate) fn zone(&self, node: u64) -> &str {
        let zone = self
            .zones
            .get(usize::try_from(node - 1).unwrap_or_default());
        zone.map_or("a", String::as_str)
    }

    pub(crate) fn has_several_regions(&self) -> bool {
        (1..=self.nodes).any(|it| self.region(it) != self.region(1))
    }

    /// Returns the region of the node or agent with this number.
    #[must_use]
    pub fn region(&self, number: u64) -> &str {
        let index = usize::try_from(number.saturating_sub(1)).unwrap_or(0);
        let count = self.regions.len().max(1);
        self.regions.get(index % count).map_or("eu", String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_keys_have_defaults() {
        let settings = Settings::parse(
            r#"
            nodes = 5
            regions = ["eu", "us"]
            [[distance]]
            between = ["eu", "us"]
            one_way_ms = 40
            [load]
            runs_per_second = 2
            "#,
        )
        .unwrap();
        assert_eq!((settings.nodes, settings.shards), (5, 4));
        assert_eq!((settings.region(1), settings.region(4)), ("eu", "us"));
        assert_eq!(settings.load.most_open, 24);
        assert_eq!(settings.all_shards(), 4);
    }

    #[test]
    fn groups_define_the_number_of_shards() {
        let settings = Settings::parse(
            r#"
            nodes = 5
            regions = ["eu", "eu", "us", "us", "witness"]
            [[group]]
            replication = "global"
            shards = 2
            [[group]]
            home = "us"
            replication = "regional"
            shards = 3
            witnesses = [5]
            "#,
        )
        .unwrap();
        assert_eq!(settings.all_shards(), 5);
        assert_eq!((settings.region(2), settings.region(5)), ("eu", "witness"));
        assert_eq!(settings.pools(), [""]);
    }

    #[test]
    fn shipped_configuration_of_three_regions_is_valid() {
        let settings =
            Settings::parse(include_str!("../../../../chaos/three-regions.toml")).unwrap();
        assert_eq!(settings.pools(), ["eu", "us", "asia"]);
        assert_eq!((settings.nodes, settings.region(7)), (7, "witness"));
        assert_eq!((settings.groups.len(), settings.all_shards()), (7, 11));
    }

    #[test]
    fn region_with_agents_can_have_its_own_master() {
        let settings = Settings::parse(
            r#"
            nodes = 5
            agents = 4
            regions = ["eu", "eu", "us", "us", "witness"]
            pool_per_region = true
            "#,
        )
        .unwrap();
        assert_eq!(settings.pools(), ["eu", "us"]);
        assert_eq!((settings.pool_of(2), settings.pool_of(3)), (0, 1));
    }

    #[test]
    fn errors_name_the_wrong_key() {
        for (text, word) in [
            ("colour = 3", "colour"),
            ("nodes = 0", "nodes"),
            (
                "[timing]\nheartbeat_ms = 400\nelection_min_ms = 150\nelection_max_ms = 300",
                "timing",
            ),
            (
                "[[distance]]\nbetween = [\"eu\", \"moon\"]\none_way_ms = 1",
                "moon",
            ),
            ("[load]\nruns_per_second = 0", "runs_per_second"),
            (
                "[[group]]\nreplication = \"regional\"\nshards = 1",
                "group.home",
            ),
            (
                "[[group]]\nhome = \"moon\"\nreplication = \"global\"\nshards = 1",
                "moon",
            ),
            (
                "[[group]]\nreplication = \"global\"\nshards = 1\nwitnesses = [9]",
                "group.witnesses",
            ),
        ] {
            let error = format!("{:#}", Settings::parse(text).unwrap_err());
            assert!(error.contains(word), "{text}: {error}");
        }
    }
}
