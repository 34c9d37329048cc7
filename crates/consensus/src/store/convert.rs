//! Converts a data directory whose records this release cannot read. A [`Conversion`] knows their format.
//!
//! ```text
//!   node/ ── copy ──► converting/ ── convert the state, apply the rest of the log ──► backups ── restore ──► converted/
//! ```
//!
//! The database changes its files when it is opened. So only the copy is opened, and `node/` keeps
//! every byte. One rename creates `converted/`; an interrupted conversion starts again.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
    sync::Arc,
};

use tracing::{info, warn};

use super::{
    Store, StoreError, dir, journal,
    keys::{self, AppliedMark},
    machine::{Applied, Overlay, StateMachine, Transaction},
    restore,
};
use crate::{errors::OpenError, ids::ShardId, options::Options};

/// The folder with the copy. It exists only during a conversion.
const WORK: &str = "converting";
/// The file in the converted folder with the [`journal::fingerprint`] of the original.
const ORIGINAL: &str = "original";
/// The maximum size of the values in one batch.
const BATCH_BYTES: usize = 1 << 20;

/// Translates the records of an earlier format. An error states why a record is invalid.
pub trait Conversion {
    /// Returns whether the stored vote of a shard has the earlier format.
    fn recognizes(&self, vote: &[u8]) -> bool;

    /// Translates a value of the state. `None`: it stays as it is.
    fn value(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>, String>;

    /// Returns the term of a log entry, and the translation of its commands that have an effect.
    fn entry(&self, entry: &[u8]) -> Result<(u64, Vec<Vec<u8>>), String>;

    /// Returns a command that is applied after the log of each shard.
    fn last_command(&self) -> Result<Vec<u8>, String>;
}

/// The converted copy of a data directory. The directory is locked while this value exists.
pub struct Converted {
    root: PathBuf,
    /// The shards that have data, with the term and index of their last log entry.
    shards: BTreeMap<ShardId, (u64, u64)>,
    /// Fields are dropped in order: the database is closed, its files are deleted, and then the
    /// lock is released.
    store: Arc<Store>,
    work: WorkFolder,
    _lock: File,
}

impl Converted {
    /// Converts a copy of a data directory. Returns `None` if the directory is new, or can be opened
    /// as it is. Blocks the thread.
    ///
    /// The state includes log entries that the node had not applied, because they may be committed.
    ///
    /// # Errors
    /// The directory is damaged or in use, or it was changed after an earlier conversion.
    pub fn of(
        root: &Path,
        options: &Options,
        conversion: &dyn Conversion,
        machine: &dyn StateMachine,
    ) -> Result<Option<Self>, OpenError> {
        let original = root.join(dir::NODE);
        if !original.exists() || original.join(dir::READABLE).exists() {
            return Ok(None);
        }
        let lock = dir::lock(root)?;
        let work = WorkFolder::create(root)?;
        if root.join(dir::CONVERTED).exists() {
            return check_original(root).map(|()| None);
        }
        dir::check(root, &original, options)?;
        copy(&original, &work.0.join(dir::NODE))
            .map_err(|error| OpenError::io(root, "copy the database", error))?;
        let store = Store::open(&work.0, options).map_err(|error| work.hide(root, error))?;
        let store = Arc::new(store);
        let damaged = |error: StoreError| OpenError::damaged(root, error);
        let all = (0..options.shards).map(ShardId::new);
        let votes = all
            .clone()
            .map(|shard| store.get_meta(shard, keys::Meta::Vote));
        // Without a vote, the format is unknown. A node stores its first one moments after its first start.
        let Some(vote) = votes.filter_map(Result::transpose).next() else {
            let reason = "no shard has a vote; if this node never had data, delete the directory";
            return Err(OpenError::damaged(root, reason));
        };
        if !conversion.recognizes(&vote.map_err(damaged)?) {
            return dir::mark_readable(&original)
                .map(|()| None)
                .map_err(|error| OpenError::io(root, "mark the database as readable", error));
        }
        info!(dir = %root.display(), "converting the data of an earlier release");
        let mut shards = BTreeMap::new();
        for shard in all {
            let last = convert_shard(&store, shard, conversion, machine).map_err(|error| {
                match store.failures.current() {
                    Some(_) => OpenError::io(root, "write the converted data", error.into()),
                    None => damaged(error),
                }
            })?;
            shards.extend(last.map(|last| (shard, last)));
        }
        Ok(Some(Self {
            root: root.to_owned(),
            shards,
            store,
            work,
            _lock: lock,
        }))
    }

    /// Returns the shards that have data, with the term and index of their last log entry.
    #[must_use]
    pub fn shards(&self) -> &BTreeMap<ShardId, (u64, u64)> {
        &self.shards
    }

    /// Writes and syncs a file for [`ConsensusNode::restore`](crate::ConsensusNode::restore), with
    /// the records that `include` selects by their keys.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write_backup(
        &self,
        shard: ShardId,
        include: impl Fn(&[u8]) -> bool,
        path: &Path,
    ) -> io::Result<()> {
        let mut out = BufWriter::new(File::create(path)?);
        let state = self.store.state_snapshot(shard)?;
        state.write_backup(include, &mut out)?;
        out.flush()?;
        out.get_ref().sync_all()
    }

    /// Makes the converted state the data of the directory, with the members of `options`.
    ///
    /// # Errors
    /// A shard has no data, or the disk is full.
    pub fn install(self, options: &Options) -> Result<(), OpenError> {
        let root = &self.root;
        let io = |action: &'static str| move |source| OpenError::io(root, action, source);
        let mut backups = BTreeMap::new();
        for shard in self.shards.keys() {
            let path = self.work.0.join(format!("shard-{shard}"));
            self.write_backup(*shard, |_| true, &path)
                .map_err(io("write the converted data"))?;
            backups.insert(*shard, vec![path]);
        }
        let restored = self.work.0.join("restored");
        restore(&restored, options, &backups).map_err(|error| self.work.hide(root, error))?;
        let (node, converted) = (restored.join(dir::NODE), root.join(dir::CONVERTED));
        journal::fingerprint(&root.join(dir::NODE).join(dir::DATABASE))
            .and_then(|text| dir::write_file(&node, ORIGINAL, &text))
            .and_then(|()| fs::rename(&node, &converted))
            .and_then(|()| dir::sync_dir(root))
            .map_err(io("put the converted data in place"))?;
        info!(
            converted = %converted.display(),
            original = %root.join(dir::NODE).display(),
            "data converted; the original is unchanged; check your runs before you delete it"
        );
        Ok(())
    }
}

/// Fails if the earlier release has written to the original after its conversion. The converted
/// data would lack these changes.
fn check_original(root: &Path) -> Result<(), OpenError> {
    let (original, converted) = (root.join(dir::NODE), root.join(dir::CONVERTED));
    let io = |error| OpenError::io(root, "compare the converted data with its original", error);
    let then = fs::read_to_string(converted.join(ORIGINAL)).map_err(io)?;
    if journal::fingerprint(&original.join(dir::DATABASE)).map_err(io)? == then {
        return Ok(());
    }
    Err(OpenError::Diverged {
        original,
        converted,
    })
}

/// Converts the state of a shard, and applies the rest of its log. Returns the term and index of
/// the last entry. `None`: the shard is empty.
fn convert_shard(
    store: &Arc<Store>,
    shard: ShardId,
    conversion: &dyn Conversion,
    machine: &dyn StateMachine,
) -> Result<Option<(u64, u64)>, StoreError> {
    let action = "write converted data";
    let state = store.state_snapshot(shard)?;
    let AppliedMark {
        generation,
        mut applied,
    } = state.mark;
    let (mut batch, mut bytes) = (store.batch(), 0);
    for record in state.scan(&[], None) {
        let (key, value) = record?;
        let converted = conversion.value(&key, &value).map_err(|cause| {
            let key = key.escape_ascii();
            StoreError::new(format!("convert {key} in shard {shard}"), cause)
        })?;
        let Some(value) = converted else { continue };
        bytes += value.len();
        batch.insert(&store.state, keys::state(shard, generation, &key), value);
        if bytes >= BATCH_BYTES {
            bytes = 0;
            store.commit_now(std::mem::replace(&mut batch, store.batch()), action)?;
        }
    }
    store.commit_now(batch, action)?;

    let first = applied.map_or(0, |(_, index)| index + 1);
    for (index, item) in (first..).zip(store.log_from(shard, first)) {
        let failed = |cause: String| {
            StoreError::new(format!("convert entry {index} of shard {shard}"), cause)
        };
        let (key, entry) = item
            .into_inner()
            .map_err(|it| store.damage.convert("read the log", it))?;
        if keys::log_index(&key) != Some(index) {
            return Err(failed("it is missing".to_owned()));
        }
        let (term, commands) = conversion.entry(&entry).map_err(failed)?;
        for command in commands {
            apply(store, (shard, generation), machine, &command)?;
        }
        applied = Some((term, index));
    }
    if applied.is_some() {
        let command = conversion.last_command();
        let command = command.map_err(|cause| StoreError::new(action, cause))?;
        apply(store, (shard, generation), machine, &command)?;
    }
    let mark = AppliedMark {
        generation,
        applied,
    };
    let mut batch = store.batch();
    let key = keys::meta(shard, keys::Meta::Applied);
    batch.insert(&store.meta, key, mark.encode());
    store.commit_now(batch, action)?;
    Ok(applied)
}

fn apply(
    store: &Store,
    (shard, generation): (ShardId, u32),
    machine: &dyn StateMachine,
    command: &[u8],
) -> Result<(), StoreError> {
    let action = format!("apply a converted command to shard {shard}");
    let (base, nothing) = (store.state_base(shard, generation), Overlay::new());
    let mut tx = Transaction::new(&base, &nothing);
    let applied = machine.apply(shard, command, &mut tx);
    applied.map_err(|error| StoreError::new(&action, error.cause))?;
    let Applied::Writes(writes) = tx.finish()? else {
        return Ok(());
    };
    let mut batch = store.batch();
    for (key, value) in writes {
        let key = keys::state(shard, generation, &key);
        match value {
            Some(value) => batch.insert(&store.state, key, &value[..]),
            None => batch.remove(&store.state, key),
        }
    }
    store.commit_now(batch, &action)
}

/// Copies a node's folder. Tables and snapshots are large and never change, so they become links.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    let never_change = from.ends_with("tables") || from.ends_with("snapshots");
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let (from, to) = (from.join(&name), to.join(&name));
        if from.is_dir() {
            copy(&from, &to)?;
        } else if !never_change || fs::hard_link(&from, &to).is_err() {
            // `fs::copy` would keep a protection against writes.
            io::copy(&mut File::open(&from)?, &mut File::create(&to)?)?;
        }
    }
    Ok(())
}

/// The folder [`WORK`]. It is deleted with this value.
struct WorkFolder(PathBuf);

impl WorkFolder {
    fn create(root: &Path) -> Result<Self, OpenError> {
        let path = root.join(WORK);
        let io = |error| OpenError::io(root, format!("create the folder {WORK}"), error);
        if path.exists() {
            warn!(folder = %path.display(), "deleting the remains of an interrupted conversion; the original is unchanged");
            fs::remove_dir_all(&path).map_err(io)?;
        }
        fs::create_dir(&path).map_err(io)?;
        Ok(Self(path))
    }

    /// Makes an error about the copy name the original, because the copy is about to be deleted.
    fn hide(&self, root: &Path, error: OpenError) -> OpenError {
        let dir = root.to_owned();
        let original =
            |text: String| text.replace(&self.0.display().to_string(), &root.display().to_string());
        match error {
            OpenError::Damaged { reason, .. } => OpenError::damaged(root, original(reason)),
            OpenError::Unfit { reason, .. } => OpenError::Unfit { dir, reason },
            OpenError::Io { action, source, .. } => OpenError::io(root, action, source),
            other => other,
        }
    }
}

impl Drop for WorkFolder {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            warn!(folder = %self.0.display(), %error, "cannot delete the copy of the database");
        }
    }
}
