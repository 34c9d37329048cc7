//! Accepts connections of other nodes, and serves their streams.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use meson_certs::PeerId;
use quinn::{Connection, ConnectionError, Incoming, RecvStream, SendStream, VarInt};
use tokio::sync::Semaphore;
use tokio::time::{Duration, Instant, timeout, timeout_at};

use crate::dial;
use crate::frames::{FrameReceiver, FrameSender, halves};
use crate::shared::Shared;
use crate::tls;
use crate::wire::{self, ConnectionKind, Head, MAX_HEAD_BYTES, close, reset};

/// The longest time that a caller may wait for an answer.
const MAX_CALL: Duration = Duration::from_secs(3600);

/// Accepts connections until the endpoint is closed.
pub(crate) async fn accept(shared: Arc<Shared>) {
    let handshakes = Arc::new(Semaphore::new(shared.limits.handshakes));
    while let Some(incoming) = shared.endpoint.accept().await {
        // Clients with a forged address can use at most half of the places.
        let busy = handshakes.available_permits() <= shared.limits.handshakes / 2;
        if busy && !incoming.remote_address_validated() {
            let _ = incoming.retry();
            continue;
        }
        let Ok(permit) = handshakes.clone().try_acquire_owned() else {
            incoming.refuse();
            continue;
        };
        let task = shared.clone();
        shared.spawn(async move {
            let address = incoming.remote_address();
            let admitted = timeout(task.timing.connect, admit(&task, incoming, address)).await;
            drop(permit);
            match admitted {
                Ok(Some(accepted)) => serve(task, accepted).await,
                Ok(None) => {}
                Err(_) => tracing::debug!(%address, "a handshake took too long"),
            }
        });
    }
}

/// A connection of a member, after its handshake.
struct Accepted {
    connection: Connection,
    peer: PeerId,
    kind: ConnectionKind,
}

/// Checks the certificate and performs the handshake. Sends the reason of a refusal to the client,
/// and logs it.
async fn admit(shared: &Arc<Shared>, incoming: Incoming, address: SocketAddr) -> Option<Accepted> {
    let refused = |reason: &str| shared.rejections.connection_refused(address, reason);
    let connection = match incoming.await {
        Ok(connection) => connection,
        Err(error) => {
            match &error {
                ConnectionError::TransportError(_) => {
                    refused(&format!("its certificate is not accepted ({error})"));
                }
                ConnectionError::ConnectionClosed(closed) if wire::is_tls(closed.error_code) => {
                    refused(&format!("it does not accept our certificate ({error})"));
                }
                // The client gave up, which is not an error.
                _ => tracing::debug!(%address, %error, "a client gave up its connection"),
            }
            return None;
        }
    };
    let refuse = |code: VarInt, reason: String| {
        connection.close(code, reason.as_bytes());
        refused(&reason);
    };
    let (peer, cluster) = match tls::peer_of(&connection) {
        Ok(name) => name,
        Err(reason) => {
            refuse(close::NOT_A_MEMBER, reason);
            return None;
        }
    };
    if cluster == shared.node.cluster {
        let mut state = shared.state();
        if state.is_open && !state.peers.contains_key(&peer) {
            // A node connects from the socket on which it listens.
            dial::add_peer(shared, &mut state, peer, address.to_string());
        }
    }
    if cluster != shared.node.cluster || shared.peer(peer).is_none() {
        refuse(
            close::NOT_A_MEMBER,
            format!(
                "node {peer} of {cluster:?} is not another member of this cluster, or was removed from it"
            ),
        );
        return None;
    }
    let handshake = match shared
        .node
        .accept(&connection, peer, &shared.rejections)
        .await
    {
        Ok(handshake) => handshake,
        Err(reason) => {
            // Only a connection that this node closed counts as refused. A peer may close one that
            // it no longer needs.
            if matches!(
                connection.close_reason(),
                Some(ConnectionError::LocallyClosed)
            ) {
                refused(&reason);
            } else {
                tracing::debug!(%peer, reason, "a peer gave up its connection");
            }
            return None;
        }
    };
    if let Err(reason) = shared.register(peer, handshake.incarnation, &connection) {
        refuse(close::NOT_A_MEMBER, reason);
        return None;
    }
    Some(Accepted {
        connection,
        peer,
        kind: handshake.kind,
    })
}

/// Serves the streams of one connection.
async fn serve(shared: Arc<Shared>, accepted: Accepted) {
    let Accepted {
        connection,
        peer,
        kind,
    } = accepted;
    let streams = match kind {
        ConnectionKind::Main => shared.limits.streams,
        ConnectionKind::Bulk => shared.limits.bulk_streams,
    };
    // One more, because the peer may not have acknowledged the end of the handshake's stream yet.
    connection.set_max_concurrent_bi_streams(VarInt::from_u32(streams.saturating_add(1)));
    // Also limits the handlers, which may run longer than the peer's streams.
    let places = Arc::new(Semaphore::new(streams as usize));
    let bytes = Arc::new(Semaphore::new(shared.limits.calls_in_flight_bytes));
    tracing::debug!(%peer, ?kind, address = %connection.remote_address(), "accepted a connection");
    while let Ok(place) = places.clone().acquire_owned().await {
        let quic = match connection.accept_bi().await {
            Ok(quic) => quic,
            Err(error) => {
                tracing::debug!(%peer, ?kind, %error, "a peer's connection ended");
                break;
            }
        };
        let stream = Stream {
            shared: shared.clone(),
            peer,
            address: connection.remote_address(),
            bytes: bytes.clone(),
        };
        let kill = shared.kill.clone();
        shared.spawn(async move {
            tokio::select! {
                () = kill.cancelled() => {}
                () = stream.run(quic) => {}
            }
            drop(place);
        });
    }
    shared.unregister(peer, &connection);
}

struct Stream {
    shared: Arc<Shared>,
    peer: PeerId,
    address: SocketAddr,
    /// Limits the bodies of calls that are in memory.
    bytes: Arc<Semaphore>,
}

impl Stream {
    async fn run(self, quic: (SendStream, RecvStream)) {
        let (limits, rejections) = (&self.shared.limits, &self.shared.rejections);
        let (mut answers, mut requests) = halves(
            self.peer,
            self.address,
            quic,
            limits.frame_bytes,
            rejections,
        );
        requests.set_limit(MAX_HEAD_BYTES);
        let head = timeout(self.shared.timing.connect, requests.next()).await;
        let Ok(Ok(Some(head))) = head else {
            // Nothing arrived in time, the connection is lost, or the length is too large, which
            // has been logged.
            answers.reset(reset::MALFORMED);
            return;
        };
        let head: Head = match wire::decode(&head) {
            Ok(head) => head,
            Err(error) => return self.reject(&error, &mut answers, &mut requests),
        };
        answers.set_urgency(head.urgency);
        match head.kind {
            wire::CALL => {
                requests.set_limit(limits.call_bytes);
                self.call(&head, answers, requests).await;
            }
            wire::STREAM => {
                requests.set_limit(limits.frame_bytes);
                let opening = timeout(self.shared.timing.connect, requests.next()).await;
                let Ok(Ok(Some(opening))) = opening else {
                    answers.reset(reset::MALFORMED);
                    return;
                };
                self.shared
                    .handler
                    .stream(self.peer, head.service, opening, requests, answers)
                    .await;
            }
            other => {
                let reason = format!("unknown kind of stream: {other}");
                self.reject(&reason, &mut answers, &mut requests);
            }
        }
    }

    fn reject(&self, reason: &str, answers: &mut FrameSender, requests: &mut FrameReceiver) {
        self.shared
            .rejections
            .stream_reset(self.address, self.peer, reason);
        answers.reset(reset::MALFORMED);
        requests.stop(reset::MALFORMED);
    }

    /// Reads the body, calls the handler and sends the answer, within the caller's deadline.
    async fn call(&self, head: &Head, mut answers: FrameSender, mut requests: FrameReceiver) {
        let left = Duration::from_micros(head.time_left_us).min(MAX_CALL);
        let deadline = Instant::now() + left;
        let abandoned = answers.abandoned();
        let work = async {
            // Memory is reserved before the body is read.
            let length = requests.next_length().await.ok()??;
            let reserved = self.bytes.acquire_many(u32::try_from(length).ok()?).await;
            let body = requests.next().await.ok()??;
            let answer = self
                .shared
                .handler
                .call(self.peer, head.service, body)
                .await;
            drop(reserved);
            Some(answer)
        };
        let result = tokio::select! {
            result = timeout_at(deadline, work) => result,
            () = abandoned => return,
        };
        let (kind, content) = match result {
            Ok(Some(Ok(answer))) => (wire::ANSWERED, answer),
            Ok(Some(Err(refusal))) => (wire::REFUSED, Bytes::from(refusal.reason)),
            Ok(None) => return answers.reset(reset::MALFORMED),
            Err(_) => return answers.reset(reset::DEADLINE),
        };
        if content.len() > self.shared.limits.call_bytes {
            tracing::warn!(
                peer = %self.peer, service = head.service.0, bytes = content.len(),
                limit = self.shared.limits.call_bytes, "an answer exceeds the limit"
            );
            return answers.reset(reset::ANSWER_TOO_LARGE);
        }
        let first = answer_head(kind, content.len());
        if let Ok(Ok(())) = timeout_at(deadline, answers.send_framed(first, content)).await {
            answers.finish();
        }
    }
}

/// Encodes the length and the first byte of an answer.
fn answer_head(kind: u8, content: usize) -> Bytes {
    let length = u32::try_from(content + 1).unwrap_or(u32::MAX).to_be_bytes();
    Bytes::from([&length[..], &[kind]].concat())
}
