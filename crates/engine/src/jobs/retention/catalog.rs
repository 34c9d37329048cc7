//! Reads the references in the state of shards for the [collectors](meson_artifacts::Collector), and keeps their marks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::SystemTime;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use meson_artifacts::{Catalog, Digest, Error, Fact};
use meson_consensus::{Shard, ShardId};
use meson_core::units::{self, Timestamp};

use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Command, DigestPage, HolderPage, Reader};
use crate::routing::{Leader, Node, ReadCall, ShardCall, on_replicas, shard_call};

pub(super) const SEARCH: &str = "search for unused data";
/// Digests or artifacts per command or call.
pub(super) const BATCH: usize = 500;
/// Bytes of state that one call searches for digests.
const PAGE_BYTES: usize = 4 << 20;
/// Shards that are read at a time. Their leaders may be in other regions.
const PARALLEL: usize = 4;

/// A page, and the first key of the one after it.
type NextPage<'a, T> = BoxFuture<'a, Result<(T, Option<Bytes>), EngineError>>;

shard_call! {
    /// Stores since when definitions, bundles and blobs have no reference.
    pub(crate) struct MarkIdle {
        /// Digests without a reference.
        pub(super) idle: Vec<String>,
        /// Digests that are in use again. Their marks are removed.
        pub(super) used: Vec<String>,
    };
}

impl ShardCall for MarkIdle {
    const ACTION: &'static str = "mark unused data";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let Self { idle, used } = self;
        let at = leader.node.now();
        leader
            .commit(&Command::MarkIdle { at, idle, used }, Self::ACTION)
            .await
    }
}

shard_call! {
    /// Asks whether a blob is marked as idle.
    pub(crate) struct IsIdle {
        pub(crate) digest: String,
    } -> bool;
}

on_replicas!(IsIdle, action: "look up a piece");

impl ReadCall for IsIdle {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<bool, EngineError> {
        reader.is_idle(&self.digest)
    }
}

shard_call! {
    /// Reads the digests in a part of a shard's state.
    pub(crate) struct ReadDigests as Digests {
        /// The first key to read. `None`: from the beginning.
        from: Option<Bytes>,
    } -> DigestPage;
}

impl ShardCall for ReadDigests {
    const ACTION: &'static str = SEARCH;
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<DigestPage, EngineError> {
        leader.read().await?.digests(self.from, PAGE_BYTES).await
    }
}

shard_call! {
    struct ReadHolders {
        from: Option<Bytes>,
    } -> HolderPage;
}

impl ShardCall for ReadHolders {
    const ACTION: &'static str = SEARCH;
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<HolderPage, EngineError> {
        leader.read().await?.holders(self.from, "").await
    }
}

/// The state of these shards. Only all shards have all references.
pub(super) struct Shards {
    pub(super) node: Node,
    /// `None`: all.
    only: Option<Vec<Shard>>,
    /// Whether each reference names its holder. This needs cluster version 4, and reads no marks.
    has_holders: bool,
}

impl Shards {
    pub(super) fn all(node: &Node) -> Self {
        let (node, only, has_holders) = (node.clone(), None, false);
        Self {
            node,
            only,
            has_holders,
        }
    }

    pub(super) fn only(node: &Node, shards: Vec<Shard>) -> Self {
        Self {
            only: Some(shards),
            ..Self::all(node)
        }
    }

    pub(super) fn with_holders(node: &Node) -> Self {
        Self {
            has_holders: true,
            ..Self::all(node)
        }
    }

    /// Returns the folder for temporary files.
    pub(super) fn scratch(&self) -> PathBuf {
        let data = self.node.options().data.clone();
        data.unwrap_or_else(std::env::temp_dir)
    }

    /// Returns the shard with the mark of a blob. A bundle with its digest is there too.
    pub(super) fn home(&self, digest: &Digest) -> ShardId {
        self.node.shard_of(&ShardKey::bundle(&digest.to_string()))
    }

    /// Returns the pages of all shards.
    fn pages<T: Send + 'static>(
        &self,
        read: for<'a> fn(&'a Self, &'a Shard, Option<Bytes>) -> NextPage<'a, T>,
    ) -> BoxStream<'_, Result<T, EngineError>> {
        let shards = self
            .only
            .clone()
            .unwrap_or_else(|| self.node.shards().to_vec());
        let count = shards.len();
        let of_shard = move |shard: Shard| {
            let next = move |from: Option<Option<Bytes>>| {
                let shard = shard.clone();
                async move {
                    let Some(from) = from else { return Ok(None) };
                    let (page, next) = read(self, &shard, from).await?;
                    Ok(Some((page, next.map(Some))))
                }
            };
            futures::stream::try_unfold(Some(None), next).boxed()
        };
        // Other coordinators may already use new shards.
        let lacks_shards = futures::stream::once(async move {
            let is_adding =
                self.only.is_none() && count < usize::from(self.node.topology().widest().shards());
            let reason = "the cluster is adding shards".to_owned();
            is_adding.then_some(Err(EngineError::Unavailable {
                action: SEARCH,
                reason,
            }))
        });
        let pages = futures::stream::iter(shards).flat_map_unordered(PARALLEL, of_shard);
        pages
            .chain(lacks_shards.filter_map(std::future::ready))
            .boxed()
    }

    pub(super) fn digests(&self) -> BoxStream<'_, Result<(ShardId, DigestPage), EngineError>> {
        self.pages(|shards, shard, from| {
            Box::pin(async move {
                let mut page = shards.node.call_shard(shard, ReadDigests { from }).await?;
                let next = page.next.take();
                Ok(((shard.id(), page), next))
            })
        })
    }

    fn holders(&self) -> BoxStream<'_, Result<Vec<(Digest, Fact)>, EngineError>> {
        self.pages(|shards, shard, from| {
            Box::pin(async move {
                let (page, mut facts) = (
                    shards.node.call_shard(shard, ReadHolders { from }).await?,
                    Vec::new(),
                );
                for (holder, digests) in page.holders {
                    facts.extend(
                        digests
                            .iter()
                            .map(|it| (it, Fact::Reference(Some(holder.clone())))),
                    );
                }
                Ok((facts, page.next))
            })
        })
    }

    fn facts_in(&self, shard: ShardId, page: DigestPage) -> Vec<(Digest, Fact)> {
        let references = page.runs.iter().chain(page.artifacts.iter());
        let mut facts = Vec::from_iter(references.map(|it| (it, Fact::Reference(None))));
        facts.extend(page.held.iter().map(|it| (it, Fact::Bundle)));
        let marks = page.idle.into_iter().filter(|it| self.home(&it.0) == shard);
        facts.extend(marks.map(|(digest, since)| (digest, Fact::Idle(time(since)))));
        facts
    }
}

impl Catalog for Shards {
    fn facts(&self) -> BoxStream<'_, Result<Vec<(Digest, Fact)>, Error>> {
        let facts = match self.has_holders {
            true => self.holders(),
            false => self
                .digests()
                .map_ok(|(shard, page)| self.facts_in(shard, page))
                .boxed(),
        };
        facts.map_err(|error| of_state("read", error)).boxed()
    }

    fn mark(&self, idle: Vec<Digest>, others: Vec<Digest>) -> BoxFuture<'_, Result<(), Error>> {
        let mut changes = BTreeMap::<ShardId, Vec<(bool, String)>>::new();
        for (is_idle, digests) in [(true, idle), (false, others)] {
            for digest in digests {
                changes
                    .entry(self.home(&digest))
                    .or_default()
                    .push((is_idle, digest.to_string()));
            }
        }
        let send = async move {
            for shard in self.node.shards() {
                for batch in changes
                    .remove(&shard.id())
                    .unwrap_or_default()
                    .chunks(BATCH)
                {
                    let with = |is_idle| {
                        Vec::from_iter(
                            batch
                                .iter()
                                .filter(|it| it.0 == is_idle)
                                .map(|it| it.1.clone()),
                        )
                    };
                    let call = MarkIdle {
                        idle: with(true),
                        used: with(false),
                    };
                    let sent = self.node.call_shard(shard, call).await;
                    sent.map_err(|error| of_state("mark", error))?;
                }
            }
            Ok(())
        };
        send.boxed()
    }
}

fn of_state(action: &'static str, error: EngineError) -> Error {
    Error::Store {
        action,
        object: "the references".to_owned(),
        store: "the shards".to_owned(),
        source: Box::new(error),
    }
}

pub(super) fn failed(error: Error) -> EngineError {
    EngineError::Unavailable {
        action: SEARCH,
        reason: error.to_string(),
    }
}

pub(super) fn time(at: Timestamp) -> SystemTime {
    SystemTime::UNIX_EPOCH + units::Duration(at.0).to_std()
}
