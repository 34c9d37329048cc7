//! Measures the web interface in a real browser. `web/stories/speed.ts` controls the browser and the load.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, ensure};
use meson_harness::settings::Settings;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use super::Plan;
use super::rig::Rig;
use crate::figures::Table;

pub(crate) async fn measure(table: &mut Table, plan: &Plan, minutes: u32) -> anyhow::Result<()> {
    let settings = Settings {
        nodes: 1,
        agents: 0,
        direct: true,
        log: "warn".to_owned(),
        ..Settings::default()
    };
    let rig = Rig::start(plan, &settings, 1).await?;
    let measured = browse(table, plan, rig.url()?, minutes).await;
    rig.stop().await;
    measured
}

/// Runs the script, and adds the lines that it prints for the table.
async fn browse(table: &mut Table, plan: &Plan, url: &str, minutes: u32) -> anyhow::Result<()> {
    let web = Path::new(env!("CARGO_MANIFEST_DIR")).join("../web");
    // The script starts runs with `mesonctl`.
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::iter::once(plan.bin.clone()).chain(std::env::split_paths(&path));
    let mut script = Command::new(web.join("node_modules/.bin/playwright"))
        .current_dir(&web)
        .args(["test", "--config", "stories"])
        .env("PATH", std::env::join_paths(path)?)
        .env("MESON_URL", url)
        .env("MESON_SPEED", minutes.to_string())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("cannot start Playwright; run `cargo xtask web` first")?;
    let output = script.stdout.take().context("the output is a pipe")?;
    let mut lines = BufReader::new(output).lines();
    while let Some(line) = lines.next_line().await? {
        match line.split('\t').collect::<Vec<_>>()[..] {
            [figure, measured, goal] => table.add(figure, measured, goal),
            _ => println!("{line}"),
        }
    }
    let status = script.wait().await?;
    ensure!(status.success(), "cannot measure the interface: {status}");
    Ok(())
}
