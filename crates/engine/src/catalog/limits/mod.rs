//! Limits that steps take, and the number of active runs of a workflow.
//!
//! ```text
//!   RunActor, StepActor ──► Hold ── ChangeLimit ──► leader of the limit: holders and queue
//!                            ▲                              │
//!                            └── ReadLimit: slots are free ◄┘
//! ```
//!
//! The [`Limit`](meson_core::automation::limits::Limit) is an entry in the shard of its name. A holder is an attempt or a run. The workflow
//! `report` has the limit `workflow/report`, which exists while runs hold it or wait for it.
//!
//! * [`claim`]: what an attempt or a run takes. [`hold`]: takes it, and releases it at the end.
//! * [`calls`]: calls to the leader of a limit.
//! * [`lines`]: requests that wait on this coordinator before they enter the stored queue.
//!
//! # Never more holders than slots
//!
//! A step actor releases its slots after the commit of the attempt's end. The broker reports this end
//! only if the process is gone, so an attempt on an unreachable agent keeps its slots. If the actor
//! itself is gone, the leader of the limit finds out whether the process has ended.
//!
//! # No deadlock
//!
//! * A run takes its slot before its first step, and holds nothing else then. Runs that are steps of
//!   another run need no slot.
//! * An attempt takes its limits in the order of their names, before it requests resources. So an
//!   attempt only waits for limits that come later than those it holds.
//! * A step that runs a workflow cannot have limits if the steps of that workflow have some.
//! * A request that needs more slots than the limit has gets them when no other one has any.

mod calls;
mod claim;
mod hold;
mod lines;
#[cfg(test)]
mod tests;

pub(crate) use self::calls::{ChangeLimit, ReadLimit};
pub(crate) use self::claim::{Claim, Holder};
pub(crate) use self::hold::Hold;
pub(crate) use self::lines::Lines;
