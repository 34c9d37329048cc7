//! Purpose and urgency of a message.

use serde::{Deserialize, Serialize};

/// The number of the component that a call is for. The program defines the numbers; the mesh only
/// transports them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Service(pub u8);

/// The order in which messages are sent if the network is slow. The first variant is the most
/// urgent. The numbers are part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "u8", from = "u8")]
pub enum Urgency {
    /// Elections. A shard without a leader cannot do anything else.
    Vote = 0,
    /// A late heartbeat would start an election.
    Heartbeat = 1,
    /// Replication. Each proposal waits for it.
    Append = 2,
    /// Ordinary requests.
    Call = 3,
    /// Snapshots and other large transfers. They use a separate connection, because the streams of
    /// one connection share its congestion and flow control.
    Bulk = 4,
}

impl Urgency {
    pub(crate) const fn priority(self) -> i32 {
        Self::Bulk as i32 - self as i32
    }
}

impl From<Urgency> for u8 {
    fn from(urgency: Urgency) -> Self {
        urgency as Self
    }
}

/// Treats an unknown number of a newer release as an ordinary call.
impl From<u8> for Urgency {
    fn from(number: u8) -> Self {
        match number {
            0 => Self::Vote,
            1 => Self::Heartbeat,
            2 => Self::Append,
            4 => Self::Bulk,
            _ => Self::Call,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urgency_reads_back_and_orders_priorities() {
        let all = [
            Urgency::Vote,
            Urgency::Heartbeat,
            Urgency::Append,
            Urgency::Call,
            Urgency::Bulk,
        ];
        for pair in all.windows(2) {
            assert!(pair[0].priority() > pair[1].priority() && pair[0] < pair[1]);
        }
        for urgency in all {
            assert_eq!(Urgency::from(u8::from(urgency)), urgency);
        }
        assert_eq!(Urgency::from(99), Urgency::Call);
    }
}
