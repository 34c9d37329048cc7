//! Finds the saves of a script that resumes by itself, in the files that it writes and reads. Everything here is pure.
//!
//! Its state is in the files that it reads after a restart. A save is over when the script writes one of them again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::history::Millis;

/// Later writes of an attempt are not recorded.
const MOST_WRITES: usize = 1_000_000;

/// The name of a file with `*` for each number, so that `epoch-9.pt` and `epoch-10.pt` have the same pattern.
pub(super) type Pattern = PathBuf;

pub(super) fn without_numbers(name: &str) -> String {
    let mut pattern = String::new();
    for character in name.chars() {
        match character.is_ascii_digit() {
            true if pattern.ends_with('*') => {}
            true => pattern.push('*'),
            false => pattern.push(character),
        }
    }
    pattern
}

fn pattern_of(name: &Path) -> Pattern {
    without_numbers(&name.to_string_lossy()).into()
}

/// How one attempt has used its working directory.
#[derive(Clone, Debug, Default)]
pub(super) struct FileUse {
    writes: Vec<(Pattern, Millis)>,
    written: BTreeSet<PathBuf>,
    /// The files that it has read, and not written before.
    loaded: BTreeSet<Pattern>,
    /// The files of the save in progress.
    saving: BTreeSet<Pattern>,
    saving_at: Millis,
}

/// A write to the state of a script.
pub(super) struct StateWrite {
    /// The time of the last write of the save before, if this write begins a new save.
    pub(super) ends_save: Option<Millis>,
    /// Its position in its save, from 0.
    pub(super) position: usize,
}

impl FileUse {
    pub(super) fn read(&mut self, name: &Path) {
        if !name.ancestors().any(|it| self.written.contains(it)) {
            self.loaded.insert(pattern_of(name));
        }
    }

    /// Returns `None` if the file is not a part of the `state`.
    pub(super) fn write(
        &mut self,
        name: &Path,
        state: &BTreeSet<Pattern>,
        now: Millis,
    ) -> Option<StateWrite> {
        if name.iter().any(|it| it == "__pycache__") {
            return None;
        }
        let pattern = pattern_of(name);
        if self.writes.len() < MOST_WRITES {
            self.written.insert(name.to_owned());
            self.writes.push((pattern.clone(), now));
        }
        state.contains(&pattern).then(|| self.save(pattern, now))
    }

    fn save(&mut self, pattern: Pattern, now: Millis) -> StateWrite {
        let ends_save = self.saving.contains(&pattern).then_some(self.saving_at);
        if ends_save.is_some() {
            self.saving.clear();
        }
        let position = self.saving.len();
        self.saving.insert(pattern);
        self.saving_at = now;
        StateWrite {
            ends_save,
            position,
        }
    }

    /// Returns the time at which each save has written its last file, if the script keeps its state in these files.
    pub(super) fn saves(&self, state: &BTreeSet<Pattern>) -> Vec<Millis> {
        let mut replay = Self::default();
        let writes = self.writes.iter().filter(|it| state.contains(&it.0));
        let mut saves =
            Vec::from_iter(writes.filter_map(|(it, at)| replay.save(it.clone(), *at).ends_save));
        saves.extend((!replay.saving.is_empty()).then_some(replay.saving_at));
        saves
    }

    pub(super) fn has_loaded(&self, written: &Pattern) -> bool {
        // A script can rename a whole folder.
        self.loaded.iter().any(|file| file.starts_with(written))
    }

    /// Returns the files that have the state of a script. `restarted` has got the files of this attempt.
    ///
    /// A script may also skip the files that exist, or ignore them. Then these are the files that it writes repeatedly.
    pub(super) fn state(&self, restarted: &Self) -> BTreeSet<Pattern> {
        let mut counts = BTreeMap::<&Pattern, usize>::new();
        for (pattern, _) in &self.writes {
            *counts.entry(pattern).or_default() += 1;
        }
        let is_loaded = |it: &Pattern| restarted.has_loaded(it);
        let has_loaded = counts.keys().any(|it| is_loaded(it));
        counts.retain(|it, count| {
            if has_loaded {
                is_loaded(it)
            } else {
                *count > 1
            }
        });
        counts.into_keys().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saves(written: &str, loaded: &str) -> Vec<Millis> {
        let (mut first, mut second) = (FileUse::default(), FileUse::default());
        for (now, name) in (1..).zip(written.split(' ')) {
            first.write(name.as_ref(), &BTreeSet::new(), now);
        }
        loaded.split(' ').for_each(|it| second.read(it.as_ref()));
        first.saves(&first.state(&second))
    }

    #[test]
    fn only_files_that_are_loaded_make_a_save() {
        let written = "status status model-9 adam status status model-10 adam result";
        assert_eq!(saves(written, "model-10 adam train.py"), [4, 8]);
    }

    #[test]
    fn renamed_folder_is_a_save() {
        assert_eq!(saves("tmp/a step-1 tmp/a step-2", "step-2/a"), [2, 4]);
    }

    #[test]
    fn script_that_loads_nothing_saves_what_it_repeats() {
        assert_eq!(saves("log part-1 part-2 total", "train.py"), [2, 3]);
        assert!(saves("log total", "train.py").is_empty());
    }
}
