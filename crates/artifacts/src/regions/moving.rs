//! Finds the objects that only one store has, and copies them to another one. Confined data stays in its regions.

use std::collections::{BTreeSet, HashMap};

use futures::TryStreamExt;

use super::Store;
use crate::areas::Area;
use crate::backend::Object;
use crate::error::Error;
use crate::logs::{FOLDER, LogStore, run_folder};
use crate::store::{BLOBS, BlobStore, LISTS};

/// The name of the object that confines the logs of a run begins with this. Its regions follow, as in the name of an area.
const MARK: &str = "=regions";
/// Objects that are copied at a time.
const PARALLEL: usize = 8;

/// Numbers of objects that only one store has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OnlyCopies {
    /// They may go to one of the other stores.
    pub free: usize,
    pub confined: usize,
}

impl LogStore {
    /// Records that the logs, reports and summaries of a run must stay in these regions. Does nothing without regions.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of the store.
    pub async fn confine(&self, run: &str, regions: &BTreeSet<String>) -> Result<(), Error> {
        if regions.is_empty() {
            return Ok(());
        }
        let mark = format!("{}/{}", run_folder(run)?, Area::name(MARK, regions));
        match self.store.backend.size(&mark).await? {
            Some(_) => Ok(()),
            None => self.store.backend.put(&mark, "confined".into()).await,
        }
    }
}

/// Returns the objects in a top folder of `from` that none of `others` has, each with the name of its area.
async fn missing(
    from: &Store,
    others: &[&Store],
    folder: &str,
) -> Result<Vec<(Object, String)>, Error> {
    let objects: Vec<Object> = from
        .while_up(from.blobs.backend.list(folder, None).try_collect())
        .await?;
    let part = |object: &Object, index| {
        object
            .path
            .split('/')
            .nth(index)
            .unwrap_or_default()
            .to_owned()
    };
    let marks = objects.iter().filter(|it| part(it, 2).starts_with(MARK));
    let marks: HashMap<_, _> = marks.map(|it| (part(it, 1), part(it, 2))).collect();
    let mut left: HashMap<_, _> = objects
        .into_iter()
        .map(|it| (it.path.clone(), it))
        .collect();
    for other in others {
        let compared = other.blobs.backend.list(folder, None).try_for_each(|copy| {
            // A segment of a log can grow.
            if left
                .get(&copy.path)
                .is_some_and(|it| it.bytes <= copy.bytes)
            {
                left.remove(&copy.path);
            }
            std::future::ready(Ok(()))
        });
        other.while_up(compared).await?;
    }
    let with_area = |object: Object| {
        let area = match folder {
            FOLDER => marks.get(&part(&object, 1)).cloned().unwrap_or_default(),
            _ => BlobStore::parse(folder, &object.path)?.1.to_owned(),
        };
        Some((object, area))
    };
    Ok(left.into_values().filter_map(with_area).collect())
}

async fn copy(from: &BlobStore, object: &Object, to: &BlobStore) -> Result<(), Error> {
    let copied = async {
        match BlobStore::parse(BLOBS, &object.path) {
            Some((digest, area)) => {
                let content = from.in_area(area).stream(&digest, 0..object.bytes);
                to.in_area(area)
                    .receive(&digest, object.bytes, content)
                    .await
            }
            None => {
                to.backend
                    .put(&object.path, from.backend.get(&object.path).await?)
                    .await
            }
        }
    };
    match Box::pin(copied).await {
        // The retention has deleted it.
        Err(Error::NotFound { .. }) if from.backend.size(&object.path).await?.is_none() => Ok(()),
        result => result,
    }
}

impl Store {
    /// Counts the objects of this store that none of the `others` has. Lists all these stores.
    ///
    /// # Errors
    /// An error of a store.
    pub async fn only_copies(&self, others: &[&Self]) -> Result<OnlyCopies, Error> {
        let mut count = OnlyCopies::default();
        for folder in [BLOBS, LISTS, FOLDER] {
            for (_, area) in missing(self, others, folder).await? {
                match Area(&area).allows("")
                    || others.iter().any(|it| Area(&area).allows(&it.region))
                {
                    true => count.free += 1,
                    false => count.confined += 1,
                }
            }
        }
        Ok(count)
    }

    /// Copies the objects that the store `to` lacks. Returns their number, and that of the confined ones, which stay.
    ///
    /// # Errors
    /// An error of a store. It can then be called again for the rest.
    pub async fn copy_to(&self, to: &Self) -> Result<OnlyCopies, Error> {
        Box::pin(self.copy_rest(to, &[], &to.region)).await
    }

    /// Copies each object to the first of the `targets` that may have it. Then returns [`Self::only_copies`].
    /// The bytes pass through this process, so it leaves out those that its region `via` must not get.
    ///
    /// # Errors
    /// An error of a store. It can then be called again for the rest.
    pub async fn empty_into(&self, targets: &[&Self], via: &str) -> Result<OnlyCopies, Error> {
        for (index, to) in targets.iter().enumerate() {
            Box::pin(self.copy_rest(to, &targets[..index], via)).await?;
        }
        Box::pin(self.only_copies(targets)).await
    }

    /// Returns whether the store has the marker of a cluster.
    ///
    /// # Errors
    /// [`Error::Down`], or an error of the store.
    pub async fn has_marker(&self) -> Result<bool, Error> {
        Ok(self
            .while_up(Box::pin(self.blobs.marker()))
            .await?
            .is_some())
    }

    /// Does the same as [`Self::copy_to`], but leaves out the objects that one of the `earlier` targets may have.
    async fn copy_rest(
        &self,
        to: &Self,
        earlier: &[&Self],
        via: &str,
    ) -> Result<OnlyCopies, Error> {
        // A list is found before its pieces, and copied after them. So no copied list lacks a piece.
        let lists = missing(self, &[to], LISTS).await?;
        let (blobs, logs) = (
            missing(self, &[to], BLOBS).await?,
            missing(self, &[to], FOLDER).await?,
        );
        let mut count = OnlyCopies::default();
        for objects in [blobs, lists, logs] {
            let mut free: Vec<Result<Object, Error>> = Vec::new();
            for (object, area) in objects {
                if !Area(&area).allows(&to.region) || !Area(&area).allows(via) {
                    count.confined += 1;
                } else if !earlier.iter().any(|it| Area(&area).allows(&it.region)) {
                    free.push(Ok(object));
                }
            }
            count.free += free.len();
            let copies = Box::pin(
                futures::stream::iter(free)
                    .try_for_each_concurrent(PARALLEL, move |object| async move {
                        copy(&self.blobs, &object, &to.blobs).await
                    }),
            );
            self.while_up(Box::pin(to.while_up(copies))).await?;
        }
        Ok(count)
    }
}
