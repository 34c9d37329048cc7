//! Invalid requests to the master. It rejects them and continues to work.

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::{DEADLINE, Scheduler, http, master};

/// The paths that accept requests.
const PATHS: &[&str] = &[
    "/api/v1/scheduler",
    "/api/v1",
    "/minimesos/agent",
    "/minimesos/agent/call",
    "/teardown",
    "/nowhere",
];

/// Returns random values from a fixed seed.
fn drawn<S: Strategy>(strategy: &S, count: usize) -> Vec<S::Value> {
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[11; 32]);
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    (0..count)
        .map(|_| strategy.new_tree(&mut runner).unwrap().current())
        .collect()
}

async fn is_well(url: &str) {
    let answer = http().get(format!("{url}/health")).send().await.unwrap();
    assert_eq!(answer.status(), 200);
}

#[actix_rt::test]
async fn garbage_bodies_are_rejected() {
    let master = master().await;
    let http = http();
    let bytes = prop::collection::vec(any::<u8>(), 0..300);
    let json = "[\\[\\]{}\":,a-z0-9 ]{0,200}".prop_map(String::into_bytes);
    let bodies = drawn(&prop_oneof![bytes, json], 40);
    for path in PATHS {
        for body in &bodies {
            let request = http
                .post(format!("{}{path}", master.url()))
                .header("Content-Type", "application/json")
                .body(body.clone());
            let status = request.send().await.unwrap().status();
            assert!(status.is_client_error(), "{path}: {status} for {body:?}");
        }
    }
    is_well(&master.url()).await;
    master.stop().await;
}

#[actix_rt::test]
async fn invalid_http_closes_only_its_own_connection() {
    let master = master().await;
    let scheduler = Scheduler::subscribe_as(&master.url(), json!({})).await;
    let garbage = prop::collection::vec(any::<u8>(), 1..400);
    let head = Just(
        b"POST /api/v1/scheduler HTTP/1.1\r\nContent-Length: 18446744073709551615\r\n\r\n{"
            .to_vec(),
    );
    let chunk = Just(
        b"POST /api/v1 HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffffff\r\n"
            .to_vec(),
    );
    let endless = Just([b"GET /".to_vec(), vec![b'a'; 300_000]].concat());
    for bytes in drawn(
        &prop_oneof![6 => garbage, 1 => head, 1 => chunk, 1 => endless],
        60,
    ) {
        let mut socket = TcpStream::connect(master.addr).await.unwrap();
        // The master may have closed the connection already.
        let _ = socket.write_all(&bytes).await;
        let _ = socket.shutdown().await;
        let mut answer = Vec::new();
        let read = tokio::time::timeout(DEADLINE, socket.read_to_end(&mut answer)).await;
        assert!(read.is_ok(), "the connection hangs after {bytes:?}");
        let text = String::from_utf8_lossy(&answer);
        assert!(
            answer.is_empty() || text.starts_with("HTTP/1.1 4"),
            "{text:.200}"
        );
    }
    is_well(&master.url()).await;
    assert!(
        scheduler
            .events()
            .iter()
            .all(|event| event["type"] != "ERROR"),
        "the stream of the scheduler has ended"
    );
    master.stop().await;
}

#[actix_rt::test]
async fn too_large_bodies_are_rejected_early() {
    let master = master().await;
    let http = http();
    let body = vec![b' '; (32 << 20) + 1];
    let request = http
        .post(format!("{}/api/v1/scheduler", master.url()))
        .header("Content-Type", "application/json")
        .body(body);
    // The master can close the connection before it has received the whole body.
    if let Ok(answer) = request.send().await {
        assert_eq!(answer.status(), 413);
    }
    is_well(&master.url()).await;
    master.stop().await;
}
