//! Checks that recorded data is complete and can be used. `crates/engine/tests/record` has its workflows.

use std::fs;

use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use meson_tests::{DEADLINE, find_step, root, wait_for};
use serde_json::Value;

use super::site::Site;
use super::{artifacts, chains, continued, dynamic, scripts, training};

/// Fields whose values are not stored: sentences for people, and the node that answers.
const NOT_STORED: [&str; 3] = ["text", "why", "coordinator"];

/// Waits until the nodes have risen to `version` by themselves, and checks what they return about the recorded data.
pub(super) fn opens(site: &mut Site, version: ClusterVersion) {
    site.wait_until_ready();
    site.reaches(version);
    answers_are_the_same(site);
    if site.recorded["runs"]["registered"].is_string() {
        schedule_continues(site);
    }
}

/// Finishes the work in progress, and uses each kind of recorded data.
pub(super) fn everything_is_there(site: &Site) {
    runs_continue(site);
    if site.recorded["runs"]["registered"].is_string() {
        automation_continues(site);
    }
    if site.recorded["runs"]["training"].is_string() {
        training::graph_continues(site);
        training::search_continues(site);
        artifacts::pieces_are_complete(site);
        artifacts::alias_resolves_and_moves(site);
        artifacts::owner_stays_private(site);
    }
    if site.recorded["runs"]["continued"].is_string() {
        continued::waiting_runs_take_over(site);
        continued::commands_continue(site);
        dynamic::journals_are_replayed(site);
        dynamic::cached_results_are_reused(site);
    }
    if site.recorded["runs"]["sleeping"].is_string() {
        chains::chain_continues(site);
        dynamic::timer_ends_and_race_keeps_its_order(site);
        dynamic::declared_types_convert_parameters(site);
    }
    if site.recorded["runs"]["refused"].is_string() {
        refused_start_is_retried(site);
        store_keeps_its_identity(site);
        scripts::hashed_names_are_compared(site);
        scripts::command_resumes_with_its_files(site);
    }
}

pub(super) fn answers_are_the_same(site: &Site) {
    for answer in site.recorded["answers"].as_array().unwrap() {
        let command = answer["command"].as_array().unwrap().iter();
        let command: Vec<&str> = command.map(|word| word.as_str().unwrap()).collect();
        if let Some(text) = answer["text"].as_str() {
            assert_eq!(site.mesonctl(&command), text, "{command:?}");
            continue;
        }
        let mut found = site.json(&command);
        // Before release 0.2, lists had the time of the submission in `started_at`.
        if command[0] == "runs" && answer["json"]["items"][0]["created_at"].is_null() {
            for run in found["items"].as_array_mut().unwrap() {
                run["started_at"] = run["created_at"].clone();
            }
        }
        assert_contains(&found, &answer["json"], &command.join(" "));
    }
}

/// Fails unless `found` has every value of `recorded`. It may have more fields.
fn assert_contains(found: &Value, recorded: &Value, place: &str) {
    match (found, recorded) {
        (Value::Object(found), Value::Object(recorded)) => {
            for (name, value) in recorded {
                let place = format!("{place} .{name}");
                let found = found.get(name).unwrap_or_else(|| panic!("no {place}"));
                if !NOT_STORED.contains(&name.as_str()) {
                    assert_contains(found, value, &place);
                }
            }
        }
        (Value::Array(found), Value::Array(recorded)) => {
            assert_eq!(found.len(), recorded.len(), "{place}: {found:#?}");
            for (index, (found, value)) in found.iter().zip(recorded).enumerate() {
                assert_contains(found, value, &format!("{place} [{index}]"));
            }
        }
        // The recorder writes 0.00007 as 7e-05, and `Value` compares the texts of numbers.
        _ if found.is_f64() && recorded.is_f64() => {
            assert_eq!(found.as_f64(), recorded.as_f64(), "{place}");
        }
        _ => assert_eq!(found, recorded, "{place}"),
    }
}

fn runs_continue(site: &Site) {
    site.succeeds(site.run("waiting"));
    let active = site.succeeds(site.run("active"));
    // Only the iteration that was running has started again.
    let attempts = |step| &find_step(&active, step).unwrap()["attempts"];
    assert_eq!([attempts("first"), attempts("hold")], [1, 4]);
    let log = site.mesonctl(&["logs", site.run("active"), "last"]);
    assert_eq!(log, "kept\n[1,2,3]\n");

    // The retry needs the stored bundle.
    site.mesonctl(&["retry", site.run("failed")]);
    site.succeeds(site.run("failed"));

    let file = root().join("crates/engine/tests/record/workflows/everything.star");
    let run = site.mesonctl(&["run", file.to_str().unwrap()]);
    let run = run.split_whitespace().next().unwrap();
    let again = site.succeeds(run);
    assert_eq!(find_step(&again, "split").unwrap()["state"], "memoized");
    assert_eq!(site.mesonctl(&["logs", run, "read"]), "weights\n1,2\n");
}

fn schedule_continues(site: &Site) {
    wait_for("a scheduled run", DEADLINE, || {
        let runs = site.json(&["runs", "--workflow", "tick", "--limit", "1"]);
        let created = runs["items"][0]["created_at"]
            .as_str()?
            .parse::<Timestamp>();
        (created.unwrap() >= site.unpacked_at).then_some(())
    });
}

fn refused_start_is_retried(site: &Site) {
    let run = site.run("refused");
    site.set_secret("lost", "new key");
    site.mesonctl(&["retry", run]);
    site.succeeds(run);
    assert_eq!(site.mesonctl(&["logs", run, "count"]), "5 7\n");
}

/// The store is at another URL than in the recording.
fn store_keeps_its_identity(site: &Site) {
    let file = fs::read(site.path("store/store.json")).unwrap();
    assert_eq!(Some(file), site.store_identity);
}

fn automation_continues(site: &Site) {
    let token = |name: &str| site.token(name);
    let status = |token, run| site.mesonctl_as(token, &["status", site.run(run)]).status;
    assert!(status(token("author"), "registered").success());
    assert!(!status(token("revoked"), "registered").success());
    assert!(!status(token("author"), "deleted").success());

    assert_eq!(
        site.json(&["run", "report", "--key", "once", "--tag", "team=ads"])["id"],
        site.run("registered")
    );
    let shown = site.json(&["workflow", "show", "report"]).to_string();
    assert!(shown.contains("the database moves"), "{shown}");
    let run = site.json(&["run", "report@1"]);
    let run = run["id"].as_str().unwrap();
    let report = site.succeeds(run);
    match site.has_unseen_scripts() {
        true => site.assert_doubted(&report, "prepare"),
        false => assert_eq!(find_step(&report, "prepare").unwrap()["state"], "memoized"),
    }
    assert_eq!(site.mesonctl(&["logs", run, "write"]), "16 characters\n");
    site.mesonctl(&["signal", "go"]);
    // Five are recorded. The new run, its artifact and the signal start one each.
    let triggered = wait_for("three more triggered runs", DEADLINE, || {
        let runs = site.json(&["runs", "--workflow", "summary"]);
        Some(runs["items"].as_array().unwrap().len()).filter(|count| *count >= 8)
    });
    assert_eq!(triggered, 8);

    site.mesonctl(&["resume", site.run("paused")]);
    site.succeeds(site.run("paused"));
    site.mesonctl(&["limit", "set", "warehouse", "1"]);
    site.succeeds(site.run("limited"));
    assert_eq!(
        site.json(&["status", site.run("queued")])["state"],
        "queued"
    );
    for run in ["gated", "queued"].map(|label| site.run(label)) {
        wait_for(&format!("{run} waits for an approval"), DEADLINE, || {
            site.mesonctl(&["approvals"]).contains(run).then_some(())
        });
        site.mesonctl(&["signal", "ready", "rows=17"]);
        site.mesonctl(&["approve", run, "review"]);
        let ended = site.succeeds(run);
        assert_eq!(find_step(&ended, "data").unwrap()["outputs"]["rows"], 17);
    }
}
