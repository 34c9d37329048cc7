//! The cluster of the demo as processes of this machine, for a user who cannot start separate machines.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Context;

use super::{PROFILE, Servers, moment, pause};
use crate::shell::{self, prints, program, root, target};
use crate::tools::Tools;

/// They end with this value.
pub(super) struct Processes {
    folder: PathBuf,
    path: std::ffi::OsString,
    processes: Vec<(String, Child)>,
}

impl Processes {
    pub(super) fn start(folder: &Path, tools: &Tools) -> anyhow::Result<Self> {
        std::fs::create_dir(folder.join("store"))?;
        let mut cluster = Self {
            path: tools.path.clone(),
            processes: Vec::new(),
            folder: folder.to_owned(),
        };
        cluster.configure()?;
        let address = ["--port", "5050"];
        cluster.spawn("master", "minimesos", |command| {
            command
                .arg("master")
                .args(address)
                .args(["--work_dir", "master"]);
        })?;
        // Agents on one machine must offer different ports.
        for (agent, ports) in [("agent-1", "[31000-31499]"), ("agent-2", "[31500-31999]")] {
            let resources = format!("cpus:4;mem:4096;disk:10000;ports:{ports}");
            cluster.spawn(agent, "minimesos", |command| {
                command
                    .args(["agent", "--master", "http://127.0.0.1:5050", "--work-dir"])
                    .arg(agent)
                    .args(["--resources", &resources]);
            })?;
        }
        for node in 1..=3 {
            cluster.start_node(node)?;
        }
        Ok(cluster)
    }

    /// Writes the configuration `cluster-config/three-nodes.toml` with the paths of this machine.
    fn configure(&self) -> anyhow::Result<()> {
        let shipped = root().join("cluster-config/three-nodes.toml");
        let text = std::fs::read_to_string(&shipped)
            .with_context(|| format!("cannot read {}", shipped.display()))?;
        let store = format!("file://{}", self.folder.join("store").display());
        let user = prints(program("id").arg("-un"));
        let text = text
            .replace("file:///var/lib/meson/store", &store)
            .replace(
                "user = \"meson-step\"",
                &format!("user = {:?}", user.trim()),
            )
            .replace("/usr/local/bin/meson-executor", &binary("meson-executor")?);
        std::fs::write(self.folder.join("cluster.toml"), text)?;
        shell::run_quietly(
            program(target(PROFILE).join("mesonctl"))
                .current_dir(&self.folder)
                .args(["certs", "init", "certs", "--cluster", "example"]),
        )?;
        Ok(())
    }

    fn spawn(
        &mut self,
        name: &str,
        program: &str,
        arguments: impl FnOnce(&mut Command),
    ) -> anyhow::Result<()> {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.folder.join(format!("{name}.log")))?;
        let mut command = Command::new(binary(program)?);
        arguments(&mut command);
        let child = command
            .current_dir(&self.folder)
            .env("PATH", &self.path)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {program}"))?;
        self.processes.push((name.to_owned(), child));
        Ok(())
    }
}

impl Servers for Processes {
    fn describe(&self) -> [&'static str; 2] {
        [
            "three coordinators and two agents; as root, each gets a separate machine",
            "kill -9",
        ]
    }

    fn start_node(&mut self, node: u64) -> anyhow::Result<()> {
        self.spawn(&format!("coordinator-{node}"), "mesond", |command| {
            command
                .args(["start", "--config", "cluster.toml", "--node"])
                .arg(node.to_string());
        })
    }

    fn end_node(&mut self, node: u64) -> anyhow::Result<()> {
        let name = format!("coordinator-{node}");
        let at = self.processes.iter().position(|(known, _)| *known == name);
        let (_, mut child) = self
            .processes
            .remove(at.with_context(|| format!("{name} does not run"))?);
        child.kill()?;
        Ok(child.wait().map(drop)?)
    }
}

impl Drop for Processes {
    /// Stops agents first, so that they can end their executors. SIGUSR1 makes them do so.
    fn drop(&mut self) {
        let signal = |name: &str| {
            if name.starts_with("agent") {
                "-USR1"
            } else {
                "-TERM"
            }
        };
        for (name, child) in self.processes.iter_mut().rev() {
            let pid = child.id().to_string();
            let _ = shell::succeeds(program("kill").args([signal(name), &pid]));
        }
        for (_, child) in &mut self.processes {
            let until = moment() + Duration::from_secs(15);
            while moment() < until && matches!(child.try_wait(), Ok(None)) {
                pause();
            }
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn binary(name: &str) -> anyhow::Result<String> {
    let path: PathBuf = target(PROFILE).join(name);
    let path = Path::new(&path)
        .canonicalize()
        .with_context(|| format!("{} is not built", path.display()))?;
    Ok(path.display().to_string())
}
