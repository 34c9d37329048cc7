//! The cluster of `docs/reference/cluster-by-hand.md`, with each part on its own machine.

use std::fs;
use std::time::SystemTime;

use meson_launcher::machines::{Machine, Plan};
use meson_tests::{DEADLINE, needs, wait_for};

use super::{Apart, run, serve, until};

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
    let plan = Plan {
        is_replicated: true,
        is_secure: true,
        ..Plan::default()
    };
    let Some(mut apart) = Apart::start(plan) else {
        return;
    };
    let (laptop, node) = (&apart.cluster.laptop, &mut apart.cluster.nodes[2]);
    until(
        laptop,
        "export MESON_TOKEN=$(mesonctl token create --role admin --secret certs/secret)
        mesonctl context add example --url https://node-1:7070 --ca certs/ca.pem",
    );
    let nodes_up = |count| format!("test $(mesonctl cluster status | grep -c ' up ') = {count}");
    until(laptop, &nodes_up(3));
    fs::write(laptop.file("rows.star"), WORKFLOW).unwrap();
    count_rows(laptop);

    node.cut_power().unwrap();
    until(laptop, &nodes_up(2));
    count_rows(laptop);

    node.power_on().unwrap();
    until(laptop, &nodes_up(3));
}

/// The step writes down its time, and the time of its agent.
const TICK: &str = r#"
note = command(
    run = "echo $(date -d $AT +%s) $(date +%s) >>/tmp/ticks",
    env = {"AT": "${{ run.scheduled_at }}"},
    where = "hostname == 'agent-1'",
    resources = {"cpus": 0.1, "mem": "32m"},
)
workflow(name = "tick", flow = note, schedule = every("5s", overlap = "allow"))
"#;

const TRAINING: &str = r#"
train = command(
    run = "echo >>/tmp/starts; until test -e /tmp/stop; do sleep 0.2; done",
    where = "hostname == 'agent-1'",
    resources = {"cpus": 0.1, "mem": "32m"},
    timeout = "1h",
)
workflow(name = "training", flow = train)
"#;

/// Waits for the run of a time after now. Fails if any run has started before its time.
fn next_time_has_its_run(agent: &Machine) {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    wait_for("the run of the next time", DEADLINE, || {
        let ticks = run(agent, "touch /tmp/ticks; cat /tmp/ticks");
        let mut is_there = false;
        for (time, started) in ticks.lines().filter_map(|it| it.split_once(' ')) {
            let [time, started] = [time, started].map(|it| it.parse::<u64>().unwrap());
            assert!(
                time <= started,
                "the run for {time} has started at {started}"
            );
            is_there |= time > now;
        }
        is_there.then_some(())
    });
}

#[test]
fn first_node_after_a_power_cut_may_have_a_wrong_clock() {
    let plan = Plan {
        is_replicated: true,
        ..Plan::default()
    };
    let Some(mut apart) = Apart::start(plan).filter(|_| needs::program("faketime")) else {
        return;
    };
    let cluster = &mut apart.cluster;
    let (laptop, agent, nodes) = (&cluster.laptop, &cluster.agents[0], &mut cluster.nodes);
    let nodes_up = |count| format!("test $(mesonctl cluster status | grep -c ' up ') = {count}");
    until(laptop, &nodes_up(3));
    fs::write(laptop.file("tick.star"), TICK).unwrap();
    fs::write(laptop.file("training.star"), TRAINING).unwrap();
    run(
        laptop,
        "mesonctl deploy tick.star; mesonctl run training.star --key once",
    );
    until(agent, "test -e /tmp/starts");
    next_time_has_its_run(agent);

    nodes.iter_mut().for_each(|it| it.cut_power().unwrap());
    nodes[0].power_on().unwrap();
    let ahead = "env FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1 faketime -m -f +3h";
    let start = format!("{ahead} mesond start --config /etc/meson/cluster.toml --node 1");
    serve(&mut nodes[0], "mesond", &start);
    until(laptop, &nodes_up(1));
    for (node, count) in [(1, 2), (2, 3)] {
        nodes[node].power_on().unwrap();
        until(laptop, &nodes_up(count));
        next_time_has_its_run(agent);
    }
    // The node with the wrong clock leads all shards.
    run(
        laptop,
        "mesonctl cluster drain 2; mesonctl cluster drain 3 || test $? = 3",
    );
    until(
        laptop,
        "mesonctl cluster status --json | python3 -c 'import json, sys
assert {it[\"leader\"] for it in json.load(sys.stdin)[\"shards\"]} == {1}'",
    );
    next_time_has_its_run(agent);

    run(agent, "touch /tmp/stop");
    let seconds = DEADLINE.as_secs();
    let wait = format!("timeout {seconds} mesonctl run training.star --key once --wait");
    run(laptop, &wait);
    assert_eq!(run(agent, "wc -l </tmp/starts"), "1");
}
