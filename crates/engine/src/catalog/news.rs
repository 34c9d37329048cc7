//! Reads the news of a shard, and wakes attempts that wait for a signal.
//!
//! ```text
//!   leader of a shard: news ──► ReadNews, one call per coordinator ──► Node::signals ──► attempts
//! ```
//!
//! So the number of calls does not grow with the number of waiting attempts.

use std::time::Duration;

use meson_consensus::Shard;
use meson_core::automation::news::{NewsEvent, NewsPage};
use tokio::time::Instant;
use tracing::warn;

use crate::foundation::error::EngineError;
use crate::machine::Reader;
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// How often the leader looks for news while a call waits.
const CHECK: Duration = Duration::from_millis(250);
/// Items per call.
const PAGE: usize = 1_000;
/// Pause after an error, and before the next check whether an attempt waits for a signal.
const PAUSE: Duration = Duration::from_secs(1);

shard_call! {
    /// Reads news after a position. If there are none, waits for new ones, but at most for `wait`.
    pub(crate) struct ReadNews as News {
        /// `None`: returns the newest position at once.
        pub(crate) after: Option<u64>,
        pub(crate) wait: Duration,
    } -> NewsPage;
}

impl ShardCall for ReadNews {
    const ACTION: &'static str = "read the news of a shard";

    fn wait(&self) -> Duration {
        self.wait
    }

    async fn serve(self, leader: Leader) -> Result<NewsPage, EngineError> {
        let until = Instant::now() + self.wait.min(leader.node.timing().long_poll);
        loop {
            let reader = match self.after {
                // The position makes sure that a later read returns what this one misses.
                Some(_) => Reader::local(&leader.shard).await?,
                None => leader.read().await?,
            };
            let newest = reader.newest_news()?;
            // After the restore of a backup, the position may be too high.
            let after = self.after.unwrap_or(newest).min(newest);
            let items = reader.news(after, PAGE)?;
            drop(reader);
            if !items.is_empty() || self.after != Some(after) || Instant::now() >= until {
                let position = items.last().map_or(after, |(number, _)| *number);
                return Ok(NewsPage { items, position });
            }
            if !leader.shard.leadership().borrow().local {
                return Err(EngineError::Unavailable {
                    action: Self::ACTION,
                    reason: "another coordinator now leads the shard".to_owned(),
                });
            }
            tokio::time::sleep(CHECK).await;
        }
    }
}

/// Starts the tasks that wake waiting attempts. They run until the engine shuts down.
pub(crate) fn start(node: &Node) {
    for shard in node.shared_shards() {
        let shard = shard.clone();
        node.supervise("follow signals", move |node| follow(node, shard.clone()));
    }
}

/// Reports the signals of one shard to the attempts of this coordinator.
async fn follow(node: Node, shard: Shard) {
    let mut position = None;
    loop {
        if !node.signals().is_used() {
            position = None;
            tokio::select! {
                () = node.closed() => return,
                () = tokio::time::sleep(PAUSE) => continue,
            }
        }
        let call = ReadNews {
            after: position,
            wait: node.timing().long_poll,
        };
        let page = tokio::select! {
            () = node.closed() => return,
            page = node.call_shard(&shard, call) => page,
        };
        match page {
            Ok(page) => {
                if position.is_none() {
                    // Signals may have arrived while no task followed them.
                    node.signals().publish_all();
                }
                for (_, news) in &page.items {
                    if let NewsEvent::SignalSent { name, .. } = &news.event {
                        node.signals().publish(name);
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
