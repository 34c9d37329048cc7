//! What a run passes on to the workflows that it calls, to those that follow it, and to its repeats.

use std::collections::BTreeMap;

use serde_json::Value;

use super::RunHeader;
use crate::definition::{Definition, FORMAT_1};
use crate::run_time::RunTime;

impl RunHeader {
    pub fn time(&self) -> RunTime {
        let context = self.context.as_deref();
        let earlier = self.from.as_ref().map(|it| it.time);
        let start = context.and_then(|it| it.inherited_start).or(earlier);
        RunTime {
            at: self.scheduled_at.or(start).unwrap_or(self.created_at),
            utc_offset: context.map_or(0, |it| it.utc_offset),
            is_named: self.scheduled_at.is_some(),
        }
    }

    /// Returns the parameters that a repeat keeps. `definition` is that of this run.
    pub fn given_params(&self, definition: &Definition) -> BTreeMap<String, Value> {
        let defaults = crate::params::defaults(definition);
        let is_given = |name: &String, value: &Value| {
            let mut params = definition.params.iter();
            // Format 1 cannot tell the values of a deployment from the defaults in the code.
            (self.version.is_some() && definition.format == FORMAT_1)
                || params.any(|it| it.name == *name && it.is_given)
                || match &self.context {
                    Some(context) => context.given.contains(name),
                    None => defaults.get(name) != Some(value),
                }
        };
        let mut params = (*self.params).clone();
        params.retain(|name, value| is_given(name, value));
        params
    }
}
