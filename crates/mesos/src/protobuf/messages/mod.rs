//! The messages and enumerations in the calls and events of the scheduler API, as `prost` reads and writes them.
//!
//! The numbers are those of `include/mesos/v1/*.proto` of Mesos 1.12. A line describes one field: its number, its name,
//! its label and its type. A field with the name `kind` is `type` in Mesos.

#[macro_use]
mod declare;

mod constraints;
mod machines;
mod offer;
mod resource;
mod scheduler;
mod task;
mod values;

use serde_json::Value as Json;

use self::constraints::*;
use self::machines::*;
use self::offer::*;
use self::resource::*;
pub(super) use self::scheduler::{Call, Event};
use self::task::*;
use self::values::*;
use super::Error;
use super::convert::{self, Convert, Enum, Plain, Problem};
use crate::types;

fn json_key(field: &str) -> &str {
    if field == "kind" { "type" } else { field }
}

/// Returns an object without the missing fields and empty lists, as a master writes it.
fn json_object<const N: usize>(fields: [(&str, Json); N]) -> Json {
    let is_empty = |value: &Json| value.is_null() || value.as_array().is_some_and(Vec::is_empty);
    let fields = fields.into_iter().filter(|(_, value)| !is_empty(value));
    fields
        .map(|(field, value)| (json_key(field), value))
        .collect()
}
