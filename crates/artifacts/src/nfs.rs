//! Makes a folder on NFS show the changes of other machines at once.
//!
//! By default, a client remembers for up to a minute that a name exists, or that it is missing. It asks the server again when
//! the folder with that name is opened. See "Close-to-open cache consistency" and "Directory entry caching" in
//! <https://man7.org/linux/man-pages/man5/nfs.5.html>.

use std::fs::File;
use std::path::Path;

/// Opens a folder below `root`, or else the nearest one above it that exists. Blocks the thread.
pub(crate) fn refresh(root: &Path, folder: &Path) {
    if File::open(folder).is_err()
        && folder != root
        && let Some(parent) = folder.parent()
    {
        refresh(root, parent);
        let _ = File::open(folder);
    }
}

/// Returns whether an object is a deleted file that some process still has open. The client gives it such a name.
pub(crate) fn is_deleted(object: &str) -> bool {
    object.contains("/.nfs")
}
