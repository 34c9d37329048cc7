//! Decides which errors of the database are damage, and finds the damaged file.
//!
//! Damage is a wrong checksum, a block that cannot be decoded, a missing file, or a file that the disk fails to read twice. Other
//! I/O errors may pass, and a value that does not deserialize may be the same on all nodes. So neither counts.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::{Mutex, OnceLock},
};

use fjall::{Error, LsmError};

use super::{KEYSPACES, StoreError, dir, journal, lock, seal, tables};
use crate::{
    blocking::paced,
    errors::{DAMAGE_RUNBOOK, FileError, OpenError, is_lost_data},
    options::Options,
};

type Reaction = Box<dyn Fn(&str) + Send + Sync>;

/// The known damage of a database. It does not keep the database open.
pub(crate) struct Damage {
    database: PathBuf,
    found: Mutex<Option<String>>,
    /// Whether an error has caused a search of all tables. It is locked until the node has reacted, so that no other reader
    /// reports the damage as an ordinary failure first.
    has_searched: Mutex<bool>,
    reaction: OnceLock<Reaction>,
}

/// What an error shows about the files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Evidence {
    Nothing,
    /// It causes one search.
    Suspicion,
    /// It causes a search each time, because the disk may have got worse.
    FailedRead,
    Proof,
}

fn evidence(error: &Error) -> Evidence {
    match error {
        Error::Io(error) | Error::Storage(LsmError::Io(error)) => match error.kind() {
            // A file may be missing or too short.
            ErrorKind::NotFound | ErrorKind::UnexpectedEof | ErrorKind::InvalidInput => {
                Evidence::Suspicion
            }
            _ if is_lost_data(error) => Evidence::FailedRead,
            _ => Evidence::Nothing,
        },
        Error::JournalRecovery(_)
        | Error::Decompress(_)
        | Error::InvalidTrailer
        | Error::InvalidTag(_)
        | Error::Unrecoverable
        | Error::Storage(
            LsmError::ChecksumMismatch { .. }
            | LsmError::Decompress(_)
            | LsmError::InvalidHeader(_)
            | LsmError::InvalidTrailer
            | LsmError::InvalidTag(_)
            | LsmError::Unrecoverable,
        ) => Evidence::Proof,
        // For example `Poisoned`: a compaction has failed, and fjall does not keep the cause.
        _ => Evidence::Suspicion,
    }
}

impl Damage {
    pub(super) fn new(database: &Path) -> Self {
        Self {
            database: database.to_owned(),
            found: Mutex::default(),
            has_searched: Mutex::default(),
            reaction: OnceLock::new(),
        }
    }

    /// Returns the file and its problem.
    pub(crate) fn found(&self) -> Option<String> {
        lock(&self.found).clone()
    }

    /// Sets the function that gets each finding, including one that exists already.
    pub(crate) fn react(&self, reaction: impl Fn(&str) + Send + Sync + 'static) {
        let reaction = self.reaction.get_or_init(|| Box::new(reaction));
        if let Some(reason) = self.found() {
            reaction(&reason);
        }
    }

    fn report(&self, reason: &str) {
        tracing::error!(reason, "the database is damaged");
        *lock(&self.found) = Some(reason.to_owned());
        if let Some(reaction) = self.reaction.get() {
            reaction(reason);
        }
    }

    /// Converts an error of the open database. Each one must pass here.
    pub(super) fn convert(&self, action: impl Into<String>, error: Error) -> StoreError {
        match self.examine(&error) {
            Some(reason) => StoreError::new(action, format!("{reason}; see {DAMAGE_RUNBOOK}")),
            None => StoreError::new(action, error),
        }
    }

    /// Reports and returns the damage behind an error. At the first sign of damage, blocks the thread to read the tables.
    pub(super) fn examine(&self, error: &Error) -> Option<String> {
        let evidence = evidence(error);
        if evidence == Evidence::Nothing {
            return None;
        }
        let mut has_searched = lock(&self.has_searched);
        if self.found().is_none() && (evidence != Evidence::Suspicion || !*has_searched) {
            *has_searched = true;
            match tables::check(&self.database) {
                Err(FileError::Damaged(reason)) => self.report(&reason),
                _ if evidence == Evidence::Proof => self.report(&format!(
                    "a read in {} returned damaged data ({error}), but no damaged table was found",
                    self.database.display()
                )),
                _ => {}
            }
        }
        self.found()
    }

    /// Returns the damage instead of the error that it has caused while the directory was opened.
    pub(crate) fn explain(&self, root: &Path, error: OpenError) -> OpenError {
        self.found()
            .map_or(error, |reason| FileError::Damaged(reason).at(root))
    }

    /// Reads the files at a limited rate. If they are intact, an earlier finding was a passing fault, and is forgotten.
    pub(crate) async fn scrub(&self, with_journal: bool) -> Result<(), FileError> {
        let checked = self.read_files(with_journal).await;
        let mut has_searched = lock(&self.has_searched);
        match &checked {
            Ok(()) => (*has_searched, *lock(&self.found)) = (false, None),
            Err(FileError::Damaged(reason)) => self.report(reason),
            Err(FileError::Unreadable(_)) => {}
        }
        checked
    }

    async fn read_files(&self, with_journal: bool) -> Result<(), FileError> {
        let stopped = |error| FileError::unreadable(&self.database, &io::Error::other(error));
        let database = self.database.clone();
        let listed = paced(move || {
            // A folder that is not mounted is not damaged.
            std::fs::metadata(&database).map_err(|it| FileError::unreadable(&database, &it))?;
            if with_journal {
                check_journal(&database)?;
            }
            tables::list(&database)
        });
        for table in listed.await.map_err(stopped)?? {
            paced(move || table.check()).await.map_err(stopped)??;
        }
        Ok(())
    }
}

fn check_journal(database: &Path) -> Result<(), FileError> {
    for (_, path) in journal::files(database).unwrap_or_default() {
        tables::uncache(&path);
    }
    // In a journal that grows, the last batch can look like a gap before the later ones. The next look gets past it.
    tables::confirmed(
        || match journal::check(database).and_then(|_| seal::check(database)) {
            Ok(()) => Ok(()),
            Err(journal::Error::Io(error)) => Err(FileError::unreadable(database, &error)),
            Err(journal::Error::Damaged { path, at, .. }) => Err(FileError::Damaged(format!(
                "the journal {} is damaged at byte {at}",
                path.display()
            ))),
            Err(error) => Err(FileError::Damaged(error.to_string())),
        },
    )
}

/// Reads the journal and all tables of a data directory, and changes nothing. The node may be running. Blocks the thread.
///
/// # Errors
/// The directory is damaged, marked as unfit, or unreadable. Or it belongs to another node than the `options`.
pub fn check_directory(root: &Path, options: &Options) -> Result<(), OpenError> {
    if dir::is_new(root) {
        return Ok(());
    }
    let node = dir::node_folder(root);
    dir::check_parts(root, &node)?;
    match dir::check(root, &node, options) {
        // A start adds the shards of new groups first.
        Ok(_) | Err(OpenError::OtherShards { .. }) => {}
        Err(error) => return Err(error),
    }
    let database = node.join(dir::DATABASE);
    let check = || {
        if tables::keyspaces(&database)?.len() <= KEYSPACES.len() {
            let reason = format!("a keyspace of {} is missing", database.display());
            return Err(FileError::Damaged(reason));
        }
        check_journal(&database)?;
        tables::check(&database)
    };
    check().map_err(|error| error.at(root))
}

#[cfg(test)]
mod tests {
    use std::{fs, sync::Arc};

    use super::*;
    use crate::{
        ids::{ClusterId, NodeId, ShardId},
        store::{Store, keys},
    };

    const SHARD: ShardId = ShardId::new(0);

    fn open(root: &Path) -> Result<Arc<Store>, OpenError> {
        Store::open(root, &options(1)).map(Arc::new)
    }

    fn options(node: u64) -> Options {
        Options::single(ClusterId::new("test"), NodeId::new(node), 1)
    }

    /// Returns a store with one table of state, and the file of that table.
    fn with_table(root: &Path) -> (Arc<Store>, PathBuf) {
        let store = open(root).unwrap();
        store
            .state
            .insert(keys::state(SHARD, 0, b"key"), "value")
            .unwrap();
        store.state.rotate_memtable_and_wait().unwrap();
        let mut tables = fs::read_dir(root.join("node/db/keyspaces/3/tables")).unwrap();
        (store, tables.next().unwrap().unwrap().path())
    }

    fn flip(path: &Path, at: usize) {
        let mut bytes = fs::read(path).unwrap();
        bytes[at] ^= 1;
        fs::write(path, bytes).unwrap();
    }

    fn assert_names(error: impl ToString, path: &Path) {
        let error = error.to_string();
        assert!(error.contains(path.to_str().unwrap()), "{error}");
    }

    #[tokio::test]
    async fn reads_and_scrubs_name_the_damaged_table() {
        let root = tempfile::tempdir().unwrap();
        let (store, table) = with_table(root.path());
        let (view, base) = (
            store.state_snapshot(SHARD).unwrap(),
            store.state_base(SHARD, 0),
        );
        flip(&table, 40);
        assert_names(view.get(b"key").unwrap_err(), &table);
        assert_names(base.get(b"key").unwrap_err(), &table);
        assert_names(base.scan(b"", None).next().unwrap().unwrap_err(), &table);
        assert_names(
            view.write_backup(|_| true, &mut io::sink()).unwrap_err(),
            &table,
        );
        assert_names(
            check_directory(root.path(), &options(1)).unwrap_err(),
            &table,
        );

        flip(&table, 40);
        store.damage.scrub(true).await.unwrap();
        assert_eq!(store.damage.found(), None);
        check_directory(root.path(), &options(1)).unwrap();
        let other = check_directory(root.path(), &options(2));
        assert!(
            matches!(other, Err(OpenError::OtherNode { .. })),
            "{other:?}"
        );

        // The block cache hides this damage from reads.
        view.get(b"key").unwrap();
        flip(&table, 40);
        view.get(b"key").unwrap();
        assert_names(store.damage.scrub(false).await.unwrap_err(), &table);
        assert_names(store.damage.found().unwrap(), &table);
    }

    #[test]
    fn poisoned_database_is_damaged_only_if_a_table_is() {
        let root = tempfile::tempdir().unwrap();
        let (store, table) = with_table(root.path());
        let found = |error| {
            let damage = Damage::new(&store.damage.database);
            damage.convert("write", error);
            damage.found()
        };
        assert_eq!(found(Error::Poisoned), None);
        assert_eq!(found(Error::Io(ErrorKind::StorageFull.into())), None);
        flip(&table, 40);
        assert_names(found(Error::Poisoned).unwrap(), &table);
    }

    /// Lets each read at the start of a file fail with `EIO`, because no process has memory there.
    #[cfg(target_os = "linux")]
    fn break_sector(path: &Path) -> io::Error {
        fs::remove_file(path).unwrap();
        std::os::unix::fs::symlink("/proc/self/mem", path).unwrap();
        fs::read(path).unwrap_err()
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn table_that_the_disk_cannot_read_is_damaged() {
        let root = tempfile::tempdir().unwrap();
        let (store, table) = with_table(root.path());
        let passing = io::Error::from(nix::errno::Errno::EIO);
        store.damage.convert("read", Error::Io(passing));
        assert_eq!(store.damage.found(), None);

        store
            .damage
            .convert("read", Error::Io(break_sector(&table)));
        assert_names(store.damage.found().unwrap(), &table);
        let scrubbed = store.damage.scrub(false).await;
        assert!(
            matches!(scrubbed, Err(FileError::Damaged(_))),
            "{scrubbed:?}"
        );
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn directory_that_the_disk_cannot_read_is_damaged() {
        for file in ["identity", "db/keyspaces/3/current"] {
            let root = tempfile::tempdir().unwrap();
            drop(with_table(root.path()));
            break_sector(&root.path().join("node").join(file));
            let error = open(root.path()).map(drop).unwrap_err();
            assert!(error.damage().is_some(), "{file}: {error}");
        }
    }

    #[test]
    fn table_that_a_compaction_replaced_is_not_missing() {
        let root = tempfile::tempdir().unwrap();
        let (store, table) = with_table(root.path());
        let listed = tables::list(&store.damage.database).unwrap();
        store.state.major_compact().unwrap();
        let _ = fs::remove_file(table);
        listed.iter().try_for_each(tables::Table::check).unwrap();
    }

    #[test]
    fn opening_names_a_damaged_file_and_deletes_nothing() {
        let root = tempfile::tempdir().unwrap();
        let (store, table) = with_table(root.path());
        drop(store);
        for path in [
            table.clone(),
            root.path().join("node/db/keyspaces/3/current"),
        ] {
            let whole = fs::read(&path).unwrap();
            for rest in [Some(&whole[..whole.len() / 2]), Some(&whole[..0]), None] {
                match rest {
                    Some(rest) => fs::write(&path, rest).unwrap(),
                    None => fs::remove_file(&path).unwrap(),
                }
                let error = open(root.path()).map(drop).unwrap_err();
                assert!(matches!(error, OpenError::Damaged { .. }), "{error}");
                assert_names(error, &path);
            }
            fs::write(&path, whole).unwrap();
        }
        open(root.path()).unwrap();
        assert!(table.exists());
    }
}
