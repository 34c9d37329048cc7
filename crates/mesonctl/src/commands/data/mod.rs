//! Commands for stored files.

pub(crate) mod aliases;
pub(crate) mod artifacts;
pub(crate) mod checkpoint;
pub(crate) mod fetch;
pub(crate) mod promote;
pub(crate) mod record;
pub(crate) mod store;
