//! Temporary files that are renamed when they are complete.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::error::Error;

/// The path of a temporary file or folder. It is removed when this is dropped before [`Self::rename_to`].
pub(crate) struct TemporaryPath(PathBuf);

impl TemporaryPath {
    /// Chooses a hidden name in the folder of `target`, so that both are on the same file system. Creates
    /// that folder if it is missing.
    pub(crate) fn beside(target: &Path) -> Result<Self, Error> {
        let name = target.file_name().ok_or_else(|| Error::Io {
            action: "write",
            path: target.to_owned(),
            source: io::Error::new(io::ErrorKind::InvalidInput, "the path has no file name"),
        })?;
        let folder = target.parent().unwrap_or(Path::new("."));
        fs::create_dir_all(folder).map_err(Error::io("create the folder", folder))?;
        // The whole name could be too long.
        let start: String = name.to_string_lossy().chars().take(40).collect();
        let hidden = format!(".{start}.{}.part", uuid::Uuid::new_v4().simple());
        Ok(Self(folder.join(hidden)))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Moves the file or folder to `target`. A file replaces a file, and a folder replaces an empty folder.
    pub(crate) fn rename_to(self, target: &Path) -> Result<(), Error> {
        fs::rename(&self.0, target).map_err(Error::io("rename a temporary file to", target))?;
        std::mem::forget(self);
        Ok(())
    }
}

/// Deletes a folder with its content, even if some of its folders are read-only.
///
/// # Errors
/// An error of the file system.
pub fn remove_folder(path: &Path) -> io::Result<()> {
    fn allow(folder: &Path) -> io::Result<()> {
        fs::set_permissions(folder, fs::Permissions::from_mode(0o700))?;
        let entries = fs::read_dir(folder)?.flatten();
        let mut folders = entries.filter(|it| it.file_type().is_ok_and(|kind| kind.is_dir()));
        folders.try_for_each(|it| allow(&it.path()))
    }
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !path.is_symlink() => {
            allow(path).and_then(|()| fs::remove_dir_all(path))
        }
        removed => removed,
    }
}

impl Drop for TemporaryPath {
    fn drop(&mut self) {
        // An error is ignored: the name shows that the file is incomplete.
        let _ = match fs::symlink_metadata(&self.0) {
            Ok(meta) if meta.is_dir() => remove_folder(&self.0),
            Ok(_) => fs::remove_file(&self.0),
            Err(_) => Ok(()),
        };
    }
}
