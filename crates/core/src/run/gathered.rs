//! References to the results of a loop, so that a coordinator never holds all of them.
//!
//! If they are larger than one output may be, a later step gets `{"$results": {"step": 3, "output": "result", "path": []}}`.
//! Its executor reads them in [pages](super::pages). A loop over them stores such a reference for each large item.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::ids::{IterPath, NodeId};

/// One output of a step, in all iterations below a path.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gathered {
    pub step: NodeId,
    pub output: String,
    pub path: IterPath,
}

impl Gathered {
    pub const KEY: &'static str = "$results";

    pub fn from_value(value: &Value) -> Option<Self> {
        let object = value.as_object().filter(|it| it.len() == 1)?;
        Self::deserialize(object.get(Self::KEY)?).ok()
    }

    pub fn to_value(&self) -> Value {
        json!({ Self::KEY: self })
    }

    /// Returns the references at any depth of some values.
    pub fn all_in<'v>(values: impl IntoIterator<Item = &'v Value>) -> Vec<Self> {
        let (mut left, mut found) = (Vec::from_iter(values), Vec::new());
        while let Some(value) = left.pop() {
            match (Self::from_value(value), value) {
                (Some(gathered), _) => found.push(gathered),
                (None, Value::Array(items)) => left.extend(items),
                (None, Value::Object(fields)) => left.extend(fields.values()),
                _ => {}
            }
        }
        found
    }

    /// Replaces the references at any depth of a value.
    pub fn replace_in<E>(
        value: &mut Value,
        replace: &impl Fn(&Self) -> Result<Value, E>,
    ) -> Result<(), E> {
        let mut inside = |it: &mut Value| Self::replace_in(it, replace);
        match (Self::from_value(value), &mut *value) {
            (Some(of), _) => replace(&of).map(|it| *value = it),
            (None, Value::Array(items)) => items.iter_mut().try_for_each(&mut inside),
            (None, Value::Object(fields)) => fields.values_mut().try_for_each(&mut inside),
            _ => Ok(()),
        }
    }

    /// Returns the text for which an attempt needs a grant, as for the digest of an artifact.
    pub fn id(&self) -> String {
        format!("results:{}/{}/{}", self.step.0, self.output, self.path)
    }

    /// Returns the same output below another path.
    pub(super) fn at(&self, path: IterPath) -> Self {
        Self {
            path,
            ..self.clone()
        }
    }
}
