//! Checks new runs.

mod definition;
pub(crate) mod dynamic;
pub(crate) mod residency;
mod submission;

pub(crate) use self::definition::{accept, refuse_bundles};
pub(crate) use self::submission::Submission;
