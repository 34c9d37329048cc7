//! An attempt on an agent that is cut off gets replaced. When the agent returns, the result of the old attempt is ignored.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::users::{Users, compile, output};

pub(super) async fn story(users: Users) -> Result<String> {
    let definition = compile(
        "slow = work('sleep 5', outputs = ['by', 'large'], unreachable = '1s')
         later = work('sleep 0.2')
         read = when('slow.large.startsWith(slow.by)', work('true', name = 'read'))
         workflow(name = 'impatient', flow = slow >> later >> read)",
    )?;
    let mut runs = Vec::new();
    while users.go_on(runs.len()) {
        runs.push(users.submit("ml", &definition, runs.len(), json!({})).await);
        users.rest(3_000).await;
    }
    let mut replaced = 0;
    for run in &runs {
        let ended = users.succeeded(run).await?;
        let attempts = ended.steps.first().context("the run has no step")?.attempts;
        let by = output(&ended, "slow", "by")?;
        ensure!(
            by == format!("{run}.slow.{attempts}"),
            "attempt {attempts} has ended with the result of {by}"
        );
        // The actor keeps no large output in memory, so the condition has read the replica of its leader.
        let read = ended.steps.last().context("the run has no step")?;
        ensure!(read.state == "succeeded", "{run} has lost a large output");
        replaced += attempts - 1;
    }
    Ok(format!("{replaced} replaced attempts"))
}
