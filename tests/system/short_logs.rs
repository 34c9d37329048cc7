//! The logs and metrics of many short attempts, and the commands that read logs.
//!
//! A very busy machine gets no windows, and so no packs. `batches.rs` in the tests of the executor always has them.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use meson_tests::provider::curl;
use meson_tests::{DEADLINE, Dev, binaries, text, wait_for};
use serde_json::Value;

const COUNT: usize = 300;

/// Starts a loop whose iterations run these lines of Python, with their number in `n`.
fn sweep(dev: &Dev, lines: &[&str]) -> String {
    let code = format!(
        "import os, sys, meson\ndef each(n):\n    {}\n",
        lines.join("\n    ")
    );
    let flow = format!(
        r#"
each = python(call = "steps.py:each", warm = True, retries = 1)
workflow(name = "sweep", flow = for_each({{"n": range({COUNT})}}, each))"#
    );
    dev.submit(
        &dev.workflow("sweep", &[("sweep.star", &flow), ("steps.py", &code)]),
        &[],
    )
}

fn stream(dev: &Dev, run: &str, options: &[&str]) -> String {
    let output = dev.mesonctl(&[&["logs", run, "each"], options].concat());
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn lines(start: &str) -> String {
    (0..COUNT).map(|n| format!("{start} {n}\n")).collect()
}

#[test]
fn short_attempts_keep_their_logs_and_metrics() {
    let dev = Dev::start(&[]);
    let run = sweep(
        &dev,
        &[
            "if n == 200 and os.environ['MESON_ATTEMPT'] == '1': print('broken'); sys.exit(3)",
            "if n == 210: print(*range(1, 20001), sep='\\n', file=sys.stderr)",
            "print('out', n); print('err', n, file=sys.stderr); meson.log(step=1, loss=n)",
        ],
    );
    dev.succeeds(&run);
    assert_eq!(stream(&dev, &run, &["--stream=stdout"]), lines("out"));
    let long: String = (1..=20_000).map(|n| format!("{n}\n")).collect();
    let errors = lines("err").replace("err 210", &format!("{long}err 210"));
    assert_eq!(stream(&dev, &run, &["--stream=stderr"]), errors);
    let failed = stream(&dev, &run, &["--iteration=200", "--attempt=1"]);
    assert!(failed.contains("broken\n"), "{failed}");

    let iterations = Vec::from_iter((260..270).map(|n| n.to_string())).join(",");
    let url = format!(
        "{}/v1/runs/{run}/curves?step=each&iterations={iterations}",
        dev.url()
    );
    let curves: Value = curl(&[&url]).parse().expect("JSON");
    let curves = curves["curves"].as_array().expect("a list").iter();
    let losses = Vec::from_iter(curves.map(|it| it["last"].as_f64()));
    assert_eq!(
        losses,
        Vec::from_iter((260..270).map(|n| Some(f64::from(n))))
    );
}

#[test]
fn loop_ends_although_its_logs_wait_for_the_store() {
    let dev = Dev::start(&[]);
    let logs = dev.data().join("store/logs");
    // A file in the place of the folder makes each write of a pack fail.
    let folder = format!("folder = os.path.join({logs:?}, os.environ['MESON_RUN'])");
    let block = "os.makedirs(folder, exist_ok=True); open(f'{folder}/=packs', 'w').close()";
    let run = sweep(&dev, &[&folder, block, "print('out', n)"]);
    dev.succeeds(&run);
    wait_for("a line or a note for each iteration", DEADLINE, || {
        let printed = text(&dev.mesonctl(&["logs", &run]));
        let has_note = |n| printed.contains(&format!("warning: {run}.each.{n}.1: the last"));
        (0..COUNT)
            .all(|n| printed.contains(&format!("out {n}\n")) || has_note(n))
            .then_some(())
    });
    std::fs::remove_file(logs.join(&run).join("=packs")).expect("the steps have written it");
    wait_for("all logs", DEADLINE, || {
        (text(&dev.mesonctl(&["logs", &run, "--stream=stdout"])).starts_with(&lines("out")))
            .then_some(())
    });
}

#[test]
fn followed_loop_prints_each_line_once() {
    let dev = Dev::start(&[]);
    let run = sweep(&dev, &["print('out', n)"]);
    let printed = stream(&dev, &run, &["--follow"]);
    let (mut printed, expected) = (Vec::from_iter(printed.lines()), lines("out"));
    printed.sort_by_key(|it| (it.len(), *it));
    assert_eq!(printed, Vec::from_iter(expected.lines()));
}

#[test]
fn followed_log_ends_when_its_reader_has_left() {
    let dev = Dev::start(&[]);
    let flow = r#"workflow(name = "endless", flow = command(run = "while sleep 0.1; do echo line; done", name = "talk"))"#;
    let run = dev.submit(&dev.file("endless", flow), &[]);
    let mut follower = Command::new(binaries().join("mesonctl"))
        .args(["--url", dev.url(), "logs", "--follow", &run])
        .stdout(Stdio::piped())
        .spawn()
        .expect("it is built");
    let first = BufReader::new(follower.stdout.take().expect("a pipe"))
        .lines()
        .next();
    assert_eq!(first.expect("a line").expect("text"), "line");
    let status = wait_for("the end of the command", DEADLINE, || {
        follower.try_wait().expect("a child")
    });
    assert!(status.success());
}
