//! Collects the facts with which the [judge](mod@meson_core::run::judge) compares earlier work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meson_artifacts::project::{self, Index, Part};
use meson_artifacts::{Digest, bundle};
use meson_core::ids::RunId;
use meson_core::run::Questions;
use meson_core::run::judge::{Change, Files, Present, Sights, Site};
use meson_core::run::takeover::Earlier;
use meson_protocol::shell;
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
    Ok(Some(Arc::new(Change::all(&old, &new))))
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

/// Returns the facts for a run, without outside paths and files. Attempts without a record had the variables of `earlier`.
pub(crate) async fn of_shells(
    node: &Node,
    run: &RunId,
    shells: BTreeSet<String>,
    earlier: Option<RunId>,
) -> Present {
    let mut present = Present {
        key: Some(node.secret().name_key()),
        ..Present::default()
    };
    let Some((folder, run)) = node.options().shells.clone().zip(Some(run.clone())) else {
        return present;
    };
    present.has_shell = true;
    let looked = meson_consensus::blocking(move || {
        let now = shell::Version::of(&shell::read(&folder, &run));
        let stored = shells.into_iter().filter(|it| !it.is_empty());
        let stored = stored.filter_map(|id| Some((shell::Version::load(&folder, &id)?, id)));
        let earlier = earlier.map(|it| shell::read(&folder, &it));
        let earlier = earlier.map(|it| (shell::Version::of(&it), String::new()));
        let all = stored.chain(earlier);
        all.map(|(then, id)| (id, then.changes(&now))).collect()
    });
    present.variables = looked.await.unwrap_or_default();
    present
}

pub(crate) fn questions(all: &[Earlier]) -> Questions {
    let mut questions = Questions::default();
    for earlier in all {
        questions.add_run(earlier.plan(), earlier.records());
    }
    questions
}

/// Gives earlier runs the facts for a new run with this bundle. The last two arguments belong to their [`questions`].
pub(crate) async fn add_to(
    node: &Node,
    all: &mut [Earlier],
    run: &RunId,
    bundle: Option<&str>,
    shells: BTreeSet<String>,
    sights: BTreeMap<Site, Sights>,
) -> Result<(), EngineError> {
    for earlier in all {
        let (id, old) = (&earlier.header().id, earlier.header().bundle.as_deref());
        let present = Present {
            files: Box::pin(files(node, old, bundle)).await?,
            sights: sights.clone(),
            ..of_shells(node, run, shells.clone(), Some(id.clone())).await
        };
        earlier.set_present(present);
    }
    Ok(())
}
