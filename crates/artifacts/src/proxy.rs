//! Keeps requests to this machine away from the proxy: those to the store, and those for its credentials.

use async_trait::async_trait;
use meson_http::{LOOPBACK, Proxies, is_loopback};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::{ClientConfigKey, ClientOptions};

/// Creates the HTTP clients of `object_store`, which cannot use [`meson_http::client_builder`] with its options.
#[derive(Debug)]
pub(crate) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let connector = ReqwestConnector::default();
        let remote = connector.connect(options)?;
        // The store's option `proxy_url` replaces the variables.
        let own_proxy = options.get_config_value(&ClientConfigKey::ProxyUrl);
        let proxies = Proxies::from_env();
        let Some(proxy) = proxies.any().filter(|_| own_proxy.is_none()) else {
            return Ok(remote);
        };
        // The options can only have exceptions together with a proxy.
        let options = options.clone().with_proxy_url(proxy);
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
