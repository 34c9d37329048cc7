//! Replaces stored files in outputs by their content, where their digests differ. So a comparison can name the file or the field.

use std::cell::RefCell;
use std::collections::BTreeMap;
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

use super::comparer::{Answer, Comparer};
use super::ignored::{inner_name, is_ignored};
use super::stored::{CONTENT, PATH, Stored};
use crate::observe::Asker;

/// A larger file or folder is compared only by its digest.
const MOST_BYTES: Bytes = Bytes(1 << 30);
const MOST_TEXT_BYTES: u64 = 16 << 20;
const READ_WITHIN: Duration = Duration::from_secs(300);

pub(super) struct Contents<'a> {
    pub(super) asker: &'a Asker<'a>,
    /// Has the files by their digests.
    pub(super) folder: &'a Path,
    pub(super) ignored: &'a [String],
    pub(super) comparer: Option<&'a Comparer>,
    /// Why the user's command has not compared the result with this name.
    pub(super) unanswered: RefCell<BTreeMap<String, String>>,
}

impl Contents<'_> {
    /// Opens the files that are not equal in all these versions of a value.
    pub(super) async fn open(&self, name: &str, mut versions: Vec<&mut Value>) -> Result<()> {
        for value in &mut versions {
            // The order in which the files of a folder were written differs by chance.
            if let Some(file) = ArtifactRef::from_value(value) {
                **value = file.to_value();
            }
        }
        if versions.windows(2).all(|it| it[0] == it[1]) || is_ignored(name, self.ignored) {
            return Ok(());
        }
        let files = Result::<Vec<_>>::from_iter(versions.iter().map(|it| self.file_in(it)))?;
        let mut answers = self.ask_user(name, &files).await?.into_iter();
        for (value, file) in versions.iter_mut().zip(&files) {
            if let Some(file) = file {
                **value = self.opened(file, answers.next()).await?;
            }
        }
        let parts = match versions.first().map(|it| &**it) {
            Some(value) if Stored::of(value).is_some() => Vec::new(),
            Some(Value::Object(fields)) => Vec::from_iter(fields.keys().cloned()),
            Some(Value::Array(items)) => Vec::from_iter((0..items.len()).map(|it| it.to_string())),
            _ => Vec::new(),
        };
        let is_list = versions.first().is_some_and(|it| it.is_array());
        for part in parts {
            let name = if is_list {
                name.to_owned()
            } else {
                inner_name(name, &part)
            };
            let pointer = format!("/{}", part.replace('~', "~0").replace('/', "~1"));
            let inner = versions
                .iter_mut()
                .filter_map(|it| it.pointer_mut(&pointer));
            Box::pin(self.open(&name, inner.collect())).await?;
        }
        Ok(())
    }

    /// Returns the content of each version, as the user's command sees it beside the first one. Empty: it has no answer.
    async fn ask_user(&self, name: &str, files: &[Option<ArtifactRef>]) -> Result<Vec<Value>> {
        let files = Option::<Vec<_>>::from_iter(
            files
                .iter()
                .map(|it| it.as_ref().filter(|it| !it.directory)),
        );
        let (Some(comparer), Some([first, others @ ..])) = (self.comparer, files.as_deref()) else {
            return Ok(Vec::new());
        };
        let (expected, mut contents) = (self.download(first).await?, vec![json!(first.digest)]);
        for file in others {
            let answer = match file.digest == first.digest {
                true => Answer::Equal,
                false => {
                    comparer
                        .compare(&expected, &self.download(file).await?)
                        .await?
                }
            };
            contents.push(match answer {
                Answer::Equal => json!(first.digest),
                Answer::Different(lines) => Stored::Different(lines).value(),
                Answer::Unknown(why) => {
                    self.unanswered.borrow_mut().insert(name.to_owned(), why);
                    return Ok(Vec::new());
                }
            });
        }
        Ok(contents)
    }

    /// Returns the file that a value refers to, or that a short pickle would be.
    fn file_in(&self, value: &Value) -> Result<Option<ArtifactRef>> {
        let object = &value["$python"];
        let is_pickle = object["type"] == "pickle" && object["files"].is_null();
        match object["value"].as_str().filter(|_| is_pickle) {
            Some(text) => self
                .keep("value.pickle", &BASE64_STANDARD.decode(text)?[..])
                .map(Some),
            None => Ok(ArtifactRef::from_value(if is_pickle {
                &object["value"]
            } else {
                value
            })),
        }
    }

    /// The path ends with the name of the file, because programs choose a format by it.
    fn path(&self, file: &ArtifactRef) -> Result<PathBuf> {
        let digest = file.digest.trim_start_matches("sha256:").chars();
        let digest = digest.filter(char::is_ascii_alphanumeric).take(16);
        let folder = self.folder.join(String::from_iter(digest));
        fs::create_dir_all(&folder)?;
        let name = Path::new(&file.name).file_name();
        Ok(folder.join(name.unwrap_or("file".as_ref())))
    }

    async fn download(&self, file: &ArtifactRef) -> Result<PathBuf> {
        let path = self.path(file)?;
        if !path.exists() {
            let (partial, url) = (
                path.with_added_extension("part"),
                format!("/v1/files/{}", file.digest),
            );
            self.asker.download(&url, &partial, READ_WITHIN).await?;
            fs::rename(partial, &path)?;
        }
        Ok(path)
    }

    /// Returns the files of a folder, or the path and the content of a file. The user's command may have `given` that content.
    async fn opened(&self, file: &ArtifactRef, given: Option<Value>) -> Result<Value> {
        if file.bytes > MOST_BYTES && given.is_none() {
            return Ok(Stored::Large(file.digest.clone()).value());
        }
        let path = self.download(file).await?;
        if file.directory {
            let listed = tokio::task::block_in_place(|| self.unpack(&path));
            return listed.with_context(|| format!("cannot unpack the folder {}", file.name));
        }
        let content = match given {
            Some(content) => content,
            None => self.content(file, &path).await?,
        };
        Ok(json!({ PATH: path, CONTENT: content }))
    }

    async fn content(&self, file: &ArtifactRef, path: &Path) -> Result<Value> {
        let mut head = Vec::new();
        File::open(path)?.take(4).read_to_end(&mut head)?;
        let content = match head[..] {
            [b'P', b'K', 3, 4] | [0x80, 2..=5, ..] | [0x93, b'N', b'U', b'M'] => {
                described_by_python(path, self.folder).await
            }
            _ if file.name.ends_with(".safetensors") => {
                described_by_python(path, self.folder).await
            }
            _ if file.bytes.0 > MOST_TEXT_BYTES => None,
            _ => {
                let text = fs::read_to_string(path)
                    .ok()
                    .filter(|it| !it.contains('\0'));
                text.map(|text| {
                    let json = serde_json::from_str(&text).ok();
                    let json = json.filter(|_| file.name.ends_with(".json"));
                    json.unwrap_or_else(|| Stored::Text(path.to_owned()).value())
                })
            }
        };
        Ok(content.unwrap_or_else(|| Stored::Bytes(file.digest.clone()).value()))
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
        let file = ArtifactRef {
            name: name.to_owned(),
            digest,
            bytes: Bytes(bytes),
            directory: false,
        };
        copy.persist(self.path(&file)?)?;
        Ok(file)
    }
}

/// `None`: there is no Python, or it cannot read the file. It writes the numbers of arrays to `folder`.
async fn described_by_python(file: &Path, folder: &Path) -> Option<Value> {
    let mut python = Command::new("python3");
    python
        .args(["-I", "-c", include_str!("contents.py")])
        .args([file, folder]);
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
        let content = async |file| described_by_python(file, folder.path()).await.unwrap();
        assert_eq!(content(&a).await, content(&b).await);
        assert_ne!(content(&a).await, content(&c).await);
    }
}
