//! Named values: the parameters of a run, or the inputs and loop variables of an attempt.
//!
//! They are JSON text that all copies share. Decoded, a number needs 72 bytes, so large ones are decoded only for a while.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

use super::gathered::Gathered;
use super::result::digest;
use crate::expression::{ArtifactRef, typed};

type Values = BTreeMap<String, Value>;

/// Shorter JSON is decoded at once, and stays so.
const LARGE_BYTES: usize = 1 << 10;
const REMEMBERED: usize = 4;

/// The large values that were received last, and those that were decoded last. They only save time.
static RECEIVED: Mutex<VecDeque<Params>> = Mutex::new(VecDeque::new());
static DECODED: Mutex<VecDeque<Arc<Values>>> = Mutex::new(VecDeque::new());

/// Values by name. It is encoded like a map with [`crate::json`].
///
/// Used as a map, it keeps the decoded values. A coordinator calls [`Self::decoded`] instead.
#[derive(Clone)]
pub struct Params(Arc<Shared>);

#[derive(Default)]
struct Shared {
    json: String,
    kept: OnceLock<Arc<Values>>,
    recent: Mutex<Weak<Values>>,
    digest: OnceLock<String>,
    /// The values that may refer to artifacts or to the results of a loop.
    referring: OnceLock<Values>,
    /// The JSON of each value that has neither references nor types.
    plain: OnceLock<BTreeMap<String, String>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn remember<T>(all: &mut VecDeque<T>, newest: T) {
    all.push_front(newest);
    all.truncate(REMEMBERED);
}

fn has_artifact(value: &Value) -> bool {
    let mut found = false;
    ArtifactRef::each_in(value, &mut |_| found = true);
    found
}

impl Params {
    pub fn decoded(&self) -> Arc<Values> {
        if let Some(kept) = self.0.kept.get() {
            return Arc::clone(kept);
        }
        let mut recent = lock(&self.0.recent);
        recent.upgrade().unwrap_or_else(|| {
            let values = Arc::new(self.only(|_| true));
            *recent = Arc::downgrade(&values);
            remember(&mut lock(&DECODED), Arc::clone(&values));
            values
        })
    }

    /// Decodes only the values with some names.
    pub fn only(&self, is_wanted: impl Fn(&str) -> bool) -> Values {
        self.select(&|name, _| is_wanted(name))
    }

    /// Returns the names of the values whose JSON passes a test. It decodes no value.
    pub fn names_where(&self, passes: impl Fn(&str) -> bool) -> BTreeSet<String> {
        let found = self.encoded().filter(|it| passes(it.1.get()));
        found.map(|it| it.0).collect()
    }

    fn encoded(&self) -> impl Iterator<Item = (String, &RawValue)> {
        // The text comes from a map, and checksums protect it on its way.
        let all: BTreeMap<String, &RawValue> =
            serde_json::from_str(&self.0.json).unwrap_or_default();
        all.into_iter()
    }

    fn select(&self, is_wanted: &dyn Fn(&str, &str) -> bool) -> Values {
        let wanted = self.encoded().filter(|it| is_wanted(&it.0, it.1.get()));
        let decode =
            |(name, it): (String, &RawValue)| Some((name, serde_json::from_str(it.get()).ok()?));
        wanted.filter_map(decode).collect()
    }

    fn referring(&self) -> &Values {
        let may_refer =
            |json: &str| json.contains(ArtifactRef::KEY) || json.contains(Gathered::KEY);
        self.0
            .referring
            .get_or_init(|| match may_refer(&self.0.json) {
                true => self.select(&|_, json| may_refer(json)),
                false => Values::new(),
            })
    }

    pub fn with_artifacts(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.referring().iter().filter(|it| has_artifact(it.1))
    }

    pub(super) fn gathered(&self) -> Vec<Gathered> {
        Gathered::all_in(self.referring().values())
    }

    /// Returns the JSON of a value. `None`: it is missing, or a step gets another text, like the path of an artifact.
    pub fn plain_json(&self, name: &str) -> Option<&str> {
        let plain = self.0.plain.get_or_init(|| {
            let plain = self
                .iter()
                .filter(|it| !has_artifact(it.1) && !typed::has_types(it.1));
            plain
                .map(|(name, it)| (name.clone(), it.to_string()))
                .collect()
        });
        plain.get(name).map(String::as_str)
    }

    pub fn digest(&self) -> &str {
        self.0.digest.get_or_init(|| digest(&self.0.json))
    }

    pub fn is_empty(&self) -> bool {
        self.0.json == "{}"
    }

    pub fn to_map(&self) -> Values {
        self.0
            .kept
            .get()
            .map_or_else(|| self.only(|_| true), |it| Values::clone(it))
    }

    /// Copies all values.
    pub fn insert(&mut self, name: String, value: Value) {
        *self = self.to_map().into_iter().chain([(name, value)]).collect();
    }

    fn new(json: String, values: Option<Values>) -> Self {
        Self(Arc::new(Shared {
            json,
            kept: values.map_or_else(OnceLock::new, |it| Arc::new(it).into()),
            ..Shared::default()
        }))
    }

    fn parse(json: String) -> serde_json::Result<Self> {
        if json.len() < LARGE_BYTES {
            let values = serde_json::from_str(&json)?;
            return Ok(Self::new(json, Some(values)));
        }
        let mut received = lock(&RECEIVED);
        let known = received.iter().position(|it| it.0.json == json);
        let params = known.and_then(|it| received.remove(it));
        let params = params.unwrap_or_else(|| Self::new(json, None));
        remember(&mut received, params.clone());
        Ok(params)
    }
}

impl Default for Params {
    fn default() -> Self {
        Values::new().into()
    }
}

impl Deref for Params {
    type Target = Values;

    fn deref(&self) -> &Self::Target {
        self.0.kept.get_or_init(|| Arc::new(self.only(|_| true)))
    }
}

impl PartialEq for Params {
    fn eq(&self, other: &Self) -> bool {
        self.0.json == other.0.json || self.decoded() == other.decoded()
    }
}

impl std::fmt::Debug for Params {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.decoded().fmt(f)
    }
}

impl<T: Into<Values>> From<T> for Params {
    fn from(values: T) -> Self {
        let values = values.into();
        // A map with texts as keys can always be encoded.
        let json = serde_json::to_string(&values).unwrap_or_default();
        let is_small = json.len() < LARGE_BYTES;
        Self::new(json, is_small.then_some(values))
    }
}

impl FromIterator<(String, Value)> for Params {
    fn from_iter<I: IntoIterator<Item = (String, Value)>>(values: I) -> Self {
        BTreeMap::from_iter(values).into()
    }
}

impl Serialize for Params {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return Values::serialize(&self.decoded(), serializer);
        }
        serializer.serialize_str(&self.0.json)
    }
}

impl<'de> Deserialize<'de> for Params {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return Values::deserialize(deserializer).map(Self::from);
        }
        Self::parse(String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[derive(Serialize)]
    struct Plain(#[serde(with = "crate::json")] BTreeMap<String, Value>);

    #[test]
    fn long_parameters_keep_their_bytes_and_are_parsed_once() {
        for first in [0, 1] {
            let list = json!(Vec::from_iter(first..1_000));
            let params = Params::from([
                ("z".to_owned(), list),
                ("a".to_owned(), json!({"y": 0.1, "x": "é\t"})),
            ]);
            let bytes = rmp_serde::to_vec(&params).unwrap();
            assert_eq!(bytes, rmp_serde::to_vec(&Plain(params.to_map())).unwrap());
            let [one, two] = [(); 2].map(|()| rmp_serde::from_slice::<Params>(&bytes).unwrap());
            assert!(one == params && Arc::ptr_eq(&one.0, &two.0));
        }
    }
}
