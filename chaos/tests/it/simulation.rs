//! Simulated clusters with fresh seeds, and with those that have found defects.

use std::process::Command;

use meson_tests::amount;

/// Runs the simulation, and returns what it prints.
fn simulate(arguments: &[&str]) -> String {
    let mut simulation = Command::new(env!("CARGO_BIN_EXE_sim"));
    let output = simulation.args(arguments).output().expect("it starts");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.status.success(),
        "{text}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    text
}

#[test]
fn seed_repeats_a_simulation_exactly() {
    let subjects = ["tasks", "consensus", "cluster", "automation"];
    // The next test repeats a cluster.
    for subject in subjects.into_iter().take(amount(2, 4)) {
        let one = ["--subject", subject, "--seed", "7", "--reports", "1"];
        assert_eq!(simulate(&one), simulate(&one), "{subject}");
    }
}

#[test]
fn seed_repeats_the_trace() {
    let trace = || {
        let subjects = amount(&["--subject", "cluster"][..], &[]);
        let text = simulate(&[subjects, &["--seed", "8", "--trace"]].concat());
        // Each simulation has a folder with a random name.
        let words = text
            .split_whitespace()
            .filter(|it| !it.contains("meson-sim-"));
        words.collect::<Vec<_>>().join(" ")
    };
    let first = trace();
    assert!(first.contains("run ended"), "{first}");
    assert_eq!(first, trace());
}

#[test]
fn seeds_of_known_defects_have_no_violation() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/defects");
    for patch in std::fs::read_dir(folder).unwrap() {
        let text = std::fs::read_to_string(patch.unwrap().path()).unwrap();
        let value = |key| {
            text.lines()
                .find_map(|line| line.strip_prefix(key))
                .expect(key)
        };
        if !text.contains("\ntest: ") {
            simulate(&["--subject", value("subject: "), "--seed", value("seed: ")]);
        }
    }
}

/// Any 16 seeds in a row have workers, priorities and full windows.
#[test]
fn attempts_run_once_with_fresh_seeds() {
    simulate(&["--subject", "tasks", "--seeds", amount("16", "200")]);
}

#[test]
fn tasks_keep_their_place_in_a_queue_for_hours() {
    simulate(&["--subject", "tasks", "--seed", "4"]);
}

#[test]
fn broken_agent_in_a_full_pool_fails_no_step() {
    simulate(&["--subject", "tasks", "--first", "20", "--seeds", "2"]);
}

#[test]
fn consensus_keeps_commands_with_fresh_seeds() {
    simulate(&["--subject", "consensus", "--seeds", "6"]);
}

#[test]
fn clusters_keep_their_promises_with_fresh_seeds() {
    let seeds = amount("2", "4");
    simulate(&["--subject", "cluster", "--seeds", seeds]);
}

/// The three seeds have drains, a rolling restart, bad disks and a restore.
#[test]
fn nodes_without_a_replica_keep_their_promises() {
    let seeds = amount("1", "3");
    simulate(&["--subject", "regions", "--first", "1", "--seeds", seeds]);
}

#[test]
fn changes_of_the_shape_keep_all_promises() {
    simulate(&["--subject", "shapes", "--first", "2", "--seeds", "1"]);
}

/// Seed 2 has nine nodes, and seed 25 has 50.
#[test]
fn work_of_a_node_does_not_grow_with_the_regions() {
    simulate(&["--subject", "scale", "--seed", amount("2", "25")]);
}

/// Seed 1 ends with lost commits.
#[test]
fn nodes_with_bad_disks_are_repaired() {
    simulate(&["--subject", "repairs", "--first", "1", "--seeds", "2"]);
}

/// The first four seeds have long queues, upgrades and clocks that jump.
#[test]
fn automation_keeps_its_promises() {
    let seeds = amount("2", "8");
    simulate(&["--subject", "automation", "--first", "1", "--seeds", seeds]);
}

#[test]
fn trainings_keep_their_checkpoints_and_scores() {
    let seeds = amount("1", "3");
    simulate(&["--subject", "training", "--first", "1", "--seeds", seeds]);
}

/// Seed 4 has an upgrade.
#[test]
fn games_pass_during_faults() {
    let (first, seeds) = amount(("3", "2"), ("1", "4"));
    simulate(&[
        "--subject",
        "combinations",
        "--first",
        first,
        "--seeds",
        seeds,
    ]);
}
