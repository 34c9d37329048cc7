//! A cluster is lost, and new nodes continue from its backup.

use std::path::Path;

use meson_harness::settings::Settings;
use meson_launcher::{Group, Programs, config, free_ports};

use crate::{
    cluster::{alone, bin},
    regions::until,
    upkeep::{Three, json, mesonctl, succeeds, text},
};

const NODES: [u64; 3] = [4, 5, 6];

/// Writes a configuration for three new nodes in a folder of their own.
fn configure(folder: &Path, store: &Path, ports: &[u16]) -> String {
    let shards = Settings::default().shards;
    let mut config = config::node("restored", "data-{node}");
    config += &format!("secret = 'secret'\nshards = {shards}\n[http]\n");
    config += &config::store(store);
    config += "[cluster]\ncertificates = 'certs/node-{node}'\n";
    let executor = bin().join("meson-executor");
    config += &config::pool(["http://127.0.0.1:1"], &executor, "").expect("a user");
    for (node, ports) in NODES.iter().zip(ports.chunks(2)) {
        let [mesh, http] = [0, 1].map(|it| format!("127.0.0.1:{}", ports[it]));
        config += &config::member(*node, mesh, &format!("http://{http}"));
    }
    let path = folder.join("nodes.toml");
    std::fs::write(&path, config).expect("a file");
    path.display().to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_nodes_continue_from_the_backup_of_a_lost_cluster() {
    let _alone = alone();
    let three = Three::start().await;
    std::fs::write(three.folder.path().join("script.sh"), "true").expect("a file");
    let file = three.workflow(
        "a = command(run = \"sh script.sh\", files = [\"script.sh\"])\nworkflow(name = \"w\", flow = start >> a >> end)\n",
    );
    let run = three.submit(&file).await;
    assert_eq!(three.ended(&run).await["state"], "succeeded");
    let history = json(&three.urls, &["history", &run]).await;

    let folder = three.folder.path().join("restored");
    std::fs::create_dir(&folder).expect("a folder");
    let backup = folder.join("backup").display().to_string();
    succeeds(&three.urls, &["backup", &backup]).await;
    let again = mesonctl(&three.urls, &["backup", &backup]).await;
    assert!(text(&again).contains("exists already"), "{}", text(&again));
    let old = three.cluster.folder().to_owned();
    let Three {
        cluster,
        folder: _all,
        ..
    } = three;
    cluster.stop().await;

    let ports = free_ports(6).expect("free ports");
    let config = configure(&folder, &old.join("store"), &ports);
    std::fs::copy(old.join("secret"), folder.join("secret")).expect("the secret");
    let programs = Programs(bin());
    let made = programs.certificates(&folder.join("certs"), "restored", &["--nodes", "4-6"]);
    made.expect("certificates");
    for node in NODES {
        let mut restore = programs.mesond("restore", &config);
        restore.args(["--node", &node.to_string(), &backup]);
        meson_launcher::run(&mut restore).expect("a restore");
        let again = text(&restore.output().expect("mesond is built"));
        assert!(again.contains("has data already"), "{again}");
    }
    let mut nodes = Group::new(&folder);
    for node in NODES.map(|it| it.to_string()) {
        let mut start = programs.mesond("start", &config);
        let started = nodes.start(&format!("node-{node}"), start.args(["--node", &node]));
        started.expect("mesond is built");
    }
    let urls: Vec<String> = ports
        .chunks(2)
        .map(|ports| format!("http://127.0.0.1:{}", ports[1]))
        .collect();
    let urls = urls.join(",");
    until("the new nodes serve the old run", async || {
        mesonctl(&urls, &["status", &run]).await.status.success()
    })
    .await;
    assert_eq!(json(&urls, &["history", &run]).await, history);
    succeeds(&urls, &["retry", &run, "--from", "a"]).await;
    let file = folder.join("new.star");
    let workflow = "a = noop()\nworkflow(name = \"new\", flow = start >> a >> end)\n";
    std::fs::write(&file, workflow).expect("a file");
    succeeds(&urls, &["run", &file.display().to_string(), "--wait"]).await;
}
