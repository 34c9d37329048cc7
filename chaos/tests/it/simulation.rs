//! Simulated clusters with fresh seeds, and with those that have found defects.

use std::process::Command;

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
    for subject in ["tasks", "consensus", "cluster", "automation"] {
        let one = ["--subject", subject, "--seed", "7", "--reports", "1"];
        assert_eq!(simulate(&one), simulate(&one), "{subject}");
    }
}

#[test]
fn seed_repeats_the_trace() {
    let trace = || {
        let text = simulate(&["--seed", "8", "--trace"]);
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
        simulate(&["--subject", value("subject: "), "--seed", value("seed: ")]);
    }
}

#[test]
fn attempts_run_once_with_fresh_seeds() {
    simulate(&["--subject", "tasks", "--seeds", "200"]);
}

#[test]
fn consensus_keeps_commands_with_fresh_seeds() {
    simulate(&["--subject", "consensus", "--seeds", "6"]);
}

#[test]
fn clusters_keep_their_promises_with_fresh_seeds() {
    simulate(&["--subject", "cluster", "--seeds", "4"]);
}

/// These seeds have drains, a rolling restart, bad disks and a restore.
#[test]
fn nodes_without_a_replica_keep_their_promises() {
    simulate(&["--subject", "regions", "--first", "1", "--seeds", "3"]);
}

#[test]
fn changes_of_the_shape_keep_all_promises() {
    simulate(&["--subject", "shapes", "--first", "2", "--seeds", "1"]);
}

/// These seeds have long queues, upgrades and clocks that jump.
#[test]
fn automation_keeps_its_promises() {
    simulate(&["--subject", "automation", "--first", "1", "--seeds", "8"]);
}

#[test]
fn trainings_keep_their_checkpoints_and_scores() {
    simulate(&["--subject", "training", "--first", "1", "--seeds", "3"]);
}

#[test]
fn games_pass_during_faults() {
    simulate(&["--subject", "combinations", "--first", "1", "--seeds", "4"]);
}
