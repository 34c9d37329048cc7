//! Settings of an agent.

use std::net::IpAddr;
use std::path::PathBuf;

use meson_mesos::client::Tls;
use meson_mesos::types::{Attribute, DomainInfo, Resource};

use super::state::Timeouts;
use crate::Callers;

/// Settings of an agent. Start with [`AgentOptions::new`].
#[derive(Debug, Clone)]
pub struct AgentOptions {
    /// Address of the master, such as `http://127.0.0.1:5050`; several separated by commas; or
    /// `zk://host1:2181,host2:2181/mesos`.
    pub master_url: String,
    /// Certificates for a master that uses TLS.
    pub tls: Option<Tls>,
    /// The address to listen on for executors.
    pub ip: IpAddr,
    /// The port to listen on. 0 selects a free port at the first start, and the same one later,
    /// because executors reconnect to it.
    pub port: u16,
    /// The folder for sandboxes and the agent's state. Agents cannot share it.
    pub work_dir: PathBuf,
    /// The host name that schedulers get. `None` is `ip`.
    pub hostname: Option<String>,
    /// The offered resources, see [`parse_resources`](super::parse_resources). Missing amounts of
    /// cpus, mem, disk and ports are detected.
    pub resources: Vec<Resource>,
    /// See [`parse_attributes`](super::parse_attributes).
    pub attributes: Vec<Attribute>,
    pub domain: Option<DomainInfo>,
    /// Run executors as the user of their framework or command. Requires root. `None` is true for
    /// an agent that runs as root.
    pub switch_user: Option<bool>,
    /// Kill containers that use more memory than their executor and tasks requested. The memory is
    /// measured ten times a second.
    pub limit_memory: bool,
    /// With a token, the agent also sends it to its master, and gives it to its executors.
    pub callers: Callers,
    /// A leaving agent unregisters after the end of its executors, so its tasks count as running until then. Mesos
    /// unregisters first.
    pub unregisters_last: bool,
    pub timeouts: Timeouts,
}

impl AgentOptions {
    /// An agent on a free port of the loopback interface.
    pub fn new(master_url: impl Into<String>, work_dir: impl Into<PathBuf>) -> Self {
        Self {
            master_url: master_url.into(),
            tls: None,
            ip: IpAddr::from([127, 0, 0, 1]),
            port: 0,
            work_dir: work_dir.into(),
            hostname: None,
            resources: Vec::new(),
            attributes: Vec::new(),
            domain: None,
            switch_user: None,
            limit_memory: false,
            callers: Callers::All,
            unregisters_last: false,
            timeouts: Timeouts::default(),
        }
    }
}
