//! Unified diffs of the code of two runs, or of two versions of a workflow.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_artifacts::{Digest, bundle};
use meson_core::definition::Definition;
use similar::TextDiff;

use crate::api::client::Client;
use crate::api::transfers::download;
use crate::failure::Failure;

/// After this time, the diff of a file is still right, but no longer the shortest.
const SEARCH_FOR: Duration = Duration::from_secs(1);

/// Downloads a bundle into a folder. `holder` names what allows the caller to read it.
pub(crate) async fn unpack(
    client: &Client,
    digest: &str,
    holder: (&str, String),
    target: &Path,
) -> Result<(), Failure> {
    let folder = tempfile::tempdir().map_err(failed)?;
    let packed = folder.path().join("bundle");
    download(client, &format!("/v1/bundles/{digest}"), &[holder], &packed).await?;
    fs::create_dir_all(target).map_err(failed)?;
    bundle::unpack_file(&packed, target).map_err(failed)
}

/// The unpacked files of a bundle.
pub(crate) struct Files(tempfile::TempDir);

impl Files {
    /// `holder` names the run or the workflow that allows the caller to read the bundle.
    pub(crate) async fn read(
        client: &Client,
        digest: Option<&str>,
        holder: (&str, String),
    ) -> Result<Self, Failure> {
        let files = tempfile::tempdir().map_err(failed)?;
        if let Some(digest) = digest {
            unpack(client, digest, holder, files.path()).await?;
        }
        Ok(Self(files))
    }

    /// Returns the paths of all files, relative to the folder of the workflow.
    fn paths(&self) -> Result<BTreeSet<PathBuf>, Failure> {
        let (mut found, mut open) = (BTreeSet::new(), vec![PathBuf::new()]);
        while let Some(folder) = open.pop() {
            for entry in fs::read_dir(self.0.path().join(&folder)).map_err(failed)? {
                let entry = entry.map_err(failed)?;
                let path = folder.join(entry.file_name());
                if entry.file_type().map_err(failed)?.is_dir() {
                    open.push(path);
                } else {
                    found.insert(path);
                }
            }
        }
        Ok(found)
    }

    fn is_program(&self, file: &Path) -> bool {
        fs::metadata(self.0.path().join(file)).is_ok_and(|it| it.mode() & 0o100 != 0)
    }

    fn text(&self, file: &Path) -> Result<String, Failure> {
        let path = self.0.path().join(file);
        if let Ok(target) = fs::read_link(&path) {
            return Ok(format!("link to {}\n", target.display()));
        }
        let bytes = fs::read(path).map_err(failed)?;
        let binary = format!("binary file {}\n", Digest::of(&bytes));
        let text = String::from_utf8(bytes).ok();
        Ok(text.filter(|it| !it.contains('\0')).unwrap_or(binary))
    }
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::input(format!("cannot compare the files: {error}"))
}

/// Returns the diffs of the wanted files that differ. The `labels` follow the paths in their headers.
pub(crate) fn of_files(
    [old, new]: &[Files; 2],
    labels: &[String; 2],
    is_wanted: impl Fn(&Path) -> bool,
) -> Result<String, Failure> {
    let (mut all, before, after) = (String::new(), old.paths()?, new.paths()?);
    for path in before.union(&after).filter(|it| is_wanted(it)) {
        let name = path.display().to_string();
        let are_programs = [old, new].map(|it| it.is_program(path));
        let old = before.contains(path).then(|| old.text(path)).transpose()?;
        let new = after.contains(path).then(|| new.text(path)).transpose()?;
        if old.is_some() && new.is_some() && are_programs[0] != are_programs[1] {
            let label = &labels[usize::from(are_programs[1])];
            all += &format!("{name} is executable only in {label}\n");
        }
        if old != new {
            all += &unified(&name, &[old, new].map(Option::unwrap_or_default), labels);
        }
    }
    Ok(all)
}

/// Returns an empty string for equal definitions.
pub(crate) fn of_definitions(
    [old, new]: [&Definition; 2],
    labels: &[String; 2],
) -> Result<String, Failure> {
    let text = |it| serde_json::to_string_pretty(it).map_err(failed);
    let texts = [text(old)?, text(new)?];
    Ok(match texts[0] == texts[1] {
        true => String::new(),
        false => unified("definition", &texts, labels),
    })
}

/// The header is there also for an empty file that only one side has.
fn unified(name: &str, [old, new]: &[String; 2], [from, to]: &[String; 2]) -> String {
    let diff = TextDiff::configure()
        .timeout(SEARCH_FOR)
        .diff_lines(old, new);
    format!(
        "--- {name} ({from})\n+++ {name} ({to})\n{}",
        diff.unified_diff()
    )
}
