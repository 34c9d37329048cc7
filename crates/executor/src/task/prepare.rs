//! Prepares an attempt: creates its folder, and downloads the files of the workflow and the inputs.

use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meson_artifacts::bundle;
use meson_artifacts::project::Index;
use nix::unistd::Uid;

use super::inputs::{Provided, folders, provide};
use super::{Attempt, checkpoints, gathered, observing, project};
use crate::attempt::layout::{EXCEPTION, Layout, SOCKET, WARNING};
use crate::attempt::render::{ResultFiles, as_file, with_paths};
use crate::environment::{input_file, long_values, values_file};
use crate::failure::TaskFailure;
use crate::runtimes::docker::ContainerUser;
use crate::setup::secrets::Secrets;
use crate::setup::storage::{blocking, not_unpacked};

pub(super) fn no_folder(folder: &Path, error: &io::Error) -> TaskFailure {
    TaskFailure::infrastructure(format!(
        "cannot create the task folder {}: {error}; check the disk of the agent",
        folder.display()
    ))
}

/// Lets a container read the files of its attempt, and write those that a step may write. The task folder itself still
/// belongs to the executor. Must be called before the container starts.
///
/// # Errors
/// An error of the file system.
pub fn open_to_container(layout: &Layout, user: ContainerUser) -> io::Result<()> {
    let writable = [
        (layout.work(), 0o777),
        (layout.artifacts(), 0o777),
        (layout.report(), 0o777),
        (layout.training(), 0o777),
        (layout.checkpoint(), 0o777),
        (layout.output(), 0o666),
        (layout.progress(), 0o666),
    ];
    for (path, mode) in &writable {
        // Docker may map the user to another one, so it is not enough to change the owner.
        fs::set_permissions(path, fs::Permissions::from_mode(*mode))?;
    }
    if Uid::effective().is_root() {
        // The files in an input may be readable for their owner only.
        change_owner(&layout.inputs(), user)?;
        change_owner(&layout.values(), user)?;
        for (path, _) in &writable {
            change_owner(path, user)?;
        }
    }
    Ok(())
}

/// Lets a container use the further files that the Python package needs. Must be called before the container starts.
pub(super) fn open_to_python(layout: &Layout) -> io::Result<()> {
    let [socket, exception, warning] =
        [SOCKET, EXCEPTION, WARNING].map(|it| layout.root().join(it));
    fs::write(&exception, "")?;
    fs::write(&warning, "")?;
    for folder in [layout.scratch(), layout.fetched()] {
        fs::create_dir_all(&folder)?;
        fs::set_permissions(folder, fs::Permissions::from_mode(0o777))?;
    }
    for file in [socket, exception, warning, layout.reads()]
        .iter()
        .filter(|it| it.exists())
    {
        fs::set_permissions(file, fs::Permissions::from_mode(0o666))?;
    }
    Ok(())
}

/// Changes the owner of a file, or of a folder and its content. Does not follow links.
pub(super) fn change_owner(path: &Path, user: ContainerUser) -> io::Result<()> {
    lchown(path, Some(user.uid), Some(user.gid))?;
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            change_owner(&entry?.path(), user)?;
        }
    }
    Ok(())
}

/// Downloads the files of the workflow and the inputs.
pub(super) async fn download(
    attempt: &Attempt<'_>,
    secrets: &Secrets,
) -> Result<Provided, TaskFailure> {
    let Attempt {
        context,
        payload,
        layout,
        coordinators,
        ..
    } = attempt;
    let spec = &payload.spec;
    if let Some(shared) = attempt.shared.cloned() {
        blocking(move || shared.create()).await??;
    }
    let inputs = attempt.home.map(|_| folders(attempt)).unwrap_or_default();
    if !attempt.files.reset_quickly() {
        let (files, inputs) = (Arc::clone(attempt.files), inputs.clone());
        let reset = blocking(move || files.reset(&inputs)).await?;
        reset.map_err(|error| no_folder(layout.root(), &error))?;
    }
    let is_unpacked = !attempt.files.has_bundle();
    if is_unpacked && let Some(digest) = &payload.bundle {
        let bytes = context.storage.bundle(digest, coordinators).await?;
        let failed = |error: meson_artifacts::Error| not_unpacked(digest, &error);
        let (index, work) = (Index::decode(&bytes).map_err(failed)?, layout.work());
        match index {
            Some(index) => Box::pin(project::unpack(attempt, digest, index)).await?,
            None => blocking(move || bundle::unpack_in_place(&bytes, &work))
                .await?
                .map_err(failed)?,
        }
    }
    let mut provided = provide(attempt, secrets).await?;
    Box::pin(gathered::provide(attempt, secrets, &mut provided)).await?;
    provided.curves = checkpoints::restore(attempt).await?;
    if !attempt.files.knows(&inputs) {
        let kept = Arc::clone(attempt.files);
        blocking(move || kept.remember(&inputs)).await?;
    }
    let artifacts = &provided.local;
    let step_layout = layout.of_step(spec);
    let values = values_file(spec, artifacts, &step_layout)?;
    let write = |file: &Path, text: &str, form: fn(&ResultFiles) -> &Path| {
        artifacts.write(file, text, form).map_err(|error| {
            TaskFailure::infrastructure(format!("cannot write {}: {error}", file.display()))
        })
    };
    write(&layout.values(), &values, |it| &it.for_library)?;
    for (name, text) in long_values(spec, artifacts, &step_layout)? {
        write(&layout.inputs().join(name), &text, |it| &it.with_paths)?;
    }
    for (name, value) in spec.inputs.iter() {
        if as_file(value).is_none() {
            let json = with_paths(value, artifacts, &step_layout)?.to_string();
            write(&layout.inputs().join(input_file(name)), &json, |it| {
                &it.with_paths
            })?;
        }
    }
    if let Some(shared) = attempt.shared.cloned() {
        let opened = blocking(move || shared.open_to_group()).await?;
        opened.map_err(|error| no_folder(layout.root(), &error))?;
    }
    attempt.workdir.prepare(attempt, artifacts, secrets).await?;
    observing::begin(attempt, is_unpacked).await?;
    Ok(provided)
}

/// Cancels a preparation after `limit`, so that another agent can try it.
///
/// # Errors
/// The preparation failed, or it took too long.
pub async fn within<T>(
    limit: Duration,
    preparation: impl Future<Output = Result<T, TaskFailure>>,
) -> Result<T, TaskFailure> {
    let prepared = tokio::time::timeout(limit, preparation).await;
    prepared.unwrap_or_else(|_| {
        let minutes = limit.as_secs() / 60;
        Err(TaskFailure::infrastructure(format!(
            "cannot prepare the step: the download of its files and inputs took longer than {minutes} minutes; check \
             that the agent can reach the coordinators and the artifact store"
        )))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_long_preparation_is_an_infrastructure_failure() {
        let preparation = std::future::pending::<Result<(), TaskFailure>>();
        let limit = meson_core::run::limits::preparation(None).to_std();
        let failure = within(limit, preparation).await.unwrap_err().0;
        assert_eq!(failure.class, meson_core::run::FailureClass::Infrastructure);
        assert!(failure.retryable && failure.message.contains("60 minutes"));
    }
}
