//! A real provider of OpenID Connect: `oidc-provider` from npm, with the settings in `tests/provider`.

use std::net::TcpStream;
use std::process::Command;

use meson_launcher::{Group, run};
use serde_json::Value;

use crate::{DEADLINE, available, root, wait_for};

/// The secret of all clients of the provider.
pub const CLIENT_SECRET: &str = "secret of the test";

/// Ends with this value.
pub struct Provider {
    _running: Group,
    _folder: tempfile::TempDir,
    port: u16,
}

impl Provider {
    /// Returns whether the provider is installed.
    pub fn is_available() -> bool {
        let package = root().join("tests/provider/node_modules/oidc-provider");
        available("oidc-provider", package.is_dir())
    }

    /// Returns the address of a provider at this port.
    pub fn url(port: u16) -> String {
        format!("http://127.0.0.1:{port}")
    }

    /// Starts a provider with new keys, and waits until it serves.
    pub fn start(port: u16, issuer: &str, redirect: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let (mut running, mut node) = (Group::new(folder.path()), Command::new("node"));
        node.arg(root().join("tests/provider/provider.js"));
        node.args([&port.to_string(), issuer, redirect]);
        let process = running.start("provider", &mut node).expect("Node.js runs");
        wait_for("the provider serves", DEADLINE, || {
            process.check().expect("the provider runs");
            TcpStream::connect(("127.0.0.1", port)).ok()
        });
        Self {
            _running: running,
            _folder: folder,
            port,
        }
    }

    /// Returns an ID token that expires after this number of seconds.
    pub fn job_token(&self, audience: &str, seconds: i64, claims: &Value) -> String {
        let url = format!(
            "{}/job-token?audience={audience}&seconds={seconds}",
            Self::url(self.port)
        );
        curl(&[
            "--get",
            "--data-urlencode",
            &format!("claims={claims}"),
            &url,
        ])
    }

    /// Opens `url` and signs on, as a person does in a browser. Returns the address to which the provider redirects.
    pub fn sign_on(&self, url: &str, account: &str) -> String {
        let cookies = tempfile::NamedTempFile::new().expect("a file");
        let cookies = cookies.path().display().to_string();
        let mut url = url.to_owned();
        while url.starts_with(&format!("{}/", Self::url(self.port))) {
            if url.contains("/interaction/") {
                url = format!("{url}?account={account}");
            }
            let output = ["--output", "/dev/null", "--write-out", "%{redirect_url}"];
            url = curl(
                &[
                    &["--cookie", &cookies, "--cookie-jar", &cookies, &url],
                    &output[..],
                ]
                .concat(),
            );
        }
        url
    }
}

/// Sends a request to this machine, and returns what curl prints.
pub fn curl(arguments: &[&str]) -> String {
    let options = ["--silent", "--show-error", "--noproxy", "*"];
    run(Command::new("curl").args(options).args(arguments)).expect("a response")
}
