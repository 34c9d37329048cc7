//! Separate machines. `separation` checks them with the shell, `cluster` installs Meson on them, and `spark` adds a Spark cluster.
//! `install` and `truth` use the commands of the manual on a `fleet` with systemd. `nightly` operates the example of the guide.
//! `regions` leads a `world` of three regions through each emergency.

mod cluster;
mod emergencies;
mod fleet;
mod install;
mod nightly;
mod regions;
mod separation;
mod spark;
mod truth;
mod world;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use meson_launcher::machines::{Cluster, Machine, Network, Plan, Setup};
use meson_tests::{DEADLINE, binaries, needs, text, wait_for};

fn can_have_machines() -> bool {
    needs::as_root() && needs::program("ip")
}

/// A cluster with its folder.
struct Apart {
    cluster: Cluster,
    _folder: tempfile::TempDir,
}

impl Apart {
    fn start(plan: Plan) -> Option<Self> {
        can_have_machines().then(|| {
            let (folder, programs) = (tempfile::tempdir().unwrap(), binaries());
            Self {
                cluster: Cluster::start(folder.path(), &Plan { programs, ..plan }).unwrap(),
                _folder: folder,
            }
        })
    }
}

/// Declare it before its machines, so that they end first.
struct Room {
    network: Arc<Network>,
    _folder: tempfile::TempDir,
}

impl Room {
    /// `None`: this host cannot have machines.
    fn new() -> Option<Self> {
        can_have_machines().then(|| {
            let folder = tempfile::tempdir().unwrap();
            let network = Network::new(folder.path(), &[binaries()]).unwrap();
            Self {
                network,
                _folder: folder,
            }
        })
    }

    fn machine(&self, name: &str, mounts: &[&Path]) -> Machine {
        Machine::start(&self.network, name, Setup::with_mounts(mounts)).unwrap()
    }
}

fn shell(script: &str) -> Command {
    let mut shell = Command::new("bash");
    shell.args(["-ec", script]);
    shell
}

/// Returns what a successful script has printed.
#[track_caller]
fn run(machine: &Machine, script: &str) -> String {
    let output = machine.output(&shell(script)).unwrap();
    assert!(output.status.success(), "{script}: {}", text(&output));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn succeeds(machine: &Machine, script: &str) -> bool {
    machine.output(&shell(script)).unwrap().status.success()
}

fn until(machine: &Machine, script: &str) {
    wait_for(script, DEADLINE, || succeeds(machine, script).then_some(()));
}

fn serve(machine: &mut Machine, name: &str, command: &str) {
    let command = shell(&format!("exec {command}"));
    machine.serve(name, &command).unwrap();
}
