//! A cluster from a shipped file. Only its addresses, its paths and the user of the steps are changed.
//!
//! Each machine has the subfolder with its name: `laptop`, `node-1`, `master-0`, `agent-0` and so on. The coordinators share
//! `stores`, and the agents share `shared` with the laptop. Scripts run on the laptop, unless they name another [`Shell`].

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use meson_launcher::machines::Placement;
use meson_launcher::{Group, Process, config};
use meson_tests::{DEADLINE, binaries, free_port, path, programs, root, slurm, text};
use nix::sys::signal::Signal;
use serde_json::Value;

use super::shell::Shell;

const LAPTOP: &str = "laptop";

pub(super) struct Site {
    servers: Group,
    running: BTreeSet<u64>,
    folder: tempfile::TempDir,
    stores: PathBuf,
    pub(super) config: String,
    pub(super) urls: BTreeMap<u64, String>,
    pub(super) variables: Vec<(&'static str, String)>,
}

impl Site {
    /// Starts the machines and the Mesos clusters, and installs the configuration.
    pub(super) fn prepare(file: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let programs = [binaries(), root().join("examples")];
        let placement = Placement::apart(&folder.path().join("network"), &programs);
        Self::install(file, folder, placement.unwrap(), None)
    }

    /// Does the same without machines, for a resource manager or a harness on the host.
    pub(super) fn on_host(file: &str) -> Self {
        Self::install(
            file,
            tempfile::tempdir().unwrap(),
            Placement::default(),
            None,
        )
    }

    /// Prepares another site with the network and the stores of this one.
    pub(super) fn beside(&self, name: &str, file: &str) -> Self {
        let (folder, placement) = (
            tempfile::tempdir().unwrap(),
            self.servers.placement.beside(name),
        );
        Self::install(file, folder, placement, Some(self.stores.clone()))
    }

    fn install(
        file: &str,
        folder: tempfile::TempDir,
        placement: Placement,
        stores: Option<PathBuf>,
    ) -> Self {
        let stores = stores.unwrap_or_else(|| folder.path().join("stores"));
        let config = fs::read_to_string(root().join("cluster-config").join(file))
            .unwrap()
            .replace("/var/lib/meson", stores.to_str().unwrap())
            .replace("/usr/local/bin", binaries().to_str().unwrap())
            .replace(
                "user = \"meson-step\"",
                &format!("user = {:?}", slurm::user()),
            );
        let mut site = Self {
            servers: Group::placed(folder.path(), placement),
            running: BTreeSet::new(),
            folder,
            stores,
            config,
            urls: BTreeMap::new(),
            variables: Vec::new(),
        };
        site.servers.add(LAPTOP, &[&site.shared("")]).unwrap();
        site.add_nodes();
        for pool in 0..3 {
            site.start_pool(pool);
        }
        site.config = site
            .config
            .replace("\n[http]", &format!("\n{}", site.http()));
        site.configure(&site.config);
        site.run("mesonctl certs init certs --cluster example");
        for node in site.urls.keys() {
            site.copy(&site.laptop(), "certs", &site.node(*node));
        }
        site
    }

    fn add_nodes(&mut self) {
        for node in 1..=7 {
            let is_used = |port: &u64| self.config.contains(&format!(":{port}\""));
            let alone = (node == 1).then_some(7070);
            let Some(http) = [7070 + node].into_iter().chain(alone).find(is_used) else {
                return;
            };
            let machine = self
                .servers
                .add(&format!("node-{node}"), &[&self.stores])
                .unwrap();
            let address = self.relocate(http, machine);
            self.urls.insert(node, format!("http://{address}"));
            self.relocate(7170 + node, machine);
        }
    }

    /// Moves a port of the shipped file to a machine, and returns its address.
    fn relocate(&mut self, shipped: u64, machine: Ipv4Addr) -> SocketAddr {
        let address = SocketAddr::from((machine, free_port()));
        self.config = self
            .config
            .replace(&format!("127.0.0.1:{shipped}\""), &format!("{address}\""))
            .replace(&format!(":{shipped}\""), &format!(":{}\"", address.port()));
        address
    }

    /// Returns the beginning of the table `[http]`.
    pub(super) fn http(&self) -> String {
        match self.servers.placement.is_apart() {
            true => format!("[http]\n{}", config::OPEN_ACCESS),
            false => "[http]\n".to_owned(),
        }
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
        self.configure(&self.config);
    }

    /// Writes `cluster.toml` on the laptop and on each node.
    pub(super) fn configure(&self, text: &str) {
        let nodes = self.urls.keys().map(|it| self.node(*it));
        for shell in nodes.chain([self.laptop()]) {
            shell.write("cluster.toml", text);
        }
    }

    fn start_pool(&mut self, pool: u64) {
        if !self.config.contains(&format!(":{}\"", 5050 + pool)) {
            return;
        }
        let names = ["master", "agent"].map(|role| format!("{role}-{pool}"));
        let [of_master, of_agent] = names.each_ref().map(|it| self.folder.path().join(it));
        let machine = self.servers.add(&names[0], &[]).unwrap();
        self.servers.add(&names[1], &[&self.shared("")]).unwrap();
        let address = self.relocate(5050 + pool, machine);
        // The agents of the host would have one cache.
        if self.config.contains("\n[store.eu]") {
            let own = format!(
                "executor = {{ cache = {:?}, command",
                of_agent.join("cache")
            );
            fs::create_dir(of_agent.join("cache")).unwrap();
            self.config = self.config.replacen("executor = { command", &own, 1);
        }
        let master = programs().master(address, &of_master);
        let agent = programs().agent(&format!("http://{address}"), "cpus:8;mem:8192", &of_agent);
        for (name, mut command) in names.iter().zip([master, agent]) {
            self.servers
                .start(name, command.env("PATH", path()))
                .unwrap();
        }
    }

    /// Lets the agent of a pool leave its master.
    pub(super) fn stop_agent(&mut self, pool: u64) {
        let agent = format!("agent-{pool}");
        self.servers.end(&agent, Signal::SIGUSR1).unwrap();
    }

    /// Cuts the power of the master and the agent of a pool.
    pub(super) fn destroy_pool(&mut self, pool: u64) {
        for name in [format!("master-{pool}"), format!("agent-{pool}")] {
            let folder = self.folder.path().join(&name);
            self.servers.cut_power(&name, &folder).unwrap();
        }
    }

    /// Returns a path that the agents share with the laptop. Scripts have its folder in `$SHARED`.
    pub(super) fn shared(&self, name: &str) -> PathBuf {
        self.folder.path().join("shared").join(name)
    }

    /// Returns the address at which the machines reach the host.
    pub(super) fn host_address(&self) -> Ipv4Addr {
        self.servers.placement.host_address()
    }

    fn shell(&self, machine: Option<String>, folder: PathBuf) -> Shell<'_> {
        let urls = Vec::from_iter(self.running.iter().map(|it| self.urls[it].as_str()));
        let text = |path: &Path| path.display().to_string();
        let mut variables = vec![
            ("PATH", text(path().as_ref())),
            ("MESON_URL", urls.join(",")),
            ("EXAMPLES", text(&root().join("examples"))),
            ("SHARED", text(&self.shared(""))),
        ];
        variables.extend(self.variables.clone());
        Shell {
            placement: &self.servers.placement,
            machine,
            folder,
            variables,
        }
    }

    pub(super) fn on(&self, machine: &str) -> Shell<'_> {
        self.shell(Some(machine.to_owned()), self.folder.path().join(machine))
    }

    pub(super) fn laptop(&self) -> Shell<'_> {
        self.on(LAPTOP)
    }

    pub(super) fn node(&self, node: u64) -> Shell<'_> {
        self.on(&self.machine_of(node))
    }

    /// A single coordinator keeps its machine when a restore gives it another id.
    fn machine_of(&self, node: u64) -> String {
        format!("node-{}", if self.urls.len() == 1 { 1 } else { node })
    }

    /// Returns the folder with those of all machines, and with the logs of their servers.
    pub(super) fn host(&self) -> Shell<'_> {
        self.shell(None, self.folder.path().to_owned())
    }

    pub(super) fn stores(&self) -> Shell<'_> {
        self.shell(None, self.stores.clone())
    }

    /// Copies a file or a folder to the same place on another machine.
    pub(super) fn copy(&self, from: &Shell<'_>, name: &str, to: &Shell<'_>) {
        let (from, to) = (&from.folder, &to.folder);
        self.host()
            .run(&format!("cd {from:?}; cp -a --parents {name} {to:?}"));
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        self.laptop().write(name, text);
    }

    pub(super) fn read(&self, name: &str) -> String {
        self.laptop().read(name)
    }

    pub(super) fn run(&self, script: &str) -> String {
        self.laptop().run(script)
    }

    pub(super) fn prints(&self, script: &str, part: &str) {
        self.laptop().prints(script, part);
    }

    pub(super) fn refuses(&self, script: &str, reason: &str) -> String {
        self.laptop().refuses(script, reason)
    }

    pub(super) fn until(&self, script: &str, part: &str) {
        self.laptop().until(script, part);
    }

    /// Waits until a page of a node has this text.
    pub(super) fn until_page(&self, node: u64, path: &str, part: &str) {
        self.until(&format!("curl -s {}{path}", self.urls[&node]), part);
    }

    pub(super) fn json(&self, arguments: &str) -> Value {
        let output = self
            .laptop()
            .output(&format!("mesonctl --json {arguments}"));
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
        let start = format!("exec mesond start --config cluster.toml --node {node}");
        let (machine, mut command) = (self.machine_of(node), self.node(node).command(&start));
        self.servers.start(&machine, &mut command).unwrap();
        self.running.insert(node);
    }

    pub(super) fn process(&self, node: u64) -> &Process {
        self.servers.get(&self.machine_of(node)).unwrap()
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
        self.running.remove(&node);
        self.servers.end(&self.machine_of(node), signal).unwrap();
    }
}
