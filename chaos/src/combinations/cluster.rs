//! What the referee needs of a cluster.

use std::fmt;
use std::time::Duration;

use anyhow::Result;
use meson_core::ids::{RunId, TaskId};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::game::Key;
use super::source::Files;

/// A request of a user. The answer has the form of the HTTP API, unless it is stated.
#[derive(Clone, Debug)]
pub enum Request {
    /// With an idempotency key, and perhaps `--force`.
    Submit(Files, String, bool),
    Deploy(Files),
    Run(RunId, RunRequest),
    /// The runs of a workflow.
    Runs(String),
    Signal(String),
    SetLimit,
    /// These four take the name of the artifact. The first returns the number in the file that the alias names.
    Champion(String),
    SetAlias(String),
    AliasBack(String),
    HideAlias(String),
    /// Returns the standard output as a string.
    Log(TaskId),
    Backup,
    Restore,
}

#[derive(Clone, Debug)]
pub enum RunRequest {
    /// Returns null if the run does not exist.
    Read,
    /// The events after this number.
    Events(u64),
    Cost,
    Pause,
    Resume,
    Cancel {
        force: bool,
    },
    Retry {
        from: Option<String>,
        condition: Option<String>,
    },
    Skip(Key),
    Decide {
        step: Key,
        approves: bool,
    },
    Delete,
}

/// The error with which a coordinator has answered a request.
#[derive(Debug)]
pub struct Refusal {
    /// The code in the HTTP API, such as `run_not_found`.
    pub code: String,
    pub text: String,
}

impl Refusal {
    /// Returns whether the state of the run does not allow the request.
    pub fn is_wrong_state(&self) -> bool {
        self.code == "wrong_state"
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "refusal: {}", self.text)
    }
}

impl std::error::Error for Refusal {}

/// A process of a step, which waits for orders.
#[derive(Clone, Debug)]
pub struct Puppet {
    /// How its cluster finds it.
    pub handle: usize,
    pub task: TaskId,
    /// The iteration of the calling workflows.
    pub caller: String,
    /// An empty word is null, and a file is the number in it.
    pub arguments: Vec<Value>,
    /// The epoch in its checkpoint.
    pub saved: u32,
}

#[derive(Clone, Copy, Debug)]
pub enum Order {
    /// Prints this number, writes it to the output `v` and to its artifact, and exits. `list` counts up to the rest of a division by 3.
    Succeed(u32),
    Exit(u8),
    /// Commits a checkpoint with this epoch.
    Save(u32),
    /// Logs the metric `v`: an epoch and a value.
    Log(u32, u32),
    /// Waits for the notice. With `true`, the process itself looks at it.
    AwaitNotice(bool),
}

#[expect(async_fn_in_trait, reason = "a game stays on one thread")]
pub trait Cluster {
    /// Whether faults may end a process, so that another one replaces it. Such a cluster has no logs.
    const HAS_FAULTS: bool;

    /// Returns how long a move may take.
    fn patience(&self) -> Duration;

    /// Returns the path of the script that the steps run.
    fn script(&self) -> String;

    /// If a coordinator refuses a [`RunRequest`], the error is a [`Refusal`].
    async fn request(&self, request: Request) -> Result<Value>;

    /// Returns the processes that have started since the last call.
    fn started(&self) -> Vec<Puppet>;

    /// Returns whether the process has carried out the order, and waits for another one.
    async fn order(&self, puppet: &Puppet, order: Order) -> bool;
}

/// Pauses between the looks at a cluster.
pub(super) struct Wait {
    since: Instant,
    pub(super) limit: Duration,
    shortest: Duration,
}

impl Wait {
    pub(super) fn of<C: Cluster>(cluster: &C) -> Self {
        Self {
            since: Instant::now(),
            limit: cluster.patience(),
            shortest: Duration::from_millis(if C::HAS_FAULTS { 60 } else { 15 }),
        }
    }

    /// Returns false if the time is over.
    pub(super) async fn again(&self) -> bool {
        sleep((self.since.elapsed() / 2).clamp(self.shortest, Duration::from_secs(1))).await;
        self.since.elapsed() < self.limit
    }
}
