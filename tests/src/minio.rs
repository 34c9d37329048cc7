//! A real S3 server that lists times with milliseconds, MinIO, on a free port.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;

use meson_launcher::Process;
use serde_json::json;

use crate::needs::from_conda;
use crate::{DEADLINE, free_port, wait_for};

const ACCESS_KEY: &str = "testkey";
const SECRET_KEY: &str = "testsecret123";

/// A server that is killed when this value is dropped. It has the empty bucket `meson`, which also takes requests without keys.
pub struct Minio {
    process: Process,
    pub address: SocketAddr,
    _folder: tempfile::TempDir,
}

impl Minio {
    /// Starts a server, and waits until it accepts requests. Returns `None` if MinIO is not installed.
    pub fn start() -> Option<Self> {
        let mut minio = Command::new(from_conda("MESON_MINIO", "minio")?.join("minio"));
        let folder = tempfile::tempdir().expect("a folder");
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        minio
            .args(["server", "data", "--certs-dir", "certs", "--address"])
            .arg(address.to_string())
            .env("MINIO_ROOT_USER", ACCESS_KEY)
            .env("MINIO_ROOT_PASSWORD", SECRET_KEY)
            .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        let log = folder.path().join("log");
        let mut server = Self {
            process: Process::spawn(minio.current_dir(&folder), &log).expect("minio is a program"),
            address,
            _folder: folder,
        };
        wait_for("MinIO creates a bucket", DEADLINE, || {
            server.process.check().expect("MinIO runs");
            server.put("meson", "").then_some(())
        });
        let policy = json!({"Version": "2012-10-17", "Statement": [{
            "Effect": "Allow",
            "Principal": {"AWS": ["*"]},
            "Action": ["s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject"],
            "Resource": ["arn:aws:s3:::meson", "arn:aws:s3:::meson/*"],
        }]});
        assert!(server.put("meson?policy=", &policy.to_string()));
        Some(server)
    }

    fn put(&self, path: &str, body: &str) -> bool {
        let mut curl = Command::new("curl");
        curl.args(["--fail", "--noproxy", "*", "--request", "PUT"])
            .args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user"])
            .arg(format!("{ACCESS_KEY}:{SECRET_KEY}"))
            .args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
            .args(["--data", body, &format!("http://{}/{path}", self.address)]);
        curl.output().expect("curl is installed").status.success()
    }

    /// Returns the options of a store on this server, or on a proxy of it.
    pub fn options(address: SocketAddr) -> [(&'static str, String); 5] {
        [
            ("endpoint", format!("http://{address}")),
            ("region", "us-east-1".to_owned()),
            ("access_key_id", ACCESS_KEY.to_owned()),
            ("secret_access_key", SECRET_KEY.to_owned()),
            ("allow_http", "true".to_owned()),
        ]
    }
}
