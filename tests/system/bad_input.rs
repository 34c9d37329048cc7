//! Wrong input gets a clear error and exit code 2, and does not disturb other runs.

use meson_tests::{DEADLINE, Dev, run_id, text, wait_for};

use crate::support::{assert_prints, cancel_run, reasons, submit_small};

#[test]
fn workflow_errors_show_file_and_line() {
    let dev = Dev::start(&["--agents", "1"]);
    for (name, source, words) in [
        (
            "syntax",
            "a = command(run = \"x\"\n",
            &["syntax.star:2:1", "expected"][..],
        ),
        (
            "unknown_step",
            "a = noop()\nworkflow(name = \"w\", flow = start >> b >> end)\n",
            &["unknown_step.star:2", "b"],
        ),
        (
            "unknown_output",
            "a = command(run = \"x\", outputs = [\"regions\"])\nb = command(run = \"y\", args = [])\nworkflow(name = \"w\", flow = start >> a >> b >> end)\n",
            &["args"],
        ),
        (
            "unknown_reference",
            "a = command(run = \"x\", outputs = [\"regions\"])\nb = command(run = \"echo ${{ a.region }}\")\nworkflow(name = \"w\", flow = start >> a >> b >> end)\n",
            &["unknown_reference.star:2", "regions"],
        ),
        (
            "cycle",
            "a = noop()\nb = noop()\nworkflow(name = \"w\", flow = start >> a >> b >> a >> end)\n",
            &["a"],
        ),
        (
            "cycle_of_data",
            "a = command(run = \"x ${{ b.x }}\", outputs = [\"x\"])\nb = command(run = \"y ${{ a.x }}\", outputs = [\"x\"])\nworkflow(name = \"w\", flow = [a, b])\n",
            &["cycle_of_data.star:2", "`b`, `a`, `b`"],
        ),
        (
            "duplicate",
            "a = noop(name = \"same\")\nb = noop(name = \"same\")\nworkflow(name = \"w\", flow = start >> a >> b >> end)\n",
            &["same"],
        ),
        (
            "wrong_type",
            "a = command(run = \"x\", retries = \"many\")\nworkflow(name = \"w\", flow = start >> a >> end)\n",
            &["retries"],
        ),
        (
            "missing_script",
            "a = python(script = \"nowhere.py\")\nworkflow(name = \"w\", flow = start >> a >> end)\n",
            &["nowhere.py"],
        ),
        (
            "endless",
            "def f():\n    for i in range(1000000000):\n        for j in range(1000000000):\n            pass\nf()\n",
            &["endless"],
        ),
    ] {
        let file = dev.file(name, source);
        for command in ["check", "run"] {
            let output = dev.mesonctl(&[command, &file.display().to_string()]);
            assert_eq!(
                output.status.code(),
                Some(2),
                "{command} {name}: {}",
                text(&output)
            );
            for word in words {
                assert!(
                    text(&output).contains(word),
                    "{word:?} is missing in the output of {command} {name}: {}",
                    text(&output)
                );
            }
        }
    }
    assert_eq!(
        dev.json(&["runs"])["items"],
        serde_json::json!([]),
        "nothing was started"
    );
}

#[test]
fn too_large_workflow_file_is_refused() {
    let dev = Dev::start(&["--agents", "1"]);
    let file = dev.file("huge", "");
    std::fs::File::options()
        .write(true)
        .open(&file)
        .unwrap()
        .set_len(100 << 20)
        .unwrap();
    let output = dev.mesonctl(&["check", &file.display().to_string()]);
    assert_eq!(output.status.code(), Some(2));
    assert_prints(&output, "at most");
}

#[test]
fn too_large_output_fails_the_step_and_is_named() {
    let dev = Dev::start(&["--agents", "1"]);
    let file = dev.file(
        "big",
        "big = command(run = \"printf 'text=\\\"' >> $MESON_OUTPUT; head -c 100000 /dev/zero | tr '\\\\0' x >> $MESON_OUTPUT; echo '\\\"' >> $MESON_OUTPUT\", outputs = [\"text\"], retries = 0)\nworkflow(name = \"big\", flow = start >> big >> end)\n",
    );
    let output = dev.mesonctl(&["run", &file.display().to_string(), "--wait"]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
    let id = run_id(&output);
    let error = dev.run(&id)["steps"][0]["error"]
        .as_str()
        .unwrap()
        .to_owned();
    assert!(error.contains("text") && error.contains("limit"), "{error}");
}

#[test]
fn step_that_fits_no_agent_is_explained() {
    let dev = Dev::start(&["--agents", "1", "--resources", "cpus:2;mem:2048;disk:1000"]);
    let file = dev.file(
        "vast",
        "vast = command(run = \"true\", resources = {\"cpus\": 1, \"mem\": \"64g\"})\nworkflow(name = \"vast\", flow = start >> vast >> end)\n",
    );
    let id = dev.submit(&file, &[]);
    let explanation = reasons(&dev, &id, "vast", "mem: needs 64g");
    assert!(
        explanation["would_fit"].to_string().contains("mem ≤"),
        "{explanation:#}"
    );
    let summary = explanation["summary"].as_str().unwrap();
    assert!(
        summary.starts_with("no agent is large enough: mem: needs 64g"),
        "{summary}"
    );
    dev.succeeds(&submit_small(&dev));
    cancel_run(&dev, &id);
}

#[test]
fn nested_loops_over_long_lists_leave_other_runs_alone() {
    let dev = Dev::start(&["--agents", "1"]);
    let nested = dev.file("nested", "users = param(default = [\"user-%d@example.com\" % n for n in range(1000)])\nhi = command(run = \"true\")\nworkflow(name = \"nested\", params = [users], flow = for_each(over = {\"i\": range(300)}, do = for_each(over = {\"u\": users}, do = hi)))\n");
    let id = dev.submit(&nested, &[]);
    wait_for("its steps run", DEADLINE, || {
        let done = &dev.run(&id)["steps"][0]["iterations"]["succeeded"];
        done.as_u64().filter(|done| *done > 0)
    });
    dev.succeeds(&submit_small(&dev));
    cancel_run(&dev, &id);
}

#[test]
fn unreachable_coordinator_gives_exit_code_3() {
    let dev = Dev::start(&["--agents", "1"]);
    let output = dev.mesonctl(&["--url", "http://127.0.0.1:1", "runs"]);
    assert_eq!(output.status.code(), Some(3), "{}", text(&output));
    let output = dev.mesonctl(&[
        "--url",
        &format!("http://127.0.0.1:1,{}", dev.url()),
        "runs",
    ]);
    assert!(output.status.success(), "it fails over: {}", text(&output));
}
