//! The actor of one live attempt of a step.
//!
//! ```text
//!   RunActor ── starts ──► StepActor ◄── signals ── broker
//!        ▲                         │  │                    ▲
//!        └── reports to commit ────┘  └── requests ────────┘
//! ```
//!
//! * [`state`]: decides what to do, without a clock, a mailbox or a broker. [`phase`]: the parts of
//!   its state.
//! * [`events`]: its inputs and outputs.
//! * [`actor`]: carries out the decisions: timers, pools, reports. [`requests`]: requests to the
//!   broker.
//! * [`heartbeats`]: decides whether a gang hangs.
//! * [`result`]: derives the outcome of an attempt from the last status update.
//! * [`mod@child_run`]: the actor of an attempt that runs another workflow. [`signal`]: of one that
//!   waits for a signal.

mod actor;
mod child_run;
mod events;
#[cfg(test)]
mod gang_tests;
mod heartbeats;
mod lineage;
mod phase;
mod requests;
mod result;
mod signal;
mod state;
#[cfg(test)]
mod state_tests;

#[cfg(test)]
pub(super) use self::actor::PanicStep;
pub(super) use self::actor::{
    Beat, DescribeGang, GangState, GetStacks, Join, KillStep, StepActor, StepSeed, child,
};
pub(super) use self::child_run::{ChildRunActor, child_run};
pub use self::events::{Action, Event};
pub(super) use self::requests::Recount;
pub(super) use self::signal::{SignalActor, wait_for_signal};
pub use self::state::StepState;
