//! The memory of three coordinators: idle, for one wide run, and under constant load.

use std::time::Duration;

use anyhow::Context;
use meson_core::definition::Definition;
use meson_core::units;
use tokio::time::{MissedTickBehavior, interval};

use super::rig::Rig;
use super::{Plan, growth, median};
use crate::figures::Table;
use crate::usage::resident_memory;
use crate::workflows::{chain, wide};

const WIDTH: u32 = 30_000;
/// The constant load: runs per second, and steps of each.
const RUNS: usize = 20;
const STEPS: u32 = 5;
/// The time of the load is divided into this number of parts.
const PARTS: u32 = 6;

pub(crate) async fn measure(table: &mut Table, plan: &Plan, minutes: u32) -> anyhow::Result<()> {
    let rig = Rig::start(plan, &growth::settings(3), 1).await?;
    let idle = rig.memory(resident_memory)?;
    table.add(
        "memory of an idle coordinator",
        format!("{idle:.0} MB"),
        "< 60 MB",
    );

    let width = plan.amount(WIDTH);
    rig.run(&wide(width), 1).await?;
    let more = rig.memory(meson_procfs::peak_memory)? - idle;
    table.add(
        format!("additional memory for {width} iterations"),
        format!("{more:.0} MB"),
        "< 100 MB",
    );

    let definition = Definition {
        retention: Some(units::Duration::from_secs(60)),
        ..chain(STEPS)
    };
    let mut seconds = interval(Duration::from_secs(1));
    seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut parts = Vec::new();
    for part in 1..=PARTS {
        let mut values = Vec::new();
        for _ in 0..minutes * 60 / PARTS {
            seconds.tick().await;
            rig.run(&definition, RUNS).await?;
            values.push(rig.memory(resident_memory)?);
        }
        let value = median(values).context("--minutes must be at least 1")?;
        println!("part {part} of {PARTS}: {value:.0} MB");
        parts.push(format!("{value:.0}"));
    }
    table.add(
        format!("memory during {minutes} min with {RUNS} runs per second"),
        format!("{} MB", parts.join(", ")),
        "flat",
    );
    rig.stop().await;
    Ok(())
}
