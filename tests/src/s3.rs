//! A real S3 server, SeaweedFS, on free ports and with a folder of its own.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use meson_launcher::{Process, free_ports};
use nix::sys::signal::Signal;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::json;

use crate::needs::from_conda;
use crate::{DEADLINE, text, wait_for};

const ACCESS_KEY: &str = "testkey";
const SECRET_KEY: &str = "testsecret123";

/// The parts of the server. Each has a port for HTTP and one for gRPC.
const PARTS: [&str; 4] = ["s3", "master", "volume", "filer"];

/// A server that is killed when this value is dropped. It has the empty bucket `meson`.
pub struct S3 {
    command: Command,
    process: Process,
    host: Ipv4Addr,
    ports: Vec<u16>,
    /// The certificate of its authority.
    authority: PathBuf,
    folder: tempfile::TempDir,
}

impl S3 {
    /// Returns the folder with SeaweedFS, or `None` if it is not installed.
    pub fn programs() -> Option<PathBuf> {
        from_conda("MESON_SEAWEEDFS", "weed")
    }

    /// Starts a server and waits until it accepts requests. Returns `None` if SeaweedFS is not installed.
    pub fn start() -> Option<Self> {
        Self::listening(Ipv4Addr::LOCALHOST)
    }

    /// Does the same for other machines. They reach this one at `host`, and see the folder `shared`.
    pub fn start_at(host: Ipv4Addr, shared: &Path) -> Option<Self> {
        let mut server = Self::listening(host)?;
        let copy = shared.join(format!("ca-{}.pem", server.ports[0]));
        std::fs::copy(&server.authority, &copy).expect("a copy");
        server.authority = copy;
        Some(server)
    }

    fn listening(host: Ipv4Addr) -> Option<Self> {
        let programs = Self::programs()?;
        let folder = tempfile::tempdir().expect("a folder");
        let users = json!({"identities": [{
            "name": "test",
            "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
            "actions": ["Admin", "Read", "Write", "List"],
        }]});
        std::fs::write(folder.path().join("s3.json"), users.to_string()).expect("a file");
        write_certificates(folder.path(), host);
        let ports = free_ports(2 * PARTS.len() + 1).expect("free ports");
        let mut weed = Command::new(programs.join("weed"));
        weed.args(["server", "-dir=.", "-filer", "-s3", "-s3.config=s3.json"])
            .args([format!("-ip={host}"), format!("-ip.bind={host}")])
            .args(["-master.telemetry=false", "-s3.port.iceberg=0"])
            .args(["-master.volumeSizeLimitMB=256", "-volume.max=200"])
            // The default is a share of the disk, which is many gigabytes on a large one.
            .arg("-volume.minFreeSpace=200MiB")
            .args(["-s3.cert.file=s3.pem", "-s3.key.file=s3.key"])
            .arg(format!("-s3.port.https={}", ports[2 * PARTS.len()]))
            .args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        for (part, pair) in PARTS.iter().zip(ports.chunks(2)) {
            weed.arg(format!("-{part}.port={}", pair[0]));
            weed.arg(format!("-{part}.port.grpc={}", pair[1]));
        }
        let log = folder.path().join("log");
        let process = Process::spawn(weed.current_dir(&folder), &log).expect("weed is a program");
        let mut server = Self {
            command: weed,
            process,
            host,
            ports,
            authority: folder.path().join("ca.pem"),
            folder,
        };
        wait_for("SeaweedFS accepts requests", DEADLINE, || {
            server.process.check().expect("SeaweedFS runs");
            // A process that another thread starts can still have the socket that tried this port.
            let mut stream = TcpStream::connect((host, server.ports[0])).ok()?;
            stream.write_all(b"GET / HTTP/1.0\r\n\r\n").ok()?;
            stream.read_exact(&mut [0]).ok()
        });
        let mut shell = Command::new(programs.join("weed"))
            .arg("shell")
            .arg(format!(
                "-master={host}:{}.{}",
                server.ports[2], server.ports[3]
            ))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("weed is a program");
        let input = shell.stdin.as_mut().expect("it is a pipe");
        writeln!(input, "s3.bucket.create -name meson").expect("the shell reads it");
        let printed = text(&shell.wait_with_output().expect("it is our own process"));
        assert!(printed.contains("created bucket meson"), "{printed}");
        Some(server)
    }

    /// Returns the table `[store]` of a coordinator that uses HTTPS.
    pub fn https_store(&self) -> String {
        let (host, port, authority) = (self.host, self.ports[2 * PARTS.len()], &self.authority);
        format!(
            r#"url = "s3://meson/test"
            options = {{ endpoint = "https://{host}:{port}", region = "us-east-1", access_key_id = "{ACCESS_KEY}", secret_access_key = "{SECRET_KEY}", ca_file = {authority:?} }}"#
        )
    }

    /// Returns the variables with which clients of AWS reach this server over HTTPS.
    pub fn variables(&self) -> BTreeMap<&'static str, String> {
        BTreeMap::from([
            (
                "AWS_ENDPOINT_URL",
                format!("https://{}:{}", self.host, self.ports[2 * PARTS.len()]),
            ),
            ("AWS_CA_BUNDLE", self.authority.display().to_string()),
            ("AWS_REGION", "us-east-1".to_owned()),
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET_KEY.to_owned()),
        ])
    }

    /// Stores an object in the bucket, without a client of Meson.
    pub fn put(&self, key: &str, content: &str) {
        let file = self.folder.path().join("upload");
        std::fs::write(&file, content).expect("a file");
        // The filer has the objects of S3 as files, and needs no signature.
        let url = format!("http://{}:{}/buckets/meson/{key}", self.host, self.ports[6]);
        let mut put = Command::new("curl");
        put.args([
            "--fail-with-body",
            "--silent",
            "--show-error",
            "--noproxy",
            "*",
        ])
        .arg("--upload-file")
        .arg(file)
        .arg(url);
        // The filer answers before the server of the volumes has registered.
        wait_for("SeaweedFS stores an object", DEADLINE, || {
            let status = put.status().expect("curl is installed");
            status.success().then_some(())
        });
    }

    /// Sends SIGKILL to the server.
    pub fn kill(&mut self) {
        let _ = self.process.end(Signal::SIGKILL);
    }

    /// Starts a killed server with its data. It accepts requests some seconds later.
    pub fn restart(&mut self) {
        let log = self.folder.path().join("log");
        self.process = Process::spawn(&mut self.command, &log).expect("weed is a program");
    }

    /// Freezes the server, or lets it continue.
    pub fn freeze(&self, on: bool) {
        let signal = if on { Signal::SIGSTOP } else { Signal::SIGCONT };
        self.process.signal(signal).expect("it runs");
    }

    /// Returns the options of a store on this server.
    pub fn options(&self) -> [(&'static str, String); 5] {
        [
            (
                "endpoint",
                format!("http://{}:{}", self.host, self.ports[0]),
            ),
            ("region", "us-east-1".to_owned()),
            ("access_key_id", ACCESS_KEY.to_owned()),
            ("secret_access_key", SECRET_KEY.to_owned()),
            ("allow_http", "true".to_owned()),
        ]
    }
}

/// Writes an authority of its own, and a certificate for the address.
fn write_certificates(folder: &Path, host: Ipv4Addr) {
    let key = || KeyPair::generate().expect("a key");
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority
        .distinguished_name
        .push(DnType::CommonName, "authority of the store");
    let authority = CertifiedIssuer::self_signed(authority, key()).expect("an authority");
    let (server, key) = (CertificateParams::new([host.to_string()]), key());
    let server = server.and_then(|it| it.signed_by(&key, &authority));
    for (file, pem) in [
        ("ca.pem", authority.pem()),
        ("s3.pem", server.expect("a certificate").pem()),
        ("s3.key", key.serialize_pem()),
    ] {
        std::fs::write(folder.join(file), pem).expect("a file");
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        self.kill();
        // The server has no option for the place of these sockets.
        for (part, pair) in PARTS.iter().zip(self.ports.chunks(2)) {
            let _ = std::fs::remove_file(format!("/tmp/seaweedfs-{part}-grpc-{}.sock", pair[1]));
        }
        if std::thread::panicking() {
            eprintln!("log of SeaweedFS:\n{}", self.process.log());
        }
    }
}
