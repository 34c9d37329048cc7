//! Starts a master: loads its registry, and runs the HTTP server, the timer and the election.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::time::Duration;

use actix_web::dev::ServerHandle;
use meson_mesos::types::{Address, Capability, CapabilityType, DomainInfo, MasterInfo};
use tokio::sync::watch;

use super::auth::Credentials;
use super::checks::{Leadership, RequestChecks};
use super::driver::{Driver, SharedDriver, run_timer};
use super::election::{Election, contend};
use super::http;
use super::registry::{RegistryError, RegistryFile};
use super::state::{Config, Master};
use super::tls::{ServerTls, TlsError};
use crate::Callers;
use crate::clock::Clock;

/// The version of Mesos that this master imitates.
const MESOS_VERSION: &str = "1.12.0";

/// Settings of a master process, named after the flags of Mesos.
#[derive(Clone, Debug)]
pub struct MasterOptions {
    /// The address to listen on.
    pub ip: IpAddr,
    /// The port to listen on. 0 selects a free one.
    pub port: u16,
    /// The folder for the registry. `None` keeps it in memory.
    pub work_dir: Option<PathBuf>,
    /// The host name for schedulers and agents. `None` is the address.
    pub hostname: Option<String>,
    /// The region and zone of the master.
    pub domain: Option<DomainInfo>,
    /// The current time since 1970. Later times come from the clock of the runtime.
    pub wall_clock: Duration,
    /// The time between two rounds of offers.
    pub allocation_interval: Duration,
    /// The time between two pings to an agent.
    pub agent_ping_timeout: Duration,
    /// An agent becomes unreachable after this many pings without a response.
    pub max_agent_ping_timeouts: u32,
    pub callers: Callers,
    /// How long agents can take to register again after a restart of the master.
    pub agent_reregister_timeout: Duration,
    /// Offers are rescinded after this time. `None` is never.
    pub offer_timeout: Option<Duration>,
    /// How the leader of several masters is elected.
    pub election: Election,
    /// If set, frameworks must authenticate.
    pub credentials: Option<Credentials>,
    /// If set, the master uses TLS.
    pub tls: Option<ServerTls>,
}

impl MasterOptions {
    /// On a free port of the loopback interface, with the registry in memory and the defaults of
    /// Mesos.
    pub fn new(wall_clock: Duration) -> Self {
        let defaults = Config::new(MasterInfo::default());
        Self {
            ip: IpAddr::from([127, 0, 0, 1]),
            port: 0,
            work_dir: None,
            hostname: None,
            domain: None,
            wall_clock,
            allocation_interval: defaults.allocation_interval,
            agent_ping_timeout: defaults.agent_ping_timeout,
            max_agent_ping_timeouts: defaults.max_agent_ping_timeouts,
            callers: Callers::All,
            agent_reregister_timeout: defaults.agent_reregister_timeout,
            offer_timeout: defaults.offer_timeout,
            election: Election::default(),
            credentials: None,
            tls: None,
        }
    }
}

/// Cannot start a master.
#[derive(Debug, thiserror::Error)]
pub enum MasterError {
    #[error("cannot listen on {addr}: {source}; use another --ip or --port")]
    Bind { addr: SocketAddr, source: io::Error },
    #[error(transparent)]
    Registry(#[from] RegistryError),
    #[error(transparent)]
    Tls(#[from] TlsError),
}

#[derive(Debug)]
pub struct MasterHandle {
    /// The address it listens on.
    pub addr: SocketAddr,
    scheme: &'static str,
    leadership: watch::Receiver<Leadership>,
    server: ServerHandle,
    running: tokio::task::JoinHandle<io::Result<()>>,
    timer: tokio::task::JoinHandle<()>,
    contender: Option<tokio::task::JoinHandle<()>>,
}

impl MasterHandle {
    /// Returns the URL for schedulers and agents.
    pub fn url(&self) -> String {
        format!("{}://{}", self.scheme, self.addr)
    }

    /// Waits until this master has lost its leadership, and returns the reason. It must end then.
    pub async fn leadership_lost(&self) -> String {
        let mut leadership = self.leadership.clone();
        let loss = leadership.wait_for(|now| matches!(now, Leadership::Lost(_)));
        if let Ok(loss) = loss.await
            && let Leadership::Lost(why) = &*loss
        {
            return why.clone();
        }
        // The election has ended, so nothing can be lost.
        std::future::pending().await
    }

    /// Stops the master at once, like a crash: streams break, and other masters notice it when the
    /// session with ZooKeeper expires.
    pub async fn stop(self) {
        self.timer.abort();
        if let Some(contender) = &self.contender {
            contender.abort();
        }
        self.server.stop(false).await;
        if let Err(error) = self.running.await {
            tracing::warn!(%error, "the master's server task failed");
        }
    }
}

/// Starts a master. Must be called inside an actix system. Returns when the master accepts
/// requests.
pub async fn start(options: MasterOptions) -> Result<MasterHandle, MasterError> {
    let wanted = SocketAddr::new(options.ip, options.port);
    let bind = |source| MasterError::Bind {
        addr: wanted,
        source,
    };
    let listener = TcpListener::bind(wanted).map_err(bind)?;
    let addr = listener.local_addr().map_err(bind)?;
    let registry = options.work_dir.as_deref().map(RegistryFile::in_work_dir);
    let known = registry
        .as_ref()
        .map(RegistryFile::load)
        .transpose()?
        .unwrap_or_default();
    let tls = options.tls.as_ref().map(ServerTls::load).transpose()?;
    let scheme = if tls.is_some() { "https" } else { "http" };
    let clock = Clock::starting_at(options.wall_clock);
    let config = Config {
        allocation_interval: options.allocation_interval,
        agent_ping_timeout: options.agent_ping_timeout,
        max_agent_ping_timeouts: options.max_agent_ping_timeouts,
        agent_reregister_timeout: options.agent_reregister_timeout,
        offer_timeout: options.offer_timeout,
        ..Config::new(master_info(&options, addr))
    };
    let master = Master::new(config, known, clock.now());
    let info = master.info().clone();
    tracing::info!(%addr, id = %info.id, "master started");
    let driver = Driver::new(master, clock, registry);
    let (sender, leadership) = watch::channel(options.election.begin());
    let checks = RequestChecks {
        leadership: leadership.clone(),
        credentials: options.credentials,
    };
    let shared = SharedDriver::new(driver, checks);
    let server = http::serve(listener, shared.clone(), tls, options.callers).map_err(bind)?;
    let handle = server.handle();
    let running = actix_rt::spawn(server);
    let timer = actix_rt::spawn(run_timer(shared.clone()));
    let contender = match options.election {
        Election::ZooKeeper {
            url,
            session_timeout,
        } => Some(actix_rt::spawn(contend(
            url,
            session_timeout,
            info,
            shared,
            sender,
        ))),
        Election::Alone => None,
    };
    Ok(MasterHandle {
        addr,
        scheme,
        leadership,
        server: handle,
        running,
        timer,
        contender,
    })
}

fn master_info(options: &MasterOptions, addr: SocketAddr) -> MasterInfo {
    let hostname = options
        .hostname
        .clone()
        .unwrap_or_else(|| addr.ip().to_string());
    let capability = |name: &str| Capability {
        kind: CapabilityType::Other(name.to_owned()),
    };
    MasterInfo {
        id: uuid::Uuid::new_v4().to_string(),
        // In network byte order, read as a little-endian number.
        ip: match addr.ip() {
            IpAddr::V4(ip) => u32::from_le_bytes(ip.octets()),
            IpAddr::V6(_) => 0,
        },
        port: Some(addr.port()),
        pid: Some(format!("master@{addr}")),
        hostname: Some(hostname.clone()),
        version: Some(MESOS_VERSION.to_owned()),
        address: Some(Address {
            hostname: Some(hostname),
            ip: Some(addr.ip().to_string()),
            port: addr.port(),
        }),
        domain: options.domain.clone(),
        capabilities: vec![capability("AGENT_UPDATE")],
    }
}
