//! The working directory of a step: fills it, keeps written files, and names the others.
//!
//! A script starts from the project, its data, and the [`changes`] of [`earlier`] scripts, in this order. One that resumes by itself
//! then gets its own earlier files. A script that runs [`in_place`] gets none of these. [`following`] watches what a script does there.

mod authorship;
mod changes;
mod differences;
mod earlier;
mod filling;
mod following;
mod in_place;
mod keeping;
mod placing;
mod settings;
mod written;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use meson_artifacts::Links;
use meson_core::definition::{InPlace, WORKDIR};
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_protocol::real_folder::Ticket;

use self::authorship::Authorship;
use self::differences::Differences;
use self::following::Follower;
pub(super) use self::following::PAUSE;
use self::in_place::Presence;
use self::settings::Settings;
use self::written::{Files, Roots};
use super::{Attempt, exchange};
use crate::attempt::layout::Layout;
use crate::attempt::render::{LocalArtifacts, Quoting, render};
use crate::failure::TaskFailure;
use crate::mutex::lock;
use crate::setup::secrets::Secrets;
use crate::setup::storage::blocking;

/// The name of the checkpoint's folder among them, unless the step has chosen one.
const CHECKPOINT: &str = "meson-checkpoint";
/// A listing of this many entries is faster than the change to another thread.
const FEW_ENTRIES: usize = 64;
const OTHER_RUN: &str = "shares its folder with another run, so their files and curves may be mixed; let them take turns, or run in a copy";

/// The directory before the process starts.
#[derive(Debug)]
struct Start {
    keep: Vec<PathBuf>,
    data: Vec<PathBuf>,
    needs_files: bool,
    roots: Roots,
    files: Files,
}

#[derive(Debug, Default)]
pub(super) struct Workdir {
    start: OnceLock<Start>,
    /// The folder of the user in which the process runs instead.
    in_place: OnceLock<InPlace>,
    presence: OnceLock<Presence>,
    /// Whether that folder replaces the copy that the step requests.
    is_by_ticket: bool,
    /// Whether another command has the folder that its client has offered.
    is_displaced: bool,
    /// The list of the files that runs have written there.
    outputs: OnceLock<PathBuf>,
    /// That of a client that waits on this machine.
    pub(super) umask: Option<u32>,
    follower: OnceLock<Arc<Mutex<Follower>>>,
    /// Its files in that folder, and why they may not be all.
    authored: OnceLock<(Files, Option<String>)>,
    /// The path of the checkpoint's folder in the directory, if the step has chosen one.
    pub(super) checkpoint: OnceLock<PathBuf>,
    /// The names of the written files that are not kept, because they have a secret.
    with_secrets: OnceLock<BTreeSet<PathBuf>>,
    /// The files and folders that are in the store.
    stored: Mutex<Vec<PathBuf>>,
}

fn failure(error: io::Error) -> TaskFailure {
    TaskFailure::infrastructure(format!("cannot use the working directory: {error}"))
}

async fn list(roots: &Roots) -> Result<Files, TaskFailure> {
    if let Ok(files) = written::list(roots, FEW_ENTRIES) {
        return Ok(files);
    }
    let roots = Arc::clone(roots);
    let files = blocking(move || written::list(&roots, usize::MAX));
    files.await?.map_err(failure)
}

fn invalid(cause: String) -> TaskFailure {
    TaskFailure::permanent(format!("cannot use {WORKDIR}: {cause}; correct it"))
}

/// Returns whether a step needs neither the files of its workflow nor those of earlier attempts.
pub(super) fn runs_in_place(spec: &LaunchSpec) -> bool {
    spec.workdir
        .as_ref()
        .is_some_and(|it| it.in_place.is_some())
}

/// Adds a warning about the step to its run, or else to its log. A shell script may read the log of a command.
async fn warn(attempt: &Attempt<'_>, text: &str, secrets: &Secrets) {
    let text = format!("step {} {text}", attempt.payload.spec.task.step);
    let text = secrets.masker().mask(&text);
    if !Box::pin(exchange::warn(attempt, text.clone(), secrets)).await {
        attempt.logs.stderr.note(&text);
    }
}

impl Workdir {
    /// Lets a command run in the folder of its user, if its client waits for it and no other command runs there.
    pub(super) fn choose(spec: &mut LaunchSpec, settings: &crate::settings::Settings) -> Self {
        let mut own = Self::default();
        let Some((workdir, shells)) = spec.workdir.as_mut().zip(settings.shells.as_ref()) else {
            return own;
        };
        let Some(Ticket {
            folder,
            outputs,
            umask,
        }) = Ticket::take(shells, &spec.task.run)
        else {
            return own;
        };
        (own.outputs, own.umask) = (outputs.into(), Some(umask));
        if workdir.in_place.is_some() || spec.given.is_some() {
            return own;
        }
        match Presence::show(&folder, &spec.task.run) {
            Some(presence) if presence.sees_other_run() => own.is_displaced = true,
            presence => {
                (workdir.in_place, spec.options.cold, own.is_by_ticket) =
                    (Some(folder), true, true);
                own.presence = presence.map(OnceLock::from).unwrap_or_default();
            }
        }
        own
    }

    pub(super) fn is_by_ticket(&self) -> bool {
        self.is_by_ticket
    }

    /// Fills the directory, and remembers the files that the step has not written.
    pub(super) async fn prepare(
        &self,
        attempt: &Attempt<'_>,
        local: &LocalArtifacts,
        secrets: &Secrets,
    ) -> Result<(), TaskFailure> {
        let (spec, masker) = (&attempt.payload.spec, &secrets.masker());
        let layout = attempt.layout.of_step(spec);
        let requested = match (&spec.workdir, spec.env.get(WORKDIR)) {
            (None, Some(text)) => {
                let text = render(text, Quoting::Plain, local, &layout)?;
                let expected = |it| format!(r#"it must be JSON like {{"keep": ["out"]}}: {it}"#);
                Some(serde_json::from_str(&text).map_err(|it| invalid(expected(it)))?)
            }
            (typed, _) => typed.clone(),
        };
        let is_requested = requested.is_some();
        if is_requested && attempt.home.is_some() {
            return Err(invalid("the step is warm".into()));
        }
        let mut settings = Settings::of(requested.unwrap_or_default()).map_err(invalid)?;
        if let Some(folder) = settings.in_place.take() {
            return Box::pin(self.enter(attempt, folder, settings, secrets)).await;
        }
        let mut roots = vec![(PathBuf::new(), layout.work())];
        let mut differences = None;
        if self.is_displaced {
            attempt
                .logs
                .stderr
                .note("running in a copy, because another command runs in your folder");
        }
        if is_requested {
            let words = match &spec.kind {
                LaunchKind::Argv(words)
                | LaunchKind::Docker {
                    entrypoint: Some(words),
                    ..
                } => &words[..],
                _ => &[],
            };
            let words = words
                .iter()
                .filter_map(|it| render(it, Quoting::Plain, local, &layout).ok());
            let library = attempt.context.settings.library();
            differences = Differences::take(&layout, &settings, words.collect(), library);
            roots.extend(Box::pin(filling::fill(attempt, local, &settings, masker)).await?);
        }
        // The listing of the bundle already has all files.
        let is_listed = attempt.files.has_bundle() && !is_requested;
        let listed = match is_listed {
            true => Ok(Files::new()),
            false => list(&roots.as_slice().into()).await,
        };
        let mut files = match listed {
            // Only a note in the log depends on the listing.
            Err(_) if settings.keep.is_empty() => return Ok(()),
            files => files?,
        };
        let mut restored = None;
        // Earlier attempts have written the restored files, so they count as new.
        if spec.given.is_some() {
            let linked = roots[1..].iter().map(|it| it.0.clone()).collect();
            Box::pin(filling::give_back(attempt, local, linked, masker)).await?;
            let now = restored.insert(list(&roots.as_slice().into()).await?);
            // Since the earlier run, the user may have corrected them.
            if let Some(warning) =
                differences::replaced(&files, now).filter(|_| spec.task.attempt.0 == 1)
            {
                warn(attempt, &warning, secrets).await;
            }
        }
        if let Some(mut differences) = differences {
            differences.begin(restored.as_ref().unwrap_or(&files));
            self.set_follower(Follower::Copy(Box::new(differences)));
        }
        if let Some(name) = settings.checkpoint {
            files.retain(|it, _| !it.starts_with(&name));
            self.checkpoint.get_or_init(|| name);
        } else if !settings.keep.is_empty() {
            roots.push((CHECKPOINT.into(), layout.checkpoint()));
        }
        let (keep, roots) = (settings.keep, roots.into());
        self.start.get_or_init(|| Start {
            keep,
            data: settings.data.into_keys().collect(),
            needs_files: settings.needs_files,
            roots,
            files,
        });
        Ok(())
    }

    /// Lets the step run in a folder of the user. Only the paths to keep are listed.
    async fn enter(
        &self,
        attempt: &Attempt<'_>,
        folder: InPlace,
        settings: Settings,
        secrets: &Secrets,
    ) -> Result<(), TaskFailure> {
        let spec = &attempt.payload.spec;
        // The executor reads there, and a container must not choose a folder of the agent.
        if matches!(spec.kind, LaunchKind::Docker { .. }) {
            return Err(invalid("a container cannot run in place".into()));
        }
        in_place::check(&folder, attempt.context.host()).map_err(TaskFailure::permanent)?;
        if self.outputs.get().is_some() {
            self.set_follower(Follower::RealFolder(Authorship::new(
                Path::new(&folder.path),
                settings.keep.clone(),
            )));
        }
        if !self.is_by_ticket
            && let Some(presence) = Presence::show(&folder, &spec.task.run)
            && self.presence.get_or_init(|| presence).sees_other_run()
        {
            warn(attempt, OTHER_RUN, secrets).await;
        }
        if !settings.keep.is_empty() {
            let roots = match self.is_by_ticket {
                true => [(CHECKPOINT.into(), attempt.layout.checkpoint())].into(),
                false => in_place::roots(&folder, &settings.keep).into(),
            };
            // A script can build on the files of earlier runs, so a named folder counts as a whole. Trials share it.
            let has_all = settings.keep.iter().any(|it| it.as_os_str().is_empty());
            let files = match !self.is_by_ticket && (has_all || spec.metric.is_some()) {
                true => list(&roots).await?,
                false => Files::new(),
            };
            self.start.get_or_init(|| Start {
                keep: settings.keep,
                data: Vec::new(),
                needs_files: settings.needs_files,
                roots,
                files,
            });
        }
        self.in_place.get_or_init(|| folder);
        Ok(())
    }

    /// Returns the folder of the user in which the process runs.
    pub(super) fn in_place(&self) -> Option<&Path> {
        self.in_place.get().map(|it| Path::new(&it.path))
    }

    /// Returns the folder in which the process runs.
    pub(super) fn of_process(&self, layout: &Layout) -> PathBuf {
        self.in_place()
            .map_or_else(|| layout.work(), Path::to_owned)
    }

    /// Returns whether no later run may reuse the result, whatever the step has read.
    pub(super) fn forbids_reuse(&self) -> bool {
        !self.is_by_ticket && self.in_place.get().is_some_and(|it| !it.is_reusable)
    }

    /// Returns whether another run has been seen in its folder. Should be called from time to time.
    pub(super) fn sees_other_run(&self) -> bool {
        self.presence.get().is_some_and(Presence::sees_other_run)
    }

    pub(super) async fn warn_about_other_run(&self, attempt: &Attempt<'_>, secrets: &Secrets) {
        // Its files are told apart by their writers.
        if !self.is_by_ticket && self.sees_other_run() {
            warn(attempt, OTHER_RUN, secrets).await;
        }
    }

    /// Returns whether the step has an output with its files.
    pub(super) fn keeps(&self) -> bool {
        self.start.get().is_some_and(|it| !it.keep.is_empty())
    }

    /// Returns the folders that may have event files of TensorBoard. The first one that has a file decides its name.
    pub(super) fn roots(&self, layout: &Layout) -> [PathBuf; 2] {
        let work = self.of_process(layout);
        // A container could replace a folder in between by a link.
        let is_safe = |it: &&PathBuf| layout.links() != Links::Keep || it.iter().count() == 1;
        match self.checkpoint.get().filter(is_safe) {
            Some(name) => [work.join(name), work],
            None => [work, layout.checkpoint()],
        }
    }

    /// Notes that no run refers to the stored files.
    pub(super) fn forget_stored(&self) {
        lock(&self.stored).clear();
    }

    pub(super) fn mark_stored(&self, path: &Path) {
        lock(&self.stored).push(path.to_owned());
    }
}
