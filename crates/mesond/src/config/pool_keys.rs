//! Types, defaults and checks of the keys that several kinds of pools have.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Packing {
    #[default]
    Pack,
    Spread,
}

pub(super) fn default_pool() -> String {
    "default".to_owned()
}

pub(super) fn yes() -> bool {
    true
}

pub(super) fn executor_mem() -> u64 {
    64
}

pub(super) fn check_environment(
    variables: &BTreeMap<String, String>,
) -> Result<(), (&'static str, String)> {
    let mut names = variables.keys();
    match names.find(|name| name.is_empty() || name.contains(['=', '\0'])) {
        Some(name) => Err((
            "pool.environment",
            format!("invalid name of a variable: {name:?}"),
        )),
        None => Ok(()),
    }
}

pub(crate) fn worker_life_s() -> u32 {
    900
}

/// Checks a pool's name. Operators type it in commands, and it is a part of folder names.
pub(super) fn check_name(name: &str) -> Result<(), (&'static str, String)> {
    let good = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    if !name.is_empty() && name.chars().all(good) {
        return Ok(());
    }
    Err((
        "pool.name",
        format!("invalid name {name:?}: use letters, digits, `_`, `-` and `.`"),
    ))
}
