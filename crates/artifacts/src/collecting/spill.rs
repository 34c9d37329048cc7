//! Groups more items by their digests than fit into memory.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::digest::Digest;
use crate::error::{Error, blocking};

/// The items of a part that are written at once. All parts together keep at most 256 times as many in memory.
const BLOCK_ITEMS: usize = 128;

/// Items in 256 parts, by the first byte of their digests. Each part keeps its order. Few items need no file.
pub struct Spill<T> {
    folder: PathBuf,
    /// It has no name, so nothing is left after a crash.
    file: Option<Arc<File>>,
    bytes: u64,
    parts: Vec<Part<T>>,
}

struct Part<T> {
    /// The position and the length of each block in the file.
    blocks: Vec<(u64, usize)>,
    rest: Vec<(Digest, T)>,
}

impl<T: Clone + Serialize + DeserializeOwned + Send + 'static> Spill<T> {
    #[must_use]
    pub fn new(folder: &Path) -> Self {
        let part = |_| Part {
            blocks: Vec::new(),
            rest: Vec::new(),
        };
        Self {
            folder: folder.to_owned(),
            file: None,
            bytes: 0,
            parts: (0..=u8::MAX).map(part).collect(),
        }
    }

    /// # Errors
    /// An error of the disk.
    pub async fn push(&mut self, digest: Digest, item: T) -> Result<(), Error> {
        let part = &mut self.parts[usize::from(digest.as_bytes()[0])];
        part.rest.push((digest, item));
        if part.rest.len() < BLOCK_ITEMS {
            return Ok(());
        }
        let (items, at) = (std::mem::take(&mut part.rest), self.bytes);
        let (file, folder) = (self.file.clone(), self.folder.clone());
        let write = move || {
            let file = file.map_or_else(|| create(&folder).map(Arc::new), Ok)?;
            let block = rmp_serde::to_vec(&items).map_err(std::io::Error::other)?;
            file.write_all_at(&block, at).map(|()| (file, block.len()))
        };
        let written = blocking("write a temporary file", move || Ok(write())).await?;
        let (file, length) =
            written.map_err(Error::io("write a temporary file in", &self.folder))?;
        part.blocks.push((at, length));
        (self.file, self.bytes) = (Some(file), at + length as u64);
        Ok(())
    }

    /// Passes the items of one part to `visit`.
    ///
    /// # Errors
    /// An error of the disk.
    pub async fn read(&self, part: u8, mut visit: impl FnMut(Digest, T)) -> Result<(), Error> {
        let part = &self.parts[usize::from(part)];
        for (&(at, length), file) in part.blocks.iter().zip(self.file.iter().cycle()) {
            let file = Arc::clone(file);
            let read = move || {
                let mut block = vec![0; length];
                file.read_exact_at(&mut block, at)?;
                rmp_serde::from_slice::<Vec<(Digest, T)>>(&block).map_err(std::io::Error::other)
            };
            let items = blocking("read a temporary file", move || Ok(read())).await?;
            for (digest, item) in
                items.map_err(Error::io("read a temporary file in", &self.folder))?
            {
                visit(digest, item);
            }
        }
        for (digest, item) in &part.rest {
            visit(*digest, item.clone());
        }
        Ok(())
    }
}

fn create(folder: &Path) -> std::io::Result<File> {
    let path = folder.join(format!(".spill-{}", uuid::Uuid::new_v4().simple()));
    let file = File::options()
        .read(true)
        .write(true)
        .create_new(true)
        .open(&path)?;
    fs::remove_file(path).map(|()| file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_part_returns_its_items_in_their_order() {
        let folder = tempfile::tempdir().unwrap();
        let mut spill = Spill::new(folder.path());
        for number in 0..1_000_u32 {
            let digest = Digest::from_bytes([(number % 3) as u8; 32]);
            spill.push(digest, number).await.unwrap();
        }
        let mut found = Vec::new();
        spill.read(1, |_, it| found.push(it)).await.unwrap();
        assert_eq!(found, Vec::from_iter((1..1_000).step_by(3)));
        assert_eq!(folder.path().read_dir().unwrap().count(), 0);
    }
}
