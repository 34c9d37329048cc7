//! A cluster is lost, and new nodes continue from its backup.

use std::path::Path;

use meson_harness::settings::Settings;
use meson_launcher::machines::Placement;
use meson_launcher::{Group, Programs, config, free_ports};

use crate::{
    cluster::{alone, bin},
    lost_data::copy,
    regions::until,
    upkeep::{Three, json, mesonctl, succeeds, text},
};

const NODES: [u64; 3] = [4, 5, 6];

/// Starts a machine with the configuration for each new node. Returns their URLs.
fn install(nodes: &mut Group, folder: &Path, store: &Path) -> String {
    let shards = Settings::default().shards;
    let mut config = config::node("restored", "data");
    config += &format!(
        "secret = 'secret'\nshards = {shards}\n[http]\n{}",
        config::OPEN_ACCESS
    );
    config += &config::store(store);
    config += "[cluster]\ncertificates = 'certs'\n";
    let executor = bin().join("meson-executor");
    config += &config::pool(["http://127.0.0.1:1"], &executor, "").expect("a user");
    let urls = NODES.map(|node| {
        let address = nodes
            .add(&format!("node-{node}"), &[store])
            .expect("a machine");
        let ports = free_ports(2).expect("free ports");
        let url = format!("http://{address}:{}", ports[0]);
        config += &config::member(node, format!("{address}:{}", ports[1]), &url);
        url
    });
    for node in NODES {
        std::fs::write(folder.join(format!("node-{node}/node.toml")), &config).expect("a file");
    }
    urls.join(",")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_nodes_continue_from_the_backup_of_a_lost_cluster() {
    let _alone = alone();
    let three = Three::start().await;
    std::fs::write(three.folder.path().join("script.sh"), "true").expect("a file");
    // The new nodes have no agents, so the retry must not wait for a check of outside files.
    let file = three.workflow(
        "a = command(run = \"sh script.sh\", files = [\"script.sh\"], observe = False)\nworkflow(name = \"w\", flow = start >> a >> end)\n",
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
    let (secret, store) = (
        three.cluster.folder().join("secret"),
        three.cluster.store_folder(None),
    );
    let Three {
        cluster,
        folder: _all,
        ..
    } = three;
    cluster.stop().await;

    let placement = Placement::apart(&folder.join("network"), &[bin()]).expect("a network");
    let mut nodes = Group::placed(&folder, placement);
    let urls = install(&mut nodes, &folder, &store);
    let programs = Programs(bin());
    let made = programs.certificates(&folder.join("certs"), "restored", &["--nodes", "4-6"]);
    made.expect("certificates");
    let mesond = |action: &str, node: u64| {
        let mut mesond = programs.mesond(action, "node.toml");
        mesond.args(["--node", &node.to_string()]);
        mesond.current_dir(folder.join(format!("node-{node}")));
        mesond
    };
    for node in NODES {
        let name = format!("node-{node}");
        copy(&secret, &folder.join(&name));
        copy(backup.as_ref(), &folder.join(&name));
        copy(
            &folder.join("certs").join(&name),
            &folder.join(&name).join("certs"),
        );
        let restore = || {
            nodes.placement.on(
                &name,
                mesond("restore", node).arg("backup"),
                meson_launcher::run,
            )
        };
        restore().expect("a restore");
        let again = restore().expect_err("a refusal").to_string();
        assert!(again.contains("has data already"), "{again}");
    }
    for node in NODES {
        let started = nodes.start(&format!("node-{node}"), &mut mesond("start", node));
        started.expect("mesond is built");
    }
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
