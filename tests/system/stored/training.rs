//! Checks that recorded trainings and searches continue. Each was interrupted after two of its three epochs.

use meson_tests::find_step;
use serde_json::{Value, json};

use super::site::Site;

/// Fails unless a later attempt has trained only the last epoch. The output lists the attempt of each epoch.
fn assert_resumed(outputs: &Value) {
    let attempts: Vec<u32> = serde_json::from_value(outputs["epochs"].clone()).unwrap();
    assert!(
        matches!(attempts[..], [1, 1, last] if last > 1),
        "{attempts:?}"
    );
}

/// Waits for the success of a run with the step `train`, and returns its status.
pub(super) fn resumes_from_checkpoint(site: &Site, run: &str) -> Value {
    let ended = site.succeeds(run);
    assert_resumed(&find_step(&ended, "train").unwrap()["outputs"]);
    let metrics = site.json(&["metrics", run]);
    assert_eq!(
        metrics["curves"][0]["values"],
        json!([6.0, 3.0, 2.0]),
        "{metrics:#}"
    );
    ended
}

pub(super) fn graph_continues(site: &Site) {
    let run = site.run("training");
    let ended = resumes_from_checkpoint(site, run);
    assert_eq!(find_step(&ended, "read").unwrap()["attempts"], 1);
    assert_eq!(site.mesonctl(&["logs", run, "score"]), "17 rows\n");
    assert_eq!(find_step(&ended, "tidy").unwrap()["state"], "succeeded");
}

pub(super) fn search_continues(site: &Site) {
    let ended = site.succeeds(site.run("searching"));
    let best = &find_step(&ended, "best").unwrap()["outputs"];
    assert_eq!(best["params"], json!({"scale": 1}), "{ended:#}");
    assert_resumed(best);
    // The last trial stops after one epoch, because of the recorded scores.
    assert_eq!(best["scores"], json!([4.0, 48.0, 54.0, 2.0, 42.0]));
    // The same search without an interruption has the same curves.
    let curves = |label| site.json(&["metrics", site.run(label)])["curves"].take();
    assert_eq!(curves("searching"), curves("searched"));
}
