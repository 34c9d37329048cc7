//! The report at the end.
//!
//! * `latency`: how long runs were interrupted.
//! * `interruptions`: how long each fault interrupted the work.
//! * `table`: the table on the terminal.
//! * `timeline`, `lanes`: a self-contained page with a timeline.

mod interruptions;
mod lanes;
mod latency;
mod table;
mod timeline;

pub use self::{
    interruptions::{Interruption, interruptions},
    latency::{Distribution, Standstill, standstill},
    table::table,
    timeline::timeline,
};
