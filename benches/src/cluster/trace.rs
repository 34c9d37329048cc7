//! Follows log entries through three coordinators, and shows how long each stage takes. The coordinators write the stages to
//! their logs.

use std::collections::BTreeMap;

use anyhow::Context;
use meson_core::units::Timestamp;
use meson_harness::settings::Settings;

use super::rig::Rig;
use super::{Plan, median};
use crate::figures::Table;
use crate::workflows::chain;

/// Steps that run one after the other. Each is one log entry.
const STEPS: u32 = 500;
const STAGE: &str = "meson::commit: ";
/// The first and the last stage, which only the leader reaches.
const PROPOSED: &str = "proposed";
const ANSWERED: &str = "answered to the proposer";

/// Shard and index of a log entry.
type Entry = (u64, u64);
/// Microseconds at which an entry has reached a stage on the leader, or first on another node.
type Times = BTreeMap<(bool, String), u64>;

pub(crate) async fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let settings = Settings {
        nodes: 3,
        agents: 0,
        direct: true,
        log: "warn,meson::commit=trace".to_owned(),
        ..Settings::default()
    };
    let rig = Rig::start(plan, &settings, 1).await?;
    rig.run(&chain(plan.amount(STEPS)), 1).await?;
    let mut logs = Vec::new();
    for path in rig.logs() {
        logs.push(std::fs::read_to_string(path)?);
    }
    rig.stop().await;
    let entries = follow(&logs)?;
    let mut stages: BTreeMap<(bool, String), Vec<f64>> = BTreeMap::new();
    for times in entries.values() {
        let since = times.get(&(true, PROPOSED.to_owned()));
        let Some(since) = since.filter(|_| times.contains_key(&(true, ANSWERED.to_owned()))) else {
            continue;
        };
        for (stage, at) in times {
            let took = at.saturating_sub(*since) as f64 / 1000.0;
            stages.entry(stage.clone()).or_default().push(took);
        }
    }
    let stages = stages.into_iter();
    let stages = stages.filter_map(|(stage, took)| Some((median(took)?, stage)));
    let mut stages: Vec<(f64, (bool, String))> = stages.collect();
    stages.sort_by(|one, other| one.0.total_cmp(&other.0));
    for (took, (on_leader, stage)) in stages {
        let place = if on_leader { "leader" } else { "other node" };
        table.add(format!("{place}: {stage}"), format!("{took:.2} ms"), "");
    }
    Ok(())
}

/// Returns when each entry has reached its stages.
fn follow(logs: &[String]) -> anyhow::Result<BTreeMap<Entry, Times>> {
    let mut entries: BTreeMap<Entry, Times> = BTreeMap::new();
    for log in logs {
        let mut here: BTreeMap<Entry, Vec<(String, u64)>> = BTreeMap::new();
        // The index is unknown before the entry is appended.
        let mut proposed: BTreeMap<u64, u64> = BTreeMap::new();
        for line in log.lines() {
            let Some((start, event)) = line.split_once(STAGE) else {
                continue;
            };
            let at = micros(start.split(' ').next().unwrap_or_default())?;
            let (stage, fields) = event.split_once(" shard=").context("a stage has a shard")?;
            let (shard, index) = fields
                .split_once(" index=")
                .context("a stage has an index")?;
            let (shard, index) = (shard.parse()?, index.trim().parse()?);
            if stage == PROPOSED {
                proposed.insert(shard, at);
                continue;
            }
            let stages = here.entry((shard, index)).or_default();
            if stage == "appended"
                && let Some(at) = proposed.remove(&shard)
            {
                stages.push((PROPOSED.to_owned(), at));
            }
            stages.push((stage.to_owned(), at));
        }
        for (entry, stages) in here {
            let leads = stages.iter().any(|(stage, _)| stage == PROPOSED);
            let times = entries.entry(entry).or_default();
            for (stage, at) in stages {
                let first = times.entry((leads, stage)).or_insert(at);
                *first = at.min(*first);
            }
        }
    }
    Ok(entries)
}

/// Reads a time like `2026-12-24T04:27:33.849206Z`.
fn micros(time: &str) -> anyhow::Result<u64> {
    let parsed: Timestamp = time.parse()?;
    let fraction = time.split_once('.').map_or("", |(_, fraction)| fraction);
    let below: u64 = fraction
        .get(3..6)
        .context("a time has microseconds")?
        .parse()?;
    Ok(parsed.0 * 1000 + below)
}
