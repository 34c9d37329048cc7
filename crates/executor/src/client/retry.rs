//! Waiting between the tries of a repeated operation.

use std::sync::LazyLock;
use std::time::Duration;

use meson_backoff::Backoff;
use tokio::time::{Instant, sleep};

const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Makes the pauses differ between executors: those that lost the same coordinator must not try again together.
static SEED: LazyLock<u64> = LazyLock::new(|| uuid::Uuid::new_v4().as_u64_pair().0);

/// Waits longer after each failed try, until the time limit of the operation is reached.
#[derive(Debug)]
pub struct Retry {
    backoff: Backoff,
    /// `None`: no time limit.
    give_up_at: Option<Instant>,
}

impl Retry {
    /// Creates a retry without a time limit. `longest` is the longest pause between two tries.
    pub fn new(longest: Duration) -> Self {
        Self {
            backoff: Backoff::with_jitter(FIRST_PAUSE, longest, *SEED),
            give_up_at: None,
        }
    }

    /// Sets the time limit, which starts now. An earlier time limit stays.
    pub fn limit(&mut self, time: Duration) {
        self.give_up_at.get_or_insert_with(|| Instant::now() + time);
    }

    /// Creates a retry with a time limit, which starts now.
    pub fn within(time: Duration, longest: Duration) -> Self {
        let mut retry = Self::new(longest);
        retry.limit(time);
        retry
    }

    /// Waits before the next try. Returns false without waiting if that try would begin after the time limit.
    pub async fn wait(&mut self) -> bool {
        let pause = self.backoff.next_delay();
        if self
            .give_up_at
            .is_some_and(|end| Instant::now() + pause >= end)
        {
            return false;
        }
        sleep(pause).await;
        true
    }
}
