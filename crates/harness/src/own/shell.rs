//! Runs the commands of `--check` and `--compare`.

use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::Result;
use tokio::process::Command;
use tokio::time::timeout;

use crate::cluster::ProcessGroup;

/// The number of shown lines from the end of an output.
pub(super) const LINES_SHOWN: usize = 10;

pub(super) enum Exit {
    Status(ExitStatus),
    Hung,
}

/// Returns how a command has ended, and the end of its output. Kills the processes that it leaves.
pub(super) async fn run(
    command: &mut Command,
    log: &Path,
    limit: Duration,
) -> Result<(Exit, String)> {
    let (mut child, _group) = ProcessGroup::spawn(command, log)?;
    let exit = match timeout(limit, child.wait()).await {
        Ok(status) => Exit::Status(status?),
        Err(_) => Exit::Hung,
    };
    Ok((exit, ProcessGroup::last_lines(log, LINES_SHOWN)?))
}
