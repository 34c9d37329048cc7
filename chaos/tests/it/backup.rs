//! A cluster is lost, and new nodes continue from its backup.

use std::{fmt::Write, path::Path, process::Stdio};

use meson_harness::{cluster::free_ports, settings::Settings};
use tokio::process::{Child, Command};

use crate::{
    cluster::alone,
    regions::until,
    upkeep::{Three, bin, json, mesonctl, text},
};

const NODES: [u64; 3] = [4, 5, 6];

/// Writes a configuration for three new nodes in a folder of their own.
fn config(folder: &Path, store: &Path, ports: &[u16]) -> String {
    let user = nix::unistd::User::from_uid(nix::unistd::Uid::effective());
    let user = user.expect("a list of users").expect("a name");
    let mut config = format!(
        r#"
[node]
cluster = "restored"
data = "data-{{node}}"
secret = "secret"
shards = {}
[http]
[store]
url = "file://{}"
[cluster]
certificates = "certs/node-{{node}}"
[[pool]]
masters = ["http://127.0.0.1:1"]
user = "{}"
executor = {{ command = "{}" }}
"#,
        Settings::default().shards,
        store.display(),
        user.name,
        bin().join("meson-executor").display(),
    );
    for (node, ports) in NODES.iter().zip(ports.chunks(2)) {
        let (mesh, http) = (ports[0], ports[1]);
        write!(
            config,
            "[[cluster.member]]\nid = {node}\naddr = \"127.0.0.1:{mesh}\"\nhttp = \"http://127.0.0.1:{http}\"\n"
        )
        .expect("a text");
    }
    let path = folder.join("nodes.toml");
    std::fs::write(&path, config).expect("a file");
    path.display().to_string()
}

fn mesond(arguments: &[&str]) -> Command {
    let mut command = Command::new(bin().join("mesond"));
    command.args(arguments).kill_on_drop(true);
    command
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
    let copied = mesonctl(&three.urls, &["backup", &backup]).await;
    assert!(copied.status.success(), "{}", text(&copied));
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
    let config = config(&folder, &old.join("store"), &ports);
    std::fs::copy(old.join("secret"), folder.join("secret")).expect("the secret");
    let certs = folder.join("certs").display().to_string();
    let made = [
        "certs",
        "init",
        &certs,
        "--cluster",
        "restored",
        "--nodes",
        "4-6",
    ];
    let made = mesonctl("http://127.0.0.1:1", &made).await;
    assert!(made.status.success(), "{}", text(&made));
    for node in NODES {
        let node = node.to_string();
        let restored = ["restore", "--config", &config, "--node", &node, &backup];
        let output = mesond(&restored).output().await.expect("mesond is built");
        assert!(output.status.success(), "{}", text(&output));
        let again = mesond(&restored).output().await.expect("mesond is built");
        assert!(
            text(&again).contains("has data already"),
            "{}",
            text(&again)
        );
    }
    let _nodes: Vec<Child> = NODES
        .iter()
        .map(|node| {
            let log = std::fs::File::create(folder.join(format!("node-{node}.log")));
            mesond(&["start", "--config", &config, "--node", &node.to_string()])
                .stdout(Stdio::null())
                .stderr(log.expect("a log"))
                .spawn()
                .expect("mesond is built")
        })
        .collect();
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
    let bundles = mesonctl(&urls, &["retry", &run, "--from", "a"]).await;
    assert!(bundles.status.success(), "{}", text(&bundles));
    let file = folder.join("new.star");
    let workflow = "a = noop()\nworkflow(name = \"new\", flow = start >> a >> end)\n";
    std::fs::write(&file, workflow).expect("a file");
    let new = mesonctl(&urls, &["run", &file.display().to_string(), "--wait"]).await;
    assert!(new.status.success(), "{}", text(&new));
}
