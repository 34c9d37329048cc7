//! Changes of membership, and different protocol versions.

use std::time::Duration;

use bytes::Bytes;
use meson_transport::{CallError, Members, PeerId, Service, Urgency, Versions};

use crate::support::*;

#[tokio::test]
async fn connections_of_a_removed_member_are_closed() {
    let (_ca, one, two) = pair();
    let (mut sender, mut receiver) = open_stream(&two, 1, Urgency::Call, Service(9)).await;
    receiver.next().await.unwrap();
    ask(&one, 2, ECHO).await.unwrap();

    one.mesh.set_members(Members::new());
    let error = ask(&one, 2, ECHO).await.unwrap_err();
    assert!(matches!(error, CallError::UnknownPeer { .. }), "{error}");
    // The removed node gets the reason, and its streams end.
    assert!(receiver.next().await.is_err());
    assert!(
        sender
            .send(Urgency::Call, Bytes::from("more"))
            .await
            .is_err()
    );
    until("node 2 has the reason", || {
        last_error(&two).contains("member")
    })
    .await;
    until("node 1's connection to node 2 has ended", || {
        two.mesh.peers()[0].incoming == 0
    })
    .await;

    connect_all(&[&one, &two]);
    assert_eq!(ask(&two, 1, WHO).await.unwrap(), "2");
    assert_eq!(ask(&one, 2, WHO).await.unwrap(), "1");
}

#[tokio::test]
async fn a_member_with_a_new_address_is_reached_there() {
    let ca = TestCa::new("test");
    let (one, two) = (node(ca.identity(1)), node(ca.identity(2)));
    let silent = std::net::UdpSocket::bind(any_port()).unwrap();
    one.mesh
        .set_members(member(2, silent.local_addr().unwrap()));
    two.mesh.set_members(member(1, one.address()));
    one.mesh.set_members(member(2, two.address()));
    assert_eq!(ask(&one, 2, WHO).await.unwrap(), "1");
}

#[tokio::test]
async fn a_member_with_a_stale_name_is_reached_at_its_source() {
    let ca = TestCa::new("test");
    let (one, two) = (node(ca.identity(1)), node(ca.identity(2)));
    let silent = std::net::UdpSocket::bind(any_port()).unwrap();
    let stale = format!("localhost:{}", silent.local_addr().unwrap().port());
    one.mesh
        .set_members(Members::from([(PeerId::new(2), stale)]));
    two.mesh.set_members(member(1, one.address()));
    until("node 1 has connected", || {
        one.mesh.peers()[0].version.is_some()
    })
    .await;
    assert_eq!(ask(&one, 2, WHO).await.unwrap(), "1");
}

#[tokio::test]
async fn a_route_replaces_the_address_in_the_members_list() {
    let ca = TestCa::new("test");
    let two = node(ca.identity(2));
    let silent = std::net::UdpSocket::bind(any_port()).unwrap();
    let one = node_with(ca.identity(1), any_port(), |options| {
        options.members = member(2, silent.local_addr().unwrap());
        // Also tests that names are resolved.
        let route = format!("localhost:{}", two.address().port());
        options.routes = Members::from([(PeerId::new(2), route)]);
    });
    two.mesh.set_members(member(1, one.address()));
    assert_eq!(ask(&one, 2, WHO).await.unwrap(), "1");
}

#[tokio::test]
async fn nodes_use_the_newest_common_version() {
    let ca = TestCa::new("test");
    let supporting = |id, min, max| {
        node_with(ca.identity(id), any_port(), |options| {
            options.versions = Versions { min, max };
        })
    };
    let (one, two) = (supporting(1, 1, 2), supporting(2, 2, 3));
    connect_all(&[&one, &two]);
    for (node, other) in [(&one, 2), (&two, 1)] {
        ask(node, other, ECHO).await.unwrap();
        assert_eq!(node.mesh.peers()[0].version, Some(2));
    }
}

#[tokio::test]
async fn nodes_without_a_common_version_refuse_each_other() {
    let ca = TestCa::new("test");
    let old = node(ca.identity(1));
    let new = node_with(ca.identity(2), any_port(), |options| {
        options.versions = Versions { min: 2, max: 3 };
    });
    connect_all(&[&old, &new]);
    until("both have the reason", || {
        [&old, &new]
            .iter()
            .all(|node| last_error(node).contains("no protocol version in common"))
    })
    .await;
    assert!(
        last_error(&old).contains("supports 2 to 3"),
        "{}",
        last_error(&old)
    );
    until("the refusal is counted", || {
        old.mesh.counters().refused_connections > 0
    })
    .await;
    let deadline = Duration::from_millis(100);
    let error = failed_call(&old, 2, Urgency::Call, ECHO, deadline).await;
    assert!(matches!(error, CallError::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn a_shutdown_ends_all_tasks_and_informs_the_peers() {
    let (_ca, one, two) = pair();
    let (_sender, mut receiver) = open_stream(&one, 2, Urgency::Call, HANG).await;
    ask(&one, 2, ECHO).await.unwrap();
    // The handler of that stream never ends by itself, so it is dropped.
    two.mesh.shutdown().await;
    let error = receiver.next().await.unwrap_err();
    assert!(error.to_string().contains("shutting down"), "{error}");
    let error = ask(&two, 1, ECHO).await.unwrap_err();
    assert!(matches!(error, CallError::Unreachable { .. }), "{error}");
    assert!(two.mesh.peers().is_empty());
    assert_eq!(std::sync::Arc::strong_count(&two.handler), 2);
}
