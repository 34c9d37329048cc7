//! Runs steps that are processes on the agent: shell commands, programs and Spark applications.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meson_core::definition::IN_IMAGE;
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_protocol::shell;
use meson_protocol::task::Started;
use tokio::net::unix::pipe;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::supervisor::Supervisor;
use super::{Attempt, Context, warm_runner};
use crate::environment;
use crate::failure::TaskFailure;
use crate::layout::Layout;
use crate::library;
use crate::logs::capture::{Log, copy_pipe};
use crate::masking::Masker;
use crate::process::usage::UsageMeter;
use crate::process::{Program, StepProcess, which};
use crate::progress::Progress;
use crate::python;
use crate::render::{LocalArtifacts, Quoting, render};
use crate::reuse::template::Request;
use crate::reuse::{Python, START};
use crate::runner::{EndCause, EventSender, RunResult, StopSignal};
use crate::secrets::Secrets;
use crate::spark::{self, find::Spark};

/// After the end of all processes, their pipes are read for at most this time. Another process may hold one open.
const READ_REST_WITHIN: Duration = Duration::from_secs(2);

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
pub(super) async fn run(
    attempt: &Attempt<'_>,
    artifacts: &LocalArtifacts,
    secrets: &Secrets,
    stop: &mut StopSignal,
) -> Result<RunResult, TaskFailure> {
    let Attempt {
        context,
        payload,
        layout,
        logs,
        events,
        ..
    } = attempt;
    let (spec, stderr) = (&payload.spec, &logs.stderr);
    let Plan {
        mut program,
        spark_port,
    } = tokio::select! {
        plan = plan(context, spec, artifacts, layout, stderr) => plan?,
        _ = stop.requested() => return Ok(RunResult::not_started()),
    };
    program.secrets.clone_from(secrets.variables());
    let mut supervisor = Supervisor::new(attempt, stop);
    if let Some(home) = attempt.home {
        program.env.insert(START.to_owned(), "warm".to_owned());
        let result = warm_runner::run(attempt, home, &program, supervisor).await;
        return result.map_err(|error| not_started(&program, &error));
    }
    if Python::of(spec).is_some() {
        program.env.insert(START.to_owned(), "cold".to_owned());
    }
    let may_fork = context.reuse.may_fork(payload);
    let mut forked = None;
    if may_fork {
        // The imports of a template count as those of the attempt.
        events.started(Started { url: None }).await;
        let request = Request {
            payload,
            program: &program,
            layout,
            sandbox: &context.settings.sandbox,
            children: &context.children,
            memory: &context.memory,
        };
        forked = match supervisor
            .before(Box::pin(context.reuse.fork(&request)))
            .await
        {
            Ok(forked) => forked,
            Err(cause) => {
                let usage = UsageMeter::default().usage(supervisor.elapsed());
                return Ok(RunResult { cause, usage });
            }
        };
    }
    let (_lease, _reservation);
    let (mut process, [out, err]) = if let Some(forked) = forked {
        _lease = forked.lease;
        logs.stdout.append(&forked.printed[0]);
        stderr.append(&forked.printed[1]);
        (forked.process, forked.pipes)
    } else {
        _reservation = context.reuse.reserve(&spec.resources);
        let memory = context.memory.limit(spec.resources.mem.0);
        let (task, children) = (events.task(), &context.children);
        File::open("/dev/null")
            .and_then(|empty| StepProcess::spawn(&program, empty.as_fd(), task, children, memory))
            .map_err(|error| not_started(&program, &error))?
    };
    let pipes = [copy(out, logs.stdout.clone()), copy(err, stderr.clone())];
    if !may_fork {
        let url = spark_port.map(|port| spark::progress::page(context.host(), port));
        events.started(Started { url }).await;
    }
    let spark_progress = spark_port
        .map(|port| report_spark_progress(context, port, secrets.masker(), (*events).clone()));
    let never = std::future::pending::<Infallible>();
    let Err(cause) = supervisor.watch(&mut process, never).await;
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
        usage: finished.usage.usage(supervisor.elapsed()),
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
        let mut shell = shell::read(shells, &spec.task.run);
        shell.retain(|name, _| !context.settings.is_job || !environment::is_of_machine(name));
        environment::add_shell(shell, &mut env);
    }
    env.extend(environment::for_step(spec, artifacts, layout)?);
    // Spark divides the cores among its own tasks.
    if !matches!(spec.kind, LaunchKind::Spark { .. }) {
        environment::limit_threads(spec, &mut env);
    }
    context.storage.models.add_to(&spec.owner, &mut env);
    python::add_uv(spec, &context.settings.library(), &mut env);
    python::add_import_path(layout, &mut env);
    python::add_packages(spec, &mut env);
    library::set_variables(&context.settings.library(), &mut env);
    let mut spark_port = None;
    // Hive queries are run by spark-sql. It is part of Spark, and often not in PATH.
    if spec.function == "hive" && which("spark-sql", path_of(&env)).is_none() {
        let spark = find_spark(None, &env, log).await?;
        let path = format!("{}/bin:{}", spark.home.display(), path_of(&env));
        env.insert("PATH".to_owned(), path);
        set_spark_home(&spark, &mut env);
    }
    let plain = |words: &[_]| -> Result<_, _> {
        words
            .iter()
            .map(|word| render(word, Quoting::Plain, artifacts, layout))
            .collect()
    };
    let argv = match &spec.kind {
        LaunchKind::Shell(text) => {
            vec![
                "sh".to_owned(),
                "-c".to_owned(),
                render(text, Quoting::Shell, artifacts, layout)?,
            ]
        }
        LaunchKind::Argv(words) => plain(words)?,
        LaunchKind::Function(call) => plain(&LaunchKind::argv_of_function(call))?,
        LaunchKind::Spark { version, .. } => {
            let spark = find_spark(version.clone(), &env, log).await?;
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
            has_one_pipe: spec.options.one_log,
        },
        spark_port,
    })
}

async fn find_spark(version: Option<String>, env: &Env, log: &Log) -> Result<Spark, TaskFailure> {
    let env = env.clone();
    let search = move || spark::find::find(version.as_deref(), &env);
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
        io::ErrorKind::NotFound if let Some(image) = program.env.get(IN_IMAGE) => {
            TaskFailure::not_in_image(name, image)
        }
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
