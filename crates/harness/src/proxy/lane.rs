//! Packets on their way in one direction: a bounded queue, ordered by time of arrival.

use std::{
    collections::BTreeMap,
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use bytes::Bytes;
use rand::rngs::StdRng;
use tokio::time::Instant;

use super::shape::Shape;

/// Largest number of packets on their way in one direction. Further packets are lost, as in the full queue of
/// a router.
const MOST_PACKETS: usize = 8_192;

/// The faults of a direction. They may change while packets are on their way.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rules(Arc<RwLock<Shape>>);

impl Rules {
    pub(crate) fn get(&self) -> Shape {
        *self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set(&self, shape: Shape) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = shape;
    }
}

/// One direction.
pub(crate) struct Lane<T> {
    rules: Rules,
    random: StdRng,
    /// The packets with their receivers, by their time of arrival and their number.
    under_way: BTreeMap<(Instant, u64), (T, Bytes)>,
    number: u64,
    /// Arrival of the last packet that must not be overtaken.
    last: Option<Instant>,
}

impl<T: Clone> Lane<T> {
    pub(crate) fn new(rules: Rules, random: StdRng) -> Self {
        Self {
            rules,
            random,
            under_way: BTreeMap::new(),
            number: 0,
            last: None,
        }
    }

    /// Accepts a packet. The faults decide whether and when it arrives.
    pub(crate) fn offer(&mut self, now: Instant, to: T, bytes: Bytes) {
        let verdict = self.rules.get().judge(&mut self.random);
        if let Some(after) = verdict.first {
            self.push(now, after, verdict.overtaken, to.clone(), bytes.clone());
        }
        if let Some(after) = verdict.second {
            self.push(now, after, false, to, bytes);
        }
    }

    fn push(&mut self, now: Instant, after: Duration, overtaken: bool, to: T, bytes: Bytes) {
        if self.under_way.len() >= MOST_PACKETS {
            return;
        }
        let mut due = now + after;
        if !overtaken {
            due = self.last.map_or(due, |last| last.max(due));
            self.last = Some(due);
        }
        self.number += 1;
        self.under_way.insert((due, self.number), (to, bytes));
    }

    /// Returns when the next packet arrives.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.under_way.keys().next().map(|(due, _)| *due)
    }

    /// Returns a packet that has arrived. Packets that were on their way during a cut are lost.
    pub(crate) fn arrived(&mut self, now: Instant) -> Option<(T, Bytes)> {
        while self.next_due().is_some_and(|due| due <= now) {
            let (_, packet) = self.under_way.pop_first()?;
            if !self.rules.get().cut {
                return Some(packet);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn lane(shape: Shape) -> (Lane<()>, Rules) {
        let rules = Rules::default();
        rules.set(shape);
        (Lane::new(rules.clone(), StdRng::seed_from_u64(1)), rules)
    }

    fn all(lane: &mut Lane<()>, now: Instant) -> Vec<u8> {
        std::iter::from_fn(|| lane.arrived(now))
            .map(|((), bytes)| bytes[0])
            .collect()
    }

    #[tokio::test]
    async fn jitter_keeps_packets_in_order() {
        let (mut lane, _) = lane(Shape::slow(5, 30));
        let now = Instant::now();
        for number in 0..100 {
            lane.offer(now, (), Bytes::from(vec![number]));
        }
        assert!(
            lane.arrived(now).is_none(),
            "nothing arrives before its delay"
        );
        let found = all(&mut lane, now + Duration::from_millis(35));
        assert_eq!(found, (0..100).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn reordered_packet_is_overtaken() {
        let (mut lane, _) = lane(Shape {
            reorder: 0.3,
            ..Shape::default()
        });
        let now = Instant::now();
        for number in 0..100 {
            lane.offer(now, (), Bytes::from(vec![number]));
        }
        let mut found = all(&mut lane, now + Duration::from_millis(8));
        assert!(!found.is_sorted());
        found.sort_unstable();
        assert_eq!(found, (0..100).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn cut_loses_packets_on_their_way() {
        let (mut lane, rules) = lane(Shape::slow(10, 0));
        let now = Instant::now();
        lane.offer(now, (), Bytes::from_static(b"x"));
        rules.set(Shape::CUT);
        assert_eq!(lane.arrived(now + Duration::from_millis(20)), None);
        rules.set(Shape::default());
        assert_eq!(lane.arrived(now + Duration::from_millis(20)), None);
    }

    #[tokio::test]
    async fn full_queue_loses_the_newest_packet() {
        let (mut lane, _) = lane(Shape::slow(10, 0));
        let now = Instant::now();
        for _ in 0..MOST_PACKETS + 10 {
            lane.offer(now, (), Bytes::from_static(b"x"));
        }
        assert_eq!(lane.under_way.len(), MOST_PACKETS);
    }
}
