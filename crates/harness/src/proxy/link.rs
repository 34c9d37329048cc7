//! One link: a socket to which node `i` connects instead of node `j`, and the way back.

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use bytes::Bytes;
use rand::{SeedableRng, rngs::StdRng};
use tokio::{net::UdpSocket, task::JoinSet, time::Instant};

use super::{
    lane::{Lane, Rules},
    timer::Timer,
};

/// Largest datagram.
const PACKET_BYTES: usize = 65_536;

/// Largest number of client sockets. A node has one, and each restart may add another.
const MOST_CLIENTS: usize = 64;

/// As for the socket of a coordinator. The system may grant less.
const BUFFER_BYTES: usize = 4 << 20;

/// Opens a socket that holds a burst while this process is busy. With the default buffer, a link without a fault would lose packets.
pub(super) async fn open_socket(address: IpAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind((address, 0)).await?;
    socket2::SockRef::from(&socket).set_recv_buffer_size(BUFFER_BYTES)?;
    Ok(socket)
}

/// The parts of a link.
pub(crate) struct Link {
    /// Receives the packets of the connecting node.
    pub(crate) socket: UdpSocket,
    /// The address of the other node.
    pub(crate) to: SocketAddr,
    /// From the connecting node to the other.
    pub(crate) forth: Rules,
    /// The way back.
    pub(crate) back: Rules,
    /// Seed for the faults of packets.
    pub(crate) seed: u64,
}

impl Link {
    /// Forwards packets until it is dropped.
    pub(crate) async fn run(self) -> io::Result<()> {
        let front = Arc::new(self.socket);
        let mut lane = Lane::new(self.forth, StdRng::seed_from_u64(self.seed));
        let mut clients: HashMap<SocketAddr, Arc<UdpSocket>> = HashMap::new();
        // The way back has a task for each client. All of them end with this one.
        let mut returns = JoinSet::new();
        let mut timer = Timer::new()?;
        let mut buffer = vec![0; PACKET_BYTES];
        loop {
            let due = lane.next_due();
            tokio::select! {
                received = front.recv_from(&mut buffer) => {
                    // An ICMP error of an earlier packet: the other node is down, which is expected.
                    let Ok((length, client)) = received else { continue };
                    let upstream = match clients.get(&client) {
                        Some(upstream) => upstream.clone(),
                        None if clients.len() >= MOST_CLIENTS => continue,
                        None => {
                            let upstream = open_socket(front.local_addr()?.ip()).await?;
                            upstream.connect(self.to).await?;
                            let upstream = Arc::new(upstream);
                            clients.insert(client, upstream.clone());
                            let random = StdRng::seed_from_u64(
                                self.seed ^ (0xb4c4 + clients.len() as u64) << 40,
                            );
                            let back = Lane::new(self.back.clone(), random);
                            returns.spawn(give_back(upstream.clone(), front.clone(), client, back));
                            upstream
                        }
                    };
                    let packet = Bytes::copy_from_slice(buffer.get(..length).unwrap_or_default());
                    lane.offer(Instant::now(), upstream, packet);
                }
                waited = timer.wait_until(due) => waited?,
                Some(ended) = returns.join_next() => ended??,
            }
            while let Some((upstream, packet)) = lane.arrived(Instant::now()) {
                // A refused packet is a lost packet.
                let _ = upstream.send(&packet).await;
            }
        }
    }
}

async fn give_back(
    upstream: Arc<UdpSocket>,
    front: Arc<UdpSocket>,
    client: SocketAddr,
    mut lane: Lane<()>,
) -> io::Result<()> {
    let mut timer = Timer::new()?;
    let mut buffer = vec![0; PACKET_BYTES];
    loop {
        let due = lane.next_due();
        tokio::select! {
            received = upstream.recv(&mut buffer) => {
                let Ok(length) = received else { continue };
                let packet = Bytes::copy_from_slice(buffer.get(..length).unwrap_or_default());
                lane.offer(Instant::now(), (), packet);
            }
            waited = timer.wait_until(due) => waited?,
        }
        while let Some(((), packet)) = lane.arrived(Instant::now()) {
            let _ = front.send_to(&packet, client).await;
        }
    }
}
