//! Reads the scalars in the event files of TensorBoard, while a step writes them.
//!
//! A file is a sequence of records: the length in eight bytes, a checksum in four, an `Event`, and another checksum. The
//! messages are in <https://github.com/tensorflow/tensorboard/tree/master/tensorboard/compat/proto>.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use meson_protocol::curves::Point;
use meson_protocol::files::open_file;
use prost::Message;

use crate::attempt::folder::Folder;
use crate::telemetry::curve_names::CurveNames;

/// A search looks at this many entries in their order, and divides as many among the folders. It goes down to this depth.
const MAX_ENTRIES: usize = 5_000;
const MAX_DEPTH: usize = 10;
pub(crate) const MAX_FILES: usize = 64;
/// The clock of a file server can be behind by this many seconds. Such files get only half of the places.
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

struct EventFile {
    file: File,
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
        let prefix = match self.is_below_events {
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
    /// By inode.
    files: BTreeMap<u64, EventFile>,
    /// In other folders than these, the name of a metric begins with their path.
    pub(crate) names: CurveNames,
    /// Seconds since 1970. Earlier events have come with the workflow or a checkpoint.
    since: f64,
    /// Whether a new file has found no place.
    pub(crate) is_full: bool,
}

impl EventFiles {
    pub(crate) fn new(since: f64, names: CurveNames) -> Self {
        Self {
            files: BTreeMap::new(),
            names,
            since,
            is_full: false,
        }
    }

    /// Opens the new event files below a folder.
    pub(crate) fn search(&mut self, root: &Path) {
        // A step may delete a folder at any time.
        let _ = self.search_in(
            root,
            &Place::default(),
            MAX_DEPTH,
            &mut MAX_ENTRIES.clone(),
            MAX_ENTRIES,
        );
    }

    /// A folder may read its `share` even after a data set has used up the common `budget`.
    fn search_in(
        &mut self,
        path: &Path,
        place: &Place,
        depth: usize,
        budget: &mut usize,
        mut share: usize,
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
                let _ = self.open(&entry.path(), place);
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
            );
        }
        Ok(())
    }

    /// Skips a file that has not changed since the start of the attempt.
    fn open(&mut self, path: &Path, place: &Place) -> io::Result<()> {
        let status = path.symlink_metadata()?;
        let (age, count) = (self.since - status.mtime() as f64, self.files.len());
        let is_new = age <= 1.0;
        if self.files.contains_key(&status.ino())
            || !(is_new || (age < SKEW && count < MAX_FILES / 2))
        {
            return Ok(());
        }
        self.is_full |= count >= MAX_FILES;
        if count < MAX_FILES {
            let file = EventFile {
                file: open_file(path)?,
                offset: 0,
                prefix: place.prefix.clone(),
                folder: place.path.clone(),
            };
            self.files.insert(status.ino(), file);
        }
        Ok(())
    }

    /// Passes on the scalars of the new records. A cut record waits for its rest. Returns whether a record was damaged.
    pub(crate) fn read(&mut self, mut found: impl FnMut(&str, Point)) -> bool {
        let mut is_damaged = false;
        for file in self.files.values_mut() {
            while let Some(record) = file.next_record() {
                let Ok(event) = Event::decode(&record[..]) else {
                    is_damaged = true;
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
                    found(&name, (event.step, scalar));
                }
            }
        }
        is_damaged
    }
}

impl EventFile {
    /// Returns the next complete record. A large one is empty.
    fn next_record(&mut self) -> Option<Vec<u8>> {
        let mut length = [0; 8];
        self.file.read_exact_at(&mut length, self.offset).ok()?;
        // No event is empty. This also ends a file that is filled with zeros.
        let length = Some(u64::from_le_bytes(length)).filter(|it| *it > 0)?;
        let start = self.offset + HEADER_BYTES;
        let end = start.checked_add(length)?.checked_add(FOOTER_BYTES)?;
        self.file.read_exact_at(&mut [0], end - 1).ok()?;
        let mut record = vec![
            0;
            if length > MAX_RECORD_BYTES {
                0
            } else {
                length as usize
            }
        ];
        self.file.read_exact_at(&mut record, start).ok()?;
        self.offset = end;
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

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
        files.search(root.path());
        assert_eq!(files.files.len(), 2);
    }
}
