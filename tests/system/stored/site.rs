//! The recorded data of a release, with the present coordinators and a new pool. Each server has its own machine.
//!
//! The data moves to the folders `node-1` to `node-3` and `stores`. Links stay in its place, for the test on the host.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::UNIX_EPOCH;

use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use meson_launcher::machines::Placement;
use meson_launcher::{Group, Process, config, run};
use meson_tests::pool::AGENT_CPUS;
use meson_tests::{DEADLINE, amount, binaries, free_port, programs, root, text, wait_for};
use nix::sys::signal::Signal;
use serde_json::Value;

/// With this timing, a busy machine causes no elections.
const SLOW_ELECTIONS: &str =
    "[cluster.timing]\nheartbeat_ms = 200\nelection_min_ms = 1000\nelection_max_ms = 2000\n";

const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

fn recorded() -> PathBuf {
    root().join("crates/engine/tests/recorded")
}

fn free_address(machine: Ipv4Addr) -> String {
    format!("{machine}:{}", free_port())
}

/// Returns the versions of the recorded releases from this one on, the oldest first.
pub(super) fn releases_since(first: &str) -> Vec<String> {
    let entries = fs::read_dir(recorded()).unwrap().map(Result::unwrap);
    let folders = entries.filter(|entry| entry.path().is_dir());
    let mut releases = Vec::from_iter(folders.map(|it| it.file_name().into_string().unwrap()));
    releases.sort_by_key(|it| Vec::from_iter(it.split('.').map(|it| it.parse::<u32>().unwrap())));
    releases.split_off(releases.iter().position(|it| it == first).unwrap())
}

/// Marks the releases for the checks that take long: the oldest and the newest one, and in the long tests all.
pub(super) fn sampled(releases: Vec<String>) -> impl Iterator<Item = (String, bool)> {
    let ends = [0, releases.len() - 1];
    let releases = releases.into_iter().enumerate();
    releases.map(move |(index, it)| (it, amount(ends.contains(&index), true)))
}

pub(super) struct Site {
    pub(super) release: String,
    /// The content of `answers.json`, `deployments.json` or `cluster.json`.
    pub(super) recorded: Value,
    pub(super) unpacked_at: Timestamp,
    /// The recorded file `store.json`. `None`: the release has not written one.
    pub(super) store_identity: Option<Vec<u8>>,
    servers: Group,
    /// The addresses of the coordinators' machines.
    machines: Vec<Ipv4Addr>,
    /// The ids of their nodes. Empty: the first machine has a coordinator without a cluster.
    members: Vec<u64>,
    pub(super) urls: Vec<String>,
    admin: OnceCell<String>,
    master: String,
    folder: tempfile::TempDir,
}

impl Site {
    /// Unpacks the coordinator without a cluster, and configures it.
    pub(super) fn unpack(release: &str) -> Self {
        let mut site = Self::new(release, "coordinator.tar.gz", "answers.json");
        site.configure("coordinator", &[]);
        site
    }

    /// Unpacks the coordinator with the registered workflows, and configures it.
    pub(super) fn unpack_deployments(release: &str) -> Self {
        let mut site = Self::new(release, "deployments.tar.gz", "deployments.json");
        site.configure("coordinator", &[]);
        site
    }

    /// Unpacks the cluster. It gets new certificates, because recorded ones would expire.
    pub(super) fn unpack_cluster(release: &str) -> Self {
        let site = Self::new(release, "cluster.tar.gz", "cluster.json");
        site.create_certificates();
        site
    }

    fn new(release: &str, archive: &str, answers: &str) -> Self {
        let (source, folder) = (recorded().join(release), tempfile::tempdir().unwrap());
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(source.join(archive));
        assert!(tar.current_dir(&folder).status().unwrap().success());
        let placement = Placement::apart(&folder.path().join("network"), &[binaries()]);
        let answers = fs::read(source.join(answers)).unwrap();
        let mut site = Self {
            release: release.to_owned(),
            recorded: serde_json::from_slice(&answers).unwrap(),
            unpacked_at: Timestamp(
                UNIX_EPOCH
                    .elapsed()
                    .unwrap()
                    .as_millis()
                    .try_into()
                    .unwrap(),
            ),
            store_identity: fs::read(folder.path().join("store/store.json")).ok(),
            servers: Group::placed(folder.path(), placement.unwrap()),
            machines: Vec::new(),
            members: Vec::new(),
            urls: Vec::new(),
            admin: OnceCell::new(),
            master: String::new(),
            folder,
        };
        site.distribute();
        site.start_pool();
        site
    }

    /// Gives each machine its part of the data.
    fn distribute(&mut self) {
        let entries = fs::read_dir(&self.folder).unwrap();
        let names =
            Vec::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()));
        for machine in NODES {
            let folders = [self.path(machine), self.path("stores")];
            let address = self.servers.placement.add(machine, &folders);
            self.machines.push(address.unwrap());
            fs::copy(self.path("coordinator/secret"), folders[0].join("secret")).unwrap();
        }
        for name in names {
            let folder = match name.strip_prefix("data-") {
                Some(node) => format!("node-{node}"),
                None if name == "coordinator" => NODES[0].to_owned(),
                None if name.starts_with("store") => "stores".to_owned(),
                None => continue,
            };
            let (old, new) = (self.path(&name), self.path(&folder).join(&name));
            fs::rename(&old, &new)
                .and_then(|()| symlink(new, old))
                .unwrap();
        }
    }

    fn start_pool(&mut self) {
        let master = (self.servers.add("master", &[]).unwrap(), free_port()).into();
        self.master = format!("http://{master}");
        let mut master = programs().master(master, &self.path("master"));
        master.arg("--allocation_interval=200ms");
        self.servers.start("master", &mut master).unwrap();
        self.start_agent("agent");
    }

    pub(super) fn start_agent(&mut self, name: &str) {
        self.servers.add(name, &[]).unwrap();
        let resources = format!("cpus:{AGENT_CPUS};mem:100000;disk:100000");
        let mut agent = programs().agent(&self.master, &resources, &self.path(name));
        self.servers.start(name, &mut agent).unwrap();
    }

    fn machine(&self, node: u64) -> &'static str {
        let index = self.members.iter().position(|it| *it == node);
        NODES[index.unwrap_or_default()]
    }

    fn copy(&self, path: &str, to: &str) {
        run(Command::new("cp")
            .args(["-aT", path, to])
            .current_dir(&self.folder))
        .unwrap();
    }

    pub(super) fn create_certificates(&self) {
        let (folder, secret) = (self.path("certs"), self.path("coordinator/secret"));
        let options = ["--secret", secret.to_str().unwrap()];
        programs().certificates(&folder, "pool", &options).unwrap();
        for machine in NODES {
            self.copy("certs/coordinators", &format!("{machine}/certs"));
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes the configuration. Without `members`, the coordinator has no cluster.
    pub(super) fn configure(&mut self, data: &str, members: &[u64]) {
        let mut config = config::node("pool", data) + "secret = 'secret'\n";
        config += "[retention]\nruns = 'forever'\nartifacts = 'forever'\n";
        config += "[notify.team]\ncommand = ['true']\n";
        config += &config::store(&self.path("stores/store"));
        config += "[http]\ntokens = true\ninsecure = true\n";
        self.members = members.to_vec();
        let machines = self.machines.iter().take(members.len().max(1));
        let addresses = Vec::from_iter(machines.copied().map(free_address));
        self.urls = addresses.iter().map(|it| format!("http://{it}")).collect();
        if members.is_empty() {
            writeln!(config, "listen = {:?}", addresses[0]).unwrap();
        } else {
            // The data of a cluster has the ports of its recording. `advertise` and `routes` replace them.
            writeln!(config, "advertise = {:?}", self.urls).unwrap();
            config.push_str(&self.cluster_sections(members));
        }
        config.push_str(&self.pool_sections());
        for (region, folder) in self.recorded["stores"].as_object().into_iter().flatten() {
            let url = format!(
                "file://{}",
                self.path("stores").join(folder.as_str().unwrap()).display()
            );
            writeln!(config, "[store.{region}]\nurl = {url:?}").unwrap();
        }
        for machine in NODES {
            fs::write(self.path(machine).join("node.toml"), &config).unwrap();
        }
    }

    fn cluster_sections(&self, members: &[u64]) -> String {
        let mut config = "[cluster]\ncertificates = \"certs\"\n".to_owned();
        let mut routes = "[cluster.routes]\n".to_owned();
        for (index, (id, url)) in members.iter().zip(&self.urls).enumerate() {
            let mesh = free_address(self.machines[index]);
            let region = self.recorded["regions"][index].as_str().unwrap_or("local");
            config += &config::member(*id, &mesh, url);
            writeln!(config, "region = {region:?}").unwrap();
            writeln!(routes, "{id} = {mesh:?}").unwrap();
        }
        if let Some(groups) = self.recorded["groups"].as_str() {
            config.push_str(SLOW_ELECTIONS);
            config.push_str(&groups.replace("{witness}", &members.last().unwrap().to_string()));
        }
        config + &routes
    }

    /// Returns a pool for each region, also for a retired one. All have the same master.
    fn pool_sections(&self) -> String {
        let (masters, executor) = ([&self.master], binaries().join("meson-executor"));
        // The cache of the host could have files that the recorded store lacks.
        let options = format!(", memory = 'measure', cache = {:?}", self.path("agent"));
        let pool = config::pool(masters, &executor, &options).unwrap();
        if self.recorded["regions"].is_null() {
            return pool;
        }
        let mut sections = format!("{pool}region = \"eu\"\n");
        for region in ["us"].into_iter().chain(self.recorded["retired"].as_str()) {
            writeln!(sections, "{pool}name = {region:?}\nregion = {region:?}").unwrap();
        }
        sections
    }

    /// Returns `mesond start` or `mesond restore` for a node.
    fn mesond(&self, action: &str, node: u64) -> Command {
        let mut command = programs().mesond(action, "node.toml");
        command.args(["--node", &node.to_string()]);
        command.current_dir(self.path(self.machine(node)));
        command
    }

    /// Copies a backup to the machine of a node, and restores it there.
    pub(super) fn try_restore(&mut self, node: u64, backup: &str) -> anyhow::Result<String> {
        let (machine, mut restore) = (self.machine(node), self.mesond("restore", node));
        self.copy(backup, &format!("{machine}/backup"));
        self.servers.placement.power_on(machine)?;
        self.servers
            .placement
            .on(machine, restore.arg("backup"), run)
    }

    pub(super) fn restore(&mut self, node: u64, backup: &str) {
        self.try_restore(node, backup).unwrap();
    }

    pub(super) fn start(&mut self, node: u64) -> &mut Process {
        let (machine, mut start) = (self.machine(node), self.mesond("start", node));
        self.servers.start(machine, &mut start).unwrap()
    }

    /// Waits until the coordinators answer.
    pub(super) fn wait_until_ready(&mut self) {
        wait_for("the coordinators answer", DEADLINE, || {
            self.servers.check().unwrap();
            let runs = self.mesonctl_as(self.admin(), &["runs", "--timeout", "1"]);
            runs.status.success().then_some(())
        });
    }

    /// Waits until the cluster has this version. Fails if it has a later one.
    pub(super) fn reaches(&self, version: ClusterVersion) {
        let reached = wait_for(&format!("cluster version {version}"), DEADLINE, || {
            let found = self.json(&["cluster", "status"])["version"].as_u64();
            found.filter(|it| *it >= version.0.into())
        });
        assert_eq!(reached, u64::from(version.0));
    }

    pub(super) fn upgrade(&self) {
        self.mesonctl(&["cluster", "upgrade"]);
        self.reaches(ClusterVersion::NEWEST);
    }

    /// Sends SIGKILL to all coordinators.
    pub(super) fn kill(&mut self) {
        for machine in NODES {
            if self.servers.get(machine).is_some() {
                self.servers.end(machine, Signal::SIGKILL).unwrap();
            }
        }
    }

    /// Returns the log of the first machine's coordinators.
    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.path("node-1.log")).unwrap_or_default()
    }

    pub(super) fn admin(&self) -> &str {
        let create = || programs().admin_token(&self.path("coordinator/secret"));
        self.admin.get_or_init(|| create().unwrap())
    }

    fn command(&self, token: &str, arguments: &[&str]) -> Command {
        let mut command = programs().mesonctl(&self.urls.join(","), arguments);
        command.env("MESON_TOKEN", token).current_dir(&self.folder);
        command
    }

    pub(super) fn mesonctl_as(&self, token: &str, arguments: &[&str]) -> Output {
        self.command(token, arguments).output().unwrap()
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub(super) fn mesonctl(&self, arguments: &[&str]) -> String {
        self.mesonctl_in(".", arguments)
    }

    /// Does the same in a folder of the recorded data.
    pub(super) fn mesonctl_in(&self, folder: &str, arguments: &[&str]) -> String {
        let mut command = self.command(self.admin(), arguments);
        run(command.current_dir(self.path(folder))).unwrap()
    }

    pub(super) fn set_secret(&self, name: &str, value: &str) {
        fs::write(self.path("value"), value).unwrap();
        let mut set = self.command(self.admin(), &["secret", "set", name]);
        let output = set
            .stdin(fs::File::open(self.path("value")).unwrap())
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", text(&output));
    }

    pub(super) fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.mesonctl(&[arguments, &["--json"]].concat())).unwrap()
    }

    /// Returns the id of a recorded run.
    pub(super) fn run(&self, label: &str) -> &str {
        self.recorded["runs"][label].as_str().unwrap()
    }

    pub(super) fn token(&self, name: &str) -> &str {
        self.recorded["tokens"][name].as_str().unwrap()
    }

    /// Approves the first call of the step `review`, as soon as a dynamic run has made it.
    pub(super) fn approve(&self, run: &str) {
        wait_for(&format!("{run} waits for an approval"), DEADLINE, || {
            if self.mesonctl(&["approvals"]).contains(run) {
                return Some(());
            }
            let status = self.json(&["status", run]);
            assert!(status["finished_at"].is_null(), "{status:#}");
            None
        });
        self.mesonctl(&["approve", run, "review", "--iteration", "0"]);
    }

    /// Fails unless all iterations of a step have the result of the recorded run with this label.
    pub(super) fn assert_reused(&self, status: &Value, step: &str, label: &str) {
        let reused = format!("reused from run {}", self.run(label));
        self.assert_searches_end_with(status, step, &reused);
    }

    /// Returns whether the records of the release say that it has not seen the outside files of shell scripts.
    pub(super) fn has_unseen_scripts(&self) -> bool {
        ["0.5.0", "0.6.0"].contains(&self.release.as_str())
    }

    /// Returns the same for Python functions.
    pub(super) fn has_unseen_functions(&self) -> bool {
        self.release == "0.5.0"
    }

    /// Fails unless the cache has found the recorded result of a step, and has repeated it because of such a record.
    pub(super) fn assert_doubted(&self, status: &Value, step: &str) {
        self.assert_searches_end_with(status, step, "give it `observe=False`");
    }

    fn assert_searches_end_with(&self, status: &Value, step: &str, end: &str) {
        let history = self.json(&["history", status["id"].as_str().unwrap()]);
        let events = history.as_array().unwrap().iter();
        let searches = events.filter(|it| it["step"] == step && it["kind"] == "result_searched");
        let found = Vec::from_iter(searches.map(|it| it["text"].as_str().unwrap()));
        let is_met = !found.is_empty() && found.iter().all(|it| it.ends_with(end));
        assert!(is_met, "{step}: {found:?}");
    }

    /// Waits for the end of a run, and returns its status.
    pub(super) fn ended(&self, run: &str) -> Value {
        wait_for(&format!("{run} ends"), DEADLINE, || {
            Some(self.json(&["status", run])).filter(|it| !it["finished_at"].is_null())
        })
    }

    /// Does the same for a run that must succeed.
    pub(super) fn succeeds(&self, run: &str) -> Value {
        let ended = self.ended(run);
        assert_eq!(ended["state"], "succeeded", "{ended:#}");
        ended
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- data of release {}", self.release);
        }
    }
}

/// Returns the content of all files in a folder and below it.
pub(super) fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            all.extend(files(&path));
        } else {
            all.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    all
}
