//! Limits on the size of a run. Each error names the limit that it enforces.

use crate::units::{Bytes, Duration};

pub const ITERATIONS: u32 = crate::validate::MAX_ITERATIONS;
/// Maximum size of all lists of one `for_each`, in bytes.
pub const ITEMS_BYTES: usize = 16 << 20;
/// Maximum size of one record with a part of a list, in bytes.
pub const CHUNK_BYTES: usize = 64 << 10;
/// Maximum size of list values that one transition stores, in bytes. The next transitions store the
/// rest. So a transition always fits into one command of a shard (4 MiB).
pub const LISTED_BYTES: usize = 1 << 20;
/// Maximum number of iterations that one transition starts.
pub const STARTS: u32 = 256;
/// An iteration counts once more against [`STARTS`] for each group of this many nodes and edges in its body.
pub const NODES_PER_START: usize = 16;
/// Maximum number of iterations that one transition checks after a retry, to find those that are
/// not done.
pub const CHECKS: u32 = 2_048;
/// Maximum number of attempts that one transition kills.
pub const KILLS: usize = 256;
/// Maximum size of one output, as JSON.
pub const OUTPUT_BYTES: Bytes = Bytes(64 << 10);
/// Maximum size of all outputs of a step, as JSON.
pub const OUTPUTS_BYTES: Bytes = Bytes(256 << 10);
/// The results of a loop above this size are [passed by reference](super::gathered). A single output always fits.
pub const INLINE_BYTES: usize = (64 << 10) + 8;

/// A loop over such results stores an item by reference if it needs more [memory](crate::json::memory) than this.
pub const INLINE_ITEM_MEMORY: usize = 1 << 10;

/// Maximum size of the outputs of a loop with which an expression calculates, as JSON.
pub const GATHERED_BYTES: usize = 4 << 20;
/// A page of results ends when it has this size, as JSON.
pub const PAGE_BYTES: usize = 256 << 10;
/// Maximum number of results in a page for `concat`.
pub const PAGE_RESULTS: usize = 2_048;
/// Maximum number of pages. The last one has a reference for each of the others, and must fit into a task (1 MiB).
pub const PAGES: u32 = 2_500;
/// New attempts of a step without `retries`, after failures that are not [its own error](super::Failure::is_own_error).
pub const RESTARTS: u32 = 2;

/// Maximum number of retries of a run that start from a step in some iterations of a loop.
pub const PARTIAL_RETRIES: usize = 16;
/// Maximum number of steps to evaluate a condition for all iterations of a loop. See
/// [`crate::expression::limits`].
pub const SELECTION_FUEL: u64 = 50_000_000;
/// Maximum number of calls of a dynamic function, since the last retry.
pub const CALLS: u32 = 100_000;
/// Maximum number of its callees. Each new one costs as much as the submission of the whole definition.
pub const CALLEES: u32 = 1_000;
/// Maximum number of results, timers and readings of the clock that it records, since the last retry.
pub const MOMENTS: u32 = 500_000;
/// Maximum number of requests in a group, and of the calls that one request cancels.
pub const GROUPED: usize = 256;
/// Maximum number of warnings that attempts add to a run. Logs have the others.
pub const WARNINGS: usize = 12;
/// Maximum size of the arguments of a call, as JSON. They must fit into a task (1 MiB).
pub const ARGUMENTS_BYTES: usize = 512 << 10;
/// Maximum size of the description of an exception.
pub const EXCEPTION_BYTES: usize = 128 << 10;
/// Maximum length of the reason for a cancellation or a pause, in bytes.
pub const REASON_BYTES: usize = 1_024;
/// Maximum number of infrastructure failures of a step instance. After the next one, it fails.
pub const INFRASTRUCTURE_RETRIES: u16 = 10;
/// Maximum number of attempts of a step instance that may run out of memory. After the next one, it
/// fails.
pub const MEMORY_RETRIES: u16 = 10;
/// How long the run waits for the agent of a killed attempt while that agent is unreachable.
pub const UNWANTED_GRACE: Duration = Duration::from_secs(300);

/// Returns how long an executor may prepare an attempt that has this timeout.
#[must_use]
pub fn preparation(timeout: Option<Duration>) -> Duration {
    timeout.unwrap_or_default().max(Duration::from_secs(3_600))
}
