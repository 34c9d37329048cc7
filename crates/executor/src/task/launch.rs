//! The launcher: chooses how an attempt starts, and runs it until its processes have ended.

use std::io;

use meson_core::run::LaunchKind;
use meson_protocol::spark::is_spark;
use meson_protocol::task::Started;

use super::new_process::{cold, forked};
use super::program::{not_started, plan};
use super::spark_launch::{Launch, installation};
use super::supervisor::Supervisor;
use super::{Attempt, observing, prepare, spark, warm_runner};
use crate::attempt::render::LocalArtifacts;
use crate::attempt::runner::{RunResult, StopSignal};
use crate::environment;
use crate::failure::TaskFailure;
use crate::runtimes::docker;
use crate::runtimes::reuse::{Python, START};
use crate::setup::secrets::Secrets;

/// # Errors
/// The step could not be started.
pub(super) async fn run(
    attempt: &Attempt<'_>,
    artifacts: &LocalArtifacts,
    secrets: &Secrets,
    stop: &mut StopSignal,
) -> Result<RunResult, TaskFailure> {
    let (context, spec) = (attempt.context, &attempt.payload.spec);
    if matches!(spec.kind, LaunchKind::Docker { .. }) {
        return Box::pin(in_container(attempt, artifacts, secrets, stop)).await;
    }
    let mut program = plan(context, spec, artifacts, attempt.layout)?;
    program.env.extend(environment::of_cluster(attempt.payload));
    if let Some(folder) = attempt.workdir.in_place() {
        folder.clone_into(&mut program.directory);
    }
    program.umask = attempt.workdir.umask;
    program.secrets.clone_from(secrets.variables());
    if is_spark(spec) {
        let launch = tokio::select! {
            launch = Box::pin(Launch::prepare(attempt, program, artifacts)) => launch?,
            _ = stop.requested() => return Ok(RunResult::not_started()),
        };
        let supervisor = Supervisor::new(attempt, stop);
        return Box::pin(spark::run(attempt, launch, secrets, supervisor)).await;
    }
    // In format 1, a user's own command can have this role.
    if spec.role == meson_core::run::Role::Hive {
        installation(attempt, &mut program.env).await?;
    }
    if Python::of(spec).is_some() {
        // A template replaces "cold".
        let name = attempt.home.map_or("cold", |_| "warm");
        program.env.insert(START.to_owned(), name.to_owned());
    }
    let mut supervisor = Supervisor::new(attempt, stop);
    let may_fork = context.reuse.may_fork(attempt.payload);
    let result = match attempt.home {
        Some(home) => warm_runner::run(attempt, home, &program, supervisor).await,
        // It becomes a cold start if no template can fork it.
        None if may_fork => forked(attempt, &program, &mut supervisor).await,
        None => cold(attempt, &program, &mut supervisor).await,
    };
    result.map_err(|error| not_started(&program, &error))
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
    if settings.observes_step(spec) && observing::is_python(spec) {
        container.log = Some(
            attempt
                .layout
                .in_container()
                .for_step(&attempt.layout.reads()),
        );
    }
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
