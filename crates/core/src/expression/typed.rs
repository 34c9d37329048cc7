//! Values with types of Python that JSON lacks, like a tuple or a dict with numbers as keys.
//!
//! ```json
//! {"$value": {"shape": [28, 28], "pairs": [[1, 2]]}, "$types": {"/shape": {"type": "tuple"}, "/pairs/~": {"type": "tuple"}}}
//! ```
//!
//! Expressions, programs and the HTTP API see only `$value`. `$types` has a [JSON pointer](https://www.rfc-editor.org/rfc/rfc6901)
//! for each part with such a type, in which `~` stands for all items. Only Python reads the types themselves
//! (`sdk/python/src/meson/_values/typed.py`). Many of them are a file: `{"stored": FILE, "at": POINTER}`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::ArtifactRef;

const VALUE: &str = "$value";
const TYPES: &str = "$types";
/// The keys of a value with types.
pub(crate) const KEYS: [&str; 2] = [VALUE, TYPES];

/// Returns the value and its types. `None`: it has no types at its top.
pub(crate) fn open(value: &Value) -> Option<(&Value, &Map<String, Value>)> {
    let fields = value.as_object().filter(|it| it.len() == 2)?;
    Some((fields.get(VALUE)?, fields.get(TYPES)?.as_object()?))
}

/// Returns whether a value or one of its parts has types.
pub fn has_types(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_types),
        Value::Object(fields) => open(value).is_some() || fields.values().any(has_types),
        _ => false,
    }
}

/// Returns a value without its types.
pub fn plain(value: &Value) -> Cow<'_, Value> {
    match has_types(value) {
        true => Cow::Owned(into_plain(value.clone())),
        false => Cow::Borrowed(value),
    }
}

pub fn into_plain(mut value: Value) -> Value {
    remove_types(&mut value);
    value
}

fn remove_types(value: &mut Value) {
    while open(value).is_some() {
        *value = value[VALUE].take();
    }
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_types),
        Value::Object(fields) => fields.values_mut().for_each(remove_types),
        _ => {}
    }
}

/// Removes the types from named values. Returns those that had some, as they were.
pub fn take_typed(values: &mut BTreeMap<String, Value>) -> BTreeMap<String, Value> {
    let mut typed = BTreeMap::new();
    for (name, value) in values.iter_mut().filter(|it| has_types(it.1)) {
        typed.insert(name.clone(), value.clone());
        remove_types(value);
    }
    typed
}

/// Returns named values without their types.
pub fn all_plain(values: impl IntoIterator<Item = (String, Value)>) -> BTreeMap<String, Value> {
    let values = values.into_iter();
    values.map(|(name, it)| (name, into_plain(it))).collect()
}

/// Returns whether an output that was stored without types may have been a tuple, or had other keys or such parts.
///
/// A single number of numpy does not count: it equals that of Python, and most results would have to be computed again.
pub(crate) fn may_lack_types(value: &Value) -> bool {
    let is_file_with_json = |it: ArtifactRef| {
        [".value.json", ".value"]
            .iter()
            .any(|end| it.name.ends_with(end))
    };
    match (value, value["$python"]["type"].as_str()) {
        (_, Some(kind)) => ["dict", "mapping"].contains(&kind),
        (Value::Object(fields), _) => {
            ArtifactRef::from_value(value).map_or(!fields.contains_key("$float"), is_file_with_json)
        }
        _ => value.is_array(),
    }
}

/// What has changed for a result that [may lack types](may_lack_types), in the reason of its repetition.
pub(crate) const CHANGE: &str = "types of values";

/// Gives a value one type.
pub(crate) fn with_type(value: Value, kind: Value) -> Value {
    wrap(value, Map::from_iter([(String::new(), kind)]))
}

fn wrap(value: Value, types: Map<String, Value>) -> Value {
    match types.is_empty() {
        true => value,
        false => Value::from_iter([(VALUE, value), (TYPES, types.into())]),
    }
}

/// Gives the part with this key or index its share of the `types` of the whole.
pub(crate) fn part(value: Value, types: &Map<String, Value>, key: &str) -> Value {
    let step = format!("/{}", key.replace('~', "~0").replace('/', "~1"));
    if let Some(at) = types.get("at").and_then(Value::as_str) {
        let mut types = types.clone();
        types.insert("at".to_owned(), json!(format!("{at}{step}")));
        return wrap(value, types);
    }
    let below = types.iter().filter_map(|(pointer, kind)| {
        let rests = [step.as_str(), "/~"].map(|it| pointer.strip_prefix(it));
        let mut rests = rests.into_iter().flatten();
        let rest = rests.find(|it| it.is_empty() || it.starts_with('/'))?;
        Some((rest.to_owned(), kind.clone()))
    });
    wrap(value, below.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::expression::{Expression, Template};

    fn context() -> Value {
        let value =
            json!({"shape": [28, 28], "pairs": [[1, 2], [3, 4]], "names": {"1": "dog"}, "s": true});
        let types =
            json!({"/shape": "tuple", "/pairs/~": "tuple", "/names": "dict", "/s": "numpy"});
        json!({"x": {"$value": value, "$types": types}})
    }

    #[test]
    fn selected_part_keeps_its_types() {
        let value = |text: &str| Template(text.to_owned()).value(&context()).unwrap();
        assert_eq!(
            value("${{ x.pairs[1] }}"),
            json!({"$value": [3, 4], "$types": {"": "tuple"}})
        );
        assert_eq!(value("${{ [x.shape[0], x.names[1]] }}"), json!([28, "dog"]));
        assert_eq!(value("${{ x.s }}")["$types"], json!({"": "numpy"}));
        let pairs = Expression("x.pairs".to_owned()).compile().unwrap();
        let pairs = pairs.list(&context()).unwrap();
        assert_eq!(pairs[0], json!({"$value": [1, 2], "$types": {"": "tuple"}}));
    }

    #[test]
    fn calculations_and_texts_see_no_types() {
        for condition in ["x.shape == [28, 28]", "x.names['1'] == 'dog'", "x.s"] {
            assert!(Expression(condition.to_owned()).holds(&context()).unwrap());
        }
        let text = Template("--shape=${{ x.shape }}".to_owned()).value(&context());
        assert_eq!(text.unwrap(), "--shape=[28,28]");
    }
}
