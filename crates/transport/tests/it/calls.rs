//! Calls and streams between two healthy nodes.

use std::time::Duration;

use bytes::Bytes;
use meson_transport::{CallError, PeerId, Service, Urgency};

use crate::support::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_is_answered_and_carries_the_callers_number() {
    let (_ca, one, two) = pair();
    assert_eq!(ask(&one, 2, ECHO).await.unwrap(), "hello");
    assert_eq!(ask(&one, 2, WHO).await.unwrap(), "1");
    assert_eq!(ask(&two, 1, WHO).await.unwrap(), "2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_body_over_the_limit_is_not_sent() {
    let (_ca, one, _two) = pair();
    let most = 8 << 20;
    let call = async |bytes| {
        let body = Bytes::from(vec![7; bytes]);
        one.mesh
            .call(PeerId::new(2), Urgency::Call, ECHO, body, LONG)
            .await
    };
    assert_eq!(call(most).await.unwrap().len(), most);
    assert_eq!(call(0).await.unwrap().len(), 0);
    let error = call(most + 1).await.unwrap_err();
    assert!(matches!(error, CallError::TooLarge { .. }), "{error}");
}

#[tokio::test]
async fn a_refusal_contains_its_reason() {
    let (_ca, one, _two) = pair();
    let error = ask(&one, 2, REFUSE).await.unwrap_err();
    let expected = CallError::Refused {
        peer: PeerId::new(2),
        reason: "not today".to_owned(),
    };
    assert_eq!(error, expected);
}

#[tokio::test]
async fn a_panic_in_a_handler_interrupts_only_its_call() {
    let (_ca, one, _two) = pair();
    let error = ask(&one, 2, PANIC).await.unwrap_err();
    assert!(matches!(error, CallError::Interrupted { .. }), "{error}");
    assert_eq!(ask(&one, 2, ECHO).await.unwrap(), "hello");
}

#[tokio::test]
async fn a_call_to_an_unknown_peer_fails_at_once() {
    let (_ca, one, _two) = pair();
    for unknown in [1, 3] {
        let error = ask(&one, unknown, ECHO).await.unwrap_err();
        assert!(matches!(error, CallError::UnknownPeer { .. }), "{error}");
    }
}

#[tokio::test]
async fn a_call_ends_on_both_sides_at_its_deadline() {
    let (_ca, one, two) = pair();
    ask(&one, 2, ECHO).await.unwrap();
    let deadline = Duration::from_millis(100);
    let error = failed_call(&one, 2, Urgency::Call, HANG, deadline).await;
    assert!(matches!(error, CallError::Timeout { .. }), "{error}");
    two.handler.dropped.notified().await;
}

#[tokio::test]
async fn dropping_a_call_stops_its_handler() {
    let (_ca, one, two) = pair();
    let call = hanging_call(&one, 2);
    two.handler.began.notified().await;
    call.abort();
    two.handler.dropped.notified().await;
    assert_eq!(ask(&one, 2, ECHO).await.unwrap(), "hello");
}

#[tokio::test]
async fn a_call_without_a_connection_fails_as_unreachable() {
    let ca = TestCa::new("test");
    let one = node(ca.identity(1));
    // A socket that never answers.
    let silent = std::net::UdpSocket::bind(any_port()).unwrap();
    one.mesh
        .set_members(member(2, silent.local_addr().unwrap()));
    let deadline = Duration::from_millis(100);
    let error = failed_call(&one, 2, Urgency::Vote, ECHO, deadline).await;
    assert!(matches!(error, CallError::Unreachable { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_frames_arrive_in_order() {
    let (_ca, one, _two) = pair();
    let (mut sender, mut receiver) = open_stream(&one, 2, Urgency::Append, Service(9)).await;
    assert_eq!(receiver.next().await.unwrap().unwrap(), "begin");
    let sending = tokio::spawn(async move {
        for number in 0..10_000_u32 {
            let frame = Bytes::copy_from_slice(&number.to_be_bytes());
            sender.send(Urgency::Append, frame).await.unwrap();
        }
        sender.finish();
    });
    for number in 0..10_000_u32 {
        let frame = receiver.next().await.unwrap().unwrap();
        assert_eq!(frame[..], number.to_be_bytes());
    }
    assert_eq!(receiver.next().await.unwrap(), None);
    sending.await.unwrap();
}

#[tokio::test]
async fn a_dropped_sender_interrupts_the_stream() {
    let (_ca, one, _two) = pair();
    let (sender, mut receiver) = open_stream(&one, 2, Urgency::Call, ECHO).await;
    assert_eq!(receiver.next().await.unwrap().unwrap(), "begin");
    drop(sender);
    let error = receiver.next().await.unwrap_err();
    assert!(matches!(error, CallError::Interrupted { .. }), "{error}");
    assert_eq!(receiver.next().await.unwrap_err(), error);
}

#[tokio::test]
async fn peer_status_contains_round_trip_time_and_bytes() {
    let (_ca, one, two) = pair();
    ask(&one, 2, ECHO).await.unwrap();
    ask(&two, 1, ECHO).await.unwrap();
    let [status] = &one.mesh.peers()[..] else {
        panic!("one peer was expected");
    };
    assert_eq!(status.id, PeerId::new(2));
    assert_eq!(status.address, two.address().to_string());
    assert_eq!(status.version, Some(1));
    assert!(status.connected_for.is_some());
    assert!(status.rtt.is_some());
    assert!(status.sent_bytes > 1000 && status.received_bytes > 1000);
    assert!(status.incoming >= 1);
}
