//! The report of a step: the file `MESON_REPORT`, and the images beside it. Changed files are uploaded while the
//! step runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use meson_protocol::files::open_file;
use meson_protocol::report::{MAIN, MAX_FILE_BYTES, MAX_FILES, media_type};
use tokio::time::{sleep, timeout};

use crate::attempt::changes::{Changes, WRITTEN};
use crate::attempt::folder::Folder;
use crate::attempt::masking::Masker;
use crate::client::coordinators::{Coordinators, short_body};

/// The shortest pause between two searches for changed files.
const READ_EVERY: Duration = Duration::from_secs(2);
/// After the end of the step, the last changes must be uploaded within this time.
const FINISH_WITHIN: Duration = Duration::from_secs(10);
/// Maximum number of files in the folder that are looked at.
const MAX_LISTED: usize = 1_000;

/// The size and the time of a file when it was read.
type Version = (u64, Option<SystemTime>);

/// Uploads the report of an attempt.
pub struct Report {
    folder: PathBuf,
    /// Hides the secrets of the step.
    masker: Masker,
    coordinators: Coordinators,
    /// The versions that were uploaded or refused.
    done: BTreeMap<String, Version>,
}

impl Report {
    pub fn new(folder: PathBuf, masker: Masker, coordinators: Coordinators) -> Self {
        Self {
            folder,
            masker,
            coordinators,
            done: BTreeMap::new(),
        }
    }

    /// Uploads changed files until it is dropped.
    pub async fn follow(&mut self, changes: &Changes) -> ! {
        sleep(READ_EVERY).await;
        loop {
            let change = changes.next(&self.folder, WRITTEN, 5 * READ_EVERY);
            self.upload().await;
            tokio::join!(change, sleep(READ_EVERY));
        }
    }

    /// Uploads the last changes. If this fails, the report is incomplete, and the step does not fail.
    pub async fn finish(mut self) {
        if timeout(FINISH_WITHIN, self.upload()).await.is_err() {
            let task = self.coordinators.task();
            tracing::warn!(task, "cannot upload the report in time");
        }
    }

    async fn upload(&mut self) {
        if self.coordinators.count() == 0 {
            return;
        }
        let changed = match changed(&self.folder, &self.done) {
            Ok(changed) => changed,
            Err(error) => {
                tracing::debug!(%error, "cannot read the folder of the report");
                return;
            }
        };
        for (name, version, mut file) in changed {
            let mut bytes = Vec::new();
            let limit = MAX_FILE_BYTES as u64;
            if version.0 > limit || file.by_ref().take(limit).read_to_end(&mut bytes).is_err() {
                tracing::warn!(
                    file = name,
                    bytes = version.0,
                    "a file of the report is too large or unreadable"
                );
                self.done.insert(name, version);
                continue;
            }
            if self.send(&name, bytes).await {
                self.done.insert(name, version);
            }
        }
    }

    /// Sends a file. Returns false if the executor should try again later.
    async fn send(&self, name: &str, bytes: Vec<u8>) -> bool {
        let body = bytes::Bytes::from(self.masker.mask_file(&bytes));
        let route = format!("report/{name}");
        let response = self
            .coordinators
            .call(&route, |client, url| client.put(url).body(body.clone()));
        match response.await {
            Ok(response) if response.status().is_success() => true,
            Ok(response) => {
                let status = response.status();
                let reason = short_body(response).await;
                tracing::warn!(file = name, %status, reason, "a coordinator refused a file of the report");
                true
            }
            Err(error) => {
                tracing::debug!(file = name, error, "cannot upload a file of the report");
                false
            }
        }
    }
}

/// Opens the files that differ from the versions in `done`: first the images, then the text that shows them.
fn changed(
    folder: &Path,
    done: &BTreeMap<String, Version>,
) -> io::Result<Vec<(String, Version, File)>> {
    let folder = match Folder::open(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        opened => opened?,
    };
    let mut names = BTreeSet::new();
    for entry in folder.entries()?.take(MAX_LISTED) {
        let name = entry?.file_name().into_string().unwrap_or_default();
        if media_type(&name).is_some() {
            names.insert((name == MAIN, name));
        }
    }
    // The text is the last one, and must not be left out.
    let surplus = names.len().saturating_sub(MAX_FILES);
    let open = |(_, name): (bool, String)| {
        let file = open_file(&folder.entry(&name)).ok()?;
        let meta = file.metadata().ok()?;
        let version = (meta.len(), meta.modified().ok());
        (done.get(&name) != Some(&version)).then_some((name, version, file))
    };
    Ok(names.into_iter().skip(surplus).filter_map(open).collect())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    fn names(folder: &Path, done: &BTreeMap<String, Version>) -> Vec<String> {
        let changed = changed(folder, done).unwrap();
        changed.into_iter().map(|(name, ..)| name).collect()
    }

    #[test]
    fn links_do_not_lead_out_of_the_report() {
        let root = tempfile::tempdir().unwrap();
        let (report, other) = (root.path().join("report"), root.path().join("other"));
        fs::create_dir_all(&report).unwrap();
        fs::create_dir_all(&other).unwrap();
        fs::write(other.join("secret.md"), "s").unwrap();
        fs::write(report.join(MAIN), "# a").unwrap();
        fs::write(report.join("z.png"), "png").unwrap();
        fs::write(report.join("z.html"), "no image").unwrap();
        symlink(other.join("secret.md"), report.join("a.md")).unwrap();
        assert_eq!(names(&report, &BTreeMap::new()), ["z.png", MAIN]);
        let link = root.path().join("link");
        symlink(&other, &link).unwrap();
        assert!(changed(&link, &BTreeMap::new()).is_err());
        assert!(names(&root.path().join("absent"), &BTreeMap::new()).is_empty());
    }

    #[test]
    fn only_changed_files_are_read_again() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(MAIN), "# a").unwrap();
        let first = changed(folder.path(), &BTreeMap::new()).unwrap();
        let done = first.into_iter().map(|(name, version, _)| (name, version));
        let done: BTreeMap<_, _> = done.collect();
        assert!(names(folder.path(), &done).is_empty());
        fs::write(folder.path().join(MAIN), "# more").unwrap();
        assert_eq!(names(folder.path(), &done), [MAIN]);
    }
}
