//! Checks that the present Python package replays recorded journals, and that cached results are reused.

use std::collections::BTreeMap;

use meson_tests::find_step;
use serde_json::Value;

use super::site::Site;

const PLAIN: &str =
    "[(3, 1), 'Model(shape=(3, 1))', [4, 9], 16, 'Model(shape=(17, 1))', 17, TooDeep(9)]";
pub(super) const AWAITING: &str = "[4, 16, 10, TooDeep(9)]";

/// Returns what the function of a step has returned.
pub(super) fn result<'a>(run: &'a Value, step: &str) -> &'a Value {
    &find_step(run, step).unwrap()["outputs"]["result"]
}

/// Returns the number of attempts of each called step, in all its iterations.
fn attempts(run: &Value) -> BTreeMap<&str, u64> {
    let steps = run["steps"].as_array().unwrap().iter();
    steps
        .map(|it| {
            (
                it["name"].as_str().unwrap(),
                it["attempts"].as_u64().unwrap(),
            )
        })
        .filter(|(name, _)| *name != "workflow")
        .collect()
}

pub(super) fn journals_are_replayed(site: &Site) {
    for (label, returned, new_attempts) in [
        ("plain waiting", PLAIN, &["publish", "release"][..]),
        ("awaiting waiting", AWAITING, &["publish"]),
        // A retry repeats the failed calls, and gets a new lease.
        (
            "plain failed",
            PLAIN,
            &["refuse", "acquire", "publish", "release"],
        ),
        ("awaiting failed", AWAITING, &["refuse", "publish"]),
    ] {
        let run = site.run(label);
        let before = site.json(&["status", run]);
        if label.ends_with("failed") {
            site.mesonctl(&["retry", run]);
        } else {
            site.approve(run);
        }
        let ended = site.succeeds(run);
        assert_eq!(result(&ended, "workflow"), returned, "{ended:#}");
        let mut expected = attempts(&before);
        for step in new_attempts {
            *expected.entry(step).or_default() += 1;
        }
        assert_eq!(attempts(&ended), expected, "{label}");
    }
}

pub(super) fn cached_results_are_reused(site: &Site) {
    for (workflow, last) in [("cached", "read"), ("cached_calls", "workflow")] {
        let ended = site.succeeds(site.mesonctl(&["run", workflow]).trim());
        match site.has_unseen_functions() {
            true => site.assert_doubted(&ended, "prepare"),
            false => site.assert_reused(&ended, "prepare", workflow),
        }
        assert_eq!(result(&ended, last), "Model(shape=(17, 1))", "{ended:#}");
    }
}

/// The timer of this run has expired since the recording. Its timeout of a century has not.
pub(super) fn timer_ends_and_race_keeps_its_order(site: &Site) {
    let ended = site.succeeds(site.run("sleeping"));
    assert_eq!(result(&ended, "workflow"), "fast slow timeout", "{ended:#}");
    let attempts = attempts(&ended);
    assert_eq!(
        ["quote", "change", "publish"].map(|step| attempts[step]),
        [2, 1, 1]
    );
    assert_eq!(ended["warnings"].as_array().unwrap().len(), 1, "{ended:#}");
}

pub(super) fn declared_types_convert_parameters(site: &Site) {
    let params = "days=2026-12-01 at=2026-12-01T06:30Z pair=1,2 rates={\"a\":0.5} is_fast=false mode=b size=SMALL \
                  file=a.csv rest=[1]";
    let mut command = vec!["run", "typed"];
    command.extend(params.split(' ').flat_map(|it| ["--param", it]));
    let ended = site.succeeds(site.mesonctl(&command).trim());
    let converted = "01 06 (1, '2') {'a': 0.5} False b SMALL .csv [1]";
    assert_eq!(result(&ended, "workflow"), converted, "{ended:#}");
}
