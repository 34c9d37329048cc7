//! `mesonctl cluster prepare` and `mesond install`, as the manual has them.

use std::fs;

use meson_tests::{DEADLINE, amount, available, needs, root, wait_for};

use super::fleet::{Fleet, NODES, address, blocks, name};
use super::run;

/// Leaves on a machine what `apt-get install slurm-wlm` does. The programs and the users are those of the host.
pub(super) const SLURM_PACKAGE: &str = "
    install -d -o munge -g munge -m 711 /var/lib/munge /var/log/munge
    install -d -o slurm -g slurm /var/lib/slurm/slurmctld /var/lib/slurm/slurmd /var/log/slurm
    head -c 128 /dev/urandom >/etc/munge/munge.key; chown munge: /etc/munge/munge.key; chmod 600 /etc/munge/munge.key
    cp /lib/systemd/system/{munge,slurmctld,slurmd}.service /etc/systemd/system
    systemctl enable --now munge slurmctld slurmd";

const CHECK: &str = "mesond check --config /etc/meson/cluster.toml --node 1";

/// Lists the files of Meson on a machine, with their owners and their content.
const FILES: &str = "find /etc/meson /etc/systemd/system/mesond.service -type f -printf '%u %m ' -exec md5sum {} \\; 2>&1 | sort";

pub(super) fn has_slurm() -> bool {
    let unit = std::path::Path::new("/lib/systemd/system/slurmd.service");
    available("slurm", unit.exists())
}

#[test]
fn manual_leads_from_bare_machines_to_the_first_pipeline() {
    let Some(mut fleet) = has_slurm().then(Fleet::new).flatten() else {
        return;
    };
    let [packages, once, each] = blocks("slurm.md", "Set up Slurm on bare machines");
    assert_eq!(packages, "apt-get install --yes slurm-wlm\n");
    NODES
        .into_iter()
        .for_each(|it| drop(run(fleet.on(it), SLURM_PACKAGE)));
    run(fleet.on(NODES[0]), &once);
    NODES
        .into_iter()
        .for_each(|it| drop(run(fleet.on(it), &each)));

    let [programs, commands] = blocks("new-cluster.md", "Set up a new cluster");
    assert!(programs.lines().count() + commands.lines().count() <= 7);
    let (prepare, install) = commands.split_once('\n').unwrap();
    let first = install.lines().next().unwrap();
    fleet.types(&format!(
        "{prepare} --dry-run\ntest ! -e example -a ! -e .config"
    ));
    fleet.types(prepare);
    fleet.types(&first.replace("install", "install --dry-run"));
    run(
        fleet.on(NODES[0]),
        "test ! -e /etc/meson -a ! -e /shared/meson",
    );
    let printed = fleet.types(install);
    assert!(printed.contains("node 3 is ready"), "{printed}");
    let authority_key = run(fleet.on("laptop"), "sed -n 2p example/certs/ca.key");
    fleet.refuses(&format!("grep -rF '{authority_key}' example/machines"), "");

    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    let pipeline = readme
        .split("# file: pipeline.py\n")
        .nth(1)
        .unwrap()
        .split("```")
        .next()
        .unwrap();
    fs::write(fleet.on("laptop").file("pipeline.py"), pipeline).unwrap();
    let [status, trial, token] = blocks("new-cluster.md", "Check it");
    let run_pipeline = format!(
        "timeout {} mesonctl run pipeline.py --wait --force",
        2 * DEADLINE.as_secs()
    );
    let result = fleet.types(&format!("{status}{run_pipeline}"));
    assert!(
        result.contains("rate=0.1 loss=0.0") && !result.contains("does not see"),
        "{result}"
    );
    assert!(
        fleet
            .types(&trial)
            .contains("ok       files in [store] through each node")
    );
    fleet.types(&format!("{token}mesonctl token list | grep ada"));
    fleet.refuses(
        "curl -sSf --cacert example/certs/ca.pem https://node-1:7070/v1/runs",
        "401",
    );

    let state = format!("{FILES}; systemctl show --property MainPID mesond");
    let before = run(fleet.on(NODES[0]), &state);
    assert!(fleet.types(prepare).contains("are up to date"));
    fleet.types(first);
    assert_eq!(run(fleet.on(NODES[0]), &state), before);

    fleet.reboot(&NODES, false);
    fleet.wait_until_well(3);
    fleet.awaits("mesonctl runs --workflow train", "succeeded");
    fleet.types(&format!(
        "timeout {} mesonctl run note.star --wait",
        2 * DEADLINE.as_secs()
    ));
    assert_eq!(spy(&fleet, "default"), "meson-step");
    steps_get_their_own_user_while_they_run(&fleet, prepare, install);
}

/// Prints its user, and each private file of a coordinator that it can read. All nodes of this Slurm are coordinators.
const SPY: &str = r#"
look = command(owner = "OWNER", run = """
id -un; test -f /etc/meson/certs/secret || exit
find /etc/meson/certs /etc/meson/cluster.toml* /var/lib/meson/data /shared/meson/store -type f -readable 2>/dev/null | head -n 3
""")
workflow(name = "spy", flow = look)
"#;

/// Returns the log of [`SPY`].
fn spy(fleet: &Fleet, owner: &str) -> String {
    fs::write(
        fleet.on("laptop").file("spy.star"),
        SPY.replace("OWNER", owner),
    )
    .unwrap();
    fleet.types(&format!(
        "timeout {} mesonctl run spy.star --wait",
        DEADLINE.as_secs()
    ));
    run(fleet.on("laptop"), "mesonctl logs last look")
}

/// Goes back to the one user that release 0.6 has prepared, and then follows the upgrade step.
fn steps_get_their_own_user_while_they_run(fleet: &Fleet, prepare: &str, install: &str) {
    fleet.types(&format!(
        "sed -i s/meson-step/meson/ example/cluster.toml\n{prepare}"
    ));
    assert!(
        fleet
            .types(install)
            .contains("warning  users: the steps of pool default can read")
    );
    fleet.awaits(
        &format!("{} https://node-2:7070/health", fleet.curl()),
        "can read the cluster's secret",
    );
    assert!(spy(fleet, "default").starts_with("meson\n/etc/meson/certs/"));
    fleet.refuses(
        "mesonctl owner set finance --private",
        "could read its files",
    );

    let wait = "id -un; until test -e /tmp/gate; do sleep 0.2; done";
    let file =
        format!("workflow(name = 'wait', flow = command(name = 'a', run = '{wait}', retries = 0))");
    fs::write(fleet.on("laptop").file("wait.star"), file).unwrap();
    let start_waiting = |user: &str| {
        let id = run(fleet.on("laptop"), "mesonctl run wait.star");
        fleet.awaits(&format!("mesonctl logs {id}"), user);
        id
    };
    let earlier = start_waiting("meson\n");
    let [_, change] = blocks("security.md", "Give steps their own user");
    fleet.types("sed -i '/^user = /a users.finance = \"games\"' example/cluster.toml");
    fleet.types(&change);
    fleet.wait_until_well(3);
    NODES
        .into_iter()
        .for_each(|it| drop(run(fleet.on(it), "touch /tmp/gate")));
    fleet.types(&format!(
        "timeout {} mesonctl status {earlier} --watch",
        DEADLINE.as_secs()
    ));
    assert_eq!(
        run(fleet.on("laptop"), &format!("mesonctl logs {earlier}")),
        "meson"
    );

    fleet.refuses("mesonctl owner set ml --private", "a user of its own");
    fleet.types("mesonctl owner set finance --private");
    assert_eq!(spy(fleet, "finance"), "games");
    NODES
        .into_iter()
        .for_each(|it| drop(run(fleet.on(it), "rm /tmp/gate")));
    let cancelled = start_waiting("meson-step");
    fleet.types(&format!("mesonctl cancel {cancelled}"));
    fleet.awaits(&format!("mesonctl status {cancelled}"), "cancelled");
    // Slurm can keep a job from before the power cut for much longer. `find` fails if a folder vanishes while it reads it.
    let left = format!(
        "squeue --noheader --name {earlier}.a.1,{cancelled}.a.1; find /shared/meson/spool -name '*.a.1' || echo failed"
    );
    wait_for("nothing is left", DEADLINE, || {
        run(fleet.on(NODES[0]), &left).is_empty().then_some(())
    });
}

#[test]
fn machines_with_new_addresses_replace_and_join_under_load() {
    let Some(mut fleet) = Fleet::installed(address) else {
        return;
    };
    let mut hosts = NODES.map(|it| address(fleet.on(it))).to_vec();
    let [replace] = blocks("nodes.md", "Replace a machine");
    fleet.start_load();
    for (index, old) in NODES.into_iter().enumerate().take(amount(1, 3)) {
        let new = format!("new-{index}");
        fleet.add(&new);
        let new = address(fleet.on(&new));
        let commands = replace
            .replace("node-3", &hosts[index])
            .replace("node-4", &new);
        fleet.refuses(
            commands.lines().next().unwrap(),
            "drain and stop that node first",
        );
        fleet.machines.get_mut(old).unwrap().wipe().unwrap();
        fleet.types(&commands);
        hosts[index] = new;
        fleet.wait_until_well(3);
    }

    fleet.add("node-4");
    hosts.push("node-4".to_owned());
    let [add] = blocks("nodes.md", "Add a coordinator");
    fleet.types(&add.replace("node-1,node-2,node-3,node-4", &hosts.join(",")));
    fleet.wait_until_well(4);
    fleet.end_load(&hosts);
    fleet.types("mesonctl cluster verify");
}

#[test]
fn install_restarts_a_node_whose_program_was_replaced() {
    let Some(fleet) = Fleet::installed(name) else {
        return;
    };
    fleet.wait_until_well(3);
    let running = "tail -c 4 /proc/$(systemctl show --property MainPID --value mesond)/exe";
    for release in ["this", "next"] {
        // As pip does it: another file takes the place of the program.
        let replace = format!(
            "mkdir -p /opt; {{ cat $(command -v mesond); printf {release}; }} >/opt/new; chmod 755 /opt/new; mv /opt/new /opt/program"
        );
        run(fleet.on("node-1"), &replace);
        fleet.awaits(
            "ssh root@node-1 /opt/program install - < example/machines/node-1.toml",
            "node 1 is ready",
        );
        assert_eq!(run(fleet.on("node-1"), running), release);
    }
}

#[test]
fn cluster_returns_after_all_addresses_have_changed() {
    let Some(mut fleet) = Fleet::installed(address) else {
        return;
    };
    let before = run(fleet.on("laptop"), "mesonctl run note.star");
    fleet.types(&format!("mesonctl status {before} --watch"));
    let old = NODES.map(|it| address(fleet.on(it)));
    fleet.reboot(&NODES, true);
    let new = NODES.map(|it| address(fleet.on(it)));
    let pairs = String::from_iter(
        old.iter()
            .zip(&new)
            .map(|(old, new)| format!(" --replace {old}={new}")),
    );
    fleet.types(&format!("mesonctl cluster prepare example{pairs}"));
    new.iter().for_each(|it| drop(fleet.install(it)));

    fleet.wait_until_well(3);
    let shape = fleet.types("mesonctl cluster shape");
    assert!(
        new.iter()
            .all(|it| shape.contains(&format!("https://{it}:7070"))),
        "{shape}"
    );
    fleet.awaits(&format!("mesonctl logs {before}"), &before);
    fleet.types(&format!(
        "timeout {} mesonctl run note.star --wait",
        DEADLINE.as_secs()
    ));
}

#[test]
fn wrong_machines_get_their_cause_and_stay_unchanged() {
    let Some(fleet) = Fleet::prepared(name).filter(|_| needs::program("faketime")) else {
        return;
    };
    let install =
        |host: &str, file: &str| format!("ssh root@{host} mesond install - < {file}.toml");
    fleet.types("mesonctl cluster prepare other --hosts node-1,node-2,node-3 --store /shared/other --pool mesos:http://pool:5050");
    fleet.refuses(
        &install("node-1", "example/machines/node-2"),
        "not a name or an address of this machine",
    );
    fleet.refuses(
        &install("node-1", "example/cluster"),
        "use the file that `mesonctl cluster prepare` has written",
    );
    fleet.install("node-1");
    let before = run(fleet.on("node-1"), FILES);
    fleet.refuses(
        &install("node-1", "other/machines/node-1"),
        "is the secret of another one",
    );
    fleet.refuses(
        &install("node-1", "example/machines/node-2"),
        "this machine is node 1",
    );
    assert_eq!(run(fleet.on("node-1"), FILES), before);

    let (second, shared) = (
        install("node-2", "example/machines/node-2"),
        fleet.shared.display(),
    );
    run(
        fleet.on("node-2"),
        &format!("mount -t tmpfs none {shared}; mkdir /shared/store"),
    );
    fleet.refuses(&second, "does not see its folder /shared/store");
    run(
        fleet.on("node-2"),
        &format!("test -z \"$(ls /shared/store)\"; umount {shared}"),
    );

    let rule = |verb| format!("ip rule {verb} ipproto udp dport 7071 blackhole");
    run(
        fleet.on("node-1"),
        &format!(
            "ip rule add pref 9 lookup local; ip rule delete pref 0; {} pref 1",
            rule("add")
        ),
    );
    fleet.refuses(&second, "open that UDP port");
    run(fleet.on("node-1"), &rule("delete"));
    run(fleet.on("node-2"), "test -z \"$(find /etc/meson -type f)\"");

    fleet.install("node-2");
    fleet.refuses(
        &format!("ssh root@node-1 faketime -f +10m {CHECK}"),
        "ahead of that of the node; synchronize the clocks",
    );
    fleet.install("node-3");
    fleet.wait_until_well(3);

    run(fleet.on("node-1"), &format!("{} pref 1", rule("add")));
    fleet.awaits(
        &format!("ssh root@node-1 {CHECK}"),
        "although both answer over HTTP",
    );
    fleet.types("sed -i s/tokens/tokns/ example/cluster.toml");
    fleet.types("mesonctl --timeout 1 cluster prepare example");
    fleet.refuses(
        &second.replace("install", "install --dry-run"),
        "unknown field `tokns`",
    );
}
