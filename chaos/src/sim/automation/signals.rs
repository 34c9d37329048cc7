//! A waiting step gets the first matching signal after the start of its run.

use std::{pin::pin, time::Duration};

use anyhow::{Result, ensure};
use futures::future::join;
use meson_protocol::api::SubmitRun;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::users::{Users, compile, fields, output};
use crate::sim::{client::NODES, coordinator::SHARDS, node::Request, wire::Place};

/// Time for nodes to start while one member is silent. That one still trusts their last reports.
const RESTART: Duration = Duration::from_millis(1_100);
/// Time for a node that is cut off to accept a run.
const MOMENT: Duration = Duration::from_millis(150);
const DEPOSED_FOR: Duration = Duration::from_secs(6);

pub(super) async fn story(users: Users) -> Result<String> {
    let definition = compile(
        "prefix = param()
         before = work('sleep 0.5')
         ready = wait_for(signal = 'ready', where = 'signal.word.startsWith(params.prefix)', outputs = ['word'])
         workflow(name = 'waiting', params = [prefix], flow = before >> ready)",
    )?;
    let mut runs = Vec::new();
    let mut shards = 0..usize::from(SHARDS);
    loop {
        // After the random faults, one round is aimed at the leader of each shard.
        let deposed = match users.go_on(runs.len()) {
            true => None,
            false => match shards.next() {
                Some(shard) => depose(&users, shard).await,
                None => break,
            },
        };
        let prefix = format!("{}-", runs.len());
        let signal = async |owner, word| {
            users
                .signal(owner, "ready", &format!("{prefix}{word}"))
                .await
        };
        let mut early = pin!(signal("ml", "early"));
        if timeout(DEPOSED_FOR, &mut early).await.is_err() {
            // The others may have no majority, for example during a repair.
            deposed.inspect(|node| isolate(&users, *node, false));
            early.await;
        }
        deposed.inspect(|node| users.turn_to(*node));
        let reconnect = async {
            if let Some(node) = deposed {
                sleep(MOMENT).await;
                isolate(&users, node, false);
            }
        };
        // A key would be looked up first, which needs a leader.
        let request = SubmitRun {
            id: Some(format!("waiting-{}", runs.len()).parse()?),
            params: fields(json!({ "prefix": prefix })),
            ..SubmitRun::new(definition.clone())
        };
        let submit = users.submit_with("ml", request);
        runs.push(join(submit, reconnect).await.0);
        // The step may not wait yet, and the signals of other rounds do not match.
        users.rest(3_000).await;
        signal(if users.one_in(2) { "ml" } else { "ads" }, "first").await;
        signal("ml", "second").await;
    }
    for (number, run) in runs.iter().enumerate() {
        let ended = users.succeeded(run).await?;
        let word = output(&ended, "ready", "word")?;
        ensure!(
            word == format!("{number}-first"),
            "{run} got the signal {word}"
        );
    }
    Ok(format!("{} waiting steps", runs.len()))
}

/// Cuts off the leader of a shard, and restarts the other nodes, so that they forget it. Returns that leader.
async fn depose(users: &Users, shard: usize) -> Option<u64> {
    let directory = &users.shared.client.directory;
    let running = directory.lock().running.clone();
    let (leader, _) = running
        .iter()
        .find(|(_, it)| it.consensus.shards()[shard].leadership().borrow().local)?;
    let others = Vec::from_iter(running.keys().copied().filter(|it| it != leader));
    users.turn_to(*others.first()?);
    isolate(users, *leader, true);
    let restarts = others.iter().map(|it| (*it, Request::Restart));
    directory.lock().requests.extend(restarts);
    sleep(RESTART).await;
    Some(*leader)
}

fn isolate(users: &Users, node: u64, is_cut: bool) {
    let (wire, own) = (&users.shared.client.wire, Place::Node(node));
    for other in (1..=NODES).filter(|it| *it != node).map(Place::Node) {
        wire.cut(own, other, is_cut);
        wire.cut(other, own, is_cut);
    }
}
