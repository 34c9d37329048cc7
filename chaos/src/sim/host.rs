//! A simulated process: its tasks, and its clock.

use std::{future::Future, time::Duration};

use anyhow::{Context, Result};
use tokio::{
    runtime::{Builder, Runtime},
    task::LocalSet,
    time::{Instant, advance, sleep_until},
};

use super::wire::Act;

/// Milliseconds that a process may stand still if no message arrives. Its timers are then late, as on a busy machine. It makes
/// simulations faster.
const LATE: u64 = 10;

/// A process. It runs only in [`step`](Self::step).
pub(super) struct Host {
    runtime: Runtime,
    tasks: LocalSet,
    started: Instant,
    /// Milliseconds that have passed here.
    age: u64,
    /// Milliseconds that it stands still.
    behind: u64,
}

impl Host {
    pub(super) fn start(main: impl Future<Output = ()> + 'static) -> Result<Self> {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .context("cannot create a runtime")?;
        let tasks = LocalSet::new();
        let started = {
            let _context = runtime.enter();
            Instant::now()
        };
        tasks.spawn_local(main);
        Ok(Self {
            runtime,
            tasks,
            started,
            age: 0,
            behind: 0,
        })
    }

    /// Lets time pass. The process handles the messages, then its clock jumps from timer to timer.
    pub(super) fn step(&mut self, messages: Vec<Act>, ms: u64) {
        self.behind += ms;
        if messages.is_empty() && self.behind < LATE {
            return;
        }
        self.age += std::mem::take(&mut self.behind);
        let end = self.started + Duration::from_millis(self.age);
        self.tasks.block_on(&self.runtime, async move {
            for act in messages {
                act();
            }
            sleep_until(end).await;
        });
    }

    /// Continues after a pause. All timers that have expired meanwhile fire at once.
    pub(super) fn resume(&mut self, paused_ms: u64) {
        self.age += paused_ms;
        let pause = Duration::from_millis(paused_ms);
        self.tasks.block_on(&self.runtime, advance(pause));
    }

    /// Ends the process as SIGKILL does: nothing of it runs any more, also no destructor.
    pub(super) fn kill(self) {
        std::mem::forget(self);
    }
}

impl Drop for Host {
    /// An actor may read the clock of its process while it stops.
    fn drop(&mut self) {
        let _context = self.runtime.enter();
        drop(std::mem::take(&mut self.tasks));
    }
}
