//! Tells the user how a copy has differed, and which command works.
//!
//! A program may try a password as a path. So a message names only paths that exist, or that the client has listed as unsent.

use std::collections::BTreeSet;
use std::path::Path;

use super::{Differences, OUTSIDE};
use crate::attempt::reads::{below, folders_of};
use crate::task::workdir::written::{Files, Kind};

const NAMED: usize = 5;

impl Differences {
    /// Describes the files that the script has written beside its copy.
    pub(super) fn loss(&self, lost: &BTreeSet<String>) -> String {
        let (lost, remedy) = (some_of(lost), self.remedy_for_above());
        format!(
            "the script has written outside of its copy: {lost}; the kept folder {OUTSIDE} has these files; {remedy}"
        )
    }

    /// Describes the unsent files that the script has needed, if there are any.
    pub(super) fn lack(&self) -> Option<String> {
        let names = some_of(&self.lacked);
        let first = self.lacked.first()?;
        let lacks_own_write = self.in_real_folder.contains(first);
        let remedy = match self.unsent.is_command {
            _ if lacks_own_write => {
                "it has written that file by the absolute path of your folder; use a relative path"
                    .to_owned()
            }
            _ if first.starts_with("../") => self.remedy_for_above(),
            true => format!(
                "to send it, run `{}` with your other options; if it does not matter or is only overwritten, add --copy",
                self.command(self.to_send(), &[], &[])
            ),
            false => format!(
                "to send it, add data={:?} to the Script; if it does not matter or is only overwritten, add in_place=False",
                self.to_send()
            ),
        };
        Some(format!(
            "the copy of your folder lacks {names}, and the script has looked for that or listed its folder; {remedy}"
        ))
    }

    /// Returns the outermost folders without sent files around the lacked paths, because the script will need their other files too.
    fn to_send(&self) -> Vec<&str> {
        let has = |start: &&str| {
            self.had
                .range((*start).to_owned()..)
                .next()
                .is_some_and(|it| it.starts_with(start))
        };
        let all = self
            .lacked
            .iter()
            .chain(&self.unsent.inputs)
            .filter(|it| !it.starts_with("../"));
        let outermost = all.map(|path| {
            folders_of(path)
                .find(|it| !has(it))
                .unwrap_or(path)
                .trim_end_matches('/')
        });
        let outermost = BTreeSet::from_iter(outermost);
        let is_inner = |path: &str| {
            outermost
                .iter()
                .any(|it| below(path, it).is_some_and(|it| !it.is_empty()))
        };
        outermost
            .iter()
            .copied()
            .filter(|it| !is_inner(it))
            .collect()
    }

    /// Returns a command that sends more `data`. `before` precedes the program.
    fn command<'s>(
        &'s self,
        data: Vec<&'s str>,
        options: &[&'s str],
        before: &[&'s str],
    ) -> String {
        let is_covered = |path: &&str| data.iter().any(|it| below(path, it).is_some());
        let earlier = self
            .data
            .iter()
            .map(String::as_str)
            .filter(|it| before.is_empty() && !is_covered(it));
        let data = earlier
            .chain(data.iter().copied())
            .flat_map(|it| ["--data", it]);
        let start = ["mesonctl", "run"]
            .into_iter()
            .chain(options.iter().copied())
            .chain(data)
            .chain(["--"]);
        let words = start
            .chain(before.iter().copied())
            .chain(self.words.iter().map(String::as_str));
        Vec::from_iter(words.map(quoted)).join(" ")
    }

    fn remedy_for_above(&self) -> String {
        if !self.unsent.is_command {
            return "add in_place=True to the Script, or move the workflow to the folder above"
                .to_owned();
        }
        let inside = self.unsent.below_top.as_str();
        let from_top = match Path::new(inside).iter().count() {
            0 => "start it in the folder above".to_owned(),
            depth => format!(
                "run `cd {} && {}`",
                vec![".."; depth].join("/"),
                self.command(Vec::new(), &[], &["env", "-C", inside])
            ),
        };
        let in_place = self.command(Vec::new(), &["--in-place"], &[]);
        format!("{from_top}, or run `{in_place}` if the agents see your folder")
    }

    /// Returns a possible cause for an error of the script itself.
    pub(in crate::task::workdir) fn hint(&self, error: &str) -> Option<String> {
        // Many libraries look for it, and work without it.
        let needs_git = self.has_missed_git && error.to_lowercase().contains("git");
        if needs_git && self.unsent.is_command && self.unsent.below_top.is_empty() {
            let command = self.command(vec![".git"], &[], &[]);
            return Some(format!(
                "a copy has no .git; to send it with its history and its settings, run `{command}`"
            ));
        }
        let may_be_unsent = |it: &&String| match Path::new(&self.unsent.folder).is_dir() {
            true => self.is_real_file(it) && !self.had.contains(*it),
            false => self.unsent.is_declared,
        };
        let named = self.missed.iter().filter(|it| error.contains(*it));
        if let Some(path) = named.filter(may_be_unsent).max_by_key(|it| it.len()) {
            return Some(format!(
                "a copy lacks the files that are ignored by git or private; if {path} is one, send it with `data` or --data"
            ));
        }
        let cause = match () {
            () if needs_git => "looked for .git, which a copy lacks",
            () if self.has_missed_other_copy => {
                "used an absolute path into the copy of another attempt, which is deleted"
            }
            () if self.climbed.iter().any(|it| it.starts_with("../")) => {
                "used a path above its copy"
            }
            () => return None,
        };
        Some(format!(
            "the script has {cause}; {}",
            self.remedy_for_above()
        ))
    }

    /// Returns a warning if an unobserved program is likely to need unsent paths.
    pub(in crate::task::workdir) fn unseen_need(&self, program: Option<&str>) -> Option<String> {
        let (program, inputs) = (program?, some_of(&self.unsent.inputs));
        (!inputs.is_empty()).then(|| {
            format!("has started {program}, so Meson cannot see whether it needs {inputs}; to send that, add --data")
        })
    }
}

fn quoted(word: &str) -> String {
    match !word.is_empty()
        && word
            .chars()
            .all(|it| it.is_alphanumeric() || "._-/=,:".contains(it))
    {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

/// Returns a warning if the kept files of an earlier run have replaced or deleted files of the project.
pub(in crate::task::workdir) fn replaced(before: &Files, after: &Files) -> Option<String> {
    let files = before.iter().filter(|it| it.1.kind != Kind::Folder);
    let replaced =
        files.filter(|(name, file)| after.get(*name).is_none_or(|it| it.differs(file, true)));
    let names = some_of(&replaced.map(|it| it.0.display().to_string()).collect());
    (!names.is_empty()).then(|| {
        format!(
            "gets these files as the earlier run has left them, without your later edits: {names}"
        )
    })
}

/// Leaves out the paths in a named folder.
pub(in crate::task::workdir) fn some_of(paths: &BTreeSet<String>) -> String {
    let is_in_other = |path: &&String| {
        folders_of(path.trim_end_matches('/'))
            .any(|it| paths.contains(it) || paths.contains(&it[..it.len() - 1]))
    };
    let mut names = Vec::from_iter(paths.iter().filter(|it| !is_in_other(it)).cloned());
    if names.len() > NAMED {
        let more = names.split_off(NAMED).len();
        names.push(format!("and {more} more"));
    }
    names.join(", ")
}
