//! Replaces stored files in outputs by their content, where their digests differ. So a comparison can name the file or the field.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use meson_core::expression::ArtifactRef;
use meson_core::units::Bytes;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use tokio::process::Command;
use tokio::time::timeout;

use super::compare::ONLY_DIGESTS;
use crate::observe::Asker;

/// A larger file or folder is compared only by its digest.
const MOST_BYTES: Bytes = Bytes(1 << 30);
const MOST_JSON_BYTES: u64 = 16 << 20;
const READ_WITHIN: Duration = Duration::from_secs(300);

pub(super) struct Contents<'a> {
    pub(super) asker: &'a Asker<'a>,
    /// Has the files by their digests.
    pub(super) folder: &'a Path,
}

impl Contents<'_> {
    /// Opens the files that are not equal in all these versions of a value.
    pub(super) async fn open(&self, mut versions: Vec<&mut Value>) -> Result<()> {
        for value in &mut versions {
            // The order in which the files of a folder were written differs by chance.
            if let Some(file) = ArtifactRef::from_value(value) {
                **value = file.to_value();
            }
        }
        if versions.windows(2).all(|it| it[0] == it[1]) {
            return Ok(());
        }
        for value in &mut versions {
            if let Some(file) = self.file_in(value)? {
                **value = self.content(&file).await?;
            }
        }
        let parts = |value: &Value| match value {
            Value::Object(fields) => Vec::from_iter(
                fields
                    .keys()
                    .map(|it| it.replace('~', "~0").replace('/', "~1")),
            ),
            Value::Array(items) => Vec::from_iter((0..items.len()).map(|it| it.to_string())),
            _ => Vec::new(),
        };
        for part in versions.first().map(|it| parts(it)).unwrap_or_default() {
            let pointer = format!("/{part}");
            let inner = versions
                .iter_mut()
                .filter_map(|it| it.pointer_mut(&pointer));
            Box::pin(self.open(inner.collect())).await?;
        }
        Ok(())
    }

    /// Returns the file that a value refers to, or that a short pickle would be.
    fn file_in(&self, value: &Value) -> Result<Option<ArtifactRef>> {
        let object = &value["$python"];
        let is_pickle = object["type"] == "pickle" && object["files"].is_null();
        match object["value"].as_str().filter(|_| is_pickle) {
            Some(text) => self.keep("", &BASE64_STANDARD.decode(text)?[..]).map(Some),
            None => Ok(ArtifactRef::from_value(if is_pickle {
                &object["value"]
            } else {
                value
            })),
        }
    }

    fn path(&self, digest: &str) -> PathBuf {
        self.folder
            .join(digest.replace(|it: char| !it.is_ascii_alphanumeric(), "-"))
    }

    async fn content(&self, file: &ArtifactRef) -> Result<Value> {
        let digest = &file.digest;
        if file.bytes > MOST_BYTES {
            return Ok(json!(format!(
                "{} bytes with {digest}; above {MOST_BYTES}, {ONLY_DIGESTS}",
                file.bytes.0
            )));
        }
        let path = self.path(digest);
        if !path.exists() {
            let partial = path.with_extension("part");
            self.asker
                .download(&format!("/v1/files/{digest}"), &partial, READ_WITHIN)
                .await?;
            fs::rename(partial, &path)?;
        }
        if file.directory {
            let listed = tokio::task::block_in_place(|| self.unpack(&path));
            return listed.with_context(|| format!("cannot unpack the folder {}", file.name));
        }
        let mut head = Vec::new();
        File::open(&path)?.take(4).read_to_end(&mut head)?;
        let content = match head[..] {
            [b'P', b'K', 3, 4] | [0x80, 2..=5, ..] => described_by_python(&path).await,
            _ if file.name.ends_with(".json") && file.bytes.0 <= MOST_JSON_BYTES => {
                serde_json::from_slice(&fs::read(&path)?).ok()
            }
            _ => None,
        };
        Ok(content.unwrap_or_else(|| json!(digest)))
    }

    /// Returns the files of a folder by their paths.
    fn unpack(&self, archive: &Path) -> Result<Value> {
        let mut files = Map::new();
        for entry in tar::Archive::new(File::open(archive)?).entries()? {
            let entry = entry?;
            let name = entry.path()?.display().to_string();
            if let Some(target) = entry.link_name()? {
                files.insert(name, json!(format!("a link to {}", target.display())));
            } else if entry.header().entry_type().is_file() {
                files.insert(name.clone(), self.keep(&name, entry)?.to_value());
            }
        }
        Ok(Value::Object(files))
    }

    fn keep(&self, name: &str, mut content: impl Read) -> Result<ArtifactRef> {
        let mut copy = tempfile::NamedTempFile::new_in(self.folder)?;
        let (mut digest, mut block, mut bytes) = (Sha256::new(), vec![0; 1 << 20], 0);
        while let count @ 1.. = content.read(&mut block)? {
            digest.update(&block[..count]);
            copy.write_all(&block[..count])?;
            bytes += count as u64;
        }
        let digest = format!("sha256:{}", hex::encode(digest.finalize()));
        copy.persist(self.path(&digest))?;
        Ok(ArtifactRef {
            name: name.to_owned(),
            digest,
            bytes: Bytes(bytes),
            directory: false,
        })
    }
}

/// `None`: there is no Python, or it cannot read the file.
async fn described_by_python(file: &Path) -> Option<Value> {
    let mut python = Command::new("python3");
    python
        .args(["-I", "-c", include_str!("contents.py")])
        .arg(file);
    let output = python.stdin(Stdio::null()).kill_on_drop(true).output();
    serde_json::from_slice(&timeout(READ_WITHIN, output).await.ok()?.ok()?.stdout).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn pickles_of_equal_objects_have_the_same_content() {
        let folder = tempfile::tempdir().unwrap();
        let script = "import argparse, pickle\n\
            word = 'rate'\n\
            for name, other, last in [('a', word, 1), ('b', ''.join(word), 1), ('c', word, 2)]:\n    \
                open(name, 'wb').write(pickle.dumps(argparse.Namespace(names=[word, other], last=last)))";
        let mut python = Command::new("python3");
        assert!(
            python
                .args(["-c", script])
                .current_dir(&folder)
                .status()
                .await
                .unwrap()
                .success()
        );
        let [a, b, c] = ["a", "b", "c"].map(|it| folder.path().join(it));
        assert_ne!(fs::read(&a).unwrap(), fs::read(&b).unwrap());
        let content = async |file| described_by_python(file).await.unwrap();
        assert_eq!(content(&a).await, content(&b).await);
        assert_ne!(content(&a).await, content(&c).await);
    }
}
