//! Sends calls and opens streams.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use meson_certs::PeerId;
use tokio::time::{Instant, timeout_at};

use crate::errors::CallError;
use crate::frames::{FrameReceiver, FrameSender, halves};
use crate::mesh::Mesh;
use crate::peer::Peer;
use crate::service::{Service, Urgency};
use crate::shared::Shared;
use crate::wire::{self, ConnectionKind, Head};

/// Bodies up to this size are copied, so that the head and the body are written together.
const COPIED_BYTES: usize = 4096;

impl Mesh {
    /// Sends a request and waits for the answer. `deadline` includes the time to connect. If the
    /// future is dropped, the callee stops working on the request.
    ///
    /// # Errors
    /// See [`CallError`]: each variant states whether the callee may have handled the request.
    pub async fn call(
        &self,
        to: PeerId,
        urgency: Urgency,
        service: Service,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        let shared = &self.shared;
        let (peer, ends) = prepare(shared, to, body.len(), shared.limits.call_bytes, deadline)?;
        let (mut sender, mut receiver) =
            open_stream(shared, &peer, urgency, ends, deadline).await?;
        let exchange = async {
            let head = head(wire::CALL, service, urgency, ends);
            send_first(&mut sender, &head, body).await?;
            sender.finish();
            // The first byte of an answer is its kind.
            receiver.set_limit(shared.limits.call_bytes + 1);
            receiver.next().await
        };
        let exchanged = timeout_at(ends, exchange).await;
        let mut answer = match exchanged {
            Ok(Ok(Some(answer))) if !answer.is_empty() => answer,
            Ok(Ok(_)) => {
                return Err(CallError::Interrupted {
                    peer: to,
                    reason: "the stream ended without an answer".to_owned(),
                });
            }
            // Both sides watch the deadline, and the callee may notice it first.
            Ok(Err(error)) if !receiver.is_late() => return Err(error),
            Ok(Err(_)) | Err(_) => {
                return Err(CallError::Timeout {
                    peer: to,
                    after: deadline,
                });
            }
        };
        match answer.get_u8() {
            wire::ANSWERED => Ok(answer),
            wire::REFUSED => Err(CallError::Refused {
                peer: to,
                reason: String::from_utf8_lossy(&answer).into_owned(),
            }),
            other => Err(CallError::Interrupted {
                peer: to,
                reason: format!("unknown kind of answer: {other}"),
            }),
        }
    }

    /// Opens a stream of frames in both directions. `deadline` limits only the opening. The stream
    /// ends when both sides have finished, or when one side drops it.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn open(
        &self,
        to: PeerId,
        urgency: Urgency,
        service: Service,
        opening: Bytes,
        deadline: Duration,
    ) -> Result<(FrameSender, FrameReceiver), CallError> {
        let shared = &self.shared;
        let limit = shared.limits.frame_bytes;
        let (peer, ends) = prepare(shared, to, opening.len(), limit, deadline)?;
        let (mut sender, receiver) = open_stream(shared, &peer, urgency, ends, deadline).await?;
        let head = head(wire::STREAM, service, urgency, ends);
        match timeout_at(ends, send_first(&mut sender, &head, opening)).await {
            Ok(sent) => sent.map(|()| (sender, receiver)),
            Err(_) => Err(CallError::Timeout {
                peer: to,
                after: deadline,
            }),
        }
    }
}

/// Checks a call before it needs a connection. Returns the peer and the end of the deadline.
fn prepare(
    shared: &Shared,
    to: PeerId,
    bytes: usize,
    limit: usize,
    deadline: Duration,
) -> Result<(Arc<Peer>, Instant), CallError> {
    let peer = shared.peer(to).ok_or_else(|| shared.unknown_peer(to))?;
    if bytes > limit {
        return Err(CallError::TooLarge {
            peer: to,
            bytes,
            limit,
        });
    }
    let now = Instant::now();
    let ends = now.checked_add(deadline).unwrap_or(now + MAX_DEADLINE);
    Ok((peer, ends))
}

const MAX_DEADLINE: Duration = Duration::from_secs(365 * 86_400);

/// Waits for a connection and opens a stream on it. Nothing is sent before it succeeds.
async fn open_stream(
    shared: &Arc<Shared>,
    peer: &Peer,
    urgency: Urgency,
    ends: Instant,
    deadline: Duration,
) -> Result<(FrameSender, FrameReceiver), CallError> {
    let kind = match urgency {
        Urgency::Bulk => ConnectionKind::Bulk,
        _ => ConnectionKind::Main,
    };
    let mut connected = false;
    let opening = async {
        loop {
            let Some(open) = peer.wait_for_connection(kind).await else {
                return Err(shared.unknown_peer(peer.id));
            };
            connected = true;
            // If the connection has ended meanwhile, the next one is used.
            if let Ok(stream) = open.connection.open_bi().await {
                let address = open.connection.remote_address();
                let limit = shared.limits.frame_bytes;
                let (mut sender, receiver) =
                    halves(peer.id, address, stream, limit, &shared.rejections);
                sender.set_urgency(urgency);
                return Ok((sender, receiver));
            }
            connected = false;
        }
    };
    match timeout_at(ends, opening).await {
        Ok(result) => result,
        Err(_) => Err(CallError::Unreachable {
            peer: peer.id,
            reason: match (connected, peer.last_error()) {
                (true, _) => format!("all its streams were in use for {deadline:?}"),
                (false, Some(error)) => error,
                (false, None) => format!("there was no connection within {deadline:?}"),
            },
        }),
    }
}

fn head(kind: u8, service: Service, urgency: Urgency, ends: Instant) -> Bytes {
    let left = ends.saturating_duration_since(Instant::now());
    let head = Head {
        kind,
        service,
        urgency,
        time_left_us: u64::try_from(left.as_micros()).unwrap_or(u64::MAX),
    };
    wire::encode(&head).unwrap_or_default()
}

/// Sends the head and the first frame.
async fn send_first(sender: &mut FrameSender, head: &Bytes, frame: Bytes) -> Result<(), CallError> {
    if frame.len() <= COPIED_BYTES {
        let both = wire::frames(&[head, &frame]);
        return sender.send_framed(both, Bytes::new()).await;
    }
    let first = [&wire::frames(&[head])[..], &wire::length(&frame)].concat();
    sender.send_framed(first.into(), frame).await
}
