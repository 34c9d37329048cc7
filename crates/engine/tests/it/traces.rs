//! Tests that runs are reported as traces.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meson_core::definition::Definition;
use meson_core::expression::Piece;
use meson_core::run::FailureClass;
use meson_engine::Traces;
use opentelemetry_proto::tonic::trace::v1::Span;
use tokio::sync::mpsc;

use crate::flows::{child, for_each, noop, sequence, task, workflow};
use crate::scripted::{Cluster, Fate};
use crate::world::{DEADLINE, World, until};

/// Opens a coordinator that puts spans into a queue of this size.
async fn open(dir: &Path, cluster: &Arc<Cluster>, size: usize) -> (World, mpsc::Receiver<Span>) {
    let (queue, spans) = mpsc::channel(size);
    let world = World::open_with(dir, cluster, 2, |options| {
        let cluster = "test".to_owned();
        options.traces = Some(Traces { cluster, queue });
    });
    (world.await, spans)
}

/// Reads this number of spans, by their ids.
async fn read(spans: &mut mpsc::Receiver<Span>, count: usize) -> BTreeMap<Vec<u8>, Span> {
    let mut found = BTreeMap::new();
    while found.len() < count {
        let next = tokio::time::timeout(DEADLINE, spans.recv()).await;
        let span = next.unwrap_or_else(|_| panic!("only {found:#?}")).unwrap();
        found.insert(span.span_id.clone(), span);
    }
    found
}

/// A run with a failed attempt, a loop and a child run: 15 spans.
fn pipeline() -> Definition {
    let inner = workflow("inner", noop("work"));
    let flow = sequence([
        task("train").into(),
        for_each(2, None, noop("check")),
        child("publish", inner).into(),
    ]);
    workflow("w", flow)
}

#[actix::test]
async fn next_leader_reports_spans_with_same_ids_and_content() {
    let dir = tempfile::tempdir().unwrap();
    let parents = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&parents);
    let cluster = Cluster::new(Duration::ZERO, move |task, payload| {
        let Piece::Text(parent) = &payload.spec.env["TRACEPARENT"].0[0] else {
            panic!("not a text")
        };
        seen.lock().unwrap().push(parent.clone());
        match task.attempt.0 {
            1 => Fate::Fail(FailureClass::Step),
            _ => Fate::Succeed(BTreeMap::new()),
        }
    });
    let (world, mut spans) = open(dir.path(), &cluster, 100).await;
    let run = world.submit("w-1", &pipeline()).await;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    let first = read(&mut spans, 15).await;
    world.close().await;

    let (world, mut spans) = open(dir.path(), &cluster, 100).await;
    assert_eq!(read(&mut spans, 15).await, first);
    world.close().await;

    let attempt = |name: &str| {
        let found = first.values().find(|span| span.name == name);
        let Span {
            trace_id, span_id, ..
        } = found.unwrap();
        format!("00-{}-{}-01", hex::encode(trace_id), hex::encode(span_id))
    };
    let parents = parents.lock().unwrap().clone();
    assert_eq!(parents.len(), 2);
    assert_eq!(parents[1], attempt("attempt 2"));
}

#[actix::test]
async fn full_queue_drops_spans_and_stops_no_run() {
    let dir = tempfile::tempdir().unwrap();
    let (world, mut spans) = open(dir.path(), &Cluster::willing(), 1).await;
    let flow = for_each(1_500, None, noop("check"));
    let run = world.submit_flow("w-1", flow).await;
    assert_eq!(world.ended(&run).await.state, "succeeded");
    // The run, and step and attempt of the first 1,000 iterations. One of them is in the queue.
    until("dropped spans", async || {
        world.engine.metrics().spans_dropped.get() == 2_000
    })
    .await;
    assert!(spans.try_recv().is_ok());
    world.close().await;
}
