//! Registered workflows: their versions, schedules, triggers and backfills.
//!
//! ```text
//!   deploy ──► entries of the workflow, in the shard of its name
//!                    │
//!                    ▼ leader of this shard
//!              scheduler: due times ──► submit, with an id from the nominal time ──► progress
//! ```
//!
//! * [`entries`]: the stored data. [`deploy`]: registers versions. [`control`]: pauses workflows, and
//!   starts backfills.
//! * [`scheduler`]: waits for due times. [`starts`]: starts the runs of one workflow.
//! * [`triggers`]: finds events. [`causes`]: starts their runs.
//! * [`notifier`]: finds events of runs, and sends notifications about them.
//!
//! If a leader fails between the start of a run and the commit of the progress, the next leader
//! starts the run again. Its id is the same, so this changes nothing.
//!
//! May import [`runs`](crate::runs) and the layers below it.

mod causes;
pub(crate) mod control;
pub(crate) mod deploy;
pub(crate) mod entries;
pub(crate) mod notifier;
mod scheduler;
mod starts;
pub(crate) mod triggers;

use meson_consensus::Shard;

use self::causes::Cause;
use self::entries::WorkflowEntry;
use self::scheduler::Planned;
use self::triggers::Position;
use crate::runs::Node;
use crate::runs::notifications::{Delivery, WatchedRun};

/// Starts the schedulers. They run until the engine shuts down.
pub(crate) fn start(node: &Node) {
    for shard in node.consensus().shards() {
        schedule::<WorkflowEntry>(node, shard);
        schedule::<Position>(node, shard);
        schedule::<Cause>(node, shard);
        schedule::<WatchedRun>(node, shard);
        schedule::<Delivery>(node, shard);
    }
}

fn schedule<E: Planned>(node: &Node, shard: &Shard) {
    let shard = shard.clone();
    node.supervise(E::ACTION, move |node| {
        scheduler::run::<E>(node, shard.clone())
    });
}
