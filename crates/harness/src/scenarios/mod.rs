//! All scenarios, with the promise that each one proves.
//!
//! * `run`: starts a cluster under load, injects faults round after round, and checks the history.
//! * `stage`: the cluster and the random choices of a round.
//! * `processes`, `networks`, `resources`, `kubernetes`, `regions`, `replace`, `search`, `store`, `training`,
//!   `upgrades`, `upkeep`, `disks`, `restore`, `growth`, `burst`, `broken_agent`: the rounds.
//! * `layout`: takes each kind of part away. `quick`: tests only the user's workflows.
//! * `independence`: runs the project of a user during the fault of a region.
//! * `freeing`: frees the store during the rounds.
//! * `data_loss`: rounds that damage the data folders.

mod absence;
mod broken_agent;
mod burst;
mod data_loss;
mod disks;
mod filling;
mod freeing;
mod growth;
mod independence;
mod kubernetes;
mod layout;
mod networks;
mod processes;
pub(crate) mod quick;
mod regions;
mod replace;
mod resources;
mod restore;
mod run;
mod search;
mod stage;
mod store;
mod training;
mod upgrades;
mod upkeep;
mod workers;

use clap::ValueEnum;
use meson_core::definition::Replication;

use crate::cluster::{SilentSockets, SyncDelay};
use crate::load::DATA;
use crate::settings::{Distance, Group, OwnWorkflows, Settings, Snapshots, Timing};

pub use self::run::{Outcome, Plan, run};
pub(crate) use self::run::{QUICK, save};

const ONE_REGION: &str = "the cluster has only one region";

/// A scenario. The comment of each is the text of [`Self::proves`], which the user sees.
///
/// Its number is a part of the seed of its load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// SIGKILL for the coordinator that leads most shards: the others take over its runs, which continue
    LeaderKill,
    /// SIGKILL for any coordinator, sometimes again while it starts: a follower may fail at any time
    RandomKill,
    /// SIGKILL for all coordinators at once: acknowledged runs are on disk and continue after the restart
    KillAll,
    /// the leader ends in silence, and its connections stay open: the others take over its runs, which continue
    PowerCut,
    /// SIGSTOP for the leader, SIGCONT after its successor was elected: the old leader changes nothing
    Pause,
    /// a coordinator's clock is changed by seconds or hours, and corrected: timeouts and retries are not affected
    ClockJump,
    /// a minority is cut off: the majority continues, the minority accepts nothing and returns no old data
    PartitionHalves,
    /// one direction between the leader and others is cut: the cluster continues
    OneWay,
    /// the leader is cut off and comes back: it acknowledges nothing in the meantime, and the tasks of its broker are adopted
    IsolateLeader,
    /// a node is reachable only at times: it does not depose working leaders
    Flapping,
    /// packets are lost, duplicated, delayed and reordered: the cluster is slower, but correct
    Lossy,
    /// any of the five scenarios above in turn
    Partitions,
    /// SIGKILL for a Mesos agent, every other time with everything that runs on it: steps are adopted, or repeated without using their retries
    AgentKill,
    /// SIGKILL for executors: their steps are repeated without using their retries, and no process is left
    ExecutorKill,
    /// an agent of a full pool cannot start executors: it is set aside, and no run fails
    BrokenAgent = 39,
    /// SIGKILL for the Mesos master: brokers subscribe again with their old id, and reconcile
    MasterRestart = 14,
    /// a coordinator's disk is full: it stops without losing data, and continues when there is space
    DiskFull,
    /// large runs fill all disks: new runs are refused, no coordinator stops, and deletions free the space
    DisksFill,
    /// SIGKILL for a follower, which is started again after 100,000 missed events: it catches up while the others continue
    LongAbsence,
    /// the same with short logs: it catches up from snapshots
    PurgedAbsence,
    /// different short faults in turn: no fault has an effect on the next one
    Mixed,
    /// a region is cut off, killed, or loses its pools: its global runs go on elsewhere, steps with several regions run in another one, the
    /// rest waits
    Regions,
    /// all coordinators are upgraded one after the other, and downgraded again: replicas stay equal
    Upgrade,
    /// steps run on Kubernetes, while its API server does not answer, its node is drained, or the leader is killed: they continue, or are
    /// repeated without using their retries
    Kubernetes,
    /// SIGKILL for an S3 server, the leader and executors in turn, while steps exchange large folders and the retention runs: artifacts and
    /// logs stay whole, and no step runs again because of a transfer
    Store,
    /// SIGKILL for the leader, executors, an agent and all coordinators in turn, while tasks run several attempts: each attempt starts once,
    /// and gets only its own result
    Workers,
    /// one owner queues steps until its runs are refused, then SIGKILL for the node of the broker: refused runs do not exist, and small runs
    /// of another owner succeed
    Burst,
    /// each of three rounds replaces one of the first coordinators by a new one, while steps exchange large folders: new nodes can join, and
    /// artifacts and logs stay whole
    Replace,
    /// SIGKILL for the steps, executors, agents and coordinators of a training and of a gang, often during a save: no committed checkpoint is
    /// lost, and the weights are those of an undisturbed training
    Training,
    /// SIGKILL for the leader of a search, once in 50 trials: no score or decision is lost or changed, and the result is the best trial
    Search,
    /// each loss in the table of availability in turn: work that does not need the lost part goes on
    Failovers,
    /// a node is drained: its shards and brokers move, and all work goes on
    Drain,
    /// all coordinators are restarted one after the other: all work goes on
    RollingRestart,
    /// SIGKILL for a majority: the others are not ready, and everything continues after the restart
    MajorityKill,
    /// the syncs of the leader do not return: it gives up its shards, reports why, and returns later
    DiskStall,
    /// syncs take 5 s on the leader, and every other time on all nodes: shards move only if that helps
    DiskSlow,
    /// the coordinators cannot reach a pool: its steps continue, and other pools work
    PoolCut,
    /// the coordinators cannot reach the store: steps without artifacts go on, and nothing is lost
    StoreCut,
    /// new nodes continue from an older backup: trainings go on, and no log shows a lost execution
    Restore,
    /// one node of the previous release grows to three regions and retires the first, with SIGKILL during each change: no run is lost or
    /// doubled, a training goes on, and old artifacts can be read
    Growth,
    /// each node in turn is restarted with empty, damaged or old data: it repairs itself, and deletes nothing
    DataLoss = 40,
    /// one of each kind of node, zone, region, store and pool is lost, also a fatal one: exactly the predicted work stops
    Layout,
}

impl Scenario {
    /// The faults of [`Self::Failovers`], in their order.
    const FAILOVERS: [Self; 11] = [
        Self::Drain,
        Self::LeaderKill,
        Self::Regions,
        Self::DiskStall,
        Self::RollingRestart,
        Self::IsolateLeader,
        Self::PoolCut,
        Self::StoreCut,
        Self::MajorityKill,
        Self::Layout,
        Self::PowerCut,
    ];

    /// Scenarios that break the network between coordinators.
    const NETWORK: [Self; 5] = [
        Self::PartitionHalves,
        Self::OneWay,
        Self::IsolateLeader,
        Self::Flapping,
        Self::Lossy,
    ];

    /// The faults of [`Self::Mixed`]. It has no long absences, and no faults that need a small disk, separate clocks or
    /// distant regions from the start.
    const MIXED: [Self; 18] = [
        Self::LeaderKill,
        Self::RandomKill,
        Self::KillAll,
        Self::Pause,
        Self::PartitionHalves,
        Self::OneWay,
        Self::IsolateLeader,
        Self::Flapping,
        Self::Lossy,
        Self::AgentKill,
        Self::ExecutorKill,
        Self::MasterRestart,
        Self::Drain,
        Self::RollingRestart,
        Self::MajorityKill,
        Self::DiskStall,
        Self::PoolCut,
        Self::StoreCut,
    ];

    /// Returns the name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        let value = self.to_possible_value().unwrap_or_default();
        value.get_name().to_owned()
    }

    /// Returns what happens and what it proves.
    #[must_use]
    pub fn proves(self) -> String {
        let value = self.to_possible_value().unwrap_or_default();
        value
            .get_help()
            .map(ToString::to_string)
            .unwrap_or_default()
    }

    /// Returns the scenario with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::from_str(name, false).ok()
    }

    /// Returns the settings of the scenario. Settings that the operator chose are kept.
    #[must_use]
    pub fn settings(self, mut settings: Settings) -> Settings {
        let timing = settings.timing;
        settings.slow_disks = matches!(
            self,
            Self::DiskStall | Self::DiskSlow | Self::Failovers | Self::Mixed
        ) && SyncDelay::is_possible();
        if self == Self::Restore {
            // A restore loses the runs after its backup.
            (
                settings.load.most_open,
                settings.load.runs_per_fault,
                settings.load.automation,
            ) = (0, 0, false);
            settings.own = OwnWorkflows::default();
        }
        if self == Self::ClockJump {
            settings.own_clocks = true;
            // A process notices a changed clock within a second. The fault must last longer.
            settings.fault_ms = settings.fault_ms.max(4_000);
        }
        if self == Self::Regions && settings.distances.is_empty() && !settings.is_copy() {
            let distance = |one: &str, other: &str, round_trip_ms: u64| Distance {
                between: [one.to_owned(), other.to_owned()],
                one_way_ms: round_trip_ms / 2,
                jitter_ms: round_trip_ms / 20,
            };
            settings.regions = ["eu", "us", "ap"].map(str::to_owned).to_vec();
            settings.distances = vec![
                distance("eu", "us", 40),
                distance("eu", "ap", 120),
                distance("us", "ap", 120),
            ];
            settings.agents = settings.agents.max(3);
            settings.pool_per_region = true;
            settings.spill_ms = 2_000;
            if settings.stores.is_empty() {
                settings.stores = settings.regions.clone();
            }
            if settings.groups.is_empty() {
                settings.groups = groups(&settings.regions);
            }
            let timing = settings.timing;
            settings.timing = Timing {
                heartbeat_ms: timing.heartbeat_ms.max(200),
                election_min_ms: timing.election_min_ms.max(800),
                election_max_ms: timing.election_max_ms.max(1_600),
            };
            settings.fault_ms = settings.fault_ms.max(5_000);
            settings.end_ms = settings.end_ms.max(120_000);
        }
        if matches!(
            self,
            Self::Upgrade
                | Self::Growth
                | Self::Kubernetes
                | Self::Store
                | Self::Replace
                | Self::Training
                | Self::Search
        ) {
            // These scenarios do not measure the speed of elections on a busy machine.
            let timing = &mut settings.timing;
            timing.heartbeat_ms = timing.heartbeat_ms.max(200);
            timing.election_min_ms = timing.election_min_ms.max(1_000);
            timing.election_max_ms = timing.election_max_ms.max(2_000);
            settings.recover_ms = settings.recover_ms.max(60_000);
        }
        if self == Self::DataLoss {
            data_loss::prepare(&mut settings);
        }
        if self == Self::Growth {
            growth::prepare(&mut settings);
        }
        if self == Self::Upgrade {
            // A hundred runs wait under a limit, and run one after the other at the end.
            settings.end_ms = settings.end_ms.max(300_000);
        }
        if self == Self::Kubernetes {
            // The programs of this machine, because the image has few.
            settings.kubernetes = Some(vec!["/usr".to_owned()]);
            settings.agents = 0;
            // A Pod needs a second of processor time.
            settings.load.runs_per_second = settings.load.runs_per_second.min(0.3);
            settings.load.most_open = settings.load.most_open.min(6);
            settings.load.automation = false;
            settings.load.runs_per_fault = settings.load.runs_per_fault.min(2);
            if settings.load.workflows.is_empty() {
                let names = ["pair", "diamond", "flaky", "gang", "model"];
                settings.load.workflows = names.map(str::to_owned).to_vec();
            }
            settings.fault_ms = settings.fault_ms.max(5_000);
            settings.recover_ms = settings.recover_ms.max(120_000);
            settings.end_ms = settings.end_ms.max(600_000);
        }
        if matches!(self, Self::Training | Self::Search) {
            // The rounds wait for the progress of their own runs, and are short, so that there can be many.
            settings.steady_ms = 0;
            settings.direct = true;
            settings.fault_ms = settings.fault_ms.min(1_000);
            settings.load.runs_per_second = settings.load.runs_per_second.min(0.1);
            settings.load.runs_per_fault = 0;
            settings.load.automation = false;
            settings.recover_ms = settings.recover_ms.max(120_000);
        }
        if self == Self::Burst {
            burst::prepare(&mut settings);
        }
        if self == Self::BrokenAgent {
            (settings.agents, settings.pool_per_region) = (2, false);
        }
        settings.workers |= self == Self::Workers;
        if self == Self::Replace && settings.spares == 0 {
            (settings.nodes, settings.spares) = (6, 3);
            // A new node learns the addresses of the members from their connections.
            settings.direct = true;
        }
        if matches!(self, Self::Store | Self::Replace) {
            settings.s3 |= self == Self::Store;
            settings.load.runs_per_second = settings.load.runs_per_second.min(0.5);
            settings.load.most_open = settings.load.most_open.min(6);
            settings.load.automation = false;
            settings.load.runs_per_fault = settings.load.runs_per_fault.min(2);
            if settings.load.workflows.is_empty() {
                settings.load.workflows = vec![DATA.to_owned()];
            }
            settings.recover_ms = settings.recover_ms.max(120_000);
            settings.end_ms = settings.end_ms.max(300_000);
        }
        if matches!(self, Self::LongAbsence | Self::PurgedAbsence) {
            // Catching up takes longer on a busy machine.
            settings.recover_ms = settings.recover_ms.max(60_000);
        }
        if self == Self::PurgedAbsence && settings.snapshots.is_none() {
            settings.snapshots = Some(Snapshots {
                every_entries: 60,
                keep_entries: 5,
            });
        }
        if settings.is_copy() {
            settings.timing = timing;
        }
        if settings.shipped_timing {
            settings.timing = match settings.distances[..] {
                [] => Timing::ONE_NETWORK,
                _ => Timing::REGIONS,
            };
        }
        settings
    }

    /// Returns the scenarios from which it draws each round, if it is a mixed one.
    #[must_use]
    pub(crate) fn parts(self, settings: &Settings) -> Option<Vec<Self>> {
        let parts = self.all_parts()?.into_iter();
        Some(
            parts
                .filter(|it| it.impossible_as_part(settings).is_none())
                .collect(),
        )
    }

    /// Returns a line with the reason for each part that cannot run.
    fn left_out(self, settings: &Settings) -> Vec<String> {
        let line = |it: Self| {
            Some(format!(
                "{}: {}",
                it.name(),
                it.impossible_as_part(settings)?
            ))
        };
        self.all_parts()
            .into_iter()
            .flatten()
            .filter_map(line)
            .collect()
    }

    /// As a part, `regions` does not get regions of its own.
    fn impossible_as_part(self, settings: &Settings) -> Option<String> {
        let lacks_regions = self == Self::Regions && !settings.has_several_regions();
        self.impossible(settings)
            .or(lacks_regions.then(|| ONE_REGION.to_owned()))
    }

    fn all_parts(self) -> Option<Vec<Self>> {
        match self {
            Self::Failovers => Some(Self::FAILOVERS.to_vec()),
            Self::Partitions => Some(Self::NETWORK.to_vec()),
            Self::Mixed => Some(Self::MIXED.to_vec()),
            _ => None,
        }
    }

    /// Returns whether a fault of the scenario has a column in the table of availability.
    pub(crate) fn checks_availability(self) -> bool {
        Self::FAILOVERS.contains(&self)
            || matches!(
                self,
                Self::Failovers
                    | Self::Mixed
                    | Self::Partitions
                    | Self::PartitionHalves
                    | Self::Lossy
                    | Self::RandomKill
                    | Self::Pause
                    | Self::DiskSlow
            )
    }

    /// Returns whether the coordinators begin with the previous release.
    fn needs_previous(self) -> bool {
        matches!(self, Self::Upgrade | Self::Growth)
    }

    /// Returns why the scenario cannot run on this machine, if so.
    #[must_use]
    pub fn impossible(self, settings: &Settings) -> Option<String> {
        let mesh =
            matches!(self, Self::Partitions | Self::Regions) || Self::NETWORK.contains(&self);
        // The test shows what stops without each of two regions.
        let least = if self == Self::Regions && settings.is_copy() {
            2
        } else {
            3
        };
        let followers = matches!(
            self,
            Self::LongAbsence
                | Self::PurgedAbsence
                | Self::Upgrade
                | Self::Burst
                | Self::Drain
                | Self::RollingRestart
                | Self::MajorityKill
                | Self::DiskStall
                | Self::DiskSlow
        );
        if self.needs_previous() && settings.previous.is_none() {
            return Some(
                "it needs the programs of the previous release: name their folder with --previous"
                    .to_owned(),
            );
        }
        if (mesh || followers) && settings.nodes < least {
            return Some(format!("it needs {least} coordinators or more"));
        }
        if self == Self::DataLoss && !data_loss::can_repair(settings) {
            return Some("a repair needs 3 replicas of each shard or more".to_owned());
        }
        if self == Self::ClockJump && crate::cluster::clock_library().is_none() {
            return Some("libfaketime is missing: apt-get install faketime".to_owned());
        }
        if self == Self::Kubernetes && !settings.servers.is_some_and(|it| it.has_kubernetes()) {
            return Some(
                "Kubernetes is missing: use `cargo xtask chaos` in the source tree, with micromamba".to_owned(),
            );
        }
        if self == Self::Store && !settings.servers.is_some_and(|it| it.has_store()) {
            return Some(
                "SeaweedFS is missing: use `cargo xtask chaos` in the source tree, with micromamba"
                    .to_owned(),
            );
        }
        if self == Self::PowerCut && !SilentSockets::are_possible() {
            return Some("this system cannot keep the sockets of a killed process open and silent; that needs pidfd_getfd and IP_MINTTL".to_owned());
        }
        if matches!(self, Self::DiskStall | Self::DiskSlow) && !SyncDelay::is_possible() {
            return Some("this system does not allow seccomp filters with a listener".to_owned());
        }
        if settings.is_copy()
            && matches!(
                self,
                Self::Replace | Self::Kubernetes | Self::Growth | Self::BrokenAgent
            )
        {
            return Some("it has a topology of its own; leave out --config".to_owned());
        }
        if settings.is_copy() && self == Self::Regions && !settings.has_several_regions() {
            return Some(ONE_REGION.to_owned());
        }
        if (mesh || self == Self::PoolCut) && settings.direct {
            return Some("network faults need the proxy, but `direct` is set".to_owned());
        }
        if matches!(self, Self::DiskFull | Self::DisksFill)
            && !crate::cluster::SmallDisk::possible()
        {
            return Some("mounting a small disk needs root and the right to mount".to_owned());
        }
        None
    }
}

/// Returns groups of shards: one for all regions, and a regional and a global one for each region.
fn groups(regions: &[String]) -> Vec<Group> {
    let group = |home: &str, replication| Group::new(home, replication, 1);
    let mut groups = vec![group("", Replication::Global)];
    for region in regions {
        groups.push(group(region, Replication::Regional));
        groups.push(group(region, Replication::Global));
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_scenario_is_found_by_name() {
        for &scenario in Scenario::value_variants() {
            assert_eq!(Scenario::named(&scenario.name()), Some(scenario));
        }
        assert_eq!(Scenario::named("nothing"), None);
    }

    #[test]
    fn shipped_timing_is_that_of_the_shipped_files() {
        for &scenario in Scenario::value_variants() {
            let file = match scenario {
                Scenario::Regions => include_str!("../../../../cluster-config/three-regions.toml"),
                _ => include_str!("../../../../cluster-config/three-nodes.toml"),
            };
            let file: toml::Table = file.parse().unwrap();
            let shipped: Timing = file["cluster"]["timing"].clone().try_into().unwrap();
            let asked = Settings {
                shipped_timing: true,
                ..Settings::default()
            };
            assert_eq!(scenario.settings(asked).timing, shipped, "{scenario:?}");
        }
    }

    #[test]
    fn settings_of_the_operator_are_kept() {
        let own = Settings {
            regions: vec!["a".to_owned(), "b".to_owned()],
            distances: vec![Distance {
                between: ["a".to_owned(), "b".to_owned()],
                one_way_ms: 3,
                jitter_ms: 0,
            }],
            ..Settings::default()
        };
        let settings = Scenario::Regions.settings(own);
        assert_eq!(settings.regions, ["a", "b"]);
        assert!(settings.groups.is_empty() && !settings.pool_per_region);
        assert_eq!(
            Scenario::Regions
                .settings(Settings::default())
                .regions
                .len(),
            3
        );
    }
}
