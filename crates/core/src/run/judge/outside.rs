//! Compares the outside files and the packages of a record with what its site shows now.

use super::own::{Author, OwnChanges};
use super::site::{Sight, Sights, Stamp};
use super::{Changes, Work};
use crate::run::name_key::{NameKey, code_ending, shown};
use crate::run::reads::Reads;

pub(super) struct Outside<'a> {
    pub(super) sights: Option<&'a Sights>,
    /// `None`: the result is in the cache, whose steps have no effects.
    pub(super) own: Option<&'a OwnChanges>,
    pub(super) key: Option<&'a NameKey>,
}

impl Outside<'_> {
    fn sight(&self, path: &str) -> &Sight {
        let found = self.sights.and_then(|it| it.get(path));
        found.unwrap_or(&Sight::Unreadable)
    }

    pub(super) fn add(&self, reads: &Reads, work: Work, changes: &mut Changes) {
        let mut found = Changes::default();
        for (path, then) in &reads.packages {
            match self.sight(path) {
                Sight::Found(now) if now.text == *then => {}
                Sight::Unchecked(_) => {}
                _ => found.code.push(name_of(path, reads)),
            }
        }
        for (path, then) in reads.outside.iter().chain(&reads.originals) {
            match self.sight(path) {
                Sight::Found(now) if now.text == *then => {}
                Sight::Found(now) => self.add_change(path, now, reads, work, &mut found),
                Sight::Unreadable => add_file(&mut found, path),
                Sight::Unchecked(_) => {}
            }
        }
        found.undone = reads.written.iter().find_map(|it| self.undone(it));
        found.is_of_machine = found.alter_work();
        let mut touched = reads.touched.iter().filter(|_| work == Work::Result);
        let lost = touched.find(|it| self.remover(it) == Some(Author::Other));
        let lost = lost.map(|it| format!("it has written to {}, which is gone", shown(it)));
        found.conflict = found.conflict.or(lost);
        found.doubt = found.doubt.or(self.unchecked(reads));
        changes.add(found);
    }

    fn add_change(&self, path: &str, now: &Stamp, reads: &Reads, work: Work, found: &mut Changes) {
        let exists = now.changed_at.is_some();
        // A checkpoint outlives a cleanup, after which an earlier step writes the file again.
        if work == Work::Checkpoint && !exists {
            return;
        }
        let Some(own) = self.own else {
            return add_file(found, path);
        };
        let writes = || (self.key).is_some_and(|it| reads.changed.contains_key(&it.hide(path)));
        let name = name_of(path, reads);
        match own.author(path, now, self.key) {
            Author::Run => {}
            _ if work == Work::Checkpoint => add_file(found, path),
            Author::Unclear => {
                found.doubt = Some(format!("{name} has changed, perhaps by a step of its run"));
            }
            Author::Other if exists && writes() => {
                found.conflict = Some(format!(
                    "{name} has changed, but the step also writes it, so a repeat could double its effects"
                ));
            }
            Author::Other => add_file(found, path),
        }
    }

    fn undone(&self, path: &str) -> Option<String> {
        let Sight::Found(now) = self.sight(path) else {
            return None;
        };
        let own = self.own?;
        let state = match now.changed_at {
            None => "is gone",
            Some(at) if at > own.ended_at? && own.author(path, now, self.key) == Author::Other => {
                "has changed since its run"
            }
            Some(_) => return None,
        };
        Some(format!("it has written {}, which {state}", shown(path)))
    }

    /// Returns `None` unless the path is gone.
    fn remover(&self, path: &str) -> Option<Author> {
        match self.sight(path) {
            Sight::Found(now) if now.changed_at.is_none() => {
                Some(self.own?.author(path, now, self.key))
            }
            _ => None,
        }
    }

    /// Lets the created files count no longer that the run may have deleted itself.
    pub(super) fn excuse_removals(&self, reads: &mut Reads) {
        let is_excused = |it: &String| self.remover(it).is_some_and(|it| it != Author::Other);
        let excused = Vec::from_iter(reads.written.extract_if(.., is_excused));
        reads.touched.extend(excused);
    }

    fn unchecked(&self, reads: &Reads) -> Option<String> {
        let mut all = reads.stamped().filter_map(|path| match self.sight(path) {
            Sight::Unchecked(why) => Some((path, why)),
            _ => None,
        });
        let (path, why) = all.next()?;
        let name = name_of(path, reads);
        Some(match all.count() {
            0 => format!("{name} was not checked: {why}"),
            more => format!("{name} and {more} more were not checked: {why}"),
        })
    }
}

fn name_of(entry: &str, reads: &Reads) -> String {
    match reads.packages.contains_key(entry) {
        true => format!("package {}", package_of(&shown(entry))),
        false => file_name(entry),
    }
}

fn file_name(entry: &str) -> String {
    let path = entry.trim_end_matches("**");
    match path.ends_with('/') {
        true => format!("folder {}", shown(path)),
        false => format!("file {}", shown(path)),
    }
}

pub(super) fn add_file(changes: &mut Changes, path: &str) {
    match code_ending(path).is_some() {
        true => changes.code.push(file_name(path)),
        false => changes.inputs.push(file_name(path)),
    }
}

/// Returns `numpy` for `/env/site-packages/numpy/__init__.py`.
fn package_of(path: &str) -> &str {
    let inside = path.rsplit_once("-packages/").map_or(path, |it| it.1);
    inside.split(['/', '.']).next().unwrap_or(inside)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::units::Timestamp;

    #[test]
    fn step_is_repeated_only_for_data_that_it_does_not_write() {
        let key = NameKey::new([1; 32]);
        let mut reads = Reads::default();
        reads.outside.insert("/a.db".to_owned(), "1".to_owned());
        let judged = |reads: &Reads, sight, is_cached: bool| {
            let own = OwnChanges::of([reads], Some(Timestamp(1)), false);
            let outside = Outside {
                sights: Some(&[("/a.db".to_owned(), sight)].into()),
                own: (!is_cached).then_some(&own),
                key: Some(&key),
            };
            let mut changes = Changes::default();
            outside.add(reads, Work::Result, &mut changes);
            let asks = changes.doubt.iter().chain(&changes.conflict);
            (changes.alter_work(), asks.count())
        };
        let found = |at: Option<u64>| {
            let (text, changed_at) = ("2".to_owned(), at.map(Timestamp));
            Sight::Found(Stamp { text, changed_at })
        };
        assert_eq!(judged(&reads, found(Some(5)), false), (true, 0));
        reads.add_change("/a.db", "1", &key);
        assert_eq!(judged(&reads, found(Some(5)), false), (false, 1));
        assert_eq!(judged(&reads, found(Some(5)), true), (true, 0));
        assert_eq!(judged(&reads, found(None), false), (true, 0));
        assert_eq!(judged(&reads, Sight::Unreadable, false), (true, 0));
        let unchecked = Sight::Unchecked("it hangs".to_owned());
        assert_eq!(judged(&reads, unchecked, true), (false, 1));
    }
}
