//! The network with real sockets.

use std::net::Ipv4Addr;

use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout};

use super::*;

/// Two nodes that connect to each other.
struct Two {
    network: Network,
    one: UdpSocket,
    two: UdpSocket,
}

const SOON: Duration = Duration::from_secs(300);
/// Much longer than a packet needs on loopback.
const NEVER: Duration = Duration::from_millis(150);

impl Two {
    async fn open() -> Self {
        let one = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let two = link::open_socket(Ipv4Addr::LOCALHOST.into()).await.unwrap();
        let nodes = [
            (1, one.local_addr().unwrap()),
            (2, two.local_addr().unwrap()),
        ];
        let network = Network::open(Ipv4Addr::LOCALHOST, &nodes.into(), 3)
            .await
            .unwrap();
        Self { network, one, two }
    }

    /// Sends a packet from node 1 on its own connection.
    async fn ask(&self, text: &[u8]) {
        let route = self.network.route(1, 2).unwrap();
        self.one.send_to(text, route).await.unwrap();
    }
}

async fn hear(socket: &UdpSocket) -> (Vec<u8>, SocketAddr) {
    let mut buffer = [0; 100];
    let (length, from) = timeout(SOON, socket.recv_from(&mut buffer))
        .await
        .expect("a packet arrives")
        .unwrap();
    (buffer[..length].to_vec(), from)
}

async fn silent(socket: &UdpSocket) -> bool {
    let mut buffer = [0; 100];
    timeout(NEVER, socket.recv_from(&mut buffer)).await.is_err()
}

#[tokio::test]
async fn packets_pass_in_both_directions() {
    let two = Two::open().await;
    two.ask(b"ping").await;
    let (text, from) = hear(&two.two).await;
    assert_eq!(text, b"ping");
    two.two.send_to(b"pong", from).await.unwrap();
    let (text, from) = hear(&two.one).await;
    assert_eq!(text, b"pong");
    assert_eq!(
        Some(from),
        two.network.route(1, 2),
        "it has the address of node 2"
    );
}

#[tokio::test]
async fn burst_is_not_lost_while_the_proxy_is_busy() {
    // More than the default buffer holds, and less than the default of `net.core.rmem_max` allows.
    const PACKETS: u8 = 150;
    let two = Two::open().await;
    let blocking = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    blocking.connect(two.network.route(1, 2).unwrap()).unwrap();
    for number in 0..PACKETS {
        blocking.send(&[number; 1_200]).unwrap();
    }
    for number in 0..PACKETS {
        assert_eq!(hear(&two.two).await.0[0], number);
    }
}

#[tokio::test]
async fn one_way_cut_stops_one_direction_on_both_links() {
    let two = Two::open().await;
    two.ask(b"ping").await;
    let (_, opened_by_one) = hear(&two.two).await;
    let route = two.network.route(2, 1).unwrap();
    two.two.send_to(b"hello", route).await.unwrap();
    let (_, opened_by_two) = hear(&two.one).await;

    two.network.cut(2, 1);
    two.two.send_to(b"an answer", opened_by_one).await.unwrap();
    two.two.send_to(b"a question", route).await.unwrap();
    assert!(silent(&two.one).await, "nothing of node 2 reaches node 1");
    two.ask(b"are you there?").await;
    assert_eq!(hear(&two.two).await.0, b"are you there?");
    two.one
        .send_to(b"hello yourself", opened_by_two)
        .await
        .unwrap();
    assert_eq!(hear(&two.two).await.0, b"hello yourself");

    two.network.heal();
    two.two.send_to(b"yes", opened_by_one).await.unwrap();
    assert_eq!(hear(&two.one).await.0, b"yes");
}

#[tokio::test]
async fn isolated_node_is_reachable_after_heal() {
    let two = Two::open().await;
    two.network.isolate(2);
    assert_eq!(two.network.cuts(), [(1, 2), (2, 1)].into());
    two.ask(b"lost").await;
    assert!(silent(&two.two).await);
    two.network.heal();
    assert!(two.network.cuts().is_empty());
    two.ask(b"found").await;
    assert_eq!(hear(&two.two).await.0, b"found");
}

#[tokio::test]
async fn distance_delays_packets_and_survives_heal() {
    let two = Two::open().await;
    two.network.distance(1, 2, Shape::slow(60, 0));
    two.network.isolate(1);
    two.network.heal();
    let before = Instant::now();
    two.ask(b"far").await;
    hear(&two.two).await;
    assert!(before.elapsed() >= Duration::from_millis(60));
}

#[tokio::test]
async fn duplicated_packet_arrives_twice() {
    let two = Two::open().await;
    two.network.shape_all(Shape {
        duplicate: 1.0,
        ..Shape::default()
    });
    two.ask(b"twice").await;
    assert_eq!(hear(&two.two).await.0, b"twice");
    assert_eq!(hear(&two.two).await.0, b"twice");
}

#[tokio::test]
async fn flapping_node_is_reachable_at_times() {
    let two = Two::open().await;
    let often = Duration::from_millis(20);
    two.network.flap(2, often, often);
    let deadline = Instant::now() + SOON;
    let (mut seen_cut, mut seen_whole) = (false, false);
    while !(seen_cut && seen_whole) {
        assert!(Instant::now() < deadline, "the state never changes");
        let cut = !two.network.cuts().is_empty();
        seen_cut |= cut;
        seen_whole |= seen_cut && !cut;
        sleep(Duration::from_millis(1)).await;
    }
    two.network.heal();
    assert!(two.network.cuts().is_empty());
}

#[tokio::test]
async fn split_groups_reach_only_their_own_members() {
    let mut sockets = BTreeMap::new();
    for node in 1..=5 {
        sockets.insert(
            node,
            UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap(),
        );
    }
    let addresses = sockets
        .iter()
        .map(|(node, socket)| (*node, socket.local_addr().unwrap()))
        .collect();
    let network = Network::open(Ipv4Addr::LOCALHOST, &addresses, 1)
        .await
        .unwrap();
    network.split(&[&[1, 2]]);
    let cuts = network.cuts();
    assert!(!cuts.contains(&(1, 2)) && !cuts.contains(&(3, 5)));
    assert!(cuts.contains(&(1, 3)) && cuts.contains(&(5, 2)));
    assert_eq!(cuts.len(), 12);
}
