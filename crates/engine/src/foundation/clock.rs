//! Clocks for wall time. Timers use tokio's time. A simulator can control both.

use std::sync::Mutex;

use meson_core::clock::Clock;
use meson_core::units::{Duration, Timestamp};

use super::lock;

/// A clock that is set once and then follows tokio's time.
#[derive(Debug, Clone, Copy)]
pub struct TokioClock {
    set_to: Timestamp,
    set_at: tokio::time::Instant,
}

impl TokioClock {
    /// Returns a clock that shows `now`.
    #[must_use]
    pub fn starting_at(now: Timestamp) -> Self {
        Self {
            set_to: now,
            set_at: tokio::time::Instant::now(),
        }
    }
}

impl Clock for TokioClock {
    fn now(&self) -> Timestamp {
        let elapsed = self.set_at.elapsed().as_millis();
        self.set_to
            .after(Duration(u64::try_from(elapsed).unwrap_or(u64::MAX)))
    }
}

/// The machine's clock without its jumps. It follows tokio's time, and runs up to 10 % faster or
/// slower until it shows the same time as the machine's clock. It never goes back.
///
/// Without it, a jump of the machine's clock by hours would end all running steps with a timeout,
/// or delay retries for hours. In a cluster, a [`ClusterClock`](super::cluster_clock::ClusterClock) steers it.
pub struct SteadyClock {
    machine: Box<dyn Fn() -> Timestamp + Send + Sync>,
    state: Mutex<State>,
}

/// The time that a [`SteadyClock`] approaches.
#[derive(Clone, Copy)]
pub(super) enum Goal {
    Machine,
    Other(TokioClock),
    /// It keeps its own time. A copy of that time would lack the fraction of a millisecond, and so make it drift.
    Own,
}

struct State {
    /// The shown time in microseconds since 1970, when the machine's clock was last read.
    shown_us: u64,
    /// When the machine's clock was last read.
    read_at: tokio::time::Instant,
    /// The latest time that was returned.
    latest: Timestamp,
    goal: Goal,
    /// The clocks differ, and a warning was logged.
    differs: bool,
}

/// Shortest interval between two reads of the machine's clock.
const READ_INTERVAL: std::time::Duration = std::time::Duration::from_millis(10);

/// Larger differences between the clocks are logged.
const MAX_DIFFERENCE: std::time::Duration = std::time::Duration::from_secs(1);

impl SteadyClock {
    /// Returns a clock that shows the current time of `machine` and follows it.
    pub fn following(machine: impl Fn() -> Timestamp + Send + Sync + 'static) -> Self {
        Self {
            state: Mutex::new(State::at(machine())),
            machine: Box::new(machine),
        }
    }

    pub(super) fn machine_time(&self) -> Timestamp {
        (self.machine)()
    }

    /// Jumps to a time, which may be earlier.
    pub(super) fn set(&self, now: Timestamp) {
        *lock(&self.state) = State::at(now);
    }

    pub(super) fn follow(&self, goal: Goal) {
        lock(&self.state).goal = goal;
    }
}

impl State {
    fn at(now: Timestamp) -> Self {
        Self {
            shown_us: now.0.saturating_mul(1_000),
            read_at: tokio::time::Instant::now(),
            latest: now,
            goal: Goal::Machine,
            differs: false,
        }
    }
}

impl Clock for SteadyClock {
    fn now(&self) -> Timestamp {
        let mut state = lock(&self.state);
        let elapsed = state.read_at.elapsed();
        let elapsed_us = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        let mut now_us = state.shown_us.saturating_add(elapsed_us);
        if elapsed >= READ_INTERVAL {
            let goal_us = match state.goal {
                Goal::Machine => self.machine_time().0.saturating_mul(1_000),
                Goal::Other(clock) => clock.now().0.saturating_mul(1_000),
                Goal::Own => now_us,
            };
            let difference_us = goal_us.abs_diff(now_us);
            let differs = u128::from(difference_us) > MAX_DIFFERENCE.as_micros();
            if differs && !state.differs {
                tracing::warn!(
                    by_ms = difference_us / 1_000,
                    forward = goal_us > now_us,
                    "the machine's clock jumped; adjusting slowly"
                );
            }
            let step_us = elapsed_us / 10;
            now_us = goal_us.clamp(
                now_us.saturating_sub(step_us),
                now_us.saturating_add(step_us),
            );
            state.differs = differs;
            state.shown_us = now_us;
            state.read_at += std::time::Duration::from_micros(elapsed_us);
        }
        state.latest = state.latest.max(Timestamp(now_us / 1_000));
        state.latest
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    /// Returns a steady clock and the machine's clock, which the test can change.
    fn steady() -> (SteadyClock, Arc<Mutex<TokioClock>>) {
        let machine = Arc::new(Mutex::new(TokioClock::starting_at(Timestamp(
            1_000_000_000,
        ))));
        let seen = Arc::clone(&machine);
        let clock = SteadyClock::following(move || seen.lock().unwrap().now());
        (clock, machine)
    }

    async fn pass(clock: &SteadyClock, seconds: u64) {
        for _ in 0..seconds * 10 {
            let before = clock.now();
            tokio::time::advance(std::time::Duration::from_millis(100)).await;
            assert!(clock.now() >= before, "the clock went back");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn steady_clock_equals_an_exact_machine_clock() {
        let (clock, machine) = steady();
        pass(&clock, 3_600).await;
        assert_eq!(clock.now(), machine.lock().unwrap().now());
    }

    #[tokio::test(start_paused = true)]
    async fn steady_clock_follows_a_jump_slowly() {
        for hours in [-3_i64, 3] {
            let (clock, machine) = steady();
            let began = clock.now();
            let jumped = began.0.saturating_add_signed(hours * 3_600_000);
            *machine.lock().unwrap() = TokioClock::starting_at(Timestamp(jumped));
            pass(&clock, 60).await;
            let shown_ms = clock.now().since(began).0;
            assert!(
                (54_000..=66_000).contains(&shown_ms),
                "a minute takes about a minute, not {shown_ms} ms"
            );
            pass(&clock, 32 * 3_600).await;
            assert_eq!(clock.now(), machine.lock().unwrap().now());
        }
    }
}
