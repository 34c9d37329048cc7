//! Begins and ends the [observation](crate::attempt::reads) of an attempt.

use std::mem::take;
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use meson_core::expression::Piece;
use meson_core::run::judge::Work;
use meson_core::run::{LaunchKind, LaunchSpec, Reads};
use meson_core::units::Timestamp;
use meson_protocol::shell;

use super::Attempt;
use crate::attempt::masking::Masker;
use crate::attempt::reads::{Named, Setting, hiding};
use crate::failure::TaskFailure;
use crate::runtimes::reuse::files::Keeps;
use crate::setup::storage::{blocking, now};

/// `is_unpacked`: the working directory is not that of the last attempt.
pub(super) async fn begin(attempt: &Attempt<'_>, is_unpacked: bool) -> Result<(), TaskFailure> {
    let is_of_other_run = attempt
        .files
        .observation()
        .enter(&attempt.payload.spec.task.run);
    if let Some(home) = attempt.home.filter(|_| is_of_other_run) {
        let files = Arc::clone(attempt.files);
        if blocking(move || files.observation().forget_if_outdated(&files.layout)).await? {
            home.end_process();
        }
    }
    let is_watched = attempt.files.keeps == Keeps::Process && !is_unpacked;
    if attempt.payload.bundle.is_none() || is_watched || !attempt.context.settings.observes {
        return Ok(());
    }
    let (files, watcher) = (
        Arc::clone(attempt.files),
        Arc::clone(&attempt.context.watcher),
    );
    let watch = move || files.observation().watch(&watcher, &files.layout);
    match attempt.files.is_small() {
        true => watch(),
        false => blocking(watch).await?,
    }
    Ok(())
}

/// Must be called before the step starts, because a deployment can replace the variables.
pub(super) async fn setting(attempt: &Attempt<'_>) -> Setting {
    let (context, spec) = (attempt.context, &attempt.payload.spec);
    let (settings, is_container) = (
        &context.settings,
        matches!(spec.kind, LaunchKind::Docker { .. }),
    );
    let data = settings.shells.as_deref().and_then(Path::parent);
    let own = [
        Some(&*settings.sandbox),
        Some(&settings.cache),
        settings.lasting_cache.as_deref(),
        data,
    ];
    let has_checkpoint = spec
        .checkpoint
        .as_ref()
        .is_some_and(|it| !it.folders.is_empty());
    let since = now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let own = Vec::from_iter(own.into_iter().flatten().map(Path::to_owned));
    let shell = context.inherited.shell(&spec.task.run, settings);
    let key = attempt.payload.name_key.clone();
    // A check needs the key, and runs in no container.
    let has_outside = !is_container && (shell.is_some() || key.is_some());
    let mut named = Named::of(spec, &own);
    if let Some(key) = key.clone().filter(|_| has_outside && !named.is_empty()) {
        let stamped = blocking(move || named.with_stamps(&key));
        named = stamped.await.unwrap_or_default();
    }
    Setting {
        is_python: is_python(spec),
        is_partial: has_checkpoint || spec.given.is_some() || spec.hosts.len() > 1,
        is_in_place: attempt.workdir.in_place().is_some(),
        started_at: Timestamp(since.as_millis() as u64),
        shell: shell.filter(|_| !is_container),
        has_outside,
        named,
        own,
        key,
        has_secrets: spec.uses_secrets,
    }
}

/// Returns the record for a checkpoint, or for the end of the attempt.
pub(super) async fn reads(
    attempt: &Attempt<'_>,
    secrets: &Masker,
    setting: Setting,
    work: Work,
) -> Option<Reads> {
    attempt.context.settings.observes.then_some(())?;
    let (files, spec) = (Arc::clone(attempt.files), &attempt.payload.spec);
    let is_quick = work == Work::Result
        && setting.named.is_empty()
        && files.observation().is_unchanged(&files.layout);
    let read = move || files.observation().reads(&files.layout, &setting, work);
    let mut reads = match is_quick {
        true => read(),
        false => blocking(read).await.ok()?,
    };
    if attempt.workdir.forbids_reuse() {
        reads.add_unlisted_data();
    }
    // The key of the step has these.
    reads.variables.retain(|it| !spec.env.contains_key(it));
    if spec.options.unobserved {
        reads.parameters.insert(Reads::ALL.to_owned());
    }
    hide_names(attempt, &mut reads);
    if spec.uses_secrets && reads.names().any(|it| secrets.has_value(it)) {
        return Some(reads.without_names());
    }
    Some(reads.within_limit())
}

fn hide_names(attempt: &Attempt<'_>, reads: &mut Reads) {
    let (spec, key) = (&attempt.payload.spec, attempt.payload.name_key.as_ref());
    let parameters = || spec.params.iter().map(|it| it.0).chain(&spec.unused_params);
    let is_parameter = |name: &str| parameters().any(|it| Reads::variable_of(it) == name);
    reads.parameters = hiding::names(take(&mut reads.parameters), key, is_parameter);
    // Without a key, the judge needs the names of the variables that are set.
    let folder = attempt.context.settings.shells.as_deref();
    let shell = folder.filter(|_| key.is_none());
    let shell = shell.and_then(|it| shell::Version::load(it, &reads.shell));
    let is_set = |name: &str| shell.as_ref().is_some_and(|it| it.has(name));
    reads.variables = hiding::names(take(&mut reads.variables), key, is_set);
}

fn is_python(spec: &LaunchSpec) -> bool {
    let words = match &spec.kind {
        LaunchKind::Function(_) => return true,
        LaunchKind::Argv(words) => words,
        LaunchKind::Docker {
            entrypoint: Some(words),
            ..
        } if spec.image.is_some() => words,
        _ => return false,
    };
    let first = words.first().map(|it| &it.0[..]);
    matches!(first, Some([Piece::Text(name)]) if name == "python3" || name == "python")
}
