//! The file that the executor adds to a stored checkpoint. Steps never see it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use meson_protocol::files::open_file;
use meson_protocol::task::CHECKPOINT_NOTE as NAME;
use serde::{Deserialize, Serialize};

use crate::telemetry::curve_names::CurveNames;
use crate::telemetry::metrics::SavedCurves;

const MAX_BYTES: u64 = 256 << 20;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Note {
    /// Since 1970, by path. The store keeps no times, but libraries find their newest checkpoint by them.
    modified: BTreeMap<String, Duration>,
    curves: CurveNames,
    step: Option<i64>,
}

/// Adds the note to a copy of the checkpoint's folder. Blocks the thread.
pub(super) fn write(folder: &Path, saved: SavedCurves) -> io::Result<()> {
    let mut modified = BTreeMap::new();
    for (name, path) in entries(folder)? {
        let time = path.metadata()?.modified()?;
        let time = time.duration_since(SystemTime::UNIX_EPOCH);
        modified.insert(name, time.unwrap_or_default());
    }
    let note = serde_json::to_vec(&Note {
        modified,
        curves: saved.names,
        step: saved.step,
    })?;
    File::create_new(folder.join(NAME))?.write_all(&note)
}

/// Removes the note from a restored folder, and sets the times. Blocks the thread.
pub(super) fn apply(folder: &Path) -> io::Result<SavedCurves> {
    let file = match open_file(&folder.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(SavedCurves::default()),
        file => file?,
    };
    let note: Note = serde_json::from_reader(BufReader::new(file.take(MAX_BYTES)))?;
    fs::remove_file(folder.join(NAME))?;
    for (name, path) in entries(folder)? {
        let time = note.modified.get(&name);
        if let Some(time) = time.and_then(|it| SystemTime::UNIX_EPOCH.checked_add(*it)) {
            File::open(path)?.set_modified(time)?;
        }
    }
    Ok(SavedCurves {
        names: note.curves,
        step: note.step,
    })
}

/// Returns the files and folders below `root`, each with its relative name. Leaves out links.
fn entries(root: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let (mut found, mut folders) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(root.join(&folder))? {
            let entry = entry?;
            let (name, kind) = (folder.join(entry.file_name()), entry.file_type()?);
            if !kind.is_symlink() {
                found.push((name.to_string_lossy().into_owned(), entry.path()));
            }
            folders.extend(kind.is_dir().then_some(name));
        }
    }
    Ok(found)
}
