//! A switch with a name service, and distant sites.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU8, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::holder::{Holder, SYSTEM_PATH};
use crate::{Device, run};

/// The last byte of the host's address.
const HOST: u8 = 254;
const SWITCH: &str = "ip link add switch up type bridge";
/// The name of that switch.
pub(super) const CENTRE: &str = "switch";

/// It ends with the last of its machines.
pub struct Network {
    switch: Holder,
    /// The name of the host's device. Its number is the third byte of each address.
    device: Device,
    pub(super) folder: PathBuf,
    pub(super) programs: Vec<PathBuf>,
    names: Mutex<BTreeMap<String, Ipv4Addr>>,
    addresses: AtomicU8,
    ports: AtomicU32,
    /// Each ends when its pipe closes.
    links: Mutex<Vec<Child>>,
}

impl Network {
    /// Creates a network whose machines keep their disks and logs in `folder`.
    ///
    /// Each machine can read the folders in `programs` at their paths on the host, and has them first in its `PATH`.
    pub fn new(folder: &Path, programs: &[PathBuf]) -> Result<Arc<Self>> {
        let switch = Holder::start(&["--net"], SWITCH, &[]).map_err(|cause| {
            anyhow::anyhow!("cannot create a network: {cause:#}; install iproute2, and run as root")
        })?;
        let programs = programs.iter().map(std::path::absolute);
        let network = Self {
            switch,
            device: Device::reserve("meson-net")?,
            folder: std::path::absolute(folder)?,
            programs: programs.collect::<Result<_, _>>()?,
            names: Mutex::default(),
            addresses: AtomicU8::new(0),
            ports: AtomicU32::new(0),
            links: Mutex::default(),
        };
        fs::create_dir_all(network.names_folder())?;
        Ok(Arc::new(network))
    }

    /// Returns an address that no machine has had.
    pub fn new_address(&self) -> Result<Ipv4Addr> {
        let next = |it: u8| it.checked_add(1).filter(|it| *it < HOST);
        let last = self
            .addresses
            .try_update(Ordering::Relaxed, Ordering::Relaxed, next);
        let last = last.ok().context("a network has only 253 addresses")?;
        Ok(self.address(last + 1))
    }

    /// `cargo xtask` adds these addresses to `NO_PROXY`.
    fn address(&self, last: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 86, self.device.number, last)
    }

    pub fn host_address(&self) -> Ipv4Addr {
        self.address(HOST)
    }

    /// Gives the host its address in the network. The kernel deletes the device with the switch.
    pub fn connect_host(&self) -> Result<()> {
        let script = r#"
            ip link add "$1" type veth peer name host netns "$2"
            ip address add "$3/24" dev "$1"
            ip link set "$1" up"#;
        let mut shell = Command::new("sh");
        shell.args(["-euc", script, "sh", &self.device.name]);
        shell.arg(self.switch.file("ns/net"));
        shell.arg(self.host_address().to_string());
        run(shell.env("PATH", SYSTEM_PATH))?;
        self.connect("host", Some(CENTRE))
    }

    /// Adds a switch for the machines with this [`Setup::site`](super::Setup::site). `delay` is the time of one way to the central switch.
    pub fn add_site(&self, site: &str, delay: Duration) -> Result<()> {
        let (near, far) = (self.new_port().1, self.new_port().1);
        let mut link = self.switch.enter(&["--net"]);
        link.args(["python3", "-c", include_str!("delay.py")]);
        link.args([&delay.as_secs_f64().to_string(), &near, &far]);
        let mut link = link.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let ready = link.stdout.take().context("no pipe")?.read_exact(&mut [0]);
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        links.push(link);
        ready.context("cannot delay a link; it needs python3 and /dev/net/tun")?;
        let mut ip = self.switch.enter(&["--net"]);
        run(ip.args(["ip", "link", "add", site, "up", "type", "bridge"]))?;
        self.connect(&near, Some(CENTRE))?;
        self.connect(&far, Some(site))
    }

    /// Creates a folder that machines can mount.
    pub fn volume(&self, name: &str) -> Result<PathBuf> {
        let folder = self.folder.join("volumes").join(name);
        fs::create_dir_all(&folder)?;
        Ok(folder)
    }

    /// Returns the folder with the file `hosts`, which all machines read.
    pub(super) fn names_folder(&self) -> PathBuf {
        self.folder.join("names")
    }

    /// Lets a name stand for an address. A name stays while its machine is off.
    pub(super) fn register(&self, name: &str, address: Ipv4Addr) -> Result<()> {
        ensure!(
            address == self.address(address.octets()[3]),
            "{address} is not in the network; use `Network::new_address`"
        );
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        names.insert(name.to_owned(), address);
        let lines = names.iter().map(|(name, it)| format!("{it} {name}\n"));
        let [new, hosts] = ["new", "hosts"].map(|it| self.names_folder().join(it));
        let localhost = "127.0.0.1 localhost\n".to_owned();
        fs::write(&new, localhost + &String::from_iter(lines))?;
        Ok(fs::rename(new, hosts)?)
    }

    /// Returns the namespace of the switch, and an unused name for a port. The kernel deletes old ports only after a while.
    pub(super) fn new_port(&self) -> (PathBuf, String) {
        let number = self.ports.fetch_add(1, Ordering::Relaxed);
        (self.switch.file("ns/net"), format!("port{number}"))
    }

    /// Connects a port to a switch. `None`: its packets vanish in both directions.
    pub(super) fn connect(&self, port: &str, switch: Option<&str>) -> Result<()> {
        let state = switch.map_or(vec!["nomaster"], |it| vec!["master", it, "up"]);
        let mut ip = self.switch.enter(&["--net"]);
        run(ip.args(["ip", "link", "set", "dev", port]).args(state)).map(drop)
    }
}
