//! Reads the parts of [long values](meson_core::expression::long) that an attempt gets.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::failure::TaskFailure;
use crate::render::{FILE_KEY, replace_files};

/// The JSON in the folder of a long value with files. Their paths are relative to the folder.
const IN_FOLDER: &str = "value.meson.json";

/// Returns a part of the value at `path`. The process finds this file or folder at `for_step`. Blocks the thread.
///
/// # Errors
/// The value has no such part.
pub(super) fn read(path: &Path, for_step: &Path, pointer: &str) -> Result<Value, TaskFailure> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let failed = |reason: String| {
        TaskFailure::permanent(format!(
            "cannot read the part {pointer} of {name}: {reason}"
        ))
    };
    let file = match path.is_dir() {
        true => path.join(IN_FOLDER),
        false if name.ends_with(".json") => path.to_owned(),
        // Only Python can read a part of an array or a table.
        false => return Ok(json!({ FILE_KEY: for_step, "$part": pointer })),
    };
    if file.is_symlink() {
        return Err(failed(format!("{IN_FOLDER} is a link")));
    }
    let whole = std::fs::read_to_string(file).map_err(|error| failed(error.to_string()))?;
    let mut text = whole.as_str();
    for key in pointer.split('/').skip(1) {
        let key = key.replace("~1", "/").replace("~0", "~");
        let missing = || {
            failed(format!(
                "it has no key or index {key:?}; correct the workflow"
            ))
        };
        text = child(text, &key).ok_or_else(missing)?.get();
    }
    let part = serde_json::from_str(text).map_err(|error| failed(error.to_string()))?;
    let inside = |file: String| json!({ FILE_KEY: for_step.join(file) });
    Ok(replace_files(part, &inside))
}

/// Returns the entries at the top of the folder of a long value that these parts need. `None`: a part cannot be read. Blocks
/// the thread.
pub(super) fn needed(folder: &Path, pointers: &[String]) -> Option<Vec<PathBuf>> {
    let names = RefCell::new(vec![PathBuf::from(IN_FOLDER)]);
    for pointer in pointers {
        replace_files(read(folder, Path::new(""), pointer).ok()?, &|file| {
            let top = Path::new(&file).iter().next().map(PathBuf::from);
            names.borrow_mut().extend(top);
            Value::Null
        });
    }
    Some(names.into_inner())
}

/// Returns a field or an item, without decoding the others.
fn child<'t>(text: &'t str, key: &str) -> Option<&'t RawValue> {
    if text.trim_start().starts_with('[') {
        let items: Vec<&RawValue> = serde_json::from_str(text).ok()?;
        return items.get(key.parse::<usize>().ok()?).copied();
    }
    let mut fields: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
    fields.remove(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_keeps_its_order_and_gets_the_paths_of_its_files() {
        let folder = tempfile::tempdir().unwrap();
        let whole = r#"{"a/b": [0, {"z": {"$file": "1/m.bin"}, "a": 2}]}"#;
        std::fs::write(folder.path().join(IN_FOLDER), whole).unwrap();
        let part = |pointer| read(folder.path(), Path::new("/in"), pointer);
        let expected = r#"{"z":{"$file":"/in/1/m.bin"},"a":2}"#;
        assert_eq!(part("/a~1b/1").unwrap().to_string(), expected);
        let error = part("/a~1b/2").unwrap_err().0;
        assert!(error.message.contains("no key or index \"2\"") && !error.retryable);
    }
}
