//! Processes of containers.
//!
//! The first process of a container starts in its own session. The agent finds it again after a
//! restart, waits for its end with a pidfd, and kills the whole container.
//!
//! The processes of a container are those of this session, their descendants, and all processes
//! that have the container's `MESOS_DIRECTORY` in their environment. This includes daemons that
//! have moved to another session.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use meson_backoff::Backoff;
use meson_procfs::{Stat, has_variable, snapshot, with_descendants};
use nix::sys::signal::{self, Signal};
use nix::unistd::{Gid, Pid, Uid};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::Instant;

use super::state::records::ProcessId;

/// How long the processes of a container can take to end after SIGKILL.
const KILL_DEADLINE: Duration = Duration::from_secs(10);

/// The environment variable that all processes of a container inherit.
fn marker(directory: &Path) -> String {
    format!("MESOS_DIRECTORY={}", directory.display())
}

impl ProcessId {
    /// Returns the process that has this pid now.
    pub(crate) fn of(pid: i32) -> Option<Self> {
        Stat::of(pid).map(|stat| Self {
            pid,
            start_ticks: stat.start_ticks,
        })
    }

    /// Whether the process is running. Zombies are not.
    pub(crate) fn is_alive(&self) -> bool {
        Stat::of(self.pid).is_some_and(|stat| !stat.dead && stat.start_ticks == self.start_ticks)
    }

    /// Waits until the process has ended, even if it is not a child of this agent.
    pub(crate) async fn ended(&self) {
        if let Some(fd) = self.pidfd()
            && let Ok(fd) = watched(fd)
            // Readable once the process has ended, see pidfd_open(2).
            && fd.readable().await.is_ok()
        {
            return;
        }
        // The kernel is older than 5.3, or there are too many open files: poll.
        while self.is_alive() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    fn pidfd(&self) -> Option<OwnedFd> {
        let pid = rustix::process::Pid::from_raw(self.pid)?;
        let fd = rustix::process::pidfd_open(pid, rustix::process::PidfdFlags::NONBLOCK).ok()?;
        // The descriptor now refers to a fixed process. Check that it is this one.
        self.is_alive().then_some(fd)
    }
}

#[expect(
    unsafe_code,
    reason = "tokio requires that the descriptor stays open, which OwnedFd ensures"
)]
fn watched(fd: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the descriptor is valid, and the AsyncFd owns it until it is closed.
    Ok(unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE) }?)
}

/// Finds the first process of a container by its environment, if its pid was never saved.
pub(crate) fn find_leader(directory: &Path) -> Option<ProcessId> {
    let marker = marker(directory);
    snapshot()
        .into_iter()
        .filter(|stat| !stat.dead && stat.session == stat.pid && has_variable(stat.pid, &marker))
        .min_by_key(|stat| (stat.start_ticks, stat.pid))
        .map(|stat| ProcessId {
            pid: stat.pid,
            start_ticks: stat.start_ticks,
        })
}

/// Returns the live processes of a container.
fn members(leader: Option<ProcessId>, directory: &Path) -> Vec<Stat> {
    let marker = marker(directory);
    let processes = snapshot();
    let since = leader.map_or(0, |leader| leader.start_ticks);
    // Once a session has ended, its number may belong to another one.
    let session = leader.filter(|leader| {
        !processes
            .iter()
            .any(|stat| stat.pid == leader.pid && stat.start_ticks != leader.start_ticks)
    });
    // Processes that are older than the container do not belong to it. This also avoids reading
    // most environments of the machine.
    let candidates: Vec<Stat> = processes
        .into_iter()
        .filter(|stat| !stat.dead && stat.start_ticks >= since)
        .collect();
    let found = candidates
        .iter()
        .filter(|stat| {
            session.is_some_and(|leader| belongs_to(stat, leader))
                || has_variable(stat.pid, &marker)
        })
        .map(|stat| stat.pid);
    with_descendants(found, &candidates)
}

fn belongs_to(stat: &Stat, leader: ProcessId) -> bool {
    stat.session == leader.pid || stat.group == leader.pid
}

/// Returns the processes in the session of `leader` and their descendants. This is cheaper than
/// [`members`] and used for frequent checks.
pub(super) fn session_members(leader: ProcessId, processes: &[Stat]) -> Vec<Stat> {
    let led = processes
        .iter()
        .any(|stat| stat.pid == leader.pid && stat.start_ticks == leader.start_ticks);
    if !led {
        return Vec::new();
    }
    let found = processes
        .iter()
        .filter(|stat| !stat.dead && belongs_to(stat, leader))
        .map(|stat| stat.pid);
    with_descendants(found, processes)
}

/// Kills all processes of a container and waits until they have ended. Returns the pids of those
/// that did not end, usually because they are in uninterruptible sleep.
pub(crate) async fn kill_container(leader: Option<ProcessId>, directory: PathBuf) -> Vec<i32> {
    let deadline = Instant::now() + KILL_DEADLINE;
    let mut backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(100));
    loop {
        let looked_at = directory.clone();
        let members = tokio::task::spawn_blocking(move || {
            let members = members(leader, &looked_at);
            for stat in &members {
                // A process that has already ended is fine.
                let _ = signal::kill(Pid::from_raw(stat.pid), Signal::SIGKILL);
            }
            members
        })
        .await
        .unwrap_or_default();
        if members.is_empty() {
            return Vec::new();
        }
        if Instant::now() >= deadline {
            return members.iter().map(|stat| stat.pid).collect();
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// The ids of a system user.
#[derive(Debug, Clone)]
pub(crate) struct Account {
    pub(crate) uid: Uid,
    pub(crate) gid: Gid,
    pub(crate) groups: Vec<Gid>,
}

impl Account {
    /// Finds a user by name. Returns `None` if the machine does not have it.
    pub(crate) fn named(name: &str) -> io::Result<Option<Self>> {
        let Some(user) = nix::unistd::User::from_name(name)? else {
            return Ok(None);
        };
        let c_name = CString::new(name)?;
        Ok(Some(Self {
            uid: user.uid,
            gid: user.gid,
            groups: nix::unistd::getgrouplist(&c_name, user.gid)?,
        }))
    }

    /// Whether the agent runs as this user.
    pub(crate) fn is_own(&self) -> bool {
        nix::unistd::geteuid() == self.uid
    }
}

/// Describes the first process of a container.
#[derive(Debug)]
pub(crate) struct Start {
    /// Looked up in `PATH` if it has no slash.
    pub(crate) program: String,
    /// Includes the program's name. May be empty.
    pub(crate) argv: Vec<String>,
    /// The complete environment.
    pub(crate) environment: Vec<(String, String)>,
    /// The sandbox: the working directory with the files `stdout` and `stderr`.
    pub(crate) directory: PathBuf,
    /// `None` runs the process as the agent's own user.
    pub(crate) account: Option<Account>,
}

impl Start {
    /// Starts the process in a new session and process group.
    pub(crate) fn spawn(self) -> io::Result<Child> {
        let append = |name: &str| {
            File::options()
                .append(true)
                .create(true)
                .open(self.directory.join(name))
        };
        let mut command = Command::new(&self.program);
        let mut argv = self.argv.iter();
        if let Some(arg0) = argv.next() {
            command.arg0(arg0);
        }
        command
            .args(argv)
            .env_clear()
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .current_dir(&self.directory)
            .stdin(Stdio::null())
            .stdout(append("stdout")?)
            .stderr(append("stderr")?);
        in_new_session(&mut command, self.account);
        command.spawn()
    }
}

/// Makes the process start in its own session, as `account`.
#[expect(
    unsafe_code,
    reason = "between fork and exec: only setsid, setgroups, setgid and setuid, which are \
              async-signal-safe, on memory that was allocated before"
)]
pub(crate) fn in_new_session(command: &mut Command, account: Option<Account>) {
    let enter = move || {
        nix::unistd::setsid()?;
        if let Some(account) = &account {
            nix::unistd::setgroups(&account.groups)?;
            nix::unistd::setgid(account.gid)?;
            nix::unistd::setuid(account.uid)?;
        }
        Ok(())
    };
    // SAFETY: `enter` does not allocate or lock. It only makes system calls.
    unsafe {
        command.pre_exec(enter);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(script: &str, directory: &Path) -> (Child, ProcessId) {
        let child = Start {
            program: "sh".to_owned(),
            argv: vec!["sh".to_owned(), "-c".to_owned(), script.to_owned()],
            environment: vec![
                ("PATH".to_owned(), "/usr/bin:/bin".to_owned()),
                (
                    "MESOS_DIRECTORY".to_owned(),
                    directory.display().to_string(),
                ),
            ],
            directory: directory.to_owned(),
            account: None,
        }
        .spawn()
        .unwrap();
        let id = ProcessId::of(i32::try_from(child.id()).unwrap()).unwrap();
        (child, id)
    }

    async fn until_written(file: &Path) {
        for _ in 0..30_000 {
            if std::fs::metadata(file).is_ok_and(|meta| meta.len() > 0) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("{} stayed empty", file.display());
    }

    #[tokio::test]
    async fn the_end_of_a_process_is_noticed() {
        let directory = tempfile::tempdir().unwrap();
        let (mut child, id) = start("exit 3", directory.path());
        tokio::time::timeout(Duration::from_secs(300), id.ended())
            .await
            .unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(3));
        assert!(!id.is_alive());
    }

    #[tokio::test]
    async fn daemons_in_other_sessions_are_killed_too() {
        let directory = tempfile::tempdir().unwrap();
        let script = "setsid sh -c 'echo $$ > daemon; exec sleep 600' & \
                      sleep 600 & echo ready > ready; wait";
        let (mut child, id) = start(script, directory.path());
        until_written(&directory.path().join("daemon")).await;
        until_written(&directory.path().join("ready")).await;
        assert_eq!(find_leader(directory.path()), Some(id));
        let daemon = std::fs::read_to_string(directory.path().join("daemon")).unwrap();
        let daemon = ProcessId::of(daemon.trim().parse().unwrap()).unwrap();
        assert!(daemon.is_alive());

        let left = kill_container(Some(id), directory.path().to_owned()).await;
        assert_eq!(left, Vec::<i32>::new());
        assert!(!daemon.is_alive());
        assert!(members(Some(id), directory.path()).is_empty());
        child.wait().unwrap();
    }

    #[test]
    fn reused_pids_are_detected() {
        let own = ProcessId::of(i32::try_from(std::process::id()).unwrap()).unwrap();
        assert!(own.is_alive());
        let earlier = ProcessId {
            start_ticks: own.start_ticks - 1,
            ..own
        };
        assert!(!earlier.is_alive());
    }
}
