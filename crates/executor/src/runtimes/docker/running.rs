//! The container of an attempt, from its creation to its removal.

use std::time::Duration;

use bollard::Docker;
use bollard::container::LogOutput;
use bollard::errors::Error;
use bollard::query_parameters::{
    AttachContainerOptions, CreateContainerOptions, InspectContainerOptions, KillContainerOptions,
    StartContainerOptions, StatsOptions, StopContainerOptions, WaitContainerOptions,
};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use meson_protocol::task::Usage;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{Container, REMOVE, connect, engine_failure, image};
use crate::attempt::runner::{EndCause, RunResult, StopSignal, Supervised};
use crate::failure::{Exit, TaskFailure};
use crate::process::usage::{SAMPLE_EVERY, UsageMeter};
use crate::telemetry::logs::Logs;

/// The pause between two requests for the usage of a container.
const STATS_EVERY: Duration = Duration::from_secs(2);
/// After the end of a container, the rest of its output must arrive within this time.
const READ_REST_WITHIN: Duration = Duration::from_secs(5);

pub(crate) struct Running {
    docker: Docker,
    id: String,
    /// Its processes are visible only if the engine runs on this machine.
    pid: Option<i32>,
    exit: BoxFuture<'static, Result<Exit, TaskFailure>>,
    copy_output: AbortOnDropHandle<()>,
    meter: UsageMeter,
    next_stats: Instant,
}

/// Starts a container. `None`: a stop was requested before the image was there.
///
/// # Errors
/// The engine does not respond, the image is not available, or the container cannot be created or started.
pub(crate) async fn start(
    container: &Container,
    logs: &Logs,
    stop: &mut StopSignal,
) -> Result<Option<Running>, TaskFailure> {
    let prepared = async {
        let docker = connect().await?;
        let image = image::get_or_pull(&docker, &container.image, &logs.stderr).await?;
        Ok((docker, image))
    };
    let (docker, image) = tokio::select! {
        prepared = prepared => prepared?,
        _ = stop.requested() => return Ok(None),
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
    let running = start_created(&docker, &id, &name, logs).await;
    if running.is_err() {
        remove(&docker, &id).await;
    }
    running.map(Some).map_err(|it| container.explain(it))
}

/// `name` is for error messages.
async fn start_created(
    docker: &Docker,
    id: &str,
    name: &str,
    logs: &Logs,
) -> Result<Running, TaskFailure> {
    let (stdout, stderr) = (logs.stdout.clone(), logs.stderr.clone());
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
    let copy_output = tokio::spawn(async move {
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
    let pid = docker
        .inspect_container(id, None::<InspectContainerOptions>)
        .await
        .ok()
        .and_then(|inspected| i32::try_from(inspected.state?.pid?).ok())
        .filter(|pid| *pid > 0);
    Ok(Running {
        docker: docker.clone(),
        id: id.to_owned(),
        pid,
        exit: wait(docker.clone(), id.to_owned()).boxed(),
        copy_output: AbortOnDropHandle::new(copy_output),
        meter: UsageMeter::default(),
        next_stats: Instant::now(),
    })
}

impl Running {
    /// Removes the container, which has ended after the time `wall`.
    pub(crate) async fn finish(self, mut cause: EndCause, wall: Duration) -> RunResult {
        let (docker, id, usage) = (&self.docker, &self.id, self.usage(wall));
        let _ = timeout(READ_REST_WITHIN, self.copy_output).await;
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
        remove(docker, id).await;
        RunResult { cause, usage }
    }
}

impl Supervised for Running {
    async fn ended(&mut self) -> EndCause {
        let exit = self.exit.as_mut().await;
        exit.map_or_else(EndCause::Lost, |exit| EndCause::Exited {
            exit,
            out_of_memory: None,
        })
    }

    async fn terminate(&mut self, grace: Duration, stop: &mut StopSignal) {
        let (docker, id) = (&self.docker, &self.id);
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
            stopped = timeout(grace + Duration::from_secs(10), stopping) => matches!(stopped, Ok(Ok(_))),
            () = shorter_grace => false,
        };
        if !stopped {
            let _ = docker
                .kill_container(id, None::<KillContainerOptions>)
                .await;
        }
    }

    async fn sample(&mut self) {
        if let Some(pid) = self.pid {
            let sample = move || meson_procfs::with_descendants([pid], &meson_procfs::snapshot());
            let members = tokio::task::spawn_blocking(sample).await;
            self.meter.sample(&members.unwrap_or_default());
        }
        if Instant::now() >= self.next_stats {
            add_stats(&self.docker, &self.id, &mut self.meter).await;
            self.next_stats = Instant::now() + STATS_EVERY;
        }
    }

    fn is_watched(&self) -> bool {
        true
    }

    /// The kernel enforces the limit of a container.
    async fn excess_memory(&mut self) -> Option<u64> {
        self.sample().await;
        None
    }

    fn usage(&self, wall: Duration) -> Usage {
        self.meter.usage(wall)
    }
}

async fn remove(docker: &Docker, id: &str) {
    if let Err(error) = docker.remove_container(id, Some(REMOVE)).await {
        tracing::warn!(container = id, %error, "cannot remove a container");
    }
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
async fn wait(docker: Docker, id: String) -> Result<Exit, TaskFailure> {
    let options = WaitContainerOptions {
        condition: "not-running".to_owned(),
    };
    let code = match docker.wait_container(&id, Some(options)).next().await {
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
