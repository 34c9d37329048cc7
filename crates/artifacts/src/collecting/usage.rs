//! Sums up what uses the space of the stores.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;

use futures::TryStreamExt;

use super::spill::Spill;
use super::survey::{Lister, Survey};
use super::{Catalog, Holder};
use crate::backend::Object;
use crate::digest::Digest;
use crate::error::Error;
use crate::regions::Store;

const MOST_HOLDERS: usize = 100;

/// In bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Usage {
    pub used: u64,
    pub replaced_checkpoints: u64,
    /// Other blobs without a reference.
    pub unused: u64,
    /// With metrics and reports.
    pub logs: u64,
    /// The largest ones. A shared blob counts for each.
    pub holders: Vec<(Holder, u64)>,
}

/// Lists these stores, and reads the catalog.
///
/// # Errors
/// An error of a store, of the catalog or of the disk.
pub async fn usage(
    stores: &[Store],
    catalog: &dyn Catalog,
    scratch: &Path,
) -> Result<Usage, Error> {
    let (mut usage, mut shares) = (Usage::default(), Spill::new(scratch));
    for store in stores {
        let add = |sum: u64, it: Object| std::future::ready(Ok(sum + it.bytes));
        let logs = store.blobs.backend.list(crate::logs::FOLDER, None);
        usage.logs += logs.try_fold(0, add).await?;
    }
    let mut survey = Survey::take(stores, catalog, scratch).await?;
    while let Some(blobs) = survey.next().await? {
        for blob in blobs {
            let bytes = blob.bytes();
            *match blob.listed {
                _ if blob.is_used() => &mut usage.used,
                Some(Lister::ReplacedCheckpoint) => &mut usage.replaced_checkpoints,
                None if blob.is_checkpoint() => &mut usage.replaced_checkpoints,
                _ => &mut usage.unused,
            } += bytes;
            for holder in blob.holders.into_iter().filter(|_| bytes > 0) {
                shares
                    .push(Digest::of(holder.1.as_bytes()), (holder, bytes))
                    .await?;
            }
        }
    }
    for part in 0..=u8::MAX {
        let mut sums = BTreeMap::<Holder, u64>::new();
        shares
            .read(part, |_, (holder, bytes)| {
                *sums.entry(holder).or_default() += bytes
            })
            .await?;
        usage.holders.extend(sums);
        usage
            .holders
            .sort_by(|a, b| (Reverse(a.1), &a.0).cmp(&(Reverse(b.1), &b.0)));
        usage.holders.truncate(MOST_HOLDERS);
    }
    Ok(usage)
}
