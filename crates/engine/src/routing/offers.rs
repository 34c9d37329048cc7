//! Commits that a leader has confirmed before their end. Readers wait for them.

use std::sync::Arc;

use dashmap::DashMap;
use meson_consensus::ShardId;
use tokio::sync::RwLock;

/// Each commit in progress shares the lock of its shard.
#[derive(Default)]
pub(crate) struct Offers(DashMap<ShardId, Arc<RwLock<()>>>);

impl Offers {
    fn of(&self, shard: ShardId) -> Arc<RwLock<()>> {
        Arc::clone(self.0.entry(shard).or_default().value())
    }

    /// Starts a commit, which must have a time limit.
    pub(crate) async fn start(
        &self,
        shard: ShardId,
        commit: impl Future<Output = ()> + Send + 'static,
    ) {
        let in_progress = self.of(shard).read_owned().await;
        tokio::spawn(async move {
            commit.await;
            drop(in_progress);
        });
    }

    /// Completes after all commits that were started before.
    pub(crate) async fn settled(&self, shard: ShardId) {
        drop(self.of(shard).write_owned().await);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn reader_waits_only_for_the_offers_of_its_shard() {
        let (offers, [own, other]) = (Offers::default(), [0, 1].map(ShardId::new));
        let (end, ended) = oneshot::channel::<()>();
        offers.start(own, ended.map(Result::unwrap)).await;
        assert!(offers.settled(own).now_or_never().is_none());
        offers.settled(other).await;
        end.send(()).unwrap();
        offers.settled(own).await;
    }
}
