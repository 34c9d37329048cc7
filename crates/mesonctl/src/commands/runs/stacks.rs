//! `mesonctl stacks`: prints where the Python processes of running steps are.

use std::time::Duration;

use clap::Args;
use meson_protocol::heartbeat::{HEARTBEAT_EVERY, RequestStacks, RunStacks};
use tokio::time::{Instant, sleep};

use crate::api::client::Client;
use crate::api::paths::run_path;
use crate::failure::Failure;
use crate::output::show;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const PATIENCE: Duration = HEARTBEAT_EVERY.saturating_mul(3);
const NO_RESPONSE: &str = "no response: the task transfers files, or its executor is unreachable ";

#[derive(Debug, Args)]
pub(crate) struct StacksArgs {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    pub(crate) run: String,
    /// Show only this step.
    step: Option<String>,
    /// Show only this iteration, like `3` or `3-0`.
    #[arg(long, requires = "step")]
    iteration: Option<String>,
}

pub(crate) async fn print(client: &Client, args: StacksArgs, json: bool) -> Result<(), Failure> {
    let StacksArgs {
        run,
        step,
        iteration,
    } = args;
    let (path, start) = (format!("{}/stacks", run_path(&run)?), Instant::now());
    let mut request = RequestStacks {
        step,
        iteration,
        max_age_ms: 0,
    };
    let found = loop {
        let found: RunStacks = client.post(&path, &request).await?;
        if found.tasks.iter().all(|it| it.stacks.is_some()) || start.elapsed() > PATIENCE {
            break found;
        }
        sleep(POLL_INTERVAL).await;
        request.max_age_ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
    };
    if found.tasks.is_empty() {
        return Err(Failure::input(format!(
            "cannot show stacks: no selected step of run {run} has a running process; see `mesonctl status {run}`, and \
             for a called workflow, name its own run"
        )));
    }
    show::print(json, &found, text)?;
    if found.has_more {
        eprintln!("warning: more tasks are running; select a step and an --iteration");
    }
    match found.tasks.iter().filter(|it| it.stacks.is_none()).count() {
        0 => Ok(()),
        count => Err(Failure::unreachable(format!(
            "the stacks of {count} task(s) are missing; try again"
        ))),
    }
}

fn text(found: &RunStacks) -> String {
    let parts = found.tasks.iter().map(|it| {
        let stacks = it.stacks.as_deref().unwrap_or(NO_RESPONSE);
        format!("==> {}\n{}", it.task, stacks.trim_end())
    });
    Vec::from_iter(parts).join("\n\n")
}
