//! A node whose data is incomplete is refused or stopped with a clear reason, and other nodes continue.

use std::path::Path;

use meson_harness::cluster::{Http, Reading};

use crate::{
    cluster::alone,
    regions::until,
    upkeep::{DEADLINE, Three, json, mesonctl, succeeds, text},
};

fn copy(from: &Path, to: &Path) {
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_lost_or_old_data_stops_and_others_continue() {
    let _alone = alone();
    let mut three = Three::start().await;
    let nodes = three.cluster.folder().join("nodes");
    let (data, old) = (nodes.join("data-3"), nodes.join("old-3"));
    let log = three.cluster.log(3);
    let said = |text: &str| {
        let log = std::fs::read_to_string(&log).unwrap_or_default();
        log.contains(text)
    };
    works(&three).await;
    until("the cluster knows that it has started", async || {
        let record = std::fs::read_to_string(data.join("birth.json")).unwrap_or_default();
        record.contains("\"grown\": true")
    })
    .await;
    assert!(three.cluster.stop_node(3).await.unwrap(), "it was killed");
    copy(&data, &old);

    std::fs::remove_dir_all(data.join("shards")).expect("a folder");
    three.cluster.start_node(3).expect("it starts");
    until("it reports its missing shards", async || {
        said("shards holds nothing, but this node had data before")
    })
    .await;
    works(&three).await;

    // With all of its data, the node may join.
    std::fs::remove_dir_all(&data).expect("a folder");
    copy(&old, &data);
    three.cluster.start_node(3).expect("it starts");
    let healthy = three.cluster.wait_healthy(3, DEADLINE).await;
    healthy.expect("it is healthy");
    // Only the leader that received an acknowledgement notices its loss.
    leaders_are_balanced(&three).await;
    for _ in 0..8 {
        works(&three).await;
    }
    third_node_is_up_to_date(&three).await;

    // With less than it has acknowledged, the node is refused.
    assert!(three.cluster.stop_node(3).await.unwrap(), "it was killed");
    std::fs::remove_dir_all(&data).expect("a folder");
    copy(&old, &data);
    three.cluster.start_node(3).expect("it starts");
    until("it reports the lost entries", async || {
        said("that this node had acknowledged")
    })
    .await;
    for _ in 0..4 {
        works(&three).await;
    }
    three.cluster.start_node(3).expect("it starts");
    until("it refuses to start again", async || {
        said("is not fit for use")
    })
    .await;
    for node in [1, 2] {
        let healthy = three.cluster.wait_healthy(node, DEADLINE).await;
        healthy.expect("this node had no fault");
    }

    // The remaining two nodes are both needed. The lost one can be removed.
    let refused = mesonctl(&three.urls, &["cluster", "remove", "2"]).await;
    let said = text(&refused);
    assert!(
        !refused.status.success() && said.contains("nodes 3 are down"),
        "{said}"
    );
    succeeds(&three.urls, &["cluster", "remove", "3"]).await;
    works(&three).await;
    three.cluster.stop().await;
}
