//! One machine: its power and its processes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, setns};

use super::holder::{Holder, SYSTEM_PATH};
use super::network::CENTRE;
use super::{Network, disk};
use crate::{Process, end_of_log};

const NEW_NAMESPACES: [&str; 6] = ["--mount", "--net", "--uts", "--ipc", "--pid", "--fork"];
/// With `--pid`, `nsenter` would stay as a parent, and get the signals for the program.
const ENTERED: [&str; 4] = ["--mount", "--net", "--uts", "--ipc"];

/// What a machine gets when its power comes on.
#[derive(Debug, Clone, Default)]
pub struct Setup {
    /// `None`: the machine gets a new address, and keeps it.
    pub address: Option<Ipv4Addr>,
    /// Absolute folders of the host that the machine can write, at the same paths.
    pub mounts: Vec<PathBuf>,
    /// A process has no other variables than these, `HOME`, `PATH` and those of its command.
    pub variables: BTreeMap<String, String>,
    /// The machine runs systemd, and has its own users, its own `/etc` and its own `/usr/local/bin`.
    pub has_systemd: bool,
    /// A name from [`Network::add_site`]. `None`: the machine is at the central switch.
    pub site: Option<String>,
}

impl Setup {
    pub fn with_mounts(mounts: &[impl AsRef<Path>]) -> Self {
        Self {
            mounts: mounts.iter().map(|it| it.as_ref().to_owned()).collect(),
            ..Self::default()
        }
    }
}

/// Returns a command whose process is that of its program.
pub(super) fn shell(command: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec {command}")]);
    shell
}

/// Dropping it cuts its power. During a panic, it prints the ends of its logs.
pub struct Machine {
    pub name: String,
    /// Changes apply at the next [`Self::power_on`].
    pub setup: Setup,
    network: Arc<Network>,
    /// The servers that start with the machine.
    services: Vec<(String, Arc<Command>)>,
    running: Option<Running>,
}

/// The order of the fields matters: `init` ends only after the others have been waited for.
struct Running {
    processes: BTreeMap<String, Process>,
    init: Holder,
    port: String,
    variables: BTreeMap<String, String>,
}

impl Machine {
    /// Starts a machine with an empty disk. The other machines can resolve its name.
    pub fn start(network: &Arc<Network>, name: &str, setup: Setup) -> Result<Self> {
        let mut machine = Self::new(network, name, setup)?;
        machine.power_on()?;
        Ok(machine)
    }

    /// Returns a machine that is off.
    pub(super) fn new(network: &Arc<Network>, name: &str, setup: Setup) -> Result<Self> {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || it == '-';
        ensure!(
            !name.is_empty() && name.chars().all(is_allowed),
            "cannot start the machine {name:?}: it is no host name; use letters, digits and `-`"
        );
        let machine = Self {
            name: name.to_owned(),
            setup,
            network: Arc::clone(network),
            services: Vec::new(),
            running: None,
        };
        ensure!(
            !machine.folder().exists(),
            "cannot start the machine {name}: it exists; use another name"
        );
        Ok(machine)
    }

    fn folder(&self) -> PathBuf {
        self.network.folder.join("machines").join(&self.name)
    }

    /// Returns where the host has a file of the machine's own disk. A relative path begins in the home folder.
    pub fn file(&self, path: impl AsRef<Path>) -> PathBuf {
        let path = Path::new(disk::HOME).join(path);
        let below_root = PathBuf::from_iter(path.components().skip(1));
        self.folder().join("disk").join(below_root)
    }

    /// Starts the machine, and the servers of [`Self::enable`].
    pub fn power_on(&mut self) -> Result<()> {
        ensure!(self.running.is_none(), "{} is on already", self.name);
        let running = self.boot();
        self.running = Some(running.with_context(|| format!("cannot start {}", self.name))?);
        for (name, command) in self.services.clone() {
            self.serve(&name, &command)?;
        }
        Ok(())
    }

    fn boot(&mut self) -> Result<Running> {
        let (network, root) = (&self.network, self.file("/"));
        if !root.exists() {
            disk::install(&root, &self.name)?;
            if self.setup.has_systemd {
                disk::add_systemd(&root, &network.programs)?;
            }
        }
        let address = match self.setup.address {
            Some(address) => address,
            None => *self.setup.address.insert(network.new_address()?),
        };
        network.register(&self.name, address)?;
        // The others remember it for the address, also during a restart.
        let mac = format!("02:00:00:00:00:{:02x}", address.octets()[3]);
        let (switch, port) = network.new_port();
        let text = |path: &Path| path.display().to_string();
        let mut arguments = vec![text(&root), self.name.clone(), address.to_string(), mac];
        arguments.extend([text(&switch), port.clone(), text(&network.names_folder())]);
        for (mode, folders) in [("ro", &network.programs), ("rw", &self.setup.mounts)] {
            arguments.extend(folders.iter().flat_map(|it| [mode.to_owned(), text(it)]));
        }
        let systemd = self.setup.has_systemd.then_some(include_str!("systemd.sh"));
        let script = include_str!("boot.sh").to_owned() + systemd.unwrap_or_default();
        let init = Holder::start(&NEW_NAMESPACES, &script, &arguments)?;
        network.connect(&port, Some(self.setup.site.as_deref().unwrap_or(CENTRE)))?;
        let programs = String::from_iter(network.programs.iter().map(|it| text(it) + ":"));
        let mut variables = BTreeMap::from([
            ("HOME".to_owned(), disk::HOME.to_owned()),
            ("PATH".to_owned(), programs + SYSTEM_PATH),
        ]);
        variables.extend(self.setup.variables.clone());
        Ok(Running {
            processes: BTreeMap::new(),
            init,
            port,
            variables,
        })
    }

    /// Ends all processes at once. The other machines get no further packet, so their sockets stay open.
    pub fn cut_power(&mut self) -> Result<()> {
        let disconnected = self.disconnect();
        if let Some(mut running) = self.running.take() {
            running.init.kill();
        }
        disconnected
    }

    pub(super) fn disconnect(&self) -> Result<()> {
        let running = self.running.as_ref();
        running.map_or(Ok(()), |it| self.network.connect(&it.port, None))
    }

    pub(super) fn is_on(&self) -> bool {
        self.running.is_some()
    }

    /// Cuts the power, and deletes the disk. The logs and the content of the mounts stay.
    pub fn wipe(&mut self) -> Result<()> {
        self.cut_power()?;
        fs::remove_dir_all(self.file("/")).with_context(|| format!("cannot wipe {}", self.name))
    }

    /// Runs a command on the machine until it ends. Only its program, arguments, variables and folder count.
    pub fn output(&self, command: &Command) -> Result<Output> {
        self.inside(command, |it| Ok(it.output()?))
    }

    /// Does the same with the output of this process.
    pub fn status(&self, command: &Command) -> Result<ExitStatus> {
        self.inside(command, |it| Ok(it.status()?))
    }

    /// Runs a command that must succeed.
    pub fn run(&self, command: &Command) -> Result<String> {
        self.inside(command, crate::run)
    }

    /// Starts a server in the same way. It replaces an earlier process with this name.
    pub fn serve(&mut self, name: &str, command: &Command) -> Result<&mut Process> {
        self.running_mut()?.processes.remove(name);
        let process = self.inside(command, |it| Process::serve(it, &self.log(name)))?;
        let entry = self.running_mut()?.processes.entry(name.to_owned());
        Ok(entry.or_insert(process))
    }

    /// Starts a server now, and again each time the power comes on.
    pub fn enable(&mut self, name: &str, command: Command) -> Result<()> {
        self.serve(name, &command)?;
        self.services.push((name.to_owned(), Arc::new(command)));
        Ok(())
    }

    pub(super) fn network_namespace(&self) -> Result<File> {
        Ok(File::open(self.running()?.init.file("ns/net"))?)
    }

    pub fn process(&mut self, name: &str) -> Option<&mut Process> {
        self.running.as_mut()?.processes.get_mut(name)
    }

    fn log(&self, name: &str) -> PathBuf {
        self.folder().join(format!("{name}.log"))
    }

    fn running(&self) -> Result<&Running> {
        let running = self.running.as_ref();
        running.with_context(|| format!("{} is off", self.name))
    }

    fn running_mut(&mut self) -> Result<&mut Running> {
        let running = self.running.as_mut();
        running.with_context(|| format!("{} is off", self.name))
    }

    /// Calls `start` with the command for the machine, in a thread whose children get the machine's process ids.
    pub(super) fn inside<T: Send>(
        &self,
        command: &Command,
        start: impl FnOnce(&mut Command) -> Result<T> + Send,
    ) -> Result<T> {
        let running = self.running()?;
        let mut inside = running.init.enter(&ENTERED);
        let folder = Path::new(disk::HOME).join(command.get_current_dir().unwrap_or("".as_ref()));
        // The option of `nsenter` for the folder needs util-linux 2.38.
        inside.args(["/usr/bin/env", "-i", "--chdir"]).arg(folder);
        // They are arguments, because `nsenter` must not get one like `LD_PRELOAD`.
        let own = running.variables.iter();
        let own = own.map(|(name, value)| (name.as_ref(), Some(value.as_ref())));
        for (name, value) in BTreeMap::from_iter(own.chain(command.get_envs())) {
            inside.args(value.map(|value| [name, value].join("=".as_ref())));
        }
        inside.arg(command.get_program()).args(command.get_args());
        let ids = File::open(running.init.file("ns/pid"))?;
        std::thread::scope(|threads| {
            let thread = threads.spawn(|| {
                setns(ids, CloneFlags::CLONE_NEWPID)?;
                start(&mut inside)
            });
            let ended = thread.join();
            ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let names = self.running.iter().flat_map(|it| it.processes.keys());
        for name in names.filter(|_| std::thread::panicking()) {
            let log = end_of_log(&self.log(name));
            eprintln!("--- {name} on {}\n{log}", self.name);
        }
        let _ = self.cut_power();
    }
}
