//! Keeps requests to this machine away from the proxy: those to the store, and those for its credentials.

use async_trait::async_trait;
use meson_http::{LOOPBACK, Proxies, is_loopback};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::{Certificate, ClientConfigKey, ClientOptions};

/// Creates the HTTP clients of `object_store`, which cannot use [`meson_http::client_builder`] with its options.
/// They trust these authorities, and those of the system.
#[derive(Debug)]
pub(crate) struct Connector(pub(crate) Vec<Certificate>);

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let connector = ReqwestConnector::default();
        let authorities = self.0.iter().cloned();
        let options = authorities.fold(options.clone(), ClientOptions::with_root_certificate);
        let remote = connector.connect(&options)?;
        // The store's option `proxy_url` replaces the variables.
        let own_proxy = options.get_config_value(&ClientConfigKey::ProxyUrl);
        let proxies = Proxies::from_env();
        let Some(proxy) = proxies.any().filter(|_| own_proxy.is_none()) else {
            return Ok(remote);
        };
        // The options can only have exceptions together with a proxy.
        let options = options.with_proxy_url(proxy);
        let local = connector.connect(&options.with_proxy_excludes(LOOPBACK))?;
        Ok(HttpClient::new(Clients { local, remote }))
    }
}

#[derive(Debug)]
struct Clients {
    local: HttpClient,
    remote: HttpClient,
}

#[async_trait]
impl HttpService for Clients {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let client = match is_loopback(request.uri()) {
            true => &self.local,
            false => &self.remote,
        };
        client.execute(request).await
    }
}
