//! A Mesos pool of real processes: one or two masters, agents, and a coordinator. Each has its own machine, and the
//! test runs on the host. It can kill, freeze and restart each of them.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use meson_launcher::http::{Answer, fetch};
use meson_launcher::machines::Placement;
use meson_launcher::{Group, config, left, run};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use serde_json::Value;

use crate::zookeeper::ZooKeeper;
use crate::{binaries, free_port, programs, wait_for};

const READY: Duration = crate::DEADLINE;

/// Marks the place in the configuration where a test's own settings begin.
const SETTINGS: &str = "# settings of the test\n";

/// Processors that each agent offers.
pub const AGENT_CPUS: u32 = 13;

/// How agents and frameworks find the leading master.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Masters {
    /// There is one master with a known address.
    One,
    /// There are two masters. ZooKeeper elects the leader.
    Elected,
}

/// Masters, agents and a coordinator in a folder of their own.
pub struct Pool {
    running: Group,
    zookeeper: Option<ZooKeeper>,
    folder: tempfile::TempDir,
    masters: Vec<SocketAddr>,
    http: SocketAddr,
    /// The agents that have a machine.
    agents: usize,
    /// The coordinator uses HTTPS.
    secure: bool,
}

/// What a pool has.
#[derive(Clone, Copy)]
pub struct Plan<'a> {
    pub masters: Masters,
    pub agents: usize,
    /// Further keys of the coordinator's `[[pool]]`.
    pub settings: &'a str,
    /// The coordinator requires tokens, and uses HTTPS with a certificate of its own authority.
    pub secure: bool,
    /// The folder with the executor. `None`: that of the other programs.
    pub executor: Option<&'a Path>,
    /// All servers run on the host, for tools and peers that need its loopback address or its files.
    pub on_host: bool,
}

impl Plan<'_> {
    pub const ONE_AGENT: Self = Self {
        masters: Masters::One,
        agents: 1,
        settings: "",
        secure: false,
        executor: None,
        on_host: false,
    };
}

impl Pool {
    /// Starts a master, this number of agents and a coordinator. `settings` is added to the coordinator's `[[pool]]`.
    pub fn start(agents: usize, settings: &str) -> Self {
        Self::start_with(Plan {
            agents,
            settings,
            ..Plan::ONE_AGENT
        })
    }

    /// Starts a [secure](Plan::secure) pool. Without agents, it is only a coordinator for a browser, and runs on the host.
    pub fn start_secure(agents: usize) -> Self {
        Self::start_with(Plan {
            agents,
            secure: true,
            on_host: agents == 0,
            ..Plan::ONE_AGENT
        })
    }

    /// Returns when the coordinator is connected to the master.
    pub fn start_with(plan: Plan<'_>) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, secure) = (folder.path(), plan.secure);
        let executors = plan.executor.map_or_else(binaries, Path::to_owned);
        let placement = match plan.on_host {
            true => Ok(Placement::default()),
            false => Placement::apart(&path.join("network"), &[binaries(), executors.clone()]),
        };
        let mut running = Group::placed(path, placement.expect("a network"));
        let (elected, host) = (
            plan.masters == Masters::Elected,
            running.placement.host_address(),
        );
        let mut add = |name: &str| {
            SocketAddr::from((running.add(name, &[]).expect("a machine"), free_port()))
        };
        let count = 1 + usize::from(elected);
        let mut pool = Self {
            masters: (0..count).map(|it| add(&master_name(it, count))).collect(),
            http: add("coordinator"),
            zookeeper: elected.then(|| ZooKeeper::start_at(host, path)),
            running,
            folder,
            agents: 0,
            secure,
        };
        let (options, executor) = (
            r#", memory = "measure", cache = """#,
            executors.join("meson-executor"),
        );
        let mut config = config::node("pool", "data") + "id = 1\n";
        config += &format!("[http]\nlisten = \"{}\"\n", pool.http);
        config += if secure {
            "tls = true\ntokens = true\n"
        } else {
            config::OPEN_ACCESS
        };
        config += &config::store(&pool.of_coordinator("store"));
        config += &config::pool(pool.leading_master(), &executor, options).expect("a user");
        config += &format!("{SETTINGS}{}\n", plan.settings);
        for folder in [pool.of_coordinator("store"), pool.shared("")] {
            std::fs::create_dir_all(folder).expect("a folder");
        }
        std::fs::write(pool.of_coordinator("node.toml"), config).expect("a file");
        for master in 0..count {
            pool.start_master_at(master);
        }
        for agent in 1..=plan.agents {
            pool.start_agent(agent);
        }
        pool.start_coordinator();
        wait_for(&format!("a session\n{}", pool.logs()), READY, || {
            (pool.view()?["connected"] == true).then_some(())
        });
        pool
    }

    /// Returns a path that only the coordinator and the test see. Relative paths of the configuration begin there.
    pub fn of_coordinator(&self, name: &str) -> PathBuf {
        self.path().join("coordinator").join(name)
    }

    /// Returns a path that the agents share with the test.
    pub fn shared(&self, name: &str) -> PathBuf {
        self.path().join("shared").join(name)
    }

    /// Returns the address at which the servers reach the test.
    pub fn host(&self) -> Ipv4Addr {
        self.running.placement.host_address()
    }

    /// Returns the folder with the data of all machines.
    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    fn spawn(&mut self, name: &str, command: &mut Command) {
        let started = self.running.start(name, command);
        started.expect("it is built: cargo build --workspace --bins");
    }

    /// Returns the address with which agents and coordinator find the leading master.
    fn leading_master(&self) -> String {
        match &self.zookeeper {
            Some(zookeeper) => zookeeper.url(),
            None => self.master_url(),
        }
    }

    /// Starts the only master. It reads its registry if it has one.
    pub fn start_master(&mut self) {
        self.start_master_at(0);
    }

    fn start_master_at(&mut self, master: usize) {
        let name = master_name(master, self.masters.len());
        let mut command = programs().master(self.masters[master], &self.path().join(&name));
        command.args(["--agent_ping_timeout=4secs", "--max_agent_ping_timeouts=5"]);
        command.arg("--agent_reregister_timeout=60secs");
        command.arg("--allocation_interval=200ms");
        if let Some(zookeeper) = &self.zookeeper {
            command.args(["--zk", &zookeeper.url(), "--zk_session_timeout=6secs"]);
        }
        self.spawn(&name, &mut command);
    }

    /// Returns the name of the leading master, if there is one.
    pub fn leader(&self) -> Option<String> {
        let led = self.masters.iter().position(|address| {
            let state = http(*address, "GET", "/state", "").and_then(|it| it.json::<Value>());
            state.is_some_and(|state| state["slaves"].is_array())
        })?;
        Some(master_name(led, self.masters.len()))
    }

    /// Starts an agent. It reads its checkpoints if it has some.
    pub fn start_agent(&mut self, agent: usize) {
        let resources = format!("cpus:{AGENT_CPUS};mem:100000;disk:100000");
        let mut command = programs().agent(&self.leading_master(), &resources, &self.agent(agent));
        let name = format!("agent-{agent}");
        if agent > self.agents {
            let folders = [self.agent(agent), self.shared("")];
            self.running
                .placement
                .add(&name, &folders)
                .expect("a machine");
            self.agents = agent;
        }
        // On a loaded machine, an executor may need long to reconnect.
        command.args(["--hostname", &name, "--executor_reregistration_timeout=90"]);
        self.spawn(&name, &mut command);
    }

    fn agent(&self, agent: usize) -> PathBuf {
        self.path().join(format!("agents/{agent}"))
    }

    /// Restarts the coordinator with other settings of its pool.
    pub fn restart_coordinator_with(&mut self, settings: &str) {
        self.kill("coordinator");
        let file = self.of_coordinator("node.toml");
        let config = std::fs::read_to_string(&file).expect("its configuration");
        let (same, _) = config.split_once(SETTINGS).expect("a mark before them");
        std::fs::write(file, format!("{same}{SETTINGS}{settings}\n")).expect("a file");
        self.start_coordinator();
    }

    /// Restarts the coordinator with these keys in its table `[store]`.
    pub fn restart_coordinator_with_store(&mut self, store: &str) {
        let folder = format!(
            "url = \"file://{}\"",
            self.of_coordinator("store").display()
        );
        self.restart_coordinator_replacing(&folder, store);
    }

    /// Restarts the coordinator with a lasting cache for its executors.
    pub fn restart_coordinator_with_cache(&mut self, folder: &Path, size: &str) {
        self.restart_coordinator_replacing(
            "cache = \"\"",
            &format!("cache = {folder:?}, cache_size = {size:?}"),
        );
    }

    /// Restarts the coordinator, which must run as root, with these keys for the users of its steps.
    pub fn restart_coordinator_with_users(&mut self, users: &str) {
        self.restart_coordinator_replacing("user = \"root\"", users);
    }

    fn restart_coordinator_replacing(&mut self, old: &str, new: &str) {
        self.kill("coordinator");
        let file = self.of_coordinator("node.toml");
        let config = std::fs::read_to_string(&file).expect("its configuration");
        std::fs::write(file, config.replace(old, new)).expect("a file");
        self.start_coordinator();
        wait_for("a session", READY, || {
            (self.view()?["connected"] == true).then_some(())
        });
    }

    /// Starts the coordinator with its existing data.
    pub fn start_coordinator(&mut self) {
        let mut command = programs().mesond("start", self.of_coordinator("node.toml"));
        self.spawn("coordinator", command.env("RUST_LOG", "info"));
    }

    /// Sends SIGKILL to `master`, `master-N`, `coordinator` or `agent-N`. Its child processes continue.
    pub fn kill(&mut self, name: &str) {
        self.running.end(name, Signal::SIGKILL).expect("it runs");
    }

    /// Freezes an agent, or lets it continue. Its executors are not affected.
    pub fn freeze(&self, agent: usize, on: bool) {
        let process = self.running.get(&format!("agent-{agent}"));
        let signal = if on { Signal::SIGSTOP } else { Signal::SIGCONT };
        process.expect("an agent").signal(signal).expect("it runs");
    }

    /// Cuts the power of an agent.
    pub fn burn(&mut self, agent: usize) {
        let cut = self
            .running
            .cut_power(&format!("agent-{agent}"), &self.agent(agent));
        cut.expect("our own machine");
    }

    /// Returns the processes of executors and steps on all agents.
    pub fn left(&self, part: &str) -> Vec<Pid> {
        let found = left::find(&self.path().join("agents"), part);
        found.into_iter().map(Pid::from_raw).collect()
    }

    /// Returns the coordinator's address.
    pub fn url(&self) -> String {
        let scheme = if self.secure { "https" } else { "http" };
        format!("{scheme}://{}", self.http)
    }

    /// Returns the address of the first master.
    pub fn master_url(&self) -> String {
        format!("http://{}", self.masters[0])
    }

    /// Returns the path of the authority's certificate.
    pub fn authority(&self) -> PathBuf {
        self.of_coordinator("data/certificates/ca.pem")
    }

    /// Returns an admin token, derived from the cluster's secret.
    pub fn admin_token(&self) -> String {
        // The secret is missing until the coordinator has started.
        let token = programs().admin_token(&self.of_coordinator("data/secret"));
        token.unwrap_or_default()
    }

    /// Runs `mesonctl` for this coordinator.
    pub fn mesonctl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let mut command = programs().mesonctl(&self.url(), arguments);
        if self.secure {
            command.env("MESON_CA", self.authority());
            command.env("MESON_TOKEN", self.admin_token());
        }
        run(&mut command)
    }

    /// Submits a workflow and returns the run's id.
    pub fn submit(&self, file: &Path) -> String {
        let run = self.mesonctl(&["run", &file.display().to_string()]);
        let run = run.unwrap_or_else(|error| panic!("{error}\n{}", self.logs()));
        run.lines().next().expect("its id").trim().to_owned()
    }

    /// Runs a command and returns its JSON, if it succeeds.
    pub fn json(&self, arguments: &[&str]) -> Option<Value> {
        let mut all = arguments.to_vec();
        all.push("--json");
        serde_json::from_str(&self.mesonctl(&all).ok()?).ok()
    }

    /// Sends a GET request to the API and returns the JSON.
    pub fn get(&self, path: &str) -> Option<Value> {
        http(self.http, "GET", path, "")?.json()
    }

    /// Returns the id that the master gave to an agent.
    pub fn agent_id(&self, agent: usize) -> String {
        let name = format!("agent-{agent}");
        let state = http(self.masters[0], "GET", "/state", "").expect("the master answers");
        let state: Value = state.json().expect("JSON");
        let agents = state["slaves"].as_array().expect("agents");
        let ours = agents.iter().find(|one| one["hostname"] == name);
        let id = ours.and_then(|one| one["id"].as_str());
        id.unwrap_or_else(|| panic!("{name} is not in {agents:#?}"))
            .to_owned()
    }

    /// Marks an agent as gone for good, as an operator does.
    pub fn mark_gone(&self, id: &str) {
        let call = serde_json::json!({
            "type": "MARK_AGENT_GONE",
            "mark_agent_gone": { "agent_id": { "value": id } },
        });
        let answer = http(self.masters[0], "POST", "/api/v1", &call.to_string());
        assert!(answer.is_some(), "the master does not answer");
    }

    /// Returns the broker's view of the pool, if the broker answers.
    pub fn view(&self) -> Option<Value> {
        self.json(&["pool"])?.get(0).cloned()
    }

    /// Returns the ends of all logs.
    pub fn logs(&self) -> String {
        self.running.logs()
    }
}

/// Returns the process name of a master: `master` if there is one, otherwise `master-1` or `master-2`.
fn master_name(master: usize, count: usize) -> String {
    match count {
        1 => "master".to_owned(),
        _ => format!("master-{}", master + 1),
    }
}

/// Returns a successful response.
fn http(address: SocketAddr, method: &str, path: &str, body: &str) -> Option<Answer> {
    let url = format!("http://{address}{path}");
    let answer = fetch(method, &url, body, READY).ok();
    answer.filter(|it| (200..300).contains(&it.status))
}
