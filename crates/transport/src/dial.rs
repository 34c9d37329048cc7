//! Opens the connections to one peer, and opens them again when they are lost.

use std::net::SocketAddr;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use meson_backoff::Backoff;
use meson_certs::{PeerId, dns_name};
use quinn::ConnectionError;
use rand::RngExt;
use tokio::time::{Instant, sleep, timeout};

use crate::peer::{OpenConnection, Peer, PeerConnection};
use crate::shared::{Shared, State};
use crate::tls;
use crate::wire::{self, ConnectionKind, close};

/// How many attempts may run at the same time; see [`connect_once`].
const MAX_ATTEMPTS: usize = 2;
/// The time before a further address of a peer is tried; see [`attempt`].
const HEAD_START: Duration = Duration::from_millis(500);
const NO_ANSWER: &str = "no answer within";

/// Starts to connect to a node, or changes its address.
pub(crate) fn add_peer(shared: &Arc<Shared>, state: &mut State, id: PeerId, address: String) {
    if id == shared.node.id || shared.stop.is_cancelled() {
        return;
    }
    if let Some(peer) = state.peers.get(&id) {
        return peer.set_address(&address);
    }
    let peer = Arc::new(Peer::new(id, address, shared.stop.child_token()));
    state.peers.insert(id, peer.clone());
    for kind in [ConnectionKind::Main, ConnectionKind::Bulk] {
        let seed = state.random.random();
        shared.spawn_lasting(keep_connected(shared.clone(), peer.clone(), kind, seed));
    }
}

/// Keeps one connection to a peer open until the peer is removed. The bulk connection is opened
/// when it is first needed.
async fn keep_connected(shared: Arc<Shared>, peer: Arc<Peer>, kind: ConnectionKind, seed: u64) {
    let slot = peer.connection(kind);
    let removed = peer.removed.clone();
    let keep = async {
        let mut backoff =
            Backoff::with_jitter(shared.timing.backoff_min, shared.timing.backoff_max, seed);
        loop {
            if kind == ConnectionKind::Bulk {
                slot.needed.notified().await;
            }
            let open = connect(&shared, &peer, slot, &mut backoff).await;
            let connection = open.connection.clone();
            let since = open.since;
            slot.current.send_replace(Some(open));
            let end = connection.closed().await;
            slot.current.send_replace(None);
            peer.add_traffic(&connection);
            let reason = wire::explain(&end);
            peer.set_last_error(&reason);
            if end == ConnectionError::LocallyClosed {
                // This node closed it because the peer restarted or has a new address. A new
                // attempt is likely to succeed.
                backoff.reset();
                tracing::info!(peer = %peer.id, ?kind, "connecting again");
                continue;
            }
            tracing::warn!(peer = %peer.id, ?kind, reason, "lost the connection");
            if since.elapsed() >= shared.timing.backoff_max {
                backoff.reset();
            } else {
                wait_before_retry(slot, &mut backoff).await;
            }
        }
    };
    tokio::select! {
        () = removed.cancelled() => {}
        () = keep => {}
    }
    if let Some(open) = slot.current.send_replace(None) {
        open.connection
            .close(close::SHUTDOWN, b"the peer no longer needs this connection");
        peer.add_traffic(&open.connection);
    }
}

async fn connect(
    shared: &Shared,
    peer: &Peer,
    slot: &PeerConnection,
    backoff: &mut Backoff,
) -> OpenConnection {
    loop {
        let reason = match connect_once(shared, peer, slot, backoff).await {
            Ok(open) => {
                tracing::info!(
                    peer = %peer.id, kind = ?slot.kind, version = open.version,
                    address = %open.connection.remote_address(), "connected"
                );
                return open;
            }
            Err(reason) => reason,
        };
        if peer.set_last_error(&reason) && slot.kind == ConnectionKind::Main {
            tracing::warn!(peer = %peer.id, reason, "cannot connect; trying again");
        } else {
            tracing::debug!(peer = %peer.id, kind = ?slot.kind, reason, "cannot connect");
        }
        wait_before_retry(slot, backoff).await;
    }
}

/// Makes one attempt, and starts a second one if the peer connects to this node meanwhile.
///
/// The packets of the first attempt may have been sent before the peer was listening, and would be
/// repeated late. The first attempt still continues, because on a slow network it may be the faster
/// one.
async fn connect_once(
    shared: &Shared,
    peer: &Peer,
    slot: &PeerConnection,
    backoff: &mut Backoff,
) -> Result<OpenConnection, String> {
    let mut attempts = FuturesUnordered::new();
    attempts.push(attempt(shared, peer, slot.kind));
    loop {
        tokio::select! {
            Some(result) = attempts.next() => match result {
                Ok(open) => return Ok(open),
                Err(reason) if attempts.is_empty() => return Err(reason),
                Err(_) => {}
            },
            () = slot.retry_now.notified(), if attempts.len() < MAX_ATTEMPTS => {
                backoff.reset();
                attempts.push(attempt(shared, peer, slot.kind));
            }
        }
    }
}

/// Dials a peer. If it does not answer, also dials its alternative address. If its address is a name, also dials the address from
/// which it has connected.
///
/// A replaced Pod has a new address, but DNS returns the old one until its cache expires.
async fn attempt(
    shared: &Shared,
    peer: &Peer,
    kind: ConnectionKind,
) -> Result<OpenConnection, String> {
    let (host, is_routed) = (
        shared.address_of(peer),
        shared.routes.contains_key(&peer.id),
    );
    let inbound = shared.state().incoming(peer.id).pop();
    let source = inbound.map(|it| it.remote_address());
    let source = source.map(|it| SocketAddr::new(it.ip().to_canonical(), it.port()).to_string());
    let has_name = host.parse::<SocketAddr>().is_err();
    let others = [
        shared.alternatives.get(&peer.id),
        source.as_ref().filter(|_| has_name),
    ];
    let others = others.into_iter().flatten();
    let others = others.filter(|it| !is_routed && **it != host);
    let mut dials = FuturesUnordered::new();
    for (turn, address) in (0..).zip(std::iter::once(&host).chain(others)) {
        dials.push(async move {
            if turn > 0 {
                sleep(turn * HEAD_START).await;
            }
            (turn, dial(shared, peer, kind, address).await)
        });
    }
    let mut reason = String::new();
    while let Some((turn, dialed)) = dials.next().await {
        match dialed {
            Ok(open) => return Ok(open),
            Err(error) if turn == 0 => reason = error,
            Err(_) => {}
        }
    }
    match source
        .as_ref()
        .filter(|_| reason.contains(NO_ANSWER) && !is_routed)
    {
        Some(source) => Err(format!(
            "{reason}, although it has connected from {source}; open its UDP port, or correct its address"
        )),
        None => Err(reason),
    }
}

async fn dial(
    shared: &Shared,
    peer: &Peer,
    kind: ConnectionKind,
    host: &str,
) -> Result<OpenConnection, String> {
    let connecting = async {
        let address = resolve(host, shared.listen_address).await?;
        let mut config = shared
            .client
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        if kind == ConnectionKind::Main && shared.node.id < peer.id {
            let (limits, timing) = (&shared.limits, &shared.timing);
            let lively = tls::transport(limits, timing, Some(timing.sign_of_life));
            config.transport_config(Arc::new(lively.map_err(|error| error.to_string())?));
        }
        let name = dns_name(peer.id, &shared.node.cluster);
        let connection = shared
            .endpoint
            .connect_with(config, address, &name)
            .map_err(|error| error.to_string())?
            .await
            .map_err(|error| wire::explain(&error))?;
        let (id, cluster) = tls::peer_of(&connection)?;
        if id != peer.id || cluster != shared.node.cluster {
            let reason = format!("found node {id} of {cluster:?} at this address");
            connection.close(close::BAD_HANDSHAKE, reason.as_bytes());
            return Err(reason);
        }
        let handshake = shared
            .node
            .initiate(&connection, peer.id, kind, &shared.rejections)
            .await?;
        Ok(OpenConnection {
            connection,
            host: host.into(),
            incarnation: handshake.incarnation,
            version: handshake.version,
            since: Instant::now(),
        })
    };
    match timeout(shared.timing.connect, connecting).await {
        Ok(result) => result.map_err(|reason| format!("at {host}: {reason}")),
        Err(_) => Err(format!(
            "at {host}: {NO_ANSWER} {:?}",
            shared.timing.connect
        )),
    }
}

/// Returns an address of `host` (`host:port`), if possible of the same IP version as the local
/// socket.
async fn resolve(host: &str, local: SocketAddr) -> Result<SocketAddr, String> {
    if let Ok(address) = host.parse() {
        return Ok(address);
    }
    let found = tokio::net::lookup_host(host)
        .await
        .map_err(|error| format!("cannot look up its address: {error}"))?;
    let mut all: Vec<_> = found.collect();
    all.sort_by_key(|address| address.is_ipv4() != local.is_ipv4());
    all.into_iter()
        .next()
        .ok_or_else(|| "its name has no address".to_owned())
}

/// Waits for the back-off time, or until the peer connects to this node.
async fn wait_before_retry(slot: &PeerConnection, backoff: &mut Backoff) {
    tokio::select! {
        () = sleep(backoff.next_delay()) => {}
        () = slot.retry_now.notified() => backoff.reset(),
    }
}
