//! Keeps the order of the modification times in a folder, so that the next step finds its newest file.
//!
//! The store has no times, because equal folders must have equal digests. So the reference has the order, like `1-12,0`.
//! These are positions in the natural order of the names. Without the field, the times follow that order.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use meson_core::expression::ArtifactRef;
use meson_core::run::LaunchSpec;
use serde_json::Value;

use crate::failure::TaskFailure;
use crate::setup::storage::{blocking, now};

/// A larger folder is a data set, whose steps must not pay for each file.
const MAX_ENTRIES: usize = 1_000;
/// The limit for the text of an order. A step after a loop gets those of all iterations.
const MAX_BYTES: usize = 300;

/// Returns the reference to the stored file or folder at `path`.
pub(super) async fn reference(stored: &ArtifactRef, path: PathBuf) -> Result<Value, TaskFailure> {
    let mut value = stored.to_value();
    if stored.directory
        && let Some(order) = blocking(move || read(&path)).await?
    {
        value[ArtifactRef::KEY][ArtifactRef::ORDER] = order.into();
    }
    Ok(value)
}

/// Sets the times in an attempt's own copy of a folder.
pub(super) async fn restore(
    spec: &LaunchSpec,
    folder: &ArtifactRef,
    copy: PathBuf,
) -> Result<(), TaskFailure> {
    let groups = [&spec.inputs, &spec.items, &spec.params];
    let mut values = groups.into_iter().flat_map(|it| it.values());
    let order = values
        .find_map(|it| find(it, folder))
        .unwrap_or_default()
        .to_owned();
    blocking(move || apply(&copy, &order, now())).await
}

fn find<'v>(value: &'v Value, folder: &ArtifactRef) -> Option<&'v str> {
    let artifact = &value[ArtifactRef::KEY];
    match value {
        _ if artifact["digest"] == folder.digest && artifact["name"] == folder.name => {
            artifact[ArtifactRef::ORDER].as_str()
        }
        Value::Array(items) => items.iter().find_map(|it| find(it, folder)),
        Value::Object(fields) => fields.values().find_map(|it| find(it, folder)),
        _ => None,
    }
}

/// Returns `None` if the order is the natural one, or exceeds a limit.
fn read(root: &Path) -> Option<String> {
    let entries = entries(root)?;
    let mut positions: Vec<usize> = (0..entries.len()).collect();
    positions.sort_by_key(|it| entries[*it].1);
    let ranges = positions
        .chunk_by(|a, b| a + 1 == *b)
        .map(|range| match range {
            [first, .., last] => format!("{first}-{last}"),
            single => single[0].to_string(),
        });
    let text = ranges.collect::<Vec<_>>().join(",");
    (!positions.is_sorted() && text.len() <= MAX_BYTES).then_some(text)
}

/// Returns `None` if the text is not an order of `count` entries.
fn parse(order: &str, count: usize) -> Option<Vec<usize>> {
    let position = |text: &str| text.parse::<usize>().ok().filter(|it| *it < count);
    let mut positions = Vec::new();
    for range in order.split(',').take(count) {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        positions.extend(position(first)?..=position(last)?);
    }
    (positions.len() == count).then_some(positions)
}

fn apply(root: &Path, order: &str, newest: SystemTime) {
    let entries = entries(root).unwrap_or_default();
    let positions = parse(order, entries.len()).unwrap_or_else(|| (0..entries.len()).collect());
    // The clock of files is coarse, and what the step writes must be newer.
    for (age, position) in (20..).zip(positions.into_iter().rev()) {
        let (path, time) = (&entries[position].0, newest - Duration::from_millis(age));
        if !path.is_symlink()
            && let Err(error) = File::open(path).and_then(|it| it.set_modified(time))
        {
            tracing::debug!(%error, "cannot set the time of an input");
        }
    }
}

/// Returns everything below `root` with its time, in natural order: `epoch-9` is before `epoch-10`, and a folder is after
/// its content. Does not follow links.
fn entries(root: &Path) -> Option<Vec<(PathBuf, SystemTime)>> {
    let (mut found, mut folders) = (Vec::new(), vec![root.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).ok()? {
            let entry = entry.ok().filter(|_| found.len() < MAX_ENTRIES)?;
            let meta = entry.metadata().ok()?;
            folders.extend(meta.is_dir().then(|| entry.path()));
            found.push((entry.path(), meta.modified().ok()?));
        }
    }
    found.sort_by_cached_key(|(path, _)| {
        let names = path.iter().map(|name| (name.len(), Some(name.to_owned())));
        names.chain([(usize::MAX, None)]).collect::<Vec<_>>()
    });
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_is_restored_and_an_invalid_one_is_ignored() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["best", "epoch-9", "epoch-10"] {
            fs::write(folder.path().join(name), "").unwrap();
        }
        for invalid in ["", "1-3", "0,1", "x", "0-99999999999"] {
            apply(folder.path(), "1-2,0", now());
            assert_eq!(read(folder.path()).as_deref(), Some("1-2,0"));
            apply(folder.path(), invalid, now());
            assert_eq!(read(folder.path()), None, "{invalid}");
        }
    }
}
