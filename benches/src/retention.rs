//! Submits many short runs that are deleted soon after their end. Neither disk usage nor commit times may
//! grow with the number of runs.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use futures::StreamExt;
use meson_artifacts::{BlobStore, StoreConfig};
use meson_core::units;
use meson_harness::cluster::Reading;
use tokio::time::Instant;

use crate::engine::Bench;
use crate::figures::Table;
use crate::usage::temporary;
use crate::workflows::chain;

/// Submissions that run at the same time.
const CLIENTS: usize = 64;
/// How long a run is kept after its end.
const RETENTION: units::Duration = units::Duration::from_secs(3);
/// Number of measurements of disk and commits.
const LOOKS: usize = 10;

/// One measurement.
struct Look {
    disk_mb: f64,
    commit_ms: f64,
    rate: f64,
}

pub(crate) fn measure(table: &mut Table, data: Option<&Path>, runs: usize) -> anyhow::Result<()> {
    actix_rt::System::new().block_on(run(table, data, runs))
}

async fn run(table: &mut Table, data: Option<&Path>, runs: usize) -> anyhow::Result<()> {
    let store = temporary(data)?;
    let url = format!("file://{}", store.path().display());
    let blobs = BlobStore::open(&StoreConfig::new(url))?;
    let bench = Bench::open(data, |options| {
        options.stores = Some(blobs.into());
        options.retention.runs = Some(RETENTION);
        options.retention.every = Duration::from_secs(1);
    })
    .await?;
    let definition = chain(2);
    let mut looks: Vec<Look> = Vec::new();
    for part in 0..LOOKS {
        let before = Reading::of(&bench.metrics());
        let started = Instant::now();
        let (first, last) = (runs * part / LOOKS, runs * (part + 1) / LOOKS);
        let mut ended = futures::stream::iter(first..last)
            .map(|number| bench.run(format!("short-{number}"), &definition))
            .buffer_unordered(CLIENTS);
        while let Some(result) = ended.next().await {
            result?;
        }
        let since = Reading::of(&bench.metrics()).since(&before);
        let look = Look {
            disk_mb: bench.disk_mb()?,
            commit_ms: since
                .mean("meson_commit_seconds")
                .context("commits are counted")?
                * 1e3,
            rate: (last - first) as f64 / started.elapsed().as_secs_f64(),
        };
        println!(
            "{last} runs: {:.0} MB on disk, {:.2} ms per commit, {:.0} runs/s",
            look.disk_mb, look.commit_ms, look.rate
        );
        looks.push(look);
    }
    let half = LOOKS / 2;
    let largest = |looks: &[Look], of: fn(&Look) -> f64| looks.iter().map(of).fold(0.0, f64::max);
    let mean = |looks: &[Look], of: fn(&Look) -> f64| {
        looks.iter().map(of).sum::<f64>() / looks.len() as f64
    };
    let (early, late) = looks.split_at(half);
    table.add(
        format!("{runs} short runs kept for {RETENTION}: most disk in the first and second half"),
        format!(
            "{:.0} / {:.0} MB",
            largest(early, |look| look.disk_mb),
            largest(late, |look| look.disk_mb)
        ),
        "flat",
    );
    table.add(
        "time of a commit in the first and second half",
        format!(
            "{:.2} / {:.2} ms",
            mean(early, |look| look.commit_ms),
            mean(late, |look| look.commit_ms)
        ),
        "flat",
    );
    bench.close().await;
    Ok(())
}
