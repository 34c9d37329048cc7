//! The time of a filter that reads all runs, for large and for small parameters.

use anyhow::{Context, ensure};
use meson_core::definition::{Definition, Param, ParamType};
use meson_protocol::api::{Page, RunSummary};
use serde_json::Value;
use tokio::time::Instant;

use super::rig::Rig;
use super::{Plan, growth, median};
use crate::figures::Table;
use crate::workflows;

const RUNS: u32 = 2_000;
/// With their commas, they have 200 kB as JSON.
const MANY_IDS: u32 = 28_600;
const REPEATS: usize = 21;
/// No run passes them.
const FILTERS: [(&str, &str); 2] = [
    ("their state", "state=failed"),
    ("a small parameter", "where=params.rate%3E1.0"),
];

pub(crate) async fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let runs = plan.amount(RUNS);
    let mut rigs = Vec::new();
    for ids in [1, MANY_IDS] {
        let rig = Rig::start(plan, &growth::settings(1), 1).await?;
        rig.run(&workflow(ids), runs as usize).await?;
        rigs.push(rig);
    }
    for (what, query) in FILTERS {
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..REPEATS {
            for (rig, times) in rigs.iter().zip(&mut times) {
                times.push(milliseconds(rig, query).await?);
            }
        }
        let [small, large] = times.map(median);
        let (small, large) = small.zip(large).context("both have been measured")?;
        table.add(
            format!("filter {runs} runs by {what}: time with parameters of 200 kB, times that with small ones"),
            format!("{:.2} ({large:.1} ms / {small:.1} ms)", large / small),
            "2",
        );
    }
    for rig in rigs {
        rig.stop().await;
    }
    Ok(())
}

fn workflow(ids: u32) -> Definition {
    let param = |name: &str, kind, default| Param {
        name: name.to_owned(),
        kind,
        default: Some(default),
        optional: None,
        declared: None,
        is_given: false,
        doc: String::new(),
    };
    let ids = Value::from_iter(100_000..100_000 + ids);
    Definition {
        params: vec![
            param("ids", ParamType::List, ids),
            param("rate", ParamType::Float, 0.5.into()),
        ],
        ..workflows::chain(1)
    }
}

/// Follows all pages of the list.
async fn milliseconds(rig: &Rig, query: &str) -> anyhow::Result<f64> {
    let (start, mut after) = (Instant::now(), String::new());
    loop {
        let page: Page<RunSummary> = rig.get(&format!("/v1/runs?{query}{after}")).await?;
        ensure!(page.items.is_empty(), "a run passes {query}");
        match page.next {
            Some(next) => after = format!("&after={next}"),
            None => return Ok(start.elapsed().as_secs_f64() * 1000.0),
        }
    }
}
