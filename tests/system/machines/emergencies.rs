//! A lost majority and a lost cluster, with the commands of the manual.

use super::fleet::{Fleet, NODES, blocks, name};
use super::run;
use super::truth::add_settings;

#[test]
fn rebuilt_machines_join_a_recovered_node_with_their_old_names() {
    let Some(mut fleet) = Fleet::installed(name) else {
        return;
    };
    let [_, recover, add] = blocks("runbooks/majority-lost.md", "Recover");
    fleet.refuses(recover.trim(), "is running; take it out of --lost");
    fleet.wait_until_well(3);
    for lost in &NODES[1..] {
        fleet.machines.get_mut(*lost).unwrap().wipe().unwrap();
    }
    let dry_run = recover.replace("install", "install --dry-run");
    fleet.awaits(dry_run.trim(), "would stop the node");
    fleet.types(&recover);
    assert!(!fleet.types(&recover).contains("stop the node"));

    fleet.rebuild(&NODES[1..]);
    let printed = fleet.types(&add);
    assert!(printed.contains("add node 5 at node-3"), "{printed}");
    fleet.types("mesonctl context add example --context example --secret example/certs/secret");
    fleet.wait_until_well(3);
    fleet.types("mesonctl run note.star --wait");
}

#[test]
fn lost_cluster_returns_from_its_own_backup() {
    let Some(mut fleet) = Fleet::prepared(name) else {
        return;
    };
    add_settings(&fleet, "\n[backups]\nevery = \"10s\"\n");
    fleet.types("mesonctl cluster prepare example");
    NODES.into_iter().for_each(|it| drop(fleet.install(it)));
    fleet.wait_until_well(3);
    let id = fleet.types("mesonctl run note.star 2>/dev/null");
    let id = id.trim();
    fleet.types(&format!("mesonctl status {id} --watch"));
    let log = fleet.types(&format!("mesonctl logs {id}"));
    let newest = "ls /shared/store/backups/*/backup.json 2>/dev/null | tail -n 1";
    let mut seen = run(fleet.on("node-1"), newest);
    // The first one may have begun before the end of the run.
    for _ in 0..2 {
        let next = || Some(run(fleet.on("node-1"), newest)).filter(|it| *it != seen);
        seen = meson_tests::wait_for("a further backup", meson_tests::DEADLINE, next);
    }

    let [restore] = blocks("backup.md", "Restore");
    let lines = Vec::from_iter(restore.lines());
    fleet.refuses(lines[0], "the cluster works");
    fleet.refuses(lines[1], "a restore needs new numbers");
    fleet.machines.get_mut("node-2").unwrap().wipe().unwrap();
    fleet.rebuild(&["node-2"]);
    run(fleet.on("node-1"), "systemctl stop mesond");
    let printed = fleet.types(lines[0]);
    assert!(printed.contains(lines[1]), "{printed}");
    fleet.refuses(lines[1], "node 3 of the old cluster still answers");
    run(fleet.on("node-3"), "systemctl stop mesond");
    fleet.types(&lines[1..].join("\n"));
    assert!(fleet.types(lines[1]).contains("restored already"));

    fleet.wait_until_well(3);
    assert_eq!(fleet.types(&format!("mesonctl logs {id}")), log);
    fleet.types("mesonctl run note.star --wait");
}

#[test]
fn bug_report_has_the_status_and_no_secret() {
    let Some(fleet) = Fleet::prepared(name) else {
        return;
    };
    let hook = "\n[notify.team]\ncommand = [\"/bin/true\", \"--password=hush-hush\"]\n";
    add_settings(&fleet, hook);
    fleet.types("mesonctl cluster prepare example");
    NODES.into_iter().for_each(|it| drop(fleet.install(it)));
    fleet.wait_until_well(3);
    let [command] = blocks("monitoring.md", "Report a bug");
    let secret = fleet.types("cat example/certs/secret");
    for parts in [["\"shards\"", "meson_store_up 1"], ["== log", "== /health"]] {
        fleet.types(&command);
        let report = run(fleet.on("node-1"), "cat node-1.txt");
        for part in parts.into_iter().chain(["[notify.team]", "node-2:7071"]) {
            assert!(report.contains(part), "{part}: {report}");
        }
        assert!(!report.contains("hush") && !report.contains(secret.trim()));
        run(fleet.on("node-1"), "systemctl stop mesond");
    }
}
