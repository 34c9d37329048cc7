//! Checks new runs.

pub(crate) mod residency;
