//! Begins and ends the [observation](crate::attempt::reads) of an attempt.

use std::mem::take;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use meson_core::expression::Piece;
use meson_core::run::judge::Work;
use meson_core::run::{LaunchKind, LaunchSpec, Reads};
use meson_core::units::Timestamp;
use meson_protocol::shell;

use super::Attempt;
use super::workdir::PAUSE;
use crate::attempt::changes::WRITTEN;
use crate::attempt::reads::{Named, Setting, hiding};
use crate::failure::TaskFailure;
use crate::runtimes::reuse::files::Keeps;
use crate::setup::secrets::Secrets;
use crate::setup::storage::{blocking, now};

/// The main thread reads a log with at most this many new bytes.
const FEW_BYTES: u64 = 16 << 10;
/// The longest pause between two looks at the log.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);

/// `is_unpacked`: the working directory is not that of the last attempt.
pub(super) async fn begin(attempt: &Attempt<'_>, is_unpacked: bool) -> Result<(), TaskFailure> {
    let is_of_other_run = attempt
        .files
        .observation()
        .enter(&attempt.payload.spec.task.run);
    if let Some(home) = attempt.home.filter(|_| is_of_other_run) {
        let files = Arc::clone(attempt.files);
        if blocking(move || files.observation().forget_if_outdated()).await? {
            home.end_process();
        }
    }
    let begun = attempt
        .files
        .observation()
        .begin(attempt.layout, attempt.workdir.follows());
    begun.map_err(|error| {
        TaskFailure::infrastructure(format!(
            "cannot create the log of the observer: {error}; check the disk of the agent"
        ))
    })?;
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
    let mut own = Vec::from_iter(own.into_iter().flatten().map(Path::to_owned));
    let is_plain = *context
        .has_plain_paths
        .get_or_init(|| own.iter().all(|it| is_plain(it)));
    let layout = attempt.layout.of_step(spec);
    let mut work = vec![layout.for_step(&layout.work())];
    own.push(layout.root().to_owned());
    // The working directory of a process has no links.
    if !(is_plain && attempt.is_in_sandbox) {
        for paths in [&mut own, &mut work] {
            let real = Vec::from_iter(paths.iter().filter_map(|it| it.canonicalize().ok()));
            paths.extend(real);
        }
    }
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
        is_gang: spec.hosts.len() > 1,
        is_resumed: has_checkpoint,
        original: attempt.workdir.original(),
        has_old_files: spec.given.is_some(),
        is_real_folder: attempt.workdir.is_by_ticket(),
        work: work.iter().map(|it| it.display().to_string()).collect(),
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

fn is_plain(path: &Path) -> bool {
    path.canonicalize().ok().is_none_or(|it| it == path)
}

/// Reads the log while the step runs, so that it stays short, and the working directory learns of each entry in time.
pub(super) async fn follow(attempt: &Attempt<'_>, setting: &Setting) -> ! {
    let pause = if attempt.workdir.follows() {
        PAUSE
    } else {
        FOLLOW_EVERY
    };
    tokio::time::sleep(pause).await;
    loop {
        let change = attempt
            .context
            .changes
            .next(&attempt.layout.reads(), WRITTEN, FOLLOW_EVERY);
        if !catch_up(attempt, setting, false).await {
            change.await;
        }
        tokio::time::sleep(pause).await;
    }
}

/// Reads the new entries. With `is_last`, the step has ended. Returns whether another call is due, even without any.
pub(super) async fn catch_up(attempt: &Attempt<'_>, setting: &Setting, is_last: bool) -> bool {
    loop {
        let backlog = attempt.files.observation().backlog();
        let has_read = match backlog {
            0 => false,
            1..=FEW_BYTES => attempt.files.observation().follow(setting),
            _ => {
                let (files, setting) = (Arc::clone(attempt.files), setting.clone());
                blocking(move || files.observation().follow(&setting))
                    .await
                    .unwrap_or(false)
            }
        };
        let is_done = !has_read || backlog <= FEW_BYTES;
        let is_due = attempt.workdir.follow(attempt, is_last && is_done).await;
        if is_done {
            return is_due;
        }
    }
}

/// Fails a function that has looked for an unsent path of the project, and has not created it.
pub(super) fn check_missed(attempt: &Attempt<'_>) -> Result<(), TaskFailure> {
    let observation = attempt.files.observation();
    let mut missed = observation.missed();
    match missed.find(|it| !attempt.layout.work().join(it).exists()) {
        Some(path) => Err(TaskFailure::permanent(format!(
            "the function has looked for {path} of your project, which steps do not get; add files=[{path:?}] to the step, \
             or pass it as an argument of the type pathlib.Path"
        ))),
        None => Ok(()),
    }
}

/// Returns the record for a checkpoint, or for the end of the attempt.
pub(super) async fn reads(
    attempt: &Attempt<'_>,
    secrets: &Secrets,
    setting: Setting,
    work: Work,
) -> Option<Reads> {
    attempt.context.settings.observes.then_some(())?;
    let (files, spec) = (Arc::clone(attempt.files), &attempt.payload.spec);
    let is_quick =
        work == Work::Result && setting.named.is_empty() && files.observation().is_unchanged();
    let key = setting.key.clone();
    let read = move || files.observation().reads(&setting, work);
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
    let values = secrets.variables().values();
    reads.secrets = values
        .filter_map(|it| Some(key.as_ref()?.digest(it.expose())))
        .collect();
    if spec.uses_secrets && reads.names().any(|it| secrets.are_in(it)) {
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

pub(super) fn is_python(spec: &LaunchSpec) -> bool {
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
    // With these, it does not import `sitecustomize`.
    let option = words.get(1).map(|it| &it.0[..]);
    matches!(first, Some([Piece::Text(name)]) if name == "python3" || name == "python")
        && !matches!(option, Some([Piece::Text(it)]) if it.starts_with('-') && it.contains(['I', 'E', 'S']))
}
