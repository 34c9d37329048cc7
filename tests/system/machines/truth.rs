//! No node has its own store, its own settings or its own authority.

use std::fs;

use meson_tests::{DEADLINE, wait_for};

use super::fleet::{Fleet, NODES, blocks, name};
use super::{run, until};

const CHECK: &str = "ssh root@node-1 mesond check --config /etc/meson/cluster.toml --node 1";
const LACKS: &str = "node 1 does not see the cluster's [store]";
const STATUS: &str = "mesonctl --json cluster status";

#[test]
fn node_without_the_store_writes_nothing_and_serves_all() {
    let Some(mut fleet) = Fleet::installed(name) else {
        return;
    };
    let (curl, shared) = (fleet.curl(), fleet.shared.display().to_string());
    let health = |node: u64| format!("{curl} https://node-{node}:7070/health");
    fleet.start_load();
    // The folder below the mount is ready for writes.
    run(
        fleet.on("node-1"),
        &format!("mkdir -p /bare/store; chown meson /bare/store; mount --bind /bare {shared}"),
    );
    fleet.awaits(&health(2), LACKS);
    fleet.awaits(&health(1), "mount or restore the store");
    fleet.refuses(CHECK, "it has lost its content or its mount");

    // A rebuilt node does not remember the store.
    run(
        fleet.on("node-1"),
        "systemctl stop mesond; rm -r /var/lib/meson/data/*",
    );
    let check = fleet.refuses(CHECK, "it has lost its content or its mount");
    assert!(
        check.contains("ok       start: the node has no data, and copies"),
        "{check}"
    );
    run(fleet.on("node-1"), "systemctl start mesond");
    fleet.awaits(&health(1), "mount or restore the store");
    fleet.types("head -c 9000000 /dev/urandom >large");
    let digest = run(
        fleet.on("laptop"),
        "echo sha256:$(sha256sum large | cut -c-64)",
    );
    let file = |node: u64| format!("{curl} --fail https://node-{node}:7070/v1/files/{digest}");
    fleet.types(&format!(
        "{}?bytes=9000000 -T large\n{} | cmp - large\n{} | cmp - large",
        file(1),
        file(1),
        file(3)
    ));
    fleet.end_load(&NODES.map(str::to_owned));
    assert_eq!(run(fleet.on("node-1"), "find /bare -type f"), "");

    // Only a trial can tell a copy from the store. The nodes delete their probes during the copy, which would fail `cp`.
    let copy = "tar -cC /shared --ignore-failed-read store | tar -xC /bare";
    run(
        fleet.on("node-1"),
        &format!("umount {shared}; {copy}; mount --bind /bare {shared}"),
    );
    fleet.wait_until_well(3);
    fleet.refuses(
        &format!("{CHECK} --trial"),
        "node 2 cannot read a file that node 1 has written",
    );
    run(fleet.on("node-1"), &format!("umount {shared}"));
    fleet.types(&format!("{CHECK} --trial"));
}

pub(super) fn add_settings(fleet: &Fleet, text: &str) {
    let file = fleet.on("laptop").file("example/cluster.toml");
    fs::write(&file, fs::read_to_string(&file).unwrap() + text).unwrap();
}

#[test]
fn changed_settings_are_named_until_all_nodes_have_them() {
    let Some(fleet) = Fleet::installed(name) else {
        return;
    };
    add_settings(
        &fleet,
        "[retention]\nruns = '30d'\n[traces]\nendpoint = 'http://me:hunter2@pool:9'\n",
    );
    fleet.types("sed -i s,/shared/store,/shared/new, example/cluster.toml");
    let [change] = blocks("nodes.md", "Change a setting");
    let (prepare, install) = change.split_once('\n').unwrap();
    let install = install.lines().next().unwrap();
    fleet.types(prepare);
    fleet.refuses(install, "there is no folder /shared/new");
    run(fleet.on("node-1"), "mkdir /shared/new");
    fleet.refuses(install, "it is not the store of the cluster");
    let change = change.replace("install -", "install --new-store -");
    let (first, rest) = change.split_at(change.match_indices("ssh").nth(1).unwrap().0);
    let printed = fleet.types(first);
    let runs = "`retention.runs` differs: nodes 2, 3 have 90d, and node 1 has 30d";
    for text in [
        printed,
        fleet.awaits(STATUS, runs),
        fleet.awaits(
            &format!("{} https://node-3:7070/health", fleet.curl()),
            runs,
        ),
    ] {
        assert!(
            text.contains(runs) && text.contains("`traces.endpoint`") && !text.contains("hunter2"),
            "{text}"
        );
    }
    fleet.awaits(
        &format!("{} https://node-2:7070/health", fleet.curl()),
        LACKS,
    );
    let run_note = format!(
        "timeout {} mesonctl run note.star --wait",
        DEADLINE.as_secs()
    );
    fleet.types(&run_note);
    assert!(!fleet.shared.join("new/blobs").exists());

    fleet.types(rest);
    fleet.wait_until_well(3);
    fleet.types(&run_note);
    assert!(fleet.shared.join("new/blobs").exists());
}

#[test]
fn old_file_deletes_nothing_that_another_node_keeps() {
    let Some(fleet) = Fleet::prepared(name) else {
        return;
    };
    add_settings(&fleet, "[retention]\nruns = '1m'\nunused_files = '1m'\n");
    fleet.types("mesonctl cluster prepare example");
    NODES.into_iter().for_each(|it| drop(fleet.install(it)));
    let set_runs = |time: &str| {
        format!(
            "sed -i \"s/^runs = .*/runs = '{time}'/\" /etc/meson/cluster.toml; systemctl restart mesond"
        )
    };
    run(fleet.on("node-3"), &set_runs("forever"));
    fleet.awaits(STATUS, "node 3 has forever");
    run(fleet.on("node-3"), "systemctl stop mesond");

    let submit = |name: &str, option: &str| {
        let workflow = format!("a = noop()\nworkflow(name = '{name}', flow = a, {option})");
        fs::write(fleet.on("laptop").file("w.star"), workflow).unwrap();
        fleet.types(&"mesonctl run w.star --wait\n".repeat(12));
    };
    let count = |name: &str| {
        let (has_succeeded, list) = fleet.tries(&format!("mesonctl runs --workflow {name}"));
        has_succeeded.then(|| list.matches("succeeded").count())
    };
    // The later runs show that the retention has passed over the earlier ones.
    submit("kept", "");
    submit("short", "retention = '2m'");
    wait_for("the later runs are deleted", 3 * DEADLINE, || {
        count("short").filter(|it| *it == 0)
    });
    assert_eq!(count("kept"), Some(12));

    run(fleet.on("node-3"), &set_runs("1m"));
    wait_for("the earlier runs are deleted", DEADLINE, || {
        count("kept").filter(|it| *it == 0)
    });
}

/// It saves checkpoints until the file `done` exists.
const TRAINING: &str = r#"
import os, time, meson
while not os.path.exists("/tmp/done"):
    (meson.checkpoint_dir() / "state").write_text(str(time.time()))
    meson.checkpoint()
    time.sleep(1)
meson.checkpoint()
print("saved after the change")
"#;

#[test]
fn training_outlives_its_certificate_authority() {
    let Some(fleet) = Fleet::installed(name) else {
        return;
    };
    fleet.types("mkdir project");
    fs::write(fleet.on("laptop").file("project/train.py"), TRAINING).unwrap();
    fs::write(
        fleet.on("laptop").file("project/train.star"),
        "a = python(script = 'train.py', retries = 0)\nworkflow(name = 'train', flow = a)",
    )
    .unwrap();
    let id = run(fleet.on("laptop"), "mesonctl run project/train.star");
    fleet.awaits(&format!("mesonctl history {id} --verbose"), "checkpoint");
    let steps: [String; 3] = blocks("certificates.md", "Move to a new authority");
    for step in steps {
        for line in step.lines().map(str::trim) {
            let hosts = if line.contains("root@HOST") {
                &NODES[..]
            } else {
                &NODES[..1]
            };
            hosts
                .iter()
                .for_each(|it| drop(fleet.types(&line.replace("HOST", it))));
        }
    }
    fleet.wait_until_well(3);
    run(fleet.on("pool"), "touch /tmp/done");
    fleet.types(&format!(
        "timeout {} mesonctl status {id} --watch",
        DEADLINE.as_secs()
    ));
    fleet.awaits(&format!("mesonctl logs {id}"), "saved after the change");
    assert_eq!(
        fleet
            .types(&format!("mesonctl --json status {id}"))
            .matches(r#""attempt": 2"#)
            .count(),
        0
    );
    fleet.refuses(
        "curl -sS --cacert example/old-certs/ca.pem https://node-1:7070/livez",
        "certificate",
    );
}

/// Mounts a file system that never answers, like NFS without its server.
const HANG: &str = r#"
import ctypes, os, sys, time
device = os.open("/dev/fuse", os.O_RDWR)
options = f"fd={device},rootmode=40000,user_id=0,group_id=0,allow_other"
assert ctypes.CDLL(None).mount(b"silent", sys.argv[1].encode(), b"fuse", 0, options.encode()) == 0
time.sleep(600)
"#;

#[test]
#[expect(clippy::disallowed_methods, reason = "prints a duration")]
fn node_whose_mount_hangs_hands_its_work_over() {
    let Some(fleet) = Fleet::installed(name) else {
        return;
    };
    fleet.wait_until_well(3);
    fleet.types("mesonctl run note.star --wait");
    // The node with the broker is the worst case.
    let subscribed = |it| {
        run(
            fleet.on(it),
            "grep subscribed /var/log/mesond.log | tail -n 1",
        )
    };
    let (number, host) = (1..).zip(NODES).max_by_key(|it| subscribed(it.1)).unwrap();
    let (node, other) = (fleet.on(host), NODES[number % NODES.len()]);
    fs::write(node.file("hang.py"), HANG).unwrap();
    let shared = fleet.shared.display();
    run(
        node,
        &format!(
            "test -e /dev/fuse || mknod /dev/fuse c 10 229; systemd-run --unit hang python3 $PWD/hang.py {shared}"
        ),
    );
    until(node, "grep -q ^silent /proc/mounts");
    let (hung, seconds) = (std::time::Instant::now(), DEADLINE.as_secs());
    let plain = "workflow(name = 'plain', flow = command(name = 'a', run = 'true'))";
    fs::write(fleet.on("laptop").file("plain.star"), plain).unwrap();
    let files = ["plain.star", "note.star"];
    let runs = files.map(|it| run(fleet.on("laptop"), &format!("mesonctl run {it}")));
    for (file, id) in files.iter().zip(runs) {
        fleet.types(&format!("timeout {seconds} mesonctl status {id} --watch"));
        eprintln!(
            "{file} ends {:.1?} after the mount has hung",
            hung.elapsed()
        );
    }
    fleet.awaits(
        &format!("{} https://{other}:7070/health", fleet.curl()),
        &LACKS.replace('1', &number.to_string()),
    );
    let leaders = format!(
        "import json, sys; print('leads', {number} in [it['leader'] for it in json.load(sys.stdin)['shards']])"
    );
    fleet.awaits(
        &format!("{STATUS} | python3 -c \"{leaders}\""),
        "leads False",
    );
    fleet.types(&format!(
        "timeout {} mesonctl run note.star --wait",
        DEADLINE.as_secs()
    ));

    run(
        node,
        &format!("systemctl stop hang; umount --lazy {shared}"),
    );
    fleet.wait_until_well(3);
}
