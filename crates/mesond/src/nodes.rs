//! Sends requests to the HTTP API of the coordinators in a configuration, with a token from the cluster's secret.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use futures::future::join_all;
use meson_core::units::Timestamp;
use meson_protocol::api::ErrorBody;
use meson_protocol::token::ClusterSecret;
use reqwest::{Client, Method, RequestBuilder, Response, Url, header};
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::certificates::Certificates;
use crate::config::Config;
use crate::notifier::cause;
use crate::system;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// Each request has its own token. It lasts long enough for clocks that differ.
const TOKEN_SECONDS: u64 = 600;

/// Returns a client that trusts these CA certificates. `None`: those of the system.
pub(crate) fn client(authority: Option<String>, is_direct: bool) -> reqwest::Result<Client> {
    let builder = || match meson_http::client_builder().timeout(REQUEST_TIMEOUT) {
        builder if is_direct => builder.no_proxy(),
        builder => builder,
    };
    match authority {
        Some(pem) => builder()
            .tls_certs_only(reqwest::Certificate::from_pem_bundle(pem.as_bytes())?)
            .build(),
        None => meson_http::build(|| Ok(builder())),
    }
}

/// Returns whether any program accepts connections at a URL.
pub(crate) async fn is_listening(url: &str) -> bool {
    let address = Url::parse(url).ok().and_then(|it| {
        Some(format!(
            "{}:{}",
            it.host_str()?,
            it.port_or_known_default()?
        ))
    });
    match address {
        Some(address) => matches!(
            timeout(ANSWER_WITHIN, TcpStream::connect(address)).await,
            Ok(Ok(_))
        ),
        None => false,
    }
}

/// What is at the URL of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Presence {
    Absent,
    /// A program listens there, but it gives this error.
    Stranger(String),
    Running {
        /// Its clock minus that of this machine.
        ahead_seconds: i64,
    },
}

pub(crate) struct Nodes {
    http: Client,
    secret: ClusterSecret,
    pub(crate) own: u64,
    pub(crate) urls: BTreeMap<u64, String>,
}

impl Nodes {
    pub(crate) fn new(config: &Config) -> anyhow::Result<Self> {
        let secret = meson_protocol::secret::read(&config.secret_file()?)?;
        let members = config.cluster.iter().flat_map(|it| &it.members);
        let mut urls = BTreeMap::from_iter(members.map(|it| (it.id, it.http.clone())));
        urls.retain(|_, url| !url.is_empty());
        let (http, own, are_members) = (
            &config.http,
            config.node.id,
            urls.contains_key(&config.node.id),
        );
        let listen = || format!("{}://{}", http.scheme(), http.listen);
        let advertised = http.advertise.first().filter(|_| !http.follows_members);
        urls.entry(own)
            .or_insert_with(|| advertised.cloned().unwrap_or_else(listen));
        Ok(Self {
            http: client(Certificates::authority_of(config, &secret)?, are_members)?,
            secret,
            own,
            urls,
        })
    }

    pub(crate) fn secret(&self) -> &ClusterSecret {
        &self.secret
    }

    fn url(&self, node: u64, path: &str) -> String {
        let base = self
            .urls
            .get(&node)
            .map_or("", |it| it.trim_end_matches('/'));
        format!("{base}{path}")
    }

    pub(crate) fn request(&self, method: Method, node: u64, path: &str) -> RequestBuilder {
        let expires_at = Timestamp((system::now().0 / 1000 + TOKEN_SECONDS) * 1000);
        let token = self.secret.offline_token(expires_at, rand::random());
        self.http
            .request(method, self.url(node, path))
            .bearer_auth(token.text())
    }

    /// Waits only for a short time.
    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        node: u64,
        path: &str,
    ) -> anyhow::Result<T> {
        let request = self.request(Method::GET, node, path).timeout(ANSWER_WITHIN);
        Ok(successful(request.send().await?).await?.json().await?)
    }

    /// Returns why a node is not ready. `None`: it is.
    pub(crate) async fn obstacle(&self, node: u64) -> Option<String> {
        let request = self
            .request(Method::GET, node, "/health")
            .timeout(ANSWER_WITHIN);
        match request.send().await {
            Ok(response) if response.status().is_success() => None,
            Ok(response) => Some(match response.json::<ErrorBody>().await {
                Ok(ErrorBody { error }) if error.problems.is_empty() => error.message,
                Ok(ErrorBody { error }) => error.problems.join("; "),
                Err(error) => cause(error),
            }),
            Err(error) => Some(cause(error)),
        }
    }

    pub(crate) async fn presence(&self) -> BTreeMap<u64, Presence> {
        let ask = async |node: &u64| {
            let url = self.url(*node, "/livez");
            let presence = match self.http.get(&url).timeout(ANSWER_WITHIN).send().await {
                Ok(response) if response.status().is_success() => Presence::Running {
                    ahead_seconds: ahead_seconds(&response).unwrap_or_default(),
                },
                Ok(response) => Presence::Stranger(format!("status {}", response.status())),
                Err(error) if !error.is_timeout() && is_listening(&url).await => {
                    Presence::Stranger(cause(error))
                }
                Err(_) => Presence::Absent,
            };
            (*node, presence)
        };
        join_all(self.urls.keys().map(ask))
            .await
            .into_iter()
            .collect()
    }
}

/// Returns the nodes that run.
pub(crate) fn running(presence: &BTreeMap<u64, Presence>) -> Vec<u64> {
    let running = presence
        .iter()
        .filter(|(_, it)| matches!(it, Presence::Running { .. }));
    running.map(|(node, _)| *node).collect()
}

pub(crate) async fn successful(response: Response) -> anyhow::Result<Response> {
    let status = response.status();
    ensure!(
        status.is_success(),
        "the coordinator answers {status}: {}",
        response.text().await?
    );
    Ok(response)
}

fn ahead_seconds(response: &Response) -> Option<i64> {
    let date =
        httpdate::parse_http_date(response.headers().get(header::DATE)?.to_str().ok()?).ok()?;
    let seconds = date.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs();
    seconds.checked_signed_diff(system::now().0 / 1000)
}
