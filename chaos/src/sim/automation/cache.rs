//! A cached step runs once for each owner and each value of its parameter.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use futures::future::try_join;
use meson_core::definition::Definition;
use serde_json::json;

use super::users::{Name, Users, compile, output};

pub(super) async fn story(users: Users) -> Result<String> {
    let definition = compile(
        "size = param(default = 0)
         costly = work('sleep 0.2', outputs = ['by'], cache = True)
         workflow(name = 'cached', params = [size], flow = costly)",
    )?;
    let work = |owner| repeat(&users, owner, &definition);
    let (ml, ads) = try_join(Box::pin(work("ml")), Box::pin(work("ads"))).await?;
    Ok(format!("{} cached steps", ml + ads))
}

/// Runs the file again and again. Returns the number of runs.
async fn repeat(users: &Users, owner: Name, definition: &Definition) -> Result<usize> {
    // The task that has computed the result, by size.
    let mut results = BTreeMap::new();
    let mut runs = 0;
    while users.go_on(runs) {
        let (key, size) = (format!("{owner}{runs}"), users.draw(0..3));
        let run = users.submit(owner, definition, key, json!({ "size": size }));
        let run = run.await;
        let ended = users.succeeded(&run).await?;
        let by = output(&ended, "costly", "by")?.to_owned();
        match results.get(&size) {
            Some(first) => ensure!(by == *first, "{run} has the result of {by}, not of {first}"),
            None => ensure!(
                by.starts_with(&format!("{run}.")),
                "{run} of {owner} has the result of {by}, which has another owner or size"
            ),
        }
        results.insert(size, by);
        runs += 1;
        users.rest(5_000).await;
    }
    Ok(runs)
}
