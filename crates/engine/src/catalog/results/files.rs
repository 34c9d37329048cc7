//! Checks that a run can read the files of an earlier result.

use std::collections::BTreeSet;

use futures::TryStreamExt;
use meson_artifacts::{Area, Digest, Found, Store, Stores};
use meson_core::owner::Owner;
use meson_core::residency::Residency;

use crate::catalog::owners;
use crate::cluster::Cluster;
use crate::foundation::layout::ShardKey;
use crate::machine::Reader;

/// Files of one result that are checked at a time.
const PARALLEL: usize = 8;

/// The step that would reuse a result.
pub(crate) struct Recipient {
    /// The owner of its run, and its own.
    pub(crate) owners: [Owner; 2],
    pub(crate) residency: Residency,
    /// The regions of its pools, in order of preference.
    pub(crate) regions: Vec<String>,
}

impl Recipient {
    /// Completes when the files are where the step would have stored them. So the loss of their first region no longer
    /// affects the run. The error is the reason why one cannot be read.
    pub(crate) async fn receive(
        &self,
        node: &Cluster,
        files: &BTreeSet<Digest>,
    ) -> Result<(), String> {
        let Some(stores) = &node.options().stores else {
            return Ok(());
        };
        let (target, hidden) = (self.target(node, stores), &self.hidden(node).await?);
        let receive = |file: Digest| async move {
            let start = target.unwrap_or_else(|| stores.any_up());
            // The client of the only store would repeat its request for minutes.
            let found = tokio::select! {
                biased;
                () = start.down(), if !stores.are_several() => Err("the store is down".to_owned()),
                found = Box::pin(self.locate(stores, start, hidden, &file)) => found,
            };
            let found = match found {
                Ok(Some(found)) => found,
                Ok(None) => return Err("no store has them".to_owned()),
                Err(cause) if stores.are_several() => return Err(cause),
                // A new attempt would have to wait for the same store.
                Err(_) => return Ok(()),
            };
            match target {
                Some(to) => stores
                    .bring_all(&found, to)
                    .await
                    .map_err(|it| it.to_string()),
                None => Ok(()),
            }
        };
        let files = futures::stream::iter(files.iter().copied().map(Ok));
        files.try_for_each_concurrent(PARALLEL, receive).await
    }

    /// Returns the store for the step's own files. `None`: it is down.
    fn target<'s>(&self, node: &Cluster, stores: &'s Stores) -> Option<&'s Store> {
        self.regions
            .iter()
            .filter_map(|it| node.data_place(it, &self.residency).ok())
            .map(|it| stores.of(&it.store))
            .find(|it| it.is_up() && !it.is_closed())
    }

    /// Returns the keys of the other private owners. Their equal files are of no use to the run.
    async fn hidden(&self, node: &Cluster) -> Result<BTreeSet<String>, String> {
        let Some(shard) = node.shard_at(&ShardKey::cluster()) else {
            return Ok(BTreeSet::new());
        };
        let all = Reader::local(&shard)
            .await
            .and_then(|it| owners::in_replica(&it));
        let mut all = all.map_err(|it| it.to_string())?.0;
        all.retain(|owner, it| it.private && !self.owners.contains(owner));
        Ok(all.keys().map(Owner::key).collect())
    }

    async fn locate(
        &self,
        stores: &Stores,
        start: &Store,
        hidden: &BTreeSet<String>,
        file: &Digest,
    ) -> Result<Option<Found>, String> {
        let own = &Area::name(&self.owners[0].area_key(), &self.residency);
        let allows = |area: &str| !hidden.contains(Area(area).key()) && self.stays_in(Area(area));
        let find = |store: Store| async move {
            let Some(blob) = store.blobs.in_area(own).locate(file, allows).await? else {
                return Ok(None);
            };
            // The list of a large file may come from memory, although the store has lost its content.
            let piece = blob
                .list
                .as_ref()
                .and_then(|it| it.content.first().copied());
            let exists = match piece {
                Some(piece) => blob.store.size(&piece.digest).await?.is_some(),
                None => true,
            };
            Ok::<_, meson_artifacts::Error>(exists.then_some(Found { store, blob }))
        };
        stores
            .search(start, find)
            .await
            .map_err(|it| it.to_string())
    }

    /// Returns whether the run is confined at least as narrowly as an area.
    fn stays_in(&self, area: Area<'_>) -> bool {
        match self.residency.is_anywhere() {
            true => area.regions().is_empty(),
            false => self.residency.iter().all(|it| area.allows(it)),
        }
    }
}
