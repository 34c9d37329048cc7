//! Directories as tar files. Equal directories give equal bytes on every machine, and unpacking never writes
//! outside of the target folder.
//!
//! * Packing sorts the entries by path and sets times and owners to zero. It keeps the permissions `rwx`, but
//!   not set-uid and similar bits.
//! * Symbolic links are stored as links or as their content, see [`Links`]. Stored links must be relative and may
//!   contain `..` only at the beginning. No entry is written through a link. So the text of a link is enough to decide
//!   whether it leads outside.
//! * Hard links are stored as separate files. Sockets, pipes and devices are refused.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use tar::{Builder, EntryType, Header};

use crate::digest::Digest;
use crate::error::{Error, Limit, check_size};
use crate::hashing::{BLOCK_BYTES, Hasher};

/// The permission bits that are stored.
const MODE_BITS: u32 = 0o777;
/// The limit for the headers of one entry, in bytes. They include long names and links, which the `tar` crate
/// keeps in memory.
const MAX_HEADER_BYTES: u64 = 64 << 10;
/// The limit for the number of entries in a bundle.
const MAX_ENTRIES: usize = 100_000;
const CONTENT: &str = "the unpacked content";

/// What packing does with symbolic links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Links {
    /// Stores all as links, and refuses those that lead outside.
    Keep,
    /// Stores the content of those that lead outside.
    FollowOutside,
    /// Stores the content of those that stay inside, and refuses the others.
    FollowInside,
}

impl Links {
    /// Returns the file, the folder or the link that is stored as `entry`.
    pub(crate) fn metadata(self, root: &Path, entry: &Path) -> Result<fs::Metadata, Error> {
        let path = root.join(entry);
        let own = fs::symlink_metadata(&path).map_err(Error::io("read", &path))?;
        match own.is_symlink() && self.follows(root, entry).unwrap_or(false) {
            true => fs::metadata(&path).map_err(Error::io("read", &path)),
            false => Ok(own),
        }
    }

    /// Fails for a link without a target.
    fn follows(self, root: &Path, entry: &Path) -> io::Result<bool> {
        let (root, above) = (root.canonicalize()?, entry.parent().unwrap_or(entry));
        let target = root.join(entry).canonicalize()?;
        for around in above.ancestors() {
            // The content would contain the link again.
            if root.join(around).canonicalize()?.starts_with(&target) {
                return Ok(false);
            }
        }
        Ok(match self {
            Self::Keep => false,
            Self::FollowInside => target.starts_with(&root),
            Self::FollowOutside => {
                // Behind a followed link, `..` leads to another place than in the archive.
                root.join(above).canonicalize()? != root.join(above)
                    || check_link(entry, &fs::read_link(root.join(entry))?).is_err()
            }
        })
    }
}

/// Returns the relative paths of all files and folders below `root`, in the order of packing.
pub(crate) fn walk(root: &Path, links: Links) -> Result<Vec<PathBuf>, Error> {
    let found = walk_with_sizes(root, links)?;
    Ok(found.into_iter().map(|(path, _)| path).collect())
}

/// Does the same, with the size of each file.
pub(crate) fn walk_with_sizes(root: &Path, links: Links) -> Result<Vec<(PathBuf, u64)>, Error> {
    let mut found = Vec::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        let path = root.join(&folder);
        let entries = fs::read_dir(&path).map_err(Error::io("list", &path))?;
        for entry in entries {
            let entry = entry.map_err(Error::io("list", &path))?;
            let relative = folder.join(entry.file_name());
            let meta = links.metadata(root, &relative)?;
            if meta.is_dir() {
                folders.push(relative.clone());
            }
            found.push((relative, if meta.is_file() { meta.len() } else { 0 }));
        }
    }
    found.sort_unstable_by(|a, b| by_bytes(&a.0, &b.0));
    Ok(found)
}

/// Sorts paths by their bytes and removes duplicates. A folder comes before its content.
pub(crate) fn sort(paths: &mut Vec<PathBuf>) {
    paths.sort_unstable_by(|a, b| by_bytes(a, b));
    paths.dedup();
}

/// The order of packing. It is a part of each digest of a folder.
fn by_bytes(a: &Path, b: &Path) -> std::cmp::Ordering {
    a.as_os_str().as_bytes().cmp(b.as_os_str().as_bytes())
}

/// Writes a tar file. The entries must be sorted, and relative to `root`.
pub(crate) fn pack<W: Write>(
    root: &Path,
    entries: &[PathBuf],
    links: Links,
    to: W,
) -> Result<W, Error> {
    let mut tar = Builder::new(to);
    for entry in entries {
        append(&mut tar, root, entry, links)?;
    }
    tar.into_inner().map_err(Error::io("pack", root))
}

/// Returns the header of a file, without its path.
pub(crate) fn file_header(mode: u32, bytes: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::Regular);
    header.set_mode(mode & MODE_BITS);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(bytes);
    header
}

/// Adds one entry to a tar file.
pub(crate) fn append<W: Write>(
    tar: &mut Builder<W>,
    root: &Path,
    entry: &Path,
    links: Links,
) -> Result<(), Error> {
    let path = root.join(entry);
    let refuse = |problem: String| Error::Unsafe {
        action: "pack",
        entry: entry.display().to_string(),
        problem,
    };
    let meta = links.metadata(root, entry)?;
    let mut header = file_header(meta.permissions().mode(), 0);
    let failed = Error::io("pack", &path);
    if meta.is_dir() {
        header.set_entry_type(EntryType::Directory);
        return tar
            .append_data(&mut header, entry, io::empty())
            .map_err(failed);
    }
    if meta.is_symlink() {
        let target = fs::read_link(&path).map_err(Error::io("read the link", &path))?;
        check_link(entry, &target).map_err(refuse)?;
        header.set_entry_type(EntryType::Symlink);
        header.set_mode(MODE_BITS); // the permissions of a link have no effect, and differ by system
        return tar.append_link(&mut header, entry, &target).map_err(failed);
    }
    if !meta.is_file() {
        return Err(refuse(
            "it is not a file, folder or symbolic link, but a socket, pipe or device".into(),
        ));
    }
    header.set_size(meta.len());
    let file = File::open(&path).map_err(Error::io("open", &path))?;
    // The header contains the size. If the file grows, the rest is ignored. If it shrinks, the archive would be
    // invalid.
    let mut exact = BufReader::with_capacity(buffer_for(meta.len()), file).take(meta.len());
    tar.append_data(&mut header, entry, &mut exact)
        .map_err(failed)?;
    if exact.limit() > 0 {
        return Err(Error::Changed { path });
    }
    Ok(())
}

/// Returns the size of a buffer for copying a file.
fn buffer_for(bytes: u64) -> usize {
    bytes.min(BLOCK_BYTES as u64 / 4) as usize
}

/// Unpacks a tar file to the empty folder `root`. `limit` applies to the size of the content.
///
/// With `files`, collects the paths of the files there, and refuses folders and links.
pub(crate) fn unpack(
    from: impl Read,
    root: &Path,
    limit: Option<Limit>,
    mut files: Option<&mut Vec<PathBuf>>,
) -> Result<(), Error> {
    let (mut archive, allowed) = open(from);
    let broken = |source| Error::io("read the archive for", root)(source);
    let mut total = 0;
    // Permissions of folders are set at the end: a read-only folder must be filled first.
    let mut folders = Vec::new();
    let mut entries = archive.entries().map_err(broken)?;
    for count in 1.. {
        allowed.set(MAX_HEADER_BYTES);
        let Some(entry) = entries.next() else {
            break;
        };
        let mut entry = entry.map_err(broken)?;
        let name = PathBuf::from(OsStr::from_bytes(&entry.path_bytes()));
        let refuse = |problem: String| Error::Unsafe {
            action: "unpack",
            entry: name.display().to_string(),
            problem,
        };
        let relative = inside(&name).map_err(|problem| refuse(problem.into()))?;
        let path = root.join(&relative);
        if let Some(files) = &mut files {
            if entry.header().entry_type() != EntryType::Regular {
                return Err(refuse("a chunk can only contain files".into()));
            }
            files.push(relative.clone());
        }
        if limit.is_some() && count > MAX_ENTRIES {
            return Err(refuse(format!("there are more than {MAX_ENTRIES} entries")));
        }
        total = entry.size().saturating_add(total);
        if let Some(limit) = limit {
            check_size(CONTENT, total, limit)?;
        }
        let mode = entry.header().mode().map_err(broken)? & MODE_BITS;
        let parent = if entry.header().entry_type() == EntryType::Directory {
            Some(relative.as_path())
        } else {
            relative.parent()
        };
        create_folders(root, parent.unwrap_or(Path::new(""))).map_err(refuse)?;
        match entry.header().entry_type() {
            EntryType::Directory => folders.push((path, mode)),
            EntryType::Regular => {
                let file = OpenOptions::new()
                    .write(true)
                    .create_new(true)
                    .mode(mode)
                    .open(&path)
                    .map_err(Error::io("create", &path))?;
                allowed.set(entry.size());
                let mut file = BufWriter::with_capacity(buffer_for(entry.size()), file);
                let copied = io::copy(&mut entry, &mut file).and_then(|_| file.flush());
                copied.map_err(Error::io("write", &path))?;
                // The umask of the process may have removed some permissions.
                set_mode(&path, mode)?;
            }
            EntryType::Symlink => {
                let target = entry.link_name_bytes().unwrap_or_default();
                let target = PathBuf::from(OsStr::from_bytes(&target));
                check_link(&relative, &target).map_err(refuse)?;
                symlink(&target, &path).map_err(Error::io("create the link", &path))?;
            }
            other => return Err(refuse(format!("entries of type {other:?} are not allowed"))),
        }
    }
    for (path, mode) in folders.iter().rev() {
        set_mode(path, *mode)?;
    }
    Ok(())
}

/// Returns the digests of all files in a tar file, by path. `limit` is as for [`unpack`].
pub(crate) fn digests(from: impl Read, limit: Limit) -> Result<BTreeMap<String, Digest>, Error> {
    let (mut archive, allowed) = open(from);
    let broken = |source| Error::io("read", Path::new("the archive"))(source);
    let mut digests = BTreeMap::new();
    let mut total: u64 = 0;
    let mut entries = archive.entries().map_err(broken)?;
    for _ in 0..MAX_ENTRIES {
        allowed.set(MAX_HEADER_BYTES);
        let Some(entry) = entries.next() else {
            break;
        };
        let mut entry = entry.map_err(broken)?;
        total = entry.size().saturating_add(total);
        check_size(CONTENT, total, limit)?;
        if entry.header().entry_type() == EntryType::Regular {
            allowed.set(entry.size());
            let mut hasher = Hasher::default();
            io::copy(&mut entry, &mut hasher).map_err(broken)?;
            let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            digests.insert(path, hasher.finish().0);
        }
    }
    Ok(digests)
}

/// Opens a tar file. No more bytes are read than the cell allows.
fn open<R: Read>(from: R) -> (tar::Archive<Metered<BufReader<R>>>, Rc<Cell<u64>>) {
    let allowed = Rc::new(Cell::new(0));
    let archive = tar::Archive::new(Metered {
        inner: BufReader::with_capacity(BLOCK_BYTES / 16, from),
        allowed: Rc::clone(&allowed),
    });
    (archive, allowed)
}

/// Returns an error if more bytes are read than allowed. Otherwise, a small compressed archive could fill the
/// memory.
struct Metered<R> {
    inner: R,
    allowed: Rc<Cell<u64>>,
}

impl<R: Read> Read for Metered<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let allowed = self.allowed.get();
        if allowed == 0 && !buf.is_empty() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the headers of an entry exceed {MAX_HEADER_BYTES} bytes"),
            ));
        }
        let room = buf
            .len()
            .min(usize::try_from(allowed).unwrap_or(usize::MAX));
        let read = self.inner.read(&mut buf[..room])?;
        self.allowed.set(allowed - read as u64);
        Ok(read)
    }
}

pub(crate) fn set_mode(path: &Path, mode: u32) -> Result<(), Error> {
    fs::set_permissions(path, fs::Permissions::from_mode(mode))
        .map_err(Error::io("set the permissions of", path))
}

/// Removes `.` from a relative path. Returns the problem if the path leads outside.
pub(crate) fn inside(path: &Path) -> Result<PathBuf, &'static str> {
    let mut clean = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => clean.push(name),
            Component::CurDir => {}
            Component::ParentDir => return Err("its path contains .."),
            Component::RootDir | Component::Prefix(_) => return Err("its path is absolute"),
        }
    }
    if clean.as_os_str().is_empty() {
        return Err("its path is empty");
    }
    Ok(clean)
}

/// Creates the folders of `relative`. Refuses a link in their place.
fn create_folders(root: &Path, relative: &Path) -> Result<(), String> {
    let mut path = root.to_owned();
    for component in relative.components() {
        path.push(component);
        match fs::symlink_metadata(&path) {
            Ok(meta) if meta.is_dir() => {}
            Ok(_) => return Err(format!("{} exists and is not a folder", path.display())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                fs::create_dir(&path).map_err(|error| error.to_string())?;
            }
            Err(error) => return Err(error.to_string()),
        }
    }
    Ok(())
}

/// Returns the problem of a link at `entry` if it may lead out of the root.
fn check_link(entry: &Path, target: &Path) -> Result<(), String> {
    let shown = target.display();
    if target.as_os_str().is_empty() {
        return Err("the link is empty".into());
    }
    let mut depth = entry.components().count() - 1;
    let mut below = false;
    for component in target.components() {
        match component {
            Component::CurDir => {}
            Component::Normal(_) => below = true,
            // If the name is a link itself, `..` leads to the parent of its target, which is unknown here.
            Component::ParentDir if below => {
                return Err(format!(
                    "the link {shown} has .. after a name; write a direct path"
                ));
            }
            Component::ParentDir => match depth.checked_sub(1) {
                Some(less) => depth = less,
                None => {
                    return Err(format!("the link {shown} leads out of the directory"));
                }
            },
            Component::RootDir | Component::Prefix(_) => {
                return Err(format!("the link {shown} is absolute; make it relative"));
            }
        }
    }
    Ok(())
}
