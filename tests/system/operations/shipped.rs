//! Each shipped file runs its example, before and after a rolling restart.

use meson_tests::kubernetes::{IMAGE, Kubernetes};
use meson_tests::slurm::Slurm;
use nix::sys::signal::Signal;

use super::site::Site;

pub(super) const HELLO: &str = "$EXAMPLES/hello/hello.star";

fn restart_between_runs(site: &mut Site, example: &str) {
    restart_last_between_runs(site, example, usize::MAX);
}

fn restart_last_between_runs(site: &mut Site, example: &str, count: usize) {
    site.succeeds(example);
    let others = site.urls.len().saturating_sub(count);
    for node in Vec::from_iter(site.urls.keys().copied().skip(others)) {
        site.restart_node(node, Signal::SIGTERM);
    }
    site.succeeds(example);
}

#[test]
fn files_for_one_region_work() {
    for file in ["one-node.toml", "three-nodes.toml"] {
        restart_between_runs(&mut Site::start(file), HELLO);
    }
}

#[test]
fn transfer_to_a_node_that_is_down_is_refused() {
    let mut site = Site::start("three-nodes.toml");
    site.stop_node(3, Signal::SIGKILL);
    let refusal = site.run("! mesonctl cluster transfer 1 3");
    assert!(refusal.contains("node 3 does not answer"), "{refusal}");
    site.until("mesonctl cluster transfer 1 2", "");
}

/// The kills go to a broker that has ended in silence, and the next one has never heard of these attempts.
#[test]
fn cancel_ends_waiting_steps_while_the_broker_moves() {
    let mut site = Site::prepare("three-nodes.toml");
    site.replace("election_min_ms = 150", "election_min_ms = 2000");
    site.replace("election_max_ms = 300", "election_max_ms = 3000");
    site.start_all();
    site.write(
        "w.star",
        "a = command(run = 'true', resources = {'cpus': 64})\nworkflow(name = 'w', flow = a)",
    );
    let shard = site.json("pool")[0]["shard"].as_u64().unwrap();
    let leader = site.json("cluster status")["shards"][shard as usize]["leader"].clone();
    let elsewhere = |run: &String| site.json(&format!("status {run}"))["coordinator"] != leader;
    let run = (0..100)
        .map(|_| site.submit("w.star"))
        .find(elsewhere)
        .unwrap();
    site.until(&format!("mesonctl history {run}"), "waits for resources");
    let other = &site.urls[&(leader.as_u64().unwrap() % 3 + 1)];
    let broker = site.process(leader.as_u64().unwrap());
    broker.signal(Signal::SIGSTOP).unwrap();
    site.run(&format!(
        "curl -sf --json {{}} {other}/v1/runs/{run}/cancel"
    ));
    site.until(
        &format!("curl -s {other}/v1/runs/{run}"),
        r#""state":"cancelled""#,
    );
}

#[test]
fn file_for_five_nodes_works() {
    restart_between_runs(&mut Site::start("five-nodes.toml"), HELLO);
}

#[test]
fn file_for_three_regions_works() {
    let mut site = Site::start("three-regions.toml");
    let count = meson_tests::amount(2, usize::MAX);
    restart_last_between_runs(&mut site, "$EXAMPLES/regions/regions.star", count);
    // Node 3 lacks the replicas of two regions.
    let us = format!("--url {}", site.urls[&3]);
    site.prints(&format!("mesonctl {us} backup whole"), "24 shards");
    site.until_page(3, "/metrics", "meson_shards_without_leader 0");
    site.prints(&format!("mesonctl {us} deploy {HELLO}"), "at home in us");
    let shard = site.shard_of(&site.succeeds("hello"));
    assert!((10..14).contains(&shard), "{shard}");

    for (step, workflow, reason) in [
        ("region = 'europe'", "", "no pool is in region europe"),
        ("", "region = 'eu-west'", "no pool is in region eu-west"),
        ("region = 'eu', pool = 'us'", "", "pool us is in region us"),
    ] {
        site.write(
            "w.star",
            &format!(
                "a = command(run = 'true', {step})\nw = workflow(name = 'w', flow = a, {workflow})"
            ),
        );
        site.write(
            "caller.star",
            "load('w.star', 'w')\ncall = run_workflow(w)\nworkflow(name = 'caller', flow = call)",
        );
        for command in ["run w.star", "deploy w.star", "run caller.star"] {
            site.refuses(&format!("mesonctl {command}"), reason);
        }
    }

    site.stop_agent(1);
    site.write(
        "w.star",
        "a = command(run = 'true', region = ['us', 'asia'])\nworkflow(name = 'w', flow = a)",
    );
    let history = site
        .json(&format!("history {}", site.succeeds("w.star")))
        .to_string();
    assert!(history.contains("it has no agents"), "{history}");
}

/// Starts a file with HTTPS and tokens. Steps reach this machine at `host`.
fn start_secure(site: &mut Site, host: &str) {
    site.replace("coordinator-1.example", host);
    site.urls.insert(
        1,
        site.urls[&1].replace("http://127.0.0.1", &format!("https://{host}")),
    );
    site.start_node(1);
    site.host().until("cat node-1.out", "ready");
    let node = site.node(1);
    let token = node.run("mesonctl token create --role admin --secret data/*/secret 2> /dev/null");
    let ca = node.run("ls $PWD/data/*/certificates/ca.pem");
    site.variables = vec![("MESON_TOKEN", token), ("MESON_CA", ca.trim().to_owned())];
}

#[test]
fn file_for_slurm_works() {
    // The first node is reserved for steps with GPUs.
    let Some(slurm) = Slurm::start(&[("n1", 4, 4000), ("n2", 2, 2000)]) else {
        return;
    };
    let mut site = Site::on_host("slurm.toml");
    site.replace("/shared/meson", slurm.shared().to_str().unwrap());
    site.replace(
        "# slurm_conf = \"/etc/slurm/slurm.conf\"",
        &format!("slurm_conf = {:?}", slurm.config()),
    );
    start_secure(&mut site, "127.0.0.1");
    restart_between_runs(&mut site, HELLO);
}

#[test]
fn file_for_kubernetes_works() {
    let Some(kubernetes) = Kubernetes::start() else {
        return;
    };
    kubernetes.kubectl(&["create", "namespace", "meson"]);
    let mut site = Site::on_host("kubernetes.toml");
    site.replace(
        "s3://example-bucket",
        &format!("file://{}", site.stores().folder.display()),
    );
    site.replace(
        "# kubeconfig = \"kubeconfig\"",
        &format!("kubeconfig = {:?}", kubernetes.kubeconfig("admin")),
    );
    for image in ["python:3.13", "meson:0.7"] {
        site.replace(&format!("registry.example/{image}"), IMAGE);
    }
    start_secure(&mut site, &kubernetes.host());
    restart_between_runs(&mut site, HELLO);
}
