//! Deletes objects without a grace period, while uploads continue.
//!
//! An upload skips the pieces that the store has, and only its list refers to them. So each side writes before it reads, and
//! at least one of them sees the other:
//!
//! ```text
//!   deletion:  announce the digests ──► read all lists ──► delete what no list needs ──► withdraw
//!   upload:    write the list ──► wait while a piece is announced ──► check that all pieces exist
//! ```
//!
//! An upload also makes its checks before it writes. The deletion pauses before it reads, so a fast upload need not repeat them.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::TryStreamExt;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::digest::Digest;
use crate::error::Error;
use crate::store::BlobStore;

const FOLDER: &str = "deleting";
/// An upload that has written its list within this time after its checks need not repeat them.
pub(crate) const CHECKS_VALID_FOR: Duration = Duration::from_millis(500);
/// A deletion stops if it could not renew its announcement for this time.
const LEASE: Duration = Duration::from_secs(30);
/// An announcement that has not changed for this time belongs to no deletion any more.
pub const ABANDONED_AFTER: Duration = LEASE.saturating_mul(2);
/// An upload fails after waiting this long, and its sender repeats the request.
const WAIT_FOR: Duration = Duration::from_secs(20);

/// Runs `work` while no new list can refer to one of these digests. After an error, `work` may have begun.
pub(crate) async fn while_announced<T>(
    blobs: &BlobStore,
    id: &str,
    digests: &BTreeSet<Digest>,
    work: impl Future<Output = T>,
) -> Result<T, Error> {
    let object = &format!("{FOLDER}/{id}");
    let content = &Bytes::from_iter(digests.iter().flat_map(|it| *it.as_bytes()));
    // Returns the end of the new lease.
    let announce = |deadline: Instant| async move {
        let start = Instant::now();
        let put = timeout_at(deadline, blobs.backend.put(object, content.clone())).await;
        put.map_err(|_| blobs.busy(object, "the store responds too slowly"))??;
        Ok::<_, Error>(start + LEASE)
    };
    let result = async {
        let mut deadline = announce(Instant::now() + LEASE).await?;
        let renew = async {
            loop {
                tokio::time::sleep_until(deadline - LEASE * 2 / 3).await;
                // The process may have been stopped.
                if Instant::now() >= deadline {
                    return Error::Cancelled {
                        action: "delete unused data",
                    };
                }
                match announce(deadline).await {
                    Ok(next) => deadline = next,
                    Err(error) => return error,
                }
            }
        };
        tokio::select! {
            biased;
            error = renew => Err(error),
            done = async { sleep(2 * CHECKS_VALID_FOR).await; work.await } => Ok(done),
        }
    }
    .await;
    // After an error, requests to delete may still be on their way.
    if result.is_ok() {
        let _ = timeout(LEASE, blobs.backend.delete(object)).await;
    }
    result
}

impl BlobStore {
    fn busy(&self, object: &str, cause: &str) -> Error {
        Error::Store {
            action: "write",
            object: object.to_owned(),
            store: self.url().to_owned(),
            source: cause.into(),
        }
    }

    async fn announcements(&self) -> Result<Vec<(String, SystemTime)>, Error> {
        let listed = self.backend.list(FOLDER, None);
        listed
            .map_ok(|it| (it.path, it.modified))
            .try_collect()
            .await
    }

    pub(crate) async fn is_announced(&self, id: &str) -> Result<bool, Error> {
        Ok(self
            .backend
            .size(&format!("{FOLDER}/{id}"))
            .await?
            .is_some())
    }

    /// Waits until no deletion concerns these digests.
    pub(crate) async fn await_deletions(&self, digests: &BTreeSet<Digest>) -> Result<(), Error> {
        let deadline = Instant::now() + WAIT_FOR;
        for (object, _) in self.announcements().await? {
            let Some(content) = self.backend.find(&object).await? else {
                continue;
            };
            let (announced, _) = content.as_chunks::<32>();
            let is_concerned = announced
                .iter()
                .any(|it| digests.contains(&Digest::from_bytes(*it)));
            while is_concerned && self.backend.size(&object).await?.is_some() {
                if Instant::now() > deadline {
                    return Err(self.busy(
                        "a list of pieces",
                        "unused copies of its pieces are being deleted",
                    ));
                }
                sleep(CHECKS_VALID_FOR).await;
            }
        }
        Ok(())
    }

    /// Removes the announcements of interrupted deletions. If there is any, this takes the time `after`.
    /// While another collector may be at work, that must be [`ABANDONED_AFTER`].
    ///
    /// # Errors
    /// An error of the store.
    pub async fn withdraw_abandoned(&self, after: Duration) -> Result<(), Error> {
        let found = self.announcements().await?;
        if !found.is_empty() {
            sleep(after).await;
        }
        for (object, at) in found {
            if self.backend.modified(&object).await? == Some(at) {
                self.backend.delete(&object).await?;
            }
        }
        Ok(())
    }
}
