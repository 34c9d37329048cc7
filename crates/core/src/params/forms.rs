//! Converts a string to a declared type. `tests/rules/parameters.json` has the examples for `local()` too.

use std::collections::BTreeMap;

use jiff::civil::{Date, DateTime};
use jiff::fmt::strtime;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::definition::Form;

impl Form {
    /// `None`: the string is not a value of this type.
    pub(super) fn read(&self, text: &str) -> Option<Value> {
        let word = text.trim();
        let is = |all: &[&str]| all.iter().any(|it| it.eq_ignore_ascii_case(word));
        match self {
            Self::Any => Some(serde_json::from_str(word).unwrap_or_else(|_| text.into())),
            Self::Null => is(&["null", "none"]).then_some(Value::Null),
            Self::String => Some(text.into()),
            Self::Int => word.parse::<i64>().ok().map(Value::from),
            Self::Float => word
                .parse::<f64>()
                .ok()
                .filter(|it| it.is_finite())
                .map(Value::from),
            Self::Bool if is(&["true", "yes", "on", "1"]) => Some(true.into()),
            Self::Bool => is(&["false", "no", "off", "0"]).then_some(false.into()),
            Self::Date => is_date(word).then(|| word.into()),
            Self::Datetime => datetime(word).map(Value::from),
            // A path would lose one of the slashes.
            Self::Path => (!text.is_empty() && !text.contains("://")).then(|| text.into()),
            Self::List(item) => items(word)?.iter().map(|it| item.read_item(it)).collect(),
            Self::Items(forms) => {
                let items = items(word).filter(|it| it.len() == forms.len())?;
                forms
                    .iter()
                    .zip(&items)
                    .map(|(form, it)| form.read_item(it))
                    .collect()
            }
            Self::Dict(item) => {
                let ordered: Map<String, Value> = serde_json::from_str(word).ok()?;
                let raw: BTreeMap<String, &RawValue> = serde_json::from_str(word).ok()?;
                let read = |key: &String| Some((key.clone(), item.read_item(raw.get(key)?.get())?));
                ordered.keys().map(read).collect()
            }
            Self::Choice(choices) => choices
                .iter()
                .find(|it| it.0 == word)
                .map(|it| it.1.clone()),
            Self::OneOf(forms) => forms.iter().find_map(|it| it.read(text)),
            Self::Python(name, form) => {
                let mut tag = json!({"type": name, "value": form.read(text)?});
                // A step that returns this path passes on its name, and not a copy of its content.
                if matches!(**form, Self::Path) && text.starts_with('/') {
                    tag["is_place"] = true.into();
                }
                Some(json!({"$python": tag}))
            }
        }
    }

    /// Reads an item as it was written, so that `3.10` keeps its last digit as a string.
    fn read_item(&self, written: &str) -> Option<Value> {
        match serde_json::from_str::<String>(written) {
            Ok(text) if self.allows(&text) => Some(text.into()),
            Ok(text) => self.read(&text),
            Err(_) => self.read(written),
        }
    }

    /// Returns whether a string is a value of this type as it is.
    fn allows(&self, text: &str) -> bool {
        match self {
            Self::Any | Self::String => true,
            Self::Choice(choices) => choices.iter().any(|it| it.1 == text),
            Self::OneOf(forms) => forms.iter().any(|it| it.allows(text)),
            _ => false,
        }
    }

    /// Returns whether a value or its items have a string in place of another type.
    pub(super) fn has_stray_text(&self, value: &Value) -> bool {
        match (self, value) {
            (_, Value::String(text)) => !self.allows(text),
            (Self::List(item), Value::Array(items)) => {
                items.iter().any(|it| item.has_stray_text(it))
            }
            (Self::OneOf(forms), Value::Array(_)) => {
                matches!(&forms[..], [Self::Null, form] if form.has_stray_text(value))
            }
            _ => false,
        }
    }
}

/// Returns the items of `a,b`, or of a list in JSON with either kind of brackets.
fn items(text: &str) -> Option<Vec<String>> {
    let inside = |open, close| text.strip_prefix::<char>(open)?.strip_suffix::<char>(close);
    match inside('[', ']').or_else(|| inside('(', ')')) {
        Some(inside) => {
            let list = format!("[{}]", inside.trim_end_matches([',', ' ']));
            let raw: Vec<&RawValue> = serde_json::from_str(&list).ok()?;
            Some(raw.iter().map(|it| it.get().to_owned()).collect())
        }
        None if text.starts_with(['[', '{']) => None,
        None => {
            let items = text.split(',').map(str::trim).filter(|it| !it.is_empty());
            Some(items.map(str::to_owned).collect())
        }
    }
}

fn is_date(text: &str) -> bool {
    text.len() == 10
        && !text.starts_with("0000")
        && text.parse::<Date>().is_ok_and(|it| it.to_string() == text)
}

/// Returns a time of ISO 8601 as Python writes it.
fn datetime(text: &str) -> Option<String> {
    let (day, rest) = text.split_at_checked(10).filter(|it| is_date(it.0))?;
    let rest = if rest.is_empty() {
        "00:00"
    } else {
        rest.strip_prefix(['T', ' '])?
    };
    let (time, zone) = rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()));
    let full = format!("{day}T{time}{}", if time.len() == 5 { ":00" } else { "" });
    let zone = zone.replace('Z', "+00:00");
    let local = DateTime::strptime("%Y-%m-%dT%H:%M:%S%.f", &full).ok()?;
    // jiff also reads numbers with one digit, leap seconds and offsets above one day. Python does not.
    let is_offset = |offset: jiff::tz::Offset| zone.len() == 6 && offset.seconds().abs() < 86_400;
    let is_valid = full.starts_with(&format!("{local:.0}"))
        && (zone.is_empty() || is_offset(strtime::parse("%:z", &zone).ok()?.offset()?));
    is_valid.then(|| format!("{local:.6}").replace(".000000", "") + &zone)
}
