//! Passes on the plain value that a Python workflow returns or chooses, without a task.
//!
//! `sdk/python/src/meson/_shipping/returned.py` is the process for all other values, which it may have to pack again.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{Transition, outputs};
use crate::definition::Command;
use crate::expression::typed;
use crate::ids::Instance;
use crate::run::launch::Resolver;
use crate::run::scope::Scope;

const RESULT: &str = "result";
/// The process stores a deeper value as a file.
const MAX_DEPTH: u32 = 100;

impl Transition<'_> {
    /// Returns the outputs of such a step. `None`: it needs its process.
    pub(super) fn passed_value(&self, instance: &Instance) -> Option<BTreeMap<String, Value>> {
        let step = self.plan.step(instance.node)?;
        // In a loop, one transition could end any number of them.
        if !matches!(step.command(), Some(Command::Passing(_)))
            || step.inputs.contains_key("as_file")
            || !instance.path.0.is_empty()
        {
            return None;
        }
        let (plan, scope) = (self.plan, Scope::new(self.plan, &self.records, instance));
        let mut inputs = Resolver { plan, scope }.inputs(step).ok()?;
        let holds = inputs
            .get("condition")
            .map_or(Some(true), |it| typed::plain(it).as_bool())?;
        let value = inputs.remove(if holds { RESULT } else { "otherwise" });
        let outputs = BTreeMap::from([(
            RESULT.to_owned(),
            value.filter(|it| is_plain(it, MAX_DEPTH))?,
        )]);
        outputs::check(step, &outputs).is_ok().then_some(outputs)
    }
}

/// Returns whether a value refers to no file, and has at most this many levels.
fn is_plain(value: &Value, levels: u32) -> bool {
    let is_inner = |it| levels > 1 && is_plain(it, levels - 1);
    let is_name = |key: &str| {
        !key.starts_with('$') || ["$python", "$float"].contains(&key) || typed::KEYS.contains(&key)
    };
    match value {
        Value::Array(items) => items.iter().all(is_inner),
        Value::Object(fields) => fields.iter().all(|(key, it)| is_name(key) && is_inner(it)),
        _ => true,
    }
}
