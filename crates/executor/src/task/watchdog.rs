//! Notices that a step is silent for longer than its `max_silence`, and sends its heartbeats.
//!
//! A single task decides alone. For a gang, the coordinator decides from the heartbeats of all tasks. No task stops before all
//! have logged their stacks, because its end would wake the others.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use meson_core::units::Duration as CoreDuration;
use meson_protocol::heartbeat::{HEARTBEAT_EVERY, Heartbeat, Instruction, MAX_STACKS_BYTES};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::Attempt;
use crate::attempt::folder::Folder;
use crate::attempt::layout::{METRICS, STACKS};
use crate::attempt::masking::Masker;
use crate::failure::truncate;
use crate::telemetry::stacks;

/// Shorter steps send no heartbeat. The pauses then grow with the age of the step.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const SHORTEST_PAUSE: Duration = Duration::from_millis(250);
/// The least number of checks within the limit.
const CHECKS: u32 = 10;
/// How long a hung task waits for the stacks of its gang.
const GANG_PATIENCE: Duration = HEARTBEAT_EVERY.saturating_mul(3);

/// An executor sends one heartbeat at a time that only polls for requests. So busy coordinators get fewer of them.
static POLLS: Semaphore = Semaphore::const_new(1);

/// The lengths of the streams and the times of the files that a working step changes.
type Traces = ([u64; 3], [Option<SystemTime>; 2]);

pub(super) struct Watchdog<'a> {
    attempt: &'a Attempt<'a>,
    masker: Masker,
    is_saving: AtomicBool,
    has_saved: AtomicBool,
    is_hung: AtomicBool,
}

impl<'a> Watchdog<'a> {
    pub(super) fn new(attempt: &'a Attempt<'a>, masker: Masker) -> Self {
        Self {
            attempt,
            masker,
            is_saving: false.into(),
            has_saved: false.into(),
            is_hung: false.into(),
        }
    }

    /// Marks the upload of a checkpoint, which is activity however long it takes.
    pub(super) fn set_saving(&self, is_saving: bool) {
        self.is_saving.store(is_saving, Ordering::Relaxed);
        self.has_saved.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_hung(&self) -> bool {
        self.is_hung.load(Ordering::Relaxed)
    }

    /// Returns when the step hangs, and its log has the stacks.
    pub(super) async fn watch(&self, training: &Folder) {
        self.await_silence(training).await;
        let stacks = self.stacks(training).await;
        self.is_hung.store(true, Ordering::Relaxed);
        let (spec, log) = (&self.attempt.payload.spec, &self.attempt.logs.stderr);
        // A progress bar leaves its line open.
        log.append(b"\n");
        log.note(&format!(
            "the step is silent; stacks of {}:\n{stacks}",
            spec.task
        ));
        let beat = Heartbeat {
            has_logged: true,
            ..Heartbeat::default()
        };
        let others = async {
            while !spec.gang.is_single() && self.send(&beat).await != Some(Instruction::Stop) {
                sleep(SHORTEST_PAUSE).await;
            }
        };
        let _ = timeout(GANG_PATIENCE, others).await;
    }

    async fn await_silence(&self, training: &Folder) {
        let spec = &self.attempt.payload.spec;
        let of_gang = spec.max_silence.filter(|_| !spec.gang.is_single());
        let limit = spec.max_silence.map(CoreDuration::to_std);
        let longest = limit.map_or(HEARTBEAT_EVERY, |it| {
            (it / CHECKS).clamp(SHORTEST_PAUSE, HEARTBEAT_EVERY)
        });
        let start = Instant::now();
        let (mut active_at, mut traces) = (start, None);
        loop {
            let before = Instant::now();
            sleep(start.elapsed().max(FIRST_PAUSE).min(longest)).await;
            // Slurm suspends the executor together with the step.
            let was_suspended = before.elapsed() > longest + HEARTBEAT_EVERY;
            if self.is_active(training, &mut traces) || was_suspended {
                active_at = Instant::now();
            }
            if of_gang.is_none() && limit.is_some_and(|it| active_at.elapsed() >= it) {
                return;
            }
            let mut beat = Heartbeat {
                silent_ms: u64::try_from(active_at.elapsed().as_millis()).unwrap_or(u64::MAX),
                max_silence_ms: of_gang.map(|it| it.0),
                ..Heartbeat::default()
            };
            let instruction = match of_gang {
                Some(_) => self.send(&beat).await,
                // Only Python has stacks, so other tasks need not be quick.
                None if start.elapsed() < HEARTBEAT_EVERY
                    && training.entry(STACKS).symlink_metadata().is_err() =>
                {
                    None
                }
                None => self.poll(&beat, longest).await,
            };
            match instruction {
                Some(Instruction::LogStacks | Instruction::Stop) => return,
                Some(Instruction::SendStacks) => {
                    beat.stacks = Some(self.stacks(training).await);
                    self.send(&beat).await;
                }
                // The gang may be waiting for a coordinator to confirm its checkpoint.
                None if of_gang.is_some() => traces = None,
                Some(Instruction::Continue) | None => {}
            }
        }
    }

    /// Returns whether the step has worked since the last call, or has not started yet.
    fn is_active(&self, training: &Folder, last: &mut Option<Traces>) -> bool {
        let Attempt {
            logs,
            layout,
            events,
            ..
        } = self.attempt;
        if !events.has_started() {
            return true;
        }
        let streams = [&logs.stdout, &logs.stderr, &logs.metrics];
        let files = [training.entry(METRICS), layout.progress()];
        let traces = (
            streams.map(|it| it.watch().borrow().bytes),
            files.map(|it| it.symlink_metadata().ok()?.modified().ok()),
        );
        let has_saved = self.has_saved.swap(false, Ordering::Relaxed);
        last.replace(traces) != Some(traces) || has_saved || self.is_saving.load(Ordering::Relaxed)
    }

    async fn stacks(&self, training: &Folder) -> String {
        let stacks = self.masker.mask(&stacks::collect(training).await);
        let mut stacks = self.attempt.with_short_paths(&stacks);
        truncate(&mut stacks, MAX_STACKS_BYTES);
        stacks
    }

    /// Leaves out the heartbeat if its turn does not come `within` this time.
    async fn poll(&self, beat: &Heartbeat, within: Duration) -> Option<Instruction> {
        let _turn = timeout(within, POLLS.acquire()).await.ok()?.ok()?;
        self.send(beat).await
    }

    /// Returns `None` if no coordinator has accepted the heartbeat.
    async fn send(&self, beat: &Heartbeat) -> Option<Instruction> {
        let coordinators = self.attempt.coordinators;
        let response = coordinators.call("heartbeat", |client, url| client.post(url).json(beat));
        response.await.ok()?.json().await.ok()
    }
}
