//! The claim of a cluster on its store.
//!
//! The first cluster that uses a store writes a [`Marker`] there. Each coordinator compares it with its own cluster. The marker
//! also stops nodes that a restore or a recovery has replaced, which may still form a majority among themselves.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use meson_artifacts::{BlobStore, Digest, Marker};
use meson_consensus::{ConsensusNode, Members, NodeId};
use meson_engine::Engine;
use meson_engine::bootstrap::new_incarnation;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::config::{Config, ConfigError};
use crate::notes::Notes;

const CHECK_EVERY: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// A coordinator starts without the store after this time.
const START_WITHIN: Duration = Duration::from_secs(3);
const EMPTIED: &str = "it has lost the file cluster.json, so earlier logs and artifacts may be missing; mount or restore the store, or run `mesond take-store` to continue without them";

/// This node, and the store in its configuration.
pub(crate) struct Claim {
    pub(crate) blobs: BlobStore,
    pub(crate) notes: Notes,
    node: u64,
    data: PathBuf,
    /// The marker of this cluster, without its id and its nodes.
    own: Marker,
}

impl Claim {
    pub(crate) fn new(config: &Config, blobs: BlobStore) -> anyhow::Result<Self> {
        let mut own = Marker {
            name: config.node.cluster.clone(),
            store: config.store.shown_url(),
            ..Marker::default()
        };
        if let Some(file) = config.secret_file().ok().filter(|it| it.exists()) {
            let secret = meson_protocol::secret::read_or_create(&file, rand::random())?;
            own.fingerprint = Digest::of(&secret.derive("owner of the store")).to_hex();
        }
        let data = config.node.data.clone();
        Ok(Self {
            blobs,
            notes: Notes::read(&data)?,
            node: config.node.id,
            data,
            own,
        })
    }

    /// Returns whether a marker names the cluster of this node.
    pub(crate) fn matches(&self, marker: &Marker) -> bool {
        match &self.notes.id {
            Some(id) => *id == marker.id,
            None => self.own.fingerprint == marker.fingerprint,
        }
    }

    /// Returns the marker for this cluster with these members. It keeps the retired nodes of `last`.
    pub(crate) fn marker(&self, nodes: BTreeMap<u64, String>, last: Option<&Marker>) -> Marker {
        let retired = last
            .filter(|it| self.matches(it))
            .into_iter()
            .flat_map(|it| &it.retired);
        Marker {
            id: self.notes.id.clone().unwrap_or_default(),
            retired: retired.chain(&self.notes.lost).copied().collect(),
            nodes,
            ..self.own.clone()
        }
    }

    fn has_data(&self) -> bool {
        !ConsensusNode::is_new(self.data.join("shards"))
    }

    fn retirement(&self, marker: &Marker) -> Option<String> {
        let is_retired =
            !self.notes.is_drill && self.matches(marker) && marker.retired.contains(&self.node);
        is_retired.then(|| format!(
            "a restore or a recovery has replaced node {}; delete its data, and add this machine with a new number",
            self.node
        ))
    }

    /// Fails if this node was replaced. Succeeds if the store does not answer.
    pub(crate) async fn check_start(&self) -> Result<(), ConfigError> {
        if self.has_data()
            && let Ok(Ok(Some(marker))) = timeout(START_WITHIN, self.blobs.marker()).await
            && let Some(problem) = self.retirement(&marker)
        {
            return Err(ConfigError::Argument(problem));
        }
        Ok(())
    }

    /// Returns whether this node has no data, and the store belongs to a cluster of other `members`. Enough such nodes would
    /// otherwise found a second cluster, because the existing one does not answer them.
    pub(crate) async fn is_added_to(&self, members: &Members) -> bool {
        if self.has_data() {
            return false;
        }
        let Ok(Ok(Some(marker))) = timeout(START_WITHIN, self.blobs.marker()).await else {
            return false;
        };
        let is_listed = |node: &u64| members.contains_key(&NodeId::new(*node));
        self.matches(&marker)
            && !marker.nodes.contains_key(&self.node)
            && marker.nodes.keys().any(is_listed)
    }

    /// Returns why this node should not use the store. A node without data begins a new cluster, unless it `joins`.
    pub(crate) async fn problem(&self, joins: bool) -> anyhow::Result<Option<String>> {
        Ok(match self.blobs.marker().await? {
            Some(marker) if !self.matches(&marker) => Some(foreign(&marker)),
            Some(marker) if !joins && !self.has_data() => Some(format!(
                "it belongs to the existing cluster {:?}, and this node has no data; give a new cluster its own `url` in [store], or restore a backup first",
                marker.name
            )),
            Some(marker) => self.retirement(&marker),
            None => self.has_marked().then(|| EMPTIED.to_owned()),
        })
    }

    fn has_marked(&self) -> bool {
        self.notes.marked.as_ref() == Some(&self.own.store)
    }

    /// Replaces the notes, if they differ.
    async fn note(&mut self, notes: Notes) -> anyhow::Result<()> {
        if notes != self.notes {
            let data = self.data.clone();
            self.notes =
                tokio::task::spawn_blocking(move || notes.write(&data).map(|()| notes)).await??;
        }
        Ok(())
    }

    /// Adopts a store without an owner, and keeps the marker up to date. Returns the reason when this node must stop.
    pub(crate) async fn maintain(
        mut self,
        engine: Engine,
        warnings: watch::Sender<Vec<String>>,
    ) -> String {
        loop {
            let marker = match self.renew(&engine).await {
                Ok(marker) => marker,
                Err(error) => {
                    // The health of the node shows problems of the store and of shards.
                    tracing::debug!(%error, "cannot check the owner of the store");
                    sleep(RETRY_AFTER).await;
                    continue;
                }
            };
            if let Some(reason) = marker.as_ref().and_then(|it| self.retirement(it)) {
                return reason;
            }
            let problem = match marker {
                None => Some(format!("the store may be empty: {EMPTIED}")),
                Some(marker) if self.matches(&marker) => None,
                Some(marker) => Some(format!(
                    "nothing is deleted in the store: {}",
                    foreign(&marker)
                )),
            };
            if warnings
                .send_replace(Vec::from_iter(problem.clone()))
                .is_empty()
                && let Some(problem) = problem
            {
                tracing::error!(problem, "the store does not belong to this cluster");
            }
            sleep(CHECK_EVERY).await;
        }
    }

    /// Returns the marker. `None`: it has disappeared, for example because a folder is not mounted.
    async fn renew(&mut self, engine: &Engine) -> anyhow::Result<Option<Marker>> {
        let proposed = self.notes.id.clone().unwrap_or_else(new_incarnation);
        let id = Some(engine.cluster_id(proposed).await?);
        self.note(Notes {
            id,
            ..self.notes.clone()
        })
        .await?;
        let (stored, view) = (self.blobs.marker().await?, engine.cluster());
        if stored.is_none() && self.has_marked() {
            return Ok(None);
        }
        let nodes = view.nodes.into_iter().map(|it| (it.id, it.addr));
        let wanted = self.marker(nodes.collect(), stored.as_ref());
        let stored = match stored {
            Some(stored) => stored,
            None if self.blobs.create_marker(&wanted).await? => wanted.clone(),
            None => anyhow::bail!("another node has just written the marker"),
        };
        if self.matches(&stored) {
            let marked = Some(self.own.store.clone());
            self.note(Notes {
                marked,
                ..self.notes.clone()
            })
            .await?;
        }
        // Nodes may differ about the members, so only one of them writes those.
        let is_writer = view
            .shards
            .first()
            .is_some_and(|it| it.leader == Some(self.node));
        let is_outdated = stored.retired != wanted.retired || (is_writer && stored != wanted);
        if is_outdated && self.matches(&stored) && self.retirement(&stored).is_none() {
            self.blobs.replace_marker(&wanted).await?;
        }
        Ok(Some(stored))
    }
}

pub(crate) fn foreign(marker: &Marker) -> String {
    format!(
        "it belongs to another cluster, named {:?}; use another `url` in [store], or run `mesond take-store` if that cluster no longer uses it",
        marker.name
    )
}

/// Runs `mesond take-store`.
pub(crate) async fn take(path: &Path, node: Option<u64>) -> anyhow::Result<()> {
    let config = Config::read(path, node)?;
    let claim = Claim::new(&config, BlobStore::open(&config.store)?)?;
    let refusal = match claim.notes {
        Notes { is_drill: true, .. } => "this node is a drill; restore the backup without --drill",
        Notes { id: None, .. } => "this node has not worked in a cluster yet; start it first",
        _ => "",
    };
    if !refusal.is_empty() {
        return Err(ConfigError::Argument(format!("cannot take the store: {refusal}")).into());
    }
    let last = claim.blobs.marker().await.unwrap_or_default();
    let marker = claim.marker(BTreeMap::new(), last.as_ref());
    claim
        .blobs
        .replace_marker(&marker)
        .await
        .context("cannot take the store")?;
    println!(
        "the store belongs to the cluster {:?}, which will delete all files there that it does not use",
        marker.name
    );
    Ok(())
}
