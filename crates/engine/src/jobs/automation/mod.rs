//! Carries out the decisions of [`meson_core::automation`], on the leader of each shard.
//!
//! ```text
//!   Leader::decide ──► inbox ─┐                              ┌──► replies
//!   timers ───────────────────┼──► decide ──► one commit ────┼──► timers
//!   answers ──────────────────┘                              └──► questions ──► other shards, targets
//! ```
//!
//! * [`driver`]: the loop. It is the only writer of these entries. [`agenda`]: its timers. [`store`]: what it reads.
//! * [`schedules`], [`triggers`], [`limits`], [`notifications`], [`outbox`]: answer the questions of the feature with
//!   the same name. They decide nothing.
//! * [`workflows`]: calls that change registered workflows.

mod agenda;
mod driver;
mod limits;
pub(crate) mod notifications;
mod outbox;
mod schedules;
mod store;
mod triggers;
pub(crate) mod workflows;

use meson_consensus::Shard;
use meson_core::automation::outbox::workflow_of;
use meson_core::automation::{Answer, Question, Subject};

use crate::actors::{ActorLeader, ActorNode};
use crate::foundation::error::EngineError;
use crate::foundation::supervision::{AtLimit, Jobs};

/// Starts the drivers. They run until the engine shuts down.
pub(crate) fn start(jobs: &Jobs, node: &ActorNode) {
    for shard in node.consensus().shards() {
        start_for(jobs, node, shard);
    }
}

pub(crate) fn start_for(jobs: &Jobs, node: &ActorNode, shard: &Shard) {
    let name = format!("run schedules, triggers and limits ({})", shard.id());
    let input = (node.clone(), shard.clone());
    jobs.start(&name, AtLimit::Rest, input, |(node, shard)| {
        driver::run(node, shard, answer)
    });
}

fn answer(leader: ActorLeader, subject: Subject, question: Question) -> driver::Answering {
    Box::pin(async move {
        let (node, name) = (&leader.node, &subject.name);
        Ok::<_, EngineError>(match question {
            Question::ActiveRuns(times) => {
                Answer::ActiveRuns(schedules::active(&leader, name, times).await?)
            }
            Question::EndedRuns(turns) => {
                Answer::EndedRuns(schedules::ended(&leader, workflow_of(name), turns).await?)
            }
            Question::News(shard, after) => {
                Answer::News(shard, triggers::news(node, shard, after).await?)
            }
            Question::Event(cause, owner) => {
                Answer::Event(Box::new(triggers::facts(node, &cause, owner).await?))
            }
            Question::GoneHolders(holders) => {
                Answer::GoneHolders(limits::gone(node, name, holders).await)
            }
            Question::PreviousEnd(workflow, run, before) => {
                Answer::PreviousEnd(notifications::previous_end(node, workflow, run, before).await)
            }
            Question::Notify(delivery) => {
                Answer::Notified(notifications::send(&leader, name, &delivery).await?)
            }
            Question::Start(..) if node.options().is_drill => std::future::pending().await,
            Question::Start(starts, receipt) => {
                Answer::Started(receipt, outbox::start(&leader, &starts).await?)
            }
        })
    })
}
