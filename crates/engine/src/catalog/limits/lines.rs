//! Lets requests wait until the [`Line`] of their limit admits them.

use std::collections::BTreeMap;

use dashmap::DashMap;
use meson_core::automation::limits::{Limit, Line, Ticket};
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

use super::claim::Claim;

/// Calls of a coordinator that wait for slots. Coordinators can exchange about 1,000 calls at a time.
const WAITING_CALLS: usize = 256;

/// The lines of this coordinator, by limit. A line exists while it has requests.
pub(crate) struct Lines {
    by_limit: DashMap<String, Waiting>,
    calls: Semaphore,
}

impl Default for Lines {
    fn default() -> Self {
        Self {
            by_limit: DashMap::new(),
            calls: Semaphore::new(WAITING_CALLS),
        }
    }
}

#[derive(Default)]
struct Waiting {
    line: Line,
    /// The requests that are not admitted. Dropping a sender wakes its request.
    asleep: BTreeMap<Ticket, oneshot::Sender<()>>,
}

impl Waiting {
    fn wake(&mut self, tickets: &[Ticket]) {
        for ticket in tickets {
            self.asleep.remove(ticket);
        }
    }
}

/// A request in a line. It leaves the line when this value is dropped.
pub(super) struct Place<'l> {
    lines: &'l Lines,
    limit: &'l str,
    ticket: Ticket,
}

impl Lines {
    /// Waits until the request is admitted.
    pub(super) async fn enter<'l>(&'l self, claim: &'l Claim) -> Place<'l> {
        let (sender, woken) = oneshot::channel();
        let ticket = {
            let mut waiting = self.by_limit.entry(claim.limit.clone()).or_default();
            let (ticket, is_admitted) = waiting.line.enter(&claim.request);
            waiting
                .asleep
                .extend((!is_admitted).then_some((ticket, sender)));
            ticket
        };
        let place = Place {
            lines: self,
            limit: &claim.limit,
            ticket,
        };
        let _ = woken.await;
        place
    }
}

impl Place<'_> {
    /// Returns the permission for a call that waits. `None`: too many calls wait already.
    pub(super) fn waiting_call(&self) -> Option<SemaphorePermit<'_>> {
        self.lines.calls.try_acquire().ok()
    }

    /// Returns whether a request of this line has read the stored limit.
    pub(super) fn knows_limit(&self) -> bool {
        let waiting = self.lines.by_limit.get(self.limit);
        waiting.is_some_and(|waiting| waiting.line.knows_limit())
    }

    /// Admits the requests that the stored limit knows.
    pub(super) fn learn(&self, limit: &Limit) {
        if let Some(mut waiting) = self.lines.by_limit.get_mut(self.limit) {
            let admitted = waiting.line.learn(limit);
            waiting.wake(&admitted);
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.lines.by_limit.remove_if_mut(self.limit, |_, waiting| {
            let admitted = waiting.line.leave(self.ticket);
            waiting.wake(&admitted);
            waiting.asleep.remove(&self.ticket);
            waiting.line.is_empty()
        });
    }
}
