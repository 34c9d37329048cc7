//! Types that all other layers use: errors, options, limits, the clock, metrics and the layout of
//! shards.
//!
//! * [`error`]: errors with a code, a message and a remedy. [`shape_error`]: the reason against nodes or groups.
//! * [`options`]: the settings of an engine; [`coordinators`]: the trait through which the binary
//!   passes the network; [`notifier`]: the same for the targets of notifications.
//! * [`layout`]: assigns runs, artifacts, bundles and pools to shards. [`topology`]: the layout as replicated state.
//! * [`places`]: the pools and stores in the topology.
//! * [`clock`]: wall time without jumps; [`cluster_clock`]: the same for a cluster.
//! * [`metrics`]: counters in Prometheus's format.
//! * [`supervision`]: runs and restarts lasting tasks.
//!
//! This layer imports nothing from the rest of the crate.

pub mod clock;
pub(crate) mod cluster_clock;
pub(crate) mod coordinators;
pub mod error;
pub(crate) mod layout;
pub mod metrics;
pub(crate) mod notifier;
pub mod options;
pub(crate) mod places;
pub(crate) mod shape_error;
pub(crate) mod supervision;
pub(crate) mod topology;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Lets an `async fn` return a `BoxFuture`. Each public one has this attribute, unless it is generic.
///
/// Otherwise each crate that calls the function would compile it again, with all futures and decoders that it uses.
/// A few private functions have it too: the compiler would prove for each of their many callers that the whole future is `Send`.
pub(crate) use async_recursion::async_recursion as boxed;

/// Locks a mutex even if it is poisoned. Use it where a panic while the lock is held leaves a valid state.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
