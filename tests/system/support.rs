//! Helpers for several system tests.

use std::process::{Command, Output};

use meson_tests::pool::Pool;
use meson_tests::slurm::Slurm;
use meson_tests::{DEADLINE, Dev, available, find_step, text, wait_for};
use serde_json::Value;

/// Returns whether a test may use a tool. It may if this command succeeds.
pub(crate) fn works(tool: &str, program: &str, arguments: &[&str]) -> bool {
    let tried = meson_launcher::run(Command::new(program).args(arguments));
    available(tool, tried.is_ok())
}

#[track_caller]
pub(crate) fn assert_prints(output: &Output, words: &str) {
    assert!(text(output).contains(words), "{}", text(output));
}

/// Fails unless the error of a run or a step has these words.
#[track_caller]
pub(crate) fn assert_error(failed: &Value, words: &str) {
    assert!(failed["error"].to_string().contains(words), "{failed:#}");
}

/// Starts a run with this flow, and returns its id.
pub(crate) fn submit(pool: &Pool, flow: &str, options: &[&str]) -> String {
    let file = pool.path().join("flow.star");
    std::fs::write(&file, flow).expect("a file");
    let started = pool.mesonctl(&[&["run", &file.display().to_string()], options].concat());
    let printed = started.unwrap_or_else(|error| panic!("{error}\n{}", pool.logs()));
    printed.lines().next().expect("its id").trim().to_owned()
}

pub(crate) fn ended(pool: &Pool, run: &str) -> Value {
    let what = format!("run {run} ends\n{}", pool.logs());
    wait_for(&what, DEADLINE, || {
        let run = pool.json(&["status", run])?;
        (run["state"] != "running").then_some(run)
    })
}

/// Waits until a step runs, and returns it.
pub(crate) fn running_step(pool: &Pool, run: &str, step: &str) -> Value {
    wait_for(&format!("step {step} runs"), DEADLINE, || {
        let step = find_step(&pool.json(&["status", run])?, step)?.clone();
        (step["state"] == "running").then_some(step)
    })
}

/// Starts a run whose only step, `small`, does nothing.
pub(crate) fn submit_small(dev: &Dev) -> String {
    let flow = r#"small = command(run = "true")
workflow(name = "small", flow = start >> small >> end)"#;
    dev.submit(&dev.file("small", flow), &[])
}

/// Cancels a run, which must end as cancelled.
#[track_caller]
pub(crate) fn cancel_run(dev: &Dev, id: &str) {
    dev.json(&["cancel", id]);
    let run = dev.ended(id, DEADLINE);
    assert_eq!(run["state"], "cancelled", "{run:#}");
}

/// Waits until the reasons why a step waits have these words, and returns the explanation.
pub(crate) fn reasons(dev: &Dev, run: &str, step: &str, words: &str) -> Value {
    let what = format!("{step} is explained with {words:?}");
    wait_for(&what, DEADLINE, || {
        let explanation = dev.try_json(&["explain", run, step]).ok()?;
        let reasons = explanation["reasons"].to_string();
        reasons.contains(words).then_some(explanation)
    })
}

/// Waits until `mesonctl` prints these words.
pub(crate) fn wait_for_words(dev: &Dev, arguments: &[&str], words: &str) {
    wait_for(&format!("{arguments:?} prints {words:?}"), DEADLINE, || {
        text(&dev.mesonctl(arguments)).contains(words).then_some(())
    });
}

pub(crate) fn wait_for_no_jobs(slurm: &Slurm) {
    wait_for("no job is left", DEADLINE, || {
        slurm.live_jobs().is_empty().then_some(())
    });
}
