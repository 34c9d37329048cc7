//! Reads the parts of [long values](meson_core::expression::long) that an attempt gets.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use meson_core::expression::ArtifactRef;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::attempt::render::{FILE_KEY, key, replace_files};
use crate::failure::TaskFailure;

/// The JSON in the folder of a long value with files. Their paths are relative to the folder.
const IN_FOLDER: &str = "value.meson.json";
const REMEMBERED: usize = 16;

/// A list or an object: its file, the digest of its artifact, and its bytes in the file.
type Place = (PathBuf, String, Range<usize>);

/// The lists and objects that were used last. So an iteration of a loop reads only the bytes of its item.
static INDEXES: Mutex<VecDeque<(Place, Arc<Index>)>> = Mutex::new(VecDeque::new());

pub(super) struct Parts {
    pub(super) values: Vec<((String, String), Value)>,
    /// The entries at the top of the value's folder that these parts name. `None`: the step needs the whole file.
    pub(super) entries: Option<Vec<PathBuf>>,
}

/// Reads parts of the value at `path`. The process finds this file or folder at `for_step`. Blocks the thread.
///
/// # Errors
/// The value has no such part.
pub(super) fn read_all(
    path: &Path,
    for_step: &Path,
    parts: &[ArtifactRef],
) -> Result<Parts, TaskFailure> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let json = match path.is_dir() {
        true => Some(path.join(IN_FOLDER)),
        false => name.ends_with(".json").then(|| path.to_owned()),
    };
    let entries = RefCell::new(Vec::new());
    let inside = |file: String| {
        entries
            .borrow_mut()
            .extend(Path::new(&file).iter().next().map(PathBuf::from));
        json!({ FILE_KEY: for_step.join(file) })
    };
    let mut values = Vec::new();
    for part in parts {
        let pointer = part.as_part().map_or("", |(_, pointer)| pointer);
        let failed = |error| {
            TaskFailure::permanent(format!("cannot read the part {pointer} of {name}: {error}"))
        };
        let value = match &json {
            Some(json) => {
                replace_files(read(json, &part.digest, pointer).map_err(failed)?, &inside)
            }
            // Only Python can read a part of an array or a table.
            None => json!({ FILE_KEY: for_step, "$part": pointer }),
        };
        values.push((key(part), value));
    }
    let entries = json.map(|_| entries.into_inner());
    Ok(Parts { values, entries })
}

fn read(path: &Path, digest: &str, pointer: &str) -> io::Result<Value> {
    if path.ends_with(IN_FOLDER) && path.is_symlink() {
        return Err(io::Error::other(format!("{IN_FOLDER} is a link")));
    }
    let file = File::open(path)?;
    let mut range = 0..usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
    for key in pointer.split('/').skip(1) {
        let key = key.replace("~1", "/").replace("~0", "~");
        let index = Index::of(&file, (path.to_owned(), digest.to_owned(), range))?;
        range = index.get(&key).ok_or_else(|| {
            io::Error::other(format!(
                "it has no key or index {key:?}; correct the workflow"
            ))
        })?;
    }
    Ok(serde_json::from_slice(&bytes(&file, &range)?)?)
}

fn bytes(file: &File, range: &Range<usize>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; range.len()];
    file.read_exact_at(&mut bytes, range.start as u64)?;
    Ok(bytes)
}

/// Where the children of a value are in its file.
enum Index {
    Items(Vec<Range<usize>>),
    Fields(BTreeMap<String, Range<usize>>),
}

impl Index {
    fn of(file: &File, place: Place) -> io::Result<Arc<Self>> {
        let mut all = INDEXES.lock().unwrap_or_else(PoisonError::into_inner);
        let known = all.iter().position(|(it, _)| *it == place);
        let index = match known.and_then(|at| all.remove(at)) {
            Some((_, index)) => index,
            None => Arc::new(Self::parse(&bytes(file, &place.2)?, place.2.start)),
        };
        all.push_front((place, index.clone()));
        all.truncate(REMEMBERED);
        Ok(index)
    }

    /// A value that is neither a list nor an object has no fields.
    fn parse(text: &[u8], offset: usize) -> Self {
        let range = |child: &RawValue| {
            let start = offset + child.get().as_ptr().addr() - text.as_ptr().addr();
            start..start + child.get().len()
        };
        if let Ok(items) = serde_json::from_slice::<Vec<&RawValue>>(text) {
            return Self::Items(items.into_iter().map(range).collect());
        }
        let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(text).unwrap_or_default();
        Self::Fields(
            fields
                .into_iter()
                .map(|(key, it)| (key, range(it)))
                .collect(),
        )
    }

    fn get(&self, key: &str) -> Option<Range<usize>> {
        match self {
            Self::Items(items) => items.get(key.parse::<usize>().ok()?).cloned(),
            Self::Fields(fields) => fields.get(key).cloned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use meson_core::units::Bytes;

    use super::*;

    #[test]
    fn part_keeps_its_order_and_gets_the_paths_of_its_files() {
        let folder = tempfile::tempdir().unwrap();
        let whole = r#"{"a/b": [0, {"z": {"$file": "1/m.bin"}, "a": 2}]}"#;
        std::fs::write(folder.path().join(IN_FOLDER), whole).unwrap();
        let part = |pointer| {
            let (name, digest) = (format!("r.value{pointer}"), String::new());
            let part = ArtifactRef {
                name,
                digest,
                bytes: Bytes(0),
                directory: true,
            };
            read_all(folder.path(), Path::new("/in"), &[part])
        };
        let found = part("/a~1b/1").unwrap();
        assert_eq!(
            found.values[0].1.to_string(),
            r#"{"z":{"$file":"/in/1/m.bin"},"a":2}"#
        );
        assert_eq!(found.entries, Some(vec!["1".into()]));
        let error = part("/a~1b/2").err().unwrap().0;
        assert!(error.message.contains("no key or index \"2\"") && !error.retryable);
    }

    #[test]
    fn later_item_is_read_without_the_others() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "[10, 20, 30]").unwrap();
        assert_eq!(read(file.path(), "a", "/0").unwrap(), 10);
        std::fs::write(&file, "?????20?????").unwrap();
        assert_eq!(read(file.path(), "a", "/1").unwrap(), 20);
        std::fs::write(&file, "[1000, 2, 3]").unwrap();
        assert_eq!(read(file.path(), "b", "/1").unwrap(), 2);
    }
}
