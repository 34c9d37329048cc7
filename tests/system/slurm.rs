//! A pool on a real Slurm controller with real nodes: everything that a Mesos pool does, and features of
//! Slurm.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use meson_tests::slurm::{NodeSize, Slurm};
use meson_tests::{DEADLINE, Dev, binaries, find_step, kill_hard, processes, text, wait_for};
use nix::unistd::Pid;
use serde_json::json;

use crate::crash::started;
use crate::support::{
    assert_error, cancel_run, reasons, submit_small, wait_for_no_jobs, wait_for_words,
};

const TWO: [NodeSize; 2] = [("n1", 4, 4000), ("n2", 2, 2000)];
const ONE: [NodeSize; 1] = [("n1", 4, 4000)];

fn start(nodes: &[NodeSize]) -> Option<(Slurm, Dev)> {
    let slurm = Slurm::start(nodes)?;
    let dev = Dev::with_pools(&slurm.pool(""));
    Some((slurm, dev))
}

/// Submits a step that writes a line to a file when it starts, and ends when another file exists.
/// Returns the run and both files as soon as the step has started.
fn patient(dev: &Dev) -> (String, PathBuf, PathBuf) {
    let (starts, gate) = (dev.data().join("starts"), dev.data().join("gate"));
    let script = format!(
        "wait = command(run = \"echo $$ >> {}; while ! test -e {}; do sleep 0.05; done; echo n=7 >> $MESON_OUTPUT\", outputs = [\"n\"])\nlast = command(run = \"echo m=$((${{{{ wait.n }}}} * 2)) >> $MESON_OUTPUT\", outputs = [\"m\"])\nworkflow(name = \"patient\", flow = start >> wait >> last >> end)\n",
        starts.display(),
        gate.display()
    );
    let id = dev.submit(&dev.file("patient", &script), &[]);
    started(&starts, 1);
    (id, starts, gate)
}

fn pids(starts: &Path) -> Vec<i32> {
    let text = std::fs::read_to_string(starts).unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

/// Waits until the shared folder has no files of attempts. They are deleted once everything is acknowledged.
fn leaves_nothing(slurm: &Slurm) {
    wait_for("the shared folder is empty", DEADLINE, || {
        let frameworks = std::fs::read_dir(slurm.shared()).ok()?;
        let left = frameworks
            .filter_map(Result::ok)
            .filter_map(|framework| std::fs::read_dir(framework.path().join("tasks")).ok())
            .flatten()
            .count();
        (left == 0).then_some(())
    });
}

#[test]
fn pipeline_with_outputs_and_artifacts_runs_on_slurm() {
    let Some((slurm, dev)) = start(&TWO) else {
        return;
    };
    let file = dev.workflow(
        "flow",
        &[
            (
                "flow.star",
                r#"
numbers = command(run = "echo 'items=[1,2,3,4,5,6,7,8]' >> $MESON_OUTPUT; echo from $SLURMD_NODENAME", outputs = ["items"])
square = python(script = "square.py", outputs = ["n"])
model = command(run = "echo weights > $MESON_ARTIFACT_MODEL", produces = artifact("model", id = "m-1"))
total = command(
    run = "echo 'sum=${{ square.n[0] + square.n[7] }}' >> $MESON_OUTPUT; cat $MESON_INPUT_MODEL",
    outputs = ["sum"], inputs = {"model": model.model},
)
gpu = command(run = "echo 'node=\"'$SLURMD_NODENAME'\"' >> $MESON_OUTPUT", outputs = ["node"], resources = {"cpus": 1, "mem": "100m", "gpus": 1})
ssd = command(run = "true", where = "attributes.rack == 'a'")
workflow(
    name = "flow",
    flow = start >> numbers >> (for_each(over = {"x": numbers.items}, do = square) | model | gpu | ssd) >> total >> end,
)
"#,
            ),
            (
                "square.py",
                "import os\nn = int(os.environ['MESON_ITEM_X'])\nopen(os.environ['MESON_OUTPUT'], 'a').write(f'n={n * n}\\n')\n",
            ),
        ],
    );
    let id = dev.submit(&file, &[]);
    let run = dev.succeeds(&id);
    assert_eq!(find_step(&run, "total").unwrap()["outputs"]["sum"], 65);
    assert_eq!(find_step(&run, "gpu").unwrap()["outputs"]["node"], "n1");
    assert_eq!(
        find_step(&run, "square").unwrap()["iterations"]["succeeded"],
        8
    );
    wait_for_words(&dev, &["logs", &id, "numbers"], "from n");
    leaves_nothing(&slurm);
}

#[test]
fn failed_job_uses_a_retry_of_its_step() {
    let Some((_slurm, dev)) = start(&ONE) else {
        return;
    };
    let file = dev.file(
        "fails",
        "bad = command(run = \"echo it hurts >&2; exit 3\", retries = 1)\nworkflow(name = \"fails\", flow = start >> bad >> end)\n",
    );
    let id = dev.submit(&file, &[]);
    let run = dev.ended(&id, DEADLINE);
    let bad = find_step(&run, "bad").unwrap();
    assert_eq!(
        (&bad["state"], &bad["attempts"]),
        (&json!("failed"), &json!(2)),
        "{run:#}"
    );
    assert_error(bad, "it hurts");
    assert_eq!(bad["retries_used"]["step"], 1, "{bad:#}");
}

#[test]
fn cancelled_run_ends_its_jobs_and_processes() {
    let Some((slurm, dev)) = start(&ONE) else {
        return;
    };
    let file = dev.file(
        "long",
        "long = command(run = \"sleep 876543 & sleep 876544\")\nworkflow(name = \"long\", flow = start >> long >> end)\n",
    );
    let id = dev.submit(&file, &[]);
    let sleepers = || {
        processes()
            .iter()
            .filter(|(_, line)| line.contains("sleep 87654"))
            .count()
    };
    wait_for("both sleep", DEADLINE, || (sleepers() >= 2).then_some(()));
    cancel_run(&dev, &id);
    wait_for("nobody sleeps", DEADLINE, || {
        (sleepers() == 0).then_some(())
    });
    wait_for_no_jobs(&slurm);
    leaves_nothing(&slurm);
}

#[test]
fn killed_coordinator_adopts_its_job() {
    let Some((slurm, mut dev)) = start(&ONE) else {
        return;
    };
    let (id, starts, gate) = patient(&dev);
    dev.kill();
    dev.restart();
    assert_eq!(dev.run(&id)["state"], "running");
    // Does the same again, and the job ends while the coordinator is down.
    dev.kill();
    std::fs::write(&gate, "").unwrap();
    wait_for_no_jobs(&slurm);
    dev.restart();
    let run = dev.succeeds(&id);
    assert_eq!(pids(&starts).len(), 1, "adopted");
    assert_eq!(find_step(&run, "wait").unwrap()["attempts"], 1, "{run:#}");
    assert_eq!(find_step(&run, "last").unwrap()["outputs"]["m"], 14);
    leaves_nothing(&slurm);
}

#[test]
fn killed_controller_costs_no_attempt() {
    let Some((mut slurm, dev)) = start(&ONE) else {
        return;
    };
    let (id, starts, gate) = patient(&dev);
    slurm.kill_controller();
    wait_for("it is missed", DEADLINE, || {
        dev.log()
            .contains("session with the resource manager lost")
            .then_some(())
    });
    // A run that is submitted meanwhile waits, and `explain` names the reason.
    let other = dev.file(
        "other",
        "other = command(run = \"true\")\nworkflow(name = \"other\", flow = start >> other >> end)\n",
    );
    let second = dev.submit(&other, &[]);
    reasons(&dev, &second, "other", "does not answer");
    slurm.restart_controller();
    std::fs::write(&gate, "").unwrap();
    for id in [&id, &second] {
        let run = dev.succeeds(id);
        for step in run["steps"].as_array().unwrap() {
            assert_eq!(step["attempts"], 1, "{run:#}");
        }
    }
    assert_eq!(pids(&starts).len(), 1);
}

#[test]
fn drained_nodes_are_explained_and_used_when_back() {
    let Some((slurm, dev)) = start(&TWO) else {
        return;
    };
    slurm.run(
        "scontrol",
        &[
            "update",
            "NodeName=n1,n2",
            "State=DRAIN",
            "Reason=disk is bad",
        ],
    );
    let id = submit_small(&dev);
    reasons(
        &dev,
        &id,
        "small",
        "node n2 takes no jobs: drain: disk is bad",
    );
    slurm.run("scontrol", &["update", "NodeName=n2", "State=RESUME"]);
    let run = dev.succeeds(&id);
    assert_eq!(find_step(&run, "small").unwrap()["attempts"], 1);

    // Node n2 has one core with two threads. A job gets the whole core. The second step must wait in Meson's
    // queue, because the partition has no room for it.
    let gate = dev.data().join("gate");
    let pair = format!(
        r#"
pair = command(run = "while ! test -e {}; do sleep 0.05; done", resources = {{"cpus": 1, "mem": "64m"}})
workflow(name = "pair", flow = for_each(over = {{"n": range(2)}}, do = pair))
"#,
        gate.display()
    );
    let id = dev.submit(&dev.file("pair", &pair), &[]);
    let pool = wait_for("a step runs", DEADLINE, || {
        let pool = dev.try_json(&["pool"]).ok()?[0].clone();
        (pool["live"] != 0 && pool["starting"] == 0).then_some(pool)
    });
    assert_eq!((&pool["queued"], &pool["live"]), (&json!(1), &json!(1)));
    slurm.run("scontrol", &["update", "NodeName=n1", "State=RESUME"]);
    wait_for("the other one runs on n1", DEADLINE, || {
        let nodes = slurm.run("squeue", &["--noheader", "--states=R", "--format=%N"]);
        (nodes.contains("n1") && nodes.contains("n2")).then_some(())
    });
    std::fs::write(gate, "").unwrap();
    dev.succeeds(&id);
}

#[test]
fn step_that_fits_no_node_gets_the_smallest_change() {
    let Some((_slurm, dev)) = start(&TWO) else {
        return;
    };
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
    let file = dev.file(
        "serve",
        "serve = command(run = \"true\", resources = {\"cpus\": 1, \"mem\": \"64m\", \"ports\": 1})\nworkflow(name = \"serve\", flow = start >> serve >> end)\n",
    );
    let id = dev.submit(&file, &[]);
    let explanation = reasons(&dev, &id, "serve", "Slurm nodes have no ports");
    let first = &explanation["reasons"][0];
    assert_eq!(first["code"], "ports_total", "{explanation:#}");
}

#[test]
fn killed_executor_is_an_infrastructure_failure() {
    let Some((slurm, dev)) = start(&ONE) else {
        return;
    };
    let (id, starts, gate) = patient(&dev);
    let shared = slurm.shared().display().to_string();
    for (pid, line) in processes() {
        if line.contains("meson-executor") && line.contains(&shared) {
            kill_hard(pid);
        }
    }
    started(&starts, 2);
    std::fs::write(&gate, "").unwrap();
    let run = dev.succeeds(&id);
    let wait = find_step(&run, "wait").unwrap();
    assert_eq!(
        (&wait["attempts"], &wait["retries_used"]["platform"]),
        (&json!(2), &json!(1)),
        "{wait:#}"
    );
    assert!(
        nix::sys::signal::kill(Pid::from_raw(pids(&starts)[0]), None).is_err(),
        "the first one's process is gone"
    );
}

#[test]
fn job_cancelled_by_admin_is_infrastructure_failure() {
    let Some((slurm, dev)) = start(&ONE) else {
        return;
    };
    // A job of the same user with an unusual name.
    let odd = slurm.run(
        "sbatch",
        &[
            "--parsable",
            "--mem=1M",
            "--output=/dev/null",
            "--job-name=odd\nname",
            "--wrap=sleep 600",
        ],
    );
    let (id, starts, gate) = patient(&dev);
    slurm.run("scancel", &[odd.trim()]);
    let jobs = wait_for("the odd job is gone", DEADLINE, || {
        let jobs = slurm.live_jobs();
        (jobs.len() == 1).then_some(jobs)
    });
    slurm.run("scancel", &[&jobs[0].0]);
    started(&starts, 2);
    std::fs::write(&gate, "").unwrap();
    let run = dev.ended(&id, DEADLINE);
    let wait = find_step(&run, "wait").unwrap();
    assert_eq!(
        (
            &run["state"],
            &wait["retries_used"]["platform"],
            &wait["retries_used"]["step"]
        ),
        (&json!("succeeded"), &json!(1), &json!(0)),
        "{wait:#}"
    );
}

#[test]
fn missing_partition_is_named_by_explain() {
    let Some(slurm) = Slurm::start(&ONE) else {
        return;
    };
    let dev = Dev::with_pools(&slurm.pool("").replace("\"main\"", "\"nope\""));
    let id = submit_small(&dev);
    reasons(&dev, &id, "small", "Partition nope not found");
}

#[test]
fn step_waits_while_slurm_refuses_all_jobs_of_its_pool() {
    let Some(slurm) = Slurm::start(&ONE) else {
        return;
    };
    slurm.run("scontrol", &["update", "partitionname=main", "reqresv=yes"]);
    let dev = Dev::with_pools(&slurm.pool(""));
    let id = submit_small(&dev);
    reasons(&dev, &id, "small", "correct the pool or Slurm");
    slurm.run("scontrol", &["update", "partitionname=main", "reqresv=no"]);
    dev.succeeds(&id);
    assert_eq!(find_step(&dev.run(&id), "small").unwrap()["attempts"], 1);
}

#[test]
fn jobs_run_as_configured_users_and_clean_scratch() {
    if !meson_tests::needs::as_root() {
        return;
    }
    let Some(slurm) = Slurm::start(&ONE) else {
        return;
    };
    // All users can read this folder.
    let (executor, scratch) = (
        slurm.shared().join("executor"),
        slurm.shared().join("scratch"),
    );
    std::fs::copy(binaries().join("meson-executor"), &executor).unwrap();
    std::fs::create_dir(&scratch).unwrap();
    std::fs::set_permissions(&scratch, std::fs::Permissions::from_mode(0o777)).unwrap();
    let more = format!(
        "user = \"nobody\"\nusers = {{ ml = \"games\" }}\nscratch = \"{}\"",
        scratch.display()
    );
    let pool = slurm.pool(&more).replace(
        &binaries().join("meson-executor").display().to_string(),
        &executor.display().to_string(),
    );
    let dev = Dev::with_pools(&pool);
    let script = r#"
run   = "echo who=\\\"$(id -un)\\\" >> $MESON_OUTPUT; echo pwd=\\\"$PWD\\\" >> $MESON_OUTPUT; echo home=\\\"$HOME\\\" >> $MESON_OUTPUT"
who   = command(run = run, outputs = ["who", "pwd", "home"], retries = 0)
of_ml = command(run = run, outputs = ["who", "pwd", "home"], retries = 0, owner = "ml")
workflow(name = "who", flow = start >> (who | of_ml) >> end)
"#;
    let file = dev.file("who", script);
    let id = dev.submit(&file, &[]);
    let run = dev.succeeds(&id);
    let of_ml = &find_step(&run, "of_ml").unwrap()["outputs"];
    assert_eq!(of_ml["who"], "games");
    let outputs = &find_step(&run, "who").unwrap()["outputs"];
    let nobody = nix::unistd::User::from_name("nobody").unwrap().unwrap();
    assert_eq!(outputs["who"], "nobody");
    assert_eq!(outputs["home"], json!(nobody.dir), "not root's");
    let pwd = outputs["pwd"].as_str().unwrap();
    assert!(pwd.starts_with(&scratch.display().to_string()), "{pwd}");
    wait_for("the scratch folder is empty", DEADLINE, || {
        let left = std::fs::read_dir(&scratch).unwrap().count();
        (left == 0).then_some(())
    });
}

#[test]
fn variables_describe_the_step_and_its_own_gpus() {
    let Some((_slurm, dev)) = start(&TWO) else {
        return;
    };
    let seen = dev.data().join("seen");
    let script = format!(
        r#"
line = "echo $MESON_STEP tasks=$SLURM_NTASKS own=$CUDA_VISIBLE_DEVICES"
of_job = " $(grep -z ^CUDA_VISIBLE /proc/$PPID/environ) >> {seen}"
one = command(run = line + of_job, resources = {{"cpus": 1, "mem": "100m", "gpus": 2}})
pair = command(run = line + of_job, resources = {{"cpus": 1, "mem": "100m", "gpus": 1}}, gang = gang(tasks = 2))
workflow(name = "devices", flow = one >> pair)
"#,
        seen = seen.display()
    );
    dev.succeeds(&dev.submit(&dev.file("devices", &script), &[]));
    let text = std::fs::read_to_string(&seen).unwrap();
    let mut lines = Vec::from_iter(text.lines());
    lines.sort_unstable();
    let expected = [
        "one tasks= own=0,1",
        "pair tasks=2 own=0",
        "pair tasks=2 own=1",
    ];
    assert_eq!(
        lines,
        expected.map(|it| format!("{it} CUDA_VISIBLE_DEVICES=0,1"))
    );
}

#[test]
fn gang_gets_one_job_on_several_nodes() {
    let Some((slurm, dev)) = start(&TWO) else {
        return;
    };
    let starts = dev.data().join("starts");
    let script = format!(
        r#"
train = command(
    run = "echo $SLURM_JOB_ID $MESON_GANG_RANK/$MESON_GANG_SIZE $SLURMD_NODENAME >> {starts}; echo rank=$MESON_GANG_RANK >> $MESON_OUTPUT; while [ $(wc -l < {starts}) -lt 3 ]; do sleep 0.05; done",
    outputs = ["rank"], resources = {{"cpus": 2, "mem": "100m"}}, gang = gang(tasks = 3),
)
workflow(name = "gang", flow = start >> train >> end)
"#,
        starts = starts.display()
    );
    let id = dev.submit(&dev.file("gang", &script), &[]);
    let run = dev.succeeds(&id);
    assert_eq!(find_step(&run, "train").unwrap()["outputs"]["rank"], 0);
    let text = std::fs::read_to_string(&starts).unwrap();
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines.len(), 3, "{lines:?}");
    assert!(lines.iter().all(|it| it.starts_with("1 ")), "{lines:?}");
    let on = |node: &str| lines.iter().filter(|line| line.ends_with(node)).count();
    assert_eq!((on("n1"), on("n2")), (2, 1), "{lines:?}");
    leaves_nothing(&slurm);
}

#[test]
fn later_job_finds_its_input_in_the_cache_of_the_node() {
    let Some(slurm) = Slurm::start(&[("n1", 2, 2000)]) else {
        return;
    };
    let cache = tempfile::tempdir().expect("a folder");
    let pool = slurm
        .pool("")
        .replace("cache = \"\"", &format!("cache = {:?}", cache.path()));
    crate::store::assert_cache_outlasts_restart(Dev::with_pools(&pool));
}

#[test]
fn jobs_run_only_on_the_nodes_of_their_reservation() {
    let Some(slurm) = Slurm::start(&TWO) else {
        return;
    };
    let users = format!("Users={}", meson_tests::slurm::user());
    let reserve = [
        "create",
        "reservation",
        "ReservationName=ml",
        "StartTime=now",
        "Duration=60",
        "Nodes=n1",
        &users,
    ];
    slurm.run("scontrol", &reserve);
    wait_for("Slurm marks the node", DEADLINE, || {
        let node = slurm.run("scontrol", &["show", "node", "n1"]);
        node.contains("RESERVED").then_some(())
    });
    let inside = slurm.pool("name = \"inside\"\nreservation = \"ml\"\npacking = \"pack\"");
    let dev = Dev::with_pools(&(slurm.pool("packing = \"spread\"") + &inside));
    let file = r#"
def step(name, **more):
    return command(name = name, run = "echo node=\\\"$SLURMD_NODENAME\\\" >> $MESON_OUTPUT", outputs = ["node"], **more)
workflow(name = "both", flow = step("inside", pool = "inside") | step("outside"))
"#;
    let run = dev.submit(&dev.file("both", file), &[]);
    let ended = dev.ended(&run, DEADLINE);
    for (step, node) in [("inside", "n1"), ("outside", "n2")] {
        let step = find_step(&ended, step).unwrap();
        assert_eq!(
            (&step["outputs"]["node"], &step["attempts"]),
            (&json!(node), &json!(1)),
            "{ended:#}"
        );
    }
    assert!(dev.check_configuration().status.success());
    slurm.run(
        "scontrol",
        &["update", "NodeName=n1", "State=DRAIN", "Reason=repair"],
    );
    let checked = text(&dev.check_configuration());
    assert!(
        checked.contains("problem  pool inside") && checked.contains("ok       pool default"),
        "{checked}"
    );
}

#[test]
fn step_waits_in_the_queue_of_a_busy_partition() {
    let Some((slurm, dev)) = start(&TWO) else {
        return;
    };
    let occupy = |node| {
        slurm.run(
            "sbatch",
            &[
                "--parsable",
                "--exclusive",
                "--output=/dev/null",
                "--nodelist",
                node,
                "--wrap=sleep 600",
            ],
        )
    };
    let others = ["n1", "n2"].map(occupy);
    let file = r#"
def step(name, **more):
    return command(name = name, run = "echo node=\\\"$SLURMD_NODENAME\\\" >> $MESON_OUTPUT", outputs = ["node"], timeout = "8h", **more)
workflow(name = "busy", flow = step("any") >> step("ssd", where = "attributes.ssd == 'true'") >> step("bad", env = {"MESON_SBATCH": "--uid=0"}))
"#;
    let id = dev.submit(&dev.file("busy", file), &[]);
    reasons(&dev, &id, "any", "Slurm job 3 is pending (Resources)");
    assert_eq!(
        slurm.run("squeue", &["--noheader", "--job=3", "--format=%l"]),
        "8:45:00\n"
    );
    slurm.run("scancel", &[others[1].trim()]);
    reasons(&dev, &id, "ssd", "Slurm job 4 is pending (");
    slurm.run("scancel", &[others[0].trim()]);
    let run = dev.ended(&id, DEADLINE);
    let step = |name| find_step(&run, name).unwrap();
    assert_eq!(
        [
            &step("any")["outputs"]["node"],
            &step("ssd")["outputs"]["node"]
        ],
        ["n2", "n1"]
    );
    assert!(!step("any").to_string().contains("unassigned"), "{run:#}");
    assert_error(step("bad"), "cannot use --uid");
    assert_eq!(step("bad")["attempts"], 1);
}

/// Each rank saves only after a notice. Rank 0 counts the saves.
const SAVES_AT_NOTICE: &str = r#"
import os, time, meson

def train():
    saves = len(os.listdir(meson.checkpoint_dir(of_rank_0=True)))
    print("attempt", os.environ["MESON_ATTEMPT"], "has", saves)
    while not meson.must_stop():
        time.sleep(0.05)
    if os.environ.get("RANK", "0") == "0":
        (meson.checkpoint_dir() / str(saves)).touch()
    meson.checkpoint()
"#;

#[test]
fn all_ranks_save_when_slurm_ends_their_job() {
    let Some((slurm, dev)) = start(&ONE) else {
        return;
    };
    // Slurm checks time limits only every 30 seconds, so the test sends its warning.
    for (tasks, gang, receiver) in [(1, "", "--batch"), (2, "gang = gang(tasks = 2)", "--quiet")] {
        let flow = format!(
            r#"workflow(name = "w", flow = python(name = "train", call = "train.py:train", preemptible = True, retries = 0, {gang}))"#
        );
        let id = dev.submit(
            &dev.workflow("w", &[("w.star", &flow), ("train.py", SAVES_AT_NOTICE)]),
            &[],
        );
        let job_after = |saves: usize| {
            let line = format!("attempt {} has {saves}", saves + 1);
            wait_for(&line, DEADLINE, || {
                let log = text(&dev.mesonctl(&["logs", &id, "train"]));
                (log.matches(&line).count() == tasks).then_some(())
            });
            let name = format!("{id}.train.{}", saves + 1);
            slurm
                .live_jobs()
                .into_iter()
                .find(|it| it.1 == name)
                .unwrap()
                .0
        };
        slurm.run("scancel", &[&job_after(0)]);
        slurm.run("scancel", &[receiver, "--signal=URG", &job_after(1)]);
        job_after(2);
        cancel_run(&dev, &id);
    }
}

#[test]
fn job_of_a_login_node_gets_the_variables_of_the_shell() {
    let Some(slurm) = Slurm::start(&ONE) else {
        return;
    };
    let script = r#"
mesond dev --http 127.0.0.1:0 --slurm nope
echo 'workflow(name = "w", flow = command(name = "s", run = "echo $HF_HOME in job $SLURM_JOB_ID"))' > w.star
mkfifo ready
mesond dev --http 127.0.0.1:0 --slurm main > ready &
exec < ready
read _ MESON_URL
export MESON_URL HF_HOME=/models SLURM_JOB_ID=99
mesonctl logs $(mesonctl run w.star --wait | sed -n 1p)
curl -s --noproxy "*" --cacert meson-data/slurm/coordinator/certificates/ca.pem -w "status %{http_code}" \
    https://localhost:$(cat meson-data/slurm/port)/v1/runs
kill $!
wait
"#;
    let mut shell = std::process::Command::new("sh");
    shell
        .args(["-c", script])
        .current_dir(slurm.shared())
        .env("PATH", meson_tests::path())
        .env("SLURM_CONF", slurm.config());
    let text = text(&shell.output().unwrap());
    assert!(
        text.contains("Partition nope not found") && text.contains("/models in job 1\n"),
        "{text}"
    );
    assert!(text.contains("status 403"), "{text}");
}

#[test]
fn only_outside_reads_cost_a_job_and_repeat_their_readers() {
    let Some((slurm, dev)) = start(&ONE) else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let reader = |name: &str| {
        std::fs::write(path(name), "1").unwrap();
        let run = format!("echo n=$(cat {}) >> $MESON_OUTPUT", path(name));
        format!("{name} = command(run = {run:?}, outputs = [\"n\"], cache = True)\n")
    };
    let sum = r#"sum = command(run = "echo n=$((${{ a.n }} + ${{ b.n }})) >> $MESON_OUTPUT", outputs = ["n"], cache = True)"#;
    let flow = "workflow(name = \"reads\", flow = start >> a >> b >> sum >> end)";
    let reads = format!("{}{}{sum}\n{flow}\n", reader("a"), reader("b"));
    let plain =
        r#"workflow(name = "plain", flow = command(name = "p", run = "true", cache = True))"#;
    let (reads, plain) = (dev.file("reads", &reads), dev.file("plain", plain));
    // Slurm counts its jobs, also this held one.
    let next_job = || {
        let job = slurm.run("sbatch", &["--parsable", "--hold", "--wrap=true"]);
        slurm.run("scancel", &[job.trim()]);
        job.trim().parse::<u32>().unwrap()
    };
    let run_with_jobs = |file: &Path| {
        let before = next_job();
        let run = dev.succeeds(&dev.submit(file, &[]));
        (run, next_job() - before - 1)
    };
    for file in [&reads, &plain] {
        run_with_jobs(file);
    }
    assert_eq!((run_with_jobs(&plain).1, run_with_jobs(&reads).1), (0, 1));

    std::fs::write(path("b"), "20").unwrap();
    let (run, _) = run_with_jobs(&reads);
    let states = ["a", "b", "sum"].map(|it| find_step(&run, it).unwrap()["state"].clone());
    assert_eq!(states, ["memoized", "succeeded", "succeeded"], "{run:#}");
    assert_eq!(find_step(&run, "sum").unwrap()["outputs"]["n"], 21);
}
