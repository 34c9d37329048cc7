//! Test server: the HTTP API of a coordinator without pools.

use std::sync::Arc;

use actix_web::http::Method;
use meson_artifacts::{BlobStore, LogStore, StoreConfig};
use meson_consensus::{ClusterId, ConsensusNode, NodeId, Options};
use meson_core::clock::Clock;
use meson_core::units::Timestamp;
use meson_engine::clock::TokioClock;
use meson_engine::{Engine, EngineOptions, ShardMachine};
use meson_protocol::api::{CreateToken, Role};
use meson_protocol::token::{ClusterSecret, NamedToken};
use reqwest::{RequestBuilder, Response};

use crate::{AccessOptions, Api, ApiOptions, WebFile};

const INTERFACE: [WebFile; 2] = [
    WebFile {
        path: "/index.html",
        content: b"<!doctype html>",
        brotli: None,
        tag: "\"1\"",
    },
    WebFile {
        path: "/assets/a-1.js",
        content: b"let a = 1",
        brotli: Some(b"compressed"),
        tag: "\"2\"",
    },
];

pub(super) const NOW: Timestamp = Timestamp(1_795_449_600_000);

pub(super) struct Server {
    pub(super) engine: Engine,
    pub(super) url: String,
    pub(super) client: reqwest::Client,
    node: ConsensusNode,
    api: Api,
    pub(super) logs: LogStore,
    pub(super) folder: tempfile::TempDir,
}

pub(super) fn secret() -> ClusterSecret {
    ClusterSecret::new(*b"a secret of test").unwrap()
}

impl Server {
    pub(super) async fn start(tokens: bool) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let options = Options::single(ClusterId::new("test"), NodeId::new(1), 2);
        let data = folder.path().join("shards");
        let node = ConsensusNode::open(data, options, Arc::new(ShardMachine));
        let node = node.await.unwrap();
        let clock = TokioClock::starting_at(NOW);
        let options = EngineOptions::new(move || clock.now(), 7, secret());
        let engine = Engine::start(node.clone(), options);
        let store = StoreConfig::new(format!("file://{}", folder.path().display()));
        let blobs = BlobStore::open(&store).unwrap();
        let logs = LogStore::new(&blobs);
        let listener = Api::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let options = ApiOptions {
            shells: None,
            local: None,
            engine: engine.clone(),
            stores: blobs.into(),
            access: AccessOptions {
                separations: Vec::new(),
                tokens,
                only_own_user: false,
                names: Vec::new(),
                providers: Vec::new(),
                audit: Some(folder.path().join("audit.log")),
            },
            streams: 3,
            interface: &INTERFACE,
        };
        let api = Api::start_with(listener, None, None, options).unwrap();
        Self {
            engine,
            url: format!("http://{}", api.addr()),
            client: meson_http::client_builder().build().unwrap(),
            node,
            api,
            logs,
            folder,
        }
    }

    pub(super) async fn stop(self) {
        self.api.stop().await;
        self.engine.shutdown().await;
        self.node.shutdown().await;
    }

    /// Creates a token of owner `ml`.
    pub(super) async fn token(&self, name: &str, role: Role, expires_in_s: Option<u64>) -> String {
        let token = NamedToken::new(name, [role as u8 + 1; 32]).unwrap();
        let request = CreateToken {
            role,
            owners: vec!["ml".into()],
            expires_in_s,
            sha256: token.digest(),
        };
        self.engine.create_token(name, request).await.unwrap();
        token.text()
    }

    pub(super) fn put(&self, path: &str) -> RequestBuilder {
        self.client.put(format!("{}{path}", self.url))
    }

    pub(super) fn post(&self, path: &str) -> RequestBuilder {
        self.client.post(format!("{}{path}", self.url))
    }

    pub(super) async fn send(
        &self,
        method: &Method,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Response {
        let method = method.as_str().parse().unwrap();
        let request = self.client.request(method, format!("{}{path}", self.url));
        let request = headers.iter().fold(request, |request, (name, value)| {
            request.header(*name, *value)
        });
        request.send().await.unwrap()
    }

    /// Sends a request with this token, and returns the status.
    pub(super) async fn status(&self, method: &Method, path: &str, token: Option<&str>) -> u16 {
        let bearer = token.map(|token| format!("Bearer {token}"));
        let headers: Vec<_> = bearer
            .iter()
            .map(|bearer| ("authorization", bearer.as_str()))
            .collect();
        self.send(method, path, &headers).await.status().as_u16()
    }
}
