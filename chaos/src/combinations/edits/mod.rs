//! Games for `mesonctl run --from`: a run, a random edit, a run that continues the first one, and a run that reuses nothing.
//!
//! Each process writes its value to a table. If the last run changes that table, the second has reused an outdated result.

mod game;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use meson_core::ids::RunId;
use serde_json::Value;
use tempfile::TempDir;

pub use self::game::Game;
use super::cluster::{Cluster, Request, RunRequest, Wait};
use super::real::RealCluster;
use super::source::{Files, MAIN};

/// What a run leaves behind.
struct End {
    run: RunId,
    view: Value,
    table: BTreeMap<String, String>,
    /// The iterations of steps that have started without a checkpoint.
    computed: Vec<String>,
}

/// Returns the number of processes. `name` must be new in the cluster.
///
/// # Errors
/// The run with `--from` has a wrong result, or has repeated work without a reason.
pub async fn play(cluster: &RealCluster, game: &Game, name: &str) -> Result<u32> {
    let folder = TempDir::with_prefix("meson-edit-")?;
    let (home, script) = (folder.path(), folder.path().join("step.sh"));
    fs::write(&script, include_str!("step.sh"))?;
    fs::create_dir(home.join("table"))?;
    cluster.request(Request::SetLimit).await?;
    let files = |is_edited| game.files(name, &script.to_string_lossy(), is_edited);

    let failure = home.join(format!("fail-s{}", game.failing.unwrap_or(0)));
    fs::write(&failure, "")?;
    let first = run(cluster, home, &files(false), "--force").await?;
    // The run may not have reached the step.
    let _ = fs::remove_file(failure);
    let second = run(
        cluster,
        home,
        &files(true),
        &format!("--from {}", first.run),
    )
    .await?;
    let fresh = run(cluster, home, &files(true), "--force").await?;

    let (view, report) = (&second.view, &second.view["taken_over"]);
    ensure!(
        view["state"] == fresh.view["state"],
        "wrong state: {} with {}, not {}",
        view["state"],
        view["error"],
        fresh.view["state"]
    );
    for (place, value) in &fresh.table {
        let found = second.table.get(place);
        ensure!(
            found == Some(value),
            "outdated result: {place} has {found:?}, not {value:?}\n{report:#}"
        );
    }
    let repeated = Vec::from_iter(
        second
            .computed
            .iter()
            .filter(|it| first.computed.contains(it)),
    );
    ensure!(
        repeated.is_empty() || !game.keeps_all_work(),
        "repeated work: {repeated:?}\n{report:#}"
    );
    Ok([first, second, fresh]
        .iter()
        .map(|it| it.computed.len())
        .sum::<usize>()
        .try_into()?)
}

async fn run(cluster: &RealCluster, home: &Path, files: &Files, flags: &str) -> Result<End> {
    fs::write(home.join("computed"), "")?;
    let run: RunId = cluster
        .mesonctl(files, &format!("run {MAIN} {flags}"))
        .await?
        .parse()?;
    let wait = Wait::of(cluster);
    let view = loop {
        let view = Box::pin(cluster.request(Request::Run(run.clone(), RunRequest::Read))).await?;
        if !view["finished_at"].is_null() {
            break view;
        }
        ensure!(
            wait.again().await,
            "endless wait: the run with {flags} does not end"
        );
    };
    let mut table = BTreeMap::new();
    for entry in fs::read_dir(home.join("table"))? {
        let entry = entry?;
        table.insert(
            entry.file_name().to_string_lossy().into_owned(),
            fs::read_to_string(entry.path())?,
        );
    }
    let computed = fs::read_to_string(home.join("computed"))?
        .lines()
        .map(str::to_owned)
        .collect();
    Ok(End {
        run,
        view,
        table,
        computed,
    })
}
