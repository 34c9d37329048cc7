//! A daily workflow on one coordinator: a backfill beside Dagster, runs that wait for data, and the calendar of ten years.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use meson_harness::settings::Settings;
use meson_launcher::run;
use meson_tests::root;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::rig::{DEADLINE, Rig, until};
use super::{Plan, growth};
use crate::figures::Table;
use crate::usage::temporary;

const WORKFLOWS: &str = include_str!("nightly.py");
const FIRST_DAY: &str = "2015-01-01";
const BACKFILLED_DAYS: u32 = 365;
const CALENDAR_DAYS: u32 = 3_650;
/// The runs at a time that fill the calendar. This is not measured.
const FILLING_RUNS: u32 = 64;
const WAITING_RUNS: u32 = 1_000;
/// The default pause between two looks grows to this length, but only after about 15 minutes.
const PAUSE_SECONDS: u32 = 300;
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) async fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    backfills(table, plan).await?;
    waiting(table, plan).await?;
    calendar(table, plan).await
}

async fn backfills(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let days = plan.amount(BACKFILLED_DAYS);
    let (version, theirs) = dagster(plan, days)?;
    for (workflow, work, goal) in [
        ("empty", "a `noop`", "0.1"),
        ("function", "an empty Python step", ""),
    ] {
        let daily = Daily::start(plan, workflow, days).await?;
        let ours = daily.fill(1).await?.as_secs_f64();
        daily.calendar("succeeded").await?;
        daily.rig.stop().await;
        table.add(
            format!(
                "backfill of {days} days with {work}, one at a time / an empty asset of Dagster {version}, with `execute_in_process` and SQLite"
            ),
            format!("{:.3} ({ours:.1} s / {theirs:.1} s)", ours / theirs),
            goal,
        );
    }
    Ok(())
}

/// Returns the version of Dagster, and its seconds for these days.
fn dagster(plan: &Plan, days: u32) -> anyhow::Result<(String, f64)> {
    let python = std::env::var_os("MESON_DAGSTER")
        .context("cannot find Dagster: `cargo xtask bench` installs it")?;
    // Its database gets the same disk as the coordinator.
    let folder = temporary(plan.data.as_deref())?;
    let printed = run(Command::new(python)
        .arg(root().join("benches/peers/dagster_days.py"))
        .arg(days.to_string())
        .env("TMPDIR", folder.path()))?;
    let (version, seconds) = printed
        .trim()
        .split_once(' ')
        .with_context(|| format!("cannot read the time of Dagster from {printed:?}"))?;
    Ok((version.to_owned(), seconds.parse()?))
}

/// Measures one whole pause, so that each run looks for its data once.
async fn waiting(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let (runs, pause) = (plan.amount(WAITING_RUNS), plan.amount(PAUSE_SECONDS));
    let daily = Daily::start(plan, "waiting", runs).await?;
    daily.backfill(runs)?;
    let before = daily.looks_reach(f64::from(runs)).await?;
    let used_before = daily.rig.cpu_time();
    sleep(Duration::from_secs(pause.into())).await;
    // The last looks can be late. Their processor time counts, but their delay does not.
    let looks = daily.looks_reach(before + f64::from(runs)).await? - before;
    let used = daily.rig.cpu_time().saturating_sub(used_before);
    daily.calendar("running").await?;
    daily.rig.stop().await;
    let percent = 100.0 * used.as_secs_f64() / f64::from(pause);
    table.add(
        format!(
            "processor of the coordinator while {runs} runs wait for data, during one `retry_delay` of {pause} s"
        ),
        format!("{percent:.2} % of a core ({looks} looks)"),
        "< 2 %",
    );
    Ok(())
}

async fn calendar(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let days = plan.amount(CALENDAR_DAYS);
    let daily = Daily::start(plan, "empty", days).await?;
    daily.fill(FILLING_RUNS).await?;
    let time = daily.calendar("succeeded").await?;
    daily.rig.stop().await;
    table.add(
        format!("first request for a calendar of {days} days with runs"),
        format!("{:.3} s", time.as_secs_f64()),
        "1 s",
    );
    Ok(())
}

/// A new cluster with one workflow of `nightly.py`.
struct Daily<'a> {
    plan: &'a Plan,
    rig: Rig,
    workflow: &'static str,
    days: u32,
    last_day: String,
    folder: tempfile::TempDir,
}

impl<'a> Daily<'a> {
    async fn start(plan: &'a Plan, workflow: &'static str, days: u32) -> anyhow::Result<Self> {
        let settings = Settings {
            agents: 1,
            ..growth::settings(1)
        };
        let last = format!("--date={FIRST_DAY} + {} days", days - 1);
        let last = run(Command::new("date").args(["--utc", &last, "+%F"]))?;
        let daily = Self {
            plan,
            rig: Rig::start(plan, &settings, 1).await?,
            workflow,
            days,
            last_day: last.trim().to_owned(),
            folder: tempfile::tempdir()?,
        };
        std::fs::write(daily.folder.path().join("nightly.py"), WORKFLOWS)?;
        daily.mesonctl(&["deploy", &format!("nightly.py:{workflow}")])?;
        Ok(daily)
    }

    fn mesonctl(&self, arguments: &[&str]) -> anyhow::Result<()> {
        let pause = format!("{}s", self.plan.amount(PAUSE_SECONDS));
        run(Command::new(self.plan.bin.join("mesonctl"))
            .args(arguments)
            .current_dir(self.folder.path())
            .env("MESON_URL", self.rig.url()?)
            .env("MESON_BENCH_PAUSE", pause))
        .map(drop)
    }

    fn backfill(&self, parallel: u32) -> anyhow::Result<()> {
        self.mesonctl(&[
            "backfill",
            self.workflow,
            &format!("--from={FIRST_DAY}"),
            &format!("--to={}", self.last_day),
            &format!("--max-parallel={parallel}"),
        ])
    }

    /// Returns the time from the command `backfill` until the end of its last run.
    async fn fill(&self, parallel: u32) -> anyhow::Result<Duration> {
        let start = Instant::now();
        self.backfill(parallel)?;
        until("the backfill", CHECK_INTERVAL, async || {
            let ended = self.rig.read().await?.sum("meson_runs_ended_total", "");
            ensure!(ended >= f64::from(self.days), "{ended} runs have ended");
            Ok(())
        })
        .await?;
        Ok(start.elapsed())
    }

    /// Waits until this number of looks has ended and no further one runs. Returns their number.
    async fn looks_reach(&self, count: f64) -> anyhow::Result<f64> {
        until("the looks for data", Duration::from_secs(1), async || {
            let reading = self.rig.read().await?;
            let looks = reading.sum("meson_broker_launches_total", "");
            let live = reading.sum("meson_broker_live", "");
            ensure!(
                looks >= count && live < 1.0,
                "{looks} have started, and {live} run"
            );
            Ok(looks)
        })
        .await
    }

    /// Returns the time of one request for all days. Each day must have this state.
    async fn calendar(&self, state: &str) -> anyhow::Result<Duration> {
        let url = format!(
            "{}/v1/workflows/{}/days?from={FIRST_DAY}&to={}",
            self.rig.url()?,
            self.workflow,
            self.last_day
        );
        let start = Instant::now();
        let answer = self.rig.http.get_within(&url, DEADLINE).await;
        let time = start.elapsed();
        let answer = answer.with_context(|| format!("{url} does not answer"))?;
        let calendar: Value = answer.json().with_context(|| answer.text())?;
        let days = calendar["days"].as_array().into_iter().flatten();
        let count = days.filter(|it| it["state"] == state).count();
        ensure!(
            count == usize::try_from(self.days)?,
            "only {count} of {} days have the state {state}",
            self.days
        );
        Ok(time)
    }
}
