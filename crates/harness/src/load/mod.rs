//! The load during the faults: a stream of workflows of all shapes.
//!
//! * `workload`: compiles the workflows in the folder `workflows`.
//! * `submit`: submits one run as a client with retries does.
//! * `stream`: submits runs continuously.
//! * `schedule`: a registered workflow that starts every second.
//! * `automation`: two owners with limits, triggers, signals and cached steps.
//! * `own`: the user's workflows.
//! * `probe`: sends requests that must be refused.

mod automation;
mod own;
mod probe;
pub mod schedule;
mod stream;
mod submit;
mod workload;

pub(crate) use self::workload::{BURST, DATA};
pub(crate) use self::{
    automation::{Automated, is_automated},
    own::{OwnLoad, OwnRuns},
    probe::{BadInput, minority},
    stream::{Load, LoadPlan},
    submit::Submitter,
    workload::{BATCH, SEARCH, SWEEP, TRAININGS, at_home},
};
pub use self::{
    schedule::SCHEDULED,
    workload::{Workload, compile_text},
};
