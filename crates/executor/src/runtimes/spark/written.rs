//! Finds the files that executors have written to the disks of their own machines.
//!
//! Spark does not notice them: its driver commits the parts that it sees, and adds `_SUCCESS`. The driver's event log has the
//! number of files of each written table. For other folders, only the names of the parts are evidence.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::Deserialize;

use super::submit::{Submission, url_of};

const MARKER: &str = "_SUCCESS";
/// The description of a plan that writes a table. Its path and further arguments follow.
const WRITES: &str = "Execute InsertIntoHadoopFsRelationCommand file:";

/// Returns the regular files below a folder. Does not follow links.
pub(super) fn files_in(root: &Path) -> Vec<(PathBuf, Metadata)> {
    let (mut files, mut folders) = (Vec::new(), vec![root.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(meta) if meta.is_dir() => folders.push(entry.path()),
                Ok(meta) if meta.is_file() => files.push((entry.path(), meta)),
                _ => {}
            }
        }
    }
    files
}

/// Makes the driver write its events to a new folder, unless the site or the step wants them elsewhere.
///
/// # Errors
/// An error of the file system.
pub fn record_events(submission: &mut Submission, folder: &Path) -> io::Result<()> {
    if submission.get("spark.eventLog.enabled") == Some("true") || submission.has_remote_driver() {
        return Ok(());
    }
    fs::create_dir_all(folder)?;
    let url = url_of(folder)?;
    for (name, value) in [
        ("enabled", "true"),
        ("dir", url.as_str()),
        ("compress", "false"),
        ("rolling.enabled", "false"),
    ] {
        submission.set(&format!("spark.eventLog.{name}"), value);
    }
    Ok(())
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    spark_plan_info: Option<Plan>,
    #[serde(default)]
    accum_updates: Vec<(u64, u64)>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Plan {
    simple_string: String,
    metrics: Vec<Metric>,
    children: Vec<Plan>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metric {
    name: String,
    accumulator_id: u64,
}

/// The last write to a folder.
#[derive(Debug, Default)]
struct Table {
    files: u64,
    bytes: u64,
}

/// Returns the written tables by their paths.
fn tables(events: impl Iterator<Item = String>) -> BTreeMap<PathBuf, Table> {
    let (mut tables, mut counters) = (BTreeMap::<_, Table>::new(), BTreeMap::new());
    let events = events.filter(|it| it.contains(WRITES) || it.contains("\"accumUpdates\""));
    for event in events.filter_map(|it| serde_json::from_str::<Event>(&it).ok()) {
        let mut plans = Vec::from_iter(event.spark_plan_info);
        while let Some(plan) = plans.pop() {
            plans.extend(plan.children);
            let arguments = plan.simple_string.strip_prefix(WRITES);
            if let Some((path, _)) = arguments.and_then(|it| it.split_once(", ")) {
                let metrics = plan.metrics.into_iter();
                counters.extend(metrics.map(|it| (it.accumulator_id, (path.to_owned(), it.name))));
            }
        }
        for (id, value) in event.accum_updates {
            if let Some((path, name)) = counters.get(&id) {
                let table = tables.entry(PathBuf::from(path)).or_default();
                match name.as_str() {
                    "number of written files" => table.files = value,
                    "written output" => table.bytes = value,
                    _ => {}
                }
            }
        }
    }
    tables
}

/// The folders that Spark has committed on the agent.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Written {
    pub has_folders: bool,
    /// A folder that lacks files, with the evidence.
    pub lost: Option<(PathBuf, String)>,
}

/// Checks the folders below `roots` that were committed after `since`. Blocks the thread.
pub fn check(roots: &[PathBuf], events: &Path, since: SystemTime) -> Written {
    let logs = files_in(events).into_iter();
    let logs = logs.filter_map(|(file, _)| File::open(file).ok());
    let tables = tables(logs.flat_map(|it| BufReader::new(it).lines().map_while(Result::ok)));
    let mut files = Vec::from_iter(roots.iter().flat_map(|it| files_in(it)));
    let is_new = |meta: &Metadata| meta.modified().is_ok_and(|it| it >= since);
    let sizes = BTreeSet::from_iter(files.iter().filter(|it| is_new(&it.1)).map(|it| it.1.len()));
    files.sort_by(|one, other| one.0.cmp(&other.0));
    let marked = files
        .iter()
        .filter(|it| it.0.ends_with(MARKER) && is_new(&it.1));
    let mut folders = BTreeSet::from_iter(marked.filter_map(|it| it.0.parent()));
    let is_inside = |path: &&Path| path.is_dir() && roots.iter().any(|it| path.starts_with(it));
    folders.extend(tables.keys().map(PathBuf::as_path).filter(is_inside));
    let lost = folders.iter().find_map(|folder| {
        let inside = files[files.partition_point(|it| it.0.as_path() < *folder)..].iter();
        let inside = inside.take_while(|it| it.0.starts_with(folder));
        let parts = parts(inside.map(|it| it.0.as_path()));
        let evidence = match tables.get(*folder) {
            // The job may have given its only file another name.
            Some(table) if table.files == 1 && sizes.contains(&table.bytes) => return None,
            Some(table) if table.files <= parts.len() as u64 => return None,
            Some(table) => format!("it has {} of {} files", parts.len(), table.files),
            None if parts.is_empty() => format!("it has only {MARKER}"),
            None => format!("it lacks {}", first_gap(&parts)?),
        };
        Some((folder.to_path_buf(), evidence))
    });
    Written {
        has_folders: !folders.is_empty(),
        lost,
    }
}

/// Returns the files with data. A checksum like `.part-0.crc` shows that its file has arrived, even if the job has moved it.
fn parts<'a>(files: impl Iterator<Item = &'a Path>) -> BTreeSet<PathBuf> {
    let part = |file: &Path| {
        let name = file.file_name()?.to_str()?;
        let checked = name
            .strip_prefix('.')
            .and_then(|it| it.strip_suffix(".crc"));
        let name = checked.unwrap_or(name);
        (!name.starts_with(['_', '.'])).then(|| file.with_file_name(name))
    };
    files.filter_map(part).collect()
}

/// Each partition of an RDD has a file like `part-00007`, even without rows.
fn first_gap(parts: &BTreeSet<PathBuf>) -> Option<String> {
    let number = |file: &PathBuf| {
        file.file_stem()?
            .to_str()?
            .strip_prefix("part-")?
            .parse()
            .ok()
    };
    let numbers: BTreeSet<u32> = parts.iter().map(number).collect::<Option<_>>()?;
    let missing = (0..).zip(numbers).find(|(wanted, found)| wanted != found)?;
    Some(format!("part-{:05}", missing.0))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the evidence for a folder with these files. `table` has the files and bytes that the driver has counted.
    fn evidence(names: &[&str], table: Option<[u64; 2]>) -> Option<String> {
        let root = tempfile::tempdir().unwrap();
        let (out, events) = (root.path().join("out"), root.path().join("events"));
        for name in [MARKER, "._SUCCESS.crc"].iter().chain(names) {
            let file = out.join("my rows").join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, name).unwrap();
        }
        if let Some([files, bytes]) = table {
            let text = format!("{WRITES}{}/my rows, false, CSV", out.display());
            let metrics = json!([
                {"name": "number of written files", "accumulatorId": 88},
                {"name": "written output", "accumulatorId": 89},
            ]);
            let write = json!({"simpleString": text, "metrics": metrics, "children": []});
            let plan =
                json!({"simpleString": "AdaptiveSparkPlan", "metrics": [], "children": [write]});
            let plan = json!({ "sparkPlanInfo": plan });
            let counts = json!({"accumUpdates": [[88, files], [89, bytes], [90, 7]]});
            fs::create_dir(&events).unwrap();
            fs::write(events.join("app"), format!("{plan}\n{counts}\n")).unwrap();
        }
        let written = check(&[out], &events, SystemTime::UNIX_EPOCH);
        assert!(written.has_folders);
        written.lost.map(|it| it.1)
    }

    #[test]
    fn lost_files_are_found() {
        for (names, table, expected) in [
            (&[][..], None, "it has only _SUCCESS"),
            (&[], Some([1, 999]), "it has 0 of 1 files"),
            (&["a=1/part-0.csv"], Some([2, 999]), "it has 1 of 2 files"),
            (&["part-00000", "part-00002"], None, "it lacks part-00001"),
        ] {
            assert_eq!(evidence(names, table).as_deref(), Some(expected));
        }
    }

    #[test]
    fn empty_tables_and_moved_files_are_not_lost() {
        for (names, table) in [
            (&[][..], Some([0, 0])),
            (&["part-00000.gz", "part-00001.gz"], None),
            (&["part-00003-8b3c-c000.csv"], None),
            (&["../rows.csv"], Some([1, 11])),
            (&[".part-0.csv.crc", ".part-1.csv.crc"], Some([2, 999])),
        ] {
            assert_eq!(evidence(names, table), None, "{names:?}");
        }
    }
}
