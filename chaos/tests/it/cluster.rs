//! The harness for clusters in two rounds: one for processes, one for the network.

use std::path::{Path, PathBuf};

use meson_harness::{
    check::Promise,
    report::{standstill, timeline},
    scenarios::{Outcome, Plan, Scenario, run},
    settings::{Settings, Timing},
};

pub(crate) fn bin() -> PathBuf {
    let program = Path::new(env!("CARGO_BIN_EXE_chaos"));
    program.parent().expect("it is in a folder").to_owned()
}

async fn one_round(scenario: Scenario, seed: u64) -> Outcome {
    rounds(scenario, 1, seed, Settings::default()).await
}

pub(crate) async fn rounds(
    scenario: Scenario,
    rounds: u32,
    seed: u64,
    settings: Settings,
) -> Outcome {
    let _alone = alone();
    let folder = tempfile::tempdir().expect("a folder");
    let plan = Plan {
        scenario,
        rounds,
        seed,
        bin: bin(),
        folder: folder.path().join("cluster"),
        settings: patient(settings),
        loud: false,
    };
    let outcome = run(&plan)
        .await
        .expect("the binaries are built: cargo build --workspace --bins");
    assert_eq!(outcome.history.abort(), None);
    let left = meson_launcher::left::find(folder.path(), "");
    assert!(left.is_empty(), "processes are left: {left:?}");
    let broken: Vec<String> = outcome.violations.iter().map(ToString::to_string).collect();
    assert!(
        broken.is_empty(),
        "{broken:#?}\ndata and logs: {}",
        folder.keep().display()
    );
    outcome
}

/// Returns settings for a slow or busy machine, because these tests are not about speed. With short timers, a
/// coordinator that waits for a processor would lose its shards.
pub(crate) fn patient(settings: Settings) -> Settings {
    Settings {
        timing: Timing {
            heartbeat_ms: 200,
            election_min_ms: 1_500,
            election_max_ms: 3_000,
        },
        fault_ms: 5_000,
        recover_ms: 600_000,
        end_ms: 600_000,
        apart: true,
        servers: Some(&meson_chaos::servers::Installed),
        ..settings
    }
}

/// Allows one cluster at a time over all test processes. Otherwise the tests would measure the load of the
/// machine.
pub(crate) fn alone() -> std::fs::File {
    let path = std::env::temp_dir().join("meson-chaos-tests.lock");
    let file = std::fs::File::create(path).expect("a lock file");
    file.lock().expect("the lock");
    file
}

pub(crate) fn seen(outcome: &Outcome, promise: Promise) -> usize {
    promise.evidence(&outcome.history)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_continues_after_each_kill() {
    let settings = Settings {
        nodes: 1,
        ..Settings::default()
    };
    let outcome = rounds(Scenario::KillAll, 2, 3, settings).await;
    assert_eq!(outcome.rounds, 2);
    assert!(
        seen(&outcome, Promise::OneCompletion) > 10,
        "hardly any load"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_leader_loses_nothing_and_others_continue() {
    let outcome = one_round(Scenario::LeaderKill, 1).await;
    for promise in [
        Promise::Durable,
        Promise::OneCompletion,
        Promise::OneLeader,
        Promise::Order,
        Promise::SameState,
        Promise::Recovery,
        Promise::Limits,
        Promise::Events,
        Promise::Owners,
        Promise::Kept,
    ] {
        assert!(seen(&outcome, promise) > 0, "{promise:?}: no evidence");
    }
    assert_eq!(
        seen(&outcome, Promise::SameState),
        3 * 4,
        "every replica of every shard"
    );
    assert!(
        standstill(&outcome.history).next_event.count() > 0,
        "no run was interrupted, the load is too small"
    );
    assert!(timeline(&outcome, "").contains("SIGKILL for node"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn minority_that_is_cut_off_accepts_nothing() {
    let mut settings = Settings::default();
    settings.load.runs_per_second *= meson_tests::amount(0.25, 1.0);
    let outcome = rounds(Scenario::PartitionHalves, 1, 2, settings).await;
    assert!(
        seen(&outcome, Promise::MajorityOnly) > 0,
        "it was not asked"
    );
    assert!(seen(&outcome, Promise::Durable) > 5, "hardly any load");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clock_jump_does_not_affect_timeouts_and_retries() {
    if !meson_tests::needs::program("faketime") {
        return;
    }
    let outcome = rounds(Scenario::ClockJump, 2, 5, Settings::default()).await;
    assert!(seen(&outcome, Promise::Durable) > 10, "hardly any load");
    assert_eq!(seen(&outcome, Promise::Recovery), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn artifacts_and_logs_survive_a_killed_store() {
    if meson_tests::s3::S3::programs().is_none() {
        return;
    }
    let outcome = rounds(Scenario::Store, 3, 34, Settings::default()).await;
    assert!(Promise::Artifacts.evidence(&outcome.history) >= 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_survive_a_killed_leader_executor_and_agent() {
    let outcome = rounds(Scenario::Workers, 3, 35, Settings::default()).await;
    assert!(
        seen(&outcome, Promise::OneCompletion) > 10,
        "hardly any load"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn artifacts_and_logs_survive_new_coordinators() {
    let outcome = rounds(Scenario::Replace, 3, 36, Settings::default()).await;
    assert!(Promise::Artifacts.evidence(&outcome.history) >= 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trainings_survive_killed_steps_and_a_leader() {
    let outcome = rounds(Scenario::Training, 2, 37, Settings::default()).await;
    assert!(seen(&outcome, Promise::Checkpoints) >= 3, "no task resumed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_survives_a_killed_leader() {
    let outcome = one_round(Scenario::Search, 38).await;
    assert!(seen(&outcome, Promise::Decisions) > 50, "hardly any trials");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_a_stalled_disk_gives_up_its_shards() {
    let mut settings = Settings::default();
    (
        settings.load.runs_per_second,
        settings.load.runs_per_fault,
        settings.load.automation,
    ) = (0.5, 1, false);
    let outcome = rounds(Scenario::DiskStall, 1, 39, settings).await;
    assert!(
        seen(&outcome, Promise::Available) > 100,
        "hardly any checks"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trainings_and_logs_are_right_after_a_restore() {
    let outcome = one_round(Scenario::Restore, 40).await;
    assert_eq!(seen(&outcome, Promise::Recovery), 1);
}
