//! Decides where the servers of a test run: each on its own machine, or all on the host.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result};
use nix::unistd::Uid;

use super::{Machine, Network, Setup, python_folders};
use crate::{Process, left};

/// Named machines that the host can reach. The default has none: the host stands in for each.
///
/// Drop the processes first. A machine ends only after they have been waited for.
#[derive(Default)]
pub struct Placement {
    machines: BTreeMap<String, Machine>,
    /// Begins the host names, if several placements have one network.
    prefix: String,
    network: Option<Arc<Network>>,
}

impl Placement {
    /// Returns separate machines for root, and the host for other users. `folder` gets their disks.
    ///
    /// The machines have the `programs`, and those in the `PATH` of this process.
    pub fn apart(folder: &Path, programs: &[PathBuf]) -> Result<Self> {
        if !Uid::effective().is_root() {
            return Ok(Self::default());
        }
        let network = Network::new(folder, &[programs, &installed()].concat())?;
        network.connect_host()?;
        Ok(Self {
            network: Some(network),
            ..Self::default()
        })
    }

    /// Returns a further set of machines in the same network.
    #[must_use]
    pub fn beside(&self, name: &str) -> Self {
        Self {
            machines: BTreeMap::new(),
            prefix: format!("{name}-"),
            network: self.network.clone(),
        }
    }

    pub fn is_apart(&self) -> bool {
        self.network.is_some()
    }

    /// Returns the address at which the machines reach the host.
    pub fn host_address(&self) -> Ipv4Addr {
        let network = self.network.as_ref();
        network.map_or(Ipv4Addr::LOCALHOST, |it| it.host_address())
    }

    /// Adds a machine that is off, and returns its address. It sees these folders of the host, which are created.
    pub fn add(&mut self, name: &str, folders: &[impl AsRef<Path>]) -> Result<Ipv4Addr> {
        for folder in folders.iter().map(AsRef::as_ref) {
            let created = fs::create_dir_all(folder);
            created.with_context(|| format!("cannot create {}", folder.display()))?;
        }
        let Some(network) = &self.network else {
            return Ok(Ipv4Addr::LOCALHOST);
        };
        let (mut setup, address) = (Setup::with_mounts(folders), network.new_address()?);
        setup.address = Some(address);
        let machine = Machine::new(network, &format!("{}{name}", self.prefix), setup)?;
        self.machines.insert(name.to_owned(), machine);
        Ok(address)
    }

    /// Starts a machine, unless it is on.
    pub fn power_on(&mut self, name: &str) -> Result<()> {
        let machine = self.machines.get_mut(name).filter(|it| !it.is_on());
        machine.map_or(Ok(()), Machine::power_on)
    }

    /// Calls `start` with the command for a machine that is on. Only its program, arguments, variables and folder count.
    pub fn on<T: Send>(
        &self,
        name: &str,
        command: &mut Command,
        start: impl FnOnce(&mut Command) -> Result<T> + Send,
    ) -> Result<T> {
        if !self.is_apart() {
            return start(command);
        }
        let machine = self.machines.get(name);
        let machine = machine.with_context(|| format!("there is no machine {name:?}"))?;
        machine.inside(command, start)
    }

    /// Cuts the power of the machine with this server. On the host, it only kills the processes that work in `folder`.
    pub fn cut_power(&mut self, name: &str, server: Option<Process>, folder: &Path) -> Result<()> {
        let machine = self.machines.get_mut(name);
        let disconnected = machine.as_deref().map_or(Ok(()), Machine::disconnect);
        drop(server);
        match machine {
            Some(machine) => machine.cut_power()?,
            None => left::sweep(folder),
        }
        disconnected
    }
}

/// Returns the folders of the `PATH` that a machine would lack, with their Python environments.
fn installed() -> Vec<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).filter_map(|it| it.canonicalize().ok());
    let is_own = |it: &PathBuf| {
        !["/usr", "/bin", "/sbin"]
            .iter()
            .any(|top| it.starts_with(top))
    };
    let with_python = |folder: PathBuf| match folder.parent() {
        Some(environment) if environment.join("pyvenv.cfg").is_file() => {
            python_folders(environment)
        }
        _ => vec![folder],
    };
    folders.filter(is_own).flat_map(with_python).collect()
}
