//! Summaries of metrics, one for each attempt. They are stored beside the logs of their run, so they are deleted with them.

use bytes::Bytes;
use futures::TryStreamExt;

use crate::error::Error;
use crate::logs::{LogKey, LogScope, LogStore, SUMMARY, decode, encode, run_folder};

/// No step has this name after [`encode`].
pub(crate) const SUMMARIES: &str = "=summaries";

fn folder(run: &str) -> Result<String, Error> {
    Ok(format!("{}/{SUMMARIES}", run_folder(run)?))
}

fn object(key: &LogKey) -> Result<String, Error> {
    let (step, iteration) = (
        encode("step", &key.step)?,
        encode("iteration", &key.iteration)?,
    );
    Ok(format!(
        "{}/{step}/{iteration}/{}",
        folder(&key.run)?,
        key.attempt
    ))
}

impl LogStore {
    /// Stores the summary of an attempt, or replaces it. `key` names any stream of the attempt.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of the store.
    pub async fn put_summary(&self, key: &LogKey, bytes: Bytes) -> Result<(), Error> {
        self.store.backend.put(&object(key)?, bytes).await
    }

    /// # Errors
    /// [`Error::Name`], or an error of the store.
    pub async fn summary(&self, key: &LogKey) -> Result<Bytes, Error> {
        let alone = self.store.backend.get(&object(key)?).await;
        let Err(Error::NotFound { .. }) = alone else {
            return alone;
        };
        let key = LogKey {
            stream: SUMMARY.to_owned(),
            ..key.clone()
        };
        self.packed(&key).await?.map_or(alone, Ok)
    }

    /// Returns the attempts in a scope that have a summary, in no order.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of the store.
    pub async fn summaries(&self, scope: LogScope<'_>) -> Result<Vec<LogKey>, Error> {
        let folder = scope.folder_in(folder(scope.run)?)?;
        let key = |path: &str| {
            let mut parts = path.rsplit('/');
            Some(LogKey {
                attempt: parts.next()?.parse().ok()?,
                iteration: decode(parts.next()?)?,
                step: decode(parts.next()?)?,
                run: scope.run.to_owned(),
                rank: 0,
                stream: SUMMARY.to_owned(),
            })
        };
        let objects: Vec<_> = self.store.backend.list(&folder, None).try_collect().await?;
        let mut keys = Vec::from_iter(objects.iter().filter_map(|it| key(&it.path)));
        let mut packs = self.packs(scope, true)?;
        while let Some(pack) = packs.try_next().await? {
            let packed = pack.streams.into_iter().map(|it| it.0);
            keys.extend(packed.filter(|it| it.stream == SUMMARY));
        }
        keys.retain(|it| scope.has(&it.step, &it.iteration));
        Ok(keys)
    }
}
