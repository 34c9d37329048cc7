//! The shipped cluster of three coordinators, with its timers.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::Result;
use meson_launcher::machines::{self, Cluster, Machine};
use meson_protocol::api::ClusterView;
use meson_tests::{DEADLINE, wait_for};

use super::{Engine, Marks, now, shell};
use crate::cluster::Plan;

pub(super) const WORK: [&str; 4] = [
    "checkpoints",
    "dynamic-calls",
    "steps-on-a-worker",
    "a-waiting-client",
];

const TRAINING: &str = r#"
import time, meson

@meson.step
def train():
    while True:
        (meson.checkpoint_dir() / "state").write_text(str(time.time()))
        meson.checkpoint()
        with open("MARKS/checkpoints", "a") as marks:
            print(time.time(), file=marks)
        time.sleep(0.1)

@meson.workflow
def training():
    train()
"#;

const DYNAMIC: &str = r#"
import time, meson

@meson.step(warm=True)
def mark():
    with open("MARKS/dynamic-calls", "a") as marks:
        print(time.time(), file=marks)
    time.sleep(0.1)

@meson.workflow(dynamic=True)
def calls():
    while True:
        mark()
"#;

const LOOP: &str = r#"
mark = command(run = "date +%s.%N >> MARKS/steps-on-a-worker; sleep 0.1")
workflow(name = "loop", flow = for_each(over = {"n": range(100000)}, do = mark, max_parallel = 1))
"#;

const NOTHING: &str = r#"workflow(name = "nothing", flow = noop(name = "nothing"))"#;

pub(super) fn start(folder: &Path, plan: &Plan, marks: &Marks) -> Result<Cluster> {
    let machines = machines::Plan {
        programs: plan.bin.clone(),
        is_replicated: true,
        mounts: vec![marks.folder.clone()],
        ..machines::Plan::default()
    };
    let mut cluster = Cluster::start(folder, &machines)?;
    let (laptop, marks) = (&mut cluster.laptop, marks.folder.display().to_string());
    wait_for("the cluster", DEADLINE, || {
        laptop.run(&shell("mesonctl runs")).ok()
    });
    for (file, text) in [
        ("training.py", TRAINING),
        ("calls.py", DYNAMIC),
        ("loop.star", LOOP),
        ("nothing.star", NOTHING),
    ] {
        fs::write(laptop.file(file), text.replace("MARKS", &marks))?;
        laptop.run(&shell(&format!("mesonctl run {file}")))?;
    }
    let client = format!(
        "while sleep 0.1; do if mesonctl run nothing.star --wait; then date +%s.%N >> {marks}/a-waiting-client; fi; done"
    );
    laptop.serve("client", &shell(&client))?;
    Ok(cluster)
}

impl Engine for Cluster {
    const NAME: &str = "Meson";
    const SERVER: &str = "mesond";

    fn nodes(&mut self) -> &mut [Machine] {
        &mut self.nodes
    }

    fn wait_until_whole(&self, marks: &Marks) {
        wait_for("each node leads a shard", DEADLINE, || {
            let view = self
                .laptop
                .run(&shell(
                    "sleep 0.3; curl --silent --max-time 1 node-1:7070/v1/cluster",
                ))
                .ok()?;
            let view: ClusterView = serde_json::from_str(&view).ok()?;
            let leaders: BTreeSet<u64> = view
                .shards
                .iter()
                .map(|it| it.leader)
                .collect::<Option<_>>()?;
            (leaders.len() == 3).then_some(())
        });
        marks.wait_beyond(now());
    }
}
