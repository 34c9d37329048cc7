//! Commands that change many runs, or a part of a sweep.

use meson_tests::{DEADLINE, Dev, find_step, text};

use crate::support::assert_prints;

#[test]
fn matching_runs_are_changed_after_confirmation() {
    let dev = Dev::start(&[]);
    let long = dev.file(
        "long",
        "long = command(run = \"sleep 300\")\nworkflow(name = \"long\", flow = long)\n",
    );
    let runs: Vec<String> = (0..3).map(|_| dev.submit(&long, &[])).collect();
    let of_long = ["--where", "workflow == 'long'"];
    let refused = dev.mesonctl(&[&["cancel"][..], &of_long].concat());
    assert_eq!(refused.status.code(), Some(2), "{}", text(&refused));
    assert!(text(&refused).contains("this will cancel 3 runs: "));
    let listed = dev.json(&[
        "runs",
        "--where",
        "workflow == 'long' && state == 'running'",
    ]);
    assert_eq!(listed["items"].as_array().unwrap().len(), 3, "{listed:#}");

    let changed = dev.json(&[&["cancel", "--yes"][..], &of_long].concat());
    assert_eq!(changed["succeeded"].as_array().unwrap().len(), 3);
    for run in &runs {
        assert_eq!(dev.ended(run, DEADLINE)["state"], "cancelled");
    }
    let again = dev.mesonctl(&[&["cancel", "--yes"][..], &of_long].concat());
    assert!(again.status.success() && text(&again).contains("no runs to cancel"));
    let wrong = dev.mesonctl(&["retry", "--yes", "--where", "flow == 'long'"]);
    assert_eq!(wrong.status.code(), Some(2));
    assert_prints(&wrong, "unknown variable `flow`");
}

#[test]
fn part_of_a_sweep_is_repeated() {
    let dev = Dev::start(&[]);
    let flag = dev.data().join("flag");
    let script = format!(
        "train = command(run = \"echo \\\"loss is $MESON_ITEM_LR\\\" >&2; test $MESON_ITEM_LR = 1 -o -e {}\", retries = 0)\n\
         workflow(name = \"sweep\", flow = for_each(over = {{\"lr\": [1, 2, 3, 4]}}, do = train, max_failures = \"100%\"))\n",
        flag.display()
    );
    let file = dev.file("sweep", &script);
    let id = dev.submit(&file, &[]);
    dev.succeeds(&id);
    let status = dev.mesonctl(&["status", &id]);
    assert_prints(&status, "3 × loss is <n> (like iteration 1: lr=2)");
    std::fs::write(&flag, "").unwrap();
    let retried = dev.mesonctl(&["retry", &id, "--where", "lr > 2"]);
    assert_prints(&retried, "retries 2 iterations");
    let run = dev.ended(&id, DEADLINE);
    let iterations = &find_step(&run, "train").unwrap()["iterations"];
    assert_eq!(
        (&iterations["succeeded"], &iterations["failed"]),
        (&3.into(), &1.into())
    );
}
