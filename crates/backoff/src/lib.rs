//! Delays that double up to a limit. `backon` computes them; here they never end, and jitter needs a seed.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};

/// The delays between the tries of one operation, in whole milliseconds.
#[derive(Debug)]
pub struct Backoff {
    builder: ExponentialBuilder,
    delays: ExponentialBackoff,
    limit: Duration,
}

impl Backoff {
    /// `first` is the first delay, `limit` the longest.
    pub fn new(first: Duration, limit: Duration) -> Self {
        Self::of(doubling(first, limit), limit)
    }

    /// Shortens each delay by up to a half. The same seed gives the same delays.
    pub fn with_jitter(first: Duration, limit: Duration, seed: u64) -> Self {
        // backon adds up to 100 %, also to the longest delay.
        let halves = doubling(first / 2, limit / 2);
        Self::of(halves.with_jitter().with_jitter_seed(seed), limit)
    }

    fn of(builder: ExponentialBuilder, limit: Duration) -> Self {
        Self {
            builder,
            delays: builder.build(),
            limit,
        }
    }

    pub fn next_delay(&mut self) -> Duration {
        self.delay_after(0)
    }

    /// Skips a number of delays and returns the next. For callers that count their failures.
    pub fn delay_after(&mut self, skipped: u32) -> Duration {
        let delay = self.delays.nth(skipped.min(u64::BITS) as usize);
        // backon multiplies in `f32`, and timers would round its error up.
        let millis = (delay.unwrap_or(self.limit).as_secs_f64() * 1e3).round();
        Duration::from_millis(millis as u64).min(self.limit)
    }

    /// Starts again at the first delay.
    pub fn reset(&mut self) {
        self.delays = self.builder.build();
    }
}

fn doubling(first: Duration, limit: Duration) -> ExponentialBuilder {
    let endless = ExponentialBuilder::new().without_max_times();
    endless.with_min_delay(first).with_max_delay(limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_limit_with_jitter() {
        let (first, limit) = (Duration::from_millis(100), Duration::from_secs(15));
        let mut backoff = Backoff::with_jitter(first, limit, 7);
        let delays: Vec<_> = (0..20).map(|_| backoff.next_delay()).collect();
        for (step, delay) in delays.iter().enumerate() {
            let span = first.saturating_mul(1 << step.min(20)).min(limit);
            assert!(
                *delay >= span / 2 && *delay <= span,
                "{step}: {delay:?} of {span:?}"
            );
        }
        assert_ne!(delays[18], delays[19]);
        backoff.reset();
        assert!(backoff.next_delay() <= first);
    }

    #[test]
    fn delays_without_jitter_are_exact() {
        let ms = Duration::from_millis;
        let delays =
            [0, 1, 10, u32::MAX].map(|it| Backoff::new(ms(50), ms(99_999)).delay_after(it));
        assert_eq!(delays, [50, 100, 51_200, 99_999].map(ms));
    }

    #[test]
    fn equal_seeds_give_equal_delays() {
        let delays = |seed| {
            let mut backoff =
                Backoff::with_jitter(Duration::from_secs(1), Duration::from_secs(9), seed);
            (0..5).map(|_| backoff.next_delay()).collect::<Vec<_>>()
        };
        assert_eq!(delays(1), delays(1));
        assert_ne!(delays(1), delays(2));
    }
}
