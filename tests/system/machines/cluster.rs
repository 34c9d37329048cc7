//! The cluster of `docs/operations/new-cluster.md`, with each part on its own machine.

use std::fs;
use std::path::Path;
use std::process::Command;

use meson_launcher::machines::Machine;
use meson_tests::{DEADLINE, binaries, root};

use super::{Room, run, serve, until};

const WORKFLOW: &str = r#"
make = command(
    name = "make",
    run = "seq 1000 >$MESON_ARTIFACT_ROWS; touch /tmp/local",
    produces = artifact("rows", id = "rows-${{ run.id }}"),
    where = "hostname == 'agent-1'",
)
use = command(
    name = "use",
    run = "test ! -e /tmp/local && echo $(uname -n) counts $(wc -l <$MESON_INPUT_ROWS)",
    inputs = {"rows": make.rows},
    where = "hostname == 'agent-2'",
)
workflow(name = "rows", flow = start >> make >> use >> end)
"#;

/// Returns the shipped file with the changes that the manual lists.
fn configuration(store: &Path) -> String {
    let shipped = fs::read_to_string(root().join("cluster-config/three-nodes.toml")).unwrap();
    let changed = shipped
        .replace("data/{node}", "/var/lib/meson/data")
        .replace("[http]", "[http]\ntls = true")
        .replace("/var/lib/meson/store", store.to_str().unwrap())
        .replace("127.0.0.1:5050", "master:5050")
        .replace("user = \"meson\"", "user = \"root\"")
        .replace("/usr/local/bin", binaries().to_str().unwrap());
    (1..=3).fold(changed, |text, node| {
        let http = format!("https://node-{node}:7070");
        text.replace(
            &format!("127.0.0.1:717{node}"),
            &format!("node-{node}:7071"),
        )
        .replace(&format!("http://127.0.0.1:707{node}"), &http)
    })
}

/// Gives a coordinator its own copies of the settings and of the keys that it needs.
fn install(node: &Machine, laptop: &Machine, store: &Path) {
    fs::create_dir_all(node.file("/etc/meson/certs")).unwrap();
    fs::write(node.file("/etc/meson/cluster.toml"), configuration(store)).unwrap();
    let mut copy = Command::new("cp");
    copy.arg("-a");
    copy.args(["certs/coordinators", "certs/secret"].map(|it| laptop.file(it)));
    meson_launcher::run(copy.arg(node.file("/etc/meson/certs"))).unwrap();
}

fn start(node: &mut Machine) {
    let id = node.name.trim_start_matches("node-");
    let command = format!("mesond start --config /etc/meson/cluster.toml --node {id}");
    serve(node, "mesond", &command);
}

fn count_rows(laptop: &Machine) {
    let seconds = DEADLINE.as_secs();
    run(
        laptop,
        &format!("timeout {seconds} mesonctl run rows.star --wait"),
    );
    assert_eq!(run(laptop, "mesonctl logs last use"), "agent-2 counts 1000");
}

#[test]
fn cluster_of_the_manual_survives_a_power_cut() {
    let Some(room) = Room::new() else { return };
    let store = room.volume("store");
    let [laptop, mut master] = ["laptop", "master"].map(|it| room.machine(it, &[]));
    let mut agents = ["agent-1", "agent-2"].map(|it| room.machine(it, &[]));
    let mut nodes = ["node-1", "node-2", "node-3"].map(|it| room.machine(it, &[&store]));
    let command = "minimesos master --ip 0.0.0.0 --port 5050 --work-dir /var/lib/mesos";
    serve(&mut master, "master", command);
    for agent in &mut agents {
        let command = "minimesos agent --master http://master:5050 --hostname $(uname -n) --work-dir /var/lib/mesos";
        serve(agent, "agent", command);
    }
    run(&laptop, "mesonctl certs init certs --cluster example");
    for node in &mut nodes {
        install(node, &laptop, &store);
        start(node);
    }
    until(
        &laptop,
        "export MESON_TOKEN=$(mesonctl token create --role admin --secret certs/secret)
        mesonctl context add example --url https://node-1:7070 --ca certs/ca.pem",
    );
    let nodes_up = |count| format!("test $(mesonctl cluster status | grep -c ' up ') = {count}");
    until(&laptop, &nodes_up(3));
    fs::write(laptop.file("rows.star"), WORKFLOW).unwrap();
    count_rows(&laptop);

    nodes[2].cut_power().unwrap();
    until(&laptop, &nodes_up(2));
    count_rows(&laptop);

    nodes[2].power_on().unwrap();
    start(&mut nodes[2]);
    until(&laptop, &nodes_up(3));
}
