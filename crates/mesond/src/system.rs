//! Threads, clock and random seed of the process. Libraries get them as arguments, so that tests can replace
//! them.

use std::future::Future;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use actix_rt::{ArbiterHandle, System};
use meson_core::units::Timestamp;
use meson_engine::clock::SteadyClock;
use nix::unistd::{Uid, User};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};

/// With the allocator of glibc, a busy coordinator spends a sixth of its time on allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A thread for blocking work ends after this time without work.
///
/// A burst, such as the deletion of old runs, starts hundreds of these threads. They then take turns with the writes of the
/// log, so none would reach tokio's default of 10 seconds. Each keeps about 1 MB. A limit on their number is no remedy: the
/// log would wait for uploads.
const IDLE_THREAD: Duration = Duration::from_millis(50);

/// Runs the main task in an actix system on a multi-threaded runtime. Consensus and HTTP use the threads of
/// the runtime, actors those of [`arbiters`].
pub(crate) fn run(main: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let system = System::with_tokio_rt(|| {
        #[expect(
            clippy::expect_used,
            reason = "the program cannot work without threads"
        )]
        tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .thread_name("mesond")
            .thread_keep_alive(IDLE_THREAD)
            .build()
            .expect("cannot create threads")
    });
    system.block_on(main)
}

/// Raises the limit of open files to the maximum. Each connection of a client needs one.
pub(crate) fn raise_open_files() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
}

/// Starts one thread per core for actors. All actors of a shard share a thread.
#[expect(
    clippy::disallowed_methods,
    reason = "the binary is where arbiters are started"
)]
pub(crate) fn arbiters() -> Vec<ArbiterHandle> {
    let count = std::thread::available_parallelism().map_or(1, usize::from);
    (0..count)
        .map(|_| actix_rt::Arbiter::new().handle())
        .collect()
}

/// The machine's clock. It may jump when the machine synchronizes its time.
#[expect(
    clippy::disallowed_methods,
    reason = "the binary is where time comes from"
)]
pub(crate) fn system_time() -> SystemTime {
    SystemTime::now()
}

/// The time since 1970.
pub(crate) fn wall_clock() -> Duration {
    system_time().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// A clock that follows the machine's clock without its jumps.
pub(crate) fn steady_clock() -> SteadyClock {
    SteadyClock::following(now)
}

/// The time of the machine's clock.
pub(crate) fn now() -> Timestamp {
    Timestamp(u64::try_from(wall_clock().as_millis()).unwrap_or(u64::MAX))
}

/// Returns a future that resolves on SIGINT or SIGTERM. The handlers are installed at once, so that a signal
/// right after the "ready" line stops the process cleanly.
pub(crate) fn stop_signal() -> anyhow::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

pub(crate) fn is_root() -> bool {
    Uid::effective().is_root()
}

/// Returns the name of the user of this process, or the user id if it has no name.
pub(crate) fn user_name() -> String {
    let own = Uid::effective();
    let user = User::from_uid(own).ok().flatten();
    user.map_or_else(|| own.to_string(), |user| user.name)
}

/// Returns a random seed.
pub(crate) fn seed() -> u64 {
    rand::random()
}
