//! The present code accepts what the last release has offered. `tests/released/README.md` describes the record.
//!
//! * [`files`]: workflow files, definitions and configurations.
//! * [`flags`]: commands and flags.
//! * [`clients`]: JSON fields, variables of a step and Python programs, with the present and with the released client.
//!   Also the examples of the guides.
//! * [`openapi`]: routes of the HTTP API, with their parameters and fields.
//!
//! These modules import only [`records`].

mod clients;
mod files;
mod flags;
mod openapi;
mod records;
