//! Runs steps that are processes on the agent: shell commands, programs and Spark applications.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meson_core::definition::ONE_LOG;
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_protocol::shell;
use meson_protocol::task::Started;
use tokio::net::unix::pipe;
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::Context;
use crate::environment;
use crate::failure::TaskFailure;
use crate::layout::Layout;
use crate::library;
use crate::logs::capture::{Log, copy_pipe};
use crate::machine::DEFAULT_GRACE;
use crate::masking::Masker;
use crate::process::usage::SAMPLE_EVERY;
use crate::process::{Program, StepProcess, which};
use crate::progress::Progress;
use crate::python;
use crate::render::{LocalArtifacts, Quoting, render};
use crate::runner::{EndCause, EventSender, RunResult, StopSignal, usage_ticks, wait_for};
use crate::secrets::Secrets;
use crate::spark::{self, find::Spark};

/// After the end of all processes, their pipes are read for at most this time. Another process may hold one open.
const READ_REST_WITHIN: Duration = Duration::from_secs(2);
/// The times of the first two samples after the start. They measure processes that end before the regular samples.
const EARLY_SAMPLES: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(60)];

type Env = BTreeMap<String, String>;

struct Plan {
    program: Program,
    /// The port of the Spark driver's page. `None` for other steps.
    spark_port: Option<u16>,
}

/// Runs an attempt until all its processes have ended.
///
/// # Errors
/// The process could not be started.
#[expect(
    clippy::too_many_arguments,
    reason = "a struct for these values would be used only here"
)]
pub async fn run(
    context: &Arc<Context>,
    spec: &LaunchSpec,
    artifacts: &LocalArtifacts,
    secrets: &Secrets,
    layout: &Layout,
    (stdout, stderr): (Log, Log),
    limit: Option<Duration>,
    stop: &mut StopSignal,
    events: &EventSender,
) -> Result<RunResult, TaskFailure> {
    let mut plan = tokio::select! {
        plan = plan(context, spec, artifacts, layout, &stderr) => plan?,
        _ = stop.requested() => return Ok(RunResult::not_started()),
    };
    plan.program.secrets.clone_from(secrets.variables());
    let memory = context.memory.limit(spec.resources.mem.0);
    let (mut process, out, err) =
        StepProcess::spawn(&plan.program, events.task(), &context.children, memory)
            .map_err(|error| not_started(&plan.program, &error))?;
    let started = Instant::now();
    let pipes = [copy(out.into(), stdout), copy(err.into(), stderr.clone())];
    let url = plan
        .spark_port
        .map(|port| spark::progress::page(context.host(), port));
    events.started(Started { url }).await;
    let spark_progress = plan
        .spark_port
        .map(|port| report_spark_progress(context, port, secrets.masker(), events.clone()));
    let cause = {
        let mut report_usage = usage_ticks();
        let mut check_memory = interval(SAMPLE_EVERY);
        check_memory.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let limit = wait_for(limit);
        tokio::pin!(limit);
        let mut early_samples = EARLY_SAMPLES.into_iter();
        let early_sample = wait_for(early_samples.next());
        tokio::pin!(early_sample);
        loop {
            tokio::select! {
                exit = process.exited() => {
                    let out_of_memory = process.out_of_memory(exit);
                    break EndCause::Exited { exit, out_of_memory };
                }
                grace = stop.requested() => {
                    process.terminate(grace, stop).await;
                    break EndCause::Stopped;
                }
                () = &mut limit => {
                    process.terminate(DEFAULT_GRACE, stop).await;
                    break EndCause::TimedOut;
                }
                _ = report_usage.tick() => events.usage(process.usage(started.elapsed())),
                _ = check_memory.tick(), if process.is_watched() => {
                    if let Some(used) = process.excess_memory().await {
                        process.terminate(Duration::ZERO, stop).await;
                        break EndCause::OutOfMemory(format!(
                            "out of memory: the step's processes used {}m, and it requested {}m",
                            used.div_ceil(1 << 20),
                            spec.resources.mem.to_mib_ceil()
                        ));
                    }
                }
                () = &mut early_sample => {
                    process.sample();
                    early_sample.set(wait_for(early_samples.next()));
                }
            }
        }
    };
    drop(spark_progress);
    let finished = process.finish().await;
    for mut pipe in pipes.into_iter().flatten() {
        if timeout(READ_REST_WITHIN, &mut pipe).await.is_err() {
            pipe.abort();
        }
    }
    if finished.left_behind > 0 && matches!(cause, EndCause::Exited { .. }) {
        let count = finished.left_behind;
        stderr.note(&format!(
            "killed {count} background process(es) that still ran at the end of the step"
        ));
    }
    Ok(RunResult {
        cause,
        usage: finished.usage.usage(started.elapsed()),
    })
}

/// Determines the command and the environment of a step.
async fn plan(
    context: &Arc<Context>,
    spec: &LaunchSpec,
    artifacts: &LocalArtifacts,
    layout: &Layout,
    log: &Log,
) -> Result<Plan, TaskFailure> {
    let mut env = environment::inherited(std::env::vars(), &context.settings.sandbox);
    if let Some(shells) = &context.settings.shells {
        environment::add_shell(shell::read(shells, &spec.task.run), &mut env);
    }
    env.extend(environment::for_step(spec, artifacts, layout)?);
    python::add_import_path(layout, &mut env);
    library::set_variables(&context.settings.library(), &mut env);
    python::add_packages(spec, &mut env);
    let mut spark_port = None;
    // Hive queries are run by spark-sql. It is part of Spark, and often not in PATH.
    if spec.function == "hive" && which("spark-sql", path_of(&env)).is_none() {
        let spark = find_spark(context, None, &env, log).await?;
        let path = format!("{}/bin:{}", spark.home.display(), path_of(&env));
        env.insert("PATH".to_owned(), path);
        set_spark_home(&spark, &mut env);
    }
    let argv = match &spec.kind {
        LaunchKind::Shell(text) => {
            vec![
                "sh".to_owned(),
                "-c".to_owned(),
                render(text, Quoting::Shell, artifacts, layout)?,
            ]
        }
        LaunchKind::Argv(words) => words
            .iter()
            .map(|word| render(word, Quoting::Plain, artifacts, layout))
            .collect::<Result<_, _>>()?,
        LaunchKind::Spark { version, .. } => {
            let spark = find_spark(context, version.clone(), &env, log).await?;
            let port = spark::submit::free_port().map_err(|error| {
                TaskFailure::infrastructure(format!(
                    "cannot find a free port for the Spark driver: {error}"
                ))
            })?;
            spark_port = Some(port);
            set_spark_home(&spark, &mut env);
            set_temporary_folder(&layout.temporary(), &mut env)?;
            spark::submit::argv(spec, &spark, port, artifacts, layout)?
        }
        LaunchKind::Docker { .. } | LaunchKind::Workflow { .. } => {
            return Err(TaskFailure::infrastructure(
                "cannot run this kind of step as a process; this is a bug in Meson",
            ));
        }
    };
    if argv.first().is_none_or(String::is_empty) {
        return Err(TaskFailure::permanent(
            "cannot start the step: its command is empty",
        ));
    }
    if argv.iter().any(|word| word.contains('\0')) {
        return Err(TaskFailure::permanent(
            "cannot start the step: its command contains a NUL character; remove it, or pass the value in a file",
        ));
    }
    Ok(Plan {
        program: Program {
            argv,
            env,
            secrets: BTreeMap::new(),
            directory: layout.work(),
            read_only: artifacts.read_only.clone(),
            has_one_pipe: spec.env.contains_key(ONE_LOG),
        },
        spark_port,
    })
}

async fn find_spark(
    context: &Context,
    version: Option<String>,
    env: &Env,
    log: &Log,
) -> Result<Spark, TaskFailure> {
    let (env, children) = (env.clone(), context.children.clone());
    let search = move || spark::find::find(version.as_deref(), &env, &children);
    let spark = tokio::task::spawn_blocking(search)
        .await
        .map_err(|error| TaskFailure::infrastructure(format!("cannot find Spark: {error}")))??;
    let home = spark.home.display();
    log.note(&format!("using Spark {} in {home}", spark.version));
    Ok(spark)
}

/// Sets the Spark installation, and the Python that belongs to it.
fn set_spark_home(spark: &Spark, env: &mut Env) {
    env.insert("SPARK_HOME".to_owned(), spark.home.display().to_string());
    if let Some(python) = &spark.python {
        env.entry("PYSPARK_PYTHON".to_owned())
            .or_insert_with(|| python.display().to_string());
    }
}

/// Lets the JVM of Spark write its temporary files to the task folder, which is deleted later.
fn set_temporary_folder(folder: &Path, env: &mut Env) -> Result<(), TaskFailure> {
    std::fs::create_dir_all(folder).map_err(|error| {
        TaskFailure::infrastructure(format!("cannot create {}: {error}", folder.display()))
    })?;
    let options = env.entry("SPARK_SUBMIT_OPTS".to_owned()).or_default();
    *options = format!("\"-Djava.io.tmpdir={}\" {options}", folder.display());
    Ok(())
}

/// Reports the progress of a Spark application until the handle is dropped.
fn report_spark_progress(
    context: &Context,
    port: u16,
    masker: Masker,
    events: EventSender,
) -> AbortOnDropHandle<()> {
    let (client, host) = (context.http.system.clone(), context.host().to_owned());
    AbortOnDropHandle::new(tokio::spawn(async move {
        let report = |mut progress: Progress| {
            progress.message = masker.mask(&progress.message);
            events.spark_progress(progress);
        };
        spark::progress::follow(&client, &host, port, events.task(), report).await;
    }))
}

fn path_of(env: &Env) -> &str {
    env.get("PATH").map(String::as_str).unwrap_or_default()
}

fn not_started(program: &Program, error: &io::Error) -> TaskFailure {
    let name = program.argv.first().map(String::as_str).unwrap_or_default();
    let path = path_of(&program.env);
    match error.kind() {
        io::ErrorKind::NotFound if name.contains('/') => TaskFailure::permanent(format!(
            "cannot start {name:?}: there is no such file; add it to the workflow's files, or correct the path, which \
             is relative to the workflow's folder"
        )),
        io::ErrorKind::NotFound => TaskFailure::permanent(format!(
            "cannot start {name:?}: command not found in PATH={path}; install it on the agent, or correct its name"
        )),
        io::ErrorKind::PermissionDenied => TaskFailure::permanent(format!(
            "cannot start {name:?}: {error}; run `chmod +x` on the file"
        )),
        io::ErrorKind::ArgumentListTooLong => TaskFailure::permanent(format!(
            "cannot start {name:?}: its arguments and environment variables are too long; pass large values in files"
        )),
        _ => TaskFailure::infrastructure(format!("cannot start {name:?}: {error}")),
    }
}

/// Starts to copy the output of the process to a log.
fn copy(pipe: OwnedFd, log: Log) -> io::Result<JoinHandle<()>> {
    let pipe = pipe::Receiver::from_owned_fd(pipe).inspect_err(|error| {
        tracing::error!(%error, "cannot read the output of a step");
    })?;
    Ok(tokio::spawn(copy_pipe(pipe, log)))
}
