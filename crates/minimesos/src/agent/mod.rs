//! The agent: runs executors and their tasks for a master.
//!
//! ```text
//!            master                         executors
//!      link over HTTP │▲                       │▲ executor API over HTTP
//!             session ▼│                  http ▼│
//!                  ┌───────────── runner ─────────────┐
//!                  │ state  (pure: inputs → outputs)  │
//!                  └──┬──────────────┬────────────────┘
//!                  store         container ── launcher, process, memory
//! ```
//!
//! `runner` passes every event to [`state::AgentState`] and executes its outputs. Before it sends
//! a message, it saves in `store` everything that a restarted agent needs. `recovery` reads this at
//! the next start. [`state`] imports nothing from the other modules.
//!
//! There are three deliberate differences to an agent of Mesos. After a restart, this agent
//! registers as soon as its last executor has reconnected (Mesos always waits 2 s). It kills all
//! processes of a container. It does not copy files out of the sandbox.

pub mod cli;
mod container;
mod describe;
mod fetcher;
mod http;
mod memory;
mod options;
mod process;
mod recovery;
mod runner;
mod sandboxes;
mod session;
pub mod state;
mod store;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use actix_web::middleware::from_fn;
use actix_web::{App, HttpServer};
use meson_mesos::client::{HttpClientError, MasterFinder, Masters, MastersError, http_client};
use tokio::sync::mpsc;
use tracing::info;
use uuid::Uuid;

pub use describe::{ParseError, parse_attributes, parse_resources};
pub use options::AgentOptions;
pub use runner::{call, hello, input};
pub use state::Timeouts;
pub use store::StoreError;

use crate::browser::guard;
use crate::clock::Clock;
use container::{Containers, Launcher};
use http::Api;
use recovery::EarlierRun;
use runner::{Connections, Control, Runner};
use state::records::AgentRecord;
use state::{AgentState, Settings};
use store::Store;

/// How many inputs can wait for the state machine. Senders wait if the queue is full.
const QUEUE: usize = 4096;
/// Executors make few calls, so idle connections are kept for an hour.
const KEEP_ALIVE: Duration = Duration::from_secs(3600);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The agent cannot start, or had to end.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("cannot use the work directory '{path}': {source}")]
    WorkDir { path: PathBuf, source: io::Error },
    #[error(
        "cannot listen on {address}: {source}; running executors expect the agent there, so free the address or use another work directory"
    )]
    Listen {
        address: SocketAddr,
        source: io::Error,
    },
    #[error(transparent)]
    Client(#[from] HttpClientError),
    #[error("cannot find the master: {0}")]
    Master(#[from] MastersError),
    /// The agent's description has changed while executors of an earlier run are alive.
    #[error(
        "cannot start the agent: {what} changed while executors of an earlier run are alive; restore the old value, or remove '{path}' to drop them"
    )]
    Incompatible { what: &'static str, path: PathBuf },
    #[error("the master rejected this agent: {message}")]
    Refused { message: String },
    #[error("cannot handle signals: {0}")]
    Signals(io::Error),
}

/// A running agent.
struct Running {
    control: mpsc::Sender<Control>,
    ended: tokio::task::JoinHandle<Result<(), AgentError>>,
}

/// Starts an agent. It registers, and finds its executors again, in the background.
async fn start(mut options: AgentOptions) -> Result<Running, AgentError> {
    let masters: Masters = options.master_url.parse()?;
    let http = http_client(CONNECT_TIMEOUT, options.tls.as_ref())?;
    let token = options.callers.token().cloned();
    let finder = MasterFinder::new(masters, options.tls.is_some(), 0);
    let work_dir = |source| AgentError::WorkDir {
        path: options.work_dir.clone(),
        source,
    };
    std::fs::create_dir_all(&options.work_dir).map_err(work_dir)?;
    options.work_dir = options.work_dir.canonicalize().map_err(work_dir)?;

    let store = Store::open(&options.work_dir)?;
    let former = store.agent::<AgentRecord>()?.map(|record| record.info);
    if former.is_none() {
        store.clear()?;
    }
    let EarlierRun { recovered, alive } = recovery::load(&store).await?;
    let live = !alive.is_empty();
    let listener = recovery::listen(&options, &store, live).await?;
    let addr = listener.local_addr().map_err(|source| AgentError::Listen {
        address: SocketAddr::new(options.ip, options.port),
        source,
    })?;
    let info = recovery::describe(&options, former, addr.port(), live)?;
    let recovered = if info.id.is_none() {
        // This is a new agent: the old data is useless.
        store.clear()?;
        Vec::new()
    } else {
        recovered
    };

    let (inputs, inputs_rx) = mpsc::channel(QUEUE);
    let (calls, calls_rx) = mpsc::channel(QUEUE);
    let (master, master_rx) = mpsc::channel(QUEUE);
    let (control, control_rx) = mpsc::channel(1);
    let ip = reachable_ip(options.ip).to_string();
    let launcher = Launcher {
        endpoint: SocketAddr::new(reachable_ip(options.ip), addr.port()).to_string(),
        ip,
        token: token.clone(),
        switch_user: options
            .switch_user
            .unwrap_or_else(|| nix::unistd::geteuid().is_root()),
        timeouts: options.timeouts,
        limit_memory: options.limit_memory,
    };
    let mut containers = Containers::new(launcher, inputs.clone());
    for (run, process) in &alive {
        info!(executor = %run.executor_id, pid = process.pid, "found a live executor of an earlier run");
        containers.adopt(run, *process);
    }
    let clock = Clock::system();
    let settings = Settings {
        work_dir: options.work_dir.clone(),
        timeouts: options.timeouts,
        limit_memory: options.limit_memory,
    };
    let ids = Box::new(Uuid::new_v4);
    let (state, first) = AgentState::recover(settings, info, recovered, ids, clock.now());

    let api = Api::new(calls, inputs);
    let local = addr.ip().is_loopback();
    let callers = options.callers.clone();
    let server = HttpServer::new(move || {
        let (api, callers) = (api.clone(), callers.clone());
        App::new()
            .configure(|config| api.configure(config))
            .wrap(from_fn(move |request, next| {
                guard(local, callers.clone(), request, next)
            }))
    })
    .workers(1)
    .keep_alive(KEEP_ALIVE)
    // Events are small and must arrive at once.
    .tcp_nodelay(true)
    .shutdown_timeout(0)
    .disable_signals()
    .listen(listener)
    .map_err(|source| AgentError::Listen {
        address: addr,
        source,
    })?
    .run();
    let serving = server.handle();
    tokio::spawn(server);

    let session = tokio::spawn(session::run(
        session::Client { http, token },
        finder,
        master,
    ));
    let runner = Runner {
        state,
        clock,
        store,
        containers,
        inputs: inputs_rx,
        calls: calls_rx,
        master: master_rx,
        control: control_rx,
        work_dir: options.work_dir.clone(),
        unregisters_last: options.unregisters_last,
        connections: Connections::default(),
    };
    let ended = tokio::spawn(async move {
        let result = runner.run(first).await;
        session.abort();
        serving.stop(false).await;
        result
    });
    info!(%addr, work_dir = %options.work_dir.display(), "agent started");
    Ok(Running { control, ended })
}

/// Returns the address at which local executors reach the agent.
fn reachable_ip(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(v4) if v4.is_unspecified() => IpAddr::from([127, 0, 0, 1]),
        IpAddr::V6(v6) if v6.is_unspecified() => IpAddr::from(std::net::Ipv6Addr::LOCALHOST),
        ip => ip,
    }
}

/// Runs an agent until it gets a signal. After SIGTERM or SIGINT its executors keep running. After
/// SIGUSR1 it shuts them down and leaves the cluster.
pub async fn run(options: AgentOptions) -> Result<(), AgentError> {
    use tokio::signal::unix::{SignalKind, signal};

    let listen = |kind| signal(kind).map_err(AgentError::Signals);
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut user1 = listen(SignalKind::user_defined1())?;
    let Running { control, mut ended } = start(options).await?;
    let request = tokio::select! {
        result = &mut ended => return result.unwrap_or(Ok(())),
        _ = terminate.recv() => Control::Stop,
        _ = interrupt.recv() => Control::Stop,
        _ = user1.recv() => Control::Leave,
    };
    let _ = control.send(request).await;
    let stop_at_once = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    // A second signal ends the agent without waiting for grace periods.
    tokio::select! {
        result = &mut ended => result.unwrap_or(Ok(())),
        () = stop_at_once => {
            let _ = control.send(Control::Stop).await;
            ended.await.unwrap_or(Ok(()))
        }
    }
}
