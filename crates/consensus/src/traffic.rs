//! Counts the messages between replicas.
//!
//! Their bytes are counted where they are encoded. QUIC counts the bytes on the network, so the difference is the
//! overhead of the transport.

use std::sync::atomic::{AtomicU64, Ordering};

/// The purpose of a message between two replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageKind {
    Append,
    /// An append without entries. It also carries the commit index.
    Heartbeat,
    /// The answer to `Append` or `Heartbeat`.
    Answer,
    /// Votes, transfers of leadership, and their answers.
    Vote,
    /// Parts of snapshots, and their answers.
    Snapshot,
}

impl MessageKind {
    pub const ALL: [Self; 5] = [
        Self::Append,
        Self::Heartbeat,
        Self::Answer,
        Self::Vote,
        Self::Snapshot,
    ];

    /// Returns the name for metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Append => "append",
            Self::Heartbeat => "heartbeat",
            Self::Answer => "answer",
            Self::Vote => "vote",
            Self::Snapshot => "snapshot",
        }
    }
}

/// Number and encoded size of messages. Headers and retransmissions of the transport are not
/// included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub messages: u64,
    pub bytes: u64,
}

/// Messages that a node has sent and received since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficStats {
    sent: [Amount; MessageKind::ALL.len()],
    received: [Amount; MessageKind::ALL.len()],
}

impl TrafficStats {
    #[must_use]
    pub fn sent(&self, kind: MessageKind) -> Amount {
        self.sent[kind as usize]
    }

    #[must_use]
    pub fn received(&self, kind: MessageKind) -> Amount {
        self.received[kind as usize]
    }
}

/// The counters of a node. All its shards share them.
#[derive(Default)]
pub(crate) struct Traffic {
    sent: [Counter; MessageKind::ALL.len()],
    received: [Counter; MessageKind::ALL.len()],
}

#[derive(Default)]
struct Counter {
    messages: AtomicU64,
    bytes: AtomicU64,
}

impl Counter {
    fn add(&self, bytes: usize) {
        self.messages.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    fn amount(&self) -> Amount {
        Amount {
            messages: self.messages.load(Ordering::Relaxed),
            bytes: self.bytes.load(Ordering::Relaxed),
        }
    }
}

impl Traffic {
    pub(crate) fn sent(&self, kind: MessageKind, bytes: usize) {
        self.sent[kind as usize].add(bytes);
    }

    pub(crate) fn received(&self, kind: MessageKind, bytes: usize) {
        self.received[kind as usize].add(bytes);
    }

    pub(crate) fn stats(&self) -> TrafficStats {
        let amounts = |counters: &[Counter; 5]| std::array::from_fn(|n| counters[n].amount());
        TrafficStats {
            sent: amounts(&self.sent),
            received: amounts(&self.received),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_and_direction_has_its_own_counter() {
        let traffic = Traffic::default();
        for (bytes, kind) in (1..).zip(MessageKind::ALL) {
            traffic.sent(kind, bytes);
            traffic.received(kind, 10 * bytes);
            traffic.received(kind, 0);
        }
        let stats = traffic.stats();
        for (bytes, kind) in (1..).zip(MessageKind::ALL) {
            let amount = |messages, bytes| Amount { messages, bytes };
            assert_eq!(stats.sent(kind), amount(1, bytes), "{}", kind.name());
            assert_eq!(stats.received(kind), amount(2, 10 * bytes));
        }
    }
}
