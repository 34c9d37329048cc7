//! Submits runs continuously.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use meson_protocol::api::{Page, RunSummary};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{MissedTickBehavior, interval, sleep},
};

use super::{BadInput, Submitter};
use crate::{locks::locked, settings::LoadSettings};

/// One of this many requests is invalid.
const BAD_EVERY: u64 = 7;

/// Interval between two checks which runs are still active.
const CHECK_INTERVAL: Duration = Duration::from_millis(300);

/// A running load.
pub(crate) struct Load {
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

/// Runs that may still be active, and whether they were acknowledged.
type Open = Arc<Mutex<BTreeMap<String, bool>>>;

impl Load {
    pub(crate) fn start(submitter: &Submitter, plan: LoadSettings, seed: u64) -> Self {
        let (stop, stopped) = watch::channel(false);
        let open = Open::default();
        let mut tasks = JoinSet::new();
        let most_open = plan.most_open;
        let all = submit_all(submitter.clone(), plan, seed, open.clone(), stopped);
        tasks.spawn(all);
        tasks.spawn(look(submitter.clone(), open, most_open));
        Self { stop, tasks }
    }

    /// Submits no new runs. Returns when each submitted run was acknowledged or given up.
    pub(crate) async fn stop(mut self) {
        let _ = self.stop.send(true);
        // The submitting task is the first of the two to end.
        let _ = self.tasks.join_next().await;
    }
}

async fn submit_all(
    submitter: Submitter,
    plan: LoadSettings,
    seed: u64,
    open: Open,
    mut stopped: watch::Receiver<bool>,
) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut ticks = interval(Duration::from_secs_f64(1.0 / plan.runs_per_second));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut under_way = JoinSet::new();
    let nodes: Vec<u64> = submitter.directory.nodes.keys().copied().collect();
    let chosen = submitter.workload.chosen().to_vec();
    let mut number = 0_u64;
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = stopped.wait_for(|stopped| *stopped) => break,
        }
        while under_way.try_join_next().is_some() {}
        if locked(&open).len() >= plan.most_open {
            continue;
        }
        number += 1;
        let workflow = &chosen[random.random_range(0..chosen.len())];
        let number_text = format!("{seed:x}x{number}");
        let run = submitter.workload.run_id(workflow, &number_text);
        locked(&open).insert(run.clone(), false);
        let mut order = nodes.clone();
        order.shuffle(&mut random);
        if number.is_multiple_of(BAD_EVERY) {
            let bad = BadInput::choose(&mut random);
            let (submitter, node) = (submitter.clone(), order[0]);
            under_way.spawn(async move { bad.send(&submitter, node).await });
        }
        let (submitter, workflow) = (submitter.clone(), workflow.clone());
        let open = open.clone();
        under_way.spawn(async move {
            let accepted = submitter.submit(&run, &workflow, &order).await;
            if matches!(accepted, Ok(true)) {
                locked(&open).insert(run.clone(), true);
            } else {
                // This run may never end, so it must not count as open.
                locked(&open).remove(&run);
            }
            if let Err(error) = accepted {
                eprintln!("cannot submit {run}: {error:#}");
            }
        });
    }
    while under_way.join_next().await.is_some() {}
}

/// Removes the runs that have ended, or wait for a lost region.
async fn look(submitter: Submitter, open: Open, most: usize) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let before = locked(&open).clone();
        if before.len() <= most / 2 {
            continue;
        }
        let path = "/v1/runs?state=running&partial=true&limit=1000";
        let page: Option<Page<RunSummary>> = submitter.read(path, CHECK_INTERVAL * 12).await;
        if let Some(page) = page {
            let is_listed = |run: &str| page.items.iter().any(|it| it.id.as_str() == run);
            locked(&open).retain(|run, _| before.get(run) != Some(&true) || is_listed(run));
        }
    }
}
