//! Creates HTTP clients, and decides which requests go through a proxy.
//!
//! The variables `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` apply as in reqwest, with one addition:
//! a request to this machine never goes through a proxy. The proxy would send it to its own machine.

pub mod listener;
pub mod peer;
pub mod silence;

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use reqwest::{ClientBuilder, NoProxy, Proxy};

/// The names and addresses of this machine, in the format of `NO_PROXY`.
pub const LOOPBACK: &str = "localhost,localhost.,127.0.0.0/8,::1,::ffff:127.0.0.0/104,0.0.0.0,::";

/// Returns the builder for every HTTP client. One that must not use a proxy adds `no_proxy()`.
#[expect(clippy::disallowed_methods, reason = "this is the one builder")]
pub fn client_builder() -> ClientBuilder {
    // reqwest needs a TLS provider, even for plain HTTP.
    meson_certs::install_crypto();
    let proxies = Proxies::from_env();
    let http = proxies.http.and_then(|url| Proxy::http(url).ok());
    let https = proxies.https.and_then(|url| Proxy::https(url).ok());
    // `no_proxy` stops reqwest from reading the variables itself.
    let mut builder = ClientBuilder::new().no_proxy();
    for proxy in [http, https].into_iter().flatten() {
        builder = builder.proxy(proxy.no_proxy(NoProxy::from_string(&proxies.exceptions)));
    }
    builder
}

/// Builds a client. On a system without certificate authorities, it trusts none, and still works for plain HTTP.
///
/// # Errors
/// An error of `builder`, or its settings are invalid.
pub fn build<E: From<reqwest::Error>>(
    builder: impl Fn() -> Result<ClientBuilder, E>,
) -> Result<reqwest::Client, E> {
    let built = builder()?.build();
    built.or_else(|_| Ok(builder()?.tls_certs_only([]).build()?))
}

/// The proxies of a process.
pub struct Proxies {
    http: Option<String>,
    https: Option<String>,
    /// [`LOOPBACK`] and `NO_PROXY`.
    exceptions: String,
}

impl Proxies {
    pub fn from_env() -> Self {
        Self::read(|name| std::env::var(name).ok())
    }

    fn read(get: impl Fn(&str) -> Option<String>) -> Self {
        let either_case = |name: &str| get(name).or_else(|| get(&name.to_lowercase()));
        // In a CGI program, the sender of a request can set `HTTP_PROXY`: https://httpoxy.org
        let is_cgi = get("REQUEST_METHOD").is_some();
        let proxy = |name| either_case(name).filter(|url| !is_cgi && Proxy::all(url).is_ok());
        let exceptions = either_case("NO_PROXY").unwrap_or_default();
        Self {
            http: proxy("HTTP_PROXY").or_else(|| proxy("ALL_PROXY")),
            https: proxy("HTTPS_PROXY").or_else(|| proxy("ALL_PROXY")),
            exceptions: format!("{LOOPBACK},{exceptions}"),
        }
    }

    /// Returns the URL of one of the proxies. `None`: no proxy is set.
    pub fn any(&self) -> Option<&str> {
        self.http.as_deref().or(self.https.as_deref())
    }

    /// Returns whether `url` is on this machine or in `NO_PROXY`.
    pub fn is_exception(&self, url: &Uri) -> bool {
        is_listed(&self.exceptions, url)
    }
}

/// Returns whether `url` is on this machine.
pub fn is_loopback(url: &Uri) -> bool {
    is_listed(LOOPBACK, url)
}

fn is_listed(hosts: &str, url: &Uri) -> bool {
    // The matcher applies its list only if it has a proxy.
    let matcher = Matcher::builder().all("http://proxy.invalid").no(hosts);
    matcher.build_lossy().intercept(url).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxies(variables: &[(&str, &str)]) -> Proxies {
        Proxies::read(|name| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn loopback_and_no_proxy_are_the_only_exceptions() {
        let proxies = proxies(&[("no_proxy", ".corp.test, 10.0.0.0/8")]);
        for (url, loopback, exception) in [
            ("http://127.0.0.1:7070", true, true),
            ("https://127.8.9.10", true, true),
            ("http://LOCALHOST:1", true, true),
            ("http://store.localhost", true, true),
            ("http://[::1]:7070", true, true),
            ("http://[::ffff:7f00:1]", true, true),
            ("http://0.0.0.0:7070", true, true),
            ("https://meson.corp.test", false, true),
            ("http://10.1.2.3", false, true),
            ("http://128.0.0.1", false, false),
            ("http://localhost.example.test", false, false),
            ("http://127.0.0.1.example.test", false, false),
        ] {
            let url = Uri::from_static(url);
            assert_eq!(is_loopback(&url), loopback, "{url}");
            assert_eq!(proxies.is_exception(&url), exception, "{url}");
        }
    }

    #[test]
    fn proxy_of_a_scheme_takes_precedence_over_all_proxy() {
        let found = proxies(&[
            ("ALL_PROXY", "http://all:1"),
            ("HTTP_PROXY", ""),
            ("https_proxy", "secure:2"),
        ]);
        assert_eq!(found.http.as_deref(), Some("http://all:1"));
        assert_eq!(found.https.as_deref(), Some("secure:2"));
        assert_eq!(proxies(&[]).any(), None);
    }
}
