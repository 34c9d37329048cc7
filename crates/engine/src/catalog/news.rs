//! The call that reads the news of a shard.

use std::time::Duration;

use meson_core::automation::news::NewsPage;
use tokio::time::Instant;

use crate::foundation::error::EngineError;
use crate::machine::Reader;
use crate::routing::{Leader, ShardCall, shard_call};

/// How often the leader looks for news while a call waits.
const CHECK: Duration = Duration::from_millis(250);
/// Items per call.
const PAGE: usize = 1_000;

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
