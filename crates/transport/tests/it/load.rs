//! Many and large messages at the same time.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use meson_transport::{CallError, PeerId, Urgency};
use tokio::task::JoinSet;

use crate::support::*;

const TWO: PeerId = PeerId::new(2);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_transfer_does_not_delay_votes() {
    const FRAMES: usize = 64;
    let (_ca, one, two) = pair();
    let vote = async || {
        let body = Bytes::from_static(b"vote");
        let answer = one.mesh.call(TWO, Urgency::Vote, ECHO, body, LONG).await;
        assert_eq!(answer.unwrap(), "vote");
    };
    // The handler does not read yet, so the transfer has begun and is blocked.
    let (mut sender, mut receiver) = open_stream(&one, 2, Urgency::Bulk, HANG).await;
    let transfer = tokio::spawn(async move {
        let frame = Bytes::from(vec![9; 1 << 20]);
        for _ in 0..FRAMES {
            sender.send(Urgency::Bulk, frame.clone()).await.unwrap();
        }
        sender.finish();
    });
    for _ in 0..100 {
        vote().await;
    }
    assert!(!transfer.is_finished());

    two.handler.read_on.notify_one();
    assert_eq!(receiver.next().await.unwrap().unwrap(), "begin");
    let mut received = 0;
    while let Some(answer) = receiver.next().await.unwrap() {
        assert_eq!(answer, (1 << 20).to_string());
        received += 1;
        vote().await;
    }
    assert_eq!(received, FRAMES);
    transfer.await.unwrap();
    assert!(one.mesh.peers()[0].bulk);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_beyond_the_stream_limit_wait() {
    let ca = TestCa::new("test");
    let two = node_with(ca.identity(2), any_port(), |options| {
        options.limits.streams = 4;
    });
    let one = node(ca.identity(1));
    connect_all(&[&one, &two]);
    let calls = (0..200).map(|_| ask(&one, 2, ECHO));
    for answer in join_all(calls).await {
        assert_eq!(answer.unwrap(), "hello");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_without_a_free_stream_fails_unsent() {
    let ca = TestCa::new("test");
    let two = node_with(ca.identity(2), any_port(), |options| {
        options.limits.streams = 4;
    });
    let one = node(ca.identity(1));
    connect_all(&[&one, &two]);
    ask(&one, 2, ECHO).await.unwrap();
    let mut hanging = JoinSet::new();
    // The limit, and the stream of the handshake.
    for _ in 0..5 {
        let mesh = one.mesh.clone();
        hanging.spawn(async move {
            mesh.call(TWO, Urgency::Call, HANG, Bytes::new(), LONG)
                .await
        });
    }
    let deadline = Duration::from_millis(100);
    let error = loop {
        let call = one
            .mesh
            .call(TWO, Urgency::Call, HANG, Bytes::new(), deadline);
        match call.await.unwrap_err() {
            // This call got a stream before the others.
            CallError::Timeout { .. } => {}
            other => break other,
        }
    };
    let expected = CallError::Unreachable {
        peer: TWO,
        reason: "all its streams were in use for 100ms".to_owned(),
    };
    assert_eq!(error, expected);
    hanging.shutdown().await;
    assert_eq!(ask(&one, 2, ECHO).await.unwrap(), "hello");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unread_stream_blocks_only_its_own_sender() {
    let (_ca, one, two) = pair();
    let (mut sender, mut receiver) = open_stream(&one, 2, Urgency::Append, HANG).await;
    let frame = Bytes::from(vec![1; 1 << 20]);
    // Sends until the window is full. Dropping a `send` loses nothing.
    let mut sent = 0;
    while tokio::time::timeout(
        Duration::from_millis(300),
        sender.send(Urgency::Append, frame.clone()),
    )
    .await
    .is_ok()
    {
        sent += 1;
        assert!(sent < 64, "the window does not limit the sender");
    }
    assert_eq!(ask(&one, 2, ECHO).await.unwrap(), "hello");
    two.handler.read_on.notify_one();
    sender.send(Urgency::Append, frame.clone()).await.unwrap();
    sender.finish();
    assert_eq!(receiver.next().await.unwrap().unwrap(), "begin");
    let mut received = 0;
    while receiver.next().await.unwrap().is_some() {
        received += 1;
    }
    // Those that were sent, the one with the dropped `send`, and the last one.
    assert_eq!(received, sent + 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bodies_beyond_the_memory_limit_wait() {
    const BYTES: usize = 1 << 20;
    let ca = TestCa::new("test");
    let two = node_with(ca.identity(2), any_port(), |options| {
        options.limits.call_bytes = BYTES;
        options.limits.calls_in_flight_bytes = BYTES;
    });
    let one = node(ca.identity(1));
    connect_all(&[&one, &two]);
    let body = Bytes::from(vec![5; BYTES]);
    let calls = (0..16).map(|_| one.mesh.call(TWO, Urgency::Call, ECHO, body.clone(), LONG));
    for answer in join_all(calls).await {
        assert_eq!(answer.unwrap(), body);
    }
}
