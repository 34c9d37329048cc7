//! Finds out whether the copy of the project has differed from the real folder for a script.
//!
//! All functions block the thread.

mod messages;

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufReader, Read};
use std::mem::take;
use std::path::{Path, PathBuf};

use meson_observer::entry::{self as kind, OWN_NAMES};
use meson_protocol::files::open_file;
use serde::Deserialize;

pub(super) use self::messages::{replaced, some_of};
use super::placing::{create_folder, is_inside};
use super::settings::Settings;
use super::written::{Files, Kind};
use crate::attempt::layout::Layout;
use crate::attempt::reads::{Entry, below, folders_of};

/// The file in a bundle with an [`Unsent`].
const LIST: &str = ".meson-unsent.json";
const MAX_LIST_BYTES: u64 = 4 << 20;
/// The limit for the paths that it remembers, of each kind.
const MAX_PATHS: usize = 10_000;
/// The name of the files that were written outside of the copy, among the kept ones.
const OUTSIDE: &str = "meson-outside";

/// `sdk/python/src/meson/_shipping/unsent.py` writes it.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Unsent {
    /// The real folder. Empty: unknown.
    folder: String,
    /// Whether the user has asked for a copy without the ignored files.
    is_declared: bool,
    /// A path that ends with `/` stands for all below it, and one with `/.` is an empty folder.
    paths: BTreeSet<String>,
    /// The paths that a working command will probably need too.
    inputs: BTreeSet<String>,
    /// Whether the script is that of `mesonctl run -- COMMAND`.
    is_command: bool,
    /// The path of the folder in its repository.
    below_top: String,
}

#[derive(Debug, Default)]
pub(super) struct Differences {
    unsent: Unsent,
    /// The program with its arguments, and the paths in `data`.
    words: Vec<String>,
    data: Vec<String>,
    /// The task folder as the script sees it, with and without links.
    roots: [String; 2],
    /// The folder with the package `meson`. The repository may have another one at that place.
    library: PathBuf,
    /// The sent files.
    had: BTreeSet<String>,
    /// The following paths start at the working directory.
    climbed: BTreeSet<String>,
    lacked: BTreeSet<String>,
    /// They count unless the script deletes them next.
    listed: BTreeSet<String>,
    /// Missed paths in a folder whose content is unknown. They count unless the script creates them.
    unclear: BTreeSet<String>,
    /// Missed paths that are no difference, but can explain an error.
    missed: BTreeSet<String>,
    /// The unsent files to which it has appended. Only a read misses their old content.
    appended: BTreeSet<String>,
    /// What it has written by the absolute path of the real folder, and so does not find in the copy.
    in_real_folder: BTreeSet<String>,
    /// The files that it has written beside its copy, each with its name for the user.
    outside: BTreeSet<(String, PathBuf)>,
    has_missed_other_copy: bool,
    has_missed_git: bool,
}

/// Returns the path within the copy of any attempt, which is `tasks/RUN.STEP.ATTEMPT/work` on each agent.
fn in_any_copy(path: &str) -> Option<&str> {
    let (task, rest) = path.rsplit_once("/tasks/")?.1.split_once('/')?;
    below(rest, "work").filter(|_| task.matches('.').count() >= 2)
}

/// Returns the name of a file among the kept ones.
pub(super) fn kept_name(name: &Path) -> PathBuf {
    let start = if name.starts_with("..") { OUTSIDE } else { "" };
    Path::new(start).join(PathBuf::from_iter(name.iter().skip_while(|it| *it == "..")))
}

fn add(paths: &mut BTreeSet<String>, path: &str) {
    if paths.len() < MAX_PATHS {
        paths.insert(path.to_owned());
    }
}

impl Differences {
    /// Takes the list out of the copy, and creates the unsent folders. The user has chosen the content of its data.
    pub(super) fn take(
        layout: &Layout,
        settings: &Settings,
        words: Vec<String>,
        library: PathBuf,
    ) -> Option<Self> {
        let filled = Vec::from_iter(settings.data.keys().chain(&settings.checkpoint));
        let file = layout.work().join(LIST);
        let list = BufReader::new(open_file(&file).ok()?.take(MAX_LIST_BYTES));
        let mut unsent: Unsent = serde_json::from_reader(list).ok()?;
        fs::remove_file(file).ok()?;
        unsent
            .paths
            .retain(|it| !filled.iter().any(|path| Path::new(it).starts_with(path)));
        let folders = unsent
            .paths
            .iter()
            .filter_map(|it| Some(it.rsplit_once('/')?.0));
        for folder in BTreeSet::from_iter(folders) {
            let (start, name) = match folder.strip_prefix("../") {
                Some(name) if OWN_NAMES.contains(&name) || layout.root().join(name).exists() => {
                    continue;
                }
                Some(name) => (layout.root().to_owned(), Path::new(name)),
                None => (layout.work(), Path::new(folder)),
            };
            if is_inside(name) {
                let _ = create_folder(&start, name);
            }
        }
        let root = PathBuf::from_iter(&layout.for_step(layout.root()));
        let real = root.canonicalize().unwrap_or_else(|_| root.clone());
        Some(Self {
            unsent,
            words,
            library,
            data: settings
                .data
                .keys()
                .map(|it| it.display().to_string())
                .collect(),
            roots: [root, real].map(|it| it.display().to_string()),
            ..Self::default()
        })
    }

    /// Must be called when the copy is filled. Earlier scripts may have written unsent files again.
    pub(super) fn begin(&mut self, files: &Files) {
        let files = files.iter().filter(|it| it.1.kind != Kind::Folder);
        self.had = files.map(|it| it.0.display().to_string()).collect();
        self.unsent.paths.retain(|it| !self.had.contains(it));
    }

    /// Returns the path from the working directory, if it is at most three levels above.
    fn relative(&self, path: &str) -> Option<String> {
        self.roots.iter().find_map(|root| {
            let work = format!("{root}/work");
            let around = Path::new(&work).ancestors().take(4).enumerate();
            let mut around = around.filter(|it| it.1.parent().is_some());
            around.find_map(|(up, it)| Some("../".repeat(up) + below(path, it.to_str()?)?))
        })
    }

    /// Takes the entries since the last call. With `is_last`, the script has ended.
    pub(super) fn add<'e>(&mut self, entries: impl Iterator<Item = Entry<'e>>, is_last: bool) {
        let listed_before = self.listed.clone();
        for entry in entries {
            self.add_entry(entry.kind, &String::from_utf8_lossy(entry.text));
        }
        for folder in take(&mut self.listed) {
            match is_last || listed_before.contains(&folder) {
                true => self.lacked.extend(self.unlisted(&folder)),
                false => add(&mut self.listed, &folder),
            }
        }
    }

    fn add_entry(&mut self, kind: u8, absolute: &str) {
        let is_write = matches!(kind, kind::CREATED | kind::UPDATED);
        let is_own = self.roots.iter().any(|it| below(absolute, it).is_some());
        if let Some(inside) = in_any_copy(absolute).filter(|_| !is_own && !self.is_around(absolute))
        {
            self.has_missed_other_copy |= kind == kind::MISSED;
            return self.add_outside(is_write.then(|| inside.to_owned()), absolute);
        }
        if let Some(inside) = below(absolute, &self.unsent.folder)
            .filter(|_| is_write && !is_own && !self.unsent.folder.is_empty())
        {
            return add(&mut self.in_real_folder, inside);
        }
        let path = self.relative(absolute);
        let Some(path) = path.filter(|_| !Path::new(absolute).starts_with(&self.library)) else {
            return;
        };
        self.has_missed_git |= kind == kind::MISSED && below(&path, ".git").is_some();
        match kind {
            kind::CLIMBED => add(&mut self.climbed, &path),
            kind::FOUND if self.appended.contains(&path) => {}
            kind::UPDATED if is_inside(Path::new(&path)) && self.unsent.paths.contains(&path) => {
                add(&mut self.appended, &path)
            }
            kind::MISSED | kind::READ | kind::FOUND
                if self.unsent.paths.contains(&path) || self.in_real_folder.contains(&path) =>
            {
                add(&mut self.lacked, &path);
            }
            kind::MISSED if self.unknown_around(&path).is_some() => {
                let folder = self
                    .unknown_around(&path)
                    .filter(|_| self.is_real_file(&path));
                self.lacked.extend(folder);
                add(&mut self.unclear, &path);
            }
            // The list ends at the top of the repository.
            kind::MISSED
                if path.starts_with("../")
                    && self.climbed.contains(&path)
                    && !path.replace("../", "/").contains("/.")
                    && self.is_real_file(&path) =>
            {
                add(&mut self.lacked, &path)
            }
            kind::MISSED if is_inside(Path::new(&path)) => add(&mut self.missed, &path),
            kind::LISTED if !self.unlisted(&path).is_empty() => add(&mut self.listed, &path),
            // Python looks only for the modules that a listing shows. The client sends those of the project itself.
            kind::SEARCHED if path.starts_with("../") => {
                let is_code = |name: &str| {
                    let is_inner = name.trim_end_matches('/').contains('/');
                    let is_module = name.is_empty() || name.ends_with(".py") || name.ends_with('/');
                    is_module && !is_inner && !name.starts_with('.')
                };
                let code = self.unsent_in(&path).filter(|it| is_code(it.1));
                self.lacked
                    .extend(Vec::from_iter(code.map(|it| it.0.clone())));
            }
            kind::REMOVED if !path.starts_with("../") => {
                for it in Vec::from_iter(self.unsent_in(&path).map(|it| it.0.clone())) {
                    self.unsent.paths.remove(&it);
                }
            }
            kind::CREATED | kind::UPDATED | kind::MADE => {
                self.unsent.paths.remove(&path);
                self.in_real_folder.remove(&path);
                self.unclear.remove(&path);
                let is_lost = is_write && self.is_beside(&path);
                self.add_outside(is_lost.then_some(path), absolute);
            }
            _ => {}
        }
    }

    /// The agent may see the real folder.
    fn is_real_file(&self, path: &str) -> bool {
        !self.unsent.folder.is_empty() && Path::new(&self.unsent.folder).join(path).is_file()
    }

    /// Returns the real folder, if this agent sees it, and if its ignored files matter.
    pub(super) fn original(&self) -> Option<String> {
        let is_seen = !self.unsent.is_declared && Path::new(&self.unsent.folder).is_dir();
        is_seen.then(|| self.unsent.folder.clone())
    }

    /// The executor of a Slurm job can have its folder in the copy of a task.
    fn is_around(&self, absolute: &str) -> bool {
        let copy = in_any_copy(absolute).and_then(|it| absolute.strip_suffix(it));
        copy.is_some_and(|copy| self.roots.iter().any(|it| it.starts_with(copy)))
    }

    /// Returns whether a path is above the copy, and not one of Meson.
    fn is_beside(&self, path: &str) -> bool {
        let Some(above) = path.strip_prefix("../") else {
            return false;
        };
        let is_of_meson = match above.split('/').next() {
            Some("..") => above.starts_with("../../"),
            name => name.is_some_and(|it| it == "spark" || OWN_NAMES.contains(&it)),
        };
        !is_of_meson || self.climbed.contains(path)
    }

    fn add_outside(&mut self, name: Option<String>, absolute: &str) {
        let name = name.filter(|_| self.outside.len() < MAX_PATHS);
        self.outside.extend(name.map(|it| (it, absolute.into())));
    }

    /// Returns the unsent folder with this path whose content is not listed.
    fn unknown_around(&self, path: &str) -> Option<String> {
        folders_of(&format!("{path}/")).find_map(|it| self.unsent.paths.get(it).cloned())
    }

    /// Returns the unsent paths below a folder, each also as a path from there.
    fn unsent_in(&self, folder: &str) -> impl Iterator<Item = (&String, &str)> {
        let start = match folder.is_empty() || folder.ends_with('/') {
            true => folder.to_owned(),
            false => format!("{folder}/"),
        };
        let later = self.unsent.paths.range(start.clone()..);
        later.map_while(move |it| Some((it, it.strip_prefix(&start)?)))
    }

    /// Returns the files that a listing lacks. Programs usually skip hidden ones.
    fn unlisted(&self, folder: &str) -> BTreeSet<String> {
        let inside = self.unsent_in(folder);
        let lacking = inside.filter(|(_, name)| !name.starts_with('.') && !name.contains('/'));
        lacking
            .map(|it| it.0.clone())
            .filter(|it| !self.appended.contains(it))
            .collect()
    }

    /// Returns the files that the script has left beside its copy, each with its name among the kept ones.
    pub(super) fn outside(&self, layout: &Layout) -> Vec<(PathBuf, PathBuf)> {
        let place = |(name, path): &(String, PathBuf)| {
            let path = layout
                .accessible(layout.on_agent(path)?)
                .filter(|it| it.exists())?;
            Some((kept_name(&Path::new("..").join(name)), path))
        };
        self.outside.iter().filter_map(place).collect()
    }

    pub(super) fn must_stop(&self) -> bool {
        !self.lacked.is_empty()
    }

    /// Returns why the script has failed, after its end.
    pub(super) fn at_end(&mut self, layout: &Layout) -> Option<String> {
        let exists = |path: &PathBuf| layout.on_agent(path).is_some_and(|it| it.exists());
        let lost = self.outside.iter().filter(|it| exists(&it.1));
        let lost = BTreeSet::from_iter(lost.map(|it| it.0.clone()));
        if !self.must_stop() && !lost.is_empty() {
            return Some(self.loss(&lost));
        }
        let real = Path::new(&self.unsent.folder);
        let unclear = self
            .unclear
            .iter()
            .filter(|it| !real.is_dir() || real.join(it).exists());
        let folders = Vec::from_iter(unclear.filter_map(|it| self.unknown_around(it)));
        self.lacked.extend(folders);
        self.lack()
    }
}
