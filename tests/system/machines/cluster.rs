//! The cluster of `docs/reference/cluster-by-hand.md`, with each part on its own machine.

use std::fs;

use meson_launcher::machines::{Machine, Plan};
use meson_tests::DEADLINE;

use super::{Apart, run, until};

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
