//! Explanations of a waiting step: which tasks hold the resources, until when, and what would fit.

use meson_tests::{DEADLINE, Dev, text, wait_for};

#[test]
fn explain_lists_tasks_holding_resources_and_their_end() {
    let dev = Dev::start(&["--agents", "1", "--resources", "cpus:2;mem:2048;disk:1000"]);
    let hog = dev.file(
        "hog",
        "hog = command(run = \"sleep 300\", resources = {\"cpus\": 1.5, \"mem\": \"64m\"}, timeout = \"10m\")\nworkflow(name = \"hog\", owner = \"bob\", flow = start >> hog >> end)\n",
    );
    let holds = dev.submit(&hog, &[]);
    dev.step_is(&holds, "hog", "running", DEADLINE);
    let sweep = dev.file(
        "sweep",
        "one = command(run = \"true\", resources = {\"cpus\": 1, \"mem\": \"64m\"}, spread = \"agents\")\nafter = command(run = \"true\")\nworkflow(name = \"sweep\", owner = \"ada\", flow = start >> for_each(over = {\"n\": [1, 2, 3]}, do = one) >> after >> end)\n",
    );
    let waits = dev.submit(&sweep, &[]);
    let explained = wait_for("explain names the holder", DEADLINE, || {
        let explained = dev.try_json(&["explain", &waits, "one"]).ok()?;
        (explained["waiting"]["next"]["holders"][0]["run"] == holds.as_str()).then_some(explained)
    });
    assert_eq!(explained["reasons"][0]["code"], "cpus", "{explained:#}");
    let holder = &explained["waiting"]["next"]["holders"][0];
    assert_eq!(
        (&holder["owner"], &holder["step"]),
        (&"bob".into(), &"hog".into())
    );
    assert_eq!(holder["guessed_from"], "timeout");
    assert!(
        explained["waiting"]["next"]["about"].is_string(),
        "{explained:#}"
    );
    assert_eq!(explained["iterations"]["begun"], 3, "{explained:#}");
    assert_eq!(explained["waiting"]["owner"]["name"], "ada");

    let all = dev.mesonctl(&["explain", &waits]);
    assert!(all.status.success(), "{}", text(&all));
    let output = String::from_utf8_lossy(&all.stdout).into_owned();
    for part in [
        format!("run {holds} step hog of owner bob uses 1.5 cpus"),
        "waiting for one (requested)".to_owned(),
        "iterations: 3 started, 3 waiting, 0 running, 0 finished".to_owned(),
    ] {
        assert!(output.contains(&part), "{part:?} is missing in\n{output}");
    }

    assert!(dev.mesonctl(&["cancel", &holds]).status.success());
    dev.succeeds(&waits);
    let done = dev.mesonctl(&["explain", &waits]);
    assert!(String::from_utf8_lossy(&done.stdout).contains("nothing waits"));
}
