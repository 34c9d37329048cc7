//! Converts a value to a declared type. `tests/rules/parameters.json` has the examples for `local()` too.

use std::collections::BTreeMap;

use jiff::civil::{Date, DateTime};
use jiff::fmt::strtime;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::definition::Form;
use crate::expression::typed;

const LINE_ENDS: [char; 2] = ['\n', '\r'];

impl Form {
    /// `None`: the string is not a value of this type.
    pub(super) fn read(&self, text: &str) -> Option<Value> {
        let word = text.trim();
        let is = |all: &[&str]| all.iter().any(|it| it.eq_ignore_ascii_case(word));
        match self {
            Self::Any => Some(serde_json::from_str(word).unwrap_or_else(|_| text.into())),
            Self::Null => is(&["null", "none"]).then_some(Value::Null),
            Self::String => Some(text.into()),
            Self::Int => (word.parse::<i64>().map(Value::from))
                .or_else(|_| word.parse::<u64>().map(Value::from))
                .ok(),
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
            Self::List(item) => {
                splits(text).find_map(|items| items.iter().map(|it| item.read_item(it)).collect())
            }
            Self::Items(forms) => {
                let items = splits(text).find(|it| it.len() == forms.len())?;
                let items = forms.iter().zip(&items);
                items.map(|(form, it)| form.read_item(it)).collect()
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

    /// Returns a value of JSON with the types of its parts. `None`: it does not fit.
    pub(super) fn fit(&self, value: &Value) -> Option<Value> {
        // Only Python can check a file or one of its objects.
        let is_opaque = |it: &Map<String, Value>| it.keys().any(|key| key.starts_with('$'));
        match (self, value) {
            (_, Value::String(text)) if !self.allows(text) => self.read(text),
            _ if typed::open(value).is_some() => {
                self.fit(&typed::plain(value)).map(|_| value.clone())
            }
            (_, Value::Object(fields)) if is_opaque(fields) => Some(value.clone()),
            (Self::Any, _)
            | (_, Value::String(_))
            | (Self::Null, Value::Null)
            | (Self::Bool, Value::Bool(_))
            | (Self::Float, Value::Number(_)) => Some(value.clone()),
            (Self::Int, Value::Number(number)) => (!number.is_f64()).then(|| value.clone()),
            (Self::OneOf(forms), _) if forms.is_empty() => Some(value.clone()),
            (Self::OneOf(forms), _) => forms.iter().find_map(|it| it.fit(value)),
            (Self::List(item), Value::Array(all)) => all.iter().map(|it| item.fit(it)).collect(),
            (Self::Items(forms), Value::Array(all)) if forms.len() == all.len() => forms
                .iter()
                .zip(all)
                .map(|(form, it)| form.fit(it))
                .collect(),
            (Self::Dict(item), Value::Object(all)) => all
                .iter()
                .map(|(key, it)| Some((key.clone(), item.fit(it)?)))
                .collect(),
            (Self::Choice(_), _) => self.read(&value.to_string()),
            (Self::Python(name, form), Value::Array(_)) => {
                Some(json!({"$python": {"type": name, "value": form.fit(value)?}}))
            }
            _ => None,
        }
    }

    /// Returns the type without `None` and without the name of a Python class.
    pub(super) fn inner(&self) -> &Self {
        match self {
            Self::OneOf(forms) if let [Self::Null, form] = &forms[..] => form.inner(),
            Self::Python(_, form) => form.inner(),
            other => other,
        }
    }

    /// Describes for an error what is allowed, or which item is wrong.
    pub(super) fn advice(&self, given: &Value) -> Option<String> {
        match self.inner() {
            Self::Choice(choices) => {
                let is_first = |at: &usize| choices[..*at].iter().all(|it| it.1 != choices[*at].1);
                let names = (0..choices.len()).filter(is_first).take(20);
                let names = names.map(|at| choices[at].0.as_str());
                Some(format!("use one of {}", Vec::from_iter(names).join(", ")))
            }
            Self::Date => Some("write it like 2026-12-01".to_owned()),
            Self::Datetime => Some("write it like 2026-12-01T06:30Z".to_owned()),
            Self::Dict(_) => Some(not_json(given.as_str()?)?),
            Self::OneOf(forms) if forms.is_empty() => {
                Some("pass the object to submit(), or annotate the parameter as str".to_owned())
            }
            Self::List(item) => {
                let (position, wrong) = match given {
                    Value::Array(all) => {
                        let wrong = all.iter().position(|it| item.fit(it).is_none())?;
                        (wrong, all[wrong].to_string())
                    }
                    Value::String(text) if splits(text).next().is_none() => return not_json(text),
                    _ => (splits(given.as_str()?).next()?.into_iter().enumerate())
                        .find(|it| item.read_item(&it.1).is_none())?,
                };
                let wrong = super::shortened(&wrong);
                Some(format!("correct item {}, which is {wrong}", position + 1))
            }
            _ => None,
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
}

fn not_json(text: &str) -> Option<String> {
    let error = serde_json::from_str::<&RawValue>(text).err()?;
    Some(format!(
        "write JSON with double quotes and without comments ({error})"
    ))
}

/// Returns the ways to divide a text into items, the likeliest first.
///
/// A list is `a,b`, JSON with either kind of brackets, or a line for each item. Only a single line can also have commas.
pub(super) fn splits(text: &str) -> impl Iterator<Item = Vec<String>> {
    let word = text.trim();
    let parts = |separators: &[char]| {
        let parts = word.split(separators).map(str::trim);
        Vec::from_iter(parts.filter(|it| !it.is_empty()).map(str::to_owned))
    };
    let inside = |open, close| word.strip_prefix::<char>(open)?.strip_suffix::<char>(close);
    let has_comment = word.starts_with(['#', '/']) && word.contains("\n[") && word.ends_with(']');
    let all = match inside('[', ']').or_else(|| inside('(', ')')) {
        Some(inside) => {
            let list = format!("[{}]", inside.trim_end().trim_end_matches(','));
            let raw = serde_json::from_str::<Vec<&RawValue>>(&list).ok();
            Vec::from_iter(raw.map(|it| it.iter().map(|it| it.get().to_owned()).collect()))
        }
        None if word.starts_with(['[', '{']) || has_comment => Vec::new(),
        None if word.contains(LINE_ENDS) => vec![parts(&LINE_ENDS)],
        None if text.contains('\n')
            && parts(&[',']).iter().any(|it| it.parse::<f64>().is_err()) =>
        {
            vec![parts(&LINE_ENDS), parts(&[','])]
        }
        None => vec![parts(&[','])],
    };
    all.into_iter()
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
