//! Reads logs, reports and summaries in all stores. All objects of one stream are in the store of its attempt.

use bytes::Bytes;

use super::{Store, Stores};
use crate::error::Error;
use crate::logs::{LogChunk, LogInfo, LogKey, LogScope};

/// Joins the lists of the stores that are up. Fails if all are down.
fn joined<T>(mut lists: Vec<Result<Vec<T>, Error>>) -> Result<Vec<T>, Error> {
    if lists.iter().any(Result::is_ok) {
        lists.retain(|it| !matches!(it, Err(Error::Down { .. })));
    }
    let lists: Vec<_> = lists.into_iter().collect::<Result<_, _>>()?;
    Ok(lists.into_iter().flatten().collect())
}

/// Sorts logs by key. A log that was copied to another store counts once.
fn sorted(mut logs: Vec<LogInfo>) -> Vec<LogInfo> {
    logs.sort_by(|a, b| (&a.key, b.end_offset).cmp(&(&b.key, a.end_offset)));
    logs.dedup_by(|a, b| a.key == b.key);
    logs
}

impl Stores {
    /// See [`LogStore::read`](crate::LogStore::read). `None`: there are no further bytes yet.
    ///
    /// # Errors
    /// See [`Self::search`].
    pub async fn read_log(
        &self,
        key: &LogKey,
        from: u64,
        limit: usize,
    ) -> Result<Option<LogChunk>, Error> {
        let read = |store: Store| async move {
            let chunk = store.logs().read(key, from, limit).await?;
            Ok(Some(chunk).filter(|it| it.next_offset > from))
        };
        self.search(self.nearest(), read).await
    }

    /// Does the same, but asks no other store if `home` has the stream. It is the store of the run's home region.
    ///
    /// # Errors
    /// See [`Self::search`].
    pub async fn read_log_at(
        &self,
        home: &Store,
        key: &LogKey,
        from: u64,
        limit: usize,
    ) -> Result<Option<LogChunk>, Error> {
        if !self.are_several() {
            return self.read_log(key, from, limit).await;
        }
        let read = |store: Store| async move {
            let logs = store.logs();
            let chunk = logs.read(key, from, limit).await?;
            // Another store may have only the beginning of the stream, from `copy-store`.
            let is_here = chunk.next_offset > from
                || (store.region == home.region
                    && logs.list_task(key).await?.iter().any(|it| it.key == *key));
            Ok(is_here.then_some(chunk))
        };
        let found = self.search(home, read).await?;
        Ok(found.filter(|it| it.next_offset > from))
    }

    /// Does the same as [`Self::logs_of_task`] for a running attempt. Asks no other store if `home` has its logs.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of a store.
    pub async fn logs_of_live_task(
        &self,
        home: &Store,
        key: &LogKey,
    ) -> Result<Vec<LogInfo>, Error> {
        let logs = home.logs();
        match self.ask(home, logs.list_task(key)).await {
            Ok(found) if !found.is_empty() => Ok(found),
            _ => self.logs_of_task(key).await,
        }
    }

    /// Returns the logs of a scope in the stores that are up, sorted by key.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of a store.
    pub async fn logs_in(&self, scope: LogScope<'_>) -> Result<Vec<LogInfo>, Error> {
        joined(
            self.ask_all(|it| async move { it.logs().list(scope).await })
                .await,
        )
        .map(sorted)
    }

    /// Does the same for the task of `key`.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of a store.
    pub async fn logs_of_task(&self, key: &LogKey) -> Result<Vec<LogInfo>, Error> {
        joined(
            self.ask_all(|it| async move { it.logs().list_task(key).await })
                .await,
        )
        .map(sorted)
    }

    /// Returns the attempts of a run or a step that have a summary in a store that is up, each with that store.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of a store.
    pub async fn summaries(&self, scope: LogScope<'_>) -> Result<Vec<(LogKey, Store)>, Error> {
        let list = |store: Store| async move {
            let keys = store.logs().summaries(scope).await?;
            Ok(Vec::from_iter(
                keys.into_iter().map(|key| (key, store.clone())),
            ))
        };
        let mut all = joined(self.ask_all(list).await)?;
        all.sort_by(|a, b| a.0.cmp(&b.0));
        all.dedup_by(|a, b| a.0 == b.0);
        Ok(all)
    }

    /// See [`LogStore::report_file`](crate::LogStore::report_file).
    ///
    /// # Errors
    /// See [`Self::search`].
    pub async fn report_file(&self, key: &LogKey, file: &str) -> Result<Option<Bytes>, Error> {
        let read = |store: Store| async move { store.logs().report_file(key, file).await };
        self.search(self.nearest(), read).await
    }
}
