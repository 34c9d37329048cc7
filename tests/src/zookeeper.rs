//! A real ZooKeeper from Debian's package, on a free port and with a folder of its own.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use meson_launcher::Process;

use crate::{free_port, wait_for};

/// Path of the server in Debian's package `zookeeper`.
const JAR: &str = "/usr/share/java/zookeeper.jar";
const SOON: Duration = crate::DEADLINE;

/// Returns whether ZooKeeper is installed. Panics if the test must not be skipped.
pub fn available() -> bool {
    crate::available("zookeeper", Path::new(JAR).exists())
}

/// A server that is killed when this value is dropped.
pub struct ZooKeeper {
    folder: PathBuf,
    address: SocketAddr,
    process: Option<Process>,
}

impl ZooKeeper {
    /// Starts a server and waits until it accepts sessions.
    pub fn start(folder: &Path) -> Self {
        Self::start_at(Ipv4Addr::LOCALHOST, folder)
    }

    /// Does the same at an address that other machines reach.
    pub fn start_at(host: Ipv4Addr, folder: &Path) -> Self {
        let mut server = Self {
            folder: folder.join("zookeeper"),
            address: (host, free_port()).into(),
            process: None,
        };
        std::fs::create_dir_all(&server.folder).expect("a folder");
        let log = server.folder.join("log");
        assert!(server.restart(), "no ZooKeeper came up, see {log:?}");
        server
    }

    /// Starts the server again with its data. Returns whether it serves.
    pub fn restart(&mut self) -> bool {
        let config = format!(
            "tickTime=200\nmaxSessionTimeout=60000\ndataDir={}\nclientPort={}\n\
             clientPortAddress={}\nadmin.enableServer=false\n",
            self.folder.join("data").display(),
            self.address.port(),
            self.address.ip()
        );
        let file = self.folder.join("zoo.cfg");
        std::fs::write(&file, config).expect("a file");
        let mut java = Command::new("java");
        java.args(["-Xmx64m", "-XX:TieredStopAtLevel=1", "-cp", JAR])
            .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain")
            .arg(file);
        let process = Process::spawn(&mut java, &self.folder.join("log")).expect("java runs");
        let process = self.process.insert(process);
        let address = self.address;
        wait_for("ZooKeeper's port, or its end", SOON, || {
            if process.has_ended() {
                return Some(false);
            }
            serves(address).then_some(true)
        })
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Returns the address where masters elect their leader.
    pub fn url(&self) -> String {
        format!("zk://{}/test/mesos", self.address)
    }
}

/// Returns whether the server answers a request for its version. It does so once it accepts sessions.
fn serves(address: SocketAddr) -> bool {
    let ask = || {
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(Duration::from_millis(500)))?;
        stream.write_all(b"srvr")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        io::Result::Ok(answer)
    };
    ask().is_ok_and(|answer| answer.starts_with("Zookeeper version"))
}
