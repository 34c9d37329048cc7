//! Gangs of real processes: all tasks start and end together.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use meson_tests::pool::Pool;
use meson_tests::{DEADLINE, Dev, find_step, text, wait_for};
use serde_json::Value;

use crate::support::{cancel_run, ended, running_step, submit};

/// On a loaded machine, many agents may seem lost at once. The circuit breaker has tests of its own.
const SETTINGS: &str = "circuit_breaker = { percent = 101 }";

/// Returns the lines that tasks wrote when they started: attempt, rank, size, hosts.
fn starts(file: &Path) -> Vec<Vec<String>> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let words = |line: &str| line.split(' ').map(str::to_owned).collect();
    text.lines().map(words).collect()
}

fn started(file: &Path, attempt: &str, tasks: usize) {
    let what = format!("{tasks} tasks of attempt {attempt}");
    wait_for(&what, DEADLINE, || {
        let starts = starts(file);
        (starts.iter().filter(|start| start[0] == attempt).count() >= tasks).then_some(())
    });
}

/// Returns the shell command with which a task writes its line.
fn writes(file: &Path) -> String {
    format!(
        "echo $MESON_ATTEMPT $MESON_GANG_RANK $MESON_GANG_SIZE $MESON_GANG_HOSTS >> {}",
        file.display()
    )
}

fn budgets(run: &Value) -> (Value, Value, Value) {
    let train = find_step(run, "train").expect("the step");
    let used = &train["retries_used"];
    (
        train["attempts"].clone(),
        used["step"].clone(),
        used["platform"].clone(),
    )
}

#[test]
fn gang_tasks_know_rank_and_hosts_and_first_sets_outputs() {
    let dev = Dev::start(&["--agents", "2", "--resources", "cpus:3;mem:2048;disk:1000"]);
    let file = dev.data().join("starts");
    let script = format!(
        r#"
train = command(
    run = "{writes}; echo rank=$MESON_GANG_RANK >> $MESON_OUTPUT; echo I am $MESON_GANG_RANK; [ $MESON_GANG_RANK = 0 ] && echo w > $MESON_ARTIFACT_MODEL; true",
    outputs = ["rank"], produces = artifact("model", id = "m"),
    resources = {{"cpus": 1, "mem": "64m"}}, gang = gang(3),
)
after = command(run = "test ${{{{ train.rank }}}} = 0 && test -f $MESON_INPUT_MODEL && ! env | grep MESON_GANG", inputs = {{"model": train.model}})
workflow(name = "gang", flow = start >> train >> after >> end)
"#,
        writes = writes(&file)
    );
    let file_star = dev.file("gang", &script);
    let id = dev.submit(&file_star, &[]);
    let run = dev.succeeds(&id);
    let train = find_step(&run, "train").unwrap();
    assert_eq!(train["outputs"]["rank"], 0, "{run:#}");
    let starts = starts(&file);
    let ranks: BTreeSet<&str> = starts.iter().map(|start| start[1].as_str()).collect();
    assert_eq!(starts.len(), 3, "{starts:?}");
    assert_eq!(ranks, BTreeSet::from(["0", "1", "2"]));
    assert_eq!(train["mates"].as_array().unwrap().len(), 2, "{run:#}");
    for start in &starts {
        // All agents are on this machine.
        let hosts = "127.0.0.1,127.0.0.1,127.0.0.1";
        assert_eq!((&*start[2], &*start[3]), ("3", hosts));
    }
    wait_for("each has a log", DEADLINE, || {
        let logs = text(&dev.mesonctl(&["logs", &id, "train"]));
        (0..3)
            .all(|rank| logs.contains(&format!("I am {rank}")))
            .then_some(())
    });
}

#[test]
fn failed_gang_task_ends_the_gang_and_uses_a_retry() {
    let dev = Dev::start(&["--agents", "2", "--resources", "cpus:3;mem:2048;disk:1000"]);
    let file = dev.data().join("starts");
    let script = format!(
        r#"
train = command(
    run = "{writes}; if [ $MESON_ATTEMPT = 2 ]; then exit 0; fi; if [ $MESON_GANG_RANK = 1 ]; then until [ $(wc -l < {file}) = 3 ]; do sleep 0.05; done; exit 3; fi; exec sleep 31337",
    resources = {{"cpus": 1, "mem": "64m"}}, gang = gang(3), retries = 1,
)
workflow(name = "gang", flow = start >> train >> end)
"#,
        writes = writes(&file),
        file = file.display()
    );
    let id = dev.submit(&dev.file("gang", &script), &[]);
    let run = dev.succeeds(&id);
    assert_eq!(budgets(&run), (2.into(), 1.into(), 0.into()), "{run:#}");
    assert_eq!(starts(&file).len(), 6);
    assert!(
        dev.processes("sleep 31337").is_empty(),
        "none is left behind"
    );
}

#[test]
fn waiting_gang_is_explained_and_cancelled_gang_ends() {
    let dev = Dev::start(&["--agents", "1", "--resources", "cpus:3;mem:2048;disk:1000"]);
    let script = r#"
wait = command(run = "exec sleep 31338", resources = {"cpus": 1, "mem": "64m"}, gang = gang(tasks = 2))
train = command(run = "true", resources = {"cpus": 1, "mem": "64m"}, gang = gang(tasks = 3, distinct_agents = True))
workflow(name = "gang", flow = wait | train)
"#;
    let id = dev.submit(&dev.file("gang", script), &[]);
    let explained = wait_for("explain shows how many tasks have room", DEADLINE, || {
        let explained = dev.try_json(&["explain", &id, "train"]).ok()?;
        let gang = &explained["waiting"]["gang"];
        (gang["tasks"] == 3 && gang["apart"] == true).then_some(explained)
    });
    let said = text(&dev.mesonctl(&["explain", &id, "train"]));
    assert!(
        said.contains("of 3 tasks have room"),
        "{said}\n{explained:#}"
    );
    dev.step_is(&id, "wait", "running", DEADLINE);
    assert_eq!(dev.processes("sleep 31338").len(), 2);
    cancel_run(&dev, &id);
    assert!(dev.processes("sleep 31338").is_empty());
}

/// Starts a gang of three tasks on different agents. Each writes a line when it starts and ends when the gate
/// file exists. The first task has a gate of its own and ends earlier.
fn patient(pool: &Pool) -> (String, PathBuf, PathBuf, PathBuf) {
    let file = pool.shared("starts");
    let (first, gate) = (pool.shared("first"), pool.shared("gate"));
    let script = format!(
        r#"
train = command(
    run = "{writes}; gate={gate}; if [ $MESON_GANG_RANK = 0 ]; then gate={first}; fi; while ! test -e $gate; do sleep 0.05; done; echo rank=$MESON_GANG_RANK >> $MESON_OUTPUT",
    outputs = ["rank"], resources = {{"cpus": 1, "mem": "64m"}}, gang = gang(tasks = 3, distinct_agents = True),
    retries = 0, unreachable = "2s",
)
workflow(name = "gang", flow = start >> train >> end)
"#,
        writes = writes(&file),
        first = first.display(),
        gate = gate.display()
    );
    (script, file, first, gate)
}

#[test]
fn lost_agent_restarts_the_gang_without_using_a_retry() {
    let mut pool = Pool::start(4, SETTINGS);
    let (script, file, first, gate) = patient(&pool);
    let id = submit(&pool, &script, &[]);
    started(&file, "1", 3);
    let hosts = starts(&file)[0][3].clone();
    let lost = hosts.split(',').nth(1).expect("a host");
    let lost = lost.strip_prefix("agent-").expect("our name");
    pool.burn(lost.parse().expect("a number"));
    started(&file, "2", 3);
    std::fs::write(&first, "").unwrap();
    std::fs::write(&gate, "").unwrap();
    let run = ended(&pool, &id);
    assert_eq!(run["state"], "succeeded", "{run:#}");
    assert_eq!(budgets(&run), (2.into(), 0.into(), 1.into()), "{run:#}");
    let again = starts(&file);
    assert_eq!(again.len(), 6, "{again:?}");
    assert!(
        !again[5][3].contains(&format!("agent-{lost}")),
        "not where it was lost: {again:?}"
    );
}

#[test]
fn killed_coordinator_adopts_all_tasks_of_a_gang() {
    let mut pool = Pool::start(3, SETTINGS);
    let (script, file, first, gate) = patient(&pool);
    let id = submit(&pool, &script, &[]);
    started(&file, "1", 3);
    running_step(&pool, &id, "train");
    std::fs::write(&first, "").unwrap();
    wait_for("the first one has ended", DEADLINE, || {
        (pool.left("first").len() <= 2).then_some(())
    });
    pool.kill("coordinator");
    pool.start_coordinator();
    running_step(&pool, &id, "train");
    // Does the same again, and the other tasks end while the coordinator is down.
    pool.kill("coordinator");
    std::fs::write(&gate, "").unwrap();
    wait_for("all have ended", DEADLINE, || {
        pool.left("gate").is_empty().then_some(())
    });
    pool.start_coordinator();
    let run = ended(&pool, &id);
    assert_eq!(run["state"], "succeeded", "{run:#}");
    assert_eq!(budgets(&run), (1.into(), 0.into(), 0.into()), "{run:#}");
    assert_eq!(find_step(&run, "train").unwrap()["outputs"]["rank"], 0);
    assert_eq!(starts(&file).len(), 3, "nothing ran twice");
}

#[test]
fn gang_starts_when_a_second_agent_registers() {
    let mut pool = Pool::start(1, SETTINGS);
    let script = r#"
train = command(run = "true", resources = {"cpus": 1, "mem": "64m"}, gang = gang(tasks = 2, distinct_agents = True))
workflow(name = "gang", flow = start >> train >> end)
"#;
    let id = submit(&pool, script, &[]);
    wait_for("the first agent's offer was refused", DEADLINE, || {
        let explained = pool.json(&["explain", &id, "train"])?;
        (explained["waiting"]["gang"]["have_room"] == 1).then_some(())
    });
    pool.start_agent(2);
    assert_eq!(ended(&pool, &id)["state"], "succeeded");
}
