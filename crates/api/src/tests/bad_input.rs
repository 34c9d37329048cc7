//! Invalid, huge and slow requests to each route: they get a clear error, and do not affect other requests.

use std::time::Duration;

use actix_web::http::Method;
use meson_engine::machine::digest_of;
use meson_protocol::api::ErrorBody;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::access::{example, workflow};
use super::server::{Server, secret};
use crate::access::{AUTHORITY_ROUTE, Permission, URLS_ROUTE, WORKER_ROUTE};
use crate::routes::table;

/// Long enough for a loaded machine; a passing test never waits for it.
const DEADLINE: Duration = Duration::from_secs(60);
const CLIENTS: usize = 1_000;

/// Opens a connection and sends the start of a request.
async fn begin(server: &Server, method: &Method, path: &str, more: &str) -> TcpStream {
    let addr = server.url.trim_start_matches("http://");
    let token = secret().token(&"w-1.a.1".parse().unwrap());
    let mut stream = TcpStream::connect(addr).await.unwrap();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: {addr}\r\nAuthorization: Bearer {token}\r\n\
         Content-Type: application/json\r\n{more}"
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    stream
}

/// Returns whether a response has arrived with its body. The server may keep the connection open to read the
/// rest of the request.
fn is_whole(text: &str) -> bool {
    let Some((head, body)) = text.split_once("\r\n\r\n") else {
        return false;
    };
    let length = |line: &str| line.strip_prefix("content-length: ")?.parse::<usize>().ok();
    let length = head.lines().find_map(length);
    length.is_some_and(|length| body.len() >= length)
}

/// Returns the status and the body of the response. The server may close the connection before it has read
/// the request.
async fn response(mut stream: TcpStream) -> (u16, String) {
    let mut bytes = Vec::new();
    let read = timeout(DEADLINE, async {
        while !is_whole(&String::from_utf8_lossy(&bytes)) {
            if !matches!(stream.read_buf(&mut bytes).await, Ok(1..)) {
                break;
            }
        }
    });
    read.await.unwrap();
    let text = String::from_utf8_lossy(&bytes);
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or_default();
    let status = head.split(' ').nth(1).unwrap_or_default();
    (status.parse().unwrap_or_default(), body.to_owned())
}

#[actix_web::test]
async fn invalid_and_huge_requests_get_clear_errors() {
    let server = Server::start(false).await;
    for endpoint in table() {
        let (method, path) = (&endpoint.method, &example(endpoint.path));
        let close = "Connection: close\r\n";
        // The attempt of the token is not active.
        let huge = if endpoint.permission == Permission::Task
            && !matches!(endpoint.path, AUTHORITY_ROUTE | URLS_ROUTE | WORKER_ROUTE)
        {
            403
        } else if endpoint.path.starts_with("/v1/files/") && method == "PUT" {
            // A file can have any size, but the query must state it.
            400
        } else {
            413
        };
        for (what, rest, expected) in [
            (
                "malformed",
                format!("{close}Content-Length: 3\r\n\r\n{{,}}"),
                None,
            ),
            (
                "huge",
                format!("{close}Content-Length: 99999999999\r\n\r\n{{"),
                Some(huge),
            ),
            (
                "no number",
                format!("{close}Content-Length: -1\r\n\r\n"),
                Some(400),
            ),
            ("no HTTP", "\0\x01\r\n\r\n".to_owned(), Some(400)),
        ] {
            let at = format!("{what} {method} {path}");
            let (status, body) = response(begin(&server, method, path, &rest).await).await;
            match expected {
                Some(expected) => assert_eq!(status, expected, "{at}: {body}"),
                None => assert!((200..500).contains(&status), "{at}: {status} {body}"),
            }
            if matches!(what, "malformed" | "huge") && status >= 400 {
                let error: ErrorBody = serde_json::from_str(&body).unwrap();
                assert!(!error.error.message.is_empty(), "{at}");
            }
        }
        // The client disconnects during its request.
        drop(begin(&server, method, path, "Content-Length: 100\r\n\r\n{").await);
    }
    assert!(server.engine.health().ready);
    server.stop().await;
}

#[actix_web::test]
async fn slow_clients_do_not_delay_other_requests() {
    raise_open_files();
    let server = Server::start(false).await;
    let table = table();
    let mut slow = Vec::new();
    for endpoint in table.iter().cycle().take(CLIENTS) {
        let path = example(endpoint.path);
        // Half of the clients stop within the headers, half within the body.
        let more = match slow.len() % 2 {
            0 => "Content-Le",
            _ => "Content-Length: 1000000\r\n\r\n{",
        };
        slow.push(begin(&server, &endpoint.method, &path, more).await);
    }
    let bundle = vec![7; crate::limits::MAX_BUNDLE_BYTES];
    let url = format!("{}/v1/bundles/{}", server.url, digest_of(&bundle));
    let stored = server
        .client
        .put(&url)
        .body(bundle)
        .timeout(DEADLINE)
        .send();
    assert_eq!(stored.await.unwrap().status(), 204);
    let read = server
        .client
        .get(&url)
        .timeout(DEADLINE)
        .send()
        .await
        .unwrap();
    assert_eq!(
        read.bytes().await.unwrap().len(),
        crate::limits::MAX_BUNDLE_BYTES
    );
    drop(slow);
    server.stop().await;
}

/// This process has both ends of all connections.
fn raise_open_files() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).unwrap();
}

#[actix_web::test]
async fn run_with_an_invalid_id_is_refused() {
    let server = Server::start(false).await;
    let url = format!("{}/v1/runs", server.url);
    for field in ["id", "from"] {
        for id in ["", "a.b", "a/b", "a\0", "ä", &"a".repeat(92)] {
            let mut body = serde_json::to_value(workflow("", "")).unwrap();
            body[field] = id.into();
            let response = server.client.post(&url).json(&body).send().await.unwrap();
            assert_eq!(response.status(), 400, "{field} = {id:?}");
        }
    }
    assert_eq!(server.status(&Method::GET, "/v1/runs", None).await, 200);
    server.stop().await;
}
