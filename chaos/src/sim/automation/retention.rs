//! A run exists until it is deleted or expires. After that, its key starts a new run.

use anyhow::{Context, Result, ensure};
use meson_core::{ids::RunId, units::Timestamp};
use meson_engine::Engine;
use serde_json::json;
use tokio::time::sleep;

use super::users::{QUIET, Users, compile, compile_files, output};

/// The shortest retention.
const KEPT_MS: u64 = 60_000;
/// The most that the clocks differ if they do not jump.
const TOLERANCE_MS: u64 = 100;
const JUMP_TOLERANCE_MS: u64 = 1_000;

/// Deletes a run with a child run, and starts it again with its key. The child must run again.
pub(super) async fn deletion(users: Users) -> Result<String> {
    let parent = "inner = run_workflow('child.star')
                  workflow(name = 'parent', flow = inner)";
    let child = "again = work('true')
                 workflow(name = 'child', flow = again)";
    let definition = compile_files(&[("parent.star", parent), ("child.star", child)])?;
    let mut rounds = 0;
    while rounds < 2 || users.go_on(rounds) {
        let before = users.executions("again").len();
        let run = users.submit("ml", &definition, "same", json!({})).await;
        users.succeeded(&run).await?;
        ensure!(
            users.executions("again").len() > before,
            "{run} has used the child run of a deleted run"
        );
        // A late request would start or delete the run of the next round.
        sleep(QUIET).await;
        let delete = async |engine: Engine, run: RunId| match engine.delete(&run).await {
            Err(error) if error.code() == "run_not_found" => Ok(()),
            deleted => deleted,
        };
        if !users.request(run, delete).await.1 {
            sleep(QUIET).await;
        }
        rounds += 1;
    }
    Ok(format!("{rounds} deleted runs"))
}

/// Lets a run expire. Its cached result stays.
pub(super) async fn expiry(users: Users) -> Result<String> {
    let tolerance = if users.shared.clocks_jump {
        JUMP_TOLERANCE_MS
    } else {
        TOLERANCE_MS
    };
    let definition = compile(&format!(
        "once = work('true', outputs = ['by'], cache = True)
         workflow(name = 'brief', flow = once, retention = '{KEPT_MS}ms')"
    ))?;
    let run = users.submit("ads", &definition, "same", json!({})).await;
    let first = users.succeeded(&run).await?;
    let ended: Timestamp = first.finished_at.as_ref().context("no end")?.parse()?;
    let is_gone = async || users.find(&run).await.is_none().then_some(());
    users.until(format!("the expiry of {run}"), is_gone).await;
    let age = users.now() - ended.0;
    ensure!(age + tolerance >= KEPT_MS, "{run} expired after {age} ms");
    let executions = users.executions("once").len();
    let run = users.submit("ads", &definition, "same", json!({})).await;
    let second = users.succeeded(&run).await?;
    ensure!(
        second.created_at > first.created_at,
        "{run} has come back after its expiry"
    );
    ensure!(
        output(&second, "once", "by")? == output(&first, "once", "by")?
            && users.executions("once").len() == executions,
        "the cached result has expired with {run}"
    );
    Ok("1 expired run".to_owned())
}
