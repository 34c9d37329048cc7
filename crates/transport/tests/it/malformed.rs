//! Malformed data from members and other clients. It must not affect other nodes.

use std::sync::Arc;
use std::time::Duration;

use meson_transport::{Identity, PeerId};
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{Connection, ConnectionError, Endpoint, ReadError, RecvStream, SendStream};
use rustls::time_provider::TimeProvider;
use serde::Serialize;

use crate::support::*;

/// A client with a member's certificate that does not follow the protocol.
struct BadPeer {
    connection: Connection,
    // Must live as long as its connection.
    _endpoint: Endpoint,
}

#[derive(Serialize)]
struct Hello {
    versions: Range,
    cluster: &'static str,
    node: u64,
    incarnation: u64,
    lane: &'static str,
}

#[derive(Serialize)]
struct Range {
    min: u16,
    max: u16,
}

#[derive(Serialize)]
struct Head {
    kind: u8,
    service: u8,
    urgency: u8,
    time_left_us: u64,
}

fn frame(content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).unwrap().to_be_bytes();
    [&length[..], content].concat()
}

fn head(kind: u8) -> Vec<u8> {
    frame(
        &rmp_serde::to_vec_named(&Head {
            kind,
            service: ECHO.0,
            urgency: 3,
            time_left_us: 10_000_000,
        })
        .unwrap(),
    )
}

impl BadPeer {
    /// Connects, and sends nothing.
    async fn connect(identity: &Identity, to: &Node) -> Self {
        let provider = meson_certs::crypto();
        let clock: Arc<dyn TimeProvider> = WallClock::showing(Duration::ZERO);
        let mut tls = rustls::ClientConfig::builder_with_details(provider, clock)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_root_certificates(identity.roots().clone())
            .with_client_auth_cert(identity.chain().to_vec(), identity.key().clone_key())
            .unwrap();
        tls.alpn_protocols = vec![b"meson/1".to_vec()];
        let config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).unwrap()));
        let endpoint = Endpoint::client(any_port()).unwrap();
        let name = format!("node-{}.test.meson", to.mesh.id());
        let connection = endpoint
            .connect_with(config, to.address(), &name)
            .unwrap()
            .await
            .unwrap();
        Self {
            connection,
            _endpoint: endpoint,
        }
    }

    /// Connects, and performs a correct handshake.
    async fn after_handshake(identity: &Identity, to: &Node) -> Self {
        let bad_peer = Self::connect(identity, to).await;
        let hello = Hello {
            versions: Range { min: 1, max: 1 },
            cluster: "test",
            node: identity.id().get(),
            incarnation: 1 << 63,
            lane: "Main",
        };
        let (mut send, mut receive) = bad_peer.connection.open_bi().await.unwrap();
        let hello = rmp_serde::to_vec_named(&hello).unwrap();
        send.write_all(&frame(&hello)).await.unwrap();
        send.finish().unwrap();
        assert!(!receive.read_to_end(4096).await.unwrap().is_empty());
        bad_peer
    }

    async fn send(&self, bytes: &[u8]) -> (SendStream, RecvStream) {
        let (mut send, receive) = self.connection.open_bi().await.unwrap();
        // If the stream is reset meanwhile, reading it returns the error.
        let _ = send.write_all(bytes).await;
        (send, receive)
    }

    /// Checks that calls on this connection are still answered.
    async fn is_still_served(&self) {
        let bytes = [head(0), frame(b"a correct call")].concat();
        let (mut send, mut receive) = self.send(&bytes).await;
        send.finish().unwrap();
        let answer = receive.read_to_end(4096).await.unwrap();
        assert_eq!(answer, frame(b"\0a correct call"));
    }
}

/// Checks that a stream is reset, after any amount of data.
async fn is_reset(mut receive: RecvStream) {
    let error = loop {
        let reading = tokio::time::timeout(LONG, receive.read_chunk(4096, true));
        match reading.await.unwrap() {
            Ok(Some(_)) => {}
            Ok(None) => panic!("the stream ended normally"),
            Err(error) => break error,
        }
    };
    assert!(matches!(error, ReadError::Reset(_)), "{error}");
}

/// Starts two nodes, and returns the identity of a third member for a [`BadPeer`].
fn with_bad_member() -> (Node, Node, Identity) {
    let ca = TestCa::new("test");
    let (one, two) = (node(ca.identity(1)), node(ca.identity(2)));
    connect_all(&[&one, &two]);
    let identity = ca.identity(3);
    let mut members = member(2, two.address());
    // An unused port, because the test client does not listen.
    members.extend(member(3, ([127, 0, 0, 1], 9).into()));
    one.mesh.set_members(members);
    (one, two, identity)
}

#[tokio::test]
async fn malformed_data_resets_only_its_stream() {
    let (one, two, identity) = with_bad_member();
    let bad_peer = BadPeer::after_handshake(&identity, &one).await;
    bad_peer.is_still_served().await;
    let too_long = (8_u32 << 20) + 1;
    let cases = [
        ("an invalid head", frame(b"\xc1\xc1\xc1\xc1")),
        ("a head of four gigabytes", u32::MAX.to_be_bytes().to_vec()),
        ("an unknown kind", head(77)),
        (
            "a body over the limit",
            [head(0), too_long.to_be_bytes().to_vec()].concat(),
        ),
        (
            "a frame over the limit",
            [head(1), frame(b"opening"), u32::MAX.to_be_bytes().to_vec()].concat(),
        ),
    ];
    for (case, bytes) in cases {
        let before = one.mesh.counters().bad_streams;
        let (_send, receive) = bad_peer.send(&bytes).await;
        is_reset(receive).await;
        assert_eq!(one.mesh.counters().bad_streams, before + 1, "{case}");
        bad_peer.is_still_served().await;
        assert_eq!(ask(&two, 1, WHO).await.unwrap(), "2");
    }
    assert_eq!(bad_peer.connection.close_reason(), None);
}

#[tokio::test]
async fn an_incomplete_frame_is_not_handled() {
    let (one, _two, identity) = with_bad_member();
    let bad_peer = BadPeer::after_handshake(&identity, &one).await;
    let body = frame(b"half of this is missing");
    for bytes in [
        head(0)[..7].to_vec(),
        head(0),
        [head(0), body[..9].to_vec()].concat(),
    ] {
        let (mut send, receive) = bad_peer.send(&bytes).await;
        send.finish().unwrap();
        is_reset(receive).await;
    }
    bad_peer.is_still_served().await;
}

#[tokio::test]
async fn a_malformed_handshake_closes_the_connection() {
    let (one, two, identity) = with_bad_member();
    let wrong = Hello {
        versions: Range { min: 1, max: 1 },
        cluster: "test",
        node: 2,
        incarnation: 1,
        lane: "Main",
    };
    let cases = [
        ("cannot read the handshake", frame(b"\xc1\xc1")),
        ("received the length", u32::MAX.to_be_bytes().to_vec()),
        // The number of another node than in the certificate.
        (
            "is configured as node 2",
            frame(&rmp_serde::to_vec_named(&wrong).unwrap()),
        ),
    ];
    for (expected, bytes) in cases {
        let before = one.mesh.counters().refused_connections;
        let bad_peer = BadPeer::connect(&identity, &one).await;
        let _halves = bad_peer.send(&bytes).await;
        let ConnectionError::ApplicationClosed(closed) = bad_peer.connection.closed().await else {
            panic!("a reason was expected");
        };
        let reason = String::from_utf8_lossy(&closed.reason);
        assert!(reason.contains(expected), "{reason}");
        until("it is counted", || {
            one.mesh.counters().refused_connections == before + 1
        })
        .await;
    }
    assert_eq!(ask(&two, 1, WHO).await.unwrap(), "2");
}

#[tokio::test]
async fn a_client_without_a_handshake_gets_one_stream() {
    let ca = TestCa::new("test");
    let one = node_with(ca.identity(1), any_port(), |options| {
        options.timing.connect = Duration::from_secs(2);
        options.members = member(3, ([127, 0, 0, 1], 9).into());
    });
    let bad_peer = BadPeer::connect(&ca.identity(3), &one).await;
    let (_send, _receive) = bad_peer.connection.open_bi().await.unwrap();
    // The second stream is not granted before the connection is closed.
    let second = tokio::time::timeout(LONG, bad_peer.connection.open_bi()).await;
    assert!(second.unwrap().is_err());
    assert_eq!(one.mesh.peers()[0].incoming, 0);
}

#[tokio::test]
async fn datagrams_of_other_protocols_are_ignored() {
    let (_ca, one, two) = pair();
    ask(&one, 2, ECHO).await.unwrap();
    let other = std::net::UdpSocket::bind(any_port()).unwrap();
    let mut noise: u64 = 0x9e37_79b9_7f4a_7c15;
    for length in (0..1500).step_by(7) {
        let datagram: Vec<u8> = (0..length)
            .map(|_| {
                noise = noise
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1);
                (noise >> 56) as u8
            })
            .collect();
        for node in [&one, &two] {
            // A full send buffer does not matter here.
            let _ = other.send_to(&datagram, node.address());
        }
        if length % 70 == 0 {
            assert_eq!(ask(&one, 2, ECHO).await.unwrap(), "hello");
        }
    }
    for node in [&one, &two] {
        assert!(node.mesh.peers()[0].connected_for.is_some());
    }
}

#[tokio::test]
async fn too_many_connections_of_a_member_close_the_oldest() {
    let (one, two, identity) = with_bad_member();
    let mut bad_peers = Vec::new();
    for _ in 0..20 {
        bad_peers.push(BadPeer::after_handshake(&identity, &one).await);
    }
    let error = bad_peers[0].connection.closed().await;
    assert!(
        error.to_string().contains("too many connections"),
        "{error}"
    );
    bad_peers[19].is_still_served().await;
    let incoming = one
        .mesh
        .peers()
        .into_iter()
        .find(|peer| peer.id == PeerId::new(3))
        .unwrap()
        .incoming;
    assert!(incoming <= 16, "{incoming}");
    assert_eq!(ask(&two, 1, WHO).await.unwrap(), "2");
}
