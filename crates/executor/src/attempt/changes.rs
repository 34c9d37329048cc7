//! Waits until a step changes a file or a folder, with inotify.
//!
//! The kernel reports no write from another machine or through mapped memory. So each wait also has a time limit.

use std::collections::HashMap;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};
use tokio::net::unix::pipe;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::mutex::lock;

/// A new entry of a folder.
pub(crate) const CREATED: AddWatchFlags =
    AddWatchFlags::IN_CREATE.union(AddWatchFlags::IN_MOVED_TO);
/// The same, or a write. A file that is replaced loses a link, which is an attribute.
pub(crate) const WRITTEN: AddWatchFlags = CREATED
    .union(AddWatchFlags::IN_MODIFY)
    .union(AddWatchFlags::IN_ATTRIB);
/// The length of a wait if the user has no watches left.
const WITHOUT_WATCH: Duration = Duration::from_millis(100);

/// All attempts share one instance of inotify, because a user may have only a few. The first wait creates it.
#[derive(Debug, Default)]
pub struct Changes(OnceLock<Option<Arc<Watches>>>);

#[derive(Debug)]
struct Watches {
    inotify: Inotify,
    /// Each watch has one event, at the latest when its file is deleted.
    waiting: Mutex<HashMap<WatchDescriptor, CancellationToken>>,
}

impl Changes {
    /// Returns a wait for the first change after this call. So call it before you look at the file.
    pub(crate) fn next(
        &self,
        path: &Path,
        kind: AddWatchFlags,
        limit: Duration,
    ) -> impl Future<Output = ()> + use<> {
        let watches = self.0.get_or_init(Watches::start).as_ref();
        let (change, limit) = match watches.and_then(|it| it.add(path, kind)) {
            Some(change) => (change, limit),
            None => (CancellationToken::new(), WITHOUT_WATCH),
        };
        async move { drop(timeout(limit, change.cancelled()).await) }
    }
}

impl Watches {
    fn start() -> Option<Arc<Self>> {
        let watches = Arc::new(Self {
            inotify: Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK).ok()?,
            waiting: Mutex::default(),
        });
        tokio::spawn(Arc::clone(&watches).follow());
        Some(watches)
    }

    fn add(&self, path: &Path, kind: AddWatchFlags) -> Option<CancellationToken> {
        let mut waiting = lock(&self.waiting);
        let flags = kind | AddWatchFlags::IN_ONESHOT | AddWatchFlags::IN_DONT_FOLLOW;
        let watch = self.inotify.add_watch(path, flags).ok()?;
        Some(waiting.entry(watch).or_default().clone())
    }

    async fn follow(self: Arc<Self>) -> io::Result<()> {
        // It becomes readable like a pipe. `AsyncFd` would need unsafe code.
        let copy = self.inotify.as_fd().try_clone_to_owned()?;
        let events = pipe::Receiver::from_owned_fd_unchecked(copy)?;
        loop {
            events.readable().await?;
            let read = match events.try_io(|| Ok(self.inotify.read_events()?)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                read => read?,
            };
            for event in read {
                let mut waiting = lock(&self.waiting);
                if let Some(change) = waiting.remove(&event.wd) {
                    change.cancel();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::attempt::folder::Folder;

    #[tokio::test]
    async fn only_a_change_ends_the_wait() {
        let (root, changes) = (tempfile::tempdir().unwrap(), Changes::default());
        let folder = Folder::open(root.path()).unwrap();
        let (file, other) = (folder.entry("a"), folder.entry("b"));
        let write = || fs::write(&file, "1");
        let replace = || fs::write(&other, "2").and_then(|()| fs::rename(&other, &file));
        for (path, kind, change) in [
            (&folder.entry("."), CREATED, &write as &dyn Fn() -> _),
            (&file, WRITTEN, &write),
            (&file, WRITTEN, &replace),
        ] {
            let mut wait = Box::pin(changes.next(path, kind, Duration::from_hours(1)));
            assert!(timeout(2 * WITHOUT_WATCH, &mut wait).await.is_err());
            change().unwrap();
            timeout(Duration::from_mins(1), wait).await.unwrap();
        }
    }
}
