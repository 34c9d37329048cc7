//! Commands for operators.

pub(crate) mod backup;
pub(crate) mod certs;
pub(crate) mod chaos;
pub(crate) mod cluster;
mod drain;
pub(crate) mod limits;
pub(crate) mod owners;
pub(crate) mod pool;
pub(crate) mod prepare;
pub(crate) mod secrets;
pub(crate) mod shape;
mod verify;
