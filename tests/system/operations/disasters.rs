//! Runs the commands of the runbooks for disasters, as they are written.

use meson_tests::root;
use nix::sys::signal::Signal::{SIGKILL, SIGTERM};

use super::{shipped::HELLO, site::Site};

/// Returns all `sh` blocks of a page. A further block fails the test, until it runs too.
pub(super) fn commands<const N: usize>(page: &str) -> [String; N] {
    let page = std::fs::read_to_string(root().join("docs/operations").join(page)).unwrap();
    let blocks = page.split("```").filter_map(|it| it.strip_prefix("sh\n"));
    blocks
        .map(str::to_owned)
        .collect::<Vec<_>>()
        .try_into()
        .unwrap()
}

fn is_kept_out(site: &Site, node: u64) {
    site.node(node).refuses(
        &format!("timeout 60 mesond start --config cluster.toml --node {node}"),
        "has replaced node",
    );
}

/// Runs a workflow, and waits until this node has all of it. Returns the run.
fn replicated(site: &Site, workflow: &str, node: u64) -> String {
    let run = site.succeeds(workflow);
    site.until(&format!("mesonctl logs {run}"), "hello");
    site.run(&format!(
        "rm -rf copy; mesonctl --url {} backup copy",
        site.urls[&node]
    ));
    run
}

#[test]
fn one_survivor_continues_without_its_majority() {
    let [backup, _, _, recover] = commands("runbooks/majority-lost.md");
    let mut site = Site::start("three-nodes.toml");
    let run = replicated(&site, HELLO, 1);
    site.node(1).refuses(&recover, "node 1 is running");
    site.stop_node(1, SIGTERM);
    site.node(1)
        .refuses(&recover, "is running; take it out of --lost");
    site.node(1)
        .refuses(&recover.replace("2,3", "9"), "not one of the other members");
    site.stop_node(3, SIGKILL);
    site.node(1)
        .refuses(&recover.replace("2,3", "3"), "each shard has a majority");
    site.stop_node(2, SIGKILL);
    site.start_node(1);
    site.until_page(1, "/metrics", "meson_shards_without_leader 8");

    site.prints(&backup, "may lack their last commits");
    site.stop_node(1, SIGTERM);
    site.node(1).prints(&recover, "steps may run again");
    site.start_node(1);
    site.wait_ready(1);
    site.run("mesonctl cluster status");
    site.prints(&format!("mesonctl logs {run}"), "hello");
    site.succeeds(HELLO);
    is_kept_out(&site, 2);
}

#[test]
fn recovery_uses_the_most_complete_survivor() {
    let mut site = Site::start("five-nodes.toml");
    site.stop_node(1, SIGKILL);
    let run = replicated(&site, HELLO, 2);
    site.kill_nodes(3..=5);
    let recover = |node| format!("mesond recover --config cluster.toml --node {node} --lost 3,4,5");
    site.node(1)
        .prints(&recover(1), "node 2 has the most complete replica");
    site.start_node(1);
    site.stop_node(2, SIGKILL);
    site.node(2).run(&recover(2));
    site.start_node(2);
    site.wait_ready(1);
    assert_eq!(site.json(&format!("status {run}"))["state"], "succeeded");
    site.succeeds(HELLO);
    let digests = |node| {
        format!(
            "curl -s '{}/v1/cluster/replicas?digest=true' | grep -o 'sha256:[0-9a-f]*' > {node}",
            site.urls[&node]
        )
    };
    site.until(&format!("{}; {}; cmp 1 2", digests(1), digests(2)), "");
}

#[test]
fn further_survivor_finds_the_recovery_done() {
    let mut site = Site::start("three-nodes.toml");
    site.succeeds(HELLO);
    site.stop_node(3, SIGKILL);
    site.until("mesonctl cluster remove 3", "");
    site.stop_node(1, SIGTERM);
    site.node(1).prints(
        "mesond recover --config cluster.toml --node 1 --lost 3",
        "done already",
    );
}

/// Edits the configuration as step 2 of the runbook says.
const WITHOUT_EU: &str = r#"perl -0pi -e '
$_ = join "", grep { !/region = "eu"|^\[store.eu\]/ } split /^(?=\[)/m;
s/home = "eu"/home = "us"/g' cluster.toml"#;

#[test]
fn region_is_given_up_for_good() {
    let [backup, _, recover, apply] = commands("runbooks/region-lost.md");
    let mut site = Site::start("three-regions.toml");
    let run = replicated(&site, HELLO, 7);
    site.kill_nodes([1, 2]);
    let deploy = |region: &str| {
        site.write("w.star", &format!("a = noop()\nworkflow(name = 'w', flow = a, region = '{region}', schedule = every('2s'))"));
        site.until("mesonctl deploy w.star", "");
    };
    deploy("eu");
    for url in site.urls.values().skip(2) {
        site.until(
            &format!("curl -s {url}/metrics"),
            "meson_shards_without_leader 4",
        );
        site.until(&format!("curl -sf {url}/readyz"), "");
    }
    site.prints("mesonctl limit list; mesonctl workflows", "shard 6");
    site.host().until("cat node-*.log", "automation failed");
    deploy("us");
    site.until("mesonctl runs --workflow w || test $? = 3", "succeeded");
    site.run("mesonctl schedule pause w");
    site.prints(&backup, "[6, 7, 8, 9] had no leader");

    site.stop_node(7, SIGTERM);
    site.node(7)
        .prints(&recover, "shards 6, 7, 8, 9: continue on nodes 7");
    site.start_node(7);
    (3..=7).for_each(|node| site.wait_ready(node));
    site.run(WITHOUT_EU);
    site.run(&apply);
    assert_eq!(site.json("cluster status")["nodes"][0]["id"], 3);
    assert_eq!(site.json(&format!("status {run}"))["state"], "succeeded");
    site.succeeds(HELLO);
    is_kept_out(&site, 1);
}

/// Returns another site with the secret and the store of this one.
pub(super) fn copy_of(site: &Site, name: &str, node: u64) -> Site {
    let mut copy = site.beside(name, "one-node.toml");
    site.copy(&site.node(1), "data/one-node/secret", &copy.node(1));
    copy.urls = [(node, copy.urls[&1].clone())].into();
    copy
}

#[test]
fn only_a_restore_takes_the_store_from_its_cluster() {
    let [_, restore, drill] = commands("backup.md");
    let mut site = Site::start("one-node.toml");
    let run = replicated(&site, HELLO, 1);
    let waiting = site
        .run(&format!("mesonctl run {HELLO} --pause-before greet"))
        .trim()
        .to_owned();
    site.stores().until("cat store/cluster.json", "example");
    site.run("mesonctl backup backups/2026-12-17");
    let marker = site.stores().read("store/cluster.json");

    let mut trial = copy_of(&site, "trial", 4);
    site.run("cp -r backups/2026-12-17 mixed; cp copy/shard-*.runs mixed");
    site.copy(&site.laptop(), "backups mixed", &trial.node(4));
    let mixed = "mesond restore --config cluster.toml --node 4 --drill mixed";
    trial.node(4).refuses(mixed, "belongs to another backup");
    trial
        .node(4)
        .run(&format!("cp cluster.toml drill.toml; {drill}"));
    trial.start_all();
    trial.prints(
        &format!("mesonctl logs {run}; mesonctl delete {run}; mesonctl resume {waiting}"),
        "hello",
    );
    trial.until(&format!("mesonctl explain {waiting}"), "is a drill");
    assert_eq!(trial.json("pool"), serde_json::json!([]));
    assert_eq!(site.stores().read("store/cluster.json"), marker);

    let mut restored = copy_of(&site, "restored", 4);
    site.copy(&site.laptop(), "backups", &restored.node(4));
    restored
        .node(4)
        .refuses(&restore, "node 1 of the old cluster still answers");
    site.stop_node(1, SIGKILL);
    restored
        .node(4)
        .prints(&restore, "revoked tokens work again");
    restored.start_all();
    restored.prints(&format!("mesonctl logs {run}"), "hello");
    is_kept_out(&site, 1);
    assert_eq!(trial.json(&format!("status {waiting}"))["state"], "running");
}

#[test]
fn copied_configuration_deletes_nothing_in_the_store() {
    let site = Site::start("one-node.toml");
    // With a key, the runs of both clusters have the same id, and so the same logs.
    let keyed = format!("{HELLO} --key same");
    let run = replicated(&site, &keyed, 1);
    site.stores().until("cat store/cluster.json", "example");
    let check = "mesond check --config cluster.toml";
    site.node(1)
        .until(&format!("{check} || true"), "ok       store");

    let mut staging = copy_of(&site, "staging", 1);
    staging
        .node(1)
        .refuses(check, "belongs to the existing cluster");
    staging.start_all();
    staging.until_page(1, "/health", "nothing is deleted in the store");
    staging.prints("mesonctl cluster status", "node 1: nothing is deleted");
    staging
        .node(1)
        .refuses(check, "without its data; stop it, and mount or restore");
    let delete = || staging.run(&format!("mesonctl delete {}", staging.succeeds(&keyed)));
    delete();
    staging.until_page(1, "/metrics", "meson_runs_deleted_total 1");
    site.prints(&format!("mesonctl logs {run}"), "hello");

    staging
        .node(1)
        .run("mesond take-store --config cluster.toml --node 1");
    site.node(1)
        .refuses(check, "belongs to a cluster that is also named");
    staging.until(&format!("mesonctl run {keyed}"), &run);
    delete();
    site.stores()
        .until(&format!("test ! -e store/logs/{run}"), "");
}

#[test]
fn store_that_is_not_mounted_is_reported() {
    let mut site = Site::start("one-node.toml");
    site.node(1)
        .until("cat data/one-node/cluster.json", "store");
    site.stop_node(1, SIGTERM);
    site.stores().run("mv store away");
    site.start_all();
    let health = format!("curl -s {}/health", site.urls[&1]);
    site.until(&health, "mount or restore the store");
    site.node(1).refuses(
        "mesond check --config cluster.toml",
        "it has lost its content or its mount",
    );
    site.node(1).run("mesond take-store --config cluster.toml");
    // The test has no influence on the disk of its machine.
    let others = format!(r#"{health} | sed 's/"[^"]* is nearly full [^"]*"//'"#);
    site.until(&others, r#""problems":[]"#);
}

#[test]
fn restore_replaces_a_task_from_after_the_backup() {
    let [_, restore, _] = commands("backup.md");
    let mut site = Site::start("one-node.toml");
    let workflow = r#"
a = command(run = "echo n=$(cat HERE/value) >> $MESON_OUTPUT", outputs = ["n"])
b = command(run = "echo $$ > HERE/pid-${{ a.n }}; [ ${{ a.n }} = 2 ] || exec sleep 600")
workflow(name = "late", flow = a >> b)
"#;
    site.run("mkdir late; echo 1 > $SHARED/value");
    site.write(
        "late/late.star",
        &workflow.replace("HERE", site.shared("").to_str().unwrap()),
    );
    let run = site.run("mesonctl run late/late.star --pause-before a");
    let run = run.trim();
    site.until(&format!("mesonctl status {run}"), "paused");
    site.run(&format!(
        "mesonctl backup backups/2026-12-17; mesonctl resume {run}"
    ));
    site.until("ls $SHARED", "pid-1");
    site.stop_node(1, SIGKILL);

    site.run("echo 2 > $SHARED/value");
    site.node(1)
        .run("mkdir data/new; cp data/one-node/secret data/new");
    site.copy(&site.laptop(), "backups", &site.node(1));
    site.replace("data/one-node", "data/new");
    site.urls = [(4, site.urls[&1].clone())].into();
    site.node(4).run(&restore);
    site.start_all();
    site.run(&format!("mesonctl resume {run}"));

    site.until("ls $SHARED", "pid-2");
    site.on("agent-0")
        .until("test -e /proc/$(cat $SHARED/pid-1) || echo ended", "ended");
}
