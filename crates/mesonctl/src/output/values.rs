//! Outputs of steps and other numbers as people read them. A file appears as its name and size.

use std::collections::BTreeMap;

use meson_core::expression::ArtifactRef;
use serde_json::{Map, Value};

/// Maximum number of characters of a short value.
const MAX_CHARS: usize = 60;
/// Maximum number of outputs in a short list.
const MAX_OUTPUTS: usize = 12;

/// Returns a number with four significant digits.
fn digits(value: f64) -> String {
    let short: f64 = format!("{value:.3e}").parse().unwrap_or(value);
    match short == 0.0 || (1e-4..1e9).contains(&short.abs()) {
        true => short.to_string(),
        false => format!("{short:e}"),
    }
}

/// Returns the value of a metric. `None`: it is not finite.
pub(crate) fn metric(value: Option<f64>) -> String {
    value.map_or_else(|| "NaN".to_owned(), digits)
}

/// Returns a size like `1.5 MiB`.
pub(crate) fn size(bytes: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units.into_iter().find(|(bits, _)| bytes >> bits > 0) {
        Some((bits, unit)) => format!("{:.1} {unit}", bytes as f64 / (1_u64 << bits) as f64),
        None => format!("{bytes} B"),
    }
}

/// Returns outputs like `rows=3 model=model.pt (1.5 MiB)`. Unless `complete`, it rounds numbers and shortens long values.
pub(crate) fn outputs(outputs: &BTreeMap<String, Value>, complete: bool) -> String {
    // Names with `$` are details, such as the number of a signal.
    let mut all: Vec<_> = outputs.iter().filter(|it| !it.0.starts_with('$')).collect();
    // A Python function that returns a dict has it in one output.
    if let [(name, Value::Object(fields))] = all[..]
        && name == "result"
        && !fields.is_empty()
        && !fields.keys().any(|name| name.starts_with('$'))
    {
        all = fields.iter().collect();
    }
    let shown = if complete { all.len() } else { MAX_OUTPUTS };
    let pair = |(name, value): &(&String, &Value)| {
        let text = text(value, complete);
        let is_whole = complete || ArtifactRef::from_value(value).is_some();
        match text.char_indices().nth(MAX_CHARS).filter(|_| !is_whole) {
            Some((end, _)) => format!("{name}={}…", &text[..end]),
            None => format!("{name}={text}"),
        }
    };
    let mut parts: Vec<String> = all.iter().take(shown).map(pair).collect();
    if all.len() > shown {
        parts.push(format!("and {} more", all.len() - shown));
    }
    parts.join(" ")
}

/// Returns a value in one line. Unless `exact`, it rounds the digits after the point.
pub(crate) fn text(value: &Value, exact: bool) -> String {
    if let Some(file) = ArtifactRef::from_value(value) {
        let slash = if file.directory { "/" } else { "" };
        return format!("{}{slash} ({})", file.name, size(file.bytes.0));
    }
    match value {
        Value::Number(number) if !exact && number.is_f64() => match number.as_f64() {
            Some(large) if (1e3..1e9).contains(&large.abs()) => format!("{large:.0}"),
            Some(other) => digits(other),
            None => number.to_string(),
        },
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(|item| text(item, exact)).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Object(fields) => object(fields, exact),
        _ => value.to_string(),
    }
}

/// Also reads the special keys of the Python package. See `sdk/python/src/meson/_values/encoding.py`.
fn object(fields: &Map<String, Value>, exact: bool) -> String {
    if let Some(Value::String(name)) = fields.get("$float").filter(|_| fields.len() == 1) {
        return name.clone();
    }
    let python = fields.get("$python");
    let others = fields.iter().filter(|(name, _)| *name != "$python");
    let others = others.map(|(name, value)| format!("{name:?}: {}", text(value, exact)));
    let others: Vec<String> = others.collect();
    let Some(python) = python.filter(|_| others.is_empty()) else {
        return format!("{{{}}}", others.join(", "));
    };
    let kind = python["class"].as_str().or(python["type"].as_str());
    let mut parts = python.as_object().into_iter().flat_map(Map::values);
    let file = parts.find(|part| ArtifactRef::from_value(part).is_some());
    let content = file.or(python.get("value").filter(|_| python["type"] != "pickle"));
    let content = content.map_or_else(|| "…".to_owned(), |it| text(it, exact));
    format!("{}({content})", kind.unwrap_or("object"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn short_outputs_are_rounded_and_complete_ones_are_not() {
        let all =
            |value: Value, complete| outputs(&[("result".to_owned(), value)].into(), complete);
        let numbers = json!({"a": 0.123_456_7, "b": 12_345.678, "c": 123_456_789_012_u64});
        assert_eq!(
            all(numbers.clone(), false),
            "a=0.1235 b=12346 c=123456789012"
        );
        assert_eq!(all(numbers, true), "a=0.1234567 b=12345.678 c=123456789012");
        let long = json!("é".repeat(99));
        assert_eq!(all(long.clone(), true), format!("result={long}"));
        assert_eq!(all(long, false), format!("result=\"{}…", "é".repeat(59)));
        let many: Map<_, _> = (10..30).map(|n| (n.to_string(), json!(0))).collect();
        assert!(all(many.into(), false).ends_with(" 21=0 and 8 more"));
    }
}
