//! Tests the user's workflows: do they survive faults, and do their results stay the same?
//!
//! ```text
//!   subject ──► examination: two rehearsals, then a run for each aim ──► judge ──► verdict
//!                  │                                                      ▲
//!                  └─ session: one run ──► results ──► contents ──► compare
//!                        └─ aim, moments: the faults, at moments that the executors report
//! ```
//!
//! * `subject`: a workflow file or a command, with the `mesonctl` that submits it.
//! * `load`: keeps one run of each workflow active during the faults of a scenario.

mod aim;
mod compare;
mod contents;
mod examination;
mod judge;
mod load;
mod moments;
mod results;
mod session;
mod subject;

pub(crate) use self::{
    examination::examine,
    load::OwnRuns,
    session::Session,
    subject::{Mesonctl, Subject},
};
