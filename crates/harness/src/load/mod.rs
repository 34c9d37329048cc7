//! The load during the faults: a stream of workflows of all shapes.
//!
//! * `workload`: compiles the workflows in the folder `workflows`.
//! * `submit`: submits one run as a client with retries does.
//! * `stream`: submits runs continuously.
//! * `schedule`: a registered workflow that starts every second.
//! * `automation`: two owners with limits, triggers, signals and cached steps.
//! * `project`: a project with Python, requirements, secrets and promotions, which `mesonctl` runs.
//! * `probe`: sends requests that must be refused.

mod automation;
mod probe;
mod project;
pub mod schedule;
mod stream;
mod submit;
mod workload;

pub(crate) use self::workload::{BURST, CROWD, DATA};
pub(crate) use self::{
    automation::{Automated, is_automated},
    probe::{BadInput, minority},
    project::{Terminal, Work},
    stream::Load,
    submit::Submitter,
    workload::{BALLAST, BATCH, SEARCH, SWEEP, TRAININGS, at_home},
};
pub use self::{
    project::Project,
    schedule::SCHEDULED,
    workload::{Workload, compile_text},
};
