//! The agent's state on disk, below `work_dir/meta`. A restarted agent uses it to find its
//! executors.
//!
//! ```text
//! meta/lock                                held while an agent uses the directory
//! meta/port                                the HTTP port, the same after a restart
//! meta/agent.json                          the agent's id and what it registered
//! meta/frameworks/FW/framework.json
//! meta/frameworks/FW/runs/CONTAINER.json   one executor's run
//! meta/frameworks/FW/tasks/TASK.json       one task and its unacknowledged updates
//! ```
//!
//! Each line of a file is a version of its record, and the last complete one is valid. So a crash
//! leaves either the old or the new version. Files are created and replaced atomically. Only the
//! agent's id is synced to disk. The rest is useless after a crash of the machine, because the
//! executors are gone, too.

use std::fmt::Write as _;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

/// A file of this size is replaced instead of extended.
const MAX_FILE_BYTES: u64 = 64 << 10;

/// Cannot read or write the agent's state.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error(
        "cannot use the work directory '{path}': another agent uses it; stop that agent or use another directory"
    )]
    InUse { path: PathBuf },
    #[error("cannot {action} '{path}': {source}")]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error(
        "cannot read the agent's state in '{path}': {source}; remove the directory 'meta' to start without it"
    )]
    Corrupt {
        path: PathBuf,
        source: serde_json::Error,
    },
}

type Result<T> = std::result::Result<T, StoreError>;

fn io_error<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> StoreError + 'a {
    move |source| StoreError::Io {
        action,
        path: path.to_owned(),
        source,
    }
}

/// Converts an id to a file name. Special characters are written as `%XX`.
fn file_name(id: &str) -> String {
    let mut name = String::with_capacity(id.len() + 5);
    for byte in id.bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_') {
            name.push(char::from(byte));
        } else {
            // Writing to a string cannot fail.
            let _ = write!(name, "%{byte:02X}");
        }
    }
    // File names can have 255 bytes. An id of 255 bytes can be three times as long after this
    // conversion.
    if name.len() > 200 {
        use sha2::Digest;
        let digest = hex::encode(sha2::Sha256::digest(id.as_bytes()));
        name.truncate(100);
        name.push('~');
        name.push_str(&digest);
    }
    name
}

/// The directory `work_dir/meta`, locked.
#[derive(Debug)]
pub(crate) struct Store {
    meta: PathBuf,
    /// A lock (flock) that is held until the process ends.
    _lock: File,
}

/// The records of one framework.
#[derive(Debug)]
pub(crate) struct Loaded<F, R, T> {
    pub(crate) framework: F,
    pub(crate) runs: Vec<R>,
    pub(crate) tasks: Vec<T>,
}

impl Store {
    /// Opens and locks the directory. Creates it if it does not exist.
    pub(crate) fn open(work_dir: &Path) -> Result<Self> {
        let meta = work_dir.join("meta");
        let frameworks = meta.join("frameworks");
        fs::create_dir_all(&frameworks).map_err(io_error("create", &frameworks))?;
        let path = meta.join("lock");
        let lock = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .map_err(io_error("open", &path))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { meta, _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(StoreError::InUse {
                path: work_dir.to_owned(),
            }),
            Err(TryLockError::Error(source)) => Err(io_error("lock", &path)(source)),
        }
    }

    fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
        let bytes = match fs::read(path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(io_error("read", path)(error)),
        };
        let mut lines = bytes.rsplit(|byte| *byte == b'\n');
        let last = lines.find(|line| serde_json::from_slice::<IgnoredAny>(line).is_ok());
        serde_json::from_slice(last.unwrap_or(&bytes))
            .map(Some)
            .map_err(|source| StoreError::Corrupt {
                path: path.to_owned(),
                source,
            })
    }

    fn write<T: Serialize>(path: &Path, value: &T, durable: bool) -> Result<()> {
        let bytes = serde_json::to_vec(value).map_err(|source| StoreError::Corrupt {
            path: path.to_owned(),
            source,
        })?;
        // ext4 starts a write to disk for each replaced file (`auto_da_alloc` in ext4(5)), which delays launches.
        if !durable
            && let Ok(mut file) = File::options().append(true).open(path)
            && file.metadata().is_ok_and(|it| it.len() < MAX_FILE_BYTES)
        {
            let line = [b"\n", &bytes[..]].concat();
            return file.write_all(&line).map_err(io_error("write", path));
        }
        let partial = path.with_extension("partial");
        let create = || {
            let mut file = File::create(&partial)?;
            file.write_all(&bytes)?;
            if durable {
                file.sync_all()?;
            }
            Ok(())
        };
        match create() {
            // The folder is created with its first file.
            Err(error) if io::Error::kind(&error) == io::ErrorKind::NotFound => {
                let parent = path.parent().unwrap_or(path);
                fs::create_dir_all(parent).map_err(io_error("create", parent))?;
                create().map_err(io_error("write", &partial))?;
            }
            result => result.map_err(io_error("write", &partial))?,
        }
        fs::rename(&partial, path).map_err(io_error("replace", path))?;
        if durable && let Some(parent) = path.parent() {
            File::open(parent)
                .and_then(|folder| folder.sync_all())
                .map_err(io_error("sync", parent))?;
        }
        Ok(())
    }

    fn remove(path: &Path) -> Result<()> {
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(io_error("remove", path)(error))
            }
            _ => Ok(()),
        }
    }

    /// Returns the port of the earlier run.
    pub(crate) fn port(&self) -> Result<Option<u16>> {
        Self::read(&self.meta.join("port"))
    }

    pub(crate) fn set_port(&self, port: u16) -> Result<()> {
        Self::write(&self.meta.join("port"), &port, true)
    }

    /// Returns the agent's description. `None` if it never registered.
    pub(crate) fn agent<T: DeserializeOwned>(&self) -> Result<Option<T>> {
        Self::read(&self.meta.join("agent.json"))
    }

    /// Saves the agent's description and syncs it to disk.
    pub(crate) fn set_agent<T: Serialize>(&self, agent: &T) -> Result<()> {
        Self::write(&self.meta.join("agent.json"), agent, true)
    }

    fn framework_dir(&self, framework: &str) -> PathBuf {
        self.meta.join("frameworks").join(file_name(framework))
    }

    fn run_file(&self, framework: &str, container: &str) -> PathBuf {
        let name = file_name(container) + ".json";
        self.framework_dir(framework).join("runs").join(name)
    }

    fn task_file(&self, framework: &str, task: &str) -> PathBuf {
        let name = file_name(task) + ".json";
        self.framework_dir(framework).join("tasks").join(name)
    }

    pub(crate) fn set_framework<T: Serialize>(&self, framework: &str, record: &T) -> Result<()> {
        let path = self.framework_dir(framework).join("framework.json");
        Self::write(&path, record, false)
    }

    /// Saves the record of one run of an executor.
    pub(crate) fn set_run<T: Serialize>(
        &self,
        framework: &str,
        container: &str,
        record: &T,
    ) -> Result<()> {
        Self::write(&self.run_file(framework, container), record, false)
    }

    pub(crate) fn set_task<T: Serialize>(
        &self,
        framework: &str,
        task: &str,
        record: &T,
    ) -> Result<()> {
        Self::write(&self.task_file(framework, task), record, false)
    }

    pub(crate) fn remove_run(&self, framework: &str, container: &str) -> Result<()> {
        Self::remove(&self.run_file(framework, container))
    }

    pub(crate) fn remove_task(&self, framework: &str, task: &str) -> Result<()> {
        Self::remove(&self.task_file(framework, task))
    }

    /// Deletes a framework with its runs and tasks.
    pub(crate) fn remove_framework(&self, framework: &str) -> Result<()> {
        let path = self.framework_dir(framework);
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(io_error("remove", &path)(error))
            }
            _ => Ok(()),
        }
    }

    /// Deletes everything except the port. The agent will register as a new one.
    pub(crate) fn clear(&self) -> Result<()> {
        // The description is deleted first. Without it, the rest is ignored.
        Self::remove(&self.meta.join("agent.json"))?;
        let frameworks = self.meta.join("frameworks");
        fs::remove_dir_all(&frameworks).map_err(io_error("remove", &frameworks))?;
        fs::create_dir_all(&frameworks).map_err(io_error("create", &frameworks))
    }

    /// Reads the records of all frameworks.
    pub(crate) fn load<F, R, T>(&self) -> Result<Vec<Loaded<F, R, T>>>
    where
        F: DeserializeOwned,
        R: DeserializeOwned,
        T: DeserializeOwned,
    {
        let mut loaded = Vec::new();
        for folder in listed(&self.meta.join("frameworks"))? {
            // The framework was being created or deleted, and had no processes.
            let Some(framework) = Self::read(&folder.join("framework.json"))? else {
                continue;
            };
            loaded.push(Loaded {
                framework,
                runs: read_all(&folder.join("runs"))?,
                tasks: read_all(&folder.join("tasks"))?,
            });
        }
        Ok(loaded)
    }
}

/// Returns the paths in a folder, sorted by name. Empty if the folder does not exist.
fn listed(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(io_error("list", folder)(error)),
    };
    let mut paths = entries
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<io::Result<Vec<_>>>()
        .map_err(io_error("list", folder))?;
    paths.sort();
    Ok(paths)
}

fn read_all<T: DeserializeOwned>(folder: &Path) -> Result<Vec<T>> {
    let mut records = Vec::new();
    for path in listed(folder)? {
        // Other files are incomplete: the agent crashed while writing them.
        if path
            .extension()
            .is_some_and(|extension| extension == "json")
        {
            records.extend(Store::read(&path)?);
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_cannot_share_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        let first = Store::open(dir.path()).unwrap();
        let error = Store::open(dir.path()).unwrap_err();
        assert!(matches!(error, StoreError::InUse { .. }));
        assert!(error.to_string().contains("another agent"));
        drop(first);
        Store::open(dir.path()).unwrap();
    }

    #[test]
    fn saved_records_are_loaded_until_removed() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        store.set_framework("fw", &"framework").unwrap();
        store.set_run("fw", "c-1", &1).unwrap();
        store.set_run("fw", "c-2", &2).unwrap();
        store.set_task("fw", "t/../1", &"one").unwrap();
        store.set_task("fw", "t2", &"two").unwrap();
        store.remove_task("fw", "t2").unwrap();
        store.remove_run("fw", "c-1").unwrap();
        store.set_framework("other", &"gone").unwrap();
        store.remove_framework("other").unwrap();

        let loaded = store.load::<String, u32, String>().unwrap();
        assert_eq!(loaded.len(), 1);
        assert_eq!(loaded[0].framework, "framework");
        assert_eq!(loaded[0].runs, vec![2]);
        assert_eq!(loaded[0].tasks, vec!["one".to_owned()]);
    }

    #[test]
    fn incomplete_files_are_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        store.set_framework("fw", &1).unwrap();
        store.set_task("fw", "t", &1).unwrap();
        let partial = store.task_file("fw", "t").with_extension("partial");
        fs::write(partial, "{").unwrap();
        let loaded = store.load::<u32, u32, u32>().unwrap();
        assert_eq!(loaded[0].tasks, vec![1]);
    }

    #[test]
    fn last_complete_version_is_loaded() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let path = store.task_file("fw", "t");
        for version in ["first", "second", "interrupted"] {
            store.set_task("fw", "t", &version).unwrap();
        }
        let bytes = fs::read(&path).unwrap();
        fs::write(&path, &bytes[..bytes.len() - 3]).unwrap();
        assert_eq!(Store::read::<String>(&path).unwrap().unwrap(), "second");

        for version in 0..200 {
            let record = format!("{version:1000}");
            store.set_task("fw", "t", &record).unwrap();
            assert_eq!(Store::read(&path).unwrap(), Some(record));
        }
        assert!(fs::metadata(&path).unwrap().len() < 2 * MAX_FILE_BYTES);
    }

    #[test]
    fn errors_name_the_damaged_file() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        fs::write(store.meta.join("agent.json"), "{").unwrap();
        let error = store.agent::<u32>().unwrap_err().to_string();
        assert!(error.contains("agent.json"), "{error}");
    }

    #[test]
    fn clearing_keeps_only_the_port() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        store.set_port(5051).unwrap();
        store.set_agent(&"S1").unwrap();
        store.set_framework("fw", &1).unwrap();
        store.clear().unwrap();
        assert_eq!(store.port().unwrap(), Some(5051));
        assert_eq!(store.agent::<String>().unwrap(), None);
        assert!(store.load::<u32, u32, u32>().unwrap().is_empty());
    }

    #[test]
    fn file_names_are_short_and_unique() {
        assert_eq!(file_name("a.b/c"), "a%2Eb%2Fc");
        let long = "é".repeat(127);
        assert!(file_name(&long).len() < 200);
        assert_ne!(file_name(&long), file_name(&(long.clone() + "x")));
        assert_ne!(file_name(".."), "..");
    }
}
