//! Runs steps in containers, through the API of the Docker engine.
//!
//! A container is a child of the engine, so it survives the executor. Its labels contain the executor that started it.
//! [`cleanup`] removes the containers of a dead executor: the guard process does this at once, and the next process of
//! the same executor does it when it starts.

pub mod cleanup;
mod container;
mod credentials;
mod image;
mod mounts;

use std::collections::HashMap;
use std::time::Duration;

use bollard::Docker;
use bollard::container::LogOutput;
use bollard::errors::Error;
use bollard::query_parameters::{
    AttachContainerOptions, CreateContainerOptions, InspectContainerOptions, KillContainerOptions,
    RemoveContainerOptions, StartContainerOptions, StatsOptions, StopContainerOptions,
    WaitContainerOptions,
};
use futures::StreamExt;
use meson_protocol::task::Started;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use crate::coordinators::root_cause;
use crate::failure::{Exit, TaskFailure};
use crate::logs::capture::Log;
use crate::machine::DEFAULT_GRACE;
use crate::process::procfs;
use crate::process::usage::{SAMPLE_EVERY, UsageMeter};
use crate::runner::{EndCause, EventSender, RunResult, StopSignal, usage_ticks, wait_for};
use crate::settings::Settings;

pub use container::{Container, ContainerUser};

/// The pause between two requests for the usage of a container.
const STATS_EVERY: Duration = Duration::from_secs(2);
/// After the end of a container, the rest of its output must arrive within this time.
const READ_REST_WITHIN: Duration = Duration::from_secs(5);
/// Removes a container with its volumes, even if it runs.
const REMOVE: RemoveContainerOptions = RemoveContainerOptions {
    force: true,
    v: true,
    link: false,
};

/// The names of the labels of containers.
pub mod label {
    pub const RUN: &str = "meson.run";
    pub const STEP: &str = "meson.step";
    /// The number of the attempt.
    pub const ATTEMPT: &str = "meson.attempt";
    /// The id of the task.
    pub const TASK: &str = "meson.task";
    /// The id of the Mesos framework.
    pub const FRAMEWORK: &str = "meson.framework";
    /// The id of the Mesos agent.
    pub const AGENT: &str = "meson.agent";
    /// The id of the executor on this agent.
    pub const EXECUTOR: &str = "meson.executor";
    /// The id of the executor process.
    pub const INSTANCE: &str = "meson.instance";
}

/// Connects to the Docker engine.
///
/// # Errors
/// The engine does not respond.
pub async fn connect() -> Result<Docker, TaskFailure> {
    let failed = |error: Error| {
        let address = std::env::var("DOCKER_HOST");
        TaskFailure::infrastructure(format!(
            "cannot connect to the Docker engine at {}: {}; start it on this agent, or set DOCKER_HOST for the executor",
            address.as_deref().unwrap_or("unix:///var/run/docker.sock"),
            root_cause(&error)
        ))
    };
    let docker = Docker::connect_with_defaults().map_err(failed)?;
    docker.negotiate_version().await.map_err(failed)
}

/// Returns the labels that identify the containers of this executor.
fn labels(settings: &Settings) -> HashMap<String, String> {
    [
        (label::FRAMEWORK, settings.mesos.framework_id.as_str()),
        (label::AGENT, settings.agent_id()),
        (label::EXECUTOR, settings.mesos.executor_id.as_str()),
        (label::INSTANCE, settings.instance.as_str()),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()))
    .into()
}

/// Runs a container to its end, and removes it.
///
/// # Errors
/// The engine does not respond, the image is not available, or the container cannot be created or started.
pub async fn run(
    container: Container,
    logs: (Log, Log),
    limit: Option<Duration>,
    stop: &mut StopSignal,
    events: &EventSender,
) -> Result<RunResult, TaskFailure> {
    let prepared = async {
        let docker = connect().await?;
        let image = image::get_or_pull(&docker, &container.image, &logs.1).await?;
        Ok((docker, image))
    };
    let (docker, image) = tokio::select! {
        prepared = prepared => prepared?,
        _ = stop.requested() => return Ok(RunResult::not_started()),
    };
    let options = CreateContainerOptions {
        name: Some(container.name.clone()),
        ..Default::default()
    };
    let name = format!("a container of image {:?}", container.image);
    let created = docker
        .create_container(Some(options), container.body(&image))
        .await
        .map_err(|error| engine_failure(&format!("create {name}"), &error))?;
    let id = created.id;
    let result = run_created(&docker, &id, &name, logs, limit, stop, events).await;
    if let Err(error) = docker.remove_container(&id, Some(REMOVE)).await {
        tracing::warn!(container = id, %error, "cannot remove a container");
    }
    result.map_err(|failure| container.explain(failure))
}

/// Starts a container, and waits for its end. `name` is for error messages.
async fn run_created(
    docker: &Docker,
    id: &str,
    name: &str,
    (stdout, stderr): (Log, Log),
    limit: Option<Duration>,
    stop: &mut StopSignal,
    events: &EventSender,
) -> Result<RunResult, TaskFailure> {
    // Before the start, so that no output is lost.
    let options = AttachContainerOptions {
        stream: true,
        stdout: true,
        stderr: true,
        ..Default::default()
    };
    let attached = docker
        .attach_container(id, Some(options))
        .await
        .map_err(|error| engine_failure(&format!("read the output of {name}"), &error))?;
    let mut output = attached.output;
    let mut copy_output = tokio::spawn(async move {
        while let Some(Ok(piece)) = output.next().await {
            match piece {
                LogOutput::StdErr { message } => stderr.append(&message),
                LogOutput::StdOut { message } | LogOutput::Console { message } => {
                    stdout.append(&message);
                }
                LogOutput::StdIn { .. } => {}
            }
        }
    });
    docker
        .start_container(id, None::<StartContainerOptions>)
        .await
        .map_err(|error| start_failure(&format!("start {name}"), &error))?;
    let started = Instant::now();
    events.started(Started::default()).await;
    let pid = docker
        .inspect_container(id, None::<InspectContainerOptions>)
        .await
        .ok()
        .and_then(|inspected| i32::try_from(inspected.state?.pid?).ok())
        .filter(|pid| *pid > 0);
    let mut meter = UsageMeter::default();
    let mut cause = {
        let mut report_usage = usage_ticks();
        let mut read_stats = interval(STATS_EVERY);
        read_stats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let exited = wait(docker, id);
        tokio::pin!(exited);
        let limit = wait_for(limit);
        tokio::pin!(limit);
        loop {
            tokio::select! {
                exit = &mut exited => break EndCause::Exited { exit: exit?, out_of_memory: None },
                grace = stop.requested() => {
                    terminate(docker, id, grace, stop).await;
                    break EndCause::Stopped;
                }
                () = &mut limit => {
                    terminate(docker, id, DEFAULT_GRACE, stop).await;
                    break EndCause::TimedOut;
                }
                () = sleep(SAMPLE_EVERY) => sample(&mut meter, pid).await,
                _ = read_stats.tick() => add_stats(docker, id, &mut meter).await,
                _ = report_usage.tick() => events.usage(meter.usage(started.elapsed())),
            }
        }
    };
    if timeout(READ_REST_WITHIN, &mut copy_output).await.is_err() {
        copy_output.abort();
    }
    let usage = meter.usage(started.elapsed());
    if let EndCause::Exited {
        exit,
        out_of_memory,
    } = &mut cause
        && *exit != Exit::Code(0)
        && was_out_of_memory(docker, id, *exit).await
    {
        let reason = "out of memory: the container used more than the step requested";
        *out_of_memory = Some(reason.to_owned());
    }
    Ok(RunResult { cause, usage })
}

/// Returns whether the kernel killed processes of a container because of its memory limit. The engine may learn this
/// later than the end of the container. So it is asked several times if the container ended by SIGKILL.
async fn was_out_of_memory(docker: &Docker, id: &str, exit: Exit) -> bool {
    let tries = if exit == Exit::Signal(9) { 5 } else { 1 };
    for number in 0..tries {
        if number > 0 {
            sleep(SAMPLE_EVERY).await;
        }
        let inspected = docker
            .inspect_container(id, None::<InspectContainerOptions>)
            .await;
        let state = inspected.ok().and_then(|inspected| inspected.state);
        if state.is_some_and(|state| state.oom_killed == Some(true)) {
            return true;
        }
    }
    false
}

/// Waits for the end of a container. Like shells, the engine reports a signal as an exit status above 128.
async fn wait(docker: &Docker, id: &str) -> Result<Exit, TaskFailure> {
    let options = WaitContainerOptions {
        condition: "not-running".to_owned(),
    };
    let code = match docker.wait_container(id, Some(options)).next().await {
        Some(Ok(end)) => end.status_code,
        Some(Err(Error::DockerContainerWaitError { code, .. })) => code,
        Some(Err(error)) => return Err(engine_failure("wait for the container", &error)),
        None => {
            return Err(TaskFailure::infrastructure(
                "cannot wait for the container: the Docker engine closed the connection",
            ));
        }
    };
    Ok(match code {
        137 => Exit::Signal(9),
        143 => Exit::Signal(15),
        code => Exit::Code(i32::try_from(code).unwrap_or(1)),
    })
}

/// Sends SIGTERM, and SIGKILL after the grace period. A further stop request can shorten it.
async fn terminate(docker: &Docker, id: &str, grace: Duration, stop: &mut StopSignal) {
    // The engine accepts only whole seconds.
    let seconds = i32::try_from(grace.as_millis().div_ceil(1000)).unwrap_or(i32::MAX);
    let options = StopContainerOptions {
        signal: None,
        t: Some(seconds),
    };
    let stopping = docker.stop_container(id, Some(options));
    let shorter_grace = async {
        let grace = stop.requested().await;
        sleep(grace).await;
    };
    let stopped = tokio::select! {
        stopped = timeout(grace + Duration::from_secs(10), stopping) => matches!(stopped, Ok(Ok(()))),
        () = shorter_grace => false,
    };
    if !stopped {
        let _ = docker
            .kill_container(id, None::<KillContainerOptions>)
            .await;
    }
}

/// Samples the processes of a container. Their pids are visible only if the engine runs on this machine.
async fn sample(meter: &mut UsageMeter, pid: Option<i32>) {
    let Some(pid) = pid else { return };
    let sample = move || procfs::with_descendants([pid], &procfs::snapshot());
    let members = tokio::task::spawn_blocking(sample).await;
    meter.sample(&members.unwrap_or_default());
}

/// Adds the usage that the engine has measured. It includes containers on another machine, and processes that ended
/// between two samples.
async fn add_stats(docker: &Docker, id: &str, meter: &mut UsageMeter) {
    let options = StatsOptions {
        stream: false,
        one_shot: true,
    };
    let mut stats = docker.stats(id, Some(options));
    let Ok(Some(Ok(stats))) = timeout(STATS_EVERY, stats.next()).await else {
        return;
    };
    if let Some(nanos) = stats.cpu_stats.and_then(|cpu| cpu.cpu_usage?.total_usage) {
        meter.add_cpu_nanos(nanos);
    }
    let memory = stats.memory_stats.and_then(|memory| {
        let stats = memory.stats?;
        // The memory without the page cache, as cgroups v2 or v1 call it.
        stats.get("anon").or(stats.get("total_rss")).copied()
    });
    if let Some(bytes) = memory {
        meter.add_resident(bytes);
    }
}

/// Converts an error of the engine. `action` is an infinitive.
fn engine_failure(action: &str, error: &Error) -> TaskFailure {
    match error {
        // The request is invalid: a wrong mount, name or limit.
        Error::DockerResponseServerError {
            status_code: 400,
            message,
        } => TaskFailure::permanent(format!("cannot {action}: {message}")),
        Error::DockerResponseServerError { message, .. } => {
            TaskFailure::infrastructure(format!("cannot {action}: {message}"))
        }
        other => TaskFailure::infrastructure(format!("cannot {action}: {}", root_cause(other))),
    }
}

/// Converts an error of the start. If the program is not in the image, no attempt can succeed.
fn start_failure(action: &str, error: &Error) -> TaskFailure {
    match error {
        Error::DockerResponseServerError { message, .. }
            if ["no such file", "not found", "permission denied"]
                .iter()
                .any(|words| message.contains(words)) =>
        {
            TaskFailure::permanent(format!("cannot {action}: {message}"))
        }
        other => engine_failure(action, other),
    }
}
