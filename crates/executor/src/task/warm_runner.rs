//! Runs an attempt in the [warm process](crate::runtimes::reuse::warm) of its step.

use std::io;

use meson_protocol::task::Started;

use super::supervisor::Supervisor;
use super::{Attempt, new_process};
use crate::attempt::runner::{EndCause, RunResult, Supervised};
use crate::failure::Exit;
use crate::process::Program;
use crate::runtimes::reuse::channel::Answer;
use crate::runtimes::reuse::warm::{Home, Request, WarmProcess};

/// Runs an attempt until its function has returned, or all its processes have ended.
///
/// # Errors
/// The process could not be started, or has not called the function.
pub(super) async fn run(
    attempt: &Attempt<'_>,
    home: &Home,
    program: &Program,
    mut supervisor: Supervisor<'_>,
) -> io::Result<RunResult> {
    let Attempt {
        context,
        payload,
        logs,
        events,
        ..
    } = attempt;
    let (reuse, mut request) = (&context.reuse, Request::new(program));
    let write = |index: usize, bytes: &[u8]| [&logs.stdout, &logs.stderr][index].append(bytes);
    let mut may_fork = reuse.may_fork(payload);
    events.started(Started { url: None }).await;
    let (mut warm, ended) = loop {
        let started = match home.take_process(&request, may_fork) {
            Some(kept) => kept.into(),
            None => {
                let new = new_process::request(attempt, program);
                let start = Box::pin(reuse.start_warm(new, &request, may_fork));
                match supervisor.before(start).await {
                    Ok(started) => started?,
                    Err(cause) => return Ok(new_process::without_process(cause, &supervisor)),
                }
            }
        };
        // A lease includes a reservation.
        let reserve = || reuse.reserve(&payload.spec.resources);
        let _held = started.lease.ok_or_else(reserve);
        let mut warm = started.warm;
        write(0, &started.printed[0]);
        write(1, &started.printed[1]);
        request.is_measured = warm.attempts > 0;
        let server = &mut warm.server;
        let answer = async {
            match server.channel.ask(&request, &[]).await {
                Ok(answer) => answer,
                // The exit of the process follows.
                Err(_) => std::future::pending().await,
            }
        };
        let ended = tokio::select! {
            ended = supervisor.watch(&mut server.process, answer) => ended,
            never = server.output.follow(write) => never,
        };
        match ended {
            Ok(Answer::Outdated) if warm.attempts > 0 => {}
            Ok(Answer::Outdated | Answer::Cold(_)) if may_fork => may_fork = false,
            _ => break (warm, ended),
        }
    };
    let cause = match ended {
        Ok(answer @ (Answer::Done | Answer::Quiet)) => {
            warm.was_quiet = matches!(answer, Answer::Quiet);
            warm.server.output.drain(write);
            return Ok(completed(attempt, home, warm, &supervisor));
        }
        Ok(other) => return Err(other.into_error()),
        Err(cause) => with_growth(cause, &warm),
    };
    let finished = warm.server.process.finish().await;
    warm.server.output.drain(write);
    let usage = finished.usage.usage(supervisor.elapsed());
    Ok(RunResult { cause, usage })
}

/// Keeps the process, unless it leaks memory.
fn completed(
    attempt: &Attempt<'_>,
    home: &Home,
    mut warm: WarmProcess,
    supervisor: &Supervisor<'_>,
) -> RunResult {
    let process = &warm.server.process;
    if !warm.was_quiet {
        warm.bytes = process.sample_all();
    }
    let mut usage = process.usage(supervisor.elapsed());
    warm.ticks.apply(&mut usage);
    if warm.was_quiet {
        usage.peak_rss_bytes = usage.peak_rss_bytes.max(warm.bytes);
    }
    if warm.attempts == 0 {
        warm.first_bytes = warm.bytes;
    }
    warm.attempts += 1;
    let requested = attempt.payload.spec.resources.mem;
    // Short attempts end before the samples that would stop them.
    let allowed = if process.is_watched() {
        0
    } else {
        warm.first_bytes
    };
    if warm.bytes > allowed.saturating_add(requested.0) {
        attempt.logs.stderr.note(&format!(
            "ended the warm process, because the step requests only {}m: {}",
            requested.to_mib_ceil(),
            growth(&warm)
        ));
    } else {
        home.keep_process(warm);
    }
    let cause = EndCause::Exited {
        exit: Exit::Code(0),
        out_of_memory: None,
    };
    RunResult { cause, usage }
}

/// Tells the user that the memory of earlier attempts counts.
fn with_growth(mut cause: EndCause, warm: &WarmProcess) -> EndCause {
    if let EndCause::OutOfMemory(reason)
    | EndCause::Exited {
        out_of_memory: Some(reason),
        ..
    } = &mut cause
        && warm.attempts > 0
    {
        *reason = format!("{reason}; {}", growth(warm));
    }
    cause
}

fn growth(warm: &WarmProcess) -> String {
    format!(
        "its warm process had {}m after the first attempt, and {}m after {} attempt(s); keep less between attempts, \
         or request more `mem`",
        warm.first_bytes.div_ceil(1 << 20),
        warm.bytes.div_ceil(1 << 20),
        warm.attempts
    )
}
