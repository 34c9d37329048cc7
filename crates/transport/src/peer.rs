//! Another member of the cluster, with the connections that this node opens to it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use meson_certs::PeerId;
use quinn::{Connection, VarInt};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::status::PeerStatus;
use crate::wire::{ConnectionKind, close};

/// An open connection after its handshake.
#[derive(Clone, Debug)]
pub(crate) struct OpenConnection {
    pub(crate) connection: Connection,
    /// The address that was dialed.
    pub(crate) host: Arc<str>,
    /// The peer's process that accepted the connection.
    pub(crate) incarnation: u64,
    pub(crate) version: u16,
    pub(crate) since: Instant,
}

/// One of the two connections to a peer, open or not. `dial` keeps it open.
#[derive(Debug)]
pub(crate) struct PeerConnection {
    pub(crate) kind: ConnectionKind,
    pub(crate) current: watch::Sender<Option<OpenConnection>>,
    /// Notified when a caller needs the connection.
    pub(crate) needed: Notify,
    /// Notified when the peer has opened a connection to this node, so that dialing it is likely to
    /// succeed.
    pub(crate) retry_now: Notify,
}

impl PeerConnection {
    fn new(kind: ConnectionKind) -> Self {
        Self {
            kind,
            current: watch::Sender::new(None),
            needed: Notify::new(),
            retry_now: Notify::new(),
        }
    }

    fn open(&self) -> Option<OpenConnection> {
        if_open(&self.current.borrow())
    }
}

/// Filters out a connection that has been closed but is still published.
fn if_open(current: &Option<OpenConnection>) -> Option<OpenConnection> {
    current
        .clone()
        .filter(|open| open.connection.close_reason().is_none())
}

#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) id: PeerId,
    address: Mutex<String>,
    main: PeerConnection,
    bulk: PeerConnection,
    /// Cancelled when the peer is no longer a member, and at shutdown.
    pub(crate) removed: CancellationToken,
    last_error: Mutex<Option<String>>,
    /// Bytes of connections that have ended.
    sent_bytes: AtomicU64,
    received_bytes: AtomicU64,
}

impl Peer {
    pub(crate) fn new(id: PeerId, address: String, removed: CancellationToken) -> Self {
        Self {
            id,
            address: Mutex::new(address),
            main: PeerConnection::new(ConnectionKind::Main),
            bulk: PeerConnection::new(ConnectionKind::Bulk),
            removed,
            last_error: Mutex::new(None),
            sent_bytes: AtomicU64::new(0),
            received_bytes: AtomicU64::new(0),
        }
    }

    pub(crate) fn connection(&self, kind: ConnectionKind) -> &PeerConnection {
        match kind {
            ConnectionKind::Main => &self.main,
            ConnectionKind::Bulk => &self.bulk,
        }
    }

    /// Waits for an open connection. Returns `None` if the peer has been removed. The caller sets a
    /// deadline.
    pub(crate) async fn wait_for_connection(&self, kind: ConnectionKind) -> Option<OpenConnection> {
        let connection = self.connection(kind);
        let mut current = connection.current.subscribe();
        loop {
            if let Some(open) = if_open(&current.borrow_and_update()) {
                return Some(open);
            }
            connection.needed.notify_one();
            tokio::select! {
                () = self.removed.cancelled() => return None,
                // Cannot fail: `connection` owns the sender.
                _ = current.changed() => {}
            }
        }
    }

    /// Handles a connection that the peer has opened to this node. If it comes from a new process
    /// of the peer, the connections to the old process are closed. A killed process does not close
    /// them.
    pub(crate) fn on_incoming(&self, incarnation: u64) {
        for connection in [&self.main, &self.bulk] {
            match connection.open() {
                Some(open) if open.incarnation != incarnation => {
                    open.connection
                        .close(close::RESTARTED, b"the peer restarted");
                }
                Some(_) => {}
                None => connection.retry_now.notify_one(),
            }
        }
    }

    pub(crate) fn address(&self) -> String {
        lock(&self.address).clone()
    }

    /// Sets the address. If it is a new one, the connections are opened again.
    pub(crate) fn set_address(&self, address: &str) {
        {
            let mut current = lock(&self.address);
            if *current == address {
                return;
            }
            address.clone_into(&mut current);
        }
        self.close(close::MOVED, "the peer has a new address");
        self.main.retry_now.notify_one();
    }

    pub(crate) fn close(&self, code: VarInt, reason: &str) {
        for connection in [&self.main, &self.bulk] {
            if let Some(open) = connection.open() {
                open.connection.close(code, reason.as_bytes());
            }
        }
    }

    pub(crate) fn last_error(&self) -> Option<String> {
        lock(&self.last_error).clone()
    }

    /// Stores why the peer is not connected. Returns whether the reason has changed.
    pub(crate) fn set_last_error(&self, error: &str) -> bool {
        let mut last = lock(&self.last_error);
        let changed = last.as_deref() != Some(error);
        *last = Some(error.to_owned());
        changed
    }

    /// Adds the bytes of a connection that has ended.
    pub(crate) fn add_traffic(&self, connection: &Connection) {
        let stats = connection.stats();
        self.sent_bytes
            .fetch_add(stats.udp_tx.bytes, Ordering::Relaxed);
        self.received_bytes
            .fetch_add(stats.udp_rx.bytes, Ordering::Relaxed);
    }

    /// Returns the main connection, if it is open.
    pub(crate) fn main(&self) -> Option<OpenConnection> {
        self.main.open()
    }

    /// Returns the peer's status. `incoming` are the connections that the peer has opened.
    pub(crate) fn status(&self, incoming: &[Connection]) -> PeerStatus {
        let main = self.main.open();
        let bulk = self.bulk.open();
        let mut status = PeerStatus {
            id: self.id,
            address: self.address(),
            connected_for: main.as_ref().map(|open| open.since.elapsed()),
            rtt: main.as_ref().map(|open| open.connection.rtt()),
            version: main.as_ref().map(|open| open.version),
            bulk: bulk.is_some(),
            incoming: incoming.len(),
            sent_bytes: self.sent_bytes.load(Ordering::Relaxed),
            received_bytes: self.received_bytes.load(Ordering::Relaxed),
            last_error: self.last_error(),
        };
        let outgoing = main.iter().chain(&bulk).map(|open| &open.connection);
        for connection in outgoing.chain(incoming) {
            let stats = connection.stats();
            status.sent_bytes += stats.udp_tx.bytes;
            status.received_bytes += stats.udp_rx.bytes;
        }
        status
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
