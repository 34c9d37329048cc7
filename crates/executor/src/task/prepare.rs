//! Prepares an attempt: creates its folder, and downloads the files of the workflow and the inputs.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use meson_artifacts::SharedFolder;
use meson_core::expression::ArtifactRef;
use meson_protocol::task::TaskPayload;
use nix::unistd::Uid;

use super::{Context, parts};
use crate::coordinators::Coordinators;
use crate::docker::ContainerUser;
use crate::environment::{input_file, long_values, values_file};
use crate::failure::TaskFailure;
use crate::layout::Layout;
use crate::python::{self, IMPORT_PATH};
use crate::render::{LocalArtifacts, as_file, key, with_paths};
use crate::storage::{blocking, open_directly};
use crate::transfers::Inputs;

/// The time limit for the preparation, unless the timeout of the step is longer.
pub const TIME_LIMIT: Duration = Duration::from_secs(3_600);

/// Creates an empty folder. Task ids are unique, so an existing folder belongs to an executor that has died. It is
/// deleted.
///
/// # Errors
/// An error of the file system.
pub fn empty_folder(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => fs::create_dir_all(path),
    }
}

/// Creates the folders of an attempt, and the files that the step may write.
///
/// # Errors
/// An error of the file system.
pub fn create_folders(layout: &Layout) -> io::Result<()> {
    empty_folder(layout.root())?;
    for folder in [
        layout.work(),
        layout.inputs(),
        layout.artifacts(),
        layout.report(),
    ] {
        fs::create_dir_all(folder)?;
    }
    fs::write(layout.output(), "")?;
    fs::write(layout.progress(), "")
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

/// Changes the owner of a file, or of a folder and its content. Does not follow links.
fn change_owner(path: &Path, user: ContainerUser) -> io::Result<()> {
    lchown(path, Some(user.uid), Some(user.gid))?;
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            change_owner(&entry?.path(), user)?;
        }
    }
    Ok(())
}

/// Downloads the files of the workflow and the inputs. Returns the paths of the artifacts, and the Python packages if
/// there are some. They must be kept until the end of the process.
///
/// # Errors
/// A download failed.
pub async fn download(
    context: &Arc<Context>,
    payload: &TaskPayload,
    layout: &Layout,
    coordinators: &Coordinators,
) -> Result<(LocalArtifacts, Option<SharedFolder>), TaskFailure> {
    let spec = &payload.spec;
    if let Some(digest) = &payload.bundle {
        context
            .storage
            .unpack_bundle(digest, coordinators, &layout.work())
            .await?;
    }
    if let Some(files) = &spec.files {
        keep_only(&layout.work(), Path::new(""), files).map_err(|error| {
            TaskFailure::infrastructure(format!("cannot prepare the files of the step: {error}"))
        })?;
    }
    let (artifacts, shared) = download_artifacts(context, payload, layout, coordinators).await?;
    let step_layout = layout.of_step(spec);
    let values = values_file(spec, &artifacts, &step_layout)?;
    let mut files = vec![(layout.values(), values)];
    for (name, text) in long_values(spec, &artifacts, &step_layout)? {
        files.push((layout.inputs().join(name), text));
    }
    for (name, value) in &spec.inputs {
        if as_file(value).is_none() {
            let json = with_paths(value, &artifacts, &step_layout)?.to_string();
            files.push((layout.inputs().join(input_file(name)), json));
        }
    }
    for (file, text) in files {
        fs::write(&file, text).map_err(|error| {
            TaskFailure::infrastructure(format!("cannot write {}: {error}", file.display()))
        })?;
    }
    Ok((artifacts, shared))
}

/// Deletes the other files below `folder`, so that the result of the step cannot depend on them. `at` is the path of
/// `folder` in the bundle.
fn keep_only(folder: &Path, at: &Path, files: &[String]) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = at.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            keep_only(&entry.path(), &name, files)?;
        } else if name != Path::new(IMPORT_PATH) && !files.iter().any(|it| Path::new(it) == name) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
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

/// Downloads each artifact to its own folder, because two artifacts may have the same name.
async fn download_artifacts(
    context: &Arc<Context>,
    payload: &TaskPayload,
    layout: &Layout,
    coordinators: &Coordinators,
) -> Result<(LocalArtifacts, Option<SharedFolder>), TaskFailure> {
    let inputs = Inputs::new(coordinators, &payload.grants, &payload.spec.owner);
    let store = open_directly(&payload.store)?;
    let mut local = LocalArtifacts::default();
    #[expect(
        clippy::disallowed_methods,
        reason = "the cache compares this time with those of files, which come from the same clock"
    )]
    let now = SystemTime::now();
    let (packages, mut shared) = (python::packages(&payload.spec), None);
    let all = payload.spec.artifacts();
    let whole = |it: &ArtifactRef| it.as_part().map_or_else(|| it.clone(), |(whole, _)| whole);
    let files: BTreeMap<_, _> = all.iter().map(whole).map(|it| (key(&it), it)).collect();
    for (index, artifact) in files.into_values().enumerate() {
        let name = file_name(&artifact)?;
        let path = layout.inputs().join(index.to_string()).join(name);
        let storage = &context.storage;
        if packages.as_ref() == Some(&artifact) {
            let folder = match &store {
                Some(store) => storage.share(store, &artifact, now).await?,
                None => storage.share(&inputs, &artifact, now).await?,
            };
            local.paths.insert(key(&artifact), folder.path().to_owned());
            shared = Some(folder);
            continue;
        }
        match &store {
            Some(store) => storage.fetch(store, &artifact, &path, now).await?,
            None => storage.fetch(&inputs, &artifact, &path, now).await?,
        }
        local.paths.insert(key(&artifact), path);
    }
    for artifact in &all {
        if let Some((whole, pointer)) = artifact.as_part() {
            let (path, pointer) = (local.path(&whole)?.to_owned(), pointer.to_owned());
            let for_step = layout.of_step(&payload.spec).for_step(&path);
            let part = blocking(move || parts::read(&path, &for_step, &pointer)).await??;
            local.parts.insert(key(artifact), part);
        }
    }
    Ok((local, shared))
}

/// Returns the name of an artifact if it is a file name. The name may come from a step, so it must not lead to another
/// folder.
fn file_name(artifact: &ArtifactRef) -> Result<&str, TaskFailure> {
    let name = artifact.name.as_str();
    if Path::new(name).file_name().is_some_and(|file| file == name) && !name.contains('\0') {
        Ok(name)
    } else {
        Err(TaskFailure::permanent(format!(
            "cannot use artifact {name:?} ({}): its name is not a file name; rename it in the step that produces it",
            artifact.digest
        )))
    }
}

#[cfg(test)]
mod tests {
    use meson_core::units::Bytes;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_long_preparation_is_an_infrastructure_failure() {
        let preparation = std::future::pending::<Result<(), TaskFailure>>();
        let failure = within(TIME_LIMIT, preparation).await.unwrap_err().0;
        assert_eq!(failure.class, meson_core::run::FailureClass::Infrastructure);
        assert!(failure.retryable && failure.message.contains("60 minutes"));
    }

    #[test]
    fn artifact_names_cannot_lead_to_another_folder() {
        let named = |name: &str| ArtifactRef {
            name: name.to_owned(),
            digest: String::new(),
            bytes: Bytes(0),
            directory: false,
        };
        assert_eq!(file_name(&named("model.bin")).unwrap(), "model.bin");
        for bad in ["", ".", "..", "a/b", "../x", "/etc/passwd", "x/"] {
            assert!(file_name(&named(bad)).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn a_cached_step_finds_only_its_own_files() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        fs::create_dir(path("lib")).unwrap();
        for file in ["fit.py", "lib/a.py", "lib/b.py", "b.py"] {
            fs::write(path(file), "").unwrap();
        }
        let files = ["fit.py", "lib/b.py"].map(str::to_owned);
        keep_only(folder.path(), Path::new(""), &files).unwrap();
        let left = ["fit.py", "lib/a.py", "lib/b.py", "b.py"].map(|file| path(file).exists());
        assert_eq!(left, [true, false, true, false]);
    }

    #[test]
    fn files_of_a_dead_executor_are_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let layout = Layout::on_host(folder.path().join("t"));
        create_folders(&layout).unwrap();
        fs::write(layout.output(), "a=1\n").unwrap();
        create_folders(&layout).unwrap();
        assert_eq!(fs::read(layout.output()).unwrap(), b"");
    }
}
