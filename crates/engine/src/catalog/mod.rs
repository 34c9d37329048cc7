//! The objects that outlive a run.

pub(crate) mod aliases;
pub(crate) mod artifacts;
pub(crate) mod bundles;
pub(crate) mod copies;
pub(crate) mod limits;
pub(crate) mod news;
pub(crate) mod owners;
pub(crate) mod profiles;
pub(crate) mod results;
pub(crate) mod secrets;
pub(crate) mod signals;
pub(crate) mod topology;
