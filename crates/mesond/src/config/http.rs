//! `[http]`: address and TLS of the HTTP API. [`super::access`] has its access control.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::de::Error;
use serde::{Deserialize, Deserializer};

use super::cluster::Cluster;

/// The HTTP API.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct Http {
    /// Address and port to listen on, like `"0.0.0.0:7070"`. Default: from `http` of this node's
    /// `[[cluster.member]]`.
    #[serde(default)]
    pub(crate) listen: String,
    /// URLs at which executors reach coordinators. Default: those of the present members, or `listen` without a
    /// `[cluster]`.
    #[serde(default)]
    pub(crate) advertise: Vec<String>,
    // Whether `advertise` has only its default, from the first members.
    #[serde(skip)]
    pub(crate) follows_members: bool,
    /// HTTPS. `true` uses a certificate from the cluster's certificate authority. `{ names =
    /// ["meson.example"] }` adds names to that certificate. `{ certificate = "FILE", key = "FILE", ca =
    /// "FILE" }` uses your own certificate; executors trust `ca`, or without it the authorities of their
    /// machine.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "bool", extend("type" = ["boolean", "table"])))]
    pub(crate) tls: Tls,
    /// Whether all requests need an access token. Default: `true`, but on a loopback address, the coordinator's user and root
    /// [need none](../operations/security.md#a-machine-with-several-users).
    pub(crate) tokens: Option<bool>,
    /// Allow an address that other machines can reach without tokens or without TLS. On a loopback address, serve all
    /// users of the machine. If no tokens are needed, everyone who can reach the address can then run commands on the agents.
    #[serde(default)]
    pub(crate) insecure: bool,
    /// Maximum number of event streams at this coordinator. Each has a connection of its own.
    #[serde(default = "default_streams")]
    pub(crate) streams: usize,
    /// URL of a page about a run, like `"https://meson.example/runs/{run}"`. `{run}` stands for the id of the run.
    /// Notifications contain this link. Default: the page at the first URL of `advertise`.
    #[serde(default)]
    pub(crate) run_page: Option<String>,
}

fn default_streams() -> usize {
    1_000
}

/// The key `tls`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Tls {
    /// Plain HTTP.
    #[default]
    Off,
    /// A certificate from the cluster's certificate authority.
    Cluster {
        /// Host names and IP addresses in the certificate, in addition to the node's own.
        names: Vec<String>,
    },
    /// The operator's own certificate.
    Files(TlsFiles),
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TlsFiles {
    /// The certificate, followed by intermediate certificates.
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
    /// The authority that executors trust. `None`: the authorities of their operating system.
    pub(crate) ca: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Names {
    #[serde(default)]
    names: Vec<String>,
}

impl<'de> Deserialize<'de> for Tls {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let wrong =
            |error: toml::de::Error| D::Error::custom(format!("http.tls: {}", error.message()));
        match toml::Value::deserialize(deserializer)? {
            toml::Value::Boolean(false) => Ok(Self::Off),
            toml::Value::Boolean(true) => Ok(Self::Cluster { names: Vec::new() }),
            toml::Value::Table(table)
                if table.contains_key("certificate") || table.contains_key("key") =>
            {
                table.try_into().map(Self::Files).map_err(wrong)
            }
            toml::Value::Table(table) => {
                let Names { names } = table.try_into().map_err(wrong)?;
                Ok(Self::Cluster { names })
            }
            _ => Err(D::Error::custom(
                "http.tls: write true, { names = [\"host.example\"] } or { certificate = \"FILE\", key = \"FILE\" }",
            )),
        }
    }
}

impl Http {
    /// Makes paths absolute with `resolve`.
    pub(super) fn resolve_paths(&mut self, resolve: impl Fn(&Path) -> PathBuf) {
        if let Tls::Files(files) = &mut self.tls {
            files.certificate = resolve(&files.certificate);
            files.key = resolve(&files.key);
            files.ca = files.ca.as_deref().map(resolve);
        }
    }

    pub(crate) fn address(&self) -> anyhow::Result<SocketAddr> {
        let address = self.listen.parse::<SocketAddr>();
        address.context("invalid address in http.listen")
    }

    pub(crate) fn scheme(&self) -> &'static str {
        match self.tls {
            Tls::Off => "http",
            Tls::Cluster { .. } | Tls::Files(_) => "https",
        }
    }

    /// Returns the host names and IP addresses of this node for its certificate, without duplicates.
    pub(crate) fn names(&self) -> Vec<String> {
        let own = meson_procfs::hostname().filter(|own| !own.is_empty());
        let local = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
        let mut names = self.hosts();
        names.extend(own.into_iter().chain(local));
        let mut seen = BTreeSet::new();
        names.retain(|name| seen.insert(name.clone()));
        names
    }

    /// Returns the hosts in the configuration.
    fn hosts(&self) -> Vec<String> {
        let listen = format!("//{}", self.listen);
        let urls = self.advertise.iter().chain([&listen]);
        let mut hosts: Vec<String> = urls.filter_map(|url| host(url)).collect();
        if let Tls::Cluster { names } = &self.tls {
            hosts.extend(names.iter().cloned());
        }
        hosts
    }

    pub(super) fn check(&self, cluster: Option<&Cluster>) -> Result<(), (&'static str, String)> {
        if self.address().is_err() {
            return Err((
                "http.listen",
                format!(
                    "invalid address {:?}: write it like \"0.0.0.0:7070\"",
                    self.listen
                ),
            ));
        }
        let is_page = |url: &String| url.starts_with("http") && url.contains("{run}");
        if let Some(url) = self.run_page.as_ref().filter(|url| !is_page(url)) {
            let problem = format!(
                "invalid URL {url:?}: write it like \"https://meson.example/runs/{{run}}\""
            );
            return Err(("http.run_page", problem));
        }
        if self.tls == Tls::Off {
            return Ok(());
        }
        let members = cluster.iter().flat_map(|cluster| &cluster.members);
        let urls = self.advertise.iter().map(|url| ("http.advertise", url));
        let mut urls = urls.chain(members.map(|member| ("cluster.member.http", &member.http)));
        match urls.find(|(_, url)| url.starts_with("http://")) {
            Some((key, url)) => Err((
                key,
                format!("{url:?} is plain HTTP, but `tls` in [http] is on: write https://"),
            )),
            None => Ok(()),
        }
    }
}

/// Returns the host of a URL, without the brackets of an IPv6 address. `None` for a URL without a host, and for
/// the wildcard address.
fn host(url: &str) -> Option<String> {
    let (_, rest) = url.split_once("//")?;
    let authority = rest.split('/').next()?;
    let host = match authority.strip_prefix('[') {
        Some(ipv6) => ipv6.split(']').next()?,
        None => authority
            .rsplit_once(':')
            .map_or(authority, |(host, _)| host),
    };
    (!matches!(host, "" | "0.0.0.0" | "::")).then(|| host.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn http(text: &str) -> Result<Http, String> {
        toml::from_str(text).map_err(|error| error.to_string())
    }

    #[test]
    fn tls_accepts_a_switch_names_or_files() {
        let tls = |text: &str| http(text).unwrap().tls;
        assert_eq!(tls(""), Tls::Off);
        assert_eq!(tls("tls = false"), Tls::Off);
        assert_eq!(tls("tls = true"), Tls::Cluster { names: vec![] });
        assert_eq!(
            tls("tls = { names = [\"a.example\"] }"),
            Tls::Cluster {
                names: vec!["a.example".to_owned()]
            }
        );
        assert!(matches!(
            tls("tls = { certificate = \"a\", key = \"b\" }"),
            Tls::Files(_)
        ));
        for (wrong, word) in [
            ("tls = 3", "http.tls: write true"),
            ("tls = { certificate = \"a\" }", "key"),
            ("tls = { name = \"a\" }", "name"),
        ] {
            let error = http(wrong).unwrap_err();
            assert!(error.contains(word), "{wrong}: {error}");
        }
    }

    #[test]
    fn certificate_names_leave_out_the_wildcard_address() {
        let http = http(
            "listen = \"0.0.0.0:7070\"\nadvertise = [\"https://a.example:7070\", \"https://[::1]:1/\", \"https://b\"]\n\
             tls = { names = [\"c.example\"] }",
        );
        assert_eq!(
            http.unwrap().hosts(),
            ["a.example", "::1", "b", "c.example"]
        );
    }

    #[test]
    fn http_urls_of_an_https_server_are_refused() {
        let http =
            http("listen = \"127.0.0.1:1\"\nadvertise = [\"http://a\"]\ntls = true").unwrap();
        let (key, problem) = http.check(None).unwrap_err();
        assert_eq!(key, "http.advertise");
        assert!(problem.contains("write https://"), "{problem}");
    }
}
