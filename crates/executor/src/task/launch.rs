//! The launcher: chooses how an attempt starts, and runs it until its processes have ended.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use meson_core::run::LaunchKind;
use meson_protocol::task::Started;
use tokio::net::unix::pipe;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::program::{Plan, not_started, plan};
use super::supervisor::Supervisor;
use super::{Attempt, Context, prepare, warm_runner};
use crate::attempt::masking::Masker;
use crate::attempt::progress::Progress;
use crate::attempt::render::LocalArtifacts;
use crate::attempt::runner::{EndCause, EventSender, RunResult, StopSignal};
use crate::environment;
use crate::failure::TaskFailure;
use crate::process::StepProcess;
use crate::process::usage::UsageMeter;
use crate::runtimes::reuse::template::Request;
use crate::runtimes::reuse::warm::Home;
use crate::runtimes::reuse::{Python, START};
use crate::runtimes::{docker, spark};
use crate::setup::secrets::Secrets;
use crate::telemetry::logs::capture::{Log, copy_pipe};

/// After the end of all processes, their pipes are read for at most this time. Another process may hold one open.
const READ_REST_WITHIN: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
enum Start<'a> {
    Cold,
    /// Becomes a cold start if no template can fork it.
    Forked,
    Warm(&'a Home),
    Container,
}

/// # Errors
/// The step could not be started.
pub(super) async fn run(
    attempt: &Attempt<'_>,
    artifacts: &LocalArtifacts,
    secrets: &Secrets,
    stop: &mut StopSignal,
) -> Result<RunResult, TaskFailure> {
    let (context, spec) = (attempt.context, &attempt.payload.spec);
    let start = match (&spec.kind, attempt.home) {
        (LaunchKind::Docker { .. }, _) => Start::Container,
        (_, Some(home)) => Start::Warm(home),
        _ if context.reuse.may_fork(attempt.payload) => Start::Forked,
        _ => Start::Cold,
    };
    let name = match start {
        Start::Container => return Box::pin(in_container(attempt, artifacts, secrets, stop)).await,
        Start::Warm(_) => "warm",
        // A template replaces it.
        Start::Cold | Start::Forked => "cold",
    };
    let mut plan = tokio::select! {
        plan = plan(context, spec, artifacts, attempt.layout, &attempt.logs.stderr) => plan?,
        _ = stop.requested() => return Ok(RunResult::not_started()),
    };
    plan.program
        .env
        .extend(environment::of_cluster(attempt.payload));
    if let Some(folder) = attempt.workdir.in_place.get() {
        plan.program.directory.clone_from(folder);
    }
    plan.program.secrets.clone_from(secrets.variables());
    if Python::of(spec).is_some() {
        plan.program.env.insert(START.to_owned(), name.to_owned());
    }
    let supervisor = Supervisor::new(attempt, stop);
    let result = match start {
        Start::Warm(home) => warm_runner::run(attempt, home, &plan.program, supervisor).await,
        _ => in_new_process(attempt, &plan, start, secrets, supervisor).await,
    };
    result.map_err(|error| not_started(&plan.program, &error))
}

async fn in_container(
    attempt: &Attempt<'_>,
    artifacts: &LocalArtifacts,
    secrets: &Secrets,
    stop: &mut StopSignal,
) -> Result<RunResult, TaskFailure> {
    let spec = &attempt.payload.spec;
    let mut env = environment::for_step(spec, artifacts, &attempt.layout.in_container())?;
    env.extend(environment::of_cluster(attempt.payload));
    let settings = &attempt.context.settings;
    let mut container =
        docker::Container::for_step(spec, env, secrets, artifacts, attempt.layout, settings)?;
    container.gpus.clone_from(&attempt.gpus.uuids);
    if spec.hosts.len() > 1 && settings.gang_network.is_none() {
        attempt.logs.stderr.note(
                    "the containers of this gang reach each other only on their `ports`; for PyTorch, an operator must \
                     set `gang_network` in the pool",
                );
    }
    open_to(attempt, &mut container).map_err(|error| {
        TaskFailure::infrastructure(format!(
            "cannot give the container access to the task folder: {error}"
        ))
    })?;
    let _reservation = attempt.context.reuse.reserve(&spec.resources);
    let Some(mut running) = docker::start(&container, attempt.logs, stop).await? else {
        return Ok(RunResult::not_started());
    };
    let mut supervisor = Supervisor::new(attempt, stop);
    attempt.events.started(Started::default()).await;
    let cause = supervisor.until_end(&mut running).await;
    Ok(running.finish(cause, supervisor.elapsed()).await)
}

fn open_to(attempt: &Attempt<'_>, container: &mut docker::Container) -> io::Result<()> {
    if container.runs_command() {
        prepare::open_to_python(attempt.layout)?;
        let models = &attempt.context.storage.models;
        container.mount_models(&models.for_container(&attempt.payload.spec.owner)?);
    }
    prepare::open_to_container(attempt.layout, container.user)
}

async fn in_new_process(
    attempt: &Attempt<'_>,
    Plan {
        program,
        spark_port,
    }: &Plan,
    start: Start<'_>,
    secrets: &Secrets,
    mut supervisor: Supervisor<'_>,
) -> io::Result<RunResult> {
    let Attempt {
        context,
        payload,
        layout,
        logs,
        events,
        ..
    } = attempt;
    let (spec, stderr) = (&payload.spec, &logs.stderr);
    let may_fork = matches!(start, Start::Forked);
    let mut forked = None;
    if may_fork {
        // The imports of a template count as those of the attempt.
        events.started(Started { url: None }).await;
        let request = Request {
            payload,
            program,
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
            .and_then(|empty| StepProcess::spawn(program, empty.as_fd(), task, children, memory))?
    };
    let pipes = [copy(out, logs.stdout.clone()), copy(err, stderr.clone())];
    if !may_fork {
        let url = spark_port.map(|port| spark::progress::page(context.host(), port));
        events.started(Started { url }).await;
    }
    let spark_progress = spark_port
        .map(|port| report_spark_progress(context, port, secrets.masker(), (*events).clone()));
    let cause = supervisor.until_end(&mut process).await;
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

/// Starts to copy the output of the process to a log.
fn copy(pipe: OwnedFd, log: Log) -> io::Result<JoinHandle<()>> {
    let pipe = pipe::Receiver::from_owned_fd(pipe).inspect_err(|error| {
        tracing::error!(%error, "cannot read the output of a step");
    })?;
    Ok(tokio::spawn(copy_pipe(pipe, log)))
}
