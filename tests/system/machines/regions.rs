//! A cluster of three regions goes through each emergency under load, with the commands of the manual.

use std::fs;

use meson_tests::{DEADLINE, amount, binaries, needs, wait_for};

use super::fleet::blocks;
use super::run;
use super::world::{HOSTS, REGIONS, World, put_programs};

const LEFT: [&str; 2] = ["us", "asia"];
const ASIA: &str = "--store asia=s3://meson-asia --pool asia=slurm:main";
const RENEW: &str = "mesonctl context add world --context world --secret world/certs/secret";

/// Its checkpoints need a copy in a second store.
const TRAINING: &str = r#"
import os, socket, time
import meson

@meson.step(region="us")
def fit() -> None:
    with open("LEDGER", "a") as ledger:
        print(os.environ["MESON_RUN"], "us", socket.gethostname(), file=ledger)
    while not os.path.exists("/tmp/enough"):
        (meson.checkpoint_dir() / "state").write_text(str(time.time()))
        meson.checkpoint()
        with open("/tmp/checkpoints", "a") as saved:
            print(file=saved)
        time.sleep(3)

@meson.workflow(region="us", replication="global")
def training():
    fit()
"#;

#[test]
fn three_regions_go_through_each_emergency() {
    let is_long = amount(false, true);
    let earlier = is_long.then(needs::released_programs);
    if earlier == Some(None) {
        return;
    }
    let Some(mut world) = World::new(earlier.flatten().as_deref()) else {
        return;
    };
    let [prepare] = blocks("regions.md", "Prepare a cluster");
    world.types(&format!("{} {ASIA}", prepare.replace("\\\n", "").trim()));
    world.use_buckets();
    let mut runs = match is_long {
        true => upgrade(&mut world),
        false => install(&mut world),
    };
    world.check(&runs);

    let training = TRAINING.replace("LEDGER", world.ledger.to_str().unwrap());
    fs::write(world.fleet.on("laptop").file("training.py"), training).unwrap();
    let training = run(world.fleet.on("laptop"), "mesonctl run training.py");
    let emergencies = [lose_region, lose_majority, restore];
    for emergency in &emergencies[..if is_long { 3 } else { 1 }] {
        wait_for_checkpoint(&world);
        runs.extend(emergency(&mut world));
        world.fleet.wait_until_well(3);
        world.check(&runs);
    }
    wait_for_checkpoint(&world);
    run(world.fleet.on("us-slurm"), "touch /tmp/enough");
    world.check(&[training]);
    meet_another_slurm(&world);
}

/// The coordinators of `us` get the Slurm of `asia` by mistake, and then their own again.
fn meet_another_slurm(world: &World) {
    let use_slurm = |controller: &str| {
        for host in ["us-1", "us-2"] {
            let (from, to) = (world.fleet.on(controller), world.fleet.on(host));
            for file in ["/etc/slurm/slurm.conf", "/etc/munge/munge.key"] {
                fs::write(to.file(file), fs::read(from.file(file)).unwrap()).unwrap();
            }
            run(to, "systemctl restart munge mesond");
        }
    };
    use_slurm("asia-slurm");
    let problem = r#"belongs to the cluster "us", but its coordinator reaches "asia""#;
    world.fleet.awaits("mesonctl pool", problem);
    let id = run(world.fleet.on("laptop"), "mesonctl run us.star");
    use_slurm("us-slurm");
    world.check(&[id]);
}

fn wait_for_checkpoint(world: &World) {
    let saved = || fs::read(world.fleet.on("us-slurm").file("/tmp/checkpoints")).ok();
    let before = saved();
    wait_for("the training saves a checkpoint", DEADLINE, || {
        (saved() != before).then_some(())
    });
}

/// Returns commands of the manual for the folder `world`, with these hosts in place of `node-1` to `node-3`.
fn adapted(commands: &str, hosts: [&str; 3]) -> String {
    let commands = commands.replace("example", "world");
    let numbered = (1..).zip(hosts);
    numbered.fold(commands, |all, (number, host)| {
        all.replace(&format!("node-{number}"), host)
    })
}

fn expire_token(world: &World) {
    world.fleet.types(RENEW);
    let spoil = r#"sed -i -E 's/^(token = ".*).{8}"/\100000000"/' .config/meson/contexts.toml"#;
    world.fleet.types(spoil);
    world.fleet.refuses("mesonctl runs", "token");
}

fn install(world: &mut World) -> Vec<String> {
    world.follow(&world.types("mesonctl cluster prepare world"));
    world.fleet.wait_until_well(5);
    world.start_load(&REGIONS);
    world.end_load(&REGIONS)
}

/// Installs the previous release, and upgrades it.
fn upgrade(world: &mut World) -> Vec<String> {
    let add = |world: &World, text: &str| {
        let file = world.fleet.on("laptop").file("world/cluster.toml");
        fs::write(&file, fs::read_to_string(&file).unwrap() + text).unwrap();
    };
    // That release writes no group for a region with one host, and expects each spool on each machine.
    add(
        world,
        "\n[[cluster.group]]\nhome = 'asia'\nreplication = 'global'\nshards = 2\n",
    );
    for machine in world.fleet.machines.values() {
        let prepare =
            "useradd --uid 7070 --create-home meson; install -d -o meson /shared/meson/spool";
        run(machine, prepare);
    }
    world.follow(&world.types("mesonctl cluster prepare world"));
    world.fleet.wait_until_well(5);
    // Its brokers also run in other regions. So the witness is upgraded first, and its pool gets no load.
    let loaded = ["eu", "us"];
    world.start_load(&loaded);
    let [backup, each, finish] = blocks("upgrade.md", "Upgrade");
    world.types(&backup);
    for region in REGIONS {
        put_programs(world.fleet.on(&format!("{region}-slurm")), &binaries());
    }
    let (pip, install) = each.split_once('\n').unwrap();
    assert!(pip.contains("pip install"), "{pip}");
    for host in HOSTS.into_iter().rev() {
        put_programs(world.fleet.on(host), &binaries());
        world.types(&adapted(install, [host; 3]));
    }
    assert!(world.types(&finish).contains('7'));
    put_programs(world.fleet.on("laptop"), &binaries());
    let mut runs = world.end_load(&loaded);

    world.start_load(&REGIONS);
    world.types(r#"sed -i 's/^user = "meson"/user = "meson-step"/' world/cluster.toml"#);
    add(world, "\n[backups]\nevery = \"1m\"\n");
    world.follow(&world.types("mesonctl cluster prepare world"));
    runs.extend(world.end_load(&REGIONS));
    runs
}

fn lose_region(world: &mut World) -> Vec<String> {
    let [commands] = blocks("runbooks/region-lost.md", "Give the region up for good");
    let (prepare, installs) = commands.split_once('\n').unwrap();
    world.fleet.refuses(prepare, "in eu is running");
    world.start_load(&LEFT);
    expire_token(world);
    for host in ["eu-1", "eu-2", "eu-slurm"] {
        let machine = world.fleet.machines.get_mut(host).unwrap();
        machine.cut_power().unwrap();
    }
    world.buckets.get_mut("eu").unwrap().kill();
    let dry_run = format!("{prepare} --dry-run");
    world.fleet.awaits(&dry_run, "[store.eu], which is down");
    wait_for_checkpoint(world);
    world.types(prepare);
    let first = installs.lines().next().unwrap();
    let last = installs.lines().last().unwrap();
    world.fleet.awaits(
        &last.replace("install", "install --dry-run"),
        "node 5 has the last replicas",
    );
    world.types(&first.replace("install", "install --dry-run"));
    assert_eq!(world.follow(&world.types(prepare)), installs);
    assert!(!world.types(first).contains("stop the node"));
    world.end_load(&LEFT)
}

/// Loses `us-2` and `asia-1`, which are nodes 4 and 5.
fn lose_majority(world: &mut World) -> Vec<String> {
    let [backup, recover, add] = blocks("runbooks/majority-lost.md", "Recover");
    let hosts = ["us-1", "us-2", "asia-1"];
    world.start_load(&LEFT);
    expire_token(world);
    let early = world.acknowledged();
    world.wait_for_steps(&LEFT);
    for host in &hosts[1..] {
        world.fleet.machines.get_mut(*host).unwrap().wipe().unwrap();
    }
    // The survivor may lack the last commits.
    let doubtful = world.acknowledged().split_off(early.len());
    let lost = || {
        let output = world.fleet.tries("mesonctl cluster status").1;
        (output.matches(" down").count() >= 2).then_some(())
    };
    world.types(RENEW);
    wait_for("the nodes are missed", DEADLINE, lost);
    world.types(&backup);
    world.types(&adapted(&recover, hosts).replace("2,3", "4,5"));
    world.fleet.rebuild(&hosts[1..]);
    hosts[1..].iter().for_each(|it| world.join_slurm(it));
    let add = adapted(&add, hosts);
    let (prepare, installs) = add.split_once('\n').unwrap();
    assert_eq!(world.follow(&world.types(prepare)), installs);
    let mut runs = world.end_load(&LEFT);
    runs.retain(|it| !doubtful.contains(it));
    let shape = world.types("mesonctl cluster shape");
    assert!(shape.contains("witnesses = [7]"));
    runs
}

fn restore(world: &mut World) -> Vec<String> {
    let [commands] = blocks("backup.md", "Restore");
    let hosts = ["us-1", "us-2", "asia-1"];
    world.start_load(&LEFT);
    let mut runs = world.acknowledged();
    world.check(&runs);
    let taken = || {
        let log = |it| fs::read_to_string(world.fleet.on(it).file("/var/log/mesond.log"));
        let logs = hosts.map(|it| log(it).unwrap());
        logs.concat().matches("backup taken").count()
    };
    // The next one may have begun before these runs.
    let enough = taken() + 2;
    wait_for("two further backups", DEADLINE, || {
        (taken() >= enough).then_some(())
    });
    expire_token(world);
    for host in hosts {
        world.fleet.machines.get_mut(host).unwrap().wipe().unwrap();
    }
    let later = world.acknowledged();
    world.fleet.rebuild(&hosts);
    hosts.into_iter().for_each(|it| world.join_slurm(it));
    let commands = adapted(&commands, hosts);
    // The operator begins again after the first machine.
    world.types(&Vec::from_iter(commands.lines().take(2)).join("\n"));
    world.types(&commands);
    runs.extend(world.end_load(&LEFT).split_off(later.len()));
    runs
}
