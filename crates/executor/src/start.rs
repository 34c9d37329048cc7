//! The command line of `meson-executor`: it runs the attempts of steps for a Mesos agent, or one attempt as a Slurm job or in a Kubernetes Pod.

use std::fs::{DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use crate::adapters::job::ClaimedTask;
use crate::adapters::mesos::{self, EndReason};
use crate::adapters::{pod, slurm};
use crate::client::coordinators;
use crate::process::children::ChildProcesses;
use crate::process::guard;
use crate::process::memory::MemoryLimiter;
use crate::runtimes::docker;
use crate::runtimes::reuse::Reuse;
use crate::settings::Settings;
use crate::setup::library;
use crate::setup::storage::Storage;
use crate::task::{Context, Retention};
use anyhow::Context as _;
use clap::Parser;
use meson_protocol::folder::{Claim, TaskFolder};
use meson_protocol::pod::EndState;
use tokio_util::task::TaskTracker;
use tracing_subscriber::EnvFilter;

/// The path and the content of each file of the Python package and of the functions for R.
type Sdk = &'static [(&'static str, &'static [u8])];

/// Runs the steps of Meson workflows. Mesos agents, Slurm jobs and Kubernetes Pods start this program.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// Exit after this number of seconds without a task. Default: `MESON_EXECUTOR_IDLE_SECS`.
    #[arg(long, value_name = "SECONDS")]
    idle_secs: Option<u64>,
    /// Run the attempt in this folder, and exit. No Mesos agent is needed.
    #[arg(long, value_name = "DIR")]
    task_folder: Option<PathBuf>,
    /// Run the task of the same gang that has the number in `SLURM_PROCID`.
    #[arg(long, requires = "task_folder")]
    gang: bool,
    /// Create the working directory in this local folder instead of the task folder, and delete it at the end.
    #[arg(long, value_name = "DIR", requires = "task_folder")]
    scratch: Option<PathBuf>,
    /// Run the attempt that this file describes in the current folder, write its result to the termination message of this
    /// container, and exit.
    #[arg(long, value_name = "FILE", conflicts_with = "task_folder")]
    pod: Option<PathBuf>,
    /// Copy this program to a folder, and exit.
    #[arg(long, value_name = "DIR")]
    install: Option<PathBuf>,
    /// The id of the Slurm job that runs this program.
    #[arg(long, env = "SLURM_JOB_ID", hide = true, default_value = "")]
    job: String,
    /// The name of this machine.
    #[arg(
        long,
        env = "SLURMD_NODENAME",
        hide = true,
        default_value = "localhost"
    )]
    host: String,
    /// Remove the containers that an executor process with this id has started, and exit.
    #[arg(long = "reap-containers-of", hide = true)]
    reap: Option<String>,
}

/// Runs the program.
pub fn main(sdk: Sdk) -> anyhow::Result<ExitCode> {
    let mut arguments = Arguments::parse();
    let filter = EnvFilter::try_from_env("MESON_LOG").unwrap_or_else(|_| EnvFilter::new("info"));
    // The agent stores stderr in the sandbox.
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .init();
    if let Some(instance) = &arguments.reap {
        return runtime()?.block_on(async {
            docker::cleanup::remove_instance(instance).await;
            Ok(ExitCode::SUCCESS)
        });
    }
    if let Some(folder) = &arguments.install {
        return install(folder).map(|()| ExitCode::SUCCESS);
    }
    let instance = uuid::Uuid::new_v4().simple().to_string();
    let folder = match &arguments.pod {
        Some(description) => {
            let folder = TaskFolder::new(std::env::current_dir()?.join("attempt"));
            pod::create_folder(description, &folder)?;
            folder
        }
        None => match arguments.task_folder.take() {
            Some(folder) if arguments.gang => {
                let rank = std::env::var("SLURM_PROCID")
                    .ok()
                    .and_then(|it| it.parse().ok());
                let folder = rank.and_then(|rank| TaskFolder::new(folder).of_rank(rank));
                folder
                    .context("cannot find the task of the gang; start the executor with `srun`")?
            }
            Some(folder) => TaskFolder::new(folder),
            None => return run_for_agent(instance, arguments.idle_secs, sdk),
        },
    };
    run_job(folder, arguments, instance, sdk)
}

/// Copies this program and its uv to a folder that the image of a step can use.
fn install(folder: &Path) -> anyhow::Result<()> {
    let target = folder.join("meson-executor");
    std::fs::create_dir_all(folder)
        .and_then(|()| std::fs::copy(std::env::current_exe()?, &target))
        .with_context(|| format!("cannot write {}", target.display()))?;
    if let Some(uv) = library::own_uv() {
        std::fs::copy(&uv, folder.join(library::UV))
            .with_context(|| format!("cannot copy {}", uv.display()))?;
    }
    Ok(())
}

fn run_for_agent(instance: String, idle_secs: Option<u64>, sdk: Sdk) -> anyhow::Result<ExitCode> {
    let mut settings = Settings::read(|name| std::env::var(name).ok(), instance.clone())?;
    settings.idle = idle_secs.map_or(settings.idle, Duration::from_secs);
    fork_guard(&instance)?;
    let runtime = runtime()?;
    let reason = runtime.block_on(serve(settings, sdk));
    runtime.shutdown_timeout(Duration::from_millis(200));
    match reason? {
        EndReason::Idle => tracing::info!("exiting: no tasks"),
        EndReason::Requested => tracing::info!("exiting: shutdown was requested"),
        EndReason::AgentLost(error) => anyhow::bail!(error),
    }
    Ok(ExitCode::SUCCESS)
}

/// Continues as the child of a guard process. Nothing may start a thread before this call.
fn fork_guard(instance: &str) -> anyhow::Result<()> {
    guard::fork_executor(instance).context("cannot start the guard process")
}

/// Runs the one attempt of a Slurm job or a Pod.
fn run_job(
    folder: TaskFolder,
    arguments: Arguments,
    instance: String,
    sdk: Sdk,
) -> anyhow::Result<ExitCode> {
    let in_pod = arguments.pod.is_some();
    let work = match &arguments.scratch {
        Some(scratch) => scratch.join(format!("meson-{instance}")),
        None => folder.work(),
    };
    let get = |name: &str| std::env::var(name).ok();
    let mut settings = Settings::for_job(get, &work, &arguments.host, instance.clone())?;
    settings.in_pod = in_pod;
    settings.task_folder = (!in_pod).then(|| folder.clone());
    // Slurm's name of a node may be unknown in the network.
    let host = meson_procfs::hostname().unwrap_or_else(|| arguments.host.clone());
    let claim = Claim::Job {
        job: arguments.job,
        host,
        incarnation: instance.clone(),
    };
    fork_guard(&instance)?;
    let runtime = runtime()?;
    let state = runtime.block_on(async {
        let Some(task) = ClaimedTask::claim(&folder, &claim)? else {
            return Ok(EndState::Finished);
        };
        let context = Arc::new(context(settings, sdk)?);
        let _ = context.host.set(arguments.host);
        let state = match in_pod {
            true => pod::run(task, Arc::clone(&context)).await,
            false => slurm::run(task, folder, Arc::clone(&context)).await,
        };
        context.retention.delete_projects().await;
        state
    });
    runtime.shutdown_timeout(Duration::from_millis(200));
    if arguments.scratch.is_some()
        && let Err(error) = std::fs::remove_dir_all(&work)
    {
        tracing::debug!(folder = %work.display(), %error, "cannot delete the scratch folder");
    }
    // Slurm then shows the job as failed, too.
    Ok(if state? == EndState::Finished {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Creates a runtime with one thread. The documentation of the library explains why.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
}

/// Creates a folder that other users cannot read: their steps may run on the same machine. Changes the
/// permissions of an existing folder.
fn create_private(folder: &Path) -> std::io::Result<()> {
    let mut create = DirBuilder::new();
    create.recursive(true).mode(0o700).create(folder)?;
    std::fs::set_permissions(folder, Permissions::from_mode(0o700))
}

async fn serve(settings: Settings, sdk: Sdk) -> anyhow::Result<EndReason> {
    let context = Arc::new(context(settings, sdk)?);
    let cleanup = tokio::spawn({
        let settings = context.settings.clone();
        async move { docker::cleanup::remove_predecessors(&settings).await }
    });
    let reason = mesos::run(Arc::clone(&context)).await;
    cleanup.abort();
    context.retention.delete_projects().await;
    reason
}

fn context(settings: Settings, sdk: Sdk) -> anyhow::Result<Context> {
    create_private(&settings.sandbox)
        .and_then(|()| library::write(&settings.library(), sdk, settings.observes))
        .with_context(|| format!("cannot use the folder {}", settings.sandbox.display()))?;
    let memory = MemoryLimiter::detect(settings.memory, &settings.instance, settings.is_job);
    Ok(Context {
        children: ChildProcesses::default(),
        reuse: Reuse::new(&settings, settings.is_job || memory.is_limited()),
        memory,
        http: coordinators::Clients::new()?,
        storage: Storage::open(&settings)?,
        log_uploads: TaskTracker::new(),
        retention: Retention::default(),
        inherited: Default::default(),
        changes: Default::default(),
        watcher: Default::default(),
        host: Default::default(),
        has_plain_paths: Default::default(),
        ends_soon: Default::default(),
        settings,
    })
}
