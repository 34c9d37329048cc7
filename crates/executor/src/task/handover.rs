//! Passes files to and from a dynamic function in a running container.
//!
//! The container can replace any of its files by a link at any time. So uploads and downloads use a folder that it does not see.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use meson_core::run::LaunchKind;
use serde_json::{Value, json};

use super::retention::remove_old;
use super::{Attempt, prepare};
use crate::attempt::folder::Folder;
use crate::attempt::layout::Layout;
use crate::attempt::render::FILE_KEY;
use crate::failure::TaskFailure;
use crate::runtimes::docker::ContainerUser;
use crate::setup::storage::blocking;
use crate::task::outputs;

/// The folder for one transfer. It is deleted with this value.
pub(super) struct Handover {
    /// Its paths for the step are valid after [`Self::give`].
    pub(super) layout: Layout,
    container: Layout,
    name: String,
}

impl Handover {
    /// Returns `None` if the function is a process on the agent.
    pub(super) fn of(attempt: &Attempt<'_>, number: u64) -> Option<Self> {
        matches!(attempt.payload.spec.kind, LaunchKind::Docker { .. }).then(|| {
            let (container, name) = (attempt.layout.in_container(), number.to_string());
            let all = attempt.context.settings.sandbox.join("handover");
            let folder = all.join(uuid::Uuid::new_v4().simple().to_string());
            Self {
                layout: Layout::seen_as(
                    folder,
                    container.for_step(&container.fetched().join(&name)),
                ),
                container,
                name,
            }
        })
    }

    /// Copies a list of files from the container, and replaces their paths by those of the copies.
    pub(super) async fn take(
        &self,
        attempt: &Attempt<'_>,
        files: &mut Value,
    ) -> Result<(), TaskFailure> {
        for (index, file) in files.as_array_mut().into_iter().flatten().enumerate() {
            let Some(given) = outputs::as_file(file) else {
                continue;
            };
            let (container, path) = (self.container.clone(), given.clone());
            let folder = self.layout.root().join(index.to_string());
            let copied = blocking(move || copy(&container, &path, &folder)).await?;
            let (source, target) = copied.map_err(|error| {
                TaskFailure::bad_result(format!(
                    "cannot copy {} from the container: {error}",
                    given.display()
                ))
            })?;
            attempt.workdir.mark_stored(&source);
            file[FILE_KEY] = json!(self.layout.for_step(&target).to_string_lossy());
        }
        Ok(())
    }

    /// Moves the folder into the container.
    pub(super) fn give(&self) -> io::Result<()> {
        prepare::change_owner(self.layout.root(), ContainerUser::of_executor())?;
        let fetched = Folder::open(&self.container.fetched())?;
        fs::rename(self.layout.root(), fetched.entry(&self.name))
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        if let Err(error) = remove_old(self.layout.root()) {
            tracing::warn!(%error, "cannot delete the copy of a container's file");
        }
    }
}

/// Copies a file or folder of a container into the new `folder`. Returns the paths of the original and of the copy.
fn copy(container: &Layout, given: &Path, folder: &Path) -> io::Result<(PathBuf, PathBuf)> {
    let missing = || io::Error::other("it is not in the folder of the step");
    let source = container
        .on_agent(given)
        .and_then(|it| container.accessible(it));
    let (source, root) = (
        source.ok_or_else(missing)?,
        container.root().canonicalize()?,
    );
    let mut names = source.strip_prefix(&root).map_err(|_| missing())?.iter();
    let name = names.next_back().ok_or_else(missing)?;
    let parent = names.try_fold(Folder::open(&root)?, |above, it| {
        Folder::open(&above.entry(it))
    })?;
    fs::create_dir_all(folder)?;
    let target = folder.join(name);
    match Folder::open(&parent.entry(name)) {
        Ok(inner) => inner.copy_to(&target, &[given.to_owned()])?,
        Err(_) => crate::attempt::folder::copy_file(&parent.entry(name), &target)?,
    }
    Ok((source, target))
}
