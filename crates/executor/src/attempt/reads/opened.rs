//! Notes the files that any process opens in a folder, with inotify: <https://man7.org/linux/man-pages/man7/inotify.7.html>.

use std::collections::HashMap;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::{fs, io};

use meson_core::run::reads::Paths;
use nix::errno::Errno;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};
use tokio::net::unix::pipe;

use crate::mutex::lock;

/// A file that is moved away may be read under its new name.
const USES: AddWatchFlags = AddWatchFlags::IN_OPEN.union(AddWatchFlags::IN_MOVED_FROM);

/// All attempts share one instance of inotify, because a user may have only a few.
#[derive(Debug, Default)]
pub struct Watcher {
    inotify: OnceLock<Option<Inotify>>,
    folders: Mutex<HashMap<WatchDescriptor, Folder>>,
}

#[derive(Debug)]
struct Folder {
    /// Its path in the project, with a final `/`. Empty for the root.
    path: String,
    project: Arc<Mutex<Project>>,
    /// Whether the kernel has reported anything for it.
    is_proven: bool,
}

#[derive(Debug, Default)]
struct Project {
    /// Its files and folders. Other names are the step's own: they differ between its attempts, and can contain a secret.
    /// True: it is a folder.
    paths: HashMap<String, bool>,
    opened: Paths,
}

impl Watcher {
    /// Needs a runtime for the first call.
    fn inotify(self: &Arc<Self>) -> Option<&Inotify> {
        let start = || {
            let inotify = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK).ok()?;
            let copy = inotify.as_fd().try_clone_to_owned().ok()?;
            let events = pipe::Receiver::from_owned_fd_unchecked(copy).ok()?;
            tokio::spawn(Arc::clone(self).follow(events));
            Some(inotify)
        };
        self.inotify.get_or_init(start).as_ref()
    }

    /// Keeps the queue of the kernel from running over.
    async fn follow(self: Arc<Self>, events: pipe::Receiver) -> io::Result<()> {
        loop {
            events.readable().await?;
            let _ = events.try_io(|| {
                self.drain();
                Err::<(), _>(io::ErrorKind::WouldBlock.into())
            });
            // The queue holds 16,384 events by default, and joins equal neighbors.
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    }

    fn drain(&self) {
        let Some(inotify) = self.inotify.get().and_then(Option::as_ref) else {
            return;
        };
        let mut folders = lock(&self.folders);
        let is_complete = loop {
            let events = match inotify.read_events() {
                Ok(events) => events,
                Err(error) => break error == Errno::EAGAIN,
            };
            if events
                .iter()
                .any(|it| it.mask.contains(AddWatchFlags::IN_Q_OVERFLOW))
            {
                break false;
            }
            for event in events {
                let Some(folder) = folders.get_mut(&event.wd) else {
                    continue;
                };
                folder.is_proven = true;
                // The files of a folder that has moved keep their watch.
                if let Some(name) = event
                    .name
                    .filter(|_| !event.mask.contains(AddWatchFlags::IN_ISDIR))
                {
                    let path = format!("{}{}", folder.path, name.to_string_lossy());
                    let mut project = lock(&folder.project);
                    if project.paths.contains_key(&path) {
                        project.opened.add(&path);
                    }
                }
            }
        };
        for folder in folders.values().filter(|_| !is_complete) {
            lock(&folder.project).opened = Paths::all();
        }
    }
}

/// The watches of one project.
#[derive(Debug, Default)]
pub(super) struct Opened {
    watcher: Option<Arc<Watcher>>,
    watches: Vec<WatchDescriptor>,
    project: Arc<Mutex<Project>>,
}

impl Opened {
    /// Replaces the earlier watches. If a folder cannot be watched, all files count as opened.
    pub(super) fn watch(&mut self, watcher: &Arc<Watcher>, root: &Path) {
        self.stop();
        self.watcher = Some(Arc::clone(watcher));
        if self.add_watches(watcher, root).is_none() {
            lock(&self.project).opened = Paths::all();
        }
    }

    fn add_watches(&mut self, watcher: &Arc<Watcher>, root: &Path) -> Option<()> {
        let (inotify, mut left) = (watcher.inotify()?, vec![String::new()]);
        while let Some(path) = left.pop() {
            let (folder, mut folders) = (root.join(&path), lock(&watcher.folders));
            let watch = inotify
                .add_watch(&folder, USES | AddWatchFlags::IN_DONT_FOLLOW)
                .ok()?;
            self.watches.push(watch);
            let (project, is_proven) = (Arc::clone(&self.project), false);
            folders.insert(
                watch,
                Folder {
                    path: path.clone(),
                    project,
                    is_proven,
                },
            );
            drop(folders);
            for entry in fs::read_dir(folder).ok()? {
                let entry = entry.ok()?;
                let name = entry.file_name().to_string_lossy().into_owned();
                let is_folder = entry.file_type().ok()?.is_dir();
                lock(&self.project)
                    .paths
                    .insert(format!("{path}{name}"), is_folder);
                if is_folder {
                    left.push(format!("{path}{name}/"));
                }
            }
        }
        // Some file systems accept a watch, and report nothing. The listing has opened the root.
        watcher.drain();
        let is_proven = lock(&watcher.folders).get(self.watches.first()?)?.is_proven;
        is_proven.then_some(())
    }

    pub(super) fn paths(&self) -> Paths {
        let Some(watcher) = &self.watcher else {
            return Paths::default();
        };
        watcher.drain();
        lock(&self.project).opened.clone()
    }

    /// Returns whether the project had a file or folder before the step started.
    pub(super) fn had(&self, path: &str) -> bool {
        lock(&self.project).paths.contains_key(path)
    }

    pub(super) fn had_file(&self, path: &str) -> bool {
        lock(&self.project).paths.get(path) == Some(&false)
    }

    fn stop(&mut self) {
        let Some(watcher) = &self.watcher else { return };
        watcher.drain();
        for watch in self.watches.drain(..) {
            // The next attempt may have got the folder already, and with it the same watch.
            let mut folders = lock(&watcher.folders);
            let is_own = folders
                .get(&watch)
                .is_some_and(|it| Arc::ptr_eq(&it.project, &self.project));
            if is_own && let Some(Some(inotify)) = watcher.inotify.get() {
                folders.remove(&watch);
                // It fails for a deleted folder.
                let _ = inotify.rm_watch(watch);
            }
        }
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        self.stop();
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn opened_by(watcher: &Arc<Watcher>, script: &str) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("d")).unwrap();
        for file in ["a", "b", "d/c"] {
            fs::write(root.path().join(file), "1").unwrap();
        }
        let mut opened = Opened::default();
        opened.watch(watcher, root.path());
        let mut shell = Command::new("sh");
        let done = shell.args(["-c", script]).current_dir(root.path()).output();
        assert!(done.unwrap().status.success());
        opened.paths().iter().map(str::to_owned).collect()
    }

    #[tokio::test]
    async fn files_of_any_program_are_noted() {
        let watcher = Arc::default();
        assert_eq!(opened_by(&watcher, "cat a; ls d; echo >new >d/new"), ["a"]);
        assert_eq!(opened_by(&watcher, "mv d e; cat e/c; mv b e"), ["b", "d/c"]);
        assert!(lock(&watcher.folders).is_empty());
    }

    #[tokio::test]
    async fn end_of_an_attempt_leaves_the_watches_of_the_next() {
        let (root, watcher) = (tempfile::tempdir().unwrap(), Arc::default());
        fs::write(root.path().join("a"), "1").unwrap();
        let [mut first, mut next] = [(); 2].map(|()| Opened::default());
        first.watch(&watcher, root.path());
        next.watch(&watcher, root.path());
        drop(first);
        fs::read(root.path().join("a")).unwrap();
        assert!(next.paths().names("a"));
    }

    #[tokio::test]
    async fn without_inotify_all_files_count() {
        let watcher = Arc::new(Watcher {
            inotify: None.into(),
            ..Watcher::default()
        });
        assert_eq!(opened_by(&watcher, "true"), [""]);
    }

    #[tokio::test]
    async fn after_lost_events_all_files_count() {
        let limit = fs::read_to_string("/proc/sys/fs/inotify/max_queued_events").unwrap();
        let script = format!("for _ in $(seq {}); do : <a <b; done", limit.trim());
        assert_eq!(opened_by(&Arc::default(), &script), [""]);
    }
}
