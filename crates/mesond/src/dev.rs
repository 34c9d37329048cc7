//! `mesond dev`: a coordinator and a Mesos master in one process, with agents as child processes.
//!
//! If the coordinator is killed, its agents end too, but the executors and steps go on. After a restart with
//! the same data folder, the executors reconnect to their agents. SIGINT and SIGTERM stop everything, steps
//! included.

use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use futures::future::join_all;
use meson_api::{LocalFolders, WebFile};
use meson_core::units::Timestamp;
use meson_protocol::real_folder::Ticket;
use meson_protocol::{gpus, secret, shell};
use minimesos::master::{MasterError, MasterHandle, MasterOptions};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;
use tokio::process::{Child, Command};
use tokio::sync::watch;

use crate::config::{
    AnyPool, Config, ConfigError, CredentialFile, Executor, MemoryMode, Packing, Pool, Retention,
    worker_life_s,
};
use crate::coordinator::Coordinator;
use crate::watchdog::Watchdog;
use crate::{agent, login_node, system};

#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    /// Data folder. A restart with the same folder continues all runs.
    #[arg(long, default_value = "meson-data", value_name = "DIR")]
    data: PathBuf,
    /// Address of the HTTP API. Must be a loopback address, because no token is needed.
    #[arg(long, default_value = "127.0.0.1:7070", value_name = "ADDR")]
    http: String,
    /// Number of Mesos agents.
    #[arg(long, default_value_t = 2, value_name = "N")]
    agents: usize,
    /// Resources of each agent, like `cpus:4;mem:8192` (memory in MiB). Default: the agents share the processors
    /// and the memory of this machine, and one step can have all of them. The first agent has its GPUs. Without `ports`, the agents share
    /// the ports 31000 to 32000.
    #[arg(long, value_name = "RESOURCES")]
    resources: Option<String>,
    /// End steps that use more memory than they requested. With `steps`, the executor ends the step. With
    /// `agents`, the agent ends the executor with all its steps.
    #[arg(long, value_name = "BY", num_args = 0..=1, require_equals = true, default_missing_value = "steps")]
    enforce_memory: Option<MemoryLimit>,
    /// Serve all users of this machine. Each of them can then run commands as you.
    #[arg(long)]
    all_users: bool,
    /// Run steps as jobs in this Slurm partition. Its nodes need the data folder and the programs under the same paths. The
    /// coordinator then also listens in the network, on a second port with TLS and tokens.
    #[arg(long, value_name = "PARTITION", conflicts_with_all = ["agents", "resources", "enforce_memory", "all_users"])]
    slurm: Option<String>,
    /// The kernel does not report the users of connections.
    #[arg(skip)]
    needs_tokens: bool,
}

impl Options {
    /// Returns the file with the token of the embedded Mesos cluster, if it needs one.
    fn mesos_token(&self, data: &Path) -> Option<PathBuf> {
        self.needs_tokens.then(|| data.join("mesos/token"))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum MemoryLimit {
    Steps,
    Agents,
}

/// First and last port that Mesos agents offer by default.
const PORTS: (usize, usize) = (31_000, 32_000);
/// Agents offer this in addition, so that a step can request all processors.
const EXECUTOR_CPUS: f64 = 0.1;
const EXECUTOR_MIB: u64 = 64;
/// The folder with the environment variables of clients.
const SHELLS: &str = "shells";
const STORE: &str = "store";
const CACHES: &str = "cache";
/// The file with the user's token, if requests need one. `mesonctl` and the package for Python read it.
const TOKEN: &str = "token";
/// Each start writes a new token. It must not expire while the coordinator runs.
const TOKEN_LIFETIME_MS: u64 = 3_650 * 86_400_000;
/// The variables that executors or their libraries read. An agent passes on none of its own.
const FOR_EXECUTORS: [&str; 15] = [
    gpus::VISIBLE,
    "MESON_EXECUTOR_UNOBSERVED",
    "HOME",
    "DOCKER_HOST",
    "DOCKER_CONFIG",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "http_proxy",
    "https_proxy",
    "all_proxy",
    "no_proxy",
];
/// Time for agents to stop their executors.
const AGENT_STOP_TIMEOUT: Duration = Duration::from_secs(43);
/// Pause before an agent that has ended is started again.
const AGENT_RESTART_DELAY: Duration = Duration::from_millis(200);

/// Runs until the process receives SIGINT or SIGTERM.
pub(crate) async fn run(mut options: Options, interface: &'static [WebFile]) -> anyhow::Result<()> {
    check_address(&options.http)?;
    options.needs_tokens = !options.all_users && meson_http::peer::check().is_err();
    let (stop, stopped) = watch::channel(false);
    let (config, master, agents) = if let Some(partition) = &options.slurm {
        // Runs of this machine must not continue on Slurm, nor the reverse.
        let data = prepare(&options.data.join("slurm"))?;
        let pool = login_node::pool(partition, &data, &executor()?).await?;
        let mut config = config(&options, &data, AnyPool::Slurm(pool))?;
        login_node::open_to_jobs(&mut config, &data)?;
        (config, None, Vec::new())
    } else {
        let data = prepare(&options.data)?;
        Ticket::accept_in(&data.join(SHELLS))
            .with_context(|| format!("cannot write to {}", data.display()))?;
        let master = start_master(&data, &options).await?;
        let agent = |number| {
            let command = agent_command(&options, &data, &master, number);
            actix_rt::spawn(supervise_agent(command, number, stopped.clone()))
        };
        let agents = (1..=options.agents).map(agent).collect();
        let pool = AnyPool::Mesos(pool(&options, &data, &master)?);
        (config(&options, &data, pool)?, Some(master), agents)
    };
    let token = options.data.join(TOKEN);
    if options.needs_tokens {
        write_token(&config, &token)?;
    }
    let coordinator = Coordinator::start(config, interface).await?;
    let signal = system::stop_signal()?;
    println!("ready {}", coordinator.url());
    println!("open this address in a browser to see your workflows and runs");
    if options.needs_tokens {
        println!(
            "sign in with the token in {}, and set MESON_TOKEN to it",
            token.display()
        );
    }

    let failed = tokio::select! {
        reason = coordinator.failed() => Some(reason),
        () = signal => None,
    };
    tracing::info!("stopping; steps on this machine end, and start again after the next start");
    let watchdog = Watchdog::start();
    watchdog.enter("stop the agents");
    stop.send_replace(true);
    join_all(agents).await;
    coordinator.stop(&watchdog).await;
    watchdog.enter("stop the Mesos master");
    if let Some(master) = master {
        master.stop().await;
    }
    watchdog.watch_exit();
    match failed {
        Some(reason) => anyhow::bail!("the coordinator failed: {reason}"),
        None => Ok(()),
    }
}

/// Refuses addresses that other machines can reach.
fn check_address(listen: &str) -> Result<(), ConfigError> {
    let problem = match listen.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_loopback() => return Ok(()),
        Ok(_) => {
            "`mesond dev` needs no token, so everyone who can reach this address could run commands on this \
             machine; use 127.0.0.1, or `mesond start` with a configuration"
        }
        Err(_) => "it is not an address and port; write it like 127.0.0.1:7070",
    };
    Err(ConfigError::Argument(format!(
        "cannot use --http {listen}: {problem}"
    )))
}

fn prepare(data: &Path) -> anyhow::Result<PathBuf> {
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(data)
        .with_context(|| format!("cannot create the data folder {}", data.display()))?;
    for part in [STORE, "mesos/master", "mesos/agents"] {
        let folder = data.join(part);
        std::fs::create_dir_all(&folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
    }
    let shells = data.join(SHELLS);
    shell::prepare(&shells).with_context(|| format!("cannot create {}", shells.display()))?;
    data.canonicalize()
        .with_context(|| format!("cannot use the data folder {}", data.display()))
}

/// Writes an admin token that only this user can read.
fn write_token(config: &Config, file: &Path) -> anyhow::Result<()> {
    let secret = secret::read_or_create(&config.secret_file()?, rand::random())?;
    let expires_at = Timestamp(system::now().0 + TOKEN_LIFETIME_MS);
    let token = secret.offline_token(expires_at, rand::random());
    // An existing file would keep its owner and its permissions.
    let _ = std::fs::remove_file(file);
    let mut new = std::fs::File::options();
    let created = new.write(true).create_new(true).mode(0o600).open(file);
    created
        .and_then(|mut it| it.write_all(token.text().as_bytes()))
        .with_context(|| format!("cannot write {}", file.display()))
}

/// Starts the master on the port of its last start, so that executors of that time can reconnect.
async fn start_master(data: &Path, dev: &Options) -> anyhow::Result<MasterHandle> {
    let token = dev.mesos_token(data);
    if let Some(file) = &token {
        secret::read_or_create(file, rand::random())?;
    }
    let file = data.join("mesos/master/port");
    let mut options = MasterOptions::new(system::wall_clock());
    options.work_dir = Some(data.join("mesos/master"));
    // Agents run on the same machine, so one that does not answer for 3 s has failed.
    options.agent_ping_timeout = Duration::from_secs(1);
    options.max_agent_ping_timeouts = 3;
    options.callers = agent::callers(dev.all_users, token.as_deref())?;
    options.port = std::fs::read_to_string(&file)
        .ok()
        .and_then(|text| text.trim().parse().ok())
        .unwrap_or(0);
    let master = match minimesos::master::start(options.clone()).await {
        Err(MasterError::Bind { .. }) if options.port != 0 => {
            tracing::warn!(
                port = options.port,
                "port of the embedded Mesos master is in use; using another port"
            );
            options.port = 0;
            minimesos::master::start(options).await?
        }
        other => other?,
    };
    std::fs::write(&file, master.addr.port().to_string())
        .with_context(|| format!("cannot write {}", file.display()))?;
    Ok(master)
}

fn agent_command(options: &Options, data: &Path, master: &MasterHandle, number: usize) -> Command {
    let mut command = Command::new(own_binary());
    command
        .arg("agent")
        .args(["--master", &master.url()])
        .arg("--work-dir")
        .arg(data.join(format!("mesos/agents/{number}")))
        .args(["--hostname", &format!("agent-{number}")])
        .args(["--attributes", "disk:ssd"])
        .args(["--resources", &resources(options, number)])
        .args(options.all_users.then_some("--all-users"))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .process_group(0);
    if let Some(file) = options.mesos_token(data) {
        command.arg("--token-file").arg(file);
    }
    if options.enforce_memory == Some(MemoryLimit::Agents) {
        command.arg("--limit-memory");
    }
    command
}

/// Returns the resources of an agent. Each agent gets other ports, because all are on one machine.
fn resources(options: &Options, number: usize) -> String {
    let resources = options.resources.clone();
    let resources = resources.unwrap_or_else(|| default_resources(&options.data, number));
    if resources
        .split(';')
        .any(|resource| resource.trim_start().starts_with("ports"))
    {
        return resources;
    }
    let (first, last) = PORTS;
    let all = last - first + 1;
    let each = (all / options.agents.max(1)).max(1);
    let begin = first + (number.saturating_sub(1) % all) * each;
    format!("{resources};ports:[{begin}-{}]", begin + each - 1)
}

fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn memory_mib() -> u64 {
    meson_procfs::usable_memory().map_or(4096, |bytes| bytes >> 20)
}

/// Each agent offers the whole machine, so that one step can use it. The broker limits the sums of processors and memory.
/// The first agent offers all GPUs.
fn default_resources(data: &Path, number: usize) -> String {
    let disk = nix::sys::statvfs::statvfs(data).map_or(0, |it| {
        (u128::from(it.blocks()) * u128::from(it.fragment_size())) >> 20
    });
    let found = (number == 1).then(|| gpus::query().output().ok()).flatten();
    let visible = std::env::var(gpus::VISIBLE).ok();
    let gpus = match found.map_or(0, |it| gpus::parse(&it.stdout, visible.as_deref()).len()) {
        0 => String::new(),
        count => format!(";gpus:{count}"),
    };
    format!(
        "cpus:{};mem:{};disk:{}{gpus}",
        // On one core, a step that requests two runs alone.
        processors().max(2) as f64 + EXECUTOR_CPUS,
        memory_mib() + EXECUTOR_MIB,
        // The size of some file systems varies, and an agent with running steps must keep its resources.
        disk.max(10_240).next_power_of_two()
    )
}

/// Restarts the agent whenever it ends, until `stopped`.
async fn supervise_agent(mut command: Command, number: usize, mut stopped: watch::Receiver<bool>) {
    while !*stopped.borrow() {
        match command.spawn() {
            Ok(mut child) => {
                tokio::select! {
                    status = child.wait() => {
                        tracing::warn!(agent = number, ?status, "agent ended; restarting it");
                    }
                    _ = stopped.wait_for(|stopped| *stopped) => {
                        stop_agent(&mut child, number).await;
                        return;
                    }
                }
            }
            Err(error) => tracing::error!(agent = number, %error, "cannot start an agent"),
        }
        tokio::time::sleep(AGENT_RESTART_DELAY).await;
    }
}

/// Sends SIGUSR1, on which a Mesos agent stops its executors and unregisters.
async fn stop_agent(child: &mut Child, number: usize) {
    let Some(pid) = child.id().and_then(|pid| i32::try_from(pid).ok()) else {
        return;
    };
    let _ = kill(Pid::from_raw(pid), Signal::SIGUSR1);
    if tokio::time::timeout(AGENT_STOP_TIMEOUT, child.wait())
        .await
        .is_err()
    {
        tracing::warn!(agent = number, "agent did not stop in time; killing it");
        let _ = child.kill().await;
    }
}

fn executor() -> anyhow::Result<PathBuf> {
    let executor = own_binary().with_file_name("meson-executor");
    anyhow::ensure!(
        executor.is_file(),
        "cannot find the executor {}; install meson-executor next to mesond, or build it with `cargo build --bins`",
        executor.display()
    );
    Ok(executor)
}

/// Returns the configuration. Keys that it does not name have the same defaults as in a file.
fn config(options: &Options, data: &Path, pool: AnyPool) -> anyhow::Result<Config> {
    let mut config: Config = serde_json::from_value(json!({
        "node": {"id": 1, "cluster": "dev", "region": "local", "data": "", "shards": 4},
        "http": {"listen": options.http, "insecure": options.all_users},
        "store": {"url": format!("file://{}", data.join(STORE).display())},
        "pool": [],
        // One machine runs few steps at a time. A large run must not delay the others.
        "runs": {"attempts": 200},
    }))?;
    config.node.data = data.join("coordinator");
    config.node.secret = Some(data.join("secret"));
    config.pools = vec![pool];
    config.retention = Retention::forever();
    config.notify = None;
    if options.resources.is_none() {
        config.machine = Some((processors(), memory_mib()));
    }
    config.shells = Some(data.join(SHELLS).display().to_string());
    config.local = Some(LocalFolders {
        all: data.to_owned(),
        store: data.join(STORE),
        caches: data.join(CACHES),
    });
    Ok(config)
}

fn pool(options: &Options, data: &Path, master: &MasterHandle) -> anyhow::Result<Pool> {
    let variable = |name: &str| Some((name.to_owned(), std::env::var(name).ok()?));
    let command = executor()?.display().to_string();
    let required = json!({"masters": [master.url()], "executor": {"command": command}});
    let usual: Pool = serde_json::from_value(required)?;
    Ok(Pool {
        credential: options.mesos_token(data).map(|secret_file| CredentialFile {
            principal: "meson".to_owned(),
            secret_file,
        }),
        // Steps get the same rights as the user who started this program.
        user: Some(system::user_name()),
        mounts: vec!["*".to_owned()],
        gang_network: Some("host".to_owned()),
        executor: Executor {
            cpus: EXECUTOR_CPUS,
            mem: EXECUTOR_MIB,
            cache: data.join(CACHES).display().to_string(),
            // Without a value, the executor would take the limit of a container around `mesond dev` for
            // its own.
            memory: Some(match options.enforce_memory {
                Some(MemoryLimit::Steps) => MemoryMode::Enforce,
                Some(MemoryLimit::Agents) | None => MemoryMode::Measure,
            }),
            ..usual.executor
        },
        keep_gpus: false,
        packing: Packing::Spread,
        environment: FOR_EXECUTORS.into_iter().filter_map(variable).collect(),
        worker_life_s: worker_life_s(),
        ..usual
    })
}

fn own_binary() -> PathBuf {
    std::env::current_exe().unwrap_or_else(|_| PathBuf::from("mesond"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dev_refuses_addresses_that_others_can_reach() {
        assert!(check_address("127.0.0.1:0").is_ok() && check_address("[::1]:7070").is_ok());
        for (address, word) in [("0.0.0.0:7070", "token"), ("0.0.0.0", "write it like")] {
            let error = check_address(address).unwrap_err();
            assert!(error.to_string().contains(word), "{error}");
            assert_eq!(crate::exit::code(&error.into()), 2);
        }
    }
}
