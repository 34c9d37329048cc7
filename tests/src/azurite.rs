//! Azurite, Microsoft's emulator of Azure Storage, on a free port.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::Command;

use meson_launcher::{Process, run};

use crate::needs::available;
use crate::{DEADLINE, free_port, root, wait_for};

const ACCOUNT: &str = "mesontest";
/// A made-up key, in base64.
const KEY: &str = "dGVzdGtleQ==";

/// A server that is killed when this value is dropped. It has the empty container `meson`.
pub struct Azurite {
    process: Process,
    address: SocketAddr,
    _folder: tempfile::TempDir,
}

impl Azurite {
    /// Starts a server at `host`, and waits until it accepts requests. Returns `None` if Azurite is not installed.
    pub fn start(host: Ipv4Addr) -> Option<Self> {
        let packages = root().join("tests/azurite");
        let program = packages.join("node_modules/azurite/dist/src/blob/main.js");
        if !available("Azurite", program.is_file()) {
            return None;
        }
        let (folder, port) = (tempfile::tempdir().expect("a folder"), free_port());
        let mut node = Command::new("node");
        node.arg(program)
            .args([
                "--blobHost",
                &host.to_string(),
                "--blobPort",
                &port.to_string(),
            ])
            .args(["--silent", "--disableTelemetry", "--skipApiVersionCheck"])
            .env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{KEY}"))
            .current_dir(&folder);
        let process =
            Process::spawn(&mut node, &folder.path().join("log")).expect("node is installed");
        let mut server = Self {
            process,
            address: (host, port).into(),
            _folder: folder,
        };
        wait_for("Azurite accepts requests", DEADLINE, || {
            server.process.check().expect("Azurite runs");
            TcpStream::connect(server.address).ok()
        });
        let mut create = Command::new("node");
        create.arg(packages.join("create.js"));
        run(create.args([&server.endpoint(), ACCOUNT, KEY])).expect("a container");
        Some(server)
    }

    fn endpoint(&self) -> String {
        format!("http://{}/{ACCOUNT}", self.address)
    }

    /// Returns the options of a store on this server.
    pub fn options(&self) -> [(&'static str, String); 4] {
        [
            ("endpoint", self.endpoint()),
            ("account_name", ACCOUNT.to_owned()),
            ("account_key", KEY.to_owned()),
            ("allow_http", "true".to_owned()),
        ]
    }

    /// Returns the table `[store]` of a coordinator.
    pub fn store(&self) -> String {
        format!(
            r#"url = "az://meson/test"
            options = {{ endpoint = "{}", account_name = "{ACCOUNT}", account_key = "{KEY}", allow_http = true }}"#,
            self.endpoint()
        )
    }
}
