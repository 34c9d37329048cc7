//! Packs: objects with the whole logs and summaries of many short iterations.
//!
//! A pack is the object `logs/{run}/=packs/{step}/{group}/{members}.{digest}[.summaries]`. A *group* has [`GROUP`] consecutive
//! iterations of the innermost loop, and `members` has one bit for each. So a reader of one log lists one group, and fetches only
//! the packs with its iteration. A repeated request writes the same object.

use std::collections::BTreeMap;
use std::time::SystemTime;

use bytes::Bytes;
use futures::future::{ready, try_join_all};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::error::Error;
use crate::logs::{
    LogKey, LogScope, LogStore, PARALLEL_REQUESTS, SUMMARY, decode, encode, run_folder,
};

/// No step has this name after [`encode`].
const PACKS: &str = "=packs";
const GROUP: u64 = 256;
const WITH_SUMMARIES: &str = ".summaries";

type Members = [u8; GROUP as usize / 8];

/// One stream in a pack. The pack is a list of these in MessagePack, with field names.
#[derive(Serialize, Deserialize)]
struct Entry {
    iteration: String,
    attempt: u32,
    stream: String,
    bytes: Bytes,
}

/// A pack that was read.
pub(crate) struct Pack {
    pub(crate) object: String,
    pub(crate) modified: SystemTime,
    pub(crate) streams: Vec<(LogKey, Bytes)>,
}

/// The place of an iteration like `2-300`: the group `2-1`, and the bit 44.
struct Seat {
    group: String,
    bit: usize,
}

impl Seat {
    /// Returns `None` outside of loops.
    fn of(iteration: &str) -> Option<Self> {
        let (outer, index) = iteration.split_at(iteration.rfind('-').map_or(0, |it| it + 1));
        let index: u64 = index.parse().ok()?;
        Some(Self {
            group: encode("iteration", &format!("{outer}{}", index / GROUP)).ok()?,
            bit: (index % GROUP) as usize,
        })
    }

    fn take(&self, members: &mut Members) {
        members[self.bit / 8] |= 1 << (self.bit % 8);
    }

    fn is_in(&self, object: &str) -> bool {
        let name = object.rsplit('/').next().unwrap_or_default();
        let members = hex::decode(name.split('.').next().unwrap_or_default()).unwrap_or_default();
        members
            .get(self.bit / 8)
            .is_some_and(|it| it & (1 << (self.bit % 8)) != 0)
    }
}

fn folder(run: &str, step: Option<&str>, seat: Option<&Seat>) -> Result<String, Error> {
    let mut parts = vec![run_folder(run)?, PACKS.to_owned()];
    if let Some(step) = step {
        parts.push(encode("step", step)?);
        parts.extend(seat.map(|it| it.group.clone()));
    }
    Ok(parts.join("/"))
}

impl LogStore {
    /// Stores streams that have ended, and [summaries](SUMMARY), in few objects. No part of them may have been appended.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of the store. It can then be called again.
    pub async fn put_whole(&self, streams: Vec<(LogKey, Bytes)>) -> Result<(), Error> {
        let mut packs = BTreeMap::<String, (Members, Vec<Entry>)>::new();
        let mut others = Vec::new();
        for (key, bytes) in streams {
            let Some(seat) = Seat::of(&key.iteration).filter(|_| key.rank == 0) else {
                others.push(async move {
                    match key.stream == SUMMARY {
                        true => self.put_summary(&key, bytes).await,
                        false => self.append(&key, 0, bytes).await,
                    }
                });
                continue;
            };
            let folder = folder(&key.run, Some(&key.step), Some(&seat))?;
            let (members, entries) = packs.entry(folder).or_default();
            seat.take(members);
            entries.push(Entry {
                iteration: key.iteration,
                attempt: key.attempt,
                stream: key.stream,
                bytes,
            });
        }
        let packs = packs
            .into_iter()
            .map(|(folder, (members, entries))| async move {
                let content = rmp_serde::to_vec_named(&entries);
                let content = content.map_err(self.invalid_pack("write", &folder))?;
                let (members, digest) = (hex::encode(members), Digest::of(&content).to_hex());
                let has_summaries = entries.iter().any(|it| it.stream == SUMMARY);
                let end = if has_summaries { WITH_SUMMARIES } else { "" };
                let object = format!("{folder}/{members}.{digest:.16}{end}");
                self.store.backend.create(&object, content.into()).await
            });
        futures::try_join!(try_join_all(packs), try_join_all(others)).map(drop)
    }

    /// Returns the packs that can have streams in a scope. They may have other ones too.
    pub(crate) fn packs(
        &self,
        scope: LogScope<'_>,
        needs_summaries: bool,
    ) -> Result<BoxStream<'_, Result<Pack, Error>>, Error> {
        let seat = match scope.iteration.map(Seat::of) {
            Some(None) => return Ok(futures::stream::empty().boxed()),
            seat => seat.flatten(),
        };
        let folder = folder(scope.run, scope.step, seat.as_ref())?;
        let objects = self
            .store
            .backend
            .list(&folder, None)
            .try_filter(move |it| {
                let has_kind = !needs_summaries || it.path.ends_with(WITH_SUMMARIES);
                ready(has_kind && seat.as_ref().is_none_or(|seat| seat.is_in(&it.path)))
            });
        let packs = objects.map_ok(|it| self.read_pack(it.path, it.modified));
        let packs = packs.try_buffered(PARALLEL_REQUESTS);
        Ok(packs.try_filter_map(|it| ready(Ok(it))).boxed())
    }

    /// Returns `None` if it was deleted after its listing.
    async fn read_pack(&self, object: String, modified: SystemTime) -> Result<Option<Pack>, Error> {
        let Some(content) = self.store.backend.find(&object).await? else {
            return Ok(None);
        };
        let entries: Vec<Entry> =
            rmp_serde::from_slice(&content).map_err(self.invalid_pack("read", &object))?;
        let [run, step] = [1, 3].map(|at| object.split('/').nth(at).and_then(decode));
        let Some((run, step)) = run.zip(step) else {
            return Ok(None);
        };
        let streams = entries.into_iter().map(|it| {
            let key = LogKey {
                run: run.clone(),
                step: step.clone(),
                iteration: it.iteration,
                attempt: it.attempt,
                rank: 0,
                stream: it.stream,
            };
            (key, it.bytes)
        });
        Ok(Some(Pack {
            streams: streams.collect(),
            object,
            modified,
        }))
    }

    /// Returns a stream, if a pack has it.
    pub(crate) async fn packed(&self, key: &LogKey) -> Result<Option<Bytes>, Error> {
        let mut packs = self.packs(key.scope(), key.stream == SUMMARY)?;
        while let Some(pack) = packs.try_next().await? {
            if let Some((_, bytes)) = pack.streams.into_iter().find(|it| it.0 == *key) {
                return Ok(Some(bytes));
            }
        }
        Ok(None)
    }

    fn invalid_pack<E>(&self, action: &'static str, object: &str) -> impl FnOnce(E) -> Error
    where
        E: std::error::Error + Send + Sync + 'static,
    {
        let (object, store) = (object.to_owned(), self.store.backend.url.clone());
        move |error| Error::Store {
            action,
            object,
            store,
            source: Box::new(error),
        }
    }
}
