//! Background jobs. Each works for the shards that this coordinator leads, or for its actors.

pub(crate) mod agreement;
pub(crate) mod artifacts;
pub(crate) mod automation;
pub(crate) mod backups;
pub(crate) mod copies;
pub(crate) mod former_ids;
pub(crate) mod migration;
pub(crate) mod reshape;
pub(crate) mod retention;
pub(crate) mod signals;
pub(crate) mod traces;
pub(crate) mod verify;
