//! Limits: a number of slots that attempts or runs share, such as the connections to a database.
//!
//! * [`Limit`]: the holders and the queue. [`Line`]: keeps the queue short.
//!
//! A coordinator that fails does not release the slots of its actors. So a limit with holders asks regularly whether
//! they still exist.

mod limit;
mod line;

use serde::{Deserialize, Serialize};

pub use self::limit::{Limit, Request};
pub use self::line::{Line, Ticket};
use super::state::Draft;
use super::{Entry, Error, Kind, Question};

impl Entry for Limit {
    const TABLE: &'static str = "limit/";
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum LimitChange {
    /// Sets the number of slots. `None`: deletes the limit.
    Set(Option<u32>),
    /// Requests slots. Has no effect if the holder has them or waits for them.
    Join(Request),
    /// Releases the slots of these holders.
    Leave(Vec<String>),
}

/// Returns whether the request of [`LimitChange::Join`] has its slots now.
pub(super) fn change(d: &mut Draft<'_>, name: &str, change: LimitChange) -> Result<bool, Error> {
    let mut limit = d.get::<Limit>(name)?.unwrap_or_default();
    let mut has_slots = false;
    match change {
        LimitChange::Set(slots) => limit.set(slots, d.now),
        LimitChange::Join(request) => has_slots = limit.join(request, d.now),
        LimitChange::Leave(holders) => {
            for holder in &holders {
                limit.leave(holder, d.now);
            }
        }
    }
    if !holders(&limit).is_empty() {
        d.wake_at(Kind::Limit, name, d.now.after(d.state.timing.check_holders));
    }
    match limit.is_unused() {
        true => d.delete::<Limit>(name)?,
        false => d.put(name, &limit)?,
    }
    Ok(has_slots)
}

pub(super) fn check(d: &mut Draft<'_>, name: &str) -> Result<(), Error> {
    let holders = holders(&d.get(name)?.unwrap_or_default());
    if !holders.is_empty() {
        d.ask(Question::GoneHolders(holders));
    }
    Ok(())
}

pub(super) fn release(d: &mut Draft<'_>, name: &str, gone: Vec<String>) -> Result<(), Error> {
    change(d, name, LimitChange::Leave(gone)).map(drop)
}

/// Returns the holders with slots, and those in the queue.
fn holders(limit: &Limit) -> Vec<String> {
    let requests = limit.holders.iter().chain(&limit.queue);
    requests.map(|it| it.holder.clone()).collect()
}
