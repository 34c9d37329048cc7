//! The properties of an agent, without its resources.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde_json::{Value, json};

/// An agent, as conditions see it. It rarely changes, so offers and tasks share one copy.
#[derive(Debug, Clone, PartialEq)]
pub struct Agent {
    id: String,
    hostname: String,
    region: String,
    zone: String,
    attributes: BTreeMap<String, Value>,
    /// Hashes of everything that a condition can read: without and with the host name.
    fingerprints: [u64; 2],
}

impl Agent {
    /// Creates an agent. Region and zone are empty if the agent has none. Scalar attributes are
    /// numbers, texts and ranges are strings.
    pub fn new(
        id: impl Into<String>,
        hostname: impl Into<String>,
        region: impl Into<String>,
        zone: impl Into<String>,
        attributes: BTreeMap<String, Value>,
    ) -> Self {
        let (hostname, region, zone) = (hostname.into(), region.into(), zone.into());
        let mut hasher = DefaultHasher::new();
        (&region, &zone).hash(&mut hasher);
        for (name, value) in &attributes {
            (name, value.to_string()).hash(&mut hasher);
        }
        let nameless = hasher.finish();
        hostname.hash(&mut hasher);
        Self {
            id: id.into(),
            fingerprints: [nameless, hasher.finish()],
            hostname,
            region,
            zone,
            attributes,
        }
    }

    pub fn id(&self) -> &str {
        &self.id
    }

    pub fn hostname(&self) -> &str {
        &self.hostname
    }

    /// Empty if the agent has none.
    pub fn region(&self) -> &str {
        &self.region
    }

    /// Empty if the agent has none.
    pub fn zone(&self) -> &str {
        &self.zone
    }

    pub fn attributes(&self) -> &BTreeMap<String, Value> {
        &self.attributes
    }

    pub(super) fn fingerprint(&self, with_hostname: bool) -> u64 {
        self.fingerprints[usize::from(with_hostname)]
    }

    /// Returns the variables for conditions.
    pub fn context(&self) -> Value {
        json!({
            "attributes": self.attributes,
            "hostname": self.hostname,
            "region": self.region,
            "zone": self.zone,
        })
    }
}
