//! Passes requests to another coordinator while this one lacks a store.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use actix_web::http::{StatusCode, header};
use actix_web::{HttpRequest, HttpResponse, dev::Payload};
use futures::channel::mpsc;
use futures::{SinkExt, StreamExt};
use meson_consensus::NodeId;
use meson_engine::Engine;
use meson_protocol::api::FORWARDED_HEADER;
use reqwest::{Body, Certificate, Client, redirect::Policy};

use crate::error::{Refusal, Response};

/// These routes describe this node, or need no store.
const OWN: [&str; 4] = ["/v1/cluster", "/v1/stream", "/v1/session", "/v1/sign-on"];
/// These headers belong to one connection: <https://www.rfc-editor.org/rfc/rfc9110#section-7.6.1>
const OF_CONNECTION: [&str; 7] = [
    "connection",
    "expect",
    "keep-alive",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];
const CONNECT_WITHIN: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Keeps the client for the present certificate authorities.
#[derive(Default)]
pub(crate) struct Forwarder(Mutex<Option<(Option<String>, Client)>>);

/// Returns the node that should answer a request, with its URL. `None`: this one should.
pub(crate) fn target(engine: &Engine, request: &HttpRequest) -> Option<(NodeId, String)> {
    engine.stand_in().filter(|_| can_pass(request))
}

pub(crate) fn can_pass(request: &HttpRequest) -> bool {
    let path = request.path();
    let is_own = !path.starts_with("/v1/") || OWN.iter().any(|it| path.starts_with(it));
    !is_own && !request.headers().contains_key(FORWARDED_HEADER)
}

/// Completes when another node must answer. A request that has begun before may wait for a mount that hangs.
pub(crate) async fn handed_over(engine: &Engine) -> Refusal {
    while engine.stand_in().is_none() {
        tokio::time::sleep(LOOK_EVERY).await;
    }
    let message = "this coordinator has lost a store during the request";
    let status = StatusCode::SERVICE_UNAVAILABLE;
    Refusal::new(status, "store_unavailable", message, "repeat the request")
}

impl Forwarder {
    fn client(&self, authority: Option<String>) -> reqwest::Result<Client> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, client)) = cached.as_ref().filter(|it| it.0 == authority) {
            return Ok(client.clone());
        }
        let builder = || {
            let direct = meson_http::client_builder()
                .no_proxy()
                .redirect(Policy::none());
            direct.http1_only().connect_timeout(CONNECT_WITHIN)
        };
        let client = match &authority {
            Some(pem) => builder()
                .tls_certs_only(Certificate::from_pem_bundle(pem.as_bytes())?)
                .build()?,
            None => meson_http::build::<reqwest::Error>(|| Ok(builder()))?,
        };
        Ok(cached.insert((authority, client)).1.clone())
    }

    /// Sends a request with its token to the target, and returns the response. Both bodies are streams.
    pub(crate) async fn pass(
        &self,
        engine: &Engine,
        (node, url): (NodeId, String),
        request: &HttpRequest,
        payload: Payload,
    ) -> Response {
        // With 502, clients know that the request may have had an effect.
        let failed = |status, cause: &dyn std::fmt::Display| {
            let message = format!(
                "this coordinator lacks a store, and cannot pass the request to node {node}: {cause}"
            );
            Refusal::new(
                status,
                "store_unavailable",
                message,
                "use another coordinator",
            )
        };
        let unsent = |cause: &dyn std::fmt::Display| failed(StatusCode::SERVICE_UNAVAILABLE, cause);
        let client = self.client(engine.authority()).map_err(|it| unsent(&it))?;
        let method = request
            .method()
            .as_str()
            .parse()
            .map_err(|it| unsent(&it))?;
        let path = request.uri().path_and_query().map_or("", |it| it.as_str());
        let own = engine.node_id().to_string();
        let mut passed = client.request(method, format!("{}{path}", url.trim_end_matches('/')));
        for (name, value) in request.headers() {
            if name != header::HOST && !OF_CONNECTION.contains(&name.as_str()) {
                passed = passed.header(name.as_str(), value.as_bytes());
            }
        }
        // The other node compares it with the origin of a page.
        let host = request.connection_info().host().to_owned();
        passed = passed.header("host", host).header(FORWARDED_HEADER, &own);
        if !request.method().is_safe() {
            passed = passed.body(sendable(payload));
        }
        let is_lost = async {
            while engine.is_up(node) {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        let answer = tokio::select! {
            answer = passed.send() => answer,
            () = is_lost => return Err(failed(StatusCode::BAD_GATEWAY, &"it has stopped answering")),
        };
        let answer = answer.map_err(|error| match error.is_connect() {
            true => unsent(&error),
            false => failed(StatusCode::BAD_GATEWAY, &error),
        })?;
        let status = StatusCode::from_u16(answer.status().as_u16());
        let mut response = HttpResponse::build(status.unwrap_or(StatusCode::BAD_GATEWAY));
        for (name, value) in answer.headers() {
            if !OF_CONNECTION.contains(&name.as_str()) {
                response.append_header((name.as_str(), value.as_bytes()));
            }
        }
        if let Some(bytes) = answer.content_length() {
            response.no_chunking(bytes);
        }
        response.insert_header((FORWARDED_HEADER, own));
        Ok(response.streaming(answer.bytes_stream()))
    }
}

/// Returns a body that another thread can read. A payload cannot leave its own.
fn sendable(payload: Payload) -> Body {
    let (mut sender, blocks) = mpsc::channel(1);
    actix_web::rt::spawn(async move {
        let mut blocks = payload.map(|it| Ok(it.map_err(|error| error.to_string())));
        // The request may end before its body.
        let _ = sender.send_all(&mut blocks).await;
    });
    Body::wrap_stream(blocks)
}
