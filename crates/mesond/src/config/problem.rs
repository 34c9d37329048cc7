//! Invalid values, and the checks that several sections have in common.

use std::ops::RangeInclusive;
use std::path::Path;

/// A configuration key, and the problem with its value.
pub(crate) type Problem = (&'static str, String);

pub(super) fn check_range(
    key: &'static str,
    value: u64,
    range: RangeInclusive<u64>,
) -> Result<(), Problem> {
    if range.contains(&value) {
        return Ok(());
    }
    let (min, max) = range.into_inner();
    Err((key, format!("{value} is not between {min} and {max}")))
}

/// Reads the file that `key` names.
pub(super) fn read_file(key: &'static str, path: &Path) -> Result<String, Problem> {
    std::fs::read_to_string(path)
        .map_err(|error| (key, format!("cannot read {}: {error}", path.display())))
}
