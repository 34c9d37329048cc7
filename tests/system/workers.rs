//! Tasks that run several attempts, on each kind of pool.

use std::collections::BTreeSet;

use meson_tests::kubernetes::Kubernetes;
use meson_tests::s3::S3;
use meson_tests::slurm::Slurm;
use meson_tests::{DEADLINE, Dev, find_step, text, wait_for};
use serde_json::{Value, json};

use crate::support::{cancel_run, wait_for_no_jobs};

/// Returns the outputs of a loop in which one iteration fails once. `task` prints what identifies a task.
fn sweep(dev: &Dev, task: &str) -> Value {
    let file = format!(
        r#"
each = command(
    retries = 1, outputs = ["n", "task"], env = {{"OWN": "${{{{ n }}}}"}},
    run = """
if [ $OWN = 5 ] && [ $MESON_ATTEMPT = 1 ]; then exit 3; fi
echo log of $OWN; echo n=$OWN >> $MESON_OUTPUT; echo task=\\"t$({task})\\" >> $MESON_OUTPUT""",
)
all = command(
    outputs = ["n", "tasks"], inputs = {{"n": each.n, "tasks": each.task}},
    run = "echo n=$(cat $MESON_INPUT_N) >> $MESON_OUTPUT; echo tasks=$(cat $MESON_INPUT_TASKS) >> $MESON_OUTPUT",
)
workflow(name = "sweep", flow = for_each({{"n": range(20)}}, each, max_parallel = 2) >> all)
"#
    );
    let run = dev.submit(&dev.file("sweep", &file), &[]);
    let ended = dev.succeeds(&run);
    let outputs = &find_step(&ended, "all").expect("it has run")["outputs"];
    assert_eq!(outputs["n"], json!(Vec::from_iter(0..20)));
    let log = text(&dev.mesonctl(&["logs", &run, "each", "--iteration", "17"]));
    assert_eq!(log.matches("log of").count(), 1, "{log}");
    assert!(log.contains("log of 17"), "{log}");
    let log = text(&dev.mesonctl(&["logs", &run, "each"]));
    let in_order: String = (0..20).map(|n| format!("log of {n}\n")).collect();
    assert!(log.starts_with(&in_order), "{log}");
    outputs["tasks"].clone()
}

fn assert_few(tasks: &Value) {
    let different: BTreeSet<_> = tasks
        .as_array()
        .expect("the step returns a list")
        .iter()
        .map(Value::as_str)
        .collect();
    assert!((2..=10).contains(&different.len()), "{tasks}");
}

#[test]
fn slurm_job_runs_many_attempts_and_outlives_a_coordinator() {
    let Some(slurm) = Slurm::start(&[("n1", 2, 2000)]) else {
        return;
    };
    let mut dev = Dev::with_pools(&slurm.pool(""));
    assert_few(&sweep(&dev, "echo $PPID"));

    let (starts, gate) = (dev.data().join("starts"), dev.data().join("gate"));
    let file = format!(
        r#"
first = command(run = "true")
second = command(
    outputs = ["n"], retries = 0,
    run = "echo x >> {starts}; echo 40 waiting >> $MESON_PROGRESS; until test -e {gate}; do sleep 0.05; done; echo n=7 >> $MESON_OUTPUT",
)
workflow(name = "two", flow = first >> second)
"#,
        starts = starts.display(),
        gate = gate.display(),
    );
    let file = dev.file("two", &file);
    let start = |dev: &Dev| {
        let run = dev.submit(&file, &[]);
        wait_for("the step reports its progress", DEADLINE, || {
            (dev.run(&run)["live"][0]["percent"] == 40).then_some(())
        });
        run
    };

    let run = start(&dev);
    let explained = text(&dev.mesonctl(&["explain", &run, "second"]));
    assert!(explained.contains("in the worker"), "{explained}");
    assert!(text(&dev.mesonctl(&["pool"])).contains("workers: 1 busy"));
    cancel_run(&dev, &run);
    wait_for_no_jobs(&slurm);

    let run = start(&dev);
    dev.kill();
    std::fs::write(&gate, "").unwrap();
    wait_for_no_jobs(&slurm);
    dev.restart();
    let ended = dev.ended(&run, DEADLINE);
    assert_eq!(find_step(&ended, "second").unwrap()["outputs"]["n"], 7);
    assert_eq!(std::fs::read_to_string(starts).unwrap(), "x\nx\n");
}

#[test]
fn slurm_job_runs_no_attempt_of_another_owner() {
    let Some(slurm) = Slurm::start(&[("n1", 1, 2000)]) else {
        return;
    };
    let dev = Dev::with_pools(&slurm.pool("owner.ada = { weight = 2 }"));
    let file = r#"
def step(name, owner):
    return command(name = name, owner = owner, run = "echo task=$PPID >> $MESON_OUTPUT", outputs = ["task"])
workflow(name = "owners", flow = step("a", "ada") >> step("b", "ada") >> step("c", "bob"))
"#;
    let run = dev.submit(&dev.file("owners", file), &[]);
    let ended = dev.succeeds(&run);
    let task = |step| &find_step(&ended, step).unwrap()["outputs"]["task"];
    assert_eq!(task("a"), task("b"));
    assert_ne!(task("b"), task("c"));
}

#[test]
fn pod_runs_many_attempts_without_their_leftovers() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    let pool = cluster.pool("default", "default", "admin");
    let dev = Dev::with_pools_at(&cluster.host(), &pool);
    let task = "mkdir /tmp/own /dev/shm/own $HOME/own || kill $$; cat /proc/sys/kernel/hostname";
    assert_few(&sweep(&dev, task));
    crate::kubernetes::leaves_nothing(&cluster);
}

#[test]
fn download_in_a_worker_does_not_count_for_the_timeout() {
    let Some(server) = S3::start() else { return };
    server.put("rows", "42");
    let dev = Dev::start(&["--agents", "1"]);
    let gate = dev.data().join("gate");
    let file = format!(
        r#"
rows = external("s3://meson/rows", env = {env})
first = command(run = "until test -e {gate}; do sleep 0.05; done")
read = command(run = "grep 42 ${{{{ rows.data }}}}", env = {env}, timeout = "3s")
workflow(name = "slow", flow = rows >> first >> read)
"#,
        env = json!(server.variables()),
        gate = gate.display(),
    );
    let run = dev.submit(&dev.file("slow", &file), &[]);
    dev.step_is(&run, "first", "running", DEADLINE);
    server.freeze(true);
    std::fs::write(gate, "").unwrap();
    dev.step_is(&run, "first", "succeeded", DEADLINE);

    let file = r#"workflow(name = "late", flow = command(name = "hang", run = "sleep 999", timeout = "4s"))"#;
    let late = dev.submit(&dev.file("late", file), &[]);
    dev.step_is(&late, "hang", "timed_out", DEADLINE);
    server.freeze(false);
    dev.succeeds(&run);
}
