//! The files in `cluster-config`, used as an operator does.
//!
//! * `site`: starts a file. * `shipped`: its example. * `disasters`: the runbooks.
//! * `growth`: changes of its shape. * `chaos`: `mesonctl chaos`.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod chaos;
mod disasters;
mod growth;
mod shipped;
mod site;
