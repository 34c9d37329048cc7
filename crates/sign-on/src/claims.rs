//! The statements of a provider about a person or a job.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Claims {
    #[serde(flatten)]
    all: Map<String, Value>,
}

#[cfg(feature = "providers")]
impl openidconnect::AdditionalClaims for Claims {}

impl Claims {
    /// Returns a claim. If no claim has this name, dots separate the names of nested objects. An address is left
    /// out if the provider states that it has not verified it: a user may have entered the address of another.
    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        let is_false = |value: &Value| value == false || value == "false";
        if name == "email" && self.all.get("email_verified").is_some_and(is_false) {
            return None;
        }
        self.all.get(name).or_else(|| {
            let mut names = name.split('.');
            let outer = self.all.get(names.next()?)?;
            names.try_fold(outer, |value, name| value.get(name))
        })
    }

    /// Returns whether another source is needed for a claim. Okta has an address in the ID token, and states only in
    /// UserInfo whether it is verified.
    pub(crate) fn lacks(&self, name: &str) -> bool {
        self.get(name).is_none() || name == "email" && !self.all.contains_key("email_verified")
    }

    /// Returns whether the provider only refers to a claim, as Entra ID does above 200 groups:
    /// <https://openid.net/specs/openid-connect-core-1_0.html#AggregatedDistributedClaims>.
    pub(crate) fn is_omitted(&self, name: &str) -> bool {
        let references = self.all.get("_claim_names");
        self.get(name).is_none() && references.is_some_and(|it| it.get(name).is_some())
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    /// Returns a claim as texts: one for each item of a list.
    pub(crate) fn values(&self, name: &str) -> Vec<String> {
        let text = |value: &Value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        };
        match self.get(name) {
            Some(Value::Array(items)) => items.iter().filter_map(text).collect(),
            other => other.and_then(text).into_iter().collect(),
        }
    }

    /// Adds the claims that are missing here.
    pub(crate) fn complete(&mut self, other: Self) {
        for (name, value) in other.all {
            self.all.entry(name).or_insert(value);
        }
    }
}
