//! The claim of a cluster on its stores.
//!
//! The first cluster that uses a store writes a [`Marker`] there. Each coordinator compares it with its own cluster. The marker
//! also stops nodes that a restore or a recovery has replaced, which may still form a majority among themselves.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use futures::future::{join_all, select_all};
use meson_artifacts::{Digest, Gate, Marker, Store, Stores};
use meson_consensus::{ConsensusNode, Members, NodeId};
use meson_engine::bootstrap::new_incarnation;
use meson_engine::{Engine, new_store_id};
use meson_protocol::api::KnownStore;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::config::{Config, ConfigError};
use crate::notes::Notes;

const CHECK_EVERY: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// A coordinator starts without the store after this time.
const START_WITHIN: Duration = Duration::from_secs(3);
const EMPTIED: &str = "it has lost the file cluster.json, so earlier logs and artifacts may be missing; mount or restore the store, or run `mesond take-store` to continue without them";

/// This node, and the stores in its configuration.
pub(crate) struct Claim {
    pub(crate) stores: Stores,
    pub(crate) notes: Notes,
    node: u64,
    data: PathBuf,
    /// The marker of this cluster, without its id, its store and its nodes.
    own: Marker,
}

impl Claim {
    pub(crate) fn new(config: &Config, stores: Stores) -> anyhow::Result<Self> {
        Self::with_notes(config, stores, Notes::read(&config.node.data)?)
    }

    pub(crate) fn with_notes(
        config: &Config,
        stores: Stores,
        notes: Notes,
    ) -> anyhow::Result<Self> {
        let mut own = Marker {
            name: config.node.cluster.clone(),
            ..Marker::default()
        };
        if let Some(file) = config.secret_file().ok().filter(|it| it.exists()) {
            let secret = meson_protocol::secret::read_or_create(&file, rand::random())?;
            own.fingerprint = Digest::of(&secret.derive("owner of the store")).to_hex();
        }
        let data = config.node.data.clone();
        Ok(Self {
            stores,
            notes,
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

    /// Returns the marker for this cluster with these members. It keeps the retired nodes and the origin of `last`.
    pub(crate) fn marker(
        &self,
        store: &Store,
        nodes: BTreeMap<u64, String>,
        last: Option<&Marker>,
    ) -> Marker {
        let last = last.filter(|it| self.matches(it));
        let retired = last.into_iter().flat_map(|it| &it.retired);
        Marker {
            id: self.notes.id.clone().unwrap_or_default(),
            retired: retired.chain(&self.notes.lost).copied().collect(),
            origin: last.and_then(|it| it.origin.clone()),
            nodes,
            store: store.blobs.url().to_owned(),
            ..self.own.clone()
        }
    }

    pub(crate) fn has_data(&self) -> bool {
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

    /// Returns the markers of the stores that answer soon.
    async fn markers(&self) -> Vec<Marker> {
        let reads = self
            .stores
            .all()
            .iter()
            .map(|it| timeout(START_WITHIN, it.blobs.marker()));
        join_all(reads)
            .await
            .into_iter()
            .filter_map(|it| it.ok()?.ok()?)
            .collect()
    }

    /// Decides whether a node without data joins, and sets that in the configuration. Fails if this node was replaced. Succeeds
    /// if no store answers.
    pub(crate) async fn admit(&self, config: &mut Config) -> Result<(), ConfigError> {
        if let Some(cluster) = config.cluster.as_mut().filter(|it| !it.join) {
            cluster.join = self.is_added_to(&cluster.members()).await;
        }
        let joins = config.cluster.as_ref().is_some_and(|it| it.join);
        if (joins || self.has_data())
            && let Some(problem) = self
                .markers()
                .await
                .iter()
                .find_map(|it| self.retirement(it))
        {
            return Err(ConfigError::Argument(problem));
        }
        Ok(())
    }

    /// Returns whether this node has no data, and the store belongs to a cluster of other `members`. Enough such nodes would
    /// otherwise found a second cluster, because the existing one does not answer them.
    async fn is_added_to(&self, members: &Members) -> bool {
        if self.has_data() {
            return false;
        }
        let is_listed = |node: &u64| members.contains_key(&NodeId::new(*node));
        self.markers().await.iter().any(|marker| {
            self.matches(marker)
                && !(marker.nodes.contains_key(&self.node) && marker.nodes.keys().all(is_listed))
                && marker.nodes.keys().any(is_listed)
        })
    }

    /// Returns the nodes that the cluster of this node has replaced, according to the stores that answer soon.
    pub(crate) async fn retired_nodes(&self) -> Vec<u64> {
        let mut markers = self.markers().await;
        markers.retain(|it| {
            !self.notes.is_drill && self.matches(it) && !it.retired.contains(&self.node)
        });
        markers.into_iter().flat_map(|it| it.retired).collect()
    }

    pub(crate) async fn names_other_nodes(&self) -> bool {
        let markers = self.markers().await;
        markers
            .iter()
            .any(|it| self.matches(it) && it.nodes.len() > 1)
    }

    /// Returns the problem with the owner of the store. With `founds`, this node would begin a new cluster.
    pub(crate) async fn problem(
        &self,
        store: &Store,
        founds: bool,
    ) -> anyhow::Result<Option<String>> {
        Ok(match store.blobs.marker().await? {
            Some(marker) if !self.matches(&marker) => Some(self.foreign(&marker)),
            Some(marker) if founds => Some(format!(
                "it belongs to the existing cluster {:?}, and this node has no data; give a new cluster its own `url` in [store], or restore a backup first",
                marker.name
            )),
            Some(_) => None,
            None => self.has_marked(store).then(|| EMPTIED.to_owned()),
        })
    }

    /// Explains a marker that does not match.
    pub(crate) fn foreign(&self, marker: &Marker) -> String {
        if marker.name == self.own.name {
            return format!(
                "it belongs to a cluster that is also named {:?}, so this node may have started without its data; stop it, and mount or restore its data folder; a separate cluster needs another `url` in [store]; only if the files in the store may be deleted, run `mesond take-store`",
                marker.name
            );
        }
        format!(
            "it belongs to another cluster, named {:?}; use another `url` in [store], or run `mesond take-store` if that cluster no longer uses it; if this node belonged to that cluster, stop it instead, and mount or restore its data folder",
            marker.name
        )
    }

    pub(crate) fn has_marked(&self, store: &Store) -> bool {
        self.notes
            .marked_stores
            .get(&store.section())
            .is_some_and(|it| it == store.blobs.url())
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
        &mut self,
        engine: Engine,
        warnings: watch::Sender<Vec<String>>,
    ) -> String {
        let mut problems = BTreeMap::new();
        let mut gates = Vec::from_iter(self.stores.all().iter().map(Store::gate));
        loop {
            let mut pause = CHECK_EVERY;
            for store in self.stores.clone().all() {
                let marker = match self.renew(store, &engine).await {
                    Ok(marker) => marker,
                    Err(error) => {
                        // The health of the node shows problems of the store and of shards.
                        tracing::debug!(%error, "cannot check the owner of the store");
                        pause = RETRY_AFTER;
                        continue;
                    }
                };
                if let Some(reason) = marker.as_ref().and_then(|it| self.retirement(it)) {
                    return reason;
                }
                let name = store.name();
                let problem = match marker {
                    None if store.is_closed() && !engine.is_changing_shape() => Some(format!(
                        "the {name} is retired and empty; remove its section, and restart this node"
                    )),
                    // The check of the store reports that.
                    _ if is_shut(store) => None,
                    None => Some(format!("the {name} may be empty: {EMPTIED}")),
                    Some(marker) if self.matches(&marker) => None,
                    Some(marker) => Some(format!(
                        "nothing is deleted in the {name}: {}",
                        self.foreign(&marker)
                    )),
                };
                if let (None, Some(problem)) =
                    (problems.insert(name, problem.clone()).flatten(), problem)
                {
                    tracing::error!(problem, "the store does not belong to this cluster");
                }
            }
            warnings.send_replace(problems.values().flatten().cloned().collect());
            tokio::select! {
                () = sleep(pause) => {}
                _ = select_all(gates.iter_mut().map(|it| Box::pin(it.changed()))) => {}
            }
        }
    }

    /// Returns the marker. `None`: it has disappeared, for example because a folder is not mounted.
    async fn renew(&mut self, store: &Store, engine: &Engine) -> anyhow::Result<Option<Marker>> {
        let proposed = self.notes.id.clone().unwrap_or_else(new_incarnation);
        let id = Some(engine.cluster_id(proposed).await?);
        // Requests to a new store wait until the cluster has agreed on it.
        let _ = timeout(
            CHECK_EVERY,
            store.gate().wait_for(|it| *it != Gate::Undecided),
        )
        .await;
        self.note(Notes {
            id,
            stores: engine.settings().await?.stores,
            ..self.notes.clone()
        })
        .await?;
        let (stored, view) = (
            timeout(CHECK_EVERY, store.blobs.marker()).await??,
            engine.cluster(),
        );
        let is_emptied = stored.is_none() && self.has_marked(store);
        store.set_unmarked(is_emptied && self.stores.are_several() && !is_shut(store));
        if is_emptied || is_shut(store) {
            return Ok(stored);
        }
        let nodes = view.nodes.into_iter().map(|it| (it.id, it.addr));
        let wanted = self.marker(store, nodes.collect(), stored.as_ref());
        let stored = match stored {
            Some(stored) => stored,
            None if store.blobs.create_marker(&wanted).await? => wanted.clone(),
            None => anyhow::bail!("another node has just written the marker"),
        };
        if self.matches(&stored) {
            engine.give_up(&stored.retired);
            let mut notes = self.notes.clone();
            notes
                .marked_stores
                .insert(store.section(), wanted.store.clone());
            self.note(notes).await?;
        }
        // Nodes may differ about the members, so only one of them writes those.
        let is_writer = view
            .shards
            .first()
            .is_some_and(|it| it.leader == Some(self.node));
        let is_outdated = stored.retired != wanted.retired || (is_writer && stored != wanted);
        if is_outdated && self.matches(&stored) && self.retirement(&stored).is_none() {
            store.blobs.replace_marker(&wanted).await?;
        }
        Ok(Some(stored))
    }
}

fn is_shut(store: &Store) -> bool {
    matches!(*store.gate().borrow(), Gate::Closed(_))
}

/// Runs `mesond take-store`.
pub(crate) async fn take(path: &Path, node: Option<u64>) -> anyhow::Result<()> {
    let config = Config::read(path, node)?;
    let claim = Claim::new(&config, config.open_stores()?)?;
    let refusal = match claim.notes {
        Notes { is_drill: true, .. } => "this node is a drill; restore the backup without --drill",
        Notes { id: None, .. } => "this node has not worked in a cluster yet; start it first",
        _ => "",
    };
    if !refusal.is_empty() {
        return Err(ConfigError::Argument(format!("cannot take the store: {refusal}")).into());
    }
    for store in claim.stores.all() {
        let name = store.name();
        let last = store.blobs.marker().await.unwrap_or_default();
        let marker = claim.marker(store, BTreeMap::new(), last.as_ref());
        let known = KnownStore::find(&claim.notes.stores, &store.section(), store.blobs.place());
        let take = async {
            store.blobs.replace_marker(&marker).await?;
            // With the id of the cluster's store, a folder that only this node sees would pass for it.
            match store.blobs.id().await {
                Ok(found)
                    if known
                        .is_none_or(|known| found.as_ref().is_some_and(|it| it.id == known.id)) =>
                {
                    Ok(())
                }
                Ok(_) | Err(meson_artifacts::Error::Config { .. }) => {
                    store.blobs.replace_id(&new_store_id(known)).await
                }
                Err(error) => Err(error),
            }
        };
        take.await
            .with_context(|| format!("cannot take the {name}"))?;
        println!(
            "the {name} belongs to the cluster {:?}, which will delete all files there that it does not use",
            marker.name
        );
    }
    Ok(())
}
