//! Finds the files that executors have written to the disks of their own machines.
//!
//! Spark does not notice them: its driver commits the parts that it sees, and adds `_SUCCESS`. The driver's event log has the
//! number of files of each written table. For other folders, only the names of the parts are evidence.
//!
//! The code of a job can replace its master, so only the driver's own records show where the tasks have run.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::Deserialize;

use super::submit::{Submission, url_of};

const MARKER: &str = "_SUCCESS";
/// The driver writes these folders instead, for a table of Delta Lake and for a stream.
const COMMIT_LOGS: [&str; 2] = ["_delta_log", "_spark_metadata"];
const EVENTS: &str = "events";
const METRICS: &str = "metrics";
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

/// Makes the driver write its events and its last metrics below `folder`. The events stay where the site or the step wants them.
///
/// # Errors
/// An error of the file system.
pub fn record(submission: &mut Submission, folder: &Path) -> io::Result<()> {
    if submission.has_remote_driver() {
        return Ok(());
    }
    let (events, metrics) = (folder.join(EVENTS), folder.join(METRICS));
    fs::create_dir_all(&events).and(fs::create_dir_all(&metrics))?;
    // The sink also reports when the driver stops: https://spark.apache.org/docs/latest/monitoring.html#metrics
    for (name, value) in [
        ("class", "org.apache.spark.metrics.sink.CsvSink"),
        ("directory", &metrics.display().to_string()),
        ("period", "1"),
        ("unit", "days"),
    ] {
        submission.set(
            &format!("spark.metrics.conf.driver.sink.meson.{name}"),
            value,
        );
    }
    if submission.get("spark.eventLog.enabled") != Some("true") {
        for (name, value) in [
            ("enabled", "true"),
            ("dir", url_of(&events)?.as_str()),
            ("compress", "false"),
            ("rolling.enabled", "false"),
        ] {
            submission.set(&format!("spark.eventLog.{name}"), value);
        }
    }
    Ok(())
}

/// Returns whether the driver has run the tasks of all its applications itself. The names of its records begin with their ids.
fn has_run_locally(records: &Path) -> bool {
    let files = files_in(records);
    let names = files.iter().filter_map(|it| it.0.file_name()?.to_str());
    let names = BTreeSet::from_iter(names.filter(|it| !it.starts_with('.')));
    let is_local = |name: &&str| {
        // A site can replace the id in metrics. Only a local driver has those of an executor.
        let namespace = name.split_once(".driver.").map(|it| it.0);
        let own_executor =
            namespace.map(|it| format!("{it}.driver.executor.threadpool.activeTasks.csv"));
        name.starts_with("local-") || own_executor.is_some_and(|it| names.contains(&*it))
    };
    !names.is_empty() && names.iter().all(is_local)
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

/// The writes to a folder since it was last replaced.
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
            if let Some((path, rest)) = arguments.and_then(|it| it.split_once(", ")) {
                let appends = rest.contains(", Append, ");
                let metrics = plan.metrics.into_iter();
                counters.extend(
                    metrics.map(|it| (it.accumulator_id, (path.to_owned(), it.name, appends))),
                );
            }
        }
        for (id, value) in event.accum_updates {
            if let Some((path, name, appends)) = counters.get(&id) {
                let table = tables.entry(PathBuf::from(path)).or_default();
                match name.as_str() {
                    "number of written files" if *appends => table.files += value,
                    "number of written files" => table.files = value,
                    "written output" => table.bytes = value,
                    _ => {}
                }
            }
        }
    }
    tables
}

/// The folders that Spark's executors on other machines have written for the agent.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// A folder whose files the driver has not counted.
    pub uncounted: Option<PathBuf>,
    /// A folder that lacks files, with the evidence.
    pub lost: Option<(PathBuf, String)>,
}

/// Checks the folders below `roots` that were committed after `since`. Blocks the thread.
pub fn check(roots: &[PathBuf], records: &Path, since: SystemTime) -> Written {
    if has_run_locally(records) {
        return Written::default();
    }
    let logs = files_in(&records.join(EVENTS)).into_iter();
    let logs = logs.filter_map(|(file, _)| File::open(file).ok());
    let tables = tables(logs.flat_map(|it| BufReader::new(it).lines().map_while(Result::ok)));
    let mut files = Vec::from_iter(roots.iter().flat_map(|it| files_in(it)));
    let is_new = |meta: &Metadata| meta.modified().is_ok_and(|it| it >= since);
    let sizes = BTreeSet::from_iter(files.iter().filter(|it| is_new(&it.1)).map(|it| it.1.len()));
    files.sort_by(|one, other| one.0.cmp(&other.0));
    let new = files.iter().filter(|it| is_new(&it.1));
    let mut folders = BTreeSet::from_iter(new.filter_map(|it| committed_folder(&it.0)));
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
            None if parts.is_empty() => "it has no file with data".to_owned(),
            None => format!("it lacks {}", first_gap(&parts)?),
        };
        Some((folder.to_path_buf(), evidence))
    });
    let uncounted = folders.iter().find(|it| !tables.contains_key(**it));
    Written {
        uncounted: uncounted.map(|it| it.to_path_buf()),
        lost,
    }
}

/// Returns the folder whose commit this file marks.
fn committed_folder(file: &Path) -> Option<&Path> {
    let folder = file.parent()?;
    match COMMIT_LOGS.iter().any(|it| folder.ends_with(it)) {
        true => folder.parent(),
        false => file.ends_with(MARKER).then_some(folder),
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
        let (out, events) = (root.path().join("out"), root.path().join("records/events"));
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
            fs::create_dir_all(&events).unwrap();
            fs::write(events.join("app"), format!("{plan}\n{counts}\n")).unwrap();
        }
        let written = check(
            &[out],
            root.path().join("records").as_ref(),
            SystemTime::UNIX_EPOCH,
        );
        assert_eq!(written.uncounted.is_some(), table.is_none());
        written.lost.map(|it| it.1)
    }

    #[test]
    fn lost_files_are_found() {
        for (names, table, expected) in [
            (&[][..], None, "it has no file with data"),
            (&[], Some([1, 999]), "it has 0 of 1 files"),
            (&["a=1/part-0.csv"], Some([2, 999]), "it has 1 of 2 files"),
            (&["part-00000", "part-00002"], None, "it lacks part-00001"),
        ] {
            assert_eq!(evidence(names, table).as_deref(), Some(expected));
        }
    }

    #[test]
    fn only_the_records_of_a_local_driver_end_the_check() {
        let own_executor = "metrics/shop.driver.executor.threadpool.activeTasks.csv";
        for (records, is_local) in [
            (&[][..], false),
            (&["events/local-17", "events/.local-17.crc"], true),
            (&["events/local-17", "events/app-2027-0001"], false),
            (
                &["metrics/local-17.driver.DAGScheduler.job.allJobs.csv"],
                true,
            ),
            (&["metrics/shop.driver.DAGScheduler.job.allJobs.csv"], false),
            (
                &[
                    "metrics/shop.driver.DAGScheduler.job.allJobs.csv",
                    own_executor,
                ],
                true,
            ),
        ] {
            let root = tempfile::tempdir().unwrap();
            let (out, folder) = (root.path().join("out"), root.path().join("records"));
            let records = records.iter().map(|it| folder.join(it));
            for file in records.chain([out.join("_delta_log/0.json")]) {
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, "").unwrap();
            }
            let written = check(std::slice::from_ref(&out), &folder, SystemTime::UNIX_EPOCH);
            assert_eq!(written.uncounted, (!is_local).then_some(out));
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
