//! Collects the facts with which the [judge](mod@meson_core::run::judge) compares earlier work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meson_artifacts::project::{self, Index, Part};
use meson_artifacts::{Digest, bundle};
use meson_core::ids::RunId;
use meson_core::run::Reads;
use meson_core::run::judge::{Change, Files, Present};
use meson_protocol::{shell, stamps};
use tokio::time::timeout;

use super::bundles;
use crate::foundation::error::EngineError;
use crate::routing::Node;

type Digests = BTreeMap<String, Digest>;

/// The time for reading the changed chunks of a project, before a step runs again instead.
const CHUNKS_WITHIN: Duration = Duration::from_secs(600);

/// Returns the files that differ between two bundles. `None` stands for a run without files.
pub(crate) async fn files(
    node: &Node,
    old: Option<&str>,
    new: Option<&str>,
) -> Result<Files, EngineError> {
    let Some([old, new]) = file_digests(node, [old, new], CHUNKS_WITHIN).await? else {
        return Ok(None);
    };
    let change = |path: &String| match (old.get(path), new.get(path)) {
        (None, _) => Some(Change::Added),
        (_, None) => Some(Change::Removed),
        (old, new) => (old != new).then_some(Change::Edited),
    };
    let paths = old.keys().chain(new.keys());
    let changes = paths.filter_map(|it| Some((it.clone(), change(it)?)));
    Ok(Some(Arc::new(changes.collect())))
}

/// Returns the digests of the files in two bundles, without some that are equal. `None`: a bundle cannot be read in this time.
pub(crate) async fn file_digests(
    node: &Node,
    pair: [Option<&str>; 2],
    within: Duration,
) -> Result<Option<[Digests; 2]>, EngineError> {
    if pair[0] == pair[1] {
        return Ok(Some(Default::default()));
    }
    let mut packed = [Bytes::new(), Bytes::new()];
    for (packed, digest) in packed.iter_mut().zip(pair) {
        let Some(digest) = digest else { continue };
        *packed = match Box::pin(bundles::read(node, digest)).await {
            Err(EngineError::BundleNotFound { .. }) => return Ok(None),
            read => read?,
        };
    }
    let [old, new] = &packed;
    let read = async {
        Some([
            unshared(node, old, new).await?,
            unshared(node, new, old).await?,
        ])
    };
    Ok(timeout(within, Box::pin(read)).await.ok().flatten())
}

/// Returns the files of a bundle, without the parts that `other` has too.
async fn unshared(node: &Node, packed: &Bytes, other: &Bytes) -> Option<Digests> {
    let warn = |error: &meson_artifacts::Error| {
        tracing::warn!(%error, "cannot compare the files of a bundle");
    };
    let files = if let Some(mut index) = Index::decode(packed).inspect_err(warn).ok()? {
        let other = Index::decode(other).ok()?.unwrap_or_default();
        let shared = BTreeSet::from_iter(other.parts.iter().map(Part::key));
        index.parts.retain(|it| !shared.contains(&it.key()));
        let (stores, digest) = (node.options().stores.as_ref()?, Digest::of(packed));
        let found = stores.project(stores.nearest(), "", &digest).await;
        project::digests(found.inspect_err(warn).ok()??.blob.store, &index).await
    } else {
        let packed = packed.clone();
        // It fails while the runtime is stopping.
        let digests = meson_consensus::blocking(move || bundle::digests(&packed));
        digests.await.ok()?
    };
    files.inspect_err(warn).ok()
}

/// The variables and paths that some records name.
#[derive(Default)]
pub(crate) struct Wanted {
    shells: BTreeSet<String>,
    paths: BTreeSet<String>,
    /// The run whose variables the attempts without a record have got.
    pub(crate) earlier: Option<RunId>,
}

impl Wanted {
    pub(crate) fn of<'r>(records: impl IntoIterator<Item = &'r Reads>) -> Self {
        let mut wanted = Self::default();
        for reads in records {
            wanted.shells.insert(reads.shell.clone());
            let read = reads.outside.keys().chain(reads.packages.keys());
            wanted.paths.extend(read.chain(&reads.written).cloned());
        }
        wanted
    }

    /// Returns their state for a run. Only `mesond dev` can see them.
    pub(crate) async fn look(self, node: &Node, run: &RunId, files: Files) -> Present {
        let key = node.secret().name_key();
        let mut present = Present {
            files,
            key: Some(key.clone()),
            ..Present::default()
        };
        let Some((folder, run)) = node.options().shells.clone().zip(Some(run.clone())) else {
            return present;
        };
        present.has_shell = true;
        let looked = meson_consensus::blocking(move || {
            let now = shell::Version::of(&shell::read(&folder, &run));
            let stored = self.shells.into_iter().filter(|it| !it.is_empty());
            let stored = stored.filter_map(|id| Some((shell::Version::load(&folder, &id)?, id)));
            let earlier = self.earlier.map(|it| shell::read(&folder, &it));
            let earlier = earlier.map(|it| (shell::Version::of(&it), String::new()));
            let variables = stored
                .chain(earlier)
                .map(|(then, id)| (id, then.changes(&now)));
            let (stamps, mut finder) = (self.paths.into_iter(), stamps::Finder::new(key));
            let stamps = stamps.filter_map(|path| finder.stamp(&path).map(|it| (path, it)));
            (variables.collect(), stamps.collect())
        });
        (present.variables, present.stamps) = looked.await.unwrap_or_default();
        present
    }
}
