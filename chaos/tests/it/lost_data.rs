//! A node whose data is incomplete names the reason and repairs itself, while other nodes continue.

use std::path::Path;

use meson_harness::cluster::{Http, Reading};
use serde_json::Value;

use crate::{
    cluster::alone,
    regions::until,
    upkeep::{DEADLINE, Three, json, mesonctl, succeeds, text},
};

pub(crate) fn copy(from: &Path, to: &Path) {
    let copied = std::process::Command::new("cp")
        .arg("-a")
        .args([from, to])
        .status();
    assert!(copied.expect("cp runs").success());
}

async fn works(three: &Three) {
    let file = three.workflow("a = noop()\nworkflow(name = \"w\", flow = start >> a >> end)\n");
    let run = three.submit(&file).await;
    let status = three.ended(&run).await;
    assert_eq!(status["state"], "succeeded", "{status:#}");
}

/// Waits until each shard has its preferred leader, which then stays.
async fn leaders_are_balanced(three: &Three) {
    until("the leaders are balanced", async || {
        let status = json(&three.urls, &["cluster", "status"]).await;
        let shards = status["shards"].as_array().expect("shards");
        let leaders = shards.iter().map(|shard| shard["leader"].as_u64());
        leaders.eq([1, 2, 3, 1].map(Some))
    })
    .await;
}

/// Waits until node 3 has acknowledged all entries. Runs end without it, because the others are a majority.
async fn third_node_is_up_to_date(three: &Three) {
    let http = Http::new().expect("a client");
    let nodes = three.cluster.directory().nodes;
    until("node 3 has acknowledged all entries", async || {
        let metrics = Reading::take(&http, nodes.values()).await.expect("metrics");
        metrics.sum("meson_replication_lag_entries", "peer=\"3\"") == 0.0
    })
    .await;
}

/// Stops node 3, and exchanges its data with another folder.
async fn swap(three: &mut Three, data: &Path, from: &Path) {
    assert!(three.cluster.stop_node(3).await.expect("it stops"));
    let between = from.with_extension("swap");
    for (from, to) in [(data, &*between), (from, data), (&*between, from)] {
        std::fs::rename(from, to).expect("a folder");
    }
}

async fn is_repaired(three: &mut Three, cause: &str) {
    three.cluster.start_node(3).expect("it starts");
    until(cause, async || {
        let status = json(&three.urls, &["cluster", "status"]).await;
        let reason = status["nodes"][2]["last_repair"]["reason"].as_str();
        reason.is_some_and(|it| it.contains(cause))
            && !status.to_string().contains("being repaired")
    })
    .await;
    let healthy = three.cluster.wait_healthy(3, DEADLINE).await;
    healthy.expect("it is healthy");
    works(three).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_lost_or_old_data_repairs_itself() {
    let _alone = alone();
    let mut three = Three::start().await;
    let data = three.cluster.data(3);
    let other = data.with_file_name("other-3");
    works(&three).await;
    assert!(three.cluster.stop_node(3).await.unwrap(), "it was killed");
    copy(&data, &other);

    // With all of its data, the node may join.
    three.cluster.start_node(3).expect("it starts");
    let healthy = three.cluster.wait_healthy(3, DEADLINE).await;
    healthy.expect("it is healthy");
    // Only the leader that received an acknowledgement notices its loss.
    leaders_are_balanced(&three).await;
    for _ in 0..8 {
        works(&three).await;
    }
    third_node_is_up_to_date(&three).await;
    assert!(!data.join("set-aside").exists());
    swap(&mut three, &data, &other).await;
    is_repaired(&mut three, "that this node had acknowledged").await;
    assert!(data.join("set-aside/1/shards/node/db").exists());

    // The disk from before the repair returns.
    swap(&mut three, &data, &other).await;
    is_repaired(&mut three, "which a repair has replaced").await;

    // Without a majority of the others, the node waits.
    for node in [3, 2] {
        assert!(three.cluster.stop_node(node).await.unwrap());
    }
    std::fs::remove_dir_all(data.join("shards")).expect("a folder");
    // It starts on an empty folder, and notices that its own returns.
    let (away, log) = (data.with_file_name("away-3"), three.cluster.log(3));
    let has_logged = |text: &str| std::fs::read_to_string(&log).expect("a log").contains(text);
    std::fs::rename(&data, &away).expect("a folder");
    three.cluster.start_node(3).expect("it starts");
    until("node 3 waits", async || data.join("birth.json").exists()).await;
    std::fs::rename(&data, data.with_file_name("empty-3")).expect("a folder");
    std::fs::rename(&away, &data).expect("a folder");
    until("it reads its own folder", async || {
        has_logged("shards holds nothing")
    })
    .await;
    until("node 1 names the cause", async || {
        let status = json(&three.urls, &["cluster", "status"]).await.to_string();
        status.contains("node 3 is out of service") && status.contains("shards holds nothing")
    })
    .await;
    assert!(three.cluster.stop_node(3).await.unwrap(), "it was killed");
    assert!(!data.join("set-aside/2").exists());
    three.cluster.start_node(2).expect("it starts");
    is_repaired(
        &mut three,
        "shards holds nothing, but this node had data before",
    )
    .await;
    assert!(!has_logged("no longer a member"));

    // The repaired node makes a majority with one other. Both are needed, and the stopped one can be removed.
    assert!(three.cluster.stop_node(1).await.unwrap(), "it was killed");
    works(&three).await;
    let refused = mesonctl(&three.urls, &["cluster", "remove", "2"]).await;
    let said = text(&refused);
    assert!(
        !refused.status.success() && said.contains("node 1 is down"),
        "{said}"
    );
    for (command, code) in [
        (&["cluster", "drain", "2"][..], 3),
        (&["cluster", "status"], 0),
    ] {
        let output = mesonctl(&three.urls, command).await;
        let said = text(&output);
        assert_eq!(output.status.code(), Some(code), "{said}");
        let said = Vec::from_iter(said.split_whitespace()).join(" ");
        assert!(
            said.contains("without node 2, shards 0, 1, 2, 3 would lose"),
            "{said}"
        );
        assert!(!said.contains("you can stop it"), "{said}");
    }
    succeeds(&three.urls, &["cluster", "drain", "2", "--off"]).await;
    succeeds(&three.urls, &["cluster", "remove", "1"]).await;
    works(&three).await;
    three.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_waits_for_a_repair() {
    let _alone = alone();
    let mut three = Three::start().await;
    works(&three).await;
    assert!(three.cluster.stop_node(3).await.unwrap(), "it was killed");
    std::fs::remove_dir_all(three.cluster.data(3)).expect("a folder");
    three.cluster.start_node(3).expect("it starts");
    let (http, nodes) = (
        Http::new().expect("a client"),
        three.cluster.directory().nodes,
    );
    for node in [1, 2, 3] {
        succeeds(
            &three.urls,
            &["cluster", "drain", &node.to_string(), "--wait"],
        )
        .await;
        assert!(
            three.cluster.stop_node(node).await.unwrap(),
            "it was killed"
        );
        // A list of runs needs a majority in each shard.
        let runs = format!("{}/v1/runs", nodes[&(node % 3 + 1)]);
        let listed = http.get_within(&runs, DEADLINE).await.expect("an answer");
        assert!(
            listed
                .json::<Value>()
                .is_some_and(|it| it["items"].is_array()),
            "without node {node}"
        );
        three.cluster.start_node(node).expect("it starts");
    }
    works(&three).await;
    three.cluster.stop().await;
}
