//! Delays between subscriptions. A client subscribes at once after a long subscription. After short
//! ones it waits longer each time, and after a rate limit it waits the longest delay.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use meson_backoff::Backoff;
use tokio::time::Instant;

use super::SchedulerOptions;

/// The state that a client keeps from one subscription to the next.
#[derive(Debug)]
pub(super) struct SubscribeRetry {
    /// A subscription of at least this length resets the back-off. Also the wait after a rate
    /// limit.
    max_delay: Duration,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    backoff: Backoff,
    /// The start of the latest subscription; `None` once `first_delay` was called again.
    subscribed: Option<Instant>,
    /// Do not subscribe before this time, because of a rate limit.
    blocked_until: Option<Instant>,
}

impl SubscribeRetry {
    pub(super) fn new(options: &SchedulerOptions) -> Self {
        let backoff =
            Backoff::with_jitter(options.first_backoff, options.max_backoff, options.seed);
        Self {
            max_delay: options.max_backoff,
            state: Mutex::new(State {
                backoff,
                subscribed: None,
                blocked_until: None,
            }),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the delay before the first attempt of a new subscription.
    pub(super) fn first_delay(&self, now: Instant) -> Duration {
        let mut state = self.lock();
        let wait = match state.subscribed.take() {
            Some(since) if now.duration_since(since) < self.max_delay => state.backoff.next_delay(),
            _ => {
                state.backoff.reset();
                Duration::ZERO
            }
        };
        let blocked = state.blocked_until.take();
        wait.max(blocked.map_or(Duration::ZERO, |until| until.saturating_duration_since(now)))
    }

    /// Returns the delay before the next attempt after a failure.
    pub(super) fn next_delay(&self) -> Duration {
        self.lock().backoff.next_delay()
    }

    /// Starts again with the shortest delay. A master may learn of its own election a moment after its clients.
    pub(super) fn leader_changed(&self) {
        self.lock().backoff.reset();
    }

    pub(super) fn subscribed(&self, now: Instant) {
        self.lock().subscribed = Some(now);
    }

    /// Delays the next subscription because the master limits the rate of calls.
    pub(super) fn rate_limited(&self, now: Instant) {
        self.lock().blocked_until = Some(now + self.max_delay);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retry() -> (SubscribeRetry, Instant) {
        let options = SchedulerOptions {
            first_backoff: Duration::from_secs(1),
            max_backoff: Duration::from_secs(15),
            ..SchedulerOptions::default()
        };
        (SubscribeRetry::new(&options), Instant::now())
    }

    #[test]
    fn short_subscriptions_increase_the_delay() {
        let (retry, now) = retry();
        assert_eq!(retry.first_delay(now), Duration::ZERO);
        let mut waits = Vec::new();
        for _ in 0..8 {
            retry.subscribed(now);
            waits.push(retry.first_delay(now + Duration::from_secs(1)));
        }
        assert!(waits[0] <= Duration::from_secs(1), "{waits:?}");
        assert!(waits[3] >= Duration::from_secs(4), "{waits:?}");
        let most = Duration::from_secs(15);
        assert!(
            waits[7] >= most / 2 && waits.iter().all(|wait| *wait <= most),
            "{waits:?}"
        );
    }

    #[test]
    fn long_subscriptions_reset_the_delay() {
        let (retry, now) = retry();
        retry.subscribed(now);
        retry.first_delay(now + Duration::from_secs(1));
        retry.subscribed(now);
        assert_eq!(
            retry.first_delay(now + Duration::from_secs(16)),
            Duration::ZERO
        );
        assert!(
            retry.next_delay() <= Duration::from_secs(1),
            "the delays start again from the first"
        );
    }

    #[test]
    fn new_leader_resets_the_delay() {
        let (retry, _) = retry();
        let longest = (0..8).map(|_| retry.next_delay()).max();
        assert!(longest > Some(Duration::from_secs(4)));
        retry.leader_changed();
        assert!(retry.next_delay() <= Duration::from_secs(1));
    }

    #[test]
    fn rate_limits_delay_the_next_subscription() {
        let (retry, now) = retry();
        retry.subscribed(now);
        retry.rate_limited(now + Duration::from_secs(60));
        let wait = retry.first_delay(now + Duration::from_secs(60));
        assert_eq!(wait, Duration::from_secs(15));
    }
}
