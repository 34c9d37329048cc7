//! The backups that a cluster writes into its stores.

use nix::sys::signal::Signal::SIGKILL;

use super::disasters::copy_of;
use super::site::Site;

const OFTEN: &str = "\n[backups]\nevery = \"5s\"\nkeep = 2\n\n[[pool]]";

fn back_up_often(site: &mut Site) {
    site.config = site.config.replacen("\n[[pool]]", OFTEN, 1);
    site.configure(&site.config);
}

/// Returns the complete backups in a store, the oldest first.
fn complete(site: &Site, store: &str) -> Vec<String> {
    let script = format!("ls {store}/backups/*/backup.json 2>/dev/null | cut -d / -f 3");
    let listed = site.stores().run(&format!("{script} || true"));
    listed.lines().map(str::to_owned).collect()
}

/// Waits for so many backups that have begun after this call.
fn await_backups(site: &Site, store: &str, count: usize) {
    let mut seen = site.stores().run("date --utc +%FT%H%M%S.%3NZ");
    for _ in 0..count {
        let next = || complete(site, store).pop().filter(|it| *it > seen);
        seen = meson_tests::wait_for("a further backup", meson_tests::DEADLINE, next);
    }
}

#[test]
fn old_backups_go_with_their_checkpoints_and_a_source_stays() {
    let mut site = Site::prepare("one-node.toml");
    back_up_often(&mut site);
    site.start_all();
    let save = "echo weights > $MESON_CHECKPOINT/model; touch $MESON_SAVE";
    let save = format!("{save}; while test -e $MESON_SAVE; do sleep 0.1; done; exit 1");
    site.write(
        "saves.star",
        &format!(
            "fit = command(run = '{save}', retries = 0)\nworkflow(name = 'saves', flow = fit)"
        ),
    );
    let holders = "mesonctl --json store | grep -c '\"backups\"' || true";
    // A failed step keeps its checkpoint.
    let backed_up_run = || {
        let run = site.submit("saves.star");
        site.run(&format!("mesonctl status {run} --watch"));
        await_backups(&site, "store", 1);
        site.prints(holders, "1");
        run
    };
    site.run(&format!("mesonctl delete {}", backed_up_run()));
    site.until(holders, "0");
    site.stores().until("ls store/backups | wc -l", "2");

    let run = backed_up_run();
    site.stop_node(1, SIGKILL);
    let source = complete(&site, "store").pop().unwrap();
    let mut restored = copy_of(&site, "restored", 4);
    back_up_often(&mut restored);
    let restore = "mesond restore --config cluster.toml --node 4";
    let unknown = format!("{restore} 2020-01-01T000000.000Z");
    restored.node(4).refuses(&unknown, &source);
    restored.node(4).run(&format!("{restore} newest"));
    restored.start_all();
    assert_eq!(restored.json(&format!("status {run}"))["state"], "failed");
    restored.run(&format!("mesonctl delete {run}"));
    await_backups(&site, "store", 4);
    assert_eq!(complete(&site, "store")[0], source);
    restored.prints(holders, "1");
}

#[test]
fn missing_backups_are_reported_until_the_next_one() {
    let mut site = Site::prepare("one-node.toml");
    back_up_often(&mut site);
    site.start_all();
    site.stores().until("cat store/cluster.json", "example");
    // A file blocks the folder.
    let block = "rm -rf store/backups; touch store/backups; test -f store/backups && echo blocked";
    site.stores().until(block, "blocked");
    site.until_page(1, "/metrics", "meson_backup_lacking 1");
    site.until("mesonctl cluster status", "cannot back up the cluster");
    site.stores().run("rm store/backups");
    site.until_page(1, "/metrics", "meson_backup_lacking 0");
    assert!(!complete(&site, "store").is_empty());
}

#[test]
fn confined_shards_are_backed_up_and_restored_in_their_region() {
    let mut site = Site::prepare("three-regions.toml");
    back_up_often(&mut site);
    site.start_all();
    site.write(
        "clinic.star",
        "a = noop()\nworkflow(name = 'patients', flow = a, region = 'eu', residency = ['eu', 'eu-west'])",
    );
    site.succeeds("clinic.star");
    await_backups(&site, "store-eu", 1);
    site.kill_nodes(1..=7);
    let newest = complete(&site, "store-eu").pop().unwrap();
    let stores_with = |files: &str| {
        let found = format!("ls */backups/{newest}/{files} | cut -d / -f 1 | sort -u");
        Vec::from_iter(site.stores().run(&found).lines().map(str::to_owned))
    };
    assert_eq!(stores_with("shard-[6-9].*"), ["store-eu"]);
    assert_eq!(stores_with("shard-0.runs").len(), 2);

    let renumbered = site
        .config
        .replace("\nid = ", "\nid = 1")
        .replace("[7]", "[17]");
    site.configure(&renumbered);
    let restore = |node| format!("mesond restore --config cluster.toml --node 1{node} {newest}");
    site.stores().run("mv store-eu/backups away");
    site.node(3).run(&restore(3));
    site.node(1)
        .refuses(&restore(1), "no store that answers has");
    site.stores().run("mv away store-eu/backups");
    site.node(1).run(&restore(1));
}
