//! The shipped file for three regions, with one SeaweedFS in each: one region is cut off, and another is destroyed.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::SocketAddr;

use meson_harness::load::Project;
use meson_harness::proxy::{Network, Shape};
use meson_tests::{DEADLINE, amount, needs};
use serde_json::Value;
use tokio::runtime::Runtime;

use super::{site::Site, stores::with_seaweedfs};

/// A node of each region.
const EU: u64 = 1;
const US: u64 = 3;
const ASIA: u64 = 5;

const TRAINING: &str = "training.py --param rows=@rows";

/// Adds a module of 8 MB to the training. Its content is random, so no store has it.
const ENLARGE: &str = r#"python3 -c "import os; print('WORDS =', repr(os.urandom(4_000_000).hex()))" > words.py
sed -i 's/^    import chaos_package/&, words; assert len(words.WORDS) == 8_000_000/' training.py
grep -q words.WORDS training.py"#;

/// Saves four checkpoints, and fails. Its retry succeeds if it gets the last one.
const SAVING: &str = r#"
save = command(retries = 0, run = """
if [ -e $MESON_CHECKPOINT/state ]; then seq 4 99999 | cmp - $MESON_CHECKPOINT/state; exit; fi
for epoch in 1 2 3 4; do
    seq $epoch 99999 > $MESON_CHECKPOINT/state; touch $MESON_SAVE
    while [ -e $MESON_SAVE ]; do sleep 0.1; done
done
false""")
workflow(name = "saving", region = "us", flow = save)
"#;

/// Checks that `us` frees replaced checkpoints in its store, and keeps the last one.
fn frees_checkpoints(site: &Site) {
    site.write("saving.star", SAVING);
    let (url, other) = (&site.urls[&US], &site.urls[&(US + 1)]);
    let mesonctl = format!("mesonctl --url {url}");
    let run = site.run(&format!("{mesonctl} run saving.star 2> /dev/null"));
    let status = format!("{mesonctl} status {}", run.trim());
    site.until(&format!("{status} --watch; {status}"), "failed");
    let deleted = "grep '^meson_blobs_deleted_total.* [1-9]'";
    site.until(
        &format!("curl -s {url}/metrics {other}/metrics | {deleted}"),
        "",
    );
    site.run(&format!(
        "{mesonctl} retry {}; {status} --watch",
        run.trim()
    ));
}

/// Starts all nodes with a proxy between them.
fn start_with_proxy(site: &mut Site, runtime: &Runtime) -> Network {
    let addresses = site
        .config
        .lines()
        .filter_map(|it| it.strip_prefix("addr = "));
    let addresses = addresses.map(|it| it.trim_matches('"').parse::<SocketAddr>().unwrap());
    let mesh: BTreeMap<u64, SocketAddr> = (1..).zip(addresses).collect();
    let network = runtime
        .block_on(Network::open(site.host_address(), &mesh, 1))
        .unwrap();
    for node in mesh.keys() {
        let mut config = format!("{}\n[cluster.routes]\n", site.config);
        for other in mesh.keys().filter(|it| *it != node) {
            let route = network.route(*node, *other).unwrap();
            writeln!(config, "{other} = \"{route}\"").unwrap();
        }
        site.node(*node).write("cluster.toml", &config);
        site.start_node(*node);
    }
    mesh.keys().for_each(|node| site.wait_ready(*node));
    network
}

/// Returns a script that runs in the folder of a project, and knows only one node.
fn at(site: &Site, node: u64, project: &Project, script: &str) -> String {
    format!(
        "cd {}; export MESON_URL={}; {script}",
        project.label, site.urls[&node]
    )
}

/// Submits a run with a single command, and checks its result. Returns its status.
fn succeeds(site: &Site, node: u64, project: &Project, arguments: &str) -> Value {
    let script = format!(
        "run=$(mesonctl run {arguments})
         timeout {} mesonctl status $run --watch || {{ mesonctl explain $run; false; }}
         mesonctl --json status $run > ../status",
        DEADLINE.as_secs()
    );
    site.run(&at(site, node, project, &script));
    let status: Value = serde_json::from_str(&site.read("status")).unwrap();
    assert_eq!(status["state"], "succeeded", "{status:#}");
    let logs = format!("mesonctl logs {}", status["id"]);
    site.until(&at(site, node, project, &logs), &project.result());
    status
}

/// Checks the state of the cached step, and of the step that installs the requirements.
fn assert_reusable_steps(status: &Value, state: &str) {
    for name in ["prepare", "python_environment"] {
        let mut steps = status["steps"].as_array().unwrap().iter();
        let step = steps.find(|it| it["name"] == name).unwrap();
        assert_eq!(step["state"], state, "{status:#}");
    }
}

fn set_secret(site: &Site, node: u64, edition: u32) {
    let url = &site.urls[&node];
    site.run(&format!(
        "echo only-for-tests-{edition} | mesonctl --url {url} secret set chaos_key"
    ));
}

#[test]
fn region_works_alone_and_champions_survive() {
    if !needs::program("uv") {
        return;
    }
    let Some((mut site, [eu, _us, asia])) = with_seaweedfs() else {
        return;
    };
    let (runtime, root) = (Runtime::new().unwrap(), site.laptop().folder);
    let network = start_with_proxy(&mut site, &runtime);
    let project = |label: &str, region: &str, edition: u32| {
        let project = Project {
            folder: root.join(label),
            label: label.to_owned(),
            region: region.to_owned(),
            edition,
        };
        runtime.block_on(project.write()).unwrap();
        project
    };

    // A commit needs no replica in `us`, so these lag behind.
    for far in [1, 2, 5, 6, 7] {
        for near in [3, 4] {
            network.distance(far, near, Shape::slow(120, 0));
        }
    }
    for edition in 1..=4 {
        let changed = project("changed", "us", edition);
        let script =
            format!("echo 'echo deployment {edition}' >> fit.sh; mesonctl deploy registered.star");
        let deploy = at(&site, EU, &changed, &script);
        // Each of the two changes is sometimes the last one before the run.
        if edition > 2 {
            site.run(&deploy);
            set_secret(&site, EU, edition);
        } else {
            set_secret(&site, EU, edition);
            site.run(&deploy);
        }
        let run = succeeds(
            &site,
            US,
            &changed,
            "chaos_registered_changed --param rows=@rows",
        );
        site.until(
            &format!("mesonctl logs {}", run["id"]),
            &format!("deployment {edition}"),
        );
    }

    // Packets to the other nodes are dropped, and the other stores do not respond. The default store is that of `eu`.
    let alone = project("alone", "us", 4);
    site.run(&at(&site, US, &alone, ENLARGE));
    network.split(&[&[3, 4]]);
    eu.freeze(true);
    asia.freeze(true);
    // The group may need an election, if its witness was the leader.
    site.write(
        "idle.star",
        "idle = noop()\nworkflow(name = 'idle', region = 'us', flow = idle)",
    );
    site.until(
        &at(&site, US, &alone, "mesonctl run ../idle.star --wait"),
        "",
    );
    let runs = ["succeeded", "memoized"].map(|state| {
        let status = succeeds(&site, US, &alone, TRAINING);
        assert_reusable_steps(&status, state);
        status["id"].as_str().unwrap().to_owned()
    });
    // A replaced checkpoint stays for two minutes.
    if amount(false, true) {
        frees_checkpoints(&site);
    }
    eu.freeze(false);
    asia.freeze(false);
    network.heal();
    for node in 1..=7 {
        site.wait_ready(node);
        for run in &runs {
            site.until(
                &at(
                    &site,
                    node,
                    &alone,
                    "mesonctl --json artifacts list chaos_model",
                ),
                run,
            );
            let fetch = format!(
                "rm -f model; mesonctl artifacts fetch chaos_model {run} --to model; cat model"
            );
            site.until(&at(&site, node, &alone, &fetch), &alone.result());
        }
    }

    // Only `eu` has the environment and the cached result of this edition. It is destroyed right after its promotion.
    set_secret(&site, US, 5);
    let homes =
        [(ASIA, "asia"), (US, "us"), (EU, "eu")].map(|(node, it)| (node, project(it, it, 5)));
    let [(_, survivor), _, (_, lost)] = &homes;
    succeeds(&site, EU, lost, TRAINING);
    for (node, home) in &homes {
        succeeds(&site, *node, home, "promotion.star");
    }
    drop(eu);
    site.kill_nodes([1, 2]);
    site.destroy_pool(0);
    for node in 3..=7 {
        for (_, home) in &homes {
            let alias = &home.label;
            let fetch = format!(
                "rm -f model; mesonctl artifacts fetch chaos_champion @{alias} --to model; cat model"
            );
            site.until(
                &at(&site, node, home, &fetch),
                &format!("champion\n{}", home.result()),
            );
        }
    }
    let run = succeeds(&site, ASIA, survivor, TRAINING);

    // The lost region may have a later run, or one with the same short id.
    let run = run["id"].as_str().unwrap();
    for name in ["last", &run.rsplit('-').next().unwrap()[..6]] {
        let shown = site.run(&at(
            &site,
            ASIA,
            survivor,
            &format!("mesonctl status {name}"),
        ));
        assert!(
            shown.contains(run) && shown.contains("warning: "),
            "{shown}"
        );
        let delete = format!("mesonctl delete {name} || test $? = 3");
        site.prints(
            &at(&site, ASIA, survivor, &delete),
            &format!("if you mean {run}"),
        );
    }
}
