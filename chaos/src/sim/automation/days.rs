//! Backfills that overlap start each day once. Each repeat by hand is one more run of its day, and starts no follower again.

use anyhow::{Result, ensure};
use futures::FutureExt;
use futures::future::join_all;
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use meson_engine::Engine;
use meson_engine::machine::stored_version;
use meson_protocol::api::{RunSummary, StartBackfill, StartRun};

use super::schedules::time;
use super::users::{Users, compile, have_ended};

const DAY_MS: u64 = 86_400_000;
const DAYS: u64 = 3;

pub(super) async fn story(users: Users) -> Result<String> {
    users
        .until("the upgrade", async || is_upgraded(&users).then_some(()))
        .await;
    let follower = "follow = noop()
                    workflow(name = 'morning', flow = follow, triggers = [after('night')])";
    users.deploy("ml", compile(follower)?).await;
    let night = "score = work('sleep 0.5')
                 workflow(name = 'night', flow = score, schedule = every('1d'))";
    users.deploy("ml", compile(night)?).await;
    let times = Vec::from_iter(
        (1..=DAYS)
            .rev()
            .map(|it| (users.now() / DAY_MS - 1 - it) * DAY_MS),
    );
    let text = |position: usize| Timestamp(times[position]).to_rfc3339();
    let of = |runs: &[RunSummary], day: u64| runs.iter().filter(|it| time(it) == Some(day)).count();

    let start = async |engine: Engine, request: StartBackfill| {
        engine.start_backfill("night", "", &request).await
    };
    let backfill = |(first, last)| {
        let request = StartBackfill {
            from: text(first),
            to: text(last),
            max_parallel: 2,
            ..StartBackfill::default()
        };
        users.request(request, start)
    };
    join_all([(0, 1), (1, 2)].map(backfill)).await;
    let is_filled =
        |runs: &[RunSummary]| have_ended(runs) && times.iter().all(|it| of(runs, *it) > 0);
    users.until_runs("each day", "night", is_filled).await;

    let mut rounds = 0;
    while rounds < 3 && users.go_on(rounds) {
        let repeat = |user| {
            let request = StartRun {
                at: Some(text(0)),
                key: Some(format!("{user} {rounds}")),
                ..StartRun::default()
            };
            users.start_with("night", request)
        };
        join_all(["ada", "bob"].map(repeat)).await;
        users.rest(8_000).await;
        rounds += 1;
    }
    users.until_faults_are_over().await;
    let nights = users.until_runs("the end", "night", have_ended).await;
    let mornings = users.until_runs("each day", "morning", is_filled).await;
    for (position, day) in times.iter().enumerate() {
        let (found, expected) = (
            (of(&nights, *day), of(&mornings, *day)),
            (if position == 0 { 1 + 2 * rounds } else { 1 }, 1),
        );
        ensure!(
            found == expected,
            "{} has {found:?} runs and followers, not {expected:?}",
            text(position)
        );
    }
    Ok(format!("{} repeats of a day", 2 * rounds))
}

/// Returns whether a node has replicas, and all of them have the cluster version for days.
fn is_upgraded(users: &Users) -> bool {
    let nodes = users.shared.client.directory.lock();
    nodes.running.values().any(|node| {
        let versions = node
            .consensus
            .shards()
            .iter()
            .filter_map(|it| stored_version(it).now_or_never()?.ok()?);
        versions.min() >= Some(ClusterVersion::DAYS)
    })
}
