//! A kill that is committed takes effect, also if its leader never sends it.

use std::time::Duration;

use anyhow::Result;
use meson_core::ids::RunId;
use meson_engine::Engine;
use serde_json::json;
use tokio::time::sleep;

use super::users::{Users, compile};
use crate::sim::{client::NODES, node::Request, wire::Place};

/// Time for a kill to reach the broker.
const ON_ITS_WAY: Duration = Duration::from_millis(100);

pub(super) async fn story(users: Users) -> Result<String> {
    let definition = compile(
        "endless = work('sleep 99999')
         workflow(name = 'doomed', flow = endless)",
    )?;
    let run = users.submit("ml", &definition, 0, json!({})).await;
    let has_started = async || users.executions("endless").pop();
    users.until("the endless step", has_started).await;
    users.rest(8_000).await;

    // No kill gets to the master, and then all leaders are replaced.
    let (client, disturbs) = (&users.shared.client, !users.shared.faults_are_over.get());
    let cut =
        |is_cut| (1..=NODES).for_each(|it| client.wire.cut(Place::Node(it), Place::Mesos, is_cut));
    cut(disturbs);
    let stop = async |engine: Engine, run: RunId| match engine.summary(&run).await?.finished_at {
        Some(_) => Ok(()),
        None => engine.cancel(&run, "").await,
    };
    users.request(run.clone(), stop).await;
    sleep(ON_ITS_WAY).await;
    if disturbs {
        let restarts = (1..=NODES).map(|it| (it, Request::Restart));
        client.directory.lock().requests.extend(restarts);
        sleep(ON_ITS_WAY).await;
    }
    cut(false);
    users.ended(&run, "cancelled").await?;
    Ok("a lost kill".to_owned())
}
