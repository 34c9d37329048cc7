//! The data directory: checks that it belongs to this node, and locks it for one process.
//!
//! ```text
//! LOCK              locked (flock) while a process uses the directory
//! node/identity     cluster, node, number of shards, format version
//! node/db/          the database
//! node/snapshots/   snapshots that are being received
//! node/unfit        exists if the directory must not be used any more; contains the reason
//! node/seal         with node/reached: what the journal must contain
//! node/readable     exists if the database is known to need no conversion
//! converted/        replaces `node/` after a conversion, and has the same files
//! ```
//!
//! `node/` is created under another name and then renamed. So a crash during the first start leaves
//! nothing that an operator has to delete.

use std::{
    fs::{self, File, TryLockError},
    io::{self, Write},
    path::{Path, PathBuf},
};

use fjall::PersistMode;
use serde::{Deserialize, Serialize};

use super::{KEYSPACES, journal, open_database, open_keyspace};
use crate::{
    errors::OpenError,
    ids::{ClusterId, FolderId, NodeId},
    options::Options,
};

/// The newest format version that this release can read. It writes the same version.
const FORMAT: u32 = 1;

pub(super) const NODE: &str = "node";
pub(super) const CONVERTED: &str = "converted";
pub(super) const DATABASE: &str = "db";
pub(super) const READABLE: &str = "readable";
const UNFIT: &str = "unfit";

pub(super) struct DataDir {
    pub(super) lock: File,
    pub(super) database: PathBuf,
    pub(super) snapshots: PathBuf,
    pub(super) incarnation: String,
    pub(super) folder: FolderId,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Identity {
    format: u32,
    cluster: ClusterId,
    node: NodeId,
    shards: u16,
    /// A random text of this directory; see [`Options::incarnation`].
    #[serde(default)]
    incarnation: String,
    #[serde(default, skip_serializing_if = "FolderId::is_first")]
    folder: FolderId,
}

/// Read before [`Identity`], so that a newer format with other fields is recognized.
#[derive(Deserialize)]
struct Format {
    format: u32,
}

/// Returns whether the directory contains no node yet.
pub(crate) fn is_new(dir: &Path) -> bool {
    !node_folder(dir).exists()
}

pub(super) fn node_folder(dir: &Path) -> PathBuf {
    let converted = dir.join(CONVERTED);
    if converted.exists() {
        converted
    } else {
        dir.join(NODE)
    }
}

/// Creates the directory if it is missing, and locks it until the file is dropped.
pub(super) fn lock(dir: &Path) -> Result<File, OpenError> {
    let io = |action: &'static str| move |source| OpenError::io(dir, action, source);
    fs::create_dir_all(dir).map_err(io("create the directory"))?;
    let lock = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(dir.join("LOCK"))
        .map_err(io("open the lock file"))?;
    lock.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => OpenError::Locked {
            dir: dir.to_owned(),
        },
        TryLockError::Error(source) => io("take the lock")(source),
    })?;
    Ok(lock)
}

pub(super) fn open(dir: &Path, options: &Options) -> Result<DataDir, OpenError> {
    let io = |action: &'static str| move |source| OpenError::io(dir, action, source);
    let lock = lock(dir)?;
    let node = node_folder(dir);
    if !node.try_exists().map_err(io("look for the node's files"))? {
        create(dir, &node, options)?;
    }
    let identity = check(dir, &node, options)?;
    check_parts(dir, &node)?;
    Ok(DataDir {
        lock,
        incarnation: identity.incarnation,
        folder: identity.folder,
        database: node.join(DATABASE),
        snapshots: node.join("snapshots"),
    })
}

/// Checks that a node's folder is not marked as unfit, and has its parts.
pub(super) fn check_parts(dir: &Path, node: &Path) -> Result<(), OpenError> {
    let io = |action: &'static str| move |source| OpenError::read(dir, action, source);
    match fs::read_to_string(node.join(UNFIT)) {
        Ok(reason) => {
            return Err(OpenError::Unfit {
                dir: dir.to_owned(),
                reason,
            });
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(source) => return Err(io("check whether it can be used")(source)),
    }
    let (database, snapshots) = (node.join(DATABASE), node.join("snapshots"));
    let version = database.join("version");
    for (part, is_there) in [
        (&database, database.is_dir()),
        (&snapshots, snapshots.is_dir()),
        (&version, version.is_file()),
    ] {
        if !is_there {
            let reason = format!("{} is missing", part.display());
            return Err(OpenError::damaged(dir, reason));
        }
    }
    // The database would start without the writes that were in it.
    if journal::files(&database)
        .map_err(io("look for the journal"))?
        .is_empty()
    {
        let reason = format!("{} has no journal (*.jnl)", database.display());
        return Err(OpenError::damaged(dir, reason));
    }
    Ok(())
}

/// Raises the number of shards in the identity to `options.shards`, and returns the resulting number.
pub(crate) fn add_shards(dir: &Path, options: &Options) -> Result<u16, OpenError> {
    if is_new(dir) {
        return Ok(options.shards);
    }
    let (_lock, node) = (lock(dir)?, node_folder(dir));
    let shards = match check(dir, &node, options) {
        Err(OpenError::OtherShards { found, .. }) => found,
        checked => checked?.shards,
    };
    if shards >= options.shards {
        return Ok(shards);
    }
    let before = Options {
        shards,
        ..options.clone()
    };
    set_shards(dir, &before, options.shards)?;
    Ok(options.shards)
}

/// Replaces the number of shards in an identity that matches `before`. The caller has locked the directory.
pub(crate) fn set_shards(dir: &Path, before: &Options, shards: u16) -> Result<(), OpenError> {
    let node = node_folder(dir);
    let identity = Identity {
        shards,
        ..check(dir, &node, before)?
    };
    let write = || {
        let text = serde_json::to_string_pretty(&identity)?;
        write_file(&node, "identity.new", &text)?;
        fs::rename(node.join("identity.new"), node.join("identity"))?;
        sync_dir(&node)
    };
    write().map_err(|source| OpenError::io(dir, "write the identity", source))
}

/// Marks the node's folder, which contains `snapshots`, as unusable.
pub(super) fn mark_unfit(snapshots: &Path, reason: &str) -> io::Result<()> {
    write_file(snapshots.parent().unwrap_or(snapshots), UNFIT, reason)
}

/// Records in a node's folder that its database needs no conversion.
pub(super) fn mark_readable(node: &Path) -> io::Result<()> {
    write_file(node, READABLE, "")
}

/// Writes a durable file into a node's folder.
pub(super) fn write_file(node: &Path, name: &str, text: &str) -> io::Result<()> {
    let mut file = File::create(node.join(name))?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    sync_dir(node)
}

/// Creates a node's folder.
fn create(dir: &Path, node: &Path, options: &Options) -> Result<(), OpenError> {
    let io = |action: &'static str| move |source| OpenError::io(dir, action, source);
    let database_io = |error: fjall::Error| io("create the database")(io::Error::other(error));
    let building = dir.join("node.creating");
    if building
        .try_exists()
        .map_err(io("look for an incomplete folder"))?
    {
        fs::remove_dir_all(&building).map_err(io("delete an incomplete folder"))?;
    }
    fs::create_dir_all(building.join("snapshots")).map_err(io("create the snapshot directory"))?;
    {
        let database = open_database(&building.join(DATABASE), options).map_err(database_io)?;
        for name in KEYSPACES {
            open_keyspace(&database, name, options).map_err(database_io)?;
        }
        database
            .persist(PersistMode::SyncAll)
            .map_err(database_io)?;
    }
    let identity = Identity {
        format: FORMAT,
        cluster: options.cluster_id.clone(),
        node: options.node_id,
        shards: options.shards,
        incarnation: options.incarnation.clone(),
        folder: options.folder,
    };
    let text = serde_json::to_vec_pretty(&identity)
        .map_err(|error| io("write the identity")(io::Error::other(error)))?;
    let mut file = File::create(building.join("identity")).map_err(io("write the identity"))?;
    file.write_all(&text)
        .and_then(|()| file.sync_all())
        .map_err(io("write the identity"))?;
    File::create(building.join(READABLE)).map_err(io("mark the database as readable"))?;
    for directory in [building.join("snapshots"), building.clone()] {
        sync_dir(&directory).map_err(io("sync the new directory"))?;
    }
    fs::rename(&building, node).map_err(io("put the new directory in place"))?;
    sync_dir(dir).map_err(io("sync the new directory"))
}

/// Checks that the directory belongs to this node, and reads its identity.
pub(super) fn check(dir: &Path, node: &Path, options: &Options) -> Result<Identity, OpenError> {
    let damaged = |reason: String| OpenError::damaged(dir, reason);
    let text = fs::read(node.join("identity")).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => damaged("node/identity is missing".to_owned()),
        _ => OpenError::read(dir, "read the identity", error),
    })?;
    let unreadable =
        |error: serde_json::Error| damaged(format!("node/identity cannot be read: {error}"));
    let Format { format } = serde_json::from_slice(&text).map_err(unreadable)?;
    if format > FORMAT {
        return Err(OpenError::NewerFormat {
            dir: dir.to_owned(),
            found: format,
            supported: FORMAT,
        });
    }
    let identity: Identity = serde_json::from_slice(&text).map_err(unreadable)?;
    if identity.cluster != options.cluster_id {
        return Err(OpenError::OtherCluster {
            dir: dir.to_owned(),
            expected: options.cluster_id.clone(),
            found: identity.cluster,
        });
    }
    if identity.node != options.node_id {
        return Err(OpenError::OtherNode {
            dir: dir.to_owned(),
            expected: options.node_id,
            found: identity.node,
        });
    }
    if identity.shards != options.shards {
        return Err(OpenError::OtherShards {
            dir: dir.to_owned(),
            expected: options.shards,
            found: identity.shards,
        });
    }
    Ok(identity)
}

/// Syncs a directory, so that new and renamed files in it are durable.
pub(super) fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
