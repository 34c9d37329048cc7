//! Work of operators on a running cluster: rolling restarts, and a node that is away for a while.

use std::{
    path::PathBuf,
    process::Output,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use meson_harness::{cluster::Cluster, history::Recorder, settings::Settings};
use meson_launcher::Programs;
pub(crate) use meson_launcher::text;
use serde_json::Value;
use tokio::{process::Command, sync::watch, time::timeout};

use crate::cluster::{alone, bin, patient};

/// How long a test waits for a state. Tests that pass need far less, even on a slow machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(600);

/// A cluster of three nodes, and a command line that knows all of them.
pub(crate) struct Three {
    pub(crate) cluster: Cluster,
    pub(crate) urls: String,
    pub(crate) folder: tempfile::TempDir,
}

impl Three {
    pub(crate) async fn start() -> Self {
        Self::start_with(&Settings::default()).await
    }

    pub(crate) async fn start_with(settings: &Settings) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let recorder = Recorder::create(&folder.path().join("history"), false).expect("a history");
        let cluster = Cluster::start(
            &bin(),
            &folder.path().join("cluster"),
            &patient(settings.clone()),
            5,
            None,
            &recorder,
        )
        .await
        .expect("the binaries are built: cargo build --workspace --bins");
        let nodes = cluster.directory().nodes;
        let urls = nodes.into_values().collect::<Vec<_>>().join(",");
        Self {
            cluster,
            urls,
            folder,
        }
    }

    /// Returns a path that the agents share with the test.
    pub(crate) fn shared(&self, name: &str) -> PathBuf {
        self.cluster.directory().traces.with_file_name(name)
    }

    pub(crate) fn workflow(&self, text: &str) -> String {
        let path = self.folder.path().join("workflow.star");
        std::fs::write(&path, text).expect("a file");
        path.display().to_string()
    }

    pub(crate) async fn submit(&self, file: &str) -> String {
        meson_tests::run_id(&succeeds(&self.urls, &["run", file]).await)
    }

    pub(crate) async fn ended(&self, run: &str) -> Value {
        let ended = async {
            loop {
                let status = json(&self.urls, &["status", run]).await;
                if status["state"] != "running" {
                    return status;
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let ended = timeout(DEADLINE, ended).await;
        ended.unwrap_or_else(|_| panic!("{run} does not end"))
    }
}

pub(crate) async fn mesonctl(urls: &str, arguments: &[&str]) -> Output {
    let mut command = Command::from(Programs(bin()).mesonctl(urls, arguments));
    command.output().await.expect("mesonctl is built")
}

/// Runs a command of `mesonctl` that must succeed.
pub(crate) async fn succeeds(urls: &str, arguments: &[&str]) -> Output {
    let output = mesonctl(urls, arguments).await;
    assert!(output.status.success(), "{arguments:?}: {}", text(&output));
    output
}

pub(crate) async fn json(urls: &str, arguments: &[&str]) -> Value {
    let output = succeeds(urls, &[arguments, &["--json"]].concat()).await;
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_is_invisible_to_clients() {
    let _alone = alone();
    let mut three = Three::start().await;
    let file = three.workflow(
        "a = command(run = \"true\")\nb = noop()\nworkflow(name = \"roll\", flow = start >> a >> b >> end)\n",
    );
    let over = Arc::new(AtomicBool::new(false));
    let (served, mut accepted) = watch::channel(0_usize);
    let client = tokio::spawn({
        let (over, urls) = (Arc::clone(&over), three.urls.clone());
        async move {
            let mut runs = Vec::new();
            while !over.load(Ordering::Relaxed) {
                let output = mesonctl(&urls, &["run", &file]).await;
                assert!(output.status.success(), "noticed: {}", text(&output));
                let id = text(&output).lines().next().unwrap_or_default().to_owned();
                json(&urls, &["status", &id]).await;
                runs.push(id);
                served.send_replace(runs.len());
            }
            runs
        }
    });
    for node in 1..=3 {
        three
            .cluster
            .stop_node(node)
            .await
            .expect("it ends in order");
        three.cluster.start_node(node).expect("it starts");
        three
            .cluster
            .wait_healthy(node, DEADLINE)
            .await
            .expect("it is healthy again");
        // Each restart happens under load, even if a node is back quickly.
        let before = *accepted.borrow();
        timeout(DEADLINE, accepted.wait_for(|now| *now > before + 1))
            .await
            .expect("the client continues")
            .expect("unnoticed");
    }
    over.store(true, Ordering::Relaxed);
    let runs = timeout(DEADLINE, client)
        .await
        .expect("in time")
        .expect("unnoticed");
    for run in runs {
        let status = three.ended(&run).await;
        assert_eq!(status["state"], "succeeded", "{status:#}");
        // The broker may stop after an attempt's agent was committed and before the launch. Then there is no
        // task to adopt, and the attempt is repeated as an infrastructure failure, at most once.
        let free = status["steps"]
            .as_array()
            .expect("steps")
            .iter()
            .all(|step| {
                let platform = step["retries_used"]["platform"].as_u64().unwrap_or(0);
                platform <= 1 && step["attempts"] == 1 + platform
            });
        if !free {
            let history = mesonctl(&three.urls, &["history", &run]).await;
            panic!("an orderly restart used a retry: {}", text(&history));
        }
    }
    three.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_catches_up_after_a_long_absence() {
    let _alone = alone();
    let mut three = Three::start().await;
    three.cluster.kill_node(3).await.expect("it ran");
    // Each iteration adds some events. `cargo xtask bench` measures a node that is more than a snapshot
    // behind.
    let file = three.workflow(
        "n = noop()\nworkflow(name = \"wide\", flow = start >> for_each(over = {\"i\": range(3000)}, do = n) >> end)\n",
    );
    let wide = three.submit(&file).await;
    assert_eq!(three.ended(&wide).await["state"], "succeeded");
    three.cluster.start_node(3).expect("it starts");
    // The other nodes continue while it catches up.
    let again = three.submit(&file).await;
    assert_eq!(three.ended(&again).await["state"], "succeeded");
    three
        .cluster
        .wait_healthy(3, DEADLINE)
        .await
        .expect("it is healthy again");
    let nodes = three.cluster.directory().nodes;
    let caught_up = async {
        loop {
            let mut committed = Vec::new();
            for url in nodes.values() {
                let view = json(url, &["cluster", "status"]).await;
                let shards = view["shards"].as_array().expect("shards").clone();
                let indexes = shards.iter().map(|shard| shard["commit_index"].as_u64());
                committed.push(indexes.collect::<Vec<_>>());
            }
            if committed.iter().all(|one| *one == committed[0]) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(DEADLINE, caught_up).await.expect("it catches up");
    three.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_gets_the_end_of_a_run_after_a_leader_change() {
    let _alone = alone();
    let three = Three::start().await;
    let gate = three.shared("gate");
    let file = three.workflow(&format!(
        "a = command(run = \"until test -e {}; do sleep 0.05; done\")\nworkflow(name = \"gated\", flow = start >> a >> end)\n",
        gate.display()
    ));
    let run = three.submit(&file).await;
    let running = async {
        loop {
            let status = json(&three.urls, &["status", &run]).await;
            if status["steps"][0]["state"] == "running" {
                return status;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let status = timeout(DEADLINE, running).await.expect("the step runs");
    let shard = status["shard"].as_u64().expect("a shard");
    let from = status["coordinator"].as_u64().expect("a coordinator");
    let to = from % 3 + 1;
    // The coordinator that leads the run now, at a time after its last change.
    let url = three.cluster.directory().nodes[&from].clone();
    let history = json(&url, &["history", &run]).await;
    let last = history.as_array().and_then(|events| events.last());
    let last = last.expect("events")["seq"].as_u64().expect("a number");
    let client = meson_launcher::http::plain().build().expect("a client");
    let poll = client.get(format!("{url}/v1/runs/{run}/events?after={last}&wait=25"));
    let poll = tokio::spawn(poll.send());
    let (shard, to) = (shard.to_string(), to.to_string());
    succeeds(&three.urls, &["cluster", "transfer", &shard, &to]).await;
    std::fs::write(&gate, "").expect("a file");
    let news = timeout(DEADLINE, poll)
        .await
        .expect("in time")
        .expect("no panic");
    let news: Value = news.expect("an answer").json().await.expect("JSON");
    assert!(
        news.as_array().is_some_and(|events| !events.is_empty()),
        "no answer about the end: {news}"
    );
    three.cluster.stop().await;
}
