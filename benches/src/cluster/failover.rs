//! Measures how long a stalled disk and a lost region interrupt runs, as a client of a surviving node sees it.

use std::time::Duration;

use anyhow::Context;
use futures::future::join_all;
use meson_core::definition::{Definition, Replication};
use meson_harness::{cluster::Http, settings::Settings};
use meson_protocol::api::{RunAccepted, SubmitRun};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{Plan, regions, rig::Rig};
use crate::figures::Table;
use crate::workflows::chain;

/// A client starts this many runs from the beginning of a fault, at this interval. Their ids spread them over the shards.
const RUNS: u32 = 120;
const EVERY: Duration = Duration::from_millis(100);
/// A run that takes longer was held up by the fault.
const HELD_UP: Duration = Duration::from_millis(1_500);
const GIVE_UP: Duration = Duration::from_secs(20);

#[derive(Default)]
struct Seen {
    /// For each fault, the time until the end of the last run that it held up.
    seconds: Vec<f64>,
    failed: usize,
}

impl Seen {
    async fn watch(&mut self, url: &str, definition: Definition) -> anyhow::Result<()> {
        let (http, began) = (&Http::new()?, Instant::now());
        let body = &serde_json::to_vec(&SubmitRun::new(definition))?;
        let runs = (0..RUNS).map(|number| async move {
            sleep(EVERY * number).await;
            let start = Instant::now();
            let RunAccepted { id } = http
                .post(&format!("{url}/v1/runs"), body.clone(), GIVE_UP)
                .await
                .ok()?
                .json()?;
            let url = format!("{url}/v1/runs/{id}");
            while http.get_within(&url, GIVE_UP).await?.json::<Value>()?["state"] != "succeeded" {
                (start.elapsed() < GIVE_UP).then_some(())?;
                sleep(EVERY).await;
            }
            Some(if start.elapsed() > HELD_UP {
                began.elapsed()
            } else {
                Duration::ZERO
            })
        });
        let ends = join_all(runs).await;
        self.failed += ends.iter().filter(|it| it.is_none()).count();
        self.seconds.push(
            ends.into_iter()
                .flatten()
                .max()
                .unwrap_or_default()
                .as_secs_f64(),
        );
        Ok(())
    }
}

pub(crate) async fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let [mut stall, mut global, mut regional] = [(); 3].map(|()| Seen::default());
    for round in (1..=plan.rounds).map(u64::from) {
        let settings = Settings {
            agents: 0,
            shards: 8,
            slow_disks: true,
            direct: true,
            ..Settings::default()
        };
        let rig = Rig::start(plan, &settings, round).await?;
        let node = rig
            .cluster
            .leaders()
            .await
            .busiest()
            .context("no node leads")?;
        rig.cluster.delay_syncs(node, Duration::MAX)?;
        stall
            .watch(&rig.cluster.directory().nodes[&(node % 3 + 1)], chain(1))
            .await?;
        rig.cluster.delay_syncs(node, Duration::ZERO)?;
        rig.stop().await;

        let mut rig = Rig::start(plan, &regions::settings(), round).await?;
        rig.led_from_home(&regions::settings()).await?;
        rig.cluster.kill_node(1).await?;
        rig.cluster.kill_node(2).await?;
        let url = &rig.cluster.directory().nodes[&3];
        let at = |region: &str, replication| Definition {
            region: region.to_owned(),
            replication,
            ..chain(1)
        };
        tokio::try_join!(
            global.watch(url, at("eu", Replication::Global)),
            regional.watch(url, at("us", Replication::Regional))
        )?;
        rig.stop().await;
    }
    for (figure, Seen { seconds, failed }, goal) in [
        ("stalled disk: runs are held up until", stall, "< 10 s"),
        (
            "lost region: its global runs are held up until",
            global,
            "< 6 s, two election timeouts",
        ),
        (
            "lost region: regional runs elsewhere are held up until",
            regional,
            "no failed request",
        ),
    ] {
        table.add(
            figure,
            format!(
                "{seconds:.1?} s; {failed} of {} runs had a failed request",
                RUNS * plan.rounds
            ),
            goal,
        );
    }
    Ok(())
}
