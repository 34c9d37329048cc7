//! Requests to the coordinators, and transfers of files.

pub mod coordinators;
pub mod downloads;
pub(crate) mod meter;
pub mod retry;
pub(crate) mod transfers;
pub mod uploads;
