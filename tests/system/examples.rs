//! All examples run without changes.

use std::collections::BTreeSet;
use std::ffi::OsString;

use meson_tests::kubernetes::Spark;
use meson_tests::{DEADLINE, Dev, find_step, root};

use crate::support::works;

#[test]
fn sweep_finds_the_best_point_of_its_grid() {
    let dev = Dev::start(&[]);
    let id = dev.submit(&root().join("examples/sweep/sweep.star"), &[]);
    let run = dev.succeeds(&id);
    let best = &find_step(&run, "best").unwrap()["outputs"];
    assert!(best["rmse"].as_f64().unwrap() < 0.2, "{best:#}");
    assert_eq!(find_step(&run, "fit").unwrap()["iterations"]["total"], 20);
}

#[test]
fn gang_of_four_tasks_trains_one_model() {
    let dev = Dev::start(&[]);
    let id = dev.submit(&root().join("examples/gang/gang.star"), &[]);
    let run = dev.succeeds(&id);
    let trained = &find_step(&run, "train").unwrap()["outputs"];
    assert!(trained["loss"].as_f64().unwrap() < 0.02, "{trained:#}");
}

#[test]
fn workflow_with_regions_runs_on_one_machine() {
    let dev = Dev::start(&[]);
    let id = dev.submit(&root().join("examples/regions/regions.star"), &[]);
    let run = dev.succeeds(&id);
    let forecast = &find_step(&run, "forecast").unwrap()["outputs"];
    assert!(forecast["next"].as_f64().unwrap() > 400.0, "{forecast:#}");
}

#[test]
fn recommendations_reuse_the_model_and_agree_in_both_forms() {
    let Some(Spark { ratings, .. }) = Spark::find() else {
        return;
    };
    if !works("docker", "docker", &["info"]) {
        return;
    }
    let dev = Dev::start(&[]);
    let before = left_by_spark();
    let file = root().join("examples/recommendations/recommendations.star");
    let ratings = format!("ratings={}", ratings.display());
    let id = dev.submit(&file, &[&ratings]);
    let run = dev.succeeds(&id);
    let score = &find_step(&run, "check_all").unwrap()["outputs"]["score"];
    assert!(
        score["rmse"].as_f64().unwrap() < score["baseline"].as_f64().unwrap(),
        "better than guessing: {score:#}"
    );
    assert_eq!(
        find_step(&run, "train_one").unwrap()["iterations"]["succeeded"],
        3,
        "{run:#}"
    );
    let left = &left_by_spark() - &before;
    assert!(left.is_empty(), "left on the agent: {left:?}");

    let again = dev.submit(&file, &[&ratings]);
    let run = dev.ended(&again, DEADLINE);
    for step in ["train_all", "publish"] {
        assert_eq!(
            find_step(&run, step).unwrap()["state"],
            "memoized",
            "{step}: {run:#}"
        );
    }

    // The form in Python repeats all the work of Spark.
    if let Some(form) = meson_tests::amount(None, Some("py")) {
        let in_python = dev.submit(&file.with_extension(form), &[&ratings]);
        let in_python = dev.succeeds(&in_python);
        for output in ["winner", "scores"] {
            let of = |run| find_step(run, "select").unwrap()["outputs"][output].clone();
            assert!(!of(&run).is_null());
            assert_eq!(of(&in_python), of(&run));
        }
    }
}

/// Returns the folders that Spark sessions left outside their sandboxes.
fn left_by_spark() -> BTreeSet<OsString> {
    let temporary = std::fs::read_dir(std::env::temp_dir()).expect("a temporary folder");
    let names = temporary.filter_map(|entry| Some(entry.ok()?.file_name()));
    names
        .filter(|name| {
            let name = name.to_string_lossy();
            name.ends_with("_resources") || name.starts_with("spark-")
        })
        .collect()
}
