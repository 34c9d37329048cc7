//! Compares the record of an attempt with the present.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Changes, Verdict, Wish, Work, judge};
use crate::run::name_key::{NameKey, Search, code_ending, shown};
use crate::run::reads::{Paths, Reads};
use crate::units::Timestamp;

/// Clients add these to a bundle for Meson itself.
const OWN: [&str; 2] = [".meson-calls/", ".meson-path"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Edited,
    Added,
    Removed,
}

/// The files that differ between two bundles. `None`: they cannot be compared.
pub type Files = Option<Arc<BTreeMap<String, Change>>>;

/// The state of a path outside of the project.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stamp {
    /// Differs after a change.
    pub text: String,
    /// `None`: the path does not exist.
    pub changed_at: Option<Timestamp>,
}

/// Facts about now. A fact that is missing counts as a change.
#[derive(Debug, Clone, Default)]
pub struct Present {
    pub files: Files,
    /// Whether steps get the variables of the user's shell.
    pub has_shell: bool,
    /// For each [`Reads::shell`], the variables that differ. The empty name has those for attempts without a record.
    pub variables: BTreeMap<String, BTreeSet<String>>,
    pub stamps: BTreeMap<String, Stamp>,
    /// The end of the run that has done the work. It has not made any later change.
    pub ended_at: Option<Timestamp>,
    pub key: Option<NameKey>,
}

/// The step whose record is compared.
pub struct Subject<'a> {
    pub work: Work,
    /// Says whether the key covers a file, like the statements that a function can reach. `None`: no analysis has found its modules.
    pub is_analyzed: Option<&'a dyn Fn(&str) -> bool>,
}

impl Present {
    /// Returns what has changed for an attempt with this record.
    #[must_use]
    pub fn changes(&self, reads: &Reads, subject: &Subject<'_>) -> Changes {
        let mut changes = Changes::default();
        self.add_files(reads, subject, &mut changes);
        self.add_variables(reads, &mut changes);
        for (path, _) in reads.packages.iter().filter(|it| self.differs(it.0, it.1)) {
            changes
                .code
                .push(format!("package {}", package_of(&shown(path))));
        }
        for (path, _) in reads.outside.iter().filter(|it| self.differs(it.0, it.1)) {
            // A checkpoint outlives a cleanup, after which an earlier step writes the file again.
            if subject.work == Work::Result || !self.is_missing(path) {
                add_file(&mut changes, path.trim_end_matches("**"));
            }
        }
        changes.undone = reads.written.iter().find_map(|path| {
            let state = match self.stamps.get(path)?.changed_at {
                None => "is gone",
                Some(at) if at > self.ended_at? => "has changed since its run",
                Some(_) => return None,
            };
            Some(format!("it has written {}, which {state}", shown(path)))
        });
        changes
    }

    /// Judges a result by its outside data alone.
    #[must_use]
    pub fn judge_outside(&self, reads: &Reads) -> Verdict {
        let reads = Reads {
            outside: reads.outside.clone(),
            ..Reads::default()
        };
        let subject = Subject {
            work: Work::Result,
            is_analyzed: None,
        };
        judge(Work::Result, &self.changes(&reads, &subject), Wish::None)
    }

    fn differs(&self, path: &str, then: &str) -> bool {
        then.is_empty() || self.stamps.get(path).is_none_or(|now| now.text != then)
    }

    pub(crate) fn is_missing(&self, path: &str) -> bool {
        self.stamps
            .get(path)
            .is_some_and(|it| it.changed_at.is_none())
    }

    fn add_files(&self, reads: &Reads, subject: &Subject<'_>, changes: &mut Changes) {
        let all = Paths::all();
        // A checkpoint also has the work of attempts that were lost with their records.
        let (opened, probed) = match subject.work {
            Work::Result => (&reads.files, &reads.probed),
            Work::Checkpoint => (&all, &all),
        };
        let Some(files) = &self.files else {
            if !opened.is_empty() || !probed.is_empty() {
                changes.inputs.push("files of the workflow".to_owned());
            }
            return;
        };
        let is_module = |path: &str| path.ends_with(".py") || path.ends_with(".so");
        // Nothing reports the modules that an import has not found. The analysis of a function finds them.
        let imports = subject.is_analyzed.is_none() && opened.iter().any(is_module);
        let search = Search::new(self.key.as_ref(), probed.iter());
        let is_probed = |path: &str| search.finds(path, |it| probed.covers(it));
        for (path, change) in files.iter() {
            let counts = match change {
                Change::Edited => opened.covers(path) || search.finds(path, |it| probed.names(it)),
                Change::Added => is_probed(path) || (imports && is_module(path)),
                Change::Removed => opened.covers(path) || is_probed(path),
            };
            let is_exempt = || {
                OWN.iter().any(|it| path.starts_with(it))
                    || subject.is_analyzed.is_some_and(|it| it(path))
            };
            if counts && !is_exempt() {
                add_file(changes, path);
            }
        }
    }

    fn add_variables(&self, reads: &Reads, changes: &mut Changes) {
        let Some(differing) = self.variables.get(&reads.shell) else {
            if (self.has_shell || !reads.shell.is_empty()) && !reads.variables.is_empty() {
                changes.code.push("the environment".to_owned());
            }
            return;
        };
        let list = reads.variables.iter().map(String::as_str);
        let search = Search::new(self.key.as_ref(), list);
        for name in differing {
            let is_read = search.finds(name, |it| reads.variables.contains(it));
            let text = format!("environment variable {name}");
            match name.as_str() {
                _ if !is_read && !reads.variables.contains(Reads::ALL) => {}
                Reads::INTERPRETER => changes.code.push(format!("the interpreter {name}")),
                "PATH" | "PYTHONPATH" => changes.code.push(text),
                _ if is_read => changes.inputs.push(text),
                // A step that may read any variable must not lose its checkpoint in another terminal.
                _ => changes.code.push(text),
            }
        }
    }
}

fn add_file(changes: &mut Changes, path: &str) {
    let name = match path.ends_with('/') {
        true => format!("folder {}", shown(path)),
        false => format!("file {}", shown(path)),
    };
    match code_ending(path).is_some() {
        true => changes.code.push(name),
        false => changes.inputs.push(name),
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

    fn changed(reads: &Reads, path: &str, change: Change) -> bool {
        let present = Present {
            files: Some(Arc::new([(path.to_owned(), change)].into())),
            ..Present::default()
        };
        let subject = Subject {
            work: Work::Result,
            is_analyzed: None,
        };
        present.changes(reads, &subject).alter_work()
    }

    #[test]
    fn file_counts_if_it_was_opened_missed_or_listed() {
        let mut reads = Reads::default();
        reads.files.add("train.py");
        reads.probed.add("local.ini");
        reads.probed.add("data");
        for (path, change, counts) in [
            ("train.py", Change::Edited, true),
            ("report.py", Change::Edited, false),
            ("report.py", Change::Removed, false),
            ("numpy.py", Change::Added, true),
            ("local.ini", Change::Added, true),
            ("other.ini", Change::Added, false),
            ("data/a.csv", Change::Added, true),
            ("data/a.csv", Change::Edited, false),
        ] {
            assert_eq!(changed(&reads, path, change), counts, "{path} {change:?}");
            assert!(changed(&Reads::unknown(), path, change));
        }
    }

    #[test]
    fn hidden_name_counts_when_it_appears_or_its_key_is_gone() {
        let [key, other] = [[1; 32], [2; 32]].map(NameKey::new);
        let mut reads = Reads::default();
        reads.probed.add(&key.hide("conf/local"));
        reads.variables.insert(key.hide("RATE"));
        let changes = |key: &NameKey, path: &str, variable: &str| {
            let present = Present {
                files: Some(Arc::new([(path.to_owned(), Change::Added)].into())),
                variables: [(String::new(), [variable.to_owned()].into())].into(),
                key: Some(key.clone()),
                ..Present::default()
            };
            let subject = Subject {
                work: Work::Result,
                is_analyzed: None,
            };
            present.changes(&reads, &subject).inputs.len()
        };
        assert_eq!(changes(&key, "conf/local/a.ini", "RATE"), 2);
        assert_eq!(changes(&key, "conf/other", "UNIT"), 0);
        assert_eq!(changes(&other, "conf/other", "UNIT"), 2);
    }

    #[test]
    fn missing_facts_count_as_changes() {
        let mut reads = Reads {
            shell: "a1".to_owned(),
            ..Reads::unknown()
        };
        reads.outside.insert("/data/a".to_owned(), "1".to_owned());
        let package = "/env/site-packages/six.py".to_owned();
        reads.packages.insert(package, "1".to_owned());
        let subject = Subject {
            work: Work::Result,
            is_analyzed: None,
        };
        let changes = Present::default().changes(&reads, &subject);
        assert_eq!(changes.inputs, ["files of the workflow", "file /data/a"]);
        assert_eq!(changes.code, ["the environment", "package six"]);
    }
}
