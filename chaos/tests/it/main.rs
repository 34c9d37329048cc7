//! Both harnesses, with few rounds. This file has the crashes of one node.
//!
//! * `cluster`: clusters under faults.
//! * `upkeep`: work of operators on a running cluster.
//! * `regions`: clusters in several regions.
//! * `adoption`: what a new leader takes over.
//! * `lost_data`: nodes that have lost data.
//! * `kubernetes`: the recommendation pipeline on Kubernetes.
//! * `backup`: a new cluster from a backup.
//! * `combinations`, `known_games`: the referee for combinations.
//! * `simulation`: simulated clusters.

mod adoption;
mod backup;
mod cluster;
mod combinations;
mod known_games;
mod kubernetes;
mod lost_data;
mod regions;
mod simulation;
mod upkeep;

use meson_chaos::crash::{Plan, PowerLoss, run};

fn plan(rounds: u32, seed: u64, power_loss: Option<PowerLoss>) -> Plan {
    Plan {
        program: env!("CARGO_BIN_EXE_crash").into(),
        rounds,
        seed,
        shards: 3,
        writers: 4,
        power_loss,
        verbose: false,
    }
}

#[tokio::test]
async fn kills_lose_no_acknowledged_command() {
    let rounds = 200;
    let report = run(&plan(rounds, 1, None)).await.unwrap();
    assert_eq!(report.rounds, rounds);
    assert!(
        report.acknowledged > 25 * u64::from(rounds),
        "the load is too small: {report:?}"
    );
    assert!(
        report.killed_while_opening > rounds / 20,
        "too few kills hit a start: {report:?}"
    );
}

#[tokio::test]
async fn journal_cut_after_its_last_sync_loses_nothing() {
    let report = run(&plan(40, 2, Some(PowerLoss::Cut))).await.unwrap();
    assert!(
        report.struck > 10 && report.bytes_lost > 0,
        "too little damage: {report:?}"
    );
}

#[tokio::test]
async fn journal_torn_after_its_last_sync_loses_nothing() {
    let report = run(&plan(40, 3, Some(PowerLoss::Torn))).await.unwrap();
    assert!(
        report.struck > 10 && report.bytes_lost > 0,
        "too little damage: {report:?}"
    );
}
