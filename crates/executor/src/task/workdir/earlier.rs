//! Applies the changes of the scripts that a script waits for. `sdk/python/src/meson/_graph/inheritance.py` lists them in two inputs.
//!
//! The last change of a path counts. If parallel scripts disagree, the path is left out, and the log says so.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use meson_core::definition::EARLIER_FILES;
use meson_core::expression::ArtifactRef;
use meson_core::run::LaunchSpec;
use serde::Deserialize;
use serde_json::Value;

use super::changes::{self, Change, Changes};
use super::placing;
use super::written::Kind;
use crate::attempt::layout::Layout;
use crate::attempt::render::LocalArtifacts;
use crate::failure::TaskFailure;

/// An [`Order`] as JSON.
const ORDER: &str = "earlier_order";
const MAX_NOTES: usize = 10;

#[derive(Default, Deserialize)]
struct Order {
    /// Each is after those that it has waited for.
    scripts: Vec<Script>,
    /// The paths for which `data` names a value of the run.
    chosen: Vec<PathBuf>,
}

#[derive(Deserialize)]
struct Script {
    step: String,
    /// Bit `n` is set if it has waited for script `n`.
    after: u128,
    /// The loops that make lists of its output, from the outermost.
    loops: Vec<u32>,
}

/// One execution of a script.
struct Layer {
    script: usize,
    iteration: Vec<usize>,
    folder: PathBuf,
    /// Whether the step gets this folder in no other way.
    is_spare: bool,
}

#[derive(Default)]
pub(super) struct Earlier {
    order: Order,
    layers: Vec<Layer>,
}

/// The changes of each path that no later script has replaced, with the numbers of their layers.
type Last<'c> = BTreeMap<&'c Path, Vec<(usize, &'c Change)>>;

impl Earlier {
    pub(super) fn of(spec: &LaunchSpec, local: &LocalArtifacts) -> Result<Self, TaskFailure> {
        let (Some(Value::Array(values)), Some(Value::String(order))) =
            (spec.inputs.get(EARLIER_FILES), spec.inputs.get(ORDER))
        else {
            return Ok(Self::default());
        };
        let order = serde_json::from_str::<Order>(order).ok();
        let order = order.filter(|it| it.scripts.len() == values.len() && values.len() <= 128);
        let invalid = || {
            TaskFailure::permanent(format!(
                "cannot read the inputs {EARLIER_FILES} and {ORDER}: Meson sets them; rename yours"
            ))
        };
        let (order, mut rest) = (order.ok_or_else(invalid)?, spec.clone());
        rest.inputs = spec.inputs.only(|name| name != EARLIER_FILES).into();
        let others = BTreeSet::from_iter(rest.artifacts().into_iter().map(|it| it.digest));
        let mut left = Vec::from_iter(
            values
                .iter()
                .enumerate()
                .map(|(at, it)| (at, Vec::new(), it)),
        );
        let mut layers = Vec::new();
        while let Some((script, iteration, value)) = left.pop() {
            if let Value::Array(items) = value {
                let items = items.iter().enumerate();
                left.extend(items.map(|(at, it)| (script, [&iteration[..], &[at]].concat(), it)));
            } else if !value.is_null() {
                let files = ArtifactRef::from_value(value)
                    .filter(|it| it.directory)
                    .ok_or_else(invalid)?;
                layers.push(Layer {
                    script,
                    iteration,
                    folder: local.path(&files)?.to_owned(),
                    is_spare: !others.contains(&files.digest),
                });
            }
        }
        layers.reverse();
        Ok(Self { order, layers })
    }

    /// Returns the changes of an earlier attempt of the same step.
    pub(super) fn of_itself(
        spec: &LaunchSpec,
        local: &LocalArtifacts,
    ) -> Result<Self, TaskFailure> {
        let (mut own, mut rest) = (Self::default(), spec.clone());
        if let Some(files) = rest.given.take() {
            own.order.scripts.push(Script {
                step: spec.task.step.clone(),
                after: 0,
                loops: Vec::new(),
            });
            own.layers.push(Layer {
                script: 0,
                iteration: Vec::new(),
                folder: local.path(&files)?.to_owned(),
                is_spare: !rest.artifacts().iter().any(|it| it.digest == files.digest),
            });
        }
        Ok(own)
    }

    fn precedes(&self, first: usize, second: usize) -> bool {
        let [a, b] = [first, second].map(|it| &self.layers[it]);
        let [of_a, of_b] = [a, b].map(|it| &self.order.scripts[it.script]);
        let common = of_a
            .loops
            .iter()
            .zip(&of_b.loops)
            .take_while(|(a, b)| a == b)
            .count();
        (of_b.after >> a.script) & 1 == 1 && a.iteration.get(..common) == b.iteration.get(..common)
    }

    fn name(&self, layer: usize) -> String {
        let Layer {
            script, iteration, ..
        } = &self.layers[layer];
        let step = &self.order.scripts[*script].step;
        if iteration.is_empty() {
            step.clone()
        } else {
            format!("{step}{iteration:?}")
        }
    }

    fn last<'c>(&self, all: &'c [Changes]) -> Last<'c> {
        let mut last = Last::new();
        for (layer, changes) in all.iter().enumerate() {
            for (name, change) in changes {
                let known = last.entry(name.as_path()).or_default();
                known.retain(|it| !self.precedes(it.0, layer));
                known.push((layer, change));
            }
        }
        last
    }

    /// Returns notes for the log. The `reserved` paths stay as they are. Blocks the thread.
    pub(super) fn apply(
        &self,
        layout: &Layout,
        reserved: &[PathBuf],
        data: &[PathBuf],
        now: SystemTime,
    ) -> io::Result<Vec<String>> {
        let all = self
            .layers
            .iter()
            .map(|it| changes::read(&it.folder.canonicalize()?));
        let (mut all, mut notes) = (all.collect::<io::Result<Vec<_>>>()?, BTreeSet::new());
        for (name, _) in all
            .iter_mut()
            .flat_map(|it| it.extract_if(.., |_, it| *it == Change::InData))
        {
            if !data.iter().any(|it| name.starts_with(it)) && !layout.work().join(&name).exists() {
                notes.insert(format!("{} has only the files that earlier scripts have written; to get all, name it in `data` here too", name.display()));
            }
        }
        let (last, work) = (self.last(&all), layout.work());
        let (mut new, rivals) = (Vec::new(), rivals(&last));
        for (name, changes) in &last {
            let ((layer, change), shown) = (changes[0], name.display());
            let (step, mut taken) = (self.name(layer), reserved.iter().chain(&self.order.chosen));
            if let Some(path) =
                taken.find(|it| name.starts_with(it) || (is_file(change) && it.starts_with(name)))
            {
                notes.insert(format!(
                    "{} lacks the changes of step {step}, because `data` or `checkpoint` names it",
                    path.display()
                ));
                continue;
            }
            placing::delete(&work, name)?;
            match (rivals.get(name), change) {
                (Some(&other), _) => drop(notes.insert(format!(
                    "leaving out {shown}: {step} and {} have changed it in parallel; let them write different paths, or pass one in `data`",
                    self.name(other)
                ))),
                (_, Change::Withheld) => drop(notes.insert(format!(
                    "leaving out {shown}: step {step} has changed it, but not kept it; add it to `keep` there"
                ))),
                (_, Change::Written(entry)) => new.push((layer, Some(entry.modified), *name, change)),
                _ => new.push((layer, None, *name, change)),
            }
        }
        // For `make` and `ls -t`, each file is newer than the project, and older than what the step will write.
        new.sort_by_key(|it| (it.0, it.1));
        let start = now - Duration::from_secs(1);
        for (number, (layer, _, name, change)) in (0..).zip(new) {
            let time = start + Duration::from_micros(number);
            self.layers[layer].create(layout, name, change, time)?;
        }
        let more = notes.len().checked_sub(MAX_NOTES).filter(|it| *it > 0);
        let more = more.map(|it| format!("and so for {it} more paths"));
        Ok(notes.into_iter().take(MAX_NOTES).chain(more).collect())
    }
}

impl Layer {
    fn create(
        &self,
        layout: &Layout,
        name: &Path,
        change: &Change,
        time: SystemTime,
    ) -> io::Result<()> {
        let work = layout.work();
        match change {
            Change::Written(entry) if entry.kind == Kind::Folder => {
                placing::create_folder(&work, name).map(drop)
            }
            Change::Written(entry) => {
                let path = placing::clear(&work, name)?;
                match self.is_spare && placing::is_own(layout, &self.folder)? {
                    true => fs::rename(&entry.path, &path)?,
                    false => fs::copy(&entry.path, &path).map(drop)?,
                }
                File::open(path)?.set_modified(time)
            }
            Change::Linked(target) => symlink(target, placing::clear(&work, name)?),
            Change::Deleted | Change::Withheld | Change::InData => Ok(()),
        }
    }
}

/// Returns whether a change leaves something that cannot have entries.
fn is_file(change: &Change) -> bool {
    matches!(change, Change::Linked(_))
        || matches!(change, Change::Written(it) if it.kind == Kind::File)
}

/// Returns the paths whose first change another layer contradicts, with that layer.
fn rivals<'c>(last: &Last<'c>) -> BTreeMap<&'c Path, usize> {
    let mut found = BTreeMap::new();
    for (&name, changes) in last {
        let (layer, first) = changes[0];
        let other = changes[1..].iter().find(|it| !it.1.agrees_with(first));
        found.extend(other.map(|it| (name, it.0)));
        // One script has made a file where another one has made a folder.
        for above in name
            .ancestors()
            .skip(1)
            .filter(|_| *first != Change::Deleted)
        {
            if let Some(file) = last
                .get(above)
                .into_iter()
                .flatten()
                .find(|it| is_file(it.1))
            {
                found.extend([(name, file.0), (above, layer)]);
            }
        }
    }
    found
}
