//! The processes that wait for another attempt. No task pays for them, so they end soon, and make room for steps.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use meson_core::resources::Resources;
use meson_procfs::usable_memory;
use tokio::time::{Instant, sleep_until};

use super::Key;
use crate::mutex::lock;

/// The limit grows with the attempts that have run at once. Otherwise, each wave of async calls would start new processes.
const MAX_PROCESSES: usize = 64;
/// Without a limit for the executor, idle processes may use the memory of the machine divided by this.
const SHARE_OF_MACHINE: u64 = 4;

/// An idle process. Dropping it kills the process.
pub(super) trait Process: Any + Send + std::fmt::Debug {
    /// Ends the process when nothing is waiting for its resources.
    fn retire(self: Box<Self>) {}
}

#[derive(Debug)]
struct Entry {
    key: Key,
    process: Box<dyn Process>,
    bytes: u64,
    has_gpus: bool,
    until: Instant,
}

#[derive(Debug, Default)]
struct State {
    /// Oldest first.
    entries: VecDeque<Entry>,
    /// The memory that the running attempts have requested, and its highest value. Mesos never lowers the limit of a
    /// container, and a job or Pod keeps its memory.
    requested: u64,
    most_requested: u64,
    /// The number of reservations, and its highest value.
    running: usize,
    most_running: usize,
    /// The memory that idle processes may use in any case.
    spare: u64,
    has_timer: bool,
}

impl State {
    /// Ends the oldest processes until the others fit. `ending` is the request of an attempt that has just ended.
    fn shrink(&mut self, ending: u64) {
        let requested = self.requested.saturating_sub(ending);
        let room = self.spare.max(self.most_requested - requested);
        while self.entries.len() > MAX_PROCESSES.max(self.most_running)
            || self.entries.iter().map(|it| it.bytes).sum::<u64>() > room
        {
            self.entries.pop_front();
        }
    }
}

#[derive(Debug, Clone)]
pub(super) struct IdleProcesses {
    state: Arc<Mutex<State>>,
    keep: Duration,
}

impl IdleProcesses {
    pub(super) fn new(keep: Duration, is_limited: bool) -> Self {
        let spare = usable_memory().filter(|_| !is_limited);
        let state = State {
            spare: spare.unwrap_or(0) / SHARE_OF_MACHINE,
            ..State::default()
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            keep,
        }
    }

    /// Returns the newest process with this key, so that surplus ones expire.
    pub(super) fn take<T: Process>(&self, key: Key) -> Option<Box<T>> {
        let mut state = lock(&self.state);
        let index = state.entries.iter().rposition(|it| it.key == key)?;
        let process: Box<dyn Any> = state.entries.remove(index)?.process;
        process.downcast().ok()
    }

    /// Adds a process that uses `bytes` of memory. `last` is the request of its last attempt.
    pub(super) fn add(&self, key: Key, process: Box<dyn Process>, bytes: u64, last: &Resources) {
        let mut state = lock(&self.state);
        state.entries.push_back(Entry {
            key,
            process,
            bytes,
            has_gpus: last.gpus > 0,
            until: Instant::now() + self.keep,
        });
        state.shrink(last.mem.0);
        if !std::mem::replace(&mut state.has_timer, true) {
            tokio::spawn(expire(Arc::downgrade(&self.state)));
        }
    }

    pub(super) fn reserve(&self, resources: &Resources) -> Reservation {
        let mut state = lock(&self.state);
        // The sum of all requests must not overflow.
        let bytes = resources.mem.0.min(1 << 50);
        state.requested += bytes;
        state.most_requested = state.most_requested.max(state.requested);
        state.running += 1;
        state.most_running = state.most_running.max(state.running);
        if resources.gpus > 0 {
            state.entries.retain(|it| !it.has_gpus);
        }
        state.shrink(0);
        Reservation(Arc::clone(&self.state), bytes)
    }
}

/// Retires each process at its time, until none is left.
async fn expire(state: Weak<Mutex<State>>) {
    loop {
        let next = {
            let Some(state) = state.upgrade() else { return };
            let mut state = lock(&state);
            let now = Instant::now();
            let due = state.entries.partition_point(|it| it.until <= now);
            for entry in state.entries.drain(..due) {
                entry.process.retire();
            }
            state.has_timer = !state.entries.is_empty();
            state.entries.front().map(|it| it.until)
        };
        let Some(next) = next else { return };
        sleep_until(next).await;
    }
}

/// The memory of a running attempt.
#[derive(Debug)]
pub struct Reservation(Arc<Mutex<State>>, u64);

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut state = lock(&self.0);
        state.requested -= self.1;
        state.running -= 1;
    }
}

#[cfg(test)]
mod tests {
    use meson_core::units::Bytes;

    use super::*;

    impl Process for u32 {}

    const KEEP: Duration = Duration::from_secs(20);

    fn request(bytes: u64, gpus: u32) -> Resources {
        Resources {
            mem: Bytes(bytes),
            gpus,
            ..Resources::default()
        }
    }

    /// Runs an attempt that leaves a process.
    fn leave(idle: &IdleProcesses, number: u32, bytes: u64, request: &Resources) {
        let _running = idle.reserve(request);
        idle.add(Key::of(&number), Box::new(number), bytes, request);
    }

    fn has(idle: &IdleProcesses, number: u32) -> bool {
        idle.take::<u32>(Key::of(&number)).is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn processes_expire_and_their_number_is_bounded() {
        let idle = IdleProcesses::new(KEEP, false);
        for number in 0..=MAX_PROCESSES as u32 {
            leave(&idle, number, 1, &request(1, 0));
        }
        assert_eq!([0, 1].map(|it| has(&idle, it)), [false, true]);
        tokio::time::sleep(KEEP / 2).await;
        leave(&idle, 99, 1, &request(1, 0));
        tokio::time::sleep(KEEP * 3 / 4).await;
        assert_eq!([2, 99].map(|it| has(&idle, it)), [false, true]);
    }

    #[tokio::test]
    async fn all_processes_of_a_wave_stay_for_the_next_one() {
        let idle = IdleProcesses::new(KEEP, true);
        let wave = Vec::from_iter((0..100).map(|_| idle.reserve(&request(1, 0))));
        for (number, _running) in (0_u32..).zip(wave) {
            idle.add(Key::of(&number), Box::new(number), 1, &request(1, 0));
        }
        assert!((0..100).all(|it| has(&idle, it)));
    }

    #[tokio::test]
    async fn an_attempt_gets_the_memory_of_idle_processes() {
        let idle = IdleProcesses::new(KEEP, true);
        leave(&idle, 1, 600, &request(1000, 0));
        leave(&idle, 2, 100, &request(400, 0));
        let _running = idle.reserve(&request(800, 0));
        assert_eq!([1, 2].map(|it| has(&idle, it)), [false, true]);
    }

    #[tokio::test]
    async fn an_attempt_gets_the_gpus_of_idle_processes() {
        let idle = IdleProcesses::new(KEEP, false);
        leave(&idle, 1, 1, &request(1, 1));
        leave(&idle, 2, 1, &request(1, 0));
        assert_eq!(lock(&idle.state).entries.len(), 2);
        let _running = idle.reserve(&request(1, 1));
        assert_eq!([1, 2].map(|it| has(&idle, it)), [false, true]);
    }
}
