//! The faults of one direction of a link.

use std::time::Duration;

use rand::{RngExt, rngs::StdRng};
use serde::Deserialize;

/// Faults of one direction. The default has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Shape {
    /// All packets are lost.
    pub cut: bool,
    /// Share of lost packets, 0 to 1.
    pub loss: f64,
    /// Share of duplicated packets, 0 to 1.
    pub duplicate: f64,
    /// Share of packets that others overtake, 0 to 1.
    pub reorder: f64,
    /// Delay of each packet in milliseconds.
    pub delay_ms: u64,
    /// Largest random addition to the delay, in milliseconds. Packets stay in order.
    pub jitter_ms: u64,
}

/// Additional delay of a packet that others overtake.
const OVERTAKEN_BY: Duration = Duration::from_millis(8);

/// When the copies of a packet arrive, counted from now. Without a copy, it is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) first: Option<Duration>,
    /// The duplicate.
    pub(crate) second: Option<Duration>,
    /// Whether later packets may overtake it.
    pub(crate) overtaken: bool,
}

impl Shape {
    /// A direction that loses everything.
    pub const CUT: Self = Self {
        cut: true,
        loss: 0.0,
        duplicate: 0.0,
        reorder: 0.0,
        delay_ms: 0,
        jitter_ms: 0,
    };

    /// Returns a direction with only a delay.
    #[must_use]
    pub fn slow(delay_ms: u64, jitter_ms: u64) -> Self {
        Self {
            delay_ms,
            jitter_ms,
            ..Self::default()
        }
    }

    /// Decides about the next packet.
    pub(crate) fn judge(&self, random: &mut StdRng) -> Verdict {
        // All random numbers are always drawn. The same seed then gives the same results, even if a fault was
        // changed in between.
        let draws: [f64; 4] = random.random();
        if self.cut || draws[0] < self.loss {
            return Verdict::default();
        }
        let jitter = (self.jitter_ms as f64 * draws[1]) as u64;
        let delay = Duration::from_millis(self.delay_ms + jitter);
        let overtaken = draws[2] < self.reorder;
        Verdict {
            first: Some(if overtaken {
                delay + OVERTAKEN_BY
            } else {
                delay
            }),
            second: (draws[3] < self.duplicate).then_some(delay),
            overtaken,
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn share(shape: Shape, what: impl Fn(Verdict) -> bool) -> f64 {
        let mut random = StdRng::seed_from_u64(5);
        let hits = (0..10_000)
            .filter(|_| what(shape.judge(&mut random)))
            .count();
        hits as f64 / 10_000.0
    }

    #[test]
    fn packet_without_faults_arrives_once_without_delay() {
        let all = share(Shape::default(), |verdict| {
            verdict.first == Some(Duration::ZERO) && verdict.second.is_none()
        });
        assert_eq!(all, 1.0);
    }

    #[test]
    fn cut_direction_loses_all_packets() {
        assert_eq!(share(Shape::CUT, |verdict| verdict.first.is_some()), 0.0);
    }

    #[test]
    fn faults_occur_at_the_configured_rate() {
        let shape = Shape {
            loss: 0.1,
            duplicate: 0.2,
            reorder: 0.3,
            ..Shape::default()
        };
        let close = |found: f64, wanted: f64| (found - wanted).abs() < 0.02;
        assert!(close(share(shape, |it| it.first.is_none()), 0.1));
        assert!(close(share(shape, |it| it.second.is_some()), 0.2 * 0.9));
        assert!(close(share(shape, |it| it.overtaken), 0.3 * 0.9));
    }

    #[test]
    fn same_seed_gives_the_same_faults() {
        let shape = Shape {
            loss: 0.5,
            jitter_ms: 20,
            ..Shape::default()
        };
        let fates = |seed| {
            let mut random = StdRng::seed_from_u64(seed);
            (0..50)
                .map(|_| shape.judge(&mut random))
                .collect::<Vec<_>>()
        };
        assert_eq!(fates(1), fates(1));
        assert_ne!(fates(1), fates(2));
    }
}
