//! Damaged files, and replicas that differ.

use std::fs;

use fjall::{Database, KeyspaceCreateOptions, PersistMode};
use nix::sys::signal::Signal::SIGTERM;

use super::{disasters::commands, site::Site};

/// Writes a record into shard 0 of a stopped node, behind the first range of a comparison.
fn plant(site: &Site, node: u64, value: &str) {
    let path = site
        .node(node)
        .folder
        .join(format!("data/{node}/shards/node/db"));
    let database = Database::builder(path).open().unwrap();
    let state = database
        .keyspace("state", KeyspaceCreateOptions::default)
        .unwrap();
    state
        .insert("\0\0\0\0\0\0~filler", vec![0_u8; 4 << 20])
        .unwrap();
    state.insert("\0\0\0\0\0\0~planted", value).unwrap();
    database.persist(PersistMode::SyncAll).unwrap();
}

#[test]
fn differing_replica_leaves_only_if_a_majority_agrees() {
    let [verify] = commands("runbooks/damaged-data.md");
    let verify = format!("{} || echo exit $?", verify.trim());
    let mut site = Site::start("three-nodes.toml");
    site.until("mesonctl cluster verify", "shard 7: nodes [1, 2, 3] agree");
    for (node, value) in [(1, "right"), (2, "wrong"), (3, "right")] {
        site.stop_node(node, SIGTERM);
        plant(&site, node, value);
    }

    let check = "mesond check --config cluster.toml --node 3 || true";
    let third = site.node(3);
    third.prints(check, "ok       data folder");
    let journal = third.folder.join("data/3/shards/node/db/0.jnl");
    let whole = fs::read(&journal).unwrap();
    let mut damaged = whole.clone();
    damaged[0] ^= 1;
    fs::write(&journal, &damaged).unwrap();
    third.prints(check, "0.jnl is damaged at byte 0");
    assert!(fs::read(&journal).unwrap() == damaged);
    fs::write(&journal, whole).unwrap();
    third.run("mv data/3 intact; mkdir data/3; echo { > data/3/topology.json");
    third.prints(check, "problem  data folder: cannot read");
    third.run("rm -r data/3; mv intact data/3");

    site.start_node(1);
    site.start_node(2);
    site.wait_ready(1);
    site.until(&format!("({verify}) > found; cat found"), "exit 1");
    assert!(site.read("found").contains("unknown  shard 1"));
    site.until_page(2, "/health", "shard 0 differ: nodes [1] against [2]");
    site.until_page(1, "/metrics", "meson_shards_differing 1");
    site.prints("mesonctl cluster status", "damaged-data.md");

    // Without a command, node 3 compares its replicas after its start.
    site.start_node(3);
    site.host().until(
        "grep 'trust its data' node-2.log",
        "nodes [1, 3] against [2]",
    );
    assert!(!site.host().read("node-1.log").contains("trust its data"));
}
