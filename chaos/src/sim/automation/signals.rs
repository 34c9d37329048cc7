//! A waiting step gets the first matching signal after the start of its run.

use std::{pin::pin, time::Duration};

use anyhow::{Result, ensure};
use futures::future::join;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::users::{Users, compile, output};
use crate::sim::{client::NODES, coordinator::SHARDS, node::Request, wire::Place};

/// Time for a node to start, and for one that is cut off to accept a run.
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
        let params = json!({ "prefix": prefix });
        deposed.inspect(|node| users.turn_to(*node));
        let reconnect = async {
            if let Some(node) = deposed {
                sleep(MOMENT).await;
                isolate(&users, node, false);
            }
        };
        let submit = users.submit("ml", &definition, &prefix, params);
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
    isolate(users, *leader, true);
    for node in running.keys().rev().filter(|it| *it != leader) {
        directory.lock().requests.push((*node, Request::Restart));
        users.turn_to(*node);
        sleep(MOMENT).await;
    }
    Some(*leader)
}

fn isolate(users: &Users, node: u64, is_cut: bool) {
    let (wire, own) = (&users.shared.client.wire, Place::Node(node));
    for other in (1..=NODES).filter(|it| *it != node).map(Place::Node) {
        wire.cut(own, other, is_cut);
        wire.cut(other, own, is_cut);
    }
}
