//! Many tasks run while each coordinator is killed in turn. The next leader adopts all of them.

use std::{collections::BTreeSet, os::unix::fs::OpenOptionsExt, path::Path};

use meson_harness::settings::Settings;
use nix::{libc::O_NONBLOCK, sys::stat::Mode, unistd::mkfifo};
use serde_json::Value;

use crate::{
    cluster::alone,
    regions::until,
    upkeep::{DEADLINE, Three, json},
};

fn lines(path: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

async fn pool(three: &Three) -> Value {
    json(&three.urls, &["pool"]).await[0].clone()
}

/// Returns whether the broker has a session and knows that all tasks run.
fn has_all(pool: &Value, tasks: usize) -> bool {
    pool["connected"] == true && pool["live"] == tasks && pool["starting"] == 0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_leaders_adopt_all_tasks() {
    let tasks = meson_tests::amount(50, 500);
    let _alone = alone();
    let mut three = Three::start_with(&Settings {
        agents: 5,
        ..Settings::default()
    })
    .await;
    let (starts, gate) = (three.shared("starts"), three.shared("gate"));
    mkfifo(&gate, Mode::S_IRWXU).expect("a gate");
    // Each task writes a line when it starts, and waits until the gate file exists.
    let file = three.workflow(&format!(
        "hold = command(run = \"echo $MESON_TASK >> {}; exec cat {}\", resources = {{\"cpus\": 0.1, \"mem\": \"32m\"}})\n\
         workflow(name = \"hold\", flow = for_each(over = {{\"n\": range({tasks})}}, do = hold))\n",
        starts.display(),
        gate.display()
    ));
    let run = three.submit(&file).await;
    let mut framework = Value::Null;
    until("all run", async || {
        let (begun, pool) = (lines(&starts), pool(&three).await);
        assert!(
            begun.len() <= tasks,
            "a task started twice: {begun:?}\n{pool:#}"
        );
        framework = pool["framework"].clone();
        begun.len() == tasks && has_all(&pool, tasks)
    })
    .await;

    // These include the leaders of the run and of the pool.
    for node in 1..=3 {
        three.cluster.kill_node(node).await.expect("it ran");
        until(
            "the other coordinators have adopted all tasks",
            async || {
                let status = json(&three.urls, &["status", &run]).await;
                status["coordinator"] != node && has_all(&pool(&three).await, tasks)
            },
        )
        .await;
        three.cluster.start_node(node).expect("it starts");
        let healthy = three.cluster.wait_healthy(node, DEADLINE).await;
        healthy.expect("it is healthy again");
    }
    until("it is the same framework", async || {
        pool(&three).await["framework"] == framework
    })
    .await;

    // Opens the gate repeatedly until all tasks have ended.
    until("the run ends", async || {
        // Opening fails if no task is waiting at this moment.
        let mut open = std::fs::File::options();
        drop(open.write(true).custom_flags(O_NONBLOCK).open(&gate));
        json(&three.urls, &["status", &run]).await["state"] != "running"
    })
    .await;
    let status = three.ended(&run).await;
    assert_eq!(status["state"], "succeeded", "{status:#}");
    let begun = lines(&starts);
    let distinct: BTreeSet<&String> = begun.iter().collect();
    assert_eq!((begun.len(), distinct.len()), (tasks, tasks));
    three.cluster.stop().await;
}
