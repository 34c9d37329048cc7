//! Fills the working directory with a large project.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use futures::StreamExt;
use meson_artifacts::project::{Index, Part};
use meson_artifacts::{BlobRef, BlobSource, Cache, Cached, Digest, Error, Wanted};

use super::Attempt;
use super::retention::{keeps_project, remove_old};
use crate::client::downloads::Inputs;
use crate::failure::TaskFailure;
use crate::runtimes::reuse::tree::Tree;
use crate::setup::storage::{blocking, not_unpacked, now};

/// Parts that are downloaded at a time.
const PARALLEL: usize = 8;

/// The working directory must be empty. `bundle` is the digest of the index.
pub(super) async fn unpack(
    attempt: &Attempt<'_>,
    bundle: &str,
    index: Index,
) -> Result<(), TaskFailure> {
    let (context, payload) = (attempt.context, attempt.payload);
    let is_kept = attempt.home.is_none() && attempt.is_in_sandbox && keeps_project(payload);
    let work = attempt.layout.work();
    let failed = |error: Error| not_unpacked(bundle, &error);
    let spare = match is_kept {
        true => context.retention.take_project(payload, &index),
        false => None,
    };
    let folder = work.clone();
    let begin = move || -> io::Result<(Tree, Vec<Part>)> {
        if let Some((spare, mut tree)) = spare {
            // An escaped process may have written since the last attempt, so all files are checked now.
            if let Ok(missing) = tree.reduce_to(&spare, &index)
                && fs::rename(&spare, &folder).is_ok()
            {
                return Ok((tree, missing));
            }
            let _ = remove_old(&spare);
        }
        let mut tree = Tree::new(&folder)?;
        let missing = tree.reduce_to(&folder, &index)?;
        Ok((tree, missing))
    };
    let (mut tree, missing) = blocking(begin)
        .await?
        .map_err(|error| failed(unlisted(&work, error)))?;
    let source = Inputs::of_project(attempt.coordinators, payload);
    let mut downloads = Vec::new();
    for part in missing {
        downloads.push(Box::pin(download(&context.storage.parts, &source, part)));
    }
    let mut downloads = futures::stream::iter(downloads).buffered(PARALLEL);
    while let Some(downloaded) = downloads.next().await {
        let ((key, cached), folder) = (downloaded.map_err(failed)?, work.clone());
        let add = move || -> Result<Tree, Error> {
            let files = Part::unpack(cached.path(), &folder)?;
            tree.add(&folder, key, files)
                .map_err(|error| unlisted(&folder, error))?;
            Ok(tree)
        };
        tree = blocking(add).await?.map_err(failed)?;
    }
    attempt.files.set_project(tree, is_kept);
    Ok(())
}

/// Returns the key and the file of a part.
async fn download(
    cache: &Arc<Cache>,
    source: &Inputs<'_>,
    part: Part,
) -> Result<(Digest, Cached), Error> {
    let wanted = Wanted::new(&part.as_cached(), "part", source.scope());
    let cached = cache
        .get_with(&wanted, now(), |path| part.fetch(source, path))
        .await;
    if let Err(Error::Mismatch { expected, .. }) = &cached {
        // The next submission then sends this chunk again.
        source.find_damage(&BlobRef::file(*expected, 0)).await;
    }
    Ok((part.key(), cached?))
}

fn unlisted(folder: &Path, source: io::Error) -> Error {
    Error::Io {
        action: "list",
        path: folder.to_owned(),
        source,
    }
}
