//! The report at the end.
//!
//! * `latency`: how long runs were interrupted.
//! * `interruptions`: how long each fault interrupted the work.
//! * `verdicts`: the rows about the user's layout and workflows.
//! * `table`: the text on the terminal. `junit`: the same for CI systems.
//! * `timeline`, `verdict_page`, `lanes`: a self-contained page with the verdicts and a timeline.

mod interruptions;
mod junit;
mod lanes;
mod latency;
mod markup;
mod table;
mod timeline;
mod verdict_page;
mod verdicts;

pub(crate) use self::verdicts::{headline, merged};

pub use self::{
    interruptions::{Interruption, interruptions},
    junit::junit,
    latency::{Distribution, Standstill, standstill},
    table::table,
    timeline::timeline,
};
