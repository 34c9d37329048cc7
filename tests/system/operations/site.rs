//! A cluster from a shipped file. Only its ports, its paths and the user of the steps are changed.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use meson_tests::{DEADLINE, binaries, free_port, path, processes, root, slurm, text, wait_for};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

pub(super) struct Site {
    folder: tempfile::TempDir,
    pub(super) config: String,
    pub(super) urls: BTreeMap<u64, String>,
    pub(super) variables: Vec<(&'static str, String)>,
    nodes: BTreeMap<u64, Child>,
    /// Masters and agents, like `agent-0`.
    mesos: BTreeMap<String, Child>,
}

impl Site {
    /// Writes the configuration, and starts its Mesos clusters.
    pub(super) fn prepare(file: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = fs::read_to_string(root().join("cluster-config").join(file))
            .unwrap()
            .replace("/var/lib/meson", folder.path().to_str().unwrap())
            .replace("/usr/local/bin", binaries().to_str().unwrap())
            .replace("user = \"meson\"", &format!("user = {:?}", slurm::user()));
        let mut site = Self {
            folder,
            config,
            urls: BTreeMap::new(),
            variables: Vec::new(),
            nodes: BTreeMap::new(),
            mesos: BTreeMap::new(),
        };
        for shipped in (5050..5053).chain(7070..7078).chain(7171..7178_u64) {
            let (old, port) = (format!(":{shipped}\""), free_port());
            match shipped {
                _ if !site.config.contains(&old) => {}
                5050..5053 => site.start_pool(shipped - 5050, port),
                7070..7078 => drop(
                    site.urls
                        .insert((shipped - 7070).max(1), format!("http://127.0.0.1:{port}")),
                ),
                _ => {}
            }
            site.config = site.config.replace(&old, &format!(":{port}\""));
        }
        // The regions share this machine, but no disk.
        for pool in (0..3).filter(|_| file == "three-regions.toml") {
            let cache = site.path().join(format!("cache-{pool}"));
            fs::create_dir(&cache).unwrap();
            site.config = site.config.replacen(
                "executor = { command",
                &format!("executor = {{ cache = {cache:?}, command"),
                1,
            );
        }
        site.write("cluster.toml", &site.config);
        site.run("mesonctl certs init certs --cluster example");
        site
    }

    pub(super) fn start(file: &str) -> Self {
        let mut site = Self::prepare(file);
        site.start_all();
        site
    }

    pub(super) fn start_all(&mut self) {
        let nodes: Vec<u64> = self.urls.keys().copied().collect();
        nodes.iter().for_each(|node| self.start_node(*node));
        nodes.iter().for_each(|node| self.wait_ready(*node));
    }

    pub(super) fn replace(&mut self, old: &str, new: &str) {
        assert!(self.config.contains(old), "{old}");
        self.config = self.config.replace(old, new);
        self.write("cluster.toml", &self.config);
    }

    fn start_pool(&mut self, pool: u64, port: u16) {
        let agent = format!("--master http://127.0.0.1:{port} --resources 'cpus:8;mem:8192'");
        for (role, options) in [("master", format!("--port {port}")), ("agent", agent)] {
            let name = format!("{role}-{pool}");
            let child = self.spawn(
                &name,
                &format!("minimesos {role} {options} --work-dir $PWD/{name}"),
            );
            self.mesos.insert(name, child);
        }
    }

    /// Lets the agent of a pool leave its master.
    pub(super) fn stop_agent(&mut self, pool: u64) {
        end(
            self.mesos.remove(&format!("agent-{pool}")).unwrap(),
            Signal::SIGUSR1,
        );
    }

    /// Kills the master and the agent of a pool, with everything that runs there.
    pub(super) fn destroy_pool(&mut self, pool: u64) {
        for name in [format!("master-{pool}"), format!("agent-{pool}")] {
            end(self.mesos.remove(&name).unwrap(), Signal::SIGKILL);
        }
        let agent = self.path().join(format!("agent-{pool}"));
        for (pid, _) in processes() {
            if fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|it| it.starts_with(&agent)) {
                let _ = kill(pid, Signal::SIGKILL);
            }
        }
    }

    pub(super) fn path(&self) -> &Path {
        self.folder.path()
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        fs::write(self.path().join(name), text).unwrap();
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path().join(name)).unwrap_or_default()
    }

    fn shell(&self, script: &str) -> Command {
        let running = self
            .urls
            .iter()
            .filter(|(node, _)| self.nodes.contains_key(node));
        let urls: Vec<_> = running.map(|(_, url)| url.as_str()).collect();
        let mut shell = Command::new("sh");
        shell
            .args(["-ec", script])
            .current_dir(self.path())
            .stdin(Stdio::null());
        shell
            .env("PATH", path())
            .env("MESON_URL", urls.join(","))
            .env("EXAMPLES", root().join("examples"))
            .envs(self.variables.clone());
        shell
    }

    /// Starts a command, with its output in `NAME.log`.
    pub(super) fn spawn(&self, name: &str, command: &str) -> Child {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.path().join(format!("{name}.log")))
            .unwrap();
        self.shell(&format!("exec {command}"))
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap()
    }

    fn output(&self, script: &str) -> Output {
        self.shell(script).output().unwrap()
    }

    /// Returns what a successful script has printed.
    pub(super) fn run(&self, script: &str) -> String {
        let output = self.output(script);
        assert!(output.status.success(), "{script}: {}", text(&output));
        text(&output)
    }

    pub(super) fn refuses(&self, script: &str, reason: &str) -> String {
        let output = self.output(script);
        let text = text(&output);
        assert!(
            output.status.code() == Some(2) && text.contains(reason),
            "{script}: {}: {text}",
            output.status
        );
        text
    }

    /// Waits until a script succeeds and prints this text.
    pub(super) fn until(&self, script: &str, part: &str) {
        wait_for(&format!("{script} prints {part:?}"), DEADLINE, || {
            let output = self.output(script);
            (output.status.success() && text(&output).contains(part)).then_some(())
        });
    }

    pub(super) fn json(&self, arguments: &str) -> Value {
        let output = self.output(&format!("mesonctl --json {arguments}"));
        serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|_| panic!("{arguments}: {}", text(&output)))
    }

    /// Runs a workflow to its success, and returns the id of the run.
    pub(super) fn succeeds(&self, arguments: &str) -> String {
        let run = self.json(&format!("run {arguments}"))["id"]
            .as_str()
            .unwrap()
            .to_owned();
        self.run(&format!(
            "timeout {} mesonctl status {run} --watch",
            DEADLINE.as_secs()
        ));
        assert_eq!(self.json(&format!("status {run}"))["state"], "succeeded");
        run
    }

    pub(super) fn start_node(&mut self, node: u64) {
        let child = self.spawn(
            &format!("node-{node}"),
            &format!("mesond start --config cluster.toml --node {node}"),
        );
        self.write(&format!("node-{node}.pid"), &child.id().to_string());
        self.nodes.insert(node, child);
    }

    /// Waits until a node reaches all shards.
    pub(super) fn wait_ready(&self, node: u64) {
        self.until(
            &format!(
                "mesonctl --url {} runs --json > runs; ! grep -q missing runs",
                self.urls[&node]
            ),
            "",
        );
    }

    pub(super) fn stop_node(&mut self, node: u64, signal: Signal) {
        end(self.nodes.remove(&node).unwrap(), signal);
    }
}

/// Sends a signal, and returns the exit code.
pub(super) fn end(mut child: Child, signal: Signal) -> Option<i32> {
    kill(Pid::from_raw(child.id().try_into().unwrap()), signal).unwrap();
    child.wait().unwrap().code()
}

impl Drop for Site {
    fn drop(&mut self) {
        for (pid, _) in processes()
            .into_iter()
            .filter(|(_, line)| line.contains(self.path().to_str().unwrap()))
        {
            let _ = kill(pid, Signal::SIGKILL);
        }
        for node in self.urls.keys().filter(|_| std::thread::panicking()) {
            let log = self.read(&format!("node-{node}.log"));
            let last: Vec<_> = log
                .lines()
                .skip(log.lines().count().saturating_sub(10))
                .collect();
            eprintln!("--- node {node}\n{}", last.join("\n"));
        }
    }
}
