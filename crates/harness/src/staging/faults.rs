//! The file with the operator's commands, and their execution.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use tokio::process::Command;

use crate::availability::Loss;
use crate::cluster::ProcessGroup;

const LONGEST_S: u64 = 86_400;
/// Lines from the end of a command's output that an error shows.
const LINES_SHOWN: usize = 10;

/// The faults for a staging cluster.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Faults {
    /// Seconds that a command may take.
    #[serde(default = "two_minutes")]
    command_limit_s: u64,
    /// Seconds in which the operations must work during a fault, and in which the cluster must recover after it.
    #[serde(default = "two_minutes")]
    pub(super) recovery_limit_s: u64,
    #[serde(rename = "fault")]
    pub(super) all: Vec<Fault>,
}

fn two_minutes() -> u64 {
    120
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Fault {
    pub(super) name: String,
    pub(super) begin: String,
    pub(super) end: String,
    #[serde(default)]
    nodes: Vec<u64>,
    #[serde(default)]
    pools: Vec<String>,
    #[serde(default)]
    store: bool,
}

impl Fault {
    pub(super) fn loss(&self) -> Loss {
        Loss {
            pools: self.pools.clone(),
            store: self.store,
            ..Loss::of(&self.nodes)
        }
    }
}

impl Faults {
    /// # Errors
    /// The file cannot be read, or is invalid.
    pub fn read(path: &Path) -> Result<Self> {
        let read = || {
            let faults: Self = toml::from_str(&std::fs::read_to_string(path)?)?;
            ensure!(!faults.all.is_empty(), "it has no fault; add a [[fault]]");
            for (key, limit) in [
                ("command_limit_s", faults.command_limit_s),
                ("recovery_limit_s", faults.recovery_limit_s),
            ] {
                ensure!(
                    (1..=LONGEST_S).contains(&limit),
                    "{key}: {limit} is not between 1 and {LONGEST_S}"
                );
            }
            for Fault {
                name, begin, end, ..
            } in &faults.all
            {
                ensure!(
                    !begin.trim().is_empty() && !end.trim().is_empty(),
                    "the fault {name:?} needs commands in `begin` and `end`"
                );
            }
            Ok(faults)
        };
        read().with_context(|| format!("cannot use the faults in {}", path.display()))
    }

    #[must_use]
    pub fn names(&self) -> Vec<&str> {
        self.all.iter().map(|fault| fault.name.as_str()).collect()
    }

    /// Runs a command with `sh`. Its output goes to `log`, so that a server which it starts holds no pipe.
    pub(super) async fn run(&self, command: &str, log: &Path) -> Result<()> {
        let mut shell = Command::new("sh");
        shell.args(["-c", command]);
        // Ctrl-C must not interrupt the command that ends a fault.
        let (mut child, group) = ProcessGroup::spawn(&mut shell, log)?;
        let problem =
            match tokio::time::timeout(Duration::from_secs(self.command_limit_s), child.wait())
                .await
            {
                Err(_) => format!(
                    "did not end within {} s; if it needs longer, raise command_limit_s",
                    self.command_limit_s
                ),
                Ok(status) => {
                    // What it has started must go on.
                    std::mem::forget(group);
                    match status? {
                        status if status.success() => return Ok(()),
                        status => format!("failed with {status}"),
                    }
                }
            };
        bail!(
            "`{command}` {problem}{}",
            ProcessGroup::last_lines(log, LINES_SHOWN)?
        )
    }
}
