//! The parameters of a run. Each attempt gets all of them, so copies share their values and their JSON.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Deref;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::result::digest;
use crate::expression::ArtifactRef;

/// Shorter JSON is parsed each time.
const REMEMBERED_FROM_BYTES: usize = 1 << 10;
const REMEMBERED: usize = 4;

/// The parameters that were decoded last. They only save time: equal text gives equal values.
static DECODED: Mutex<VecDeque<Params>> = Mutex::new(VecDeque::new());

/// Values by name. It is encoded like a map with [`crate::json`].
#[derive(Clone, Default)]
pub struct Params(Arc<Shared>);

#[derive(Default)]
struct Shared {
    values: BTreeMap<String, Value>,
    json: OnceLock<String>,
    digest: OnceLock<String>,
    /// The JSON of each value that contains no artifact.
    plain: OnceLock<BTreeMap<String, String>>,
}

impl Params {
    /// Returns the JSON of a value. `None`: it is missing, or contains an artifact, whose path differs between attempts.
    pub fn plain_json(&self, name: &str) -> Option<&str> {
        let plain = self.0.plain.get_or_init(|| {
            let plain = self.iter().filter(|(_, value)| {
                let mut is_plain = true;
                ArtifactRef::each_in(value, &mut |_| is_plain = false);
                is_plain
            });
            plain
                .map(|(name, it)| (name.clone(), it.to_string()))
                .collect()
        });
        plain.get(name).map(String::as_str)
    }

    pub fn with_artifacts(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.iter()
            .filter(|(name, _)| self.plain_json(name).is_none())
    }

    pub fn digest(&self) -> &str {
        self.0.digest.get_or_init(|| digest(&self.json()))
    }

    pub fn to_map(&self) -> BTreeMap<String, Value> {
        self.0.values.clone()
    }

    /// Copies all values.
    pub fn insert(&mut self, name: String, value: Value) {
        *self = self.to_map().into_iter().chain([(name, value)]).collect();
    }

    fn json(&self) -> &str {
        self.0
            .json
            .get_or_init(|| Value::from_iter(self.to_map()).to_string())
    }

    fn parse(json: &str) -> serde_json::Result<Self> {
        let parse = || serde_json::from_str::<BTreeMap<_, _>>(json).map(Self::from);
        if json.len() < REMEMBERED_FROM_BYTES {
            return parse();
        }
        let decoded = || DECODED.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = decoded().iter().find(|it| it.json() == json) {
            return Ok(known.clone());
        }
        let params = parse()?;
        if params.json() == json {
            let mut decoded = decoded();
            decoded.push_front(params.clone());
            decoded.truncate(REMEMBERED);
        }
        Ok(params)
    }
}

impl Deref for Params {
    type Target = BTreeMap<String, Value>;

    fn deref(&self) -> &Self::Target {
        &self.0.values
    }
}

impl PartialEq for Params {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.values == other.0.values
    }
}

impl std::fmt::Debug for Params {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.values.fmt(f)
    }
}

impl<T: Into<BTreeMap<String, Value>>> From<T> for Params {
    fn from(values: T) -> Self {
        Self(Arc::new(Shared {
            values: values.into(),
            ..Shared::default()
        }))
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
            return self.0.values.serialize(serializer);
        }
        serializer.serialize_str(self.json())
    }
}

impl<'de> Deserialize<'de> for Params {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return BTreeMap::<String, Value>::deserialize(deserializer).map(Self::from);
        }
        Self::parse(&String::deserialize(deserializer)?).map_err(D::Error::custom)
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
