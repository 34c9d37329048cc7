//! Separate machines. `separation` checks them with the shell, and `cluster` installs Meson on them.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod cluster;
mod separation;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use meson_launcher::machines::{Machine, Network, Setup};
use meson_tests::{DEADLINE, binaries, needs, text, wait_for};

/// Declare it before its machines, so that they end first.
struct Room {
    network: Arc<Network>,
    folder: tempfile::TempDir,
}

impl Room {
    /// `None`: this host cannot have machines.
    fn new() -> Option<Self> {
        (needs::as_root() && needs::program("ip")).then(|| {
            let folder = tempfile::tempdir().unwrap();
            let network = Network::new(folder.path(), &[binaries()]).unwrap();
            Self { network, folder }
        })
    }

    fn machine(&self, name: &str, mounts: &[&Path]) -> Machine {
        let setup = Setup {
            mounts: mounts.iter().map(PathBuf::from).collect(),
            ..Setup::default()
        };
        Machine::start(&self.network, name, setup).unwrap()
    }

    /// Creates a folder that machines can mount.
    fn volume(&self, name: &str) -> PathBuf {
        let folder = self.folder.path().join(name);
        std::fs::create_dir(&folder).unwrap();
        folder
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
