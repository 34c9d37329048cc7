//! Three nodes of Restate, as in <https://docs.restate.dev/server/deploy/cluster>, and a machine with the service.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use meson_launcher::machines::{Machine, Network, Setup};
use meson_tests::{DEADLINE, wait_for};

use super::{Engine, Marks, now, shell};

pub(super) const WORK: [&str; 4] = ["chain-1", "chain-2", "chain-3", "chain-4"];
/// A node that returns is a suspect for five seconds (`gossip-suspect-interval`), and only then gets partitions to lead.
const RETURNS_WITHIN: Duration = Duration::from_secs(8);

pub(super) struct Restate {
    nodes: Vec<Machine>,
    service: Machine,
}

pub(super) fn start(folder: &Path, marks: &Marks) -> Result<Restate> {
    let peers = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers");
    let packages = fs::read_dir(peers.join("node_modules/@restatedev"));
    let packages =
        packages.context("cannot find Restate: `cargo xtask bench --only outages` installs it")?;
    let mut servers = packages
        .flatten()
        .map(|it| it.path().join("bin/restate-server"));
    let server = servers
        .find(|it| it.is_file())
        .context("Restate has no server for this system")?;
    let network = Network::new(folder, std::slice::from_ref(&peers))?;
    let node = |number: u32| {
        let name = format!("node-{number}");
        let mut command = Command::new(&server);
        command
            .args(["--no-logo", "--listen-mode", "tcp", "--bind-ip", "0.0.0.0"])
            .envs([
                (
                    "RESTATE_ADVERTISED_ADDRESS",
                    &*format!("http://{name}:5122"),
                ),
                ("RESTATE_AUTO_PROVISION", &(number == 1).to_string()),
                ("RESTATE_DEFAULT_REPLICATION", "2"),
                ("RESTATE_DISABLE_TELEMETRY", "true"),
                (
                    "RESTATE_METADATA_CLIENT__ADDRESSES",
                    r#"["http://node-1:5122","http://node-2:5122","http://node-3:5122"]"#,
                ),
            ]);
        let mut node = Machine::start(&network, &name, Setup::default())?;
        node.enable(Restate::SERVER, command)?;
        Ok(node)
    };
    let mut restate = Restate {
        nodes: (1..=3).map(node).collect::<Result<_>>()?,
        service: Machine::start(&network, "service", Setup::with_mounts(&[&marks.folder]))?,
    };
    restate.wait_for_nodes();
    let mut worker = Command::new("node");
    worker.arg(peers.join("restate_worker.mjs"));
    worker.args([
        "9080",
        "http://node-1:9070",
        "http://node-1:8080",
        "service",
    ]);
    restate.service.serve("worker", &worker)?;
    for name in WORK {
        let mut send = Command::new("curl");
        send.args([
            "--fail",
            "--header",
            &format!("idempotency-key: {name}"),
            "--json",
        ]);
        send.arg(serde_json::to_string(&marks.folder.join(name))?);
        send.arg("node-1:8080/compared/endless/send");
        wait_for("the service", DEADLINE, || restate.service.run(&send).ok());
    }
    Ok(restate)
}

impl Restate {
    fn wait_for_nodes(&self) {
        let health = shell(
            "sleep 0.3; for n in 1 2 3; do curl --fail --max-time 1 node-$n:8080/restate/health; done",
        );
        wait_for("the nodes of Restate", DEADLINE, || {
            self.service.run(&health).ok()
        });
    }
}

impl Engine for Restate {
    const NAME: &str = "Restate 1.8";
    const SERVER: &str = "restate";

    fn nodes(&mut self) -> &mut [Machine] {
        &mut self.nodes
    }

    fn wait_until_whole(&self, marks: &Marks) {
        self.wait_for_nodes();
        marks.wait_beyond(now() + RETURNS_WITHIN);
    }
}
