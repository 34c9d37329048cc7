//! Reads the scalars in the event files of TensorBoard, while a step writes them.
//!
//! A file is a sequence of records: the length in eight bytes, a checksum in four, an `Event`, and another checksum. The
//! messages are in <https://github.com/tensorflow/tensorboard/tree/master/tensorboard/compat/proto>.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use meson_protocol::curves::Point;
use meson_protocol::files::open_file;
use prost::Message;

use crate::attempt::folder::Folder;
use crate::telemetry::curve_names::CurveNames;

/// A search looks at this many entries in their order, and divides as many among the folders. It goes down to this depth.
const MAX_ENTRIES: usize = 5_000;
const MAX_DEPTH: usize = 10;
/// Replaces `MAX_ENTRIES` in the last search of a step that has event files. `add_scalars` writes a folder for each curve.
const MAX_LAST_ENTRIES: usize = 50_000;
/// The number of files that stay open. An open file is read to its end, even if the step deletes it.
const MAX_OPEN: usize = 64;
/// The clock of a file server can be behind by this many seconds.
const SKEW: f64 = 600.0;
/// Larger records are images or graphs, and are not read.
const MAX_RECORD_BYTES: u64 = 1 << 20;
const HEADER_BYTES: u64 = 12;
const FOOTER_BYTES: u64 = 4;
/// Keras writes the same tags to these folders.
const SPLITS: [&str; 4] = ["train", "validation", "eval", "test"];
/// `DT_FLOAT` and `DT_DOUBLE`.
const FLOAT: i32 = 1;
const DOUBLE: i32 = 2;

#[derive(Clone, Message)]
struct Event {
    #[prost(double, tag = "1")]
    wall_time: f64,
    #[prost(int64, tag = "2")]
    step: i64,
    #[prost(message, optional, tag = "5")]
    summary: Option<Summary>,
}

#[derive(Clone, Message)]
struct Summary {
    #[prost(message, repeated, tag = "1")]
    values: Vec<Value>,
}

#[derive(Clone, Message)]
struct Value {
    #[prost(string, tag = "1")]
    tag: String,
    #[prost(float, optional, tag = "2")]
    simple_value: Option<f32>,
    #[prost(message, optional, tag = "8")]
    tensor: Option<Tensor>,
}

#[derive(Clone, Message)]
struct Tensor {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(bytes = "vec", tag = "4")]
    content: Vec<u8>,
    #[prost(float, repeated, tag = "5")]
    floats: Vec<f32>,
    #[prost(double, repeated, tag = "6")]
    doubles: Vec<f64>,
}

impl Value {
    /// Returns `None` for everything but one number.
    fn scalar(&self) -> Option<f64> {
        // This keeps the digits that the step has written: 0.1, and not 0.10000000149.
        let widen = |value: f32| value.to_string().parse().ok();
        let Some(tensor) = &self.tensor else {
            return widen(self.simple_value?);
        };
        match (
            tensor.kind,
            &tensor.floats[..],
            &tensor.doubles[..],
            &tensor.content[..],
        ) {
            (FLOAT, [value], ..) => widen(*value),
            (DOUBLE, _, [value], _) => Some(*value),
            (FLOAT, _, _, content) => widen(f32::from_le_bytes(content.try_into().ok()?)),
            (DOUBLE, _, _, content) => Some(f64::from_le_bytes(content.try_into().ok()?)),
            _ => None,
        }
    }
}

/// The inode and the time of creation. A new file can get the inode of a deleted one.
type FileId = (u64, Option<SystemTime>);

/// Takes the name of a metric, its tag in the file, and a value.
type Found<'a> = &'a mut dyn FnMut(&str, &str, Point);

struct EventFile {
    /// The beginning of the next record.
    offset: u64,
    /// What comes before each tag.
    prefix: String,
    /// Its folder, from the root of the search.
    folder: String,
}

/// A folder in a search.
#[derive(Default)]
struct Place {
    /// From the root, with a `/` after each name.
    path: String,
    prefix: String,
    is_below_events: bool,
}

impl Place {
    /// `add_scalars` writes one tag to several folders below the main file.
    fn child(&self, name: &str, has_events: bool) -> Self {
        // `add_hparams` names its folder after the present time, which no search could know.
        let is_time = name.contains('.') && name.parse::<f64>().is_ok_and(|it| it > 1e9);
        let prefix = match self.is_below_events {
            _ if is_time => self.prefix.clone(),
            true => format!("{}{name}/", self.prefix),
            false if has_events || SPLITS.contains(&name) => format!("{name}/"),
            false => String::new(),
        };
        Self {
            path: format!("{}{name}/", self.path),
            prefix,
            is_below_events: self.is_below_events || has_events,
        }
    }
}

/// The event files of an attempt.
pub(crate) struct EventFiles {
    files: BTreeMap<FileId, EventFile>,
    open: BTreeMap<FileId, File>,
    /// In other folders than these, the name of a metric begins with their path.
    pub(crate) names: CurveNames,
    /// Seconds since 1970. Earlier events have come with the workflow or a checkpoint.
    since: f64,
    is_damaged: bool,
}

impl EventFiles {
    pub(crate) fn new(since: f64, names: CurveNames) -> Self {
        Self {
            files: BTreeMap::new(),
            open: BTreeMap::new(),
            names,
            since,
            is_damaged: false,
        }
    }

    /// Passes on the new scalars of the event files below the `roots`. Returns whether a record was damaged.
    pub(crate) fn read(&mut self, roots: &[PathBuf], is_last: bool, found: Found<'_>) -> bool {
        self.search(roots, MAX_ENTRIES, found);
        if is_last && !self.files.is_empty() {
            self.search(roots, MAX_LAST_ENTRIES, found);
        }
        self.read_open(found);
        self.is_damaged
    }

    pub(crate) fn are_in_one_folder(&self) -> bool {
        BTreeSet::from_iter(self.files.values().map(|it| &it.folder)).len() == 1
    }

    fn search(&mut self, roots: &[PathBuf], entries: usize, found: Found<'_>) {
        for root in roots {
            let (place, mut budget) = (Place::default(), entries);
            // A step may delete a folder at any time.
            let _ = self.search_in(root, &place, MAX_DEPTH, &mut budget, entries, found);
        }
    }

    /// A folder may read its `share` even after a data set has used up the common `budget`.
    fn search_in(
        &mut self,
        path: &Path,
        place: &Place,
        depth: usize,
        budget: &mut usize,
        mut share: usize,
        found: Found<'_>,
    ) -> io::Result<()> {
        let folder = Folder::open(path)?;
        let (mut folders, mut has_events) = (Vec::new(), false);
        let half = share / 2;
        for entry in folder.entries()?.take(half.max(*budget)) {
            *budget = budget.saturating_sub(1);
            share = share.saturating_sub(1).max(half);
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if entry.file_type()?.is_dir() {
                folders.extend((depth > 0 && !name.starts_with('.')).then(|| (name, entry.path())));
            } else if name.contains("tfevents") {
                has_events = true;
                // The step may have deleted it.
                let _ = self.open(&entry.path(), place, found);
            }
        }
        // In the folder of a user, the logs of earlier runs must not use up the budget.
        folders.sort_by_cached_key(|(_, path)| Reverse(path.metadata().map(|it| it.mtime()).ok()));
        let share = share / folders.len().max(1);
        for (name, path) in folders {
            let _ = self.search_in(
                &path,
                &place.child(&name, has_events),
                depth - 1,
                budget,
                share,
                found,
            );
        }
        Ok(())
    }

    /// Opens a file that has unread bytes, unless it is from before the attempt.
    fn open(&mut self, path: &Path, place: &Place, found: Found<'_>) -> io::Result<()> {
        let status = path.symlink_metadata()?;
        let id = (status.ino(), status.created().ok());
        let has_news = match self.files.get(&id) {
            Some(known) => status.len() > known.offset,
            None => self.since - (status.mtime() as f64) < SKEW,
        };
        if !has_news || self.open.contains_key(&id) {
            return Ok(());
        }
        if self.open.len() >= MAX_OPEN {
            self.read_open(found);
            self.open.clear();
        }
        self.open.insert(id, open_file(path)?);
        self.files.entry(id).or_insert_with(|| EventFile {
            offset: 0,
            prefix: place.prefix.clone(),
            folder: place.path.clone(),
        });
        Ok(())
    }

    /// Passes on the scalars of the new records. A cut record waits for its rest.
    fn read_open(&mut self, found: Found<'_>) {
        for (id, open) in &self.open {
            let Some(file) = self.files.get_mut(id) else {
                continue;
            };
            while let Some(record) = file.next_record(open) {
                let Ok(event) = Event::decode(&record[..]) else {
                    self.is_damaged = true;
                    continue;
                };
                let values = event.summary.filter(|_| event.wall_time >= self.since);
                for value in values.iter().flat_map(|it| &it.values) {
                    let Some(scalar) = value.scalar() else {
                        continue;
                    };
                    let mut name = format!("{}{}", file.prefix, value.tag);
                    if !self.names.claim(&name, &file.folder, event.step) {
                        name = format!("./{}{}", file.folder, value.tag);
                    }
                    found(&name, &value.tag, (event.step, scalar));
                }
            }
        }
    }
}

impl EventFile {
    /// Returns the next complete record. A large one is empty.
    fn next_record(&mut self, file: &File) -> Option<Vec<u8>> {
        let mut length = [0; 8];
        file.read_exact_at(&mut length, self.offset).ok()?;
        // No event is empty. This also ends a file that is filled with zeros.
        let length = Some(u64::from_le_bytes(length)).filter(|it| *it > 0)?;
        let start = self.offset + HEADER_BYTES;
        let end = start.checked_add(length)?.checked_add(FOOTER_BYTES)?;
        file.read_exact_at(&mut [0], end - 1).ok()?;
        let mut record = vec![
            0;
            if length > MAX_RECORD_BYTES {
                0
            } else {
                length as usize
            }
        ];
        file.read_exact_at(&mut record, start).ok()?;
        self.offset = end;
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn folder_of_add_hparams_is_no_part_of_a_name() {
        let prefix = |name| Place::default().child(name, true).prefix;
        assert_eq!(["1799149796.5516381", "0.1"].map(prefix), ["", "0.1/"]);
    }

    #[test]
    fn data_sets_hide_no_other_folder() {
        let root = tempfile::tempdir().unwrap();
        // Each has both, so the order of the folders does not matter.
        for part in ["a", "b"].map(|it| root.path().join(it)) {
            for folder in ["images", "runs"] {
                fs::create_dir_all(part.join(folder)).unwrap();
            }
            for number in 0..=MAX_ENTRIES {
                fs::write(part.join(format!("images/{number}")), "").unwrap();
            }
            fs::write(part.join("runs/events.out.tfevents.1"), "").unwrap();
        }
        let mut files = EventFiles::new(0.0, CurveNames::default());
        files.read(&[root.path().to_owned()], false, &mut |_, _, _| {});
        assert_eq!(files.files.len(), 2);
    }
}
