//! Long values: results that are stored as files, because they are too long for an output.
//!
//! Coordinators do not read these files. The reference has an outline of the content instead:
//!
//! ```json
//! {"$artifact": {"name": "result.value.json", "digest": "…", "bytes": 90000,
//!                "outline": {"values": {"rmse": 0.5}, "outlines": {"rows": {"length": 3000}}}}}
//! ```
//!
//! `values` has the short parts, and `outlines` describes long ones. `others` is the outline of all remaining items of a list.
//! Any other part is a reference to the same file, with a
//! [JSON pointer](https://www.rfc-editor.org/rfc/rfc6901) behind its name: `result.value.json/rows/7`. The executor reads
//! it. An executor of release 0.2 refuses such a name, so it never passes the whole value instead.

use std::borrow::Cow;

use serde_json::{Value, json};

use super::{ArtifactRef, Reference};

/// The key of the outline in a reference.
pub const OUTLINE: &str = "outline";

/// The only key of a value for a loop that consists of several lists, short or long: `{"$lists": [[1, 2], [3]]}`.
const LISTS: &str = "$lists";

/// The endings of the files that the libraries for Python and R write.
const ENDINGS: [&str; 4] = [".value.json", ".value", ".array.npy", ".table.parquet"];
/// A loop cannot store more references to parts.
const MAX_ITEMS: u64 = 100_000;

impl ArtifactRef {
    /// Returns the long value and the pointer, if this is a part of one.
    pub fn as_part(&self) -> Option<(Self, &str)> {
        let (name, pointer) = self.name.split_at(self.name.find('/')?);
        let whole = Self {
            name: name.to_owned(),
            ..self.clone()
        };
        is_value(name).then_some((whole, pointer))
    }
}

fn is_value(name: &str) -> bool {
    let name = name.split('/').next().unwrap_or(name);
    ENDINGS.iter().any(|ending| name.ends_with(ending))
}

/// Returns the reference and the outline of a long value. The outline is null if there is none.
fn read(value: &Value) -> Option<(ArtifactRef, &Value)> {
    let outline = &value.get(ArtifactRef::KEY)?[OUTLINE];
    let file = ArtifactRef::from_value(value)?;
    is_value(&file.name).then_some((file, outline))
}

/// Returns whether a value is a long list.
pub fn is_list(value: &Value) -> bool {
    read(value).is_some_and(|(_, outline)| outline["length"].is_u64())
}

/// Returns a part of a long value. `None`: the value is not long, or its list has no such index.
pub(super) fn part(value: &Value, key: &Value) -> Option<Value> {
    let (file, outline) = read(value)?;
    let key = match (key, outline["length"].as_u64()) {
        (Value::String(key), None) => key.clone(),
        (index, length) => {
            let exists = |index: &u64| length.is_none_or(|length| *index < length);
            index.as_u64().filter(exists)?.to_string()
        }
    };
    Some(part_of(&file, outline, &key))
}

fn part_of(file: &ArtifactRef, outline: &Value, key: &str) -> Value {
    if let Some(short) = outline["values"].get(key) {
        return short.clone();
    }
    let escaped = key.replace('~', "~0").replace('/', "~1");
    let mut part = json!(file);
    part["name"] = format!("{}/{escaped}", file.name).into();
    if let Some(inner) = outline["outlines"].get(key).or(outline.get("others")) {
        part[OUTLINE] = inner.clone();
    }
    json!({ ArtifactRef::KEY: part })
}

/// Returns the items of a long list, or of [several lists](LISTS).
pub(super) fn items(value: &Value) -> Option<Vec<Value>> {
    let Some(lists) = value.get(LISTS).and_then(Value::as_array) else {
        return parts(value);
    };
    let mut items = Vec::new();
    for list in lists {
        items.extend(list.as_array().cloned().or_else(|| parts(list))?);
        if items.len() as u64 > MAX_ITEMS {
            return None;
        }
    }
    Some(items)
}

fn parts(value: &Value) -> Option<Vec<Value>> {
    let (file, outline) = read(value)?;
    let length = outline["length"].as_u64().filter(|it| *it <= MAX_ITEMS)?;
    let item = |index: u64| part_of(&file, outline, &index.to_string());
    Some((0..length).map(item).collect())
}

/// Describes a reference for an error. `None`: the value is not one.
pub(super) fn describe(value: &Value) -> Option<&'static str> {
    ArtifactRef::from_value(value)?;
    Some(match read(value) {
        Some(_) if is_list(value) => "a stored list with more than 100,000 items",
        Some(_) => "a table, or a value above 64 KiB whose content only steps can read",
        None => "a file",
    })
}

/// Returns the end of an error message, if a long value can be its cause.
pub(super) fn hint(context: &Value) -> &'static str {
    let mut left = vec![context];
    while let Some(value) = left.pop() {
        if read(value).is_some() {
            return "; tables, arrays and values above 64 KiB are stored as files, so calculate with them in a step";
        }
        left.extend(value.as_array().into_iter().flatten());
        left.extend(value.as_object().into_iter().flat_map(|it| it.values()));
    }
    ""
}

/// Replaces long values by their short parts, if an expression reads only fields of them. So CEL can calculate with these.
pub(super) fn opened<'c>(context: &'c Value, references: &[Reference]) -> Cow<'c, Value> {
    let path = |it: &Reference| [std::slice::from_ref(&it.root), &it.path].concat();
    let mut context = Cow::Borrowed(context);
    for keys in references.iter().map(path) {
        for end in 1..keys.len() {
            let above = &keys[..end];
            let value = above.iter().fold(&*context, |value, key| &value[key]);
            let Some((file, outline)) = read(value) else {
                continue;
            };
            if references.iter().any(|it| above.starts_with(&path(it))) {
                break;
            }
            let known = ["values", "outlines"].map(|group| outline[group].as_object());
            let known = known.into_iter().flatten().flat_map(|parts| parts.keys());
            let parts = known.map(|key| (key.clone(), part_of(&file, outline, key)));
            let parts: Value = parts.collect();
            *above.iter().fold(context.to_mut(), |it, key| &mut it[key]) = parts;
        }
    }
    context
}
