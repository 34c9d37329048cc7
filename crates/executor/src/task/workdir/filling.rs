//! Adds the data and the files of earlier scripts to the copy of the project.

use std::io;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use meson_core::definition::{KEPT_CHANGES, KEPT_FILES};

use super::earlier::Earlier;
use super::settings::Settings;
use super::{failure, invalid, placing, written};
use crate::attempt::masking::Masker;
use crate::attempt::render::{LocalArtifacts, as_file};
use crate::failure::TaskFailure;
use crate::setup::storage::{blocking, now};
use crate::task::Attempt;

/// Adds the kept files of an earlier attempt. The `linked` data stays as it is.
pub(super) async fn give_back(
    attempt: &Attempt<'_>,
    local: &LocalArtifacts,
    linked: Vec<PathBuf>,
    masker: &Masker,
) -> Result<(), TaskFailure> {
    let (spec, log) = (&attempt.payload.spec, &attempt.logs.stderr);
    let (layout, earlier) = (
        attempt.layout.of_step(spec),
        Earlier::of_itself(spec, local)?,
    );
    log.note("starting with the kept files of an earlier attempt, which may be half written");
    let applied = blocking(move || earlier.apply(&layout, &linked, &[], now()));
    let notes = applied.await?.map_err(failure)?;
    notes.iter().for_each(|it| log.note(&masker.mask(it)));
    Ok(())
}

/// Returns the data that stays elsewhere, with its paths on the agent.
pub(super) async fn fill(
    attempt: &Attempt<'_>,
    local: &LocalArtifacts,
    settings: &Settings,
    masker: &Masker,
) -> Result<Vec<(PathBuf, PathBuf)>, TaskFailure> {
    let (spec, log) = (&attempt.payload.spec, &attempt.logs.stderr);
    let (layout, mut own, mut linked) = (attempt.layout.of_step(spec), Vec::new(), Vec::new());
    for (name, input) in &settings.data {
        let artifact = spec.inputs.get(input).and_then(as_file);
        let artifact = artifact.ok_or_else(|| invalid(format!("input {input} is not a file")))?;
        let (path, shown) = (local.path(&artifact)?, name.display());
        if artifact.name == KEPT_FILES && path.join(name).exists() {
            log.note(&format!(
                "`data` puts the {shown} of an earlier script at {shown}/{shown}; remove it from `data` to find it at {shown}"
            ));
        }
        if placing::is_own(&layout, path).map_err(failure)? {
            own.push((name.clone(), path.to_owned()));
            continue;
        }
        if path.is_dir() {
            log.note(&format!("{shown} is a link to shared data; `find` and `os.walk` enter it only if they start at {shown}/"));
        }
        let link = placing::clear(&layout.work(), name).map_err(failure)?;
        symlink(layout.for_step(path), link).map_err(failure)?;
        linked.push((name.clone(), path.to_owned()));
    }
    let checkpoint = settings.checkpoint.clone();
    let reserved = Vec::from_iter(
        linked
            .iter()
            .map(|it| it.0.clone())
            .chain(checkpoint.clone()),
    );
    let (earlier, has_project) = (Earlier::of(spec, local)?, attempt.files.has_project());
    let data = Vec::from_iter(settings.data.keys().cloned());
    let filled = blocking(move || {
        // The files of a large project are backdated already, and another change would discard them.
        if !has_project {
            written::backdate(&layout.work())?;
        }
        for (name, path) in &own {
            placing::move_in(&layout, path, name)?;
            written::backdate(&layout.work().join(name))?;
        }
        if let Some(name) = checkpoint {
            placing::move_in(&layout, &layout.checkpoint(), &name)?;
        }
        let notes = earlier.apply(&layout, &reserved, &data, now())?;
        for (name, _) in own.iter().filter(|it| it.1.ends_with(KEPT_FILES)) {
            placing::delete_file(&layout.work(), &name.join(KEPT_CHANGES))?;
        }
        io::Result::Ok(notes)
    });
    filled
        .await?
        .map_err(failure)?
        .iter()
        .for_each(|it| log.note(&masker.mask(it)));
    Ok(linked)
}
