//! The files in `cluster-config`, used as an operator does.
//!
//! * `site`: starts a file. * `shipped`: its example. * `disasters`: the runbooks.
//! * `growth`: changes of its shape. * `chaos`: `mesonctl chaos`.
//! * `stores`: a store for each region. * `residency`: data that stays in its region.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod chaos;
mod disasters;
mod growth;
mod residency;
mod shipped;
mod site;
mod stores;
