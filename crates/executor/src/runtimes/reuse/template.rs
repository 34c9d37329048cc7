//! Templates: Python processes that have imported libraries, and fork a process for each attempt.
//!
//! 1. Before the first attempt of a step, a new template reads its code, and returns a [`Plan`] with imports.
//! 2. Steps with the same owner, variables and imports share a template. If it refuses an import, another template runs
//!    only the earlier ones.
//! 3. The template forks the process of the attempt, which the executor then supervises like any other. It can also be a
//!    [warm process](super::warm), which then serves further attempts.
//!
//! After any problem, the attempt starts cold. It then reports the errors of its imports itself.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use meson_core::resources::Resources;
use meson_protocol::task::TaskPayload;
use nix::unistd::Uid;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::channel::{Answer, Plan, Server};
use super::idle::{self, IdleProcesses};
use super::listing::remove;
use super::{Key, PYTHON_VERSION, Python, Reservation, Reuse, START, split_variables};
use crate::attempt::layout::Layout;
use crate::attempt::reads::{Log, without_reads_in};
use crate::mutex::lock;
use crate::process::children::ChildProcesses;
use crate::process::memory::MemoryLimiter;
use crate::process::{Program, StepProcess};
use crate::setup::library::PYTHON_PATH;

/// The executor forgets its plans and refusals if it has more.
const MAX_REMEMBERED: usize = 1_000;
/// Imports may print this much. Each attempt gets it in its log.
const MAX_PRINTED_BYTES: usize = 64 << 10;
/// Stands for the folder of an attempt in a key. No variable contains it.
const ROOT: &str = "\0";

#[derive(Debug, Default)]
pub(super) struct Templates(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// `None`: the step starts cold.
    plans: BTreeMap<Key, Arc<OnceCell<Option<Plan>>>>,
    /// How many imports of a list a template can run. `None`: not even a template without imports works.
    refusals: BTreeMap<Key, Option<usize>>,
    /// The attempts and the list of idle processes own them.
    slots: BTreeMap<Key, Weak<Slot>>,
}

/// The place of a template. An attempt takes the template out while it uses its channel. So a template is killed if the
/// attempt is stopped in the middle of a request.
#[derive(Debug, Default)]
struct Slot {
    template: tokio::sync::Mutex<Option<Template>>,
    /// The memory of the template.
    bytes: AtomicU64,
}

impl idle::Process for Arc<Slot> {}

#[derive(Debug)]
struct Template {
    server: Server,
    /// What it has written to stdout and stderr.
    printed: [Vec<u8>; 2],
    log: Log,
    /// The entries of its imports, except those about Meson's own files. Each attempt begins with them.
    observed: Vec<u8>,
    /// Its folder, with an empty working directory.
    root: PathBuf,
}

impl Drop for Template {
    fn drop(&mut self) {
        let _ = remove(&self.root);
    }
}

impl Template {
    async fn ask(&mut self, request: &Value) -> io::Result<Answer> {
        let mut keep = |index: usize, bytes: &[u8]| {
            if self.printed[index].len() <= MAX_PRINTED_BYTES {
                self.printed[index].extend(bytes);
            }
        };
        let answer = tokio::select! {
            answer = self.server.channel.ask(request, &[]) => answer,
            never = self.server.output.follow(&mut keep) => never,
        };
        self.server.output.drain(keep);
        match self.printed.iter().any(|it| it.len() > MAX_PRINTED_BYTES) {
            true => Err(io::Error::other("the imports print too much")),
            false => answer,
        }
    }
}

/// An attempt that may be forked.
pub struct Request<'a> {
    pub payload: &'a TaskPayload,
    pub program: &'a Program,
    pub layout: &'a Layout,
    pub sandbox: &'a Path,
    pub children: &'a ChildProcesses,
    pub memory: &'a MemoryLimiter,
    /// For a warm process: its end of the socket for requests.
    pub socket: Option<BorrowedFd<'a>>,
}

/// The running process of an attempt.
#[derive(Debug)]
pub struct Forked {
    pub process: StepProcess,
    /// For stdout and stderr.
    pub pipes: [OwnedFd; 2],
    /// The output of the imports, for the beginning of both logs.
    pub printed: [Vec<u8>; 2],
    pub lease: Lease,
}

/// Keeps a template. The last lease makes it idle.
#[derive(Debug)]
pub struct Lease {
    key: Key,
    slot: Arc<Slot>,
    idle: IdleProcesses,
    resources: Resources,
    _reservation: Reservation,
}

impl Drop for Lease {
    fn drop(&mut self) {
        let has_template = self.slot.template.try_lock().is_ok_and(|it| it.is_some());
        let runs = tokio::runtime::Handle::try_current().is_ok();
        if Arc::strong_count(&self.slot) == 1 && has_template && runs {
            let bytes = self.slot.bytes.load(Ordering::Relaxed);
            let slot = Box::new(Arc::clone(&self.slot));
            self.idle.add(self.key, slot, bytes, &self.resources);
        }
    }
}

impl Reuse {
    /// Returns whether [`Self::fork`] is worth a try. A further attempt starts cold, in case the fork was the cause.
    pub fn may_fork(&self, payload: &TaskPayload) -> bool {
        let spec = &payload.spec;
        // A template is observed, and a process cannot remove a library.
        let is_cold = spec.options.cold || spec.options.unobserved || self.keep.is_zero();
        // A paused trial has not failed.
        let is_first = spec.task.attempt.0 <= 1 || spec.resumes_trial;
        Python::of(spec).is_some() && is_first && spec.hosts.len() <= 1 && !is_cold
    }

    /// Starts an attempt from a template. Returns `None` if it must start cold.
    pub async fn fork(&self, request: &Request<'_>) -> Option<Forked> {
        let environment = request.environment()?;
        let mut new = None;
        let step = request.step(environment);
        let cell = {
            let mut state = lock(&self.templates.0);
            if state.plans.len() + state.refusals.len() > MAX_REMEMBERED {
                state.plans.clear();
                state.refusals.clear();
            }
            Arc::clone(state.plans.entry(step).or_default())
        };
        let plan = cell.get_or_init(|| async {
            let planned = request.plan(&mut new).await;
            planned.inspect_err(|error| request.log(error)).ok()?
        });
        let plan = plan.await.as_ref()?;
        let (mut count, mut is_renewed) = (plan.imports.len(), false);
        loop {
            let imports = &plan.imports[..count];
            let key = Key::of(&(environment.0, imports));
            let refusal = || lock(&self.templates.0).refusals.get(&key).copied();
            if let Some(possible) = refusal() {
                count = possible?;
                continue;
            }
            let lease = self.lease(key, &request.payload.spec.resources);
            let mut place = lease.slot.template.lock().await;
            let loaded = match place.take().filter(|it| it.server.process.runs()) {
                Some(template) => Ok(template),
                None if refusal().is_some() => continue,
                None => request.load(new.take(), imports).await,
            };
            drop(new.take());
            let mut template = match loaded {
                Ok(template) => template,
                Err(possible) => {
                    lock(&self.templates.0).refusals.insert(key, possible);
                    continue;
                }
            };
            if lease.slot.bytes.load(Ordering::Relaxed) == 0 {
                let bytes = template.server.process.private_bytes();
                lease.slot.bytes.store(bytes, Ordering::Relaxed);
            }
            let shared = lease.slot.bytes.load(Ordering::Relaxed);
            let started = match request.start(&mut template, plan, shared).await {
                Ok(Ok(started)) => Some(started),
                Ok(Err(Answer::Cold(reason))) => {
                    request.log(&reason);
                    None
                }
                _ if std::mem::replace(&mut is_renewed, true) => return None,
                // The template is outdated, or has ended.
                _ => continue,
            };
            let printed = place.insert(template).printed.clone();
            drop(place);
            return started.map(|(process, pipes)| Forked {
                process,
                pipes,
                printed,
                lease,
            });
        }
    }

    fn lease(&self, key: Key, resources: &Resources) -> Lease {
        let mut state = lock(&self.templates.0);
        let found = state.slots.get(&key).and_then(Weak::upgrade);
        let slot = found.unwrap_or_else(|| {
            let slot = Arc::default();
            state.slots.retain(|_, it| it.strong_count() > 0);
            state.slots.insert(key, Arc::downgrade(&slot));
            slot
        });
        drop(self.idle.take::<Arc<Slot>>(key));
        Lease {
            key,
            slot,
            idle: self.idle.clone(),
            resources: *resources,
            _reservation: self.reserve(resources),
        }
    }
}

impl Request<'_> {
    fn log(&self, reason: &impl std::fmt::Display) {
        tracing::info!(task = %self.payload.spec.task, %reason, "cannot use a template");
    }

    fn is_function(&self) -> bool {
        Python::of(&self.payload.spec) == Some(Python::Function)
    }

    fn python_version(&self) -> Option<Vec<u8>> {
        fs::read(self.layout.work().join(PYTHON_VERSION)).ok()
    }

    /// Returns the key of everything that a template gets at its start. `None`: a variable has a path of this attempt.
    fn environment(&self) -> Option<Key> {
        let root = self.layout.root().to_str()?;
        let (_, mut variables) = split_variables(self.program);
        let path = variables.remove(PYTHON_PATH)?.replace(root, ROOT);
        if variables.values().any(|it| it.contains(root)) {
            return None;
        }
        let spec = &self.payload.spec;
        let start = (self.is_function(), self.program.has_one_pipe);
        let python = (variables, path, self.python_version());
        Some(Key::of(&(&spec.owner, start, python)))
    }

    /// Returns the key of the plan. The kinds of the inputs decide which libraries read them.
    fn step(&self, environment: Key) -> Key {
        let spec = &self.payload.spec;
        let words = if self.is_function() { usize::MAX } else { 2 };
        let argv: Vec<_> = self.program.argv.iter().take(words).collect();
        let endings = spec.artifacts().into_iter().map(|it| {
            let name = it.name.split('/').next().unwrap_or_default();
            name.rsplit_once('.').map(|(_, end)| end.to_owned())
        });
        let endings: std::collections::BTreeSet<_> = endings.collect();
        let code = (&self.payload.bundle, argv);
        Key::of(&(environment.0, code, endings))
    }

    fn spawn(&self) -> io::Result<Template> {
        let id = uuid::Uuid::new_v4().simple().to_string();
        let layout = Layout::on_host(self.sandbox.join("templates").join(&id));
        fs::create_dir_all(layout.work())?;
        if let Some(version) = self.python_version() {
            fs::write(layout.work().join(PYTHON_VERSION), version)?;
        }
        let log = Log::create(&layout.reads())?;
        let mut program = Program {
            argv: ["python3", "-m", "meson._agent.forks"]
                .map(str::to_owned)
                .into(),
            directory: layout.work(),
            read_only: Vec::new(),
            log: self.program.log.as_ref().map(|_| layout.reads()),
            ..self.program.clone()
        };
        let own = split_variables(self.program).0;
        program.env.retain(|name, _| !own.contains_key(&**name));
        program.secrets.retain(|name, _| !own.contains_key(&**name));
        if let Some(path) = program.env.get_mut(PYTHON_PATH) {
            let [from, to] = [self.layout, &layout].map(|it| it.root().to_string_lossy());
            *path = path.replace(&*from, &to);
        }
        let memory = self.memory.limit(self.payload.spec.resources.mem.0);
        let server = Server::spawn(&program, &id, self.children, memory);
        let server = server.inspect_err(|_| drop(remove(layout.root())))?;
        server.process.set_idle();
        Ok(Template {
            server,
            printed: Default::default(),
            log,
            observed: Vec::new(),
            root: layout.root().to_owned(),
        })
    }

    /// Starts a template in `new`, and lets it read the code of the step.
    async fn plan(&self, new: &mut Option<Template>) -> io::Result<Option<Plan>> {
        let request = json!({"plan": {
            "argv": self.program.argv,
            "root": self.layout.root(),
            "values": self.layout.values(),
        }});
        match new.insert(self.spawn()?).ask(&request).await? {
            Answer::Planned(plan) => Ok(plan),
            other => Err(other.into_error()),
        }
    }

    /// Returns a template with these imports, or how many of them are possible.
    async fn load(
        &self,
        new: Option<Template>,
        imports: &[Vec<String>],
    ) -> Result<Template, Option<usize>> {
        let loading = async {
            let mut template = new.map_or_else(|| self.spawn(), Ok)?;
            let request = json!({"load": {
                "imports": imports,
                "is_function": self.is_function(),
                "pid": template.server.process.pid(),
            }});
            match template.ask(&request).await? {
                Answer::Ready if template.log.is_complete() => {
                    template.observed = without_reads_in(self.sandbox, &template.log.take()?);
                    Ok(Ok(template))
                }
                Answer::Refused { index, reason } if index < imports.len() => {
                    self.log(&reason);
                    Ok(Err(Some(index)))
                }
                other => Err(other.into_error()),
            }
        };
        loading.await.unwrap_or_else(|error| {
            self.log(&error);
            Err(None)
        })
    }

    /// Forks the process of the attempt. The inner error is another answer of the template.
    async fn start(
        &self,
        template: &mut Template,
        plan: &Plan,
        shared: u64,
    ) -> io::Result<Result<(StepProcess, [OwnedFd; 2]), Answer>> {
        let (program, spec) = (self.program, &self.payload.spec);
        let mut variables = split_variables(program).0;
        let is_warm = self.socket.is_some();
        if !is_warm {
            variables.insert(START, "forked");
        }
        // A warm process protects the inputs of each attempt itself.
        let protects = Uid::effective().is_root() && !is_warm;
        let request = json!({"fork": {
            "argv": program.argv,
            "root": self.layout.root(),
            "variables": variables,
            "is_warm": is_warm,
            "read_only": if protects { &program.read_only[..] } else { &[] },
            "before_call": plan.before_call,
            "modules": plan.modules,
        }});
        let memory = self.memory.limit_for_fork(spec.resources.mem.0, shared);
        let cgroup = memory.cgroup().map(|it| it.open_threads()).transpose()?;
        let ((end, to_end), (out, to_out), (err, to_err)) = (io::pipe()?, io::pipe()?, io::pipe()?);
        let to_err = if program.has_one_pipe {
            &to_out
        } else {
            &to_err
        };
        let mut files = vec![to_end.as_fd(), to_out.as_fd(), to_err.as_fd()];
        files.extend(cgroup.as_ref().map(AsFd::as_fd));
        files.extend(self.socket);
        if let Some(log) = &program.log {
            fs::File::options()
                .append(true)
                .open(log)?
                .write_all(&template.observed)?;
        }
        // Warnings about earlier forks must not fill the pipes.
        template.server.output.drain(|_, _| {});
        let channel = &mut template.server.channel;
        let pid = match channel.ask(&request, &files).await? {
            Answer::Forked(pid) => pid,
            other => return Ok(Err(other)),
        };
        let task = spec.task.to_string();
        let process = StepProcess::adopt(pid, end.into(), &task, self.children, memory)?;
        Ok(Ok((process, [out.into(), err.into()])))
    }
}
