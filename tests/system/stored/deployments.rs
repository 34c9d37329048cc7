//! Registered workflows of earlier releases still run: each kind of step, and code with names that were deleted since.

use std::fs;

use meson_core::version::ClusterVersion;
use meson_tests::{DEADLINE, find_step, needs, wait_for};
use serde_json::{Value, json};

use super::checks::opens;
use super::dynamic::result;
use super::site::{Site, releases_since};
use crate::support::{assert_error, works};

/// The first release that has recorded these workflows, and the last one with the deleted names.
const FIRST: &str = "0.6.0";

fn open(release: &str) -> Site {
    let mut site = Site::unpack_deployments(release);
    site.start(1);
    opens(&mut site, ClusterVersion::NEWEST);
    site
}

fn start(site: &Site, workflow: &str) -> String {
    site.mesonctl(&["run", workflow]).trim().to_owned()
}

fn outputs<'a>(run: &'a Value, step: &str) -> &'a Value {
    &find_step(run, step).unwrap()["outputs"]
}

#[test]
fn each_kind_of_step_still_runs() {
    for release in releases_since(FIRST) {
        let site = open(&release);
        let [language, functions] = ["language", "functions"].map(|it| start(&site, it));
        site.mesonctl(&["signal", "ready", "rows=3"]);
        for run in [&language, &functions] {
            wait_for(&format!("{run} waits for an approval"), DEADLINE, || {
                site.mesonctl(&["approvals"]).contains(run).then_some(())
            });
            site.mesonctl(&["approve", run, "review"]);
        }
        scripts_stay_in_place(&site);

        site.succeeds(&language);
        let summary = site.mesonctl(&["logs", &language, "summary"]);
        assert_eq!(summary, "4 true 7 [1,4,9] 1 weights\n");
        let expected = json!({
            "command": 7, "python": 4, "script": "kept", "external": true, "inner": 6, "batches": [1, 16, 81],
            "alias": 1, "branch": 107,
        });
        assert_eq!(*result(&site.succeeds(&functions), "result"), expected);
    }
}

/// A script in place names its folder by path and inode, which no archive restores. It must not run in a copy instead.
fn scripts_stay_in_place(site: &Site) {
    for workflow in ["chain_in_place", "command_in_place"] {
        site.mesonctl(&["fetch", site.run(workflow), "--to", workflow]);
        let kept = fs::read_to_string(site.path(workflow).join("out/model.txt")).unwrap();
        assert!(kept.starts_with("1,2\n"), "{kept}");
        assert_error(&site.ended(&start(site, workflow)), "cannot run in ");
    }
}

/// This is a long test. The recorded workflows with Docker and Scala are only read.
#[test]
fn steps_of_spark_hive_and_r_still_run() {
    let has_spark = works("spark", "python3", &["-c", "import pyspark"]);
    if !(has_spark && needs::program("java") && needs::program("Rscript")) {
        return;
    }
    for release in releases_since(FIRST) {
        let site = open(&release);
        let [counting, programs, python] =
            ["counting", "programs", "python_programs"].map(|it| site.succeeds(&start(&site, it)));
        for run in [&counting, &python] {
            assert_eq!(outputs(run, "count")["rows"], 17);
        }
        assert_eq!(outputs(&programs, "r_call")["number"], 8);
        assert_eq!(outputs(&python, "r_script")["letters"], 4);
        for run in [programs, python] {
            // The header `total`, and the row `17`.
            assert_eq!(
                outputs(&run, "query")["rows"]["$artifact"]["bytes"],
                9,
                "{run:#}"
            );
        }
    }
}

/// Each workflow has a recorded run that waits, and gets a new one.
#[test]
fn workflows_with_deleted_names_still_run() {
    let mut site = open(FIRST);
    // The gang has `apart`.
    site.start_agent("agent-2");
    let workflows = [
        "old_arguments",
        "old_ending",
        "old_modules",
        "old_pickles",
        "old_dynamic",
    ];
    let runs = workflows.map(|it| [site.run(it).to_owned(), start(&site, it)]);
    let [arguments, ending, modules, pickles, dynamic] = &runs;
    for [paused, _] in [arguments, ending, modules, pickles] {
        site.mesonctl(&["resume", paused]);
    }
    for run in dynamic {
        site.approve(run);
    }

    // Starlark with `sla`, `flavour`, `apart`, `one_zone` and `tolerate`.
    for run in arguments {
        let ended = site.succeeds(run);
        assert_eq!(find_step(&ended, "first").unwrap()["kind"], "loader");
    }
    // Starlark in a file with the ending `.py`.
    for run in ending {
        site.succeeds(run);
        assert_eq!(site.mesonctl(&["logs", run, "last"]), "starlark\n");
    }
    for (runs, step, expected) in [
        // A forked, a warm and a cold function and a script import `meson.sampling` or `meson.encoding`.
        (modules, "result", json!([true, true, 5])),
        (dynamic, "workflow", json!([4, true])),
        // The result of a step and a file in the bundle are pickles that name `meson.sampling`.
        (pickles, "result", json!([3, 4])),
    ] {
        for run in runs {
            let ended = site.succeeds(run);
            assert_eq!(*result(&ended, step), expected, "{ended:#}");
        }
    }
}

/// The requirements of both workflows have the line `-e ./lib`.
#[test]
fn editable_packages_are_still_installed() {
    if !works("uv", "uv", &["--version"]) {
        return;
    }
    let site = open(FIRST);
    // With the Python of the recording, the first run reuses the recorded packages.
    for options in [&[][..], &["--force"]] {
        let run = site.mesonctl(&[&["run", "editable"], options].concat());
        assert_eq!(result(&site.succeeds(run.trim()), "greet"), "installed");
    }
    let run = site.mesonctl(&["run", "editable_language", "--force"]);
    site.succeeds(run.trim());
    assert_eq!(site.mesonctl(&["logs", run.trim(), "greet"]), "installed\n");
}
