//! The process of a step with `warm = True`, and its folder `warm/<id>`.
//!
//! The folder has the [layout](crate::attempt::layout) of a task, and all attempts of the process use it. So the paths that the
//! process has stored stay valid. Before each attempt, the executor removes the files that the last one has written.
//!
//! A [`template`] forks the process if it can, so that the processes of a step share one import.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meson_artifacts::External;
use meson_core::definition::PYTHON_ENVIRONMENT;
use meson_core::resources::Resources;
use meson_protocol::task::TaskPayload;
use nix::unistd::Uid;
use serde::Serialize;

use super::channel::{Channel, Server};
use super::files::{Files, Keeps};
use super::template::{self, Lease};
use super::{Key, Python, Reuse, Variables, idle, split_variables};
use crate::attempt::layout::Layout;
use crate::mutex::lock;
use crate::process::Program;
use crate::process::sys::can_protect_folders;
use crate::process::usage::TickCarry;

/// The time for the `atexit` functions of a process that has been idle for too long.
const EXIT_WITHIN: Duration = Duration::from_secs(5);

/// A folder with its process. Dropping it kills the process, and deletes the folder.
#[derive(Debug)]
pub struct Home {
    key: Key,
    process: Mutex<Option<WarmProcess>>,
    pub files: Arc<Files>,
}

#[derive(Debug)]
pub struct WarmProcess {
    pub server: Server,
    /// Of its variables and secrets.
    environment: Key,
    /// The number of attempts that it has completed.
    pub attempts: u64,
    /// Its memory after the first of them, and after the last one.
    pub first_bytes: u64,
    pub bytes: u64,
    /// Whether the last attempt has left its memory as it was.
    pub was_quiet: bool,
    pub ticks: TickCarry,
}

impl Reuse {
    /// Returns the folder for an attempt of a warm step, with an idle process if there is one.
    pub fn home(&self, payload: &TaskPayload, sandbox: &Path) -> Option<Box<Home>> {
        let spec = &payload.spec;
        let is_wanted = spec.options.warm && !spec.options.cold;
        let is_possible = Python::of(spec) == Some(Python::Function) && spec.hosts.len() <= 1;
        if !is_wanted || !is_possible || self.keep.is_zero() {
            return None;
        }
        let code = (&payload.bundle, &spec.kind);
        let packages = spec.inputs.get(PYTHON_ENVIRONMENT);
        let settings = (
            (&spec.env, spec.threads),
            spec.params.digest(),
            &spec.resources,
            packages,
        );
        // A path on shared storage stays the same when its content changes.
        let mut external = spec.artifacts();
        external.retain(|it| it.name.ends_with(External::ENDING));
        let versions: BTreeSet<_> = external.iter().map(|it| &it.digest).collect();
        let key = Key::of(&(
            "warm",
            (spec.options.one_log, spec.options.unobserved),
            &spec.owner,
            code,
            settings,
            versions,
        ));
        Some(self.idle.take(key).unwrap_or_else(|| {
            let id = uuid::Uuid::new_v4().simple().to_string();
            let files = Files::new(sandbox.join("warm").join(id), Keeps::Process);
            Box::new(Home {
                key,
                process: Mutex::default(),
                files: Arc::new(files),
            })
        }))
    }

    /// Keeps the process for the next attempt, if this one has succeeded. Otherwise moves the folder to `task`, and returns false.
    pub fn release(
        &self,
        home: Box<Home>,
        succeeded: bool,
        last: &Resources,
        task: &Layout,
    ) -> bool {
        let bytes = lock(&home.process).as_ref().map(|it| it.bytes);
        if let Some(bytes) = bytes.filter(|_| succeeded) {
            self.idle.add(home.key, home, bytes, last);
            return true;
        }
        home.end_process();
        if let Err(error) = home.files.rename(task.root()) {
            tracing::debug!(%error, "cannot keep the folder of a warm process");
        }
        false
    }
}

/// A process for an attempt.
pub(crate) struct Started {
    pub(crate) warm: WarmProcess,
    /// What the imports of its template have written to stdout and stderr.
    pub(crate) printed: [Vec<u8>; 2],
    /// The template must live until the process has left its cgroup.
    pub(crate) lease: Option<Lease>,
}

impl From<WarmProcess> for Started {
    fn from(warm: WarmProcess) -> Self {
        Self {
            warm,
            printed: Default::default(),
            lease: None,
        }
    }
}

impl Reuse {
    /// Starts a warm process. With `may_fork`, it is forked if a template can do that.
    ///
    /// # Errors
    /// The process cannot be started.
    pub(crate) async fn start_warm(
        &self,
        attempt: template::Request<'_>,
        request: &Request<'_>,
        may_fork: bool,
    ) -> io::Result<Started> {
        if may_fork {
            let (channel, theirs) = Channel::open()?;
            let socket = Some(theirs.as_fd());
            if let Some(forked) = self.fork(&template::Request { socket, ..attempt }).await {
                let server = Server::new(forked.process, channel, forked.pipes)?;
                return Ok(Started {
                    warm: WarmProcess::new(server, request),
                    printed: forked.printed,
                    lease: Some(forked.lease),
                });
            }
        }
        let (spec, mut program) = (&attempt.payload.spec, attempt.program.clone());
        "meson._agent.warm".clone_into(&mut program.argv[2]);
        program.read_only.clear();
        let memory = attempt.memory.limit(spec.resources.mem.0);
        let server = Server::spawn(&program, &spec.task.to_string(), attempt.children, memory)?;
        Ok(WarmProcess::new(server, request).into())
    }
}

impl WarmProcess {
    fn new(server: Server, request: &Request<'_>) -> Self {
        Self {
            server,
            environment: request.environment,
            attempts: 0,
            first_bytes: 0,
            bytes: 0,
            was_quiet: false,
            ticks: TickCarry::default(),
        }
    }
}

impl Home {
    /// Returns the process if it still runs and has the variables of `request`. Without `may_fork`, it must not be a fork.
    pub(crate) fn take_process(
        &self,
        request: &Request<'_>,
        may_fork: bool,
    ) -> Option<WarmProcess> {
        let mut kept = lock(&self.process).take()?;
        let process = &mut kept.server.process;
        let is_allowed = may_fork || !process.is_forked();
        if kept.environment != request.environment || !is_allowed || !process.runs() {
            return None;
        }
        // Threads may have written this while no attempt ran.
        kept.server.output.drain(|_, _| {});
        process.begin_attempt(kept.was_quiet);
        Some(kept)
    }

    pub fn end_process(&self) {
        drop(lock(&self.process).take());
    }

    pub fn keep_process(&self, process: WarmProcess) {
        process.server.process.set_idle();
        *lock(&self.process) = Some(process);
    }
}

/// Starts an attempt.
#[derive(Serialize)]
pub(crate) struct Request<'a> {
    variables: Variables<'a>,
    protects: bool,
    /// Whether the executor knows the memory of the process.
    pub(crate) is_measured: bool,
    read_only: &'a [PathBuf],
    /// Of the variables that a running process cannot take over.
    #[serde(skip)]
    environment: Key,
}

impl<'a> Request<'a> {
    pub(crate) fn new(program: &'a Program) -> Self {
        let protects = Uid::effective().is_root() && can_protect_folders();
        let (variables, others) = split_variables(program);
        Self {
            variables,
            protects,
            is_measured: false,
            read_only: if protects { &program.read_only } else { &[] },
            environment: Key::of(&others),
        }
    }
}

impl idle::Process for Home {
    fn retire(self: Box<Self>) {
        let Some(warm) = lock(&self.process).take() else {
            return;
        };
        tokio::spawn(async move {
            let mut server = warm.server;
            // Python exits at the end of its requests.
            drop(server.channel);
            tokio::select! {
                _ = tokio::time::timeout(EXIT_WITHIN, server.process.exited()) => {}
                never = server.output.follow(|_, _| {}) => never,
            }
            drop(server.process);
            drop(self);
        });
    }
}
