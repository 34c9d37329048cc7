//! The shards of a node. The list can grow while callers have slices of it.

use std::sync::OnceLock;

use crate::shard::Shard;

pub(crate) struct ShardList {
    shards: Vec<Shard>,
    /// The longer list that has replaced this one. A cluster has few groups, so the chain is short.
    next: OnceLock<Box<Self>>,
}

impl ShardList {
    pub(crate) fn new(shards: Vec<Shard>) -> Self {
        let next = OnceLock::new();
        Self { shards, next }
    }

    fn newest(&self) -> &Self {
        self.next.get().map_or(self, |it| it.newest())
    }

    pub(crate) fn all(&self) -> &[Shard] {
        &self.newest().shards
    }

    /// Replaces the list by a longer one. Only one task may call this.
    pub(crate) fn replace(&self, shards: Vec<Shard>) {
        let _ = self.newest().next.set(Box::new(Self::new(shards)));
    }
}
