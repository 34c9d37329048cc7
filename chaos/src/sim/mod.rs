//! Simulates clusters in one thread, with a clock of their own. A seed decides everything, so a failure can be repeated.
//!
//! ```text
//!  world: in each millisecond, one process after the other
//!    │
//!    ├─► host: a coordinator with its tasks and clock ──► node: its data folder and connections ─┐
//!    ├─► host: the clients                                                                        ├─► wire
//!    └─► mesos: master, agents and executors as state machines ──► pool: for the coordinators ────┘
//! ```
//!
//! Consensus, engine, broker, the database and minimesos' state machines are the real ones. The network, the clock, the
//! processes of steps and the moment of a power loss are simulated. `README.md` lists the parts that are left out.
//!
//! * `ledger`: consensus alone. `runs`: whole coordinators. `tasks`: attempts, their broker and Mesos, without a runtime.
//! * `automation`: whole coordinators with the automation of several owners.
//! * `client`: requests to coordinators. `operator`: upgrades and changes of members and shapes.
//! * `independence`: regional runs without the first group.
//! * `scale`: up to 50 coordinators. `spread`: their regions.
//! * `turnover`: changes of members and erasures for `ledger`.
//! * `steps`: the processes of steps. `targets`: the receivers of notifications.
//! * `wire`: messages between processes, with delays, cuts and broken connections.
//! * `witness`: checks that replicas keep what they have acknowledged on the wire.
//! * `world`: runs the processes in turn, and injects faults.

mod automation;
mod client;
mod coordinator;
mod host;
mod independence;
mod ledger;
mod mesos;
mod node;
mod operator;
mod pool;
mod runs;
mod scale;
mod spread;
mod steps;
mod targets;
mod tasks;
mod turnover;
mod wire;
mod witness;
mod world;

use std::{
    cell::Cell,
    collections::BTreeMap,
    fmt,
    panic::{PanicHookInfo, set_hook, take_hook},
    sync::{Mutex, Once, PoisonError},
};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use self::node::Task;

thread_local! {
    /// Milliseconds since the start of the simulation on this thread.
    static NOW: Cell<u64> = const { Cell::new(0) };
}

/// Panics since the start of the program. In a simulation, each one is a defect.
static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The simulated part of Meson.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// Attempts, their broker and Mesos.
    Tasks,
    /// Three nodes with replicated shards.
    Consensus,
    /// Three coordinators that run workflows on Mesos.
    Cluster,
    /// Three coordinators with the limits, triggers, schedules and cached steps of several owners.
    Automation,
    /// Three coordinators with checkpoints and a search.
    Training,
    /// Three coordinators, of which one lacks the replica of a shard.
    Regions,
    /// The work of `Cluster` or `Automation`, while nodes, groups and replicas change.
    Shapes,
    /// The work of `Cluster` or `Automation`, while disks are emptied, damaged and rewound.
    Repairs,
    /// Three coordinators with the games of [`crate::combinations`].
    Combinations,
    /// Three, nine or 50 coordinators in up to ten regions.
    Scale,
}

impl Subject {
    pub const ALL: [Self; 10] = [
        Self::Tasks,
        Self::Consensus,
        Self::Cluster,
        Self::Automation,
        Self::Training,
        Self::Regions,
        Self::Shapes,
        Self::Repairs,
        Self::Combinations,
        Self::Scale,
    ];

    /// Returns the name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Tasks => "tasks",
            Self::Consensus => "consensus",
            Self::Cluster => "cluster",
            Self::Automation => "automation",
            Self::Training => "training",
            Self::Regions => "regions",
            Self::Shapes => "shapes",
            Self::Repairs => "repairs",
            Self::Combinations => "combinations",
            Self::Scale => "scale",
        }
    }
}

/// The result of a simulation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub seed: u64,
    /// Simulated milliseconds.
    pub ms: u64,
    /// A hash of all messages. The same seed gives the same.
    pub digest: u64,
    /// The number of faults of each kind.
    pub faults: BTreeMap<String, u32>,
    /// Descriptions of all events, with their times in milliseconds.
    pub timeline: Vec<(u64, String)>,
    /// The work that was done, such as `15 runs`.
    pub done: String,
    /// `None`: there was no violation.
    pub problem: Option<String>,
}

impl Report {
    fn new(seed: u64, ms: u64, timeline: Timeline, digest: u64, ended: Result<String>) -> Self {
        let Timeline { faults, lines } = timeline;
        let (done, mut problem) = match ended {
            Ok(done) => (done, None),
            Err(error) => (String::new(), Some(format!("{error:#}"))),
        };
        let mut panics = PANICS.lock().unwrap_or_else(PoisonError::into_inner);
        if !panics.is_empty() {
            problem = Some(format!(
                "{}\n{}",
                std::mem::take(&mut *panics).join("\n"),
                problem.unwrap_or_default()
            ));
        }
        Self {
            seed,
            ms,
            digest,
            faults,
            timeline: lines,
            done,
            problem,
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, text) in &self.timeline {
            writeln!(f, "  {:9.3} s  {text}", *at as f64 / 1_000.0)?;
        }
        match &self.problem {
            Some(problem) => write!(f, "  {:9.3} s  {problem}", self.ms as f64 / 1_000.0),
            None => write!(
                f,
                "  {:9.3} s  {}: no violation",
                self.ms as f64 / 1_000.0,
                self.done
            ),
        }
    }
}

/// The events of a simulation, for people.
#[derive(Debug, Default)]
struct Timeline {
    faults: BTreeMap<String, u32>,
    lines: Vec<(u64, String)>,
}

impl Timeline {
    fn note(&mut self, at: u64, text: String) {
        tracing::info!("{text}");
        self.lines.push((at, text));
    }

    fn fault(&mut self, at: u64, name: &str, text: impl fmt::Display) {
        *self.faults.entry(name.to_owned()).or_default() += 1;
        self.note(at, format!("{name}: {text}"));
    }
}

/// Runs a simulation on this thread.
#[must_use]
pub fn simulate(subject: Subject, seed: u64) -> Report {
    match subject {
        Subject::Tasks => tasks::run(seed),
        Subject::Consensus => ledger::run(seed),
        Subject::Cluster => runs::run(seed, Task::Replace),
        Subject::Automation => automation::run(seed, Task::Replace),
        Subject::Shapes if seed.is_multiple_of(3) => runs::run(seed, Task::Reshape),
        Subject::Shapes => automation::run(seed, Task::Reshape),
        Subject::Combinations => automation::run_games(seed),
        Subject::Training => automation::run_trainings(seed),
        Subject::Repairs if seed / 12 % 2 == 1 => automation::run_repairs(seed),
        Subject::Repairs => runs::run_repairs(seed),
        Subject::Regions => runs::run_regions(seed),
        Subject::Scale => scale::run(seed),
    }
}

/// Prepares this thread for simulations.
pub fn prepare() {
    static HOOK: Once = Once::new();
    meson_consensus::block_this_thread();
    HOOK.call_once(|| {
        let print = take_hook();
        set_hook(Box::new(move |info: &PanicHookInfo<'_>| {
            let mut panics = PANICS.lock().unwrap_or_else(PoisonError::into_inner);
            panics.push(info.to_string());
            drop(panics);
            print(info);
        }));
    });
}

/// Returns the simulated time of this thread in milliseconds, for its log.
#[must_use]
pub fn now() -> u64 {
    NOW.get()
}

fn show_time(now: u64) {
    NOW.set(now);
}
