//! An unpacked large project. One attempt after the other gets it, and only the parts that differ are unpacked again.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use meson_artifacts::Digest;
use meson_artifacts::project::{Index, Part};

use super::listing::{Listing, Version, remove};

/// What the executor has put into a folder. The methods that get this folder block.
#[derive(Debug)]
pub struct Tree {
    root: Version,
    pub(super) listing: Listing,
    /// The files of each part, by its key.
    parts: BTreeMap<Digest, Vec<PathBuf>>,
    /// The size of the project.
    pub bytes: u64,
}

impl Tree {
    /// Starts with an empty folder.
    pub fn new(folder: &Path) -> io::Result<Self> {
        Ok(Self {
            root: Version::at(folder)?,
            listing: Listing::default(),
            parts: BTreeMap::new(),
            bytes: 0,
        })
    }

    /// Returns how many of these parts it has.
    pub fn shares(&self, keys: &[Digest]) -> usize {
        keys.iter().filter(|it| self.parts.contains_key(it)).count()
    }

    /// Deletes all that a step has written, and each part of which it has changed a file.
    pub fn clean(&mut self, folder: &Path) -> io::Result<()> {
        if !Version::at(folder)?.is_same_folder(&self.root) {
            return Err(io::Error::other("a step has changed the folder itself"));
        }
        if self.listing.prune(folder)? {
            return Ok(());
        }
        for (key, files) in std::mem::take(&mut self.parts) {
            if files.iter().all(|it| self.listing.0.contains_key(it)) {
                self.parts.insert(key, files);
                continue;
            }
            for file in files {
                if self.listing.0.remove(&file).is_some() {
                    remove(&folder.join(file))?;
                }
            }
        }
        Ok(())
    }

    /// Leaves only the unchanged parts of this index, and returns its other parts.
    pub fn reduce_to(&mut self, folder: &Path, index: &Index) -> io::Result<Vec<Part>> {
        let wanted = BTreeSet::from_iter(index.parts.iter().map(Part::key));
        for (_, files) in self.parts.iter().filter(|it| !wanted.contains(it.0)) {
            for file in files {
                self.listing.0.remove(file);
            }
        }
        self.parts.retain(|key, _| wanted.contains(key));
        self.clean(folder)?;
        self.bytes = index.bytes();
        let missing = index
            .parts
            .iter()
            .filter(|it| !self.parts.contains_key(&it.key()));
        Ok(missing.cloned().collect())
    }

    /// Notes the files of a part that was just unpacked.
    pub fn add(&mut self, folder: &Path, key: Digest, files: Vec<PathBuf>) -> io::Result<()> {
        let known = &mut self.listing.0;
        for file in &files {
            known.insert(file.clone(), Version::backdated(&folder.join(file))?);
            for above in file.ancestors().skip(1) {
                if above.file_name().is_none() || known.contains_key(above) {
                    break;
                }
                known.insert(above.to_owned(), Version::at(&folder.join(above))?);
            }
        }
        self.parts.insert(key, files);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use meson_artifacts::Piece;

    use super::*;

    #[test]
    fn only_wanted_and_unchanged_parts_stay() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        let (mut tree, mut parts) = (Tree::new(folder).unwrap(), Vec::new());
        for name in ["same", "written", "deleted", "unwanted"] {
            let digest = Digest::of(name.as_bytes());
            let part = Part(vec![Piece { digest, bytes: 1 }]);
            let files = ["a", "b"].map(|it| Path::new(name).join(it));
            fs::create_dir(folder.join(name)).unwrap();
            for file in &files {
                fs::write(folder.join(file), "1").unwrap();
            }
            tree.add(folder, part.key(), files.into()).unwrap();
            parts.push(part);
        }
        fs::write(folder.join("same/new"), "").unwrap();
        fs::write(folder.join("written/a"), "2").unwrap();
        fs::remove_file(folder.join("deleted/a")).unwrap();
        parts.pop();
        let index = Index { parts };
        assert_eq!(tree.reduce_to(folder, &index).unwrap(), index.parts[1..]);
        assert!(folder.join("same/a").exists());
        for gone in [
            "same/new",
            "written/a",
            "written/b",
            "deleted/b",
            "unwanted",
        ] {
            assert!(!folder.join(gone).exists(), "{gone}");
        }
    }
}
