//! Bundles. A bundle is a small archive of the files that the steps of a workflow need.
//!
//! `mesonctl` packs it when a workflow is submitted. The coordinators store it on a majority of them before
//! they acknowledge the run. The executor unpacks it as the working directory of a step.
//!
//! The bundle of a large [project](crate::project) is only an index.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use flate2::read::GzDecoder;
use flate2::{Compression, GzBuilder};

use crate::archive::{self, Links};
use crate::digest::Digest;
use crate::error::{Error, check_size};
use crate::project::{Index, PACKED_LIMIT, Project};
use crate::temporary::TemporaryPath;

/// The largest packed bundle, in bytes.
pub const MAX_BUNDLE_BYTES: u64 = 16 << 20;
/// The largest content of a bundle after unpacking, in bytes.
pub const MAX_UNPACKED_BYTES: u64 = 256 << 20;

const UNPACKED_LIMIT: (u64, &str) = (MAX_UNPACKED_BYTES, "MAX_UNPACKED_BYTES");

/// The target of a link may not be in the bundle.
const LINKS: Links = Links::FollowInside;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// The compression of a bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Packing {
    Plain,
    #[default]
    Gzip,
}

/// Packs files and folders. Their paths are relative to `root`. The result does not depend on their order,
/// times and owners.
///
/// # Errors
/// [`Error::TooLarge`] if the bundle exceeds [`MAX_BUNDLE_BYTES`]; [`Error::Unsafe`] for a path or a link
/// that leads out of `root`; [`Error::Io`] for a missing file.
pub fn pack(root: &Path, files: &[PathBuf], packing: Packing) -> Result<(Digest, Bytes), Error> {
    let mut entries = Vec::new();
    for file in files {
        let relative = archive::inside(file).map_err(|problem| Error::Unsafe {
            action: "pack",
            entry: file.display().to_string(),
            problem: format!("{problem}; use paths relative to {}", root.display()),
        })?;
        let path = root.join(&relative);
        if LINKS.metadata(root, &relative)?.is_dir() {
            entries.extend(
                archive::walk(&path, LINKS)?
                    .iter()
                    .map(|below| relative.join(below)),
            );
        }
        entries.push(relative);
    }
    archive::sort(&mut entries);
    let limited = Limited::default();
    let packed = match packing {
        Packing::Plain => archive::pack(root, &entries, LINKS, limited),
        Packing::Gzip => {
            // The name and the time of a file would make equal bundles different.
            let gzip = GzBuilder::new()
                .mtime(0)
                .write(limited, Compression::default());
            archive::pack(root, &entries, LINKS, gzip).and_then(|gzip| {
                gzip.finish()
                    .map_err(Error::io("compress the files in", root))
            })
        }
    };
    let too_large = || Error::TooLarge {
        what: format!("the bundle of {}", root.display()),
        bytes: MAX_BUNDLE_BYTES + 1,
        limit: MAX_BUNDLE_BYTES,
        name: "MAX_BUNDLE_BYTES, packed; remove data files from the workflow: read them in a step, or pass them as artifacts",
    };
    match packed {
        Ok(limited) => Ok((Digest::of(&limited.bytes), limited.bytes.into())),
        Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::FileTooLarge => {
            Err(too_large())
        }
        Err(error) => Err(error),
    }
}

/// Packs a large project for a cluster that cannot store chunks. `None`: it exceeds the limits of a bundle.
///
/// # Errors
/// [`Error::Unsafe`] if a file has changed; [`Error::Io`].
pub fn pack_project(project: &Project) -> Result<Option<Bytes>, Error> {
    if project.0.iter().map(|it| it.bytes).sum::<u64>() > MAX_UNPACKED_BYTES {
        return Ok(None);
    }
    let gzip = GzBuilder::new()
        .mtime(0)
        .write(Limited::default(), Compression::best());
    let mut tar = tar::Builder::new(gzip);
    let appended = project.0.iter().try_for_each(|it| it.append_to(&mut tar));
    let packed = tar.into_inner().and_then(|gzip| gzip.finish());
    match appended.and(packed.map_err(Error::io("pack", Path::new("the project")))) {
        Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::FileTooLarge => Ok(None),
        packed => packed.map(|it| Some(it.bytes.into())),
    }
}

/// Returns the blobs that hold the chunks of a bundle: none, or one whose pieces they are. It has the digest of the bundle.
#[must_use]
pub fn chunks_of(bundle: &[u8]) -> Vec<Digest> {
    Vec::from_iter(Index::begins(bundle).then(|| Digest::of(bundle)))
}

/// Collects the bundle in memory, and returns an error at the limit.
#[derive(Default)]
struct Limited {
    bytes: Vec<u8>,
    exceeded: bool,
}

impl Write for Limited {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        if self.exceeded || (self.bytes.len() + buf.len()) as u64 > MAX_BUNDLE_BYTES {
            self.exceeded = true;
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.bytes.extend_from_slice(buf);
        Ok(buf.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Unpacks a bundle to the folder `into`, which must be missing or empty. After an error, `into` is unchanged.
/// The caller must [`verify`] the bundle first.
///
/// # Errors
/// [`Error::Unsafe`] for an entry outside of the folder; [`Error::TooLarge`] above [`MAX_BUNDLE_BYTES`] or
/// [`MAX_UNPACKED_BYTES`]; [`Error::Io`].
pub fn unpack(bytes: &[u8], into: &Path) -> Result<(), Error> {
    let folder = TemporaryPath::beside(into)?;
    fs::create_dir(folder.path()).map_err(Error::io("create the folder", folder.path()))?;
    unpack_in_place(bytes, folder.path())?;
    folder.rename_to(into)
}

/// The same for an existing empty folder, which keeps the unpacked files after an error.
///
/// # Errors
/// Those of [`unpack`].
pub fn unpack_in_place(bytes: &[u8], into: &Path) -> Result<(), Error> {
    check_bundle_size(bytes)?;
    archive::unpack(decompress(bytes), into, Some(UNPACKED_LIMIT), None)
}

/// The same for a download from a coordinator, which can have all files of a large project.
///
/// # Errors
/// [`Error::Unsafe`], [`Error::TooLarge`] above the limit of a project, or [`Error::Io`].
pub fn unpack_file(packed: &Path, into: &Path) -> Result<(), Error> {
    let mut file = BufReader::new(fs::File::open(packed).map_err(Error::io("open", packed))?);
    let start = file.fill_buf().map_err(Error::io("read", packed))?;
    match start.starts_with(&GZIP_MAGIC) {
        true => archive::unpack(GzDecoder::new(file), into, Some(UNPACKED_LIMIT), None),
        false => archive::unpack(file, into, Some(PACKED_LIMIT), None),
    }
}

/// Returns the digests of the files in a bundle, by path. Blocks the thread.
///
/// # Errors
/// [`Error::TooLarge`] above [`MAX_BUNDLE_BYTES`] or [`MAX_UNPACKED_BYTES`]; [`Error::Io`] if the bundle is
/// damaged.
pub fn digests(bytes: &[u8]) -> Result<BTreeMap<String, Digest>, Error> {
    check_bundle_size(bytes)?;
    archive::digests(decompress(bytes), UNPACKED_LIMIT)
}

fn decompress(bytes: &[u8]) -> Box<dyn Read + '_> {
    if bytes.starts_with(&GZIP_MAGIC) {
        Box::new(GzDecoder::new(bytes))
    } else {
        Box::new(bytes)
    }
}

/// Checks the digest and the size of a bundle.
///
/// # Errors
/// [`Error::Mismatch`], or [`Error::TooLarge`] above [`MAX_BUNDLE_BYTES`].
pub fn verify(expected: &Digest, bytes: &[u8]) -> Result<(), Error> {
    check_bundle_size(bytes)?;
    expected.expect(Digest::of(bytes), || "a coordinator".into())
}

/// Writes a bundle to a file, which appears only when it is complete: several processes may share it.
///
/// # Errors
/// [`Error::Io`].
pub fn save(bytes: &[u8], file: &Path) -> Result<(), Error> {
    let part = TemporaryPath::beside(file)?;
    fs::write(part.path(), bytes).map_err(Error::io("write", part.path()))?;
    part.rename_to(file)
}

fn check_bundle_size(bundle: &[u8]) -> Result<(), Error> {
    let limit = (MAX_BUNDLE_BYTES, "MAX_BUNDLE_BYTES");
    check_size("the bundle", bundle.len() as u64, limit)
}
