//! The paths of an attempt's files, on the agent and in its container.
//!
//! ```text
//!   tasks/<task id>/
//!     work/               the files of the workflow; the working directory of the process
//!     in/                 inputs
//!     out/                artifacts that the process writes
//!     kept/               the written files that the step keeps, during their upload
//!     spark/              temporary files of Spark
//!     values              the file MESON_VALUES
//!     output, progress    the files MESON_OUTPUT and MESON_PROGRESS
//!     reads               the log of the observer
//!     report/             the file MESON_REPORT with its images
//!     training/           the folder MESON_CHECKPOINT, and the files MESON_SAVE, MESON_NOTICE and MESON_METRICS
//!       stacks, reason    what Python reports about its threads, and about its exception
//!       scratch/          the home and the temporary files of a command in an image
//!     calls, results/     the socket of a dynamic function, and the files that it has read
//!     exception           what a step of a dynamic workflow has raised
//!     function-time       the milliseconds that a Python function has taken
//!   tasks/.spare-<n>/     the folder of a task that has succeeded, until the next task gets it
//!   saving/<task id>/     the copy of a checkpoint, during its upload
//!   handover/             the files of a dynamic function in a container, during their transfer
//!   logs/<task id>/
//!     stdout, stderr      also stdout.1 and stderr.1: the part before the last rotation; only if they have bytes
//! ```
//!
//! Only the first folder is mounted in a container, so a step there cannot replace a log by a link.

use std::path::{Path, PathBuf};

use meson_artifacts::Links;
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_protocol::agent_files::TASKS;

/// The path of the attempt's folder in a container.
pub const CONTAINER_ROOT: &str = "/meson";

/// The names in [`Layout::training`].
pub const CHECKPOINT: &str = "checkpoint";
pub const SAVE: &str = "save";
pub const NOTICE: &str = "notice";
pub(crate) const NOTICE_FOLLOWS: &str = "notice.follows";
pub const METRICS: &str = "metrics";
pub(crate) const STACKS: &str = "stacks";
pub(crate) const REASON: &str = "reason";

/// The names in [`Layout::root`].
pub(crate) const SOCKET: &str = "calls";
pub(crate) const EXCEPTION: &str = "exception";
pub(crate) const FUNCTION_TIME: &str = "function-time";
pub(crate) const WARNING: &str = "warning";

/// The folder of an attempt.
#[derive(Debug, Clone)]
pub struct Layout {
    /// The path on the agent.
    root: PathBuf,
    /// The path for the process. It differs from `root` only in a container.
    step_root: PathBuf,
}

impl Layout {
    /// Creates the layout for a process on the agent.
    pub fn on_host(root: PathBuf) -> Self {
        Self {
            step_root: root.clone(),
            root,
        }
    }

    /// Creates the layout of a task in the sandbox of its executor.
    pub fn of_task(sandbox: &Path, task: &str) -> Self {
        Self::on_host(sandbox.join(TASKS).join(task))
    }

    /// Returns the layout for a container. The folder is mounted at [`CONTAINER_ROOT`].
    pub fn in_container(&self) -> Self {
        Self {
            root: self.root.clone(),
            step_root: PathBuf::from(CONTAINER_ROOT),
        }
    }

    /// Creates the layout of a folder that a container will see at `step_root`.
    pub(crate) fn seen_as(root: PathBuf, step_root: PathBuf) -> Self {
        Self { root, step_root }
    }

    /// Returns the layout that the step itself sees: [`Self::in_container`] or this one.
    pub fn of_step(&self, spec: &LaunchSpec) -> Self {
        match spec.kind {
            LaunchKind::Docker { .. } if self.step_root == self.root => self.in_container(),
            _ => self.clone(),
        }
    }

    /// Returns the path on the agent, as do the following methods.
    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn work(&self) -> PathBuf {
        self.root.join("work")
    }

    pub fn reads(&self) -> PathBuf {
        self.root.join("reads")
    }

    pub fn inputs(&self) -> PathBuf {
        self.root.join("in")
    }

    pub fn artifacts(&self) -> PathBuf {
        self.root.join("out")
    }

    pub fn artifact(&self, name: &str) -> PathBuf {
        self.artifacts().join(name)
    }

    pub fn kept(&self) -> PathBuf {
        self.root.join("kept")
    }

    pub fn values(&self) -> PathBuf {
        self.root.join("values")
    }

    pub fn output(&self) -> PathBuf {
        self.root.join("output")
    }

    pub fn progress(&self) -> PathBuf {
        self.root.join("progress")
    }

    /// The folder of the report.
    pub fn report(&self) -> PathBuf {
        self.root.join("report")
    }

    pub fn training(&self) -> PathBuf {
        self.root.join("training")
    }

    /// The checkpoint of rank 0, for the other tasks of its gang.
    pub fn first_checkpoint(&self) -> PathBuf {
        self.training().join("rank-0")
    }

    /// Slurm sends SIGTERM to all processes of a job. A step can ignore it while this file exists, because it will get a notice.
    pub fn notice_follows(&self) -> PathBuf {
        self.training().join(NOTICE_FOLLOWS)
    }

    pub fn checkpoint(&self) -> PathBuf {
        self.training().join(CHECKPOINT)
    }

    /// The files that a dynamic function has read.
    pub(crate) fn fetched(&self) -> PathBuf {
        self.root.join("results")
    }

    /// The home and the temporary files of a command in an image. The executor cannot read the `/tmp` of a container.
    pub(crate) fn scratch(&self) -> PathBuf {
        self.training().join("scratch")
    }

    /// The folder for temporary files of Spark, which a killed driver does not delete.
    pub fn temporary(&self) -> PathBuf {
        self.root.join("spark")
    }

    /// Converts a path on the agent to the path for the process.
    pub fn for_step(&self, path: &Path) -> PathBuf {
        path.strip_prefix(&self.root)
            .map_or_else(|_| path.to_owned(), |inside| self.step_root.join(inside))
    }

    /// Converts a path of the process to the path on the agent. Relative paths start at the working directory.
    /// Returns `None` for a path that exists only in the container.
    pub fn on_agent(&self, path: &Path) -> Option<PathBuf> {
        if path.is_relative() {
            return Some(self.work().join(path));
        }
        match path.strip_prefix(&self.step_root) {
            Ok(inside) => Some(self.root.join(inside)),
            Err(_) if self.step_root == self.root => Some(path.to_owned()),
            Err(_) => None,
        }
    }

    /// Returns what to do with links in the results. A link of a container must not reach other files of the agent.
    pub fn links(&self) -> Links {
        match self.step_root == self.root {
            true => Links::FollowOutside,
            false => Links::Keep,
        }
    }

    /// Returns the path if the process may read it. A process in a container must not reach other files of the
    /// agent, neither with `..` nor with a link, so the path is resolved.
    pub fn accessible(&self, path: PathBuf) -> Option<PathBuf> {
        if self.step_root == self.root {
            return Some(path);
        }
        let (root, path) = (self.root.canonicalize().ok()?, path.canonicalize().ok()?);
        path.starts_with(root).then_some(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_cannot_reach_other_files_of_the_agent() {
        let folder = tempfile::tempdir().unwrap();
        let (task, secret) = (folder.path().join("t"), folder.path().join("secret"));
        let host = Layout::on_host(task.clone());
        std::fs::create_dir_all(host.work()).unwrap();
        std::fs::write(&secret, "s").unwrap();
        std::fs::write(host.work().join("model"), "m").unwrap();
        std::os::unix::fs::symlink(&secret, host.work().join("link")).unwrap();
        let inside = host.in_container();
        let reached = |layout: &Layout, path: &str| {
            let path = layout.on_agent(Path::new(path));
            path.and_then(|path| layout.accessible(path)).is_some()
        };
        assert!(reached(&inside, "model"));
        assert!(
            !reached(&inside, "link"),
            "the link has another target in the container"
        );
        assert!(!reached(&inside, "../../secret"));
        assert!(!reached(&inside, "/meson/../secret"));
        assert!(
            reached(&host, "link"),
            "a process on the agent can read the target"
        );
    }

    #[test]
    fn paths_are_converted_for_a_container() {
        let host = Layout::on_host("/s/tasks/t".into());
        let inside = host.in_container();
        assert_eq!(
            inside.for_step(&inside.output()),
            Path::new("/meson/output")
        );
        assert_eq!(
            inside.for_step(Path::new("/etc/hosts")),
            Path::new("/etc/hosts")
        );
        assert_eq!(
            inside.on_agent(Path::new("/meson/out/m")).unwrap(),
            Path::new("/s/tasks/t/out/m")
        );
        assert_eq!(
            inside.on_agent(Path::new("m.bin")).unwrap(),
            Path::new("/s/tasks/t/work/m.bin")
        );
        assert_eq!(inside.on_agent(Path::new("/tmp/m")), None);
        let up = Path::new("/meson/../../../etc/hosts");
        assert_eq!(
            inside.on_agent(up).and_then(|path| inside.accessible(path)),
            None
        );
        assert_eq!(
            host.on_agent(Path::new("/tmp/m")).unwrap(),
            Path::new("/tmp/m")
        );
    }
}
