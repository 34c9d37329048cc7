//! A real provider of OpenID Connect: `oidc-provider` from npm, with the settings in `tests/provider`.

use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::{DEADLINE, available, root, text, wait_for};

/// The secret of all clients of the provider.
pub const CLIENT_SECRET: &str = "secret of the test";

/// Ends with this value.
pub struct Provider {
    process: Child,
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
        let process = Command::new("node")
            .arg(root().join("tests/provider/provider.js"))
            .args([&port.to_string(), issuer, redirect])
            .stdin(Stdio::null())
            .spawn()
            .expect("Node.js is installed");
        let mut provider = Self { process, port };
        wait_for("the provider serves", DEADLINE, || {
            let ended = provider.process.try_wait().expect("our own process");
            assert_eq!(ended, None, "the provider has ended");
            TcpStream::connect(("127.0.0.1", port)).ok()
        });
        provider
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

impl Drop for Provider {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Sends a request to this machine, and returns what curl prints.
pub fn curl(arguments: &[&str]) -> String {
    let output = Command::new("curl")
        .args(["--silent", "--show-error", "--noproxy", "*"])
        .args(arguments)
        .output()
        .expect("curl is installed");
    assert!(output.status.success(), "{}", text(&output));
    String::from_utf8_lossy(&output.stdout).into_owned()
}
