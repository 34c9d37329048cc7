//! Collects the stacks of the Python processes of a step.
//!
//! Each of them keeps the file [`STACKS`] open, and appends its stacks at `SIGURG`: see `_runtime/sitecustomize.py` in the
//! Python package. The open file identifies these processes, also in a container. No other process gets the signal.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::Duration;

use meson_procfs::Stat;
use meson_protocol::files::open_file;
use meson_protocol::heartbeat::MAX_STACKS_BYTES;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpid};
use tokio::time::{Instant, sleep};

use crate::attempt::folder::Folder;
use crate::attempt::layout::STACKS;
use crate::setup::storage::blocking;

/// A process has finished when the file has not grown for this time.
const SETTLE_FOR: Duration = Duration::from_millis(50);
const ONE_WITHIN: Duration = Duration::from_secs(2);
const ALL_WITHIN: Duration = Duration::from_secs(10);

const NO_PROCESS: &str =
    "no stacks: the step has no Python process that the executor can inspect\n";

/// Returns the stacks as text, beginning with the oldest process. The text also explains missing ones.
pub(crate) async fn collect(training: &Folder) -> String {
    let Ok(file) = open_file(&training.entry(STACKS)) else {
        return NO_PROCESS.to_owned();
    };
    let identity = file
        .metadata()
        .map(|it| (it.dev(), it.ino()))
        .unwrap_or_default();
    let processes = blocking(move || holders(identity))
        .await
        .unwrap_or_default();
    if processes.is_empty() {
        return NO_PROCESS.to_owned();
    }
    let (mut parts, start) = (Vec::new(), Instant::now());
    for Stat { pid, parent, .. } in &processes {
        if start.elapsed() > ALL_WITHIN {
            parts.push(format!(
                "{} more processes are left out\n",
                processes.len() - parts.len()
            ));
            break;
        }
        let stacks = dump(&file, *pid)
            .await
            .unwrap_or_else(|error| format!("no stacks: {error}\n"));
        parts.push(format!("process {pid}, child of {parent}\n{stacks}"));
    }
    parts.join("\n")
}

/// Returns the other processes that have the file with this device and inode open.
fn holders(identity: (u64, u64)) -> Vec<Stat> {
    // The name comes first, because the metadata of a file on a lost network share would block.
    let is_file = |entry: fs::DirEntry| {
        fs::read_link(entry.path()).is_ok_and(|it| it.ends_with(STACKS))
            && fs::metadata(entry.path()).is_ok_and(|it| (it.dev(), it.ino()) == identity)
    };
    let mut all = meson_procfs::snapshot();
    all.retain(|it| {
        it.pid != getpid().as_raw()
            && fs::read_dir(format!("/proc/{}/fd", it.pid))
                .is_ok_and(|open| open.flatten().any(is_file))
    });
    all.sort_by_key(|it| (it.start_ticks, it.pid));
    all
}

async fn dump(file: &File, pid: i32) -> io::Result<String> {
    let (offset, start) = (file.metadata()?.len(), Instant::now());
    kill(Pid::from_raw(pid), Signal::SIGURG)?;
    let mut end = offset;
    while start.elapsed() < ONE_WITHIN {
        sleep(SETTLE_FOR).await;
        let before = std::mem::replace(&mut end, file.metadata()?.len());
        if end == before && end > offset {
            break;
        }
    }
    // Python writes the main thread last, so the end matters most.
    let from = offset.max(end.saturating_sub(MAX_STACKS_BYTES as u64 / 2));
    let cut = if from > offset { "…" } else { "" };
    let mut bytes = vec![0; MAX_STACKS_BYTES / 2];
    match file.read_at(&mut bytes, from)? {
        0 => Err(io::Error::other(
            "the process is stopped, waits in the kernel, or handles SIGURG itself",
        )),
        count => Ok(format!("{cut}{}", String::from_utf8_lossy(&bytes[..count]))),
    }
}
