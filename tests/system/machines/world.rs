//! Three regions with 80 ms between them. Each has its own Slurm, shared folder and bucket.
//!
//! The laptop and the buckets are halfway between the regions. Each step writes to a ledger, which is the referee.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_launcher::machines::{Machine, Setup};
use meson_tests::s3::S3;
use meson_tests::{DEADLINE, binaries, wait_for};

use super::fleet::{Fleet, blocks};
use super::install::{SLURM_PACKAGE, has_slurm};
use super::{run, serve};

pub(super) const REGIONS: [&str; 3] = ["eu", "us", "asia"];
pub(super) const HOSTS: [&str; 5] = ["eu-1", "eu-2", "us-1", "us-2", "asia-1"];
const PATH: &str = "/local-bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub(super) struct World {
    pub(super) buckets: BTreeMap<&'static str, S3>,
    pub(super) fleet: Fleet,
    pub(super) ledger: PathBuf,
}

fn region_of(host: &str) -> &str {
    host.split_once('-').unwrap().0
}

impl World {
    /// `earlier` has the programs of another release. The machines then begin with those.
    pub(super) fn new(earlier: Option<&Path>) -> Option<Self> {
        let mut fleet = has_slurm().then(Fleet::empty).flatten()?;
        let (network, common) = (fleet.room.network.clone(), fleet.shared.clone());
        network.connect_host().unwrap();
        let bucket = |it| Some((it, S3::start_at(network.host_address(), &common)?));
        let buckets = REGIONS.into_iter().map(bucket).collect::<Option<_>>()?;
        let ledger = common.join("ledger");
        fs::write(&ledger, "").unwrap();
        fs::set_permissions(&ledger, PermissionsExt::from_mode(0o666)).unwrap();
        let setup = |site: Option<&str>| {
            let own = network.volume(site.unwrap_or("laptop")).unwrap();
            let mounts = [own.as_path(), &common].into_iter().chain(earlier);
            Setup {
                site: site.map(str::to_owned),
                variables: [("PATH".to_owned(), PATH.to_owned())].into(),
                ..Setup::with_mounts(&Vec::from_iter(mounts))
            }
        };
        fleet.add_with("laptop", setup(None));
        for region in REGIONS {
            network.add_site(region, Duration::from_millis(20)).unwrap();
            fleet.add_with(&format!("{region}-slurm"), setup(Some(region)));
        }
        for host in HOSTS {
            fleet.add_with(host, setup(Some(region_of(host))));
        }
        let world = Self {
            buckets,
            fleet,
            ledger,
        };
        for region in REGIONS {
            world.join_slurm(&format!("{region}-slurm"));
            world.write_note(region);
        }
        HOSTS.into_iter().for_each(|it| world.join_slurm(it));
        for machine in world.fleet.machines.values() {
            put_programs(machine, earlier.unwrap_or(&binaries()));
        }
        Some(world)
    }

    /// Follows the manual. The machine `REGION-slurm` is the controller and the only node.
    pub(super) fn join_slurm(&self, host: &str) {
        let [_, once, each] = blocks("slurm.md", "Set up Slurm on bare machines");
        let (region, machine) = (region_of(host), self.fleet.on(host));
        let controller = format!("{region}-slurm");
        let script = match host == controller {
            true => once.replace("=example", &format!("={region}")) + &each,
            false => each.replace("restart slurmd", "disable --now slurmd"),
        };
        let script = script.replace("node-[1-3]", "node-1");
        run(machine, SLURM_PACKAGE);
        run(machine, &script.replace("node-1", &controller));
    }

    fn write_note(&self, region: &str) {
        let ledger = self.ledger.display();
        let replication = if region == "asia" {
            "global"
        } else {
            "regional"
        };
        let note = format!(
            "write = command(run = 'echo $MESON_RUN {region} $(hostname) | tee -a {ledger}', region = '{region}')
workflow(name = 'note-{region}', flow = write, region = '{region}', replication = '{replication}')"
        );
        fs::write(self.fleet.on("laptop").file(format!("{region}.star")), note).unwrap();
    }

    /// Replaces the address of each store in the prepared settings by that of its server.
    pub(super) fn use_buckets(&self) {
        let file = self.fleet.on("laptop").file("world/cluster.toml");
        let mut text = fs::read_to_string(&file).unwrap();
        for (region, bucket) in &self.buckets {
            let prepared = format!("url = \"s3://meson-{region}\"");
            text = text.replace(&prepared, &bucket.https_store());
        }
        fs::write(file, text).unwrap();
    }

    /// Runs the commands that `prepare` has printed.
    #[track_caller]
    pub(super) fn follow(&self, printed: &str) -> String {
        let lines = printed.lines().filter(|it| it.starts_with("  ssh "));
        let commands = String::from_iter(lines.map(|it| format!("{}\n", it.trim())));
        for line in commands.lines() {
            self.types(line);
        }
        commands
    }

    /// Shows the operator's terminal in the output of the test.
    #[track_caller]
    #[expect(clippy::disallowed_methods, reason = "prints a duration")]
    pub(super) fn types(&self, lines: &str) -> String {
        let line = |it: &str| {
            let (began, printed) = (std::time::Instant::now(), self.fleet.types(it));
            eprintln!("$ {it}   # {:.0?}\n{printed}", began.elapsed());
            printed
        };
        lines.lines().map(line).collect()
    }

    /// Submits runs to these regions, with a copy of the operator's context. Returns when each region has finished one.
    pub(super) fn start_load(&mut self, regions: &[&str]) {
        self.fleet
            .types("rm -rf load; mkdir load; cp -r .config *.star load; touch load/runs");
        for region in regions {
            let submit = format!(
                "cd load; export HOME=$PWD; until test -e stop; do mesonctl run {region}.star >>runs; sleep 5; done; touch stopped-{region}"
            );
            let laptop = self.fleet.machines.get_mut("laptop").unwrap();
            serve(laptop, region, &format!("bash -c '{submit}'"));
        }
        self.wait_for_steps(regions);
    }

    /// Waits for a further step in each of these regions.
    pub(super) fn wait_for_steps(&self, regions: &[&str]) {
        let before = self.entries().len();
        wait_for(&format!("steps run in {regions:?}"), DEADLINE, || {
            let new = self.entries().split_off(before);
            let has_run = |region: &&str| new.iter().any(|it| it[1] == *region);
            regions.iter().all(has_run).then_some(())
        });
    }

    /// Returns the runs that the cluster has acknowledged since the load began.
    pub(super) fn acknowledged(&self) -> Vec<String> {
        let runs = run(self.fleet.on("laptop"), "cat load/runs");
        runs.lines().map(str::to_owned).collect()
    }

    pub(super) fn end_load(&self, regions: &[&str]) -> Vec<String> {
        self.wait_for_steps(regions);
        for region in regions {
            let stopped = format!("stopped-{region}");
            self.fleet.awaits("touch load/stop; ls load", &stopped);
        }
        self.acknowledged()
    }

    /// Returns the run, the wanted region and the host of each execution of a step.
    pub(super) fn entries(&self) -> Vec<Vec<String>> {
        let ledger = fs::read_to_string(&self.ledger).unwrap();
        let words = |line: &str| line.split(' ').map(str::to_owned).collect();
        ledger.lines().map(words).collect()
    }

    /// Checks that these runs succeed with one execution each, and that no step has ever run in another region.
    #[track_caller]
    pub(super) fn check(&self, runs: &[String]) {
        let seconds = DEADLINE.as_secs();
        for id in runs {
            self.fleet
                .types(&format!("timeout {seconds} mesonctl status {id} --watch"));
            let executions = self.entries().iter().filter(|it| it[0] == *id).count();
            assert_eq!(executions, 1, "executions of {id}");
        }
        for entry in self.entries() {
            assert_eq!(entry[1], region_of(&entry[2]), "{entry:?}");
        }
        eprintln!("{} runs have succeeded once", runs.len());
    }
}

/// Does what pip does with the wheel of a release.
pub(super) fn put_programs(machine: &Machine, folder: &Path) {
    let folder = folder.display();
    let link = format!("ln -sf '{folder}'/{{mesond,mesonctl,meson-executor}} /local-bin");
    run(machine, &link);
}
