//! Runs from submission to end, through every kind of join.

use meson_tests::{DEADLINE, Dev, find_step, root, run_id, text, wait_for};

use crate::support::{assert_error, cancel_run, wait_for_words};

#[test]
fn hello_world_runs_with_output_and_log() {
    let dev = Dev::start(&[]);
    let output = dev.mesonctl(&[
        "run",
        &root()
            .join("examples/hello/hello.star")
            .display()
            .to_string(),
        "--wait",
        "-p",
        "who=Meson",
    ]);
    assert!(output.status.success(), "{}", text(&output));
    let id = run_id(&output);
    let run = dev.run(&id);
    assert_eq!(run["state"], "succeeded", "{run:#}");
    assert_eq!(
        find_step(&run, "greet").unwrap()["outputs"]["text"],
        "hello"
    );
    // The end of a log may arrive shortly after the end of the step.
    wait_for_words(&dev, &["logs", &id, "greet"], "hello, Meson");
}

#[test]
fn outputs_pass_through_branches_loops_and_conditions() {
    let dev = Dev::start(&[]);
    let file = dev.file(
        "flow",
        r#"
numbers = command(run = "echo 'items=[1,2,3]' >> $MESON_OUTPUT", outputs = ["items"])
square = command(run = "echo n=$((MESON_ITEM_X * MESON_ITEM_X)) >> $MESON_OUTPUT", outputs = ["n"])
side = command(run = "echo 'word=\"side\"' >> $MESON_OUTPUT", outputs = ["word"])
total = command(run = "echo 'sum=${{ square.n[0] + square.n[1] + square.n[2] }}' >> $MESON_OUTPUT", outputs = ["sum"])
yes = command(run = "true")
no = command(run = "false")

workflow(
    name = "flow",
    flow = start >> numbers >> (for_each(over = {"x": numbers.items}, do = square) | side) >> total
        >> when(cond = "total.sum == 14 && side.word == 'side'", then = yes, otherwise = no) >> end,
)
"#,
    );
    let id = dev.submit(&file, &[]);
    let run = dev.succeeds(&id);
    assert_eq!(find_step(&run, "total").unwrap()["outputs"]["sum"], 14);
    assert_eq!(find_step(&run, "no").unwrap()["state"], "skipped");
    assert_eq!(
        find_step(&run, "square").unwrap()["iterations"]["succeeded"],
        3
    );
}

#[test]
fn run_fails_with_the_error_of_its_step_after_retries() {
    let dev = Dev::start(&[]);
    let file = dev.file(
        "fails",
        "bad = command(run = \"echo it hurts >&2; exit 3\", retries = 1)\nafter = noop()\nworkflow(name = \"fails\", flow = start >> bad >> after >> end)\n",
    );
    let output = dev.mesonctl(&["run", &file.display().to_string(), "--wait"]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
    let id = run_id(&output);
    let run = dev.run(&id);
    let bad = find_step(&run, "bad").unwrap();
    assert_eq!(
        (&bad["state"], &bad["attempts"]),
        (&"failed".into(), &2.into()),
        "{run:#}"
    );
    assert_error(bad, "it hurts");
    assert_eq!(
        find_step(&run, "after").unwrap()["state"],
        "upstream_failed"
    );
}

#[test]
fn cancelled_run_leaves_no_process() {
    let dev = Dev::start(&[]);
    let file = dev.file(
        "long",
        "long = command(run = \"sleep 987654 & sleep 987655\")\nworkflow(name = \"long\", flow = start >> long >> end)\n",
    );
    let id = dev.submit(&file, &[]);
    dev.step_is(&id, "long", "running", DEADLINE);
    let sleepers = || dev.processes("sleep 98765").len();
    wait_for("both sleep", DEADLINE, || (sleepers() >= 2).then_some(()));
    cancel_run(&dev, &id);
    wait_for("nobody sleeps", DEADLINE, || {
        (sleepers() == 0).then_some(())
    });
}

#[test]
fn retry_continues_a_failed_run_at_the_failed_step() {
    let dev = Dev::start(&[]);
    let flag = dev.data().join("flag");
    let script = format!(
        "first = command(run = \"true\")\nsecond = command(run = \"test -e {}\", retries = 0)\nworkflow(name = \"again\", flow = start >> first >> second >> end)\n",
        flag.display()
    );
    let file = dev.file("again", &script);
    let id = dev.submit(&file, &[]);
    assert_eq!(dev.ended(&id, DEADLINE)["state"], "failed");
    std::fs::write(&flag, "").unwrap();
    assert!(dev.mesonctl(&["retry", &id]).status.success());
    let run = dev.succeeds(&id);
    assert_eq!(
        find_step(&run, "first").unwrap()["attempts"],
        1,
        "successful steps do not run again"
    );
    assert_eq!(find_step(&run, "second").unwrap()["attempts"], 2);
}

#[test]
fn step_with_existing_artifact_is_skipped_unless_forced() {
    let dev = Dev::start(&[]);
    let file = dev.file(
        "memo",
        "make = command(run = \"date +%N > $MESON_ARTIFACT_MODEL\", produces = artifact(\"model\", id = \"model-1\"))\nshow = command(run = \"cat $MESON_INPUT_MODEL\", inputs = {\"model\": make.model})\nworkflow(name = \"memo\", flow = start >> make >> show >> end)\n",
    );
    let state = |id: &str| find_step(&dev.ended(id, DEADLINE), "make").unwrap()["state"].clone();
    let first = dev.submit(&file, &[]);
    assert_eq!(state(&first), "succeeded");
    let second = dev.submit(&file, &[]);
    assert_eq!(state(&second), "memoized");
    let log = |id: &str| {
        wait_for("the log is there", DEADLINE, || {
            Some(text(&dev.mesonctl(&["logs", id, "show"]))).filter(|log| log.ends_with('\n'))
        })
    };
    assert_eq!(log(&first), log(&second), "the same model");

    let output = dev.mesonctl(&["run", &file.display().to_string(), "--wait", "--force"]);
    let third = run_id(&output);
    assert_eq!(state(&third), "succeeded");

    let artifacts = dev.json(&["artifacts"]);
    let list = artifacts
        .as_array()
        .or_else(|| artifacts["items"].as_array())
        .unwrap();
    assert!(
        list.iter()
            .any(|a| a["name"] == "model" && a["run"] == third.as_str()),
        "{artifacts:#}"
    );
    let target = dev.data().join("fetched");
    let fetched = dev.mesonctl(&[
        "artifacts",
        "fetch",
        "model",
        "model-1",
        "--to",
        &target.display().to_string(),
    ]);
    assert!(fetched.status.success(), "{}", text(&fetched));
    assert_eq!(
        std::fs::read_to_string(&target).unwrap().trim(),
        log(&third).trim()
    );
}

#[test]
fn failed_line_ends_a_step_once_and_a_kill_repeats_it() {
    let dev = Dev::start(&[]);
    for (number, (text, state, lines)) in [
        ("sort no-such-file; echo after >> $LINES", "failed", 1),
        (
            "false || true; seq 99999 | head -n 1 >> $LINES",
            "succeeded",
            2,
        ),
        ("set +e; false; echo after >> $LINES", "succeeded", 2),
        ("test $MESON_ATTEMPT = 2 || kill -9 $$", "succeeded", 2),
    ]
    .into_iter()
    .enumerate()
    {
        let file = dev.data().with_file_name(format!("lines-{number}"));
        let step = format!(
            "command(name = 'a', run = 'echo >> $LINES; {text}', env = {{'LINES': {file:?}}})"
        );
        let flow = dev.file(
            &format!("f{number}"),
            &format!("workflow(name = 'w', flow = {step})"),
        );
        let run = dev.ended(&dev.submit(&flow, &[]), DEADLINE);
        let written = std::fs::read_to_string(file).unwrap().lines().count();
        assert_eq!(
            (run["state"].as_str(), written),
            (Some(state), lines),
            "{text}"
        );
    }
}
