//! The cluster of a shipped file, with each part on its own machine.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result};

use super::machine::shell;
use super::{Machine, Network, Setup, Spark, relay};
use crate::config::OPEN_ACCESS;
use crate::run;

const ONE_NODE: &str = include_str!("../../../../cluster-config/one-node.toml");
const THREE_NODES: &str = include_str!("../../../../cluster-config/three-nodes.toml");
const HTTP_PORT: u16 = 7070;
const DOCKER_SOCKET: &str = "/var/run/docker.sock";

#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// The folder with Meson's programs.
    pub programs: PathBuf,
    /// A Python environment that all machines have.
    pub python: Option<PathBuf>,
    /// Three coordinators instead of one.
    pub is_replicated: bool,
    /// HTTPS and tokens. The laptop has the keys in `certs`.
    pub is_secure: bool,
    /// Folders of the host that the agents and the laptop have.
    pub mounts: Vec<PathBuf>,
    /// The agents use the host's Docker engine, which then sees their working folders.
    pub has_docker: bool,
    /// A Spark cluster, whose master is that of the pool. It is a part of [`Self::python`].
    pub spark: Option<super::spark::Options>,
}

/// The machines `laptop`, `master`, `agent-1`, `agent-2`, `node-1` and so on. The coordinators share only their store.
pub struct Cluster {
    pub laptop: Machine,
    pub agents: [Machine; 2],
    pub nodes: Vec<Machine>,
    pub spark: Option<Spark>,
    _master: Machine,
}

impl Cluster {
    /// Starts all servers, and does not wait for them. `folder` gets the disks, the mounts and the logs.
    pub fn start(folder: &Path, plan: &Plan) -> Result<Self> {
        let (folder, programs) = (folder.canonicalize()?, plan.programs.canonicalize()?);
        let python = plan.python.iter().flat_map(|it| python_folders(it));
        let network = Network::new(
            &folder,
            &Vec::from_iter([programs.clone()].into_iter().chain(python)),
        )?;
        let spark = plan.spark.map(|options| {
            let python = plan
                .python
                .as_deref()
                .context("Spark needs a Python environment")?;
            Spark::start(&network, python, options)
        });
        let spark = spark.transpose()?;
        let mut master = Machine::start(&network, "master", Setup::default())?;
        master.enable(
            "master",
            shell("minimesos master --ip 0.0.0.0 --port 5050 --work-dir /var/lib/mesos"),
        )?;
        let [first, second] =
            ["agent-1", "agent-2"].map(|it| agent(&network, it, plan, spark.as_ref()));
        let agents = [first?, second?];
        let count = if plan.is_replicated { 3 } else { 1 };
        let mut of_laptop = Setup::with_mounts(&plan.mounts);
        if !plan.is_secure {
            let urls =
                Vec::from_iter((1..=count).map(|it| format!("http://node-{it}:{HTTP_PORT}")));
            of_laptop
                .variables
                .insert("MESON_URL".to_owned(), urls.join(","));
        }
        let laptop = Machine::start(&network, "laptop", of_laptop)?;
        laptop.run(&shell("mesonctl certs init certs --cluster example"))?;
        let store = network.volume("store")?;
        let pool = spark.as_ref().map(Spark::pool).unwrap_or_default();
        let config = configuration(plan, &programs, &store) + &pool;
        let node = |id| {
            let mut node = Machine::start(
                &network,
                &format!("node-{id}"),
                Setup::with_mounts(&[&store]),
            )?;
            fs::create_dir_all(node.file("/etc/meson/certs"))?;
            fs::write(node.file("/etc/meson/cluster.toml"), &config)?;
            let keys = ["certs/coordinators", "certs/secret"].map(|it| laptop.file(it));
            run(Command::new("cp")
                .arg("-a")
                .args(keys)
                .arg(node.file("/etc/meson/certs")))?;
            node.enable(
                "mesond",
                shell(&format!(
                    "mesond start --config /etc/meson/cluster.toml --node {id}"
                )),
            )?;
            Ok(node)
        };
        Ok(Self {
            nodes: (1..=count).map(node).collect::<Result<_>>()?,
            laptop,
            agents,
            spark,
            _master: master,
        })
    }

    /// Returns a coordinator, an agent or a worker of Spark.
    pub fn machine(&mut self, name: &str) -> Result<&mut Machine> {
        let workers = self.spark.iter_mut().flat_map(|it| &mut it.workers);
        let mut all = self.nodes.iter_mut().chain(&mut self.agents).chain(workers);
        all.find(|it| it.name == name)
            .with_context(|| format!("there is no machine {name:?}"))
    }

    /// Lets programs of the host reach the coordinators, as the laptop does. Returns their URLs. A port can be 0.
    pub fn open_to_host(&self, ports: impl Iterator<Item = u16>) -> Result<Vec<String>> {
        let open = |(node, port): (&Machine, u16)| {
            let listener = TcpListener::bind(("127.0.0.1", port))
                .with_context(|| format!("cannot use port {port}"))?;
            let url = format!("http://{}", listener.local_addr()?);
            let address = node
                .setup
                .address
                .context("a started machine has an address")?;
            relay::into_network(
                listener,
                self.laptop.network_namespace()?,
                SocketAddr::from((address, HTTP_PORT)),
            );
            Ok(url)
        };
        self.nodes.iter().zip(ports).map(open).collect()
    }
}

/// Returns the folders that a Python environment needs. It uses another Python, which may be in the home folder of its user.
pub fn python_folders(environment: &Path) -> Vec<PathBuf> {
    let python = environment
        .join("bin/python3")
        .canonicalize()
        .unwrap_or_default();
    let installed = python
        .ancestors()
        .nth(2)
        .filter(|it| !it.starts_with("/usr"));
    let own = [environment.join("bin"), environment.to_owned()];
    own.into_iter()
        .chain(installed.map(Path::to_owned))
        .collect()
}

fn agent(
    network: &Arc<Network>,
    name: &str,
    plan: &Plan,
    spark: Option<&Spark>,
) -> Result<Machine> {
    let (mut setup, mut work) = (
        Setup::with_mounts(&plan.mounts),
        PathBuf::from("/var/lib/mesos"),
    );
    if plan.has_docker {
        work = network.volume(name)?;
        setup.mounts.push(work.clone());
    }
    let mut agent = match spark {
        Some(spark) => spark.client(network, name, setup)?,
        None => Machine::start(network, name, setup)?,
    };
    if plan.has_docker {
        let of_host = std::env::var("DOCKER_HOST").unwrap_or_default();
        let of_host = of_host.strip_prefix("unix://").unwrap_or(DOCKER_SOCKET);
        fs::create_dir_all(agent.file("/var/run"))?;
        relay::to_socket(
            UnixListener::bind(agent.file(DOCKER_SOCKET))?,
            of_host.into(),
        );
    }
    let mut command = Command::new("minimesos");
    command.args([
        "agent",
        "--master",
        "http://master:5050",
        "--hostname",
        name,
    ]);
    command
        .args(["--resources", "cpus:4;mem:8192", "--work-dir"])
        .arg(work);
    agent.enable("agent", command)?;
    Ok(agent)
}

/// Returns the shipped file with the changes that `docs/reference/cluster-by-hand.md` lists.
fn configuration(plan: &Plan, programs: &Path, store: &Path) -> String {
    let (scheme, access) = match plan.is_secure {
        true => ("https", "tls = true"),
        false => ("http", OPEN_ACCESS),
    };
    let url = |node: u64| format!("{scheme}://node-{node}:{HTTP_PORT}");
    let shipped = match plan.is_replicated {
        true => (1..=3).fold(THREE_NODES.to_owned(), |text, node| {
            text.replace(
                &format!("127.0.0.1:717{node}"),
                &format!("node-{node}:7071"),
            )
            .replace(&format!("http://127.0.0.1:707{node}"), &url(node))
        }),
        false => ONE_NODE.replace(
            "listen = \"127.0.0.1:7070\"",
            &format!(
                "listen = \"0.0.0.0:{HTTP_PORT}\"\nadvertise = [{:?}]",
                url(1)
            ),
        ),
    };
    shipped
        .replace("/var/lib/meson/store", &store.display().to_string())
        .replace("data = \"data/", "data = \"/var/lib/meson/")
        .replace("[http]", &format!("[http]\n{access}"))
        .replace("127.0.0.1:5050", "master:5050")
        .replace("user = \"meson-step\"", "user = \"root\"")
        .replace("/usr/local/bin", &programs.display().to_string())
}
