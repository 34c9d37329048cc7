//! Addresses messages to one data folder of a node.
//!
//! A node that has lost its data has forgotten its votes, so to Raft it is another replica. A sender names the folder that its
//! list of members has, and each other folder refuses the message. So a new folder counts only where a leader has added it, and
//! a replaced one cannot answer for its successor. Kafka does the same (KIP-853).
//!
//! A request begins with the address, and a stream has it as its first frame. The first folder of a node has an empty address.

use bytes::Bytes;
use futures::future::{BoxFuture, ready};

use super::message::Answer;
use crate::{
    ids::FolderId,
    network::{FrameSource, FrameStream, NetworkError, Urgency},
    raft_types::encode_plain,
};

/// A message without an address begins with the version of its encoding, which is never this byte.
const MARK: u8 = 0xff;

pub(super) fn of(folder: FolderId) -> Option<Vec<u8>> {
    (!folder.is_first()).then(|| [&[MARK][..], &folder.get().to_be_bytes()].concat())
}

/// Returns a message without its address. `None`: it is for another folder.
pub(super) fn strip(message: &[u8], own: FolderId) -> Option<&[u8]> {
    match of(own) {
        Some(address) => message.strip_prefix(&*address),
        None => (message.first() != Some(&MARK)).then_some(message),
    }
}

/// Returns the answer to a message for another folder.
pub(super) fn refusal() -> Bytes {
    let reason = "the message is for another data folder of this node".to_owned();
    encode_plain(&Answer::<()>::Err(reason)).map_or_else(|_| Bytes::new(), Bytes::from)
}

/// Returns a stream without its address. `None`: it is empty, or for another folder.
pub(super) async fn accept(stream: FrameStream, own: FolderId) -> Option<FrameStream> {
    let FrameStream {
        mut sink,
        mut source,
    } = stream;
    let Ok(Some(first)) = source.next().await else {
        sink.finish();
        return None;
    };
    if strip(&first, own).is_none() {
        // Without an answer, the sender would try again at once.
        sink.send(Urgency::Vote, refusal()).await.ok()?;
        sink.finish();
        return None;
    }
    if own.is_first() {
        source = Box::new(Rewound(Some(first), source));
    }
    Some(FrameStream { sink, source })
}

/// A frame that was read, and the rest of its stream.
struct Rewound(Option<Bytes>, Box<dyn FrameSource>);

impl FrameSource for Rewound {
    fn next(&mut self) -> BoxFuture<'_, Result<Option<Bytes>, NetworkError>> {
        match self.0.take() {
            Some(frame) => Box::pin(ready(Ok(Some(frame)))),
            None => self.1.next(),
        }
    }
}
