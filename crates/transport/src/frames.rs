//! Both halves of a stream of frames.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use meson_certs::PeerId;
use quinn::{ReadError, RecvStream, SendStream, VarInt, WriteError};

use crate::errors::CallError;
use crate::rejections::RejectionLog;
use crate::service::Urgency;
use crate::wire::{self, LENGTH_BYTES, reset};

/// Frames up to this size are copied, so that the length and the frame are written together.
const COPIED_BYTES: usize = 2048;
/// The most that is read from the connection at once.
const CHUNK_BYTES: usize = 64 << 10;

/// Returns both halves of a stream with the peer at `address`. `limit` is the largest frame, in bytes.
pub(crate) fn halves(
    peer: PeerId,
    address: SocketAddr,
    (send, receive): (SendStream, RecvStream),
    limit: usize,
    rejections: &Arc<RejectionLog>,
) -> (FrameSender, FrameReceiver) {
    let sender = FrameSender {
        peer,
        stream: send,
        limit,
        priority: None,
        pending: [Bytes::new(), Bytes::new()],
        finished: false,
    };
    let receiver = FrameReceiver {
        peer,
        address,
        stream: receive,
        limit,
        buffer: BytesMut::new(),
        state: State::Open,
        reset: None,
        rejections: rejections.clone(),
    };
    (sender, receiver)
}

/// Sends frames in order.
///
/// If it is dropped before [`finish`](Self::finish), it resets the stream, so that the receiver
/// does not take an incomplete stream for a complete one.
#[derive(Debug)]
pub struct FrameSender {
    peer: PeerId,
    stream: SendStream,
    limit: usize,
    priority: Option<i32>,
    /// The unwritten rest of the last frame. If a `send` was dropped, the rest must be written
    /// before the next frame.
    pending: [Bytes; 2],
    finished: bool,
}

impl FrameSender {
    /// Sends a frame. Waits while the receiver has too many unread bytes.
    ///
    /// If the future is dropped, the frame is either not sent at all, or sent completely before the
    /// next one.
    ///
    /// # Errors
    /// After [`CallError::TooLarge`] the stream can still be used, after [`CallError::Interrupted`]
    /// it cannot.
    pub async fn send(&mut self, urgency: Urgency, frame: Bytes) -> Result<(), CallError> {
        if frame.len() > self.limit {
            return Err(CallError::TooLarge {
                peer: self.peer,
                bytes: frame.len(),
                limit: self.limit,
            });
        }
        self.flush().await?;
        self.set_urgency(urgency);
        self.pending = if frame.len() <= COPIED_BYTES {
            [wire::frames(&[&frame]), Bytes::new()]
        } else {
            [Bytes::copy_from_slice(&wire::length(&frame)), frame]
        };
        self.flush().await
    }

    /// Ends the stream after the frames that were sent.
    pub fn finish(mut self) {
        // If a frame is incomplete, `drop` resets the stream.
        if self.pending.iter().all(Bytes::is_empty) {
            self.finished = self.stream.finish().is_ok();
        }
    }

    pub(crate) fn set_urgency(&mut self, urgency: Urgency) {
        let priority = urgency.priority();
        if self.priority != Some(priority) && self.stream.set_priority(priority).is_ok() {
            self.priority = Some(priority);
        }
    }

    /// Sends bytes that already contain the lengths of their frames.
    pub(crate) async fn send_framed(
        &mut self,
        first: Bytes,
        second: Bytes,
    ) -> Result<(), CallError> {
        self.flush().await?;
        self.pending = [first, second];
        self.flush().await
    }

    pub(crate) fn reset(&mut self, code: VarInt) {
        let _ = self.stream.reset(code);
        self.finished = true;
    }

    /// Resolves when the receiver has stopped reading.
    pub(crate) fn abandoned(&self) -> impl Future<Output = ()> + Send + use<> {
        let stopped = self.stream.stopped();
        async move {
            // `None` means that all was read, which can happen only after the end of the stream.
            let _ = stopped.await;
        }
    }

    async fn flush(&mut self) -> Result<(), CallError> {
        while self.pending.iter().any(|part| !part.is_empty()) {
            if let Err(error) = self.stream.write_chunks(&mut self.pending).await {
                return Err(self.interrupted(&error));
            }
        }
        Ok(())
    }

    fn interrupted(&self, error: &WriteError) -> CallError {
        CallError::Interrupted {
            peer: self.peer,
            reason: match error {
                WriteError::Stopped(code) => reset::reason(*code),
                WriteError::ConnectionLost(error) => wire::explain(error),
                other => other.to_string(),
            },
        }
    }
}

impl Drop for FrameSender {
    fn drop(&mut self) {
        if !self.finished {
            let _ = self.stream.reset(reset::ABANDONED);
        }
    }
}

/// Receives frames in order.
#[derive(Debug)]
pub struct FrameReceiver {
    peer: PeerId,
    address: SocketAddr,
    stream: RecvStream,
    limit: usize,
    buffer: BytesMut,
    state: State,
    /// The code with which the sender has reset the stream.
    reset: Option<VarInt>,
    rejections: Arc<RejectionLog>,
}

#[derive(Debug)]
enum State {
    Open,
    Ended,
    Broken(CallError),
}

impl FrameReceiver {
    /// Returns the next frame, or `None` at the end of the stream. If the future is dropped,
    /// nothing is lost.
    ///
    /// # Errors
    /// [`CallError::Interrupted`], also for a frame that exceeds the limit. Later calls return the
    /// same error.
    pub async fn next(&mut self) -> Result<Option<Bytes>, CallError> {
        let Some(length) = self.next_length().await? else {
            return Ok(None);
        };
        while self.buffer.len() < LENGTH_BYTES + length {
            if !self.read().await? {
                return Err(self.broken("it ended in the middle of a frame".to_owned()));
            }
        }
        self.buffer.advance(LENGTH_BYTES);
        Ok(Some(self.buffer.split_to(length).freeze()))
    }

    /// Returns the length of the next frame after checking it against the limit. Does not allocate
    /// memory for the frame.
    pub(crate) async fn next_length(&mut self) -> Result<Option<usize>, CallError> {
        while self.buffer.len() < LENGTH_BYTES {
            if !self.read().await? {
                if self.buffer.is_empty() {
                    return Ok(None);
                }
                return Err(self.broken("it ended in the middle of a frame".to_owned()));
            }
        }
        let mut bytes = [0; LENGTH_BYTES];
        bytes.copy_from_slice(&self.buffer[..LENGTH_BYTES]);
        let length = u32::from_be_bytes(bytes) as usize;
        if length > self.limit {
            let _ = self.stream.stop(reset::TOO_LARGE);
            let reason = format!(
                "received the length of a frame of {length} bytes; the limit is {} bytes",
                self.limit
            );
            self.rejections
                .stream_reset(self.address, self.peer, &reason);
            return Err(self.broken(reason));
        }
        Ok(Some(length))
    }

    pub(crate) fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    pub(crate) fn stop(&mut self, code: VarInt) {
        let _ = self.stream.stop(code);
    }

    /// Returns whether the sender reset the stream because of the deadline.
    pub(crate) fn is_late(&self) -> bool {
        self.reset == Some(reset::DEADLINE)
    }

    /// Reads more bytes. Returns false at the end of the stream. The buffer grows with the received
    /// bytes, not with the length of the frame.
    async fn read(&mut self) -> Result<bool, CallError> {
        match &self.state {
            State::Open => {}
            State::Ended => return Ok(false),
            State::Broken(error) => return Err(error.clone()),
        }
        match self.stream.read_chunk(CHUNK_BYTES, true).await {
            Ok(Some(chunk)) => {
                self.buffer.extend_from_slice(&chunk.bytes);
                Ok(true)
            }
            Ok(None) => {
                self.state = State::Ended;
                Ok(false)
            }
            Err(ReadError::Reset(code)) => {
                self.reset = Some(code);
                Err(self.broken(reset::reason(code)))
            }
            Err(ReadError::ConnectionLost(error)) => Err(self.broken(wire::explain(&error))),
            Err(error) => Err(self.broken(error.to_string())),
        }
    }

    fn broken(&mut self, reason: String) -> CallError {
        let error = CallError::Interrupted {
            peer: self.peer,
            reason,
        };
        self.buffer.clear();
        self.state = State::Broken(error.clone());
        error
    }
}
