//! The requests of one coordinator for one limit, and which of them may ask the stored [`Limit`].
//!
//! One stored value contains the whole queue of a limit. It stays short, even if a loop has 10,000
//! iterations, because most requests wait in a line. A request is *admitted* in two cases:
//!
//! * It is among the [`ADMITTED`] oldest ones. So the order does not depend on the order in which
//!   actors start after a restart.
//! * The stored limit knows it. Such a request can get slots at any time, and would never use them
//!   if it waited in the line.

use std::collections::{BTreeMap, BTreeSet};

use super::{Limit, Request};
use crate::units::Timestamp;

/// The number of oldest requests that are admitted.
const ADMITTED: usize = 64;

/// The place of a request: when it began to wait, and the number of its arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(Timestamp, u64);

/// Requests that do not have their slots yet.
#[derive(Debug, Default)]
pub struct Line {
    arrivals: u64,
    admitted: BTreeSet<Ticket>,
    /// The other requests, with their holders.
    outside: BTreeMap<Ticket, String>,
    /// The holders in the stored limit. `None`: it was not read yet.
    known: Option<BTreeSet<String>>,
}

impl Line {
    /// Adds a request. Returns its ticket, and whether it is admitted.
    pub fn enter(&mut self, request: &Request) -> (Ticket, bool) {
        self.arrivals += 1;
        let ticket = Ticket(request.since, self.arrivals);
        let is_known = |known: &BTreeSet<String>| known.contains(&request.holder);
        let is_admitted = self.is_among_oldest(ticket) || self.known.as_ref().is_some_and(is_known);
        if is_admitted {
            self.admitted.insert(ticket);
        } else {
            self.outside.insert(ticket, request.holder.clone());
        }
        (ticket, is_admitted)
    }

    /// Removes a request that has its slots or has stopped waiting. Returns the requests that this admits.
    pub fn leave(&mut self, ticket: Ticket) -> Vec<Ticket> {
        self.admitted.remove(&ticket);
        self.outside.remove(&ticket);
        let mut next = Vec::new();
        while let Some((&oldest, _)) = self.outside.first_key_value()
            && self.is_among_oldest(oldest)
        {
            self.outside.remove(&oldest);
            self.admitted.insert(oldest);
            next.push(oldest);
        }
        next
    }

    /// Takes note of the stored limit. Returns the requests that this admits.
    pub fn learn(&mut self, limit: &Limit) -> Vec<Ticket> {
        let requests = limit.holders.iter().chain(&limit.queue);
        let known = self
            .known
            .insert(requests.map(|it| it.holder.clone()).collect());
        let found = self
            .outside
            .extract_if(.., |_, holder| known.contains(holder));
        let found: Vec<Ticket> = found.map(|(ticket, _)| ticket).collect();
        self.admitted.extend(&found);
        found
    }

    /// Returns whether [`learn`](Self::learn) was called.
    pub fn knows_limit(&self) -> bool {
        self.known.is_some()
    }

    pub fn is_empty(&self) -> bool {
        self.admitted.is_empty() && self.outside.is_empty()
    }

    fn is_among_oldest(&self, ticket: Ticket) -> bool {
        self.admitted.range(..ticket).nth(ADMITTED - 1).is_none()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn request(number: u64) -> Request {
        Request {
            holder: number.to_string(),
            slots: 1,
            since: Timestamp(number),
            max: Some(1),
        }
    }

    #[test]
    fn requests_in_order_keep_the_stored_queue_short() {
        let mut line = Line::default();
        let tickets: Vec<_> = (0..1_000).map(|it| line.enter(&request(it))).collect();
        assert_eq!(tickets.iter().filter(|it| it.1).count(), ADMITTED);
        assert_eq!(line.leave(tickets[3].0), [tickets[ADMITTED].0]);
        assert_eq!(line.leave(tickets[500].0), []);
    }

    proptest! {
        /// The stored limit knows any of the requests, and their actors start in any order.
        #[test]
        fn each_request_gets_its_turn_after_a_restart(
            order in Just((0..200_u64).collect::<Vec<_>>()).prop_shuffle(),
            stored in prop::collection::vec(0..200_u64, 1..70),
            read_after in 0..200_usize,
        ) {
            let (mut line, mut limit, now) = (Line::default(), Limit::default(), Timestamp(0));
            for number in &stored {
                limit.join(request(*number), now);
            }
            let (mut numbers, mut admitted) = (BTreeMap::new(), BTreeSet::new());
            for (index, number) in order.into_iter().enumerate() {
                if index == read_after {
                    admitted.extend(line.learn(&limit));
                }
                let (ticket, is_admitted) = line.enter(&request(number));
                numbers.insert(ticket, number);
                admitted.extend(is_admitted.then_some(ticket));
            }
            let mut served = Vec::new();
            while !line.is_empty() {
                let holder = admitted.iter().copied().filter(|it| limit.join(request(numbers[it]), now));
                let holder: Vec<Ticket> = holder.collect();
                prop_assert_eq!(holder.len(), 1, "after {:?}", served);
                admitted.remove(&holder[0]);
                admitted.extend(line.leave(holder[0]));
                limit.leave(&numbers[&holder[0]].to_string(), now);
                served.push(numbers[&holder[0]]);
            }
            // The first one had its slot before the restart.
            prop_assert!(served.len() == 200 && served[1..].is_sorted(), "{:?}", served);
        }
    }
}
