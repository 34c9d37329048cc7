//! Logs of steps. A log is stored as segments, which are joined when it is read.
//!
//! A segment is an object `logs/{run}/{step}/{iteration}/{attempt}[-{rank}]/{stream}/{offset:020}`. The offset
//! is the position of its first byte in the stream. This has three effects:
//!
//! * Sending a segment twice changes nothing, because both have the same name.
//! * Segments may overlap. A sender that lost a response sends the bytes again, perhaps in other pieces.
//! * A gap between two segments is visible.
//!
//! While a step runs, its executor replaces small segments with [`LogStore::merge`]. When the attempt has ended,
//! [`LogStore::compact`] joins the rest. The streams of short iterations have no segments: they share [packs](crate::log_packs).

use std::ops::Range;
use std::time::SystemTime;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryStreamExt};

use crate::backend::Object;
use crate::error::{Error, check_size};
use crate::recent::Segment;
use crate::store::BlobStore;

/// The largest segment that can be appended, in bytes.
pub const MAX_SEGMENT_BYTES: usize = 4 << 20;
/// The largest segment that compaction writes, in bytes. It must be at least [`MAX_SEGMENT_BYTES`].
const MAX_COMPACTED_BYTES: u64 = 16 << 20;

/// The number of simultaneous requests for the segments of one log.
pub(crate) const PARALLEL_REQUESTS: usize = 16;

pub(crate) const FOLDER: &str = "logs";

/// The stream of a [`LogKey`] that stands for the summary of metrics in [`LogStore::put_whole`].
pub const SUMMARY: &str = "summary";

/// Identifies one output stream of one task.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogKey {
    pub run: String,
    pub step: String,
    /// Empty outside of loops.
    pub iteration: String,
    pub attempt: u32,
    /// The number of the task in its gang. 0 without a gang.
    pub rank: u32,
    /// `stdout`, `stderr`, or a stream with facts about them.
    pub stream: String,
}

impl LogKey {
    /// Returns the scope of its iteration.
    #[must_use]
    pub fn scope(&self) -> LogScope<'_> {
        LogScope {
            run: &self.run,
            step: Some(&self.step),
            iteration: Some(&self.iteration),
        }
    }
}

/// Some of the logs of a run. `None` selects all. A listing costs less with a step.
#[derive(Debug, Clone, Copy)]
pub struct LogScope<'s> {
    pub run: &'s str,
    pub step: Option<&'s str>,
    pub iteration: Option<&'s str>,
}

impl<'s> From<&'s str> for LogScope<'s> {
    fn from(run: &'s str) -> Self {
        Self {
            run,
            step: None,
            iteration: None,
        }
    }
}

impl LogScope<'_> {
    /// Returns whether it has this iteration of a step of its run.
    #[must_use]
    pub fn has(&self, step: &str, iteration: &str) -> bool {
        self.step.is_none_or(|it| it == step) && self.iteration.is_none_or(|it| it == iteration)
    }

    fn folder(&self) -> Result<String, Error> {
        self.folder_in(run_folder(self.run)?)
    }

    /// Returns its part of a folder that has steps, and iterations in these.
    pub(crate) fn folder_in(&self, top: String) -> Result<String, Error> {
        let mut parts = vec![top];
        if let Some(step) = self.step {
            parts.push(encode("step", step)?);
            parts.extend(
                self.iteration
                    .map(|it| encode("iteration", it))
                    .transpose()?,
            );
        }
        Ok(parts.join("/"))
    }
}

/// A piece of a log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LogChunk {
    /// The content without the missing ranges.
    pub bytes: Bytes,
    /// The offset for the next call.
    pub next_offset: u64,
    /// Ranges of the stream that were never stored, although later bytes were.
    pub missing: Vec<Range<u64>>,
}

impl LogChunk {
    /// Returns the content with a line in the place of each missing range. `from` is the offset that was read.
    #[must_use]
    pub fn with_notes(&self, mut from: u64) -> Bytes {
        let (mut text, mut rest) = (BytesMut::new(), self.bytes.clone());
        for gap in &self.missing {
            let before = usize::try_from(gap.start - from).unwrap_or(usize::MAX);
            text.extend_from_slice(&rest.split_to(before.min(rest.len())));
            let count = gap.end - gap.start;
            let note =
                format!("\nmeson: {count} bytes are missing here: they did not reach the store\n");
            text.extend_from_slice(note.as_bytes());
            from = gap.end;
        }
        text.extend_from_slice(&rest);
        text.freeze()
    }
}

/// An entry of [`LogStore::list`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogInfo {
    pub key: LogKey,
    pub end_offset: u64,
    /// 0: it is in a pack.
    pub segments: u64,
    /// The time of the last segment, by the clock of the store.
    pub modified: SystemTime,
}

/// Logs in an object store. Cheap to clone.
#[derive(Clone)]
pub struct LogStore {
    pub(crate) store: BlobStore,
}

impl LogStore {
    /// Uses the object store of `store`.
    #[must_use]
    pub fn new(store: &BlobStore) -> Self {
        Self {
            store: store.clone(),
        }
    }

    /// Stores a segment that begins at `offset`. If there is one at this offset, the longer one is kept. The
    /// segment is durable when this returns.
    ///
    /// # Errors
    /// [`Error::TooLarge`] above [`MAX_SEGMENT_BYTES`]; [`Error::Name`]; an error of the store.
    pub async fn append(&self, key: &LogKey, offset: u64, bytes: Bytes) -> Result<(), Error> {
        if bytes.is_empty() {
            return Ok(());
        }
        let what = format!("a log segment of {}/{}", key.run, key.step);
        let limit = (MAX_SEGMENT_BYTES as u64, "MAX_SEGMENT_BYTES");
        check_size(what, bytes.len() as u64, limit)?;
        let object = format!("{}/{offset:020}", folder(key)?);
        let backend = &self.store.backend;
        if backend.create(&object, bytes.clone()).await? {
            return Ok(());
        }
        let known = backend.size(&object).await?.unwrap_or(0);
        if known < bytes.len() as u64 {
            backend.put(&object, bytes).await?;
        }
        Ok(())
    }

    /// Does the same as [`append`](Self::append), and deletes the later segments that this one contains.
    ///
    /// # Errors
    /// See [`append`](Self::append).
    pub async fn merge(&self, key: &LogKey, offset: u64, bytes: Bytes) -> Result<(), Error> {
        let (folder, end) = (folder(key)?, offset.saturating_add(bytes.len() as u64));
        self.append(key, offset, bytes).await?;
        let later = self
            .segments(&folder, Some(&format!("{folder}/{offset:020}")))
            .await?;
        let contained = later
            .into_iter()
            .filter(|it| it.start > offset && it.end <= end);
        futures::stream::iter(contained.map(Ok))
            .try_for_each_concurrent(PARALLEL_REQUESTS, |it| async move {
                self.store.backend.delete(&it.object).await
            })
            .await
    }

    /// Reads at most `limit` bytes, beginning at `from`. If there are none yet, the chunk is empty and its
    /// `next_offset` is `from`.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of the store.
    pub async fn read(&self, key: &LogKey, from: u64, limit: usize) -> Result<LogChunk, Error> {
        let folder = folder(key)?;
        let rests = &self.store.backend.unread_segments;
        if let Some(segments) = rests.take(&folder, from)
            && let Ok(chunk) = self.join(&segments, from, limit as u64).await
            && chunk.bytes.len() as u64 == chunk.next_offset - from
        {
            rests.keep(folder, chunk.next_offset, segments);
            return Ok(chunk);
        }
        // Segments that begin earlier cannot contain the offset.
        let after = from.checked_sub(MAX_COMPACTED_BYTES + 1);
        let after = after.map(|last| format!("{folder}/{last:020}"));
        let mut known_gaps = Vec::new();
        // A merge may delete a segment during or after its listing. A new listing contains the merged segment.
        for _ in 0..4 {
            let segments = self.segments(&folder, after.as_deref()).await?;
            if segments.is_empty() {
                let whole = self.packed(key).await?.unwrap_or_default();
                let start = usize::try_from(from).map_or(whole.len(), |it| it.min(whole.len()));
                let bytes = whole.slice(start..whole.len().min(start.saturating_add(limit)));
                return Ok(LogChunk {
                    next_offset: from + bytes.len() as u64,
                    bytes,
                    missing: Vec::new(),
                });
            }
            match self.join(&segments, from, limit as u64).await {
                Err(Error::NotFound { .. }) => {}
                Ok(chunk) if !chunk.missing.is_empty() && chunk.missing != known_gaps => {
                    known_gaps = chunk.missing;
                }
                joined => return joined.inspect(|it| rests.keep(folder, it.next_offset, segments)),
            }
        }
        Ok(LogChunk {
            next_offset: from,
            ..LogChunk::default()
        })
    }

    /// Reads at most `room` bytes of these segments, from the offset `at` on.
    async fn join(
        &self,
        segments: &[Segment],
        mut at: u64,
        mut room: u64,
    ) -> Result<LogChunk, Error> {
        let (mut parts, mut missing) = (Vec::new(), Vec::new());
        for segment in segments {
            if segment.end <= at || room == 0 {
                continue;
            }
            if segment.start > at {
                missing.push(at..segment.start);
            }
            let begin = segment.start.max(at);
            at = segment.end.min(begin.saturating_add(room));
            room -= at - begin;
            parts.push((
                segment.object.clone(),
                begin - segment.start..at - segment.start,
            ));
        }
        let parts: Vec<Bytes> = futures::stream::iter(parts)
            .map(
                |(object, range)| async move { self.store.backend.get_range(&object, range).await },
            )
            .buffered(PARALLEL_REQUESTS)
            .try_collect()
            .await?;
        Ok(LogChunk {
            bytes: parts.concat().into(),
            next_offset: at,
            missing,
        })
    }

    /// Returns the logs in a scope, sorted by key.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of the store.
    pub async fn list(&self, scope: LogScope<'_>) -> Result<Vec<LogInfo>, Error> {
        let is_wanted = |key: &LogKey| scope.has(&key.step, &key.iteration);
        self.list_folder(&scope.folder()?, scope, is_wanted).await
    }

    /// Lists all streams of the task of `key`.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of the store.
    pub async fn list_task(&self, key: &LogKey) -> Result<Vec<LogInfo>, Error> {
        let folder = folder(key)?;
        let (folder, _) = folder.rsplit_once('/').unwrap_or_default();
        let task = (&key.iteration, key.attempt, key.rank);
        let is_wanted = |it: &LogKey| (&it.iteration, it.attempt, it.rank) == task;
        self.list_folder(folder, key.scope(), is_wanted).await
    }

    /// Lists the wanted streams whose segments are in a folder, or whose packs are in a scope.
    async fn list_folder(
        &self,
        folder: &str,
        scope: LogScope<'_>,
        is_wanted: impl Fn(&LogKey) -> bool,
    ) -> Result<Vec<LogInfo>, Error> {
        let mut logs = std::collections::BTreeMap::<LogKey, LogInfo>::new();
        let mut packs = self.packs(scope, false)?;
        while let Some(pack) = packs.try_next().await? {
            for (key, bytes) in pack.streams {
                if key.stream != SUMMARY && is_wanted(&key) {
                    let info = LogInfo {
                        key: key.clone(),
                        end_offset: bytes.len() as u64,
                        segments: 0,
                        modified: pack.modified,
                    };
                    logs.insert(key, info);
                }
            }
        }
        let mut objects = self.store.backend.list(folder, None);
        while let Some(object) = objects.try_next().await? {
            let Some((key, start)) = parse(&object.path).filter(|it| is_wanted(&it.0)) else {
                continue;
            };
            let end_offset = start + object.bytes;
            let info = logs.entry(key.clone()).or_insert(LogInfo {
                key,
                end_offset,
                segments: 0,
                modified: object.modified,
            });
            info.segments += 1;
            info.end_offset = info.end_offset.max(end_offset);
            info.modified = info.modified.max(object.modified);
        }
        Ok(logs.into_values().collect())
    }

    /// Joins the segments of a complete log, and returns the number of segments that remain. It can be stopped
    /// and repeated at any time, because a joined segment is written before its parts are deleted.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of the store.
    pub async fn compact(&self, key: &LogKey) -> Result<u64, Error> {
        let folder = folder(key)?;
        let backend = &self.store.backend;
        let mut left = 0;
        let mut group: Vec<Segment> = Vec::new();
        let mut segments = self.segments(&folder, None).await?.into_iter().peekable();
        while let Some(segment) = segments.next() {
            group.push(segment);
            let start = group[0].start;
            let end = group.iter().map(|s| s.end).max().unwrap_or(start);
            let joins = segments.peek().is_some_and(|next| {
                next.start <= end && next.end.max(end) - start <= MAX_COMPACTED_BYTES
            });
            if joins {
                continue;
            }
            left += 1;
            if group.len() > 1 {
                let mut joined = BytesMut::new();
                for segment in &group {
                    let have = start + joined.len() as u64;
                    if segment.end > have {
                        let piece = backend.get(&segment.object).await?;
                        let skip = usize::try_from(have - segment.start).unwrap_or(usize::MAX);
                        joined.extend_from_slice(piece.get(skip..).unwrap_or_default());
                    }
                }
                backend.put(&group[0].object, joined.freeze()).await?;
                for segment in &group[1..] {
                    backend.delete(&segment.object).await?;
                }
            }
            group.clear();
        }
        Ok(left)
    }

    /// Compacts all logs of an attempt, including those of all tasks of a gang. `iteration` is empty outside of
    /// loops. Returns whether this store has any.
    ///
    /// # Errors
    /// See [`compact`](Self::compact).
    pub async fn compact_attempt(
        &self,
        run: &str,
        step: &str,
        iteration: &str,
        attempt: u32,
    ) -> Result<bool, Error> {
        let (step, iteration) = (Some(step), Some(iteration));
        let folder = LogScope {
            run,
            step,
            iteration,
        }
        .folder()?;
        let mut segments = std::collections::BTreeMap::<LogKey, u32>::new();
        let mut objects = self.store.backend.list(&folder, None);
        while let Some(object) = objects.try_next().await? {
            if let Some((key, _)) = parse(&object.path).filter(|(key, _)| key.attempt == attempt) {
                *segments.entry(key).or_default() += 1;
            }
        }
        for (key, _) in segments.iter().filter(|(_, count)| **count > 1) {
            self.compact(key).await?;
        }
        Ok(!segments.is_empty())
    }

    /// Deletes all logs of a run, and returns the number of segments.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of the store. It can then be called again for the rest.
    pub async fn delete_run(&self, run: &str) -> Result<u64, Error> {
        let folder = run_folder(run)?;
        let backend = &self.store.backend;
        let objects: Vec<Object> = backend.list(&folder, None).try_collect().await?;
        for object in &objects {
            backend.delete(&object.path).await?;
        }
        Ok(objects.len() as u64)
    }

    /// Returns the segments of a log, sorted by their offsets. With `after`, only objects with a greater path.
    async fn segments(&self, folder: &str, after: Option<&str>) -> Result<Vec<Segment>, Error> {
        let objects = self.store.backend.list(folder, after);
        let mut segments: Vec<Segment> = objects
            .try_filter_map(|object| {
                let start = object.path.rsplit('/').next().and_then(parse_offset);
                std::future::ready(Ok(start.map(|start| Segment {
                    start,
                    end: start + object.bytes,
                    object: object.path,
                })))
            })
            .try_collect()
            .await?;
        segments.sort_unstable_by_key(|segment| segment.start);
        Ok(segments)
    }
}

/// Returns the folder with the logs, reports and summaries of a run.
pub(crate) fn run_folder(run: &str) -> Result<String, Error> {
    Ok(format!("{FOLDER}/{}", encode("run", run)?))
}

pub(crate) fn folder(key: &LogKey) -> Result<String, Error> {
    let rank = match key.rank {
        0 => String::new(),
        rank => format!("-{rank:06}"),
    };
    Ok(format!(
        "{}/{}/{}/{:06}{rank}/{}",
        run_folder(&key.run)?,
        encode("step", &key.step)?,
        encode("iteration", &key.iteration)?,
        key.attempt,
        encode("stream", &key.stream)?,
    ))
}

fn parse(path: &str) -> Option<(LogKey, u64)> {
    let parts: Vec<&str> = path
        .strip_prefix(FOLDER)?
        .strip_prefix('/')?
        .split('/')
        .collect();
    let [run, step, iteration, attempt, stream, offset] = parts.as_slice() else {
        return None;
    };
    let (attempt, rank) = attempt.split_once('-').unwrap_or((*attempt, "0"));
    let key = LogKey {
        run: decode(run)?,
        step: decode(step)?,
        iteration: decode(iteration)?,
        attempt: attempt.parse().ok()?,
        rank: rank.parse().ok()?,
        stream: decode(stream)?,
    };
    Some((key, parse_offset(offset)?))
}

fn parse_offset(name: &str) -> Option<u64> {
    (name.len() == 20).then(|| name.parse().ok()).flatten()
}

/// The limit for one part of a path, in bytes. Most file systems accept 255, and temporary files need more.
const MAX_PART_BYTES: usize = 200;

/// Encodes a name as one part of a path. Letters, digits, `_`, `-` and dots (except at the beginning) are kept.
/// Other bytes become `=` and two hexadecimal digits. An empty name becomes `=`.
pub(crate) fn encode(what: &'static str, name: &str) -> Result<String, Error> {
    if name.is_empty() {
        return Ok("=".into());
    }
    let mut part = String::with_capacity(name.len());
    for (at, byte) in name.bytes().enumerate() {
        let plain = byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
        if plain || (byte == b'.' && at > 0) {
            part.push(char::from(byte));
        } else {
            part.push_str(&format!("={byte:02x}"));
        }
    }
    if part.len() > MAX_PART_BYTES {
        return Err(Error::Name {
            what,
            name: name.chars().take(40).collect(),
            problem: "the name is too long for a path (200 bytes); use a shorter one",
        });
    }
    Ok(part)
}

pub(crate) fn decode(part: &str) -> Option<String> {
    if part == "=" {
        return Some(String::new());
    }
    let mut bytes = Vec::with_capacity(part.len());
    let mut rest = part.as_bytes();
    while let Some((byte, after)) = rest.split_first() {
        if *byte == b'=' {
            let digits = std::str::from_utf8(after.get(..2)?).ok()?;
            bytes.push(u8::from_str_radix(digits, 16).ok()?);
            rest = &after[2..];
        } else {
            bytes.push(*byte);
            rest = after;
        }
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn any_name_can_be_encoded_and_decoded(name in "\\PC{0,15}") {
            let part = encode("run", &name).unwrap();
            proptest::prop_assert!(!part.is_empty() && part != "." && part != "..");
            proptest::prop_assert!(part.bytes().all(|b| b.is_ascii_graphic() && b != b'/'));
            proptest::prop_assert_eq!(decode(&part), Some(name));
        }
    }

    #[test]
    fn a_name_above_the_limit_is_refused() {
        let error = encode("step", &"x".repeat(201)).unwrap_err();
        assert!(error.to_string().contains("too long"), "{error}");
    }
}
