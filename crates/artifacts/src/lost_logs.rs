//! Moves away the logs, metrics and reports of attempts that a restored run does not know. The run uses their numbers again.

use std::collections::BTreeSet;
use std::time::SystemTime;

use futures::TryStreamExt;

use crate::error::Error;
use crate::logs::{self, FOLDER, LogKey, LogStore, decode, run_folder};
use crate::summaries::SUMMARIES;

impl LogStore {
    /// Returns the runs with objects that were written after `since`. Lists all logs.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn runs_since(&self, since: SystemTime) -> Result<BTreeSet<String>, Error> {
        let (mut runs, mut objects) = (BTreeSet::new(), self.store.backend.list(FOLDER, None));
        while let Some(object) = objects.try_next().await? {
            if object.modified >= since {
                runs.extend(object.path.split('/').nth(1).and_then(decode));
            }
        }
        Ok(runs)
    }

    /// Moves the objects of a run to the folder `to`, except those of the `known` steps, iterations and attempts. Returns the
    /// number of moved attempts.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of the store. It can then be called again for the rest.
    pub async fn move_unknown(
        &self,
        run: &str,
        known: &BTreeSet<(String, String, u32)>,
        to: &str,
    ) -> Result<usize, Error> {
        let (backend, folder) = (&self.store.backend, run_folder(run)?);
        let objects: Vec<_> = backend.list(&folder, None).try_collect().await?;
        let mut moved = BTreeSet::new();
        for path in objects.into_iter().map(|object| object.path) {
            if let Some(attempt) = attempt_of(&path).filter(|it| !known.contains(it)) {
                let Some(content) = backend.find(&path).await? else {
                    // Another node is restored at the same time.
                    continue;
                };
                backend.put(&format!("{to}/{path}"), content).await?;
                backend.delete(&path).await?;
                moved.insert(attempt);
            }
        }
        let mut packs = self.packs(run.into(), false)?;
        while let Some(pack) = packs.try_next().await? {
            let attempt = |key: &LogKey| (key.step.clone(), key.iteration.clone(), key.attempt);
            let streams = pack.streams.into_iter();
            let (kept, unknown): (Vec<_>, Vec<_>) =
                streams.partition(|it| known.contains(&attempt(&it.0)));
            if unknown.is_empty() {
                continue;
            }
            for (key, bytes) in unknown {
                backend
                    .put(&format!("{to}/{}/{:020}", logs::folder(&key)?, 0), bytes)
                    .await?;
                moved.insert(attempt(&key));
            }
            self.put_whole(kept).await?;
            backend.delete(&pack.object).await?;
        }
        Ok(moved.len())
    }
}

fn attempt_of(path: &str) -> Option<(String, String, u32)> {
    let mut parts = path.split('/').skip(2).skip_while(|it| *it == SUMMARIES);
    let (step, iteration) = (decode(parts.next()?)?, decode(parts.next()?)?);
    Some((
        step,
        iteration,
        parts.next()?.split('-').next()?.parse().ok()?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_reports_and_summaries_name_their_attempt() {
        for path in [
            "logs/w-1/fit/=/000002/stdout/00000000000000000000",
            "logs/w-1/fit/=/000002-000001/stderr/00000000000000000007",
            "logs/w-1/fit/=/000002/report/index.md",
            "logs/w-1/=summaries/fit/=/2",
        ] {
            assert_eq!(
                attempt_of(path),
                Some(("fit".into(), String::new(), 2)),
                "{path}"
            );
        }
    }
}
