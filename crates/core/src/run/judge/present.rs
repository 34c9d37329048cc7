//! Compares the record of an attempt with the present.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::doubts::Unseen;
use super::outside::{Outside, add_file};
use super::own::OwnChanges;
use super::site::{Sights, Site};
use super::{Changes, Verdict, Wish, Work, judge};
use crate::run::name_key::{NameKey, Search};
use crate::run::reads::{Paths, Reads};

/// Clients add these to a bundle for Meson itself.
const OWN: [&str; 3] = [".meson-calls/", ".meson-path", ".meson-unsent"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Edited,
    Added,
    Removed,
}

impl Change {
    /// Returns the names whose values differ.
    #[must_use]
    pub fn all<T: PartialEq>(
        old: &BTreeMap<String, T>,
        new: &BTreeMap<String, T>,
    ) -> BTreeMap<String, Self> {
        let change = |name: &String| match (old.get(name), new.get(name)) {
            (None, _) => Some(Self::Added),
            (_, None) => Some(Self::Removed),
            (old, new) => (old != new).then_some(Self::Edited),
        };
        let names = old.keys().chain(new.keys());
        names
            .filter_map(|it| Some((it.clone(), change(it)?)))
            .collect()
    }
}

/// The files that differ between two bundles. `None`: they cannot be compared.
pub type Files = Option<Arc<BTreeMap<String, Change>>>;

/// Facts about now. A fact that is missing counts as a change.
#[derive(Debug, Clone, Default)]
pub struct Present {
    /// The steps whose aliases have moved since they read them, with the reasons.
    pub moved: BTreeMap<String, String>,
    pub files: Files,
    /// Whether steps get the variables of the user's shell.
    pub has_shell: bool,
    /// For each [`Reads::shell`], the variables that differ. The empty name has those for attempts without a record.
    pub variables: BTreeMap<String, BTreeMap<String, Change>>,
    pub sights: BTreeMap<Site, Sights>,
    /// Those of the run that has done the work. `None`: the work is in the cache.
    pub own: Option<Arc<OwnChanges>>,
    pub key: Option<NameKey>,
    /// For a cached step: the keyed digests of its secrets, by their names.
    pub secrets: BTreeMap<String, String>,
}

/// The step whose record is compared.
pub struct Subject<'a> {
    pub work: Work,
    pub site: &'a Site,
    pub unseen: Unseen,
    /// Says whether the key covers a file, like the statements that a function can reach. `None`: no analysis has found its modules.
    pub is_analyzed: Option<&'a dyn Fn(&str) -> bool>,
}

impl Present {
    /// Returns what has changed for an attempt with this record.
    #[must_use]
    pub fn changes(&self, reads: &Reads, subject: &Subject<'_>) -> Changes {
        let mut changes = Changes::default();
        self.add_files(reads, subject, &mut changes);
        changes.add(self.changed_variables(reads));
        self.outside(subject.site)
            .add(reads, subject.work, &mut changes);
        changes.doubt = subject.unseen.doubt(reads).or(changes.doubt);
        changes
    }

    /// Judges a result by the outside data that it has read.
    #[must_use]
    pub fn judge_outside(&self, reads: &Reads, site: &Site, step: &str) -> Verdict {
        let reads = Reads {
            outside: reads.outside.clone(),
            changed: reads.changed.clone(),
            ..Reads::default()
        };
        let mut changes = Changes::default();
        self.outside(site).add(&reads, Work::Result, &mut changes);
        match judge(Work::Result, &changes, Wish::None) {
            Verdict::Repeat(why) => Verdict::Repeat(changes.with_remedy(why, step)),
            other => other,
        }
    }

    /// Ignores the loss of a created file if the run may have deleted it.
    pub(crate) fn excuse_removals(&self, site: &Site, reads: &mut Reads) {
        self.outside(site).excuse_removals(reads);
    }

    fn outside(&self, site: &Site) -> Outside<'_> {
        Outside {
            sights: self.sights.get(site),
            own: self.own.as_deref(),
            key: self.key.as_ref(),
        }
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

    fn changed_variables(&self, reads: &Reads) -> Changes {
        let mut changes = Changes::default();
        let differing = self.variables.get(&reads.shell);
        let has_shell = self.has_shell || !reads.shell.is_empty();
        if differing.is_none() && has_shell && !reads.variables.is_empty() {
            changes.code.push("the environment".to_owned());
        }
        let list = reads.variables.iter().map(String::as_str);
        let search = Search::new(self.key.as_ref(), list);
        for (name, change) in differing.into_iter().flatten() {
            let is_read = search.finds(name, |it| reads.variables.contains(it));
            let is_certain = is_read
                || reads.variables.contains(Reads::ALL)
                || (reads.variables.contains(Reads::IMPLICIT) && is_implicit(name));
            let text = format!("environment variable {name}");
            match name.as_str() {
                _ if !is_certain && !reads.variables.contains(Reads::LISTED) => {}
                _ if !is_certain && *change == Change::Added => {}
                Reads::INTERPRETER => changes.code.push(format!("the interpreter {name}")),
                "PATH" | "PYTHONPATH" => changes.code.push(text),
                _ if is_read => changes.inputs.push(text),
                // A step that may read any variable must not lose its checkpoint in another terminal.
                _ => changes.code.push(text),
            }
        }
        changes.is_of_machine = changes.alter_work();
        changes
    }
}

/// Returns whether [`Reads::IMPLICIT`] stands for a variable. See bash(1), environ(7), ld.so(8) and resolv.conf(5).
fn is_implicit(name: &str) -> bool {
    const NAMES: &str = "CDPATH ENV EXECIGNORE FUNCNEST GCONV_PATH GLOBIGNORE GLOBSORT HOME HOSTALIASES IFS LANG LANGUAGE \
        LOCALDOMAIN LOCPATH NLSPATH OPTERR PATH POSIXLY_CORRECT PS3 PS4 RES_OPTIONS SHELLOPTS TIMEFORMAT TMOUT TMPDIR TZ TZDIR";
    const PREFIXES: &str = "BASH GLIBC_ LC_ LD_ MALLOC_";
    NAMES.split(' ').any(|it| it == name) || PREFIXES.split(' ').any(|it| name.starts_with(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compared(present: &Present, reads: &Reads) -> Changes {
        let subject = Subject {
            work: Work::Result,
            site: &Site::default(),
            unseen: Unseen::None,
            is_analyzed: None,
        };
        present.changes(reads, &subject)
    }

    #[test]
    fn listing_depends_on_the_variables_of_its_time() {
        for (read, change, repeats) in [
            (Reads::LISTED, Change::Added, false),
            (Reads::LISTED, Change::Edited, true),
            (Reads::LISTED, Change::Removed, true),
            (Reads::ALL, Change::Added, true),
            ("KEY", Change::Added, true),
        ] {
            let mut reads = Reads::default();
            reads.variables.insert(read.to_owned());
            let present = Present {
                files: Some(Arc::default()),
                variables: [(String::new(), [("KEY".to_owned(), change)].into())].into(),
                ..Present::default()
            };
            let changes = compared(&present, &reads);
            assert_eq!(changes.alter_work(), repeats, "{read} {change:?}");
        }
    }

    fn changed(reads: &Reads, path: &str, change: Change) -> bool {
        let present = Present {
            files: Some(Arc::new([(path.to_owned(), change)].into())),
            ..Present::default()
        };
        compared(&present, reads).alter_work()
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
                variables: [(String::new(), [(variable.to_owned(), Change::Added)].into())].into(),
                key: Some(key.clone()),
                ..Present::default()
            };
            compared(&present, &reads).inputs.len()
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
        let changes = compared(&Present::default(), &reads);
        assert_eq!(changes.inputs, ["files of the workflow", "file /data/a"]);
        assert_eq!(changes.code, ["the environment", "package six"]);
    }
}
