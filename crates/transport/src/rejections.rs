//! Counts refused connections and malformed streams, and limits their log lines.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use meson_certs::PeerId;
use tokio::time::Instant;

use crate::status::MeshCounters;

/// Each address causes one warning within this time. Further events are logged at debug level.
const WARN_INTERVAL: Duration = Duration::from_secs(60);
/// How many addresses are remembered. If all of them are recent, events from other addresses cause
/// no warning.
const MAX_ADDRESSES: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct RejectionLog {
    refused_connections: AtomicU64,
    bad_streams: AtomicU64,
    duplicate_nodes: AtomicU64,
    connection_warnings: WarningLimit,
    stream_warnings: WarningLimit,
    duplicate_warnings: WarningLimit,
}

impl RejectionLog {
    pub(crate) fn connection_refused(&self, address: SocketAddr, reason: &str) {
        self.refused_connections.fetch_add(1, Ordering::Relaxed);
        if self.connection_warnings.allows(address.ip()) {
            tracing::warn!(%address, reason, "refused a connection");
        } else {
            tracing::debug!(%address, reason, "refused a connection");
        }
    }

    pub(crate) fn stream_reset(&self, address: SocketAddr, peer: PeerId, reason: &str) {
        self.bad_streams.fetch_add(1, Ordering::Relaxed);
        if self.stream_warnings.allows(address.ip()) {
            tracing::warn!(%address, %peer, reason, "reset a stream");
        } else {
            tracing::debug!(%address, %peer, reason, "reset a stream");
        }
    }

    /// Two processes use the same node number, because certificate and data were copied.
    pub(crate) fn duplicate_node(&self, peer: PeerId, one: SocketAddr, other: SocketAddr) {
        self.duplicate_nodes.fetch_add(1, Ordering::Relaxed);
        if self.duplicate_warnings.allows(one.ip()) {
            tracing::error!(%peer, %one, %other, "two processes run as the same node: stop the one that should not, and never start it again");
        }
    }

    pub(crate) fn counters(&self) -> MeshCounters {
        MeshCounters {
            refused_connections: self.refused_connections.load(Ordering::Relaxed),
            bad_streams: self.bad_streams.load(Ordering::Relaxed),
            duplicate_nodes: self.duplicate_nodes.load(Ordering::Relaxed),
        }
    }
}

/// The time of the last warning for each address.
#[derive(Debug, Default)]
struct WarningLimit(Mutex<BTreeMap<IpAddr, Instant>>);

impl WarningLimit {
    fn allows(&self, address: IpAddr) -> bool {
        let now = Instant::now();
        let mut warned = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = warned.get_mut(&address) {
            let allowed = now.duration_since(*last) >= WARN_INTERVAL;
            if allowed {
                *last = now;
            }
            return allowed;
        }
        if warned.len() >= MAX_ADDRESSES {
            warned.retain(|_, last| now.duration_since(*last) < WARN_INTERVAL);
        }
        if warned.len() >= MAX_ADDRESSES {
            return false;
        }
        warned.insert(address, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_address_may_warn_once_a_minute() {
        let limit = WarningLimit::default();
        let address = |n: u32| IpAddr::V4(n.into());
        assert!(limit.allows(address(1)) && !limit.allows(address(1)));
        tokio::time::advance(WARN_INTERVAL).await;
        assert!(limit.allows(address(1)));
        let allowed = (2..5000).filter(|n| limit.allows(address(*n))).count();
        assert_eq!(allowed, MAX_ADDRESSES - 1, "memory is limited");
        tokio::time::advance(WARN_INTERVAL).await;
        assert!(limit.allows(address(9999)));
    }
}
