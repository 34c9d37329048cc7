//! Starts a process for an attempt, and copies its output until it has ended.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use meson_protocol::task::Started;
use tokio::net::unix::pipe;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::Attempt;
use super::supervisor::Supervisor;
use crate::attempt::runner::{EndCause, RunResult};
use crate::process::usage::UsageMeter;
use crate::process::{Program, StepProcess};
use crate::runtimes::reuse::template::Request;
use crate::telemetry::logs::capture::{Log, copy_pipe};

/// After the end of all processes, their pipes are read for at most this time. Another process may hold one open.
const READ_REST_WITHIN: Duration = Duration::from_secs(2);

/// Lets a template fork the process, if one can.
pub(super) async fn forked(
    attempt: &Attempt<'_>,
    program: &Program,
    supervisor: &mut Supervisor<'_>,
) -> io::Result<RunResult> {
    // The imports of a template count as those of the attempt.
    attempt.events.started(Started::default()).await;
    let request = request(attempt, program);
    let fork = Box::pin(attempt.context.reuse.fork(&request));
    match supervisor.before(fork).await {
        Ok(Some(forked)) => {
            let _lease = forked.lease;
            attempt.logs.stdout.append(&forked.printed[0]);
            attempt.logs.stderr.append(&forked.printed[1]);
            Ok(until_end(attempt, forked.process, forked.pipes, supervisor).await)
        }
        Ok(None) => cold(attempt, program, supervisor).await,
        Err(cause) => Ok(without_process(cause, supervisor)),
    }
}

/// Describes an attempt for a template.
pub(super) fn request<'a>(attempt: &'a Attempt<'a>, program: &'a Program) -> Request<'a> {
    let context = attempt.context;
    Request {
        payload: attempt.payload,
        program,
        layout: attempt.layout,
        sandbox: &context.settings.sandbox,
        children: &context.children,
        memory: &context.memory,
        socket: None,
    }
}

/// Returns the result of an attempt that has ended while it waited for a template.
pub(super) fn without_process(cause: EndCause, supervisor: &Supervisor<'_>) -> RunResult {
    let usage = UsageMeter::default().usage(supervisor.elapsed());
    RunResult { cause, usage }
}

/// Runs a program in a new process.
pub(super) async fn cold(
    attempt: &Attempt<'_>,
    program: &Program,
    supervisor: &mut Supervisor<'_>,
) -> io::Result<RunResult> {
    let (context, resources) = (attempt.context, &attempt.payload.spec.resources);
    let _reservation = context.reuse.reserve(resources);
    let memory = context.memory.limit(resources.mem.0);
    let (task, children) = (attempt.events.task(), &context.children);
    let (process, pipes) = File::open("/dev/null")
        .and_then(|empty| StepProcess::spawn(program, empty.as_fd(), task, children, memory))?;
    Ok(until_end(attempt, process, pipes, supervisor).await)
}

async fn until_end(
    attempt: &Attempt<'_>,
    mut process: StepProcess,
    [out, err]: [OwnedFd; 2],
    supervisor: &mut Supervisor<'_>,
) -> RunResult {
    let (stdout, stderr) = (&attempt.logs.stdout, &attempt.logs.stderr);
    let pipes = [copy(out, stdout.clone()), copy(err, stderr.clone())];
    if !attempt.events.has_started() {
        attempt.events.started(Started::default()).await;
    }
    let cause = supervisor.until_end(&mut process).await;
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
    RunResult {
        cause,
        usage: finished.usage.usage(supervisor.elapsed()),
    }
}

/// Starts to copy the output of the process to a log.
fn copy(pipe: OwnedFd, log: Log) -> io::Result<JoinHandle<()>> {
    let pipe = pipe::Receiver::from_owned_fd(pipe).inspect_err(|error| {
        tracing::error!(%error, "cannot read the output of a step");
    })?;
    Ok(tokio::spawn(copy_pipe(pipe, log)))
}
