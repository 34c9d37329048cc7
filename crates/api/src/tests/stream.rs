//! The event stream over HTTP.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use actix_web::http::Method;
use futures::future::join_all;
use meson_protocol::api::{DeployWorkflow, Role, SubmitRun};
use reqwest::Response;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::access::workflow;
use super::server::Server;

/// Long enough for a loaded machine; a passing test never waits for it.
const DEADLINE: Duration = Duration::from_secs(120);

/// An open stream, and the text that was not read as events yet.
struct Events {
    response: Response,
    text: String,
    id: String,
}

impl Events {
    async fn open(server: &Server, path: &str, headers: &[(&str, &str)]) -> Self {
        let response = server.send(&Method::GET, path, headers).await;
        assert_eq!(response.status(), 200, "{path}");
        let kind = &response.headers()["content-type"];
        assert_eq!(kind, "text/event-stream");
        let mut events = Self {
            response,
            text: String::new(),
            id: String::new(),
        };
        // The first block only has an id.
        assert_eq!(events.block().await, None);
        events
    }

    /// Returns the name and the data of the next block. `None`: it is no event.
    async fn block(&mut self) -> Option<(String, Value)> {
        while !self.text.contains("\n\n") {
            let chunk = timeout(DEADLINE, self.response.chunk()).await.unwrap();
            let chunk = chunk.unwrap().expect("the stream does not end");
            self.text.push_str(std::str::from_utf8(&chunk).unwrap());
        }
        let (block, rest) = self.text.split_once("\n\n").unwrap();
        let field = |name: &str| block.lines().find_map(|line| line.strip_prefix(name));
        if let Some(id) = field("id: ") {
            self.id = id.to_owned();
        }
        let event = field("event: ").map(str::to_owned);
        let data = field("data: ").map(|data| serde_json::from_str(data).unwrap());
        self.text = rest.to_owned();
        Some((event?, data?))
    }

    /// Waits for an event with this name, and this value in a field of its data.
    async fn expect(&mut self, event: &str, field: &str, value: &str) -> Value {
        loop {
            if let Some((name, data)) = self.block().await {
                assert_ne!(name, "reset");
                if name == event && data[field] == value {
                    return data;
                }
            }
        }
    }
}

fn run(id: &str) -> SubmitRun {
    SubmitRun {
        id: Some(id.parse().unwrap()),
        ..workflow("", "")
    }
}

#[actix_web::test]
async fn stream_continues_after_the_last_event_id() {
    let server = Server::start(false).await;
    let mut all = Events::open(&server, "/v1/stream?all=true", &[]).await;
    server.engine.submit(run("w-1")).await.unwrap();
    let data = all.expect("run", "state", "succeeded").await;
    assert_eq!(data["id"], "w-1");
    // The id belongs to the events before it, so the rest of the batch has to be read too.
    while !all.text.is_empty() {
        all.block().await;
    }
    let id = all.id.clone();
    drop(all);

    for n in 2..5 {
        server.engine.submit(run(&format!("w-{n}"))).await.unwrap();
    }
    let path = "/v1/stream?all=true&runs=w-4";
    let mut rest = Events::open(&server, path, &[("last-event-id", &id)]).await;
    let mut missing = vec!["w-2", "w-3", "w-4"];
    while !missing.is_empty() {
        let data = rest.expect("run", "state", "succeeded").await;
        missing.retain(|id| data["id"] != *id);
    }
    drop(rest);
    let follow = format!("/v1/stream?runs=w-5&after={id}");
    assert_eq!(server.status(&Method::GET, &follow, None).await, 404);
    for invalid in ["", "?all=true&after=x", "?runs=a/b", "?all=maybe"] {
        let path = format!("/v1/stream{invalid}");
        assert_eq!(
            server.status(&Method::GET, &path, None).await,
            400,
            "{path}"
        );
    }
    server.stop().await;
}

#[actix_web::test]
async fn stream_ends_when_its_token_expires() {
    let server = Server::start(true).await;
    // On a slow machine, a token may expire before the request.
    for seconds in [1, 4, 16, 64] {
        let name = format!("for-{seconds}");
        let token = server.token(&name, Role::Viewer, Some(seconds)).await;
        let bearer = format!("Bearer {token}");
        let headers = [("authorization", &*bearer)];
        let stream = server.send(&Method::GET, "/v1/stream?all=true", &headers);
        let stream = stream.await;
        if stream.status() == 200 {
            let body = timeout(DEADLINE, stream.text()).await.unwrap().unwrap();
            assert!(body.starts_with("id: "), "{body}");
            assert_eq!(
                server.status(&Method::GET, "/v1/runs", Some(&token)).await,
                401
            );
            server.stop().await;
            return;
        }
    }
    panic!("every token expired before the request");
}

#[actix_web::test]
async fn stream_above_the_limit_is_refused() {
    let server = Server::start(false).await;
    let path = "/v1/stream?all=true";
    let mut open = Vec::new();
    for _ in 0..3 {
        open.push(Events::open(&server, path, &[]).await);
    }
    let refused = server.send(&Method::GET, path, &[]).await;
    assert_eq!(refused.status(), 503);
    let error: Value = refused.json().await.unwrap();
    assert_eq!(error["error"]["code"], "too_many_streams");
    server.stop().await;
}

/// Opens a stream without reading it.
async fn connect(server: &Server) -> TcpStream {
    let addr = server.url.trim_start_matches("http://");
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(64 << 10).unwrap();
    let mut stream = socket.connect(addr.parse().unwrap()).await.unwrap();
    let request = format!("GET /v1/stream?all=true HTTP/1.1\r\nHost: {addr}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    stream
}

/// Number of workflows that change, and the size of their views. One change of all is 1.6 MB.
const WORKFLOWS: usize = 100;
const DOC_BYTES: usize = 16_000;
/// The system buffers a few megabytes of an unread connection.
const UNREAD_BYTES: usize = 12_000_000;

#[actix_web::test]
async fn unread_stream_gets_the_newest_states_only() {
    let server = Server::start(false).await;
    let engine = &server.engine;
    let names: Vec<String> = (0..WORKFLOWS).map(|n| format!("w{n}")).collect();
    for name in &names {
        let mut definition = workflow("", "").definition;
        definition.name.clone_from(name);
        definition.doc = "x".repeat(DOC_BYTES);
        let request = DeployWorkflow {
            code: Default::default(),
            tags: Default::default(),
            definition,
            bundle: None,
            note: String::new(),
        };
        engine.deploy(request, Default::default()).await.unwrap();
    }
    let mut unread = connect(&server).await;
    let received = Arc::new(AtomicUsize::new(0));
    let (mut read, count) = (connect(&server).await, Arc::clone(&received));
    let reader = actix_web::rt::spawn(async move {
        let mut buffer = vec![0; 1 << 20];
        while let Ok(bytes @ 1..) = read.read(&mut buffer).await {
            count.fetch_add(bytes, Ordering::Relaxed);
        }
    });
    let changed = async {
        while received.load(Ordering::Relaxed) < 2 * UNREAD_BYTES {
            join_all(names.iter().map(|name| engine.pause_workflow(name, "", ""))).await;
            join_all(names.iter().map(|name| engine.resume_workflow(name, ""))).await;
        }
    };
    timeout(DEADLINE, changed).await.unwrap();
    engine
        .pause_workflow("w7", "", "the last change")
        .await
        .unwrap();

    let mut text: Vec<u8> = Vec::new();
    let last = async {
        // If this took long, the system has closed the connection.
        while let Ok(bytes @ 1..) = unread.read_buf(&mut text).await {
            let new = &text[text.len().saturating_sub(bytes + 100)..];
            if String::from_utf8_lossy(new).contains("the last change") {
                break;
            }
        }
    };
    timeout(DEADLINE, last).await.unwrap();
    assert!(
        text.len() < UNREAD_BYTES,
        "{} bytes were queued",
        text.len()
    );
    reader.abort();
    server.stop().await;
}
