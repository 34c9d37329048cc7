//! Tests the user's workflows: do they survive faults, and do their results stay the same?
//!
//! ```text
//!   subject ──► examination: two rehearsals, then a run for each aim ──► judge, causes, doubts ──► verdict
//!                  │                                                      ▲
//!                  ├─ session: one run ──► results ──► contents ──► compare
//!                  └─ inject ◄──► course: the faults, at moments that the executors report
//! ```
//!
//! * `subject`: a workflow file or a command, with the `mesonctl` that submits it.
//! * `saves`: the moments of a script that resumes by itself. `moments`: those of all other steps.
//! * `stored`: texts and arrays. `ignored`: the names of results. `comparer`, `shell`: the user's commands.
//! * `load`: keeps one run of each workflow active during the faults of a scenario.

mod aim;
mod causes;
mod compare;
mod comparer;
mod contents;
mod course;
mod doubts;
mod examination;
mod ignored;
mod inject;
mod judge;
mod load;
mod moments;
mod results;
mod saves;
mod session;
mod shell;
mod stored;
mod subject;

pub(crate) use self::{
    examination::examine,
    load::OwnRuns,
    session::Session,
    subject::{Mesonctl, Subject},
};
