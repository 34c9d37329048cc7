//! The state machine of a run.
//!
//! ```text
//!   input ──► decide ──► events ──► commit ──► apply ──► records
//!                                     └──────► effects ──► actions for the actors
//! ```
//!
//! The state of a run is a set of small [records](record): some for the run, and one for each node
//! instance that the run has reached. The number of records that a transition reads and writes
//! depends on the depth of the flow, not on the width of its loops. `decide` applies each event to
//! an overlay of the records as it goes. So the end of a step and the start of its successors are
//! one transition.
//!
//! All functions are pure:
//!
//! | function | purpose |
//! |---|---|
//! | [`Plan::new`] | checks a definition and prepares it, once for many runs |
//! | [`create`] | returns the first records of a run |
//! | [`decide`](decide()) | turns an input into events |
//! | [`apply`](apply()) | applies an event to the records; replicas need nothing else |
//! | [`effects`](effects()) | returns the actions that follow from committed events |
//! | [`recover`] | returns these actions from the records alone, after a restart |
//! | [`abandon`] | ends a run without its definition |
//! | [`launch_spec`] | describes an attempt for the executor |
//! | [`gate`](gate()) | returns what a step without a task waits for |
//! | [`result_key`] | identifies the result of a step, so that later runs can reuse it |
//! | [`status`], [`summary`], [`step_record`] | read single records |
//! | [`view::run`], [`view::iterations`] | show the run to users |
//! | [`select`](select()) | selects the iterations that a retry repeats |
//!
//! The files:
//!
//! * [`input`], [`event`], [`effect`]: the types around `decide`, in the order of the diagram.
//! * [`record`], [`key`], [`records`], `state`: the stored state, its keys, and access to it.
//! * `plan`: a definition with an index and parsed expressions.
//! * `failure`, `result`, [`selection`]: values in inputs and records.
//! * `select`: finds the iterations for a retry. [`compare`]: differences of two runs.
//! * [`judge`](mod@judge): whether earlier work is still right. It gets [`reads`], and what cleanups have `undone`.
//! * `reuse`: the key of a cached result. [`outdated`]: the results that a retry does not keep.
//! * `questions`: the facts that the judge needs. [`preview`]: its verdicts in a dry run.
//! * [`takeover`], `origin`: the work that a run gets from the run that it continues.
//! * `scope`, `launch`: collect the variables of expressions, and evaluate those of an attempt.
//!   `gate`: steps that wait for a signal or a decision. `batches`: pages of results.
//! * [`journal`](mod@journal), [`calls`]: the calls of a dynamic workflow, and their results.
//! * [`backlog`]: iterations that wait without an actor and a request.
//! * `training`: the checkpoint and the scores of a step.
//! * `decide`: the rules. It uses the other files, and only `preview` uses it.

mod apply;
mod artifacts;
pub mod backlog;
mod batches;
pub mod calls;
mod cleanup_scope;
pub mod codec;
pub mod compare;
mod context;
mod decide;
pub mod effect;
mod effects;
pub mod event;
pub mod facts;
mod failure;
pub mod flags;
mod gate;
pub mod gathered;
pub mod input;
mod invariants;
pub mod journal;
pub mod judge;
pub mod key;
mod launch;
mod launch_format;
pub mod limits;
pub mod name_key;
mod origin;
pub mod outdated;
mod output_cache;
pub mod pages;
mod params;
mod plan;
pub mod preview;
mod questions;
pub mod reads;
pub mod record;
pub mod records;
mod result;
mod reuse;
mod scope;
mod seat;
mod select;
pub mod selection;
mod state;
pub mod takeover;
mod training;
mod undone;
pub mod view;

pub use apply::{apply, create};
pub use decide::{Rejected, abandon, back_off, decide, decide_at_pace};
pub use effect::{Awaited, Checkpoint, Effect, LaunchKind, LaunchSpec, ResolvedArtifact, Role};
pub use effects::{effects, recover};
pub use event::{LateReport, RunEvent};
pub use failure::{Failure, FailureCause, FailureClass};
pub use gate::{AwaitedSignal, Decision, Gate, gate};
pub use gathered::Gathered;
pub use input::{Input, Judged, Outcome, Taken};
pub use key::{Family, RecordKey, Scan};
pub use launch::ARTIFACT_ID_BYTES;
pub use launch::{Allocation, allocation, launch_spec, spec_without_values};
pub use origin::{Origin, RunCode, StepCode};
pub use output_cache::OutputCache;
pub use params::Params;
pub use plan::Plan;
pub use questions::Questions;
pub use reads::Reads;
pub use record::{
    AttemptPlacement, Context, Pause, Record, RunHeader, RunState, RunStatus, StepState,
    TaskPlacement,
};
pub use record::{MAX_TAG_BYTES, MAX_TAGS};
pub use records::{MemoryRecords, RecordOverlay, Records, RecordsMut, Replica};
pub use result::{ResultKey, Reuse, differing};
pub use reuse::result_key;
pub use seat::Seat;
pub use select::{SelectError, select};
pub use selection::Selection;
pub use state::{continues_since, journal, reads_of, status, step_record, summary};
pub use training::{SavedFolder, Training};
