//! Compares the files of objects with the stores.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt;
use meson_artifacts::{Digest, Stores};

use super::gaps::Problem;
use super::objects::{Files, Object};
use crate::catalog::copies::{PARALLEL, files_of_bundle};
use crate::foundation::error::EngineError;
use crate::machine::{Reader, codec};
use crate::routing::Leader;

/// The result of a check.
pub(super) struct Findings {
    /// For each object, the worst problem of its files.
    pub(super) problems: Vec<Option<Problem>>,
    /// The files that need another copy, and can be read.
    pub(super) single: BTreeSet<Digest>,
}

/// Checks objects in the present state of their shard. The stores are not asked about the blobs in `redundant`.
pub(super) async fn check(
    leader: &Leader,
    stores: &Stores,
    objects: &[Object],
    redundant: &BTreeSet<Digest>,
) -> Findings {
    let all = Box::pin(read(leader, objects)).await;
    let all = all.unwrap_or_else(|error| objects.iter().map(|_| Err(error.clone())).collect());
    let mut digests = BTreeSet::<Digest>::new();
    for files in all.iter().flatten() {
        digests.extend(files.blobs.union(&files.earlier));
    }
    let digests = futures::stream::iter(&digests - redundant);
    let found: BTreeMap<Digest, Option<Problem>> = digests
        .map(|digest: Digest| async move { (digest, problem_of(stores, digest).await) })
        .buffer_unordered(PARALLEL)
        .collect()
        .await;
    let problems = objects.iter().zip(all).map(|(object, files)| match files {
        Ok(files) => worst(object, &files, &found),
        Err(error) => {
            tracing::debug!(%object, %error, "cannot list the files of an object");
            Some(Problem::Unreadable)
        }
    });
    let single = found.iter().filter(|it| *it.1 == Some(Problem::Single));
    Findings {
        problems: problems.collect(),
        single: single.map(|it| *it.0).collect(),
    }
}

/// Returns the files of each object. Those of its bundle are among the blobs.
async fn read(
    leader: &Leader,
    objects: &[Object],
) -> Result<Vec<Result<Files, EngineError>>, EngineError> {
    let reader = Reader::local(&leader.shard).await?;
    let (node, objects) = (leader.node.clone(), objects.to_vec());
    let all = meson_consensus::blocking(move || {
        Vec::from_iter(objects.iter().map(|it| it.files(&node, &reader)))
    });
    let mut all = all.await.map_err(codec)?;
    let bundles = BTreeSet::from_iter(all.iter().flatten().filter_map(|it| it.bundle.clone()));
    for bundle in bundles {
        let code = Box::pin(files_of_bundle(&leader.node, &bundle)).await;
        for entry in &mut all {
            if let Ok(files) = entry
                && files.bundle.as_ref() == Some(&bundle)
            {
                match &code {
                    Ok(code) => files.blobs.extend(code),
                    Err(error) => *entry = Err(error.clone()),
                }
            }
        }
    }
    Ok(all)
}

async fn problem_of(stores: &Stores, digest: Digest) -> Option<Problem> {
    match Box::pin(stores.shortages(&digest)).await {
        Ok(Some(shortages)) => (!shortages.is_empty()).then_some(Problem::Single),
        Ok(None) => Some(Problem::Lost),
        Err(_) => Some(Problem::Unreadable),
    }
}

/// Only logs the loss of a file that no new work needs. No action could end that problem.
fn worst(
    object: &Object,
    files: &Files,
    found: &BTreeMap<Digest, Option<Problem>>,
) -> Option<Problem> {
    let mut worst = None;
    for file in files.blobs.union(&files.earlier) {
        let problem = found.get(file).copied().flatten();
        if problem == Some(Problem::Lost) && !(files.is_current && files.blobs.contains(file)) {
            tracing::info!(%object, %file, "an earlier file has no copy left");
        } else {
            worst = worst.max(problem);
        }
    }
    worst
}
