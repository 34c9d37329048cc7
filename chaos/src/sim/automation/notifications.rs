//! Each failed run is reported to the targets of its workflow, and nothing else is.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use serde_json::json;

use super::{
    refusals,
    users::{Users, compile},
};

const OWNERS: [&str; 2] = ["ml", "ads"];

pub(super) async fn story(users: Users) -> Result<String> {
    for owner in OWNERS {
        let workflow = format!(
            "fails = param(default = False)
             judge = work('true', retries = 0)
             notify = {{'{owner}-chat': ['failed'], '{owner}-pager': ['failed']}}
             workflow(name = 'watched-{owner}', params = [fails], flow = judge, notify = notify)"
        );
        users.deploy(owner, compile(&workflow)?).await;
    }
    let mut runs = Vec::new();
    while users.go_on(runs.len()) {
        let (owner, fails) = (OWNERS[runs.len() % 2], !users.one_in(3));
        let (workflow, params) = (format!("watched-{owner}"), json!({ "fails": fails }));
        let run = users.start(&workflow, runs.len(), params).await;
        runs.push((owner, run, fails));
        users.rest(4_000).await;
    }
    let mut expected = BTreeSet::new();
    for (owner, run, fails) in &runs {
        let state = if *fails { "failed" } else { "succeeded" };
        users.ended(run, state).await?;
        for kind in ["chat", "pager"].iter().filter(|_| *fails) {
            expected.insert(format!("run.failed of {run} of {owner} to {owner}-{kind}"));
        }
    }
    for text in &expected {
        let is_delivered = async || delivered(&users).contains_key(text).then_some(());
        users.until(text, is_delivered).await;
    }
    for (text, ids) in delivered(&users) {
        ensure!(expected.contains(&text), "unexpected: {text}");
        // A notification may be repeated. The receiver recognizes this by the id.
        ensure!(ids.len() == 1, "{text} has the ids {ids:?}");
    }
    Ok(format!("{} notifications", expected.len()))
}

/// Returns the accepted notifications, each with its ids.
fn delivered(users: &Users) -> BTreeMap<String, BTreeSet<String>> {
    let mut delivered: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (target, sent) in &users.shared.client.directory.lock().notifications {
        let (kind, owner) = (&sent.kind, &sent.data.owner);
        let run = sent.data.run.as_ref().map_or("no run", |it| it.as_str());
        if run.starts_with(refusals::WORKFLOW) {
            continue;
        }
        let ids = delivered.entry(format!("{kind} of {run} of {owner} to {target}"));
        ids.or_default().insert(sent.id.clone());
    }
    delivered
}
