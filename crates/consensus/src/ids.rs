//! Numbers and names of shards, nodes, terms, log entries and clusters.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name($inner);

        impl $name {
            #[must_use]
            pub const fn new(value: $inner) -> Self {
                Self(value)
            }

            #[must_use]
            pub const fn get(self) -> $inner {
                self.0
            }
        }

        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                Self(value)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }
    };
}

number! {
    /// A Raft group. Shards count from 0. Their number is fixed when a cluster is created.
    ShardId(u16)
}

number! {
    /// A coordinator. The number is unique in its cluster.
    NodeId(u64)
}

number! {
    /// A data folder of a node. The first one has 0, and each repair gives a higher number.
    FolderId(u64)
}

impl FolderId {
    #[must_use]
    pub const fn is_first(&self) -> bool {
        self.0 == 0
    }
}

number! {
    /// A Raft term. At most one node leads a shard in a term. Proposers pass the term with each
    /// command as a fencing token.
    Term(u64)
}

number! {
    /// The position of an entry in a shard's log. Entry 0 contains the shard's first members.
    LogIndex(u64)
}

/// The name of a cluster. It is checked when a data directory is opened, so that two clusters never
/// use the same data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId(String);

impl ClusterId {
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        Self(name.into())
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns the shard that owns `key` in a cluster with `shards` shards.
///
/// Uses 64-bit FNV-1a, finished with MurmurHash3's `fmix64` because FNV distributes short keys
/// badly. This function is part of the data format and must never change: it decides in which shard
/// a key's records are stored.
#[must_use]
pub fn shard_of(key: &[u8], shards: u16) -> ShardId {
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    for byte in key {
        hash ^= u64::from(*byte);
        hash = hash.wrapping_mul(0x0000_0100_0000_01b3);
    }
    hash ^= hash >> 33;
    hash = hash.wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash ^= hash >> 33;
    hash = hash.wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^= hash >> 33;
    let shard = hash % u64::from(shards.max(1));
    ShardId::new(u16::try_from(shard).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shard_of_never_changes() {
        // A different result would make stored records unreachable.
        let shards: Vec<u16> = ["", "a", "run-1", "run-2", "pool/mesos-eu"]
            .iter()
            .map(|key| shard_of(key.as_bytes(), 8).get())
            .collect();
        assert_eq!(shards, EXPECTED);
    }

    const EXPECTED: [u16; 5] = [6, 3, 2, 1, 1];

    #[test]
    fn keys_are_distributed_evenly_over_shards() {
        let mut counts = [0_u32; 8];
        for n in 0..8_000 {
            counts[usize::from(shard_of(format!("run-{n}").as_bytes(), 8).get())] += 1;
        }
        assert!(
            counts.iter().all(|count| (850..1_150).contains(count)),
            "{counts:?}"
        );
    }
}
