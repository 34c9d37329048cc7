//! Changes the shape of a cluster under load, with the commands of `docs/operations/shape.md`.

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};
use serde_json::Value;

use super::{disasters::commands, shipped::HELLO, site::Site};

const FIRST: &str = "replication = 'global'\nshards = 2";

/// The parts of `three-regions.toml`, from which a test writes the file for each stage.
struct Stages {
    head: String,
    members: Vec<String>,
    tail: String,
}

impl Stages {
    fn of(site: &Site) -> Self {
        let (head, rest) = site.config.split_once("# The first group").unwrap();
        let (rest, tail) = rest.split_once("[store]").unwrap();
        let members = rest.split("[[cluster.member]]").skip(1);
        Self {
            head: head.replace("[cluster]\n", "[cluster]\njoin = true\n"),
            members: members
                .map(|it| format!("[[cluster.member]]{it}"))
                .collect(),
            tail: format!("[store]{tail}"),
        }
    }

    /// Writes the file for node 1 without a cluster.
    fn alone(&self, site: &Site) {
        let (node, _) = self.head.split_once("[http]").unwrap();
        let listen = site.urls[&1].replace("http://", "");
        let text = format!(
            "{node}region = 'eu'\nshards = 2\n{}listen = '{listen}'\n{}",
            site.http(),
            self.tail
        );
        site.configure(&text);
    }

    fn write(&self, site: &Site, nodes: &[usize], groups: &[&str]) {
        let groups =
            String::from_iter(groups.iter().map(|it| format!("[[cluster.group]]\n{it}\n")));
        let members = String::from_iter(nodes.iter().map(|it| self.members[it - 1].as_str()));
        site.configure(
            &[&self.head, &groups, &members, &self.tail]
                .map(String::as_str)
                .concat(),
        );
    }
}

/// Starts the nodes 1, 3 and 5, one in each region. `eu` and `us` have a group of their own.
pub(super) fn start_small_regions() -> Site {
    let mut site = Site::prepare("three-regions.toml");
    let mut stages = Stages::of(&site);
    stages.head = stages.head.replace("join = true\n", "");
    let [eu, us] =
        ["eu", "us"].map(|it| format!("home = '{it}'\nreplication = 'regional'\nshards = 1"));
    stages.write(&site, &[1, 3, 5], &[FIRST, &eu, &us]);
    [1, 3, 5].into_iter().for_each(|node| site.start_node(node));
    [1, 3, 5].into_iter().for_each(|node| site.wait_ready(node));
    site
}

fn replicas(site: &Site) -> Vec<Vec<u64>> {
    let shards = site.json("cluster status")["shards"].take();
    let shards = shards.as_array().unwrap().iter();
    shards
        .map(|it| serde_json::from_value(it["replicas"].clone()).unwrap())
        .collect()
}

/// Writes workflows for `us`, whose runs get another group when that region is added.
fn write_workflows(site: &Site) {
    let gate = site.shared("gate").display().to_string();
    for (name, step, more) in [
        ("tick", "noop()".to_owned(), "schedule = every('2s', overlap = 'allow', catchup = '1h')"),
        ("once", "noop()".to_owned(), ""),
        ("follower", "noop()".to_owned(), "triggers = [after('once')]"),
        ("model", "command(run = 'echo weights > $MESON_ARTIFACT_M', produces = artifact('m', id = 'first'))".to_owned(), ""),
        ("long", format!("command(run = 'echo began >> {gate}.log; until [ -e {gate} ]; do sleep 0.2; done')"), ""),
    ] {
        let text = format!("a = {step}\nw = workflow(name = '{name}', flow = a, region = 'us', {more})");
        site.write(&format!("{name}.star"), &text);
    }
    let held =
        format!("echo held-log; touch {gate}.held; until [ -e {gate}.eu ]; do sleep 0.2; done");
    for (name, run, more) in [
        ("anywhere", "echo anywhere-log", ""),
        ("held", held.as_str(), "region = 'eu'"),
    ] {
        let text = format!(
            "a = command(run = '{run}; echo {name}-file > $MESON_ARTIFACT_M', produces = artifact('m', id = '{name}'))\nworkflow(name = '{name}', flow = a, {more})"
        );
        site.write(&format!("{name}.star"), &text);
    }
    site.write("caller.star", "load('model.star', 'w')\na = run_workflow(w)\nworkflow(name = 'caller', flow = a, region = 'us')");
}

#[test]
fn one_node_grows_to_two_regions_and_retires_the_first() {
    let [print, dry_run, apply, cancel] = commands("shape.md");
    let mut site = Site::prepare("three-regions.toml");
    let mut stages = Stages::of(&site);
    stages.alone(&site);
    site.start_node(1);
    site.wait_ready(1);
    write_workflows(&site);
    site.run("for it in tick once follower anywhere held; do mesonctl deploy $it.star; done");
    let keyed = site.succeeds("once --key monday");
    site.succeeds("model.star");
    let long = site.run("mesonctl run long.star 2> /dev/null");
    site.until("cat $SHARED/gate.log", "began");

    // Three nodes. The change waits for the one that does not run yet.
    stages.write(&site, &[1, 2, 7], &[FIRST]);
    site.restart_node(1, SIGTERM);
    site.start_node(2);
    site.prints(&dry_run, "shard 1: add a replica on node 7");
    assert_eq!(replicas(&site), [[1], [1]]);
    site.run(&format!("{} --no-wait", apply.trim()));
    site.until("mesonctl cluster status", "waiting: ");
    site.refuses("mesonctl cluster remove 1", "another change is in progress");
    stages.write(&site, &[1, 2], &[FIRST]);
    site.refuses(&apply, "another change is in progress");
    site.run(&cancel);
    stages.write(&site, &[1, 2, 7], &[FIRST]);
    site.start_node(7);
    site.run(&apply);
    assert_eq!(site.json("cluster shape")["members"][0]["region"], "eu");

    // A second region. Its group needs no restart.
    let us = "home = 'us'\nreplication = 'regional'\nshards = 1\nwitnesses = [7]";
    for (groups, reason) in [
        (
            [FIRST, &us.replace("'us'", "'su'")],
            "set `home` to one of: eu, eu-west, us",
        ),
        (
            [FIRST, &format!("{us}\nreplicas = 4")],
            "the group can use only 3",
        ),
        ([&FIRST.replace('2', "4"), us], "has 2 shards, not 4"),
    ] {
        stages.write(&site, &[1, 2, 3, 4, 7], &groups);
        site.refuses(&apply, reason);
    }
    stages.write(&site, &[1, 2, 3, 4, 7], &[FIRST, us]);
    [3, 4].into_iter().for_each(|node| site.start_node(node));
    site.run(&apply);
    for url in [1, 2, 3, 4, 7].map(|node| &site.urls[&node]) {
        site.until(
            &format!("mesonctl --url {url} --json cluster status"),
            "witnesses",
        );
    }
    assert_eq!(site.succeeds("once --key monday"), keyed);
    let later = site.succeeds("once --key tuesday");
    assert_eq!(
        (site.shard_of(&keyed) < 2, site.shard_of(&later)),
        (true, 2)
    );
    assert_eq!(site.shard_of(&site.succeeds("caller.star")), 2);
    site.until("mesonctl runs --workflow follower | grep -c succeeded", "2");

    // The first region is retired.
    stages.write(&site, &[3, 4, 7], &[FIRST, us]);
    let held = retire_eu(&mut site, apply.trim(), &cancel);
    site.kill_nodes([1, 2]);
    site.until("mesonctl --json cluster status | grep -c '\"zone\"'", "3");
    assert_eq!(replicas(&site), [[3, 4, 7]; 3]);
    site.write("printed.toml", &site.run(&print));
    site.prints("mesonctl cluster apply printed.toml", "already");

    // Nothing is lost or doubled. The step has stayed with its broker, which has moved to the new shard.
    assert_eq!(
        site.json("pool")
            .as_array()
            .unwrap()
            .iter()
            .find(|it| it["name"] == "us")
            .unwrap()["shard"],
        2
    );
    site.run(&format!(
        "touch $SHARED/gate; mesonctl status {} --watch",
        long.trim()
    ));
    assert_eq!(site.run("cat $SHARED/gate.log"), "began\n");
    assert_eq!(site.succeeds("once --key tuesday"), later);
    assert_eq!(
        site.run("mesonctl artifacts fetch m first --to weights > /dev/null 2>&1; cat weights"),
        "weights\n"
    );
    site.run("mesonctl schedule pause tick");
    each_time_has_one_run(&site.json("runs --workflow tick --limit 1000"));

    // The sections of `eu` can go. A node reports the lack of an open store.
    let sections = stages.tail.split("\n\n");
    let gone = ["[store.eu]", "region = \"eu\"", "[store.asia]"];
    let kept = sections.filter(|it| !gone.iter().any(|part| it.contains(part)));
    stages.tail = Vec::from_iter(kept).join("\n\n");
    stages.write(&site, &[3, 4, 7], &[FIRST, us]);
    site.restart_node(3, SIGTERM);
    site.wait_ready(3);
    let third = &site.urls[&3];
    site.until_page(3, "/health", "the cluster uses [store.asia]");
    let health = site.run(&format!("curl -s {third}/health"));
    assert_eq!(health.matches("the cluster uses").count(), 1, "{health}");
    site.prints(&format!("mesonctl --url {third} logs {held}"), "held-log");

    // A backup has the topology.
    site.run("mesonctl backup copy");
    site.kill_nodes([3, 4, 7]);
    site.copy(&site.laptop(), "copy", &site.node(5));
    let restore = "mesond restore --config cluster.toml --node 5 --drill copy";
    stages.write(&site, &[5], &["replication = 'global'\nshards = 3"]);
    site.node(5).refuses(restore, "numbers of shards: 2, 1");
    stages.write(&site, &[5], &[FIRST, "replication = 'global'\nshards = 1"]);
    site.node(5).run(restore);
    site.start_node(5);
    site.wait_ready(5);
    assert_eq!(site.shard_of(&later), 2);
}

/// Applies a file without the members of `eu`, while an attempt runs there. Returns its run.
fn retire_eu(site: &mut Site, apply: &str, cancel: &str) -> String {
    let (held, status) = (site.submit("held"), "mesonctl cluster status");
    site.until("ls $SHARED/gate.held", "");
    for (pool, reason) in [
        ("region = 'eu'", "no other pool would be left"),
        ("name = 'mars'", "runs without pool mars"),
    ] {
        let file = site.read("cluster.toml");
        let (rest, _) = file.split_once("\n[[pool]]").unwrap();
        site.write("bad.toml", &format!("{rest}\n[[pool]]\n{pool}"));
        site.refuses("mesonctl cluster apply bad.toml --close-pools", reason);
    }
    let plan = site.json("cluster apply cluster.toml --dry-run");
    assert_eq!(plan["must_move"], serde_json::json!(["held"]));
    assert_eq!(
        plan["moves"][0],
        "close pool default in eu; close [store.eu]; make pool us in us the default"
    );

    // A cancellation opens the pool again.
    let default_pool =
        |site: &Site| site.json("cluster shape")["places"]["pools"][0]["name"].take();
    site.run(&format!("{apply} --no-wait"));
    assert_eq!(default_pool(site), "us");
    site.until(status, &held);
    site.run(cancel);
    assert_eq!(default_pool(site), "default");

    site.run(&format!("{apply} --no-wait"));
    site.until(status, &held);
    site.refuses("mesonctl run held.star", "no pool is in region eu");
    site.succeeds("anywhere");
    site.stores()
        .run("grep -r anywhere-file store-us && ! grep -r anywhere- store-eu");

    // The copy waits for a store that has lost its content, and another driver continues it.
    site.stores()
        .run("mv store-asia/cluster.json marker; touch $SHARED/gate.eu");
    site.until(status, "cannot use [store.asia]");
    let logs = site
        .host()
        .run("grep -l 'cannot use .store.asia' node-*.log");
    let driver = logs.split(['-', '.']).nth(1).unwrap().parse().unwrap();
    site.stop_node(driver, SIGKILL);
    site.stores().run("mv marker store-asia/cluster.json");
    site.start_node(driver);
    site.until(&format!("MESON_URL={} {apply}", site.urls[&3]), "shape");
    site.stores().run("grep -r held-file store-us");
    let there = format!("MESON_URL={}", site.urls[&3]);
    site.until(&format!("{there} {status}"), "eu (retired, up)");
    site.prints(
        &format!("{there} {apply} --dry-run 2>&1"),
        "must move: held",
    );
    held
}

fn each_time_has_one_run(runs: &Value) {
    let runs = runs["items"].as_array().unwrap();
    let time = |run: &Value| {
        run["scheduled_at"]
            .as_str()
            .unwrap()
            .parse::<meson_core::units::Timestamp>()
            .unwrap()
            .0
    };
    let mut times = Vec::from_iter(runs.iter().map(time));
    times.sort_unstable();
    assert!(
        times.windows(2).all(|it| it[1] - it[0] == 2_000),
        "{times:?}"
    );
    assert!(runs.iter().any(|it| it["shard"] == 2) && runs.iter().any(|it| it["shard"] != 2));
}

#[test]
fn omitted_pool_stays_open_while_it_is_needed() {
    let site = start_small_regions();
    let file = site.read("cluster.toml");
    let (old, _) = file.split_once("[[pool]]\nname = \"us\"").unwrap();
    site.write("old.toml", old);
    let apply = "mesonctl cluster apply old.toml";
    let pools = || {
        let pools = site.json("cluster shape")["places"]["pools"].take();
        Vec::from_iter(
            pools
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it["name"].clone()),
        )
    };
    let gate = site.shared("gate").display().to_string();
    site.write(
        "fit.star",
        &format!(
            "a = command(run = 'touch {gate}.seen; until [ -e {gate} ]; do sleep 0.2; done')\nb = command(run = 'true')\n\
             workflow(name = 'fit', region = 'us', flow = sequence(a, b))"
        ),
    );
    // This workflow can do without `asia`.
    site.write(
        "free.star",
        "a = command(run = 'true', region = ['asia', 'eu'])\nworkflow(name = 'free', flow = a)",
    );
    site.run("mesonctl deploy free.star");
    let run = site.submit("fit.star");
    site.until("ls $SHARED/gate.seen", "");
    let printed = site.run(&format!("{apply} --no-wait"));
    assert_eq!(pools(), ["default", "us"]);
    assert!(
        printed.contains(&run) && printed.contains("--close-pools"),
        "{printed}"
    );
    site.prints(apply, "pools that the file leaves out stay open");
    site.run(&format!(
        "touch $SHARED/gate; mesonctl status {run} --watch"
    ));
    assert_eq!(site.json(&format!("status {run}"))["state"], "succeeded");
    site.prints(&format!("{apply} --dry-run"), "close pool us in us");

    site.run("mesonctl deploy fit.star");
    site.prints(apply, "by workflow fit");
    site.succeeds("fit");
    site.prints(&format!("{apply} --close-pools"), "must move: fit");
    assert_eq!(pools(), ["default"]);
}

#[test]
fn replicas_follow_nodes_that_join_and_leave() {
    let mut site = Site::prepare("three-regions.toml");
    let mut stages = Stages::of(&site);
    let groups = ["replication = 'global'\nshards = 4\nreplicas = 3"];
    stages.head = stages.head.replace("join = true\n", "");
    stages.write(&site, &[1, 3, 5], &groups);
    [1, 3, 5].into_iter().for_each(|node| site.start_node(node));
    site.wait_ready(1);
    let run = site.succeeds(HELLO);

    // The node has its region only in its configuration, and that has no groups.
    // It lacks `join = true`, but the store shows that the cluster exists.
    site.stores().until("cat store/cluster.json", "\"5\"");
    stages.write(&site, &[1, 3, 4, 5], &[]);
    site.start_node(4);
    site.until_page(4, "/health", "it waits to join");
    let addr = stages.members[3].split('"').nth(1).unwrap();
    site.run(&format!(
        "mesonctl cluster join 4 --addr {addr} --http {}",
        site.urls[&4]
    ));
    assert_eq!(site.json("cluster shape")["members"][2]["region"], "us");
    let count = |site: &Site, node| {
        replicas(site)
            .iter()
            .filter(|it| it.contains(&node))
            .count()
    };
    meson_tests::wait_for("five replicas in us", meson_tests::DEADLINE, || {
        let counts = [1, 3, 4, 5].map(|node| count(&site, node));
        (counts == [4, 3, 2, 4]).then_some(())
    });

    // Node 3 erases the replica that node 4 has got.
    site.until(
        &format!(
            "curl -s {}/v1/cluster/replicas | grep -o '\"applied_index\":0' | wc -l",
            site.urls[&3]
        ),
        "1",
    );

    site.stop_node(3, SIGKILL);
    site.run("mesonctl cluster remove 3");
    site.refuses("mesonctl cluster remove 4", "3 replicas need 3 nodes");
    site.until("mesonctl --json cluster status | grep -c '\"zone\"'", "3");
    assert_eq!(site.json(&format!("status {run}"))["state"], "succeeded");
    site.succeeds(HELLO);
}

#[test]
fn changed_groups_in_a_file_hide_no_runs() {
    let mut site = Site::prepare("three-regions.toml");
    let mut stages = Stages::of(&site);
    stages.head = stages.head.replace("join = true\n", "");
    let regional = "home = 'eu'\nreplication = 'regional'\nshards = 2";
    stages.write(&site, &[1, 3], &[regional]);
    site.node(1).refuses(
        "mesond check --config cluster.toml --node 1",
        "the first group has the data",
    );
    stages.write(&site, &[1], &[FIRST, regional]);
    site.start_node(1);
    site.wait_ready(1);
    site.write("w.star", "a = noop()\nworkflow(name = 'w', flow = a)");
    let runs = [(); 6].map(|()| site.succeeds("w.star"));

    stages.write(&site, &[1], &[FIRST, FIRST, regional]);
    site.restart_node(1, SIGTERM);
    site.until_page(1, "/health", "have no effect");
    runs.iter().for_each(|run| assert!(site.shard_of(run) >= 2));
    site.stop_node(1, SIGTERM);

    let start = "timeout 60 mesond start --config cluster.toml --node 1";
    stages.write(&site, &[1], &["replication = 'global'\nshards = 1"; 4]);
    site.node(1).refuses(start, "has 2 shards, not 1");
    site.node(1).refuses(
        "mesond check --config cluster.toml --node 1",
        "has 2 shards, not 1",
    );
    // Like the data of release 0.3.
    site.node(1).run("rm data/1/topology.json");
    site.node(1)
        .refuses(start, "could not be found; restore the former groups");
}
