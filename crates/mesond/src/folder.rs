//! Notices that a mount or a rename has put another folder in the place of the data folder.
//!
//! What a node has concluded about its data holds only for the folder that it has looked at.

use std::fs::{self, File, Metadata, Permissions};
use std::future::poll_fn;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::Duration;

use anyhow::Context;
use serde::{Deserialize, Serialize};

const LOOK_EVERY: Duration = Duration::from_millis(500);

#[derive(Debug, thiserror::Error)]
#[error("another data folder has appeared")]
pub(crate) struct Exchanged;

/// Device and inode.
type Inode = (u64, u64);

fn inode(metadata: &Metadata) -> Inode {
    (metadata.dev(), metadata.ino())
}

fn inode_at(path: &Path) -> Option<Inode> {
    fs::metadata(path).ok().as_ref().map(inode)
}

/// Identifies a data folder and its folder `shards`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stamp(Inode, Option<Inode>);

/// The folder that was at a path when it was opened.
pub(crate) struct DataFolder {
    path: PathBuf,
    handle: File,
    inode: Inode,
}

impl DataFolder {
    /// Creates the folder if it is missing.
    pub(crate) fn open(path: &Path) -> anyhow::Result<Self> {
        // Steps of other users may run on this machine.
        let is_new = !path.exists();
        let handle = fs::create_dir_all(path)
            .and_then(|()| match is_new {
                true => fs::set_permissions(path, Permissions::from_mode(0o700)),
                false => Ok(()),
            })
            .and_then(|()| File::open(path))
            .with_context(|| format!("cannot create the data folder {}", path.display()))?;
        Ok(Self {
            path: path.to_owned(),
            inode: inode(&handle.metadata()?),
            handle,
        })
    }

    /// Returns a path that leads to this folder also after a mount or a rename, as long as `self` lives.
    pub(crate) fn pinned(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.handle.as_raw_fd()).into()
    }

    pub(crate) fn stamp(&self) -> Stamp {
        Stamp(self.inode, inode_at(&self.pinned().join("shards")))
    }

    /// Continues `work` only while this folder is in its place, and has the stamp `judged`, if there is one.
    pub(crate) fn guard<T>(
        &self,
        judged: Option<Stamp>,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = Result<T, Exchanged>> {
        let (mut work, mut looks) = (Box::pin(work), tokio::time::interval(LOOK_EVERY));
        let mut has_warned = false;
        poll_fn(move |context| {
            while looks.poll_tick(context).is_ready() {}
            // Between two renames, a new start would create a folder that is in the way of the second one.
            let Some(present) = inode_at(&self.path) else {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(folder = %self.path.display(), "the data folder is gone; put it back, or create an empty one");
                }
                return Poll::Pending;
            };
            if present != self.inode || judged.is_some_and(|it| it != self.stamp()) {
                return Poll::Ready(Err(Exchanged));
            }
            work.as_mut().poll(context).map(Ok)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn work_never_reaches_a_folder_that_has_returned() {
        let root = tempfile::tempdir().unwrap();
        let (data, away) = (root.path().join("data"), root.path().join("away"));
        let folder = DataFolder::open(&data).unwrap();
        let judged = Some(folder.stamp());
        assert!(folder.guard(judged, ready(())).await.is_ok());
        fs::create_dir(data.join("shards")).unwrap();
        assert!(folder.guard(judged, ready(())).await.is_err());
        assert!(folder.guard(None, ready(())).await.is_ok());

        let judged = Some(folder.stamp());
        let mut waiting = Box::pin(folder.guard(None, ready(())));
        fs::rename(&data, &away).unwrap();
        assert!(waiting.as_mut().now_or_never().is_none());
        let returned = DataFolder::open(&data).unwrap();
        assert!(waiting.await.is_err());
        assert!(returned.guard(judged, ready(())).await.is_err());

        fs::write(folder.pinned().join("late"), "").unwrap();
        assert!(away.join("late").exists() && !data.join("late").exists());
    }
}
