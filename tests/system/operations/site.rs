//! A cluster from a shipped file. Only its ports, its paths and the user of the steps are changed.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use meson_launcher::{Group, Process, end_of_log, left};
use meson_tests::{
    DEADLINE, binaries, free_port, kill_all, path, programs, root, slurm, text, wait_for,
};
use nix::sys::signal::Signal;
use serde_json::Value;

pub(super) struct Site {
    nodes: BTreeMap<u64, Process>,
    /// Masters and agents, like `agent-0`.
    mesos: Group,
    folder: tempfile::TempDir,
    pub(super) config: String,
    pub(super) urls: BTreeMap<u64, String>,
    pub(super) variables: Vec<(&'static str, String)>,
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
            mesos: Group::new(folder.path()),
            folder,
            config,
            urls: BTreeMap::new(),
            variables: Vec::new(),
            nodes: BTreeMap::new(),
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
        let names = ["master", "agent"].map(|role| format!("{role}-{pool}"));
        let url = format!("http://127.0.0.1:{port}");
        let master = programs().master(port, &self.path().join(&names[0]));
        let agent = programs().agent(&url, "cpus:8;mem:8192", &self.path().join(&names[1]));
        for (name, mut command) in names.iter().zip([master, agent]) {
            self.mesos.start(name, command.env("PATH", path())).unwrap();
        }
    }

    /// Lets the agent of a pool leave its master.
    pub(super) fn stop_agent(&mut self, pool: u64) {
        let agent = format!("agent-{pool}");
        self.mesos.end(&agent, Signal::SIGUSR1).unwrap();
    }

    /// Kills the master and the agent of a pool, with everything that runs there.
    pub(super) fn destroy_pool(&mut self, pool: u64) {
        for name in [format!("master-{pool}"), format!("agent-{pool}")] {
            self.mesos.end(&name, Signal::SIGKILL).unwrap();
        }
        left::sweep(&self.path().join(format!("agent-{pool}")));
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
    pub(super) fn spawn(&self, name: &str, command: &str) -> Process {
        let log = self.path().join(format!("{name}.log"));
        Process::spawn(&mut self.shell(&format!("exec {command}")), &log).unwrap()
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

    /// Runs a script that must succeed and print this text.
    pub(super) fn prints(&self, script: &str, part: &str) {
        let printed = self.run(script);
        assert!(printed.contains(part), "{script}: {printed}");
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

    /// Waits until a page of a node has this text.
    pub(super) fn until_page(&self, node: u64, path: &str, part: &str) {
        self.until(&format!("curl -s {}{path}", self.urls[&node]), part);
    }

    pub(super) fn json(&self, arguments: &str) -> Value {
        let output = self.output(&format!("mesonctl --json {arguments}"));
        serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|_| panic!("{arguments}: {}", text(&output)))
    }

    pub(super) fn shard_of(&self, run: &str) -> u64 {
        let status = self.json(&format!("status {run}"));
        status["shard"].as_u64().unwrap()
    }

    pub(super) fn submit(&self, arguments: &str) -> String {
        let accepted = self.json(&format!("run {arguments}"));
        accepted["id"].as_str().unwrap().to_owned()
    }

    /// Runs a workflow to its success, and returns the id of the run.
    pub(super) fn succeeds(&self, arguments: &str) -> String {
        let run = self.submit(arguments);
        self.run(&format!(
            "timeout {} mesonctl status {run} --watch",
            DEADLINE.as_secs()
        ));
        assert_eq!(self.json(&format!("status {run}"))["state"], "succeeded");
        run
    }

    pub(super) fn start_node(&mut self, node: u64) {
        self.start_node_with(node, "cluster.toml");
    }

    pub(super) fn start_node_with(&mut self, node: u64, config: &str) {
        let child = self.spawn(
            &format!("node-{node}"),
            &format!("mesond start --config {config} --node {node}"),
        );
        self.write(&format!("node-{node}.pid"), &child.pid.to_string());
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

    pub(super) fn restart_node(&mut self, node: u64, signal: Signal) {
        self.stop_node(node, signal);
        self.start_node(node);
        self.wait_ready(node);
    }

    pub(super) fn kill_nodes(&mut self, nodes: impl IntoIterator<Item = u64>) {
        for node in nodes {
            self.stop_node(node, Signal::SIGKILL);
        }
    }

    pub(super) fn stop_node(&mut self, node: u64, signal: Signal) {
        self.nodes.remove(&node).unwrap().end(signal).unwrap();
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        kill_all(self.path());
        for node in self.urls.keys().filter(|_| std::thread::panicking()) {
            let log = self.path().join(format!("node-{node}.log"));
            eprintln!("--- node {node}\n{}", end_of_log(&log));
        }
    }
}
