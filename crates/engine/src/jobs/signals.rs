//! Wakes attempts that wait for a signal.
//!
//! ```text
//!   leader of a shard: news ──► ReadNews, one call per coordinator ──► Updates ──► attempts
//! ```
//!
//! So the number of calls does not grow with the number of waiting attempts.

use std::time::Duration;

use meson_consensus::Shard;
use meson_core::automation::news::NewsEvent;
use tracing::warn;

use crate::catalog::news::ReadNews;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::routing::Node;
use crate::routing::updates::Updates;

/// Pause after an error, and before the next check whether an attempt waits for a signal.
const PAUSE: Duration = Duration::from_secs(1);

/// Starts the tasks that wake waiting attempts. They run until the engine shuts down.
pub(crate) fn start(jobs: &Jobs, node: &Node, signals: &Updates<String>) {
    for shard in node.shared_shards() {
        let name = format!("follow signals ({})", shard.id());
        let input = (node.clone(), shard.clone(), signals.clone());
        jobs.start(&name, AtLimit::Rest, input, follow);
    }
}

/// Reports the signals of one shard to the attempts of this coordinator.
async fn follow((node, shard, signals): (Node, Shard, Updates<String>)) {
    let mut position = None;
    loop {
        if !signals.is_used() {
            position = None;
            tokio::time::sleep(PAUSE).await;
            continue;
        }
        let call = ReadNews {
            after: position,
            wait: node.timing().long_poll,
        };
        match node.call_shard(&shard, call).await {
            Ok(page) => {
                if position.is_none() {
                    // Signals may have arrived while no task followed them.
                    signals.publish_all();
                }
                for (_, news) in &page.items {
                    if let NewsEvent::SignalSent { name, .. } = &news.event {
                        signals.publish(name);
                    }
                }
                position = Some(page.position);
            }
            Err(error) => {
                warn!(shard = %shard.id(), %error, "cannot follow the signals, trying again");
                position = None;
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}
