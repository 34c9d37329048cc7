//! SIGKILL for each kind of process in the middle of a step.

use std::path::{Path, PathBuf};

use meson_tests::{DEADLINE, Dev, find_step, kill_hard, wait_for};

/// Submits a step that writes a line to a file when it starts, and ends when another file exists.
/// Returns the run and both files as soon as the step has started.
fn patient(dev: &Dev) -> (String, PathBuf, PathBuf) {
    let starts = dev.data().join("starts");
    let gate = dev.data().join("gate");
    let script = format!(
        "wait = command(run = \"echo $$ >> {}; while ! test -e {}; do sleep 0.05; done\")\nlast = command(run = \"true\")\nworkflow(name = \"patient\", flow = start >> wait >> last >> end)\n",
        starts.display(),
        gate.display()
    );
    let id = dev.submit(&dev.file("patient", &script), &[]);
    started(&starts, 1);
    (id, starts, gate)
}

fn count(starts: &Path) -> usize {
    std::fs::read_to_string(starts).map_or(0, |text| text.lines().count())
}

pub(crate) fn started(starts: &Path, times: usize) {
    wait_for(&format!("{times} starts"), DEADLINE, || {
        (count(starts) >= times).then_some(())
    });
}

#[test]
fn killed_coordinator_resumes_and_repeats_no_step() {
    let mut dev = Dev::start(&[]);
    let (id, starts, gate) = patient(&dev);
    dev.kill();
    dev.restart();
    std::fs::write(&gate, "").unwrap();
    let run = dev.succeeds(&id);
    assert_eq!(count(&starts), 1, "the running task is adopted");
    assert_eq!(find_step(&run, "wait").unwrap()["attempts"], 1, "{run:#}");
}

#[test]
fn step_ending_while_coordinator_is_down_is_recorded() {
    let mut dev = Dev::start(&[]);
    let (id, starts, gate) = patient(&dev);
    dev.kill();
    std::fs::write(&gate, "").unwrap();
    dev.restart();
    dev.succeeds(&id);
    assert_eq!(count(&starts), 1);
}

#[test]
fn steps_that_stop_slowly_start_again_after_a_restart() {
    let mut dev = Dev::start(&[]);
    let starts = dev.data().join("starts");
    let script = format!(
        r#"train = command(run = "trap 'sleep 2; exit 1' TERM; echo >> {}; sleep 900 & wait", unreachable = "wait", resources = {{"cpus": 0.1}})
workflow(name = "slow", flow = for_each({{"part": range(4)}}, train))"#,
        starts.display()
    );
    dev.submit(&dev.file("slow", &script), &[]);
    started(&starts, 4);
    dev.stop();
    dev.restart();
    started(&starts, 8);
}

#[test]
fn training_saves_during_a_stop_of_the_coordinator() {
    let mut dev = Dev::start(&[]);
    let file = r#"
train = command(preemptible = True, retries = 0, outputs = ["kept"], run = """
if [ -e $MESON_CHECKPOINT/kept ]; then echo kept=true >> $MESON_OUTPUT; exit; fi
echo 40 training >> $MESON_PROGRESS
until [ -e $MESON_NOTICE ] || [ $MESON_ATTEMPT != 1 ]; do sleep 0.05; done
[ $MESON_ATTEMPT = 1 ] || exit 1
touch $MESON_CHECKPOINT/kept $MESON_SAVE; sleep 600""")
workflow(name = "train", flow = train)
"#;
    let run = dev.submit(&dev.file("train", file), &[]);
    wait_for("the training runs", DEADLINE, || {
        (dev.run(&run)["live"][0]["percent"] == 40).then_some(())
    });
    dev.stop();
    dev.restart();
    dev.succeeds(&run);
}

#[test]
fn task_survives_restart_of_its_agent() {
    let dev = Dev::start(&["--agents", "1"]);
    let (id, starts, gate) = patient(&dev);
    let agents = dev.processes("mesond agent");
    assert_eq!(agents.len(), 1);
    kill_hard(agents[0]);
    wait_for("another agent", DEADLINE, || {
        dev.processes("mesond agent")
            .first()
            .filter(|pid| **pid != agents[0])
            .copied()
    });
    std::fs::write(&gate, "").unwrap();
    let run = dev.succeeds(&id);
    assert_eq!(
        (
            count(&starts),
            &find_step(&run, "wait").unwrap()["attempts"]
        ),
        (1, &1.into()),
        "{run:#}"
    );
}

#[test]
fn killed_executor_is_an_infrastructure_failure() {
    let dev = Dev::start(&["--agents", "1"]);
    let (id, starts, gate) = patient(&dev);
    for pid in dev.processes("meson-executor") {
        kill_hard(pid);
    }
    started(&starts, 2);
    std::fs::write(&gate, "").unwrap();
    let run = dev.succeeds(&id);
    let wait = find_step(&run, "wait").unwrap();
    assert_eq!(wait["attempts"], 2, "{run:#}");
    assert_eq!(
        wait["retries_used"],
        serde_json::json!({"step": 0, "platform": 1, "timeout": 0, "out_of_memory": 0}),
        "{wait:#}"
    );
}

#[test]
fn killed_step_process_uses_a_retry_of_the_step() {
    let dev = Dev::start(&["--agents", "1"]);
    let (id, starts, gate) = patient(&dev);
    let pid: i32 = std::fs::read_to_string(&starts)
        .unwrap()
        .trim()
        .parse()
        .unwrap();
    kill_hard(nix::unistd::Pid::from_raw(pid));
    started(&starts, 2);
    std::fs::write(&gate, "").unwrap();
    let run = dev.succeeds(&id);
    let wait = find_step(&run, "wait").unwrap();
    assert_eq!(
        wait["retries_used"],
        serde_json::json!({"step": 1, "platform": 0, "timeout": 0, "out_of_memory": 0}),
        "{wait:#}"
    );
}
