//! Collects the tests and phases that could not run, and decides whether that is a failure.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, ensure};

use crate::setup::{Unavailable, is_ci};
use crate::shell::{cache, say};

pub(super) struct LeftOut {
    /// Each line has the name of a test, a tab, and its need. The tests write it.
    file: PathBuf,
    /// Phases that this user cannot run on this machine, each with the reason.
    phases: Mutex<Vec<String>>,
}

impl LeftOut {
    pub(super) fn new() -> anyhow::Result<Self> {
        let file = cache()?.join(format!("left-out-{}", std::process::id()));
        let new = Self {
            file,
            phases: Mutex::default(),
        };
        new.write("")?;
        Ok(new)
    }

    pub(super) fn file(&self) -> &Path {
        &self.file
    }

    /// Returns the result of a phase. If the error is [`Unavailable`], records it instead, except in CI.
    pub(super) fn excuse(&self, phase: &str, result: anyhow::Result<()>) -> anyhow::Result<()> {
        match result {
            Err(error) if error.is::<Unavailable>() && !is_ci() => {
                let mut phases = self.phases.lock().unwrap_or_else(PoisonError::into_inner);
                phases.push(format!("{phase}: {error}"));
                Ok(())
            }
            other => other,
        }
    }

    pub(super) fn tests_by_need(&self) -> anyhow::Result<BTreeMap<String, BTreeSet<String>>> {
        let mut all: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (test, need) in self.read()?.lines().filter_map(|it| it.rsplit_once('\t')) {
            all.entry(need.to_owned())
                .or_default()
                .insert(test.to_owned());
        }
        Ok(all)
    }

    /// Removes the tests with this need, because they run again.
    pub(super) fn forget(&self, need: &str) -> anyhow::Result<()> {
        let (text, end) = (self.read()?, format!("\t{need}\n"));
        let lines = text.split_inclusive('\n').filter(|it| !it.ends_with(&end));
        self.write(&lines.collect::<String>())
    }

    /// Prints everything that was left out.
    pub(super) fn report(self) -> anyhow::Result<()> {
        let tests = self.tests_by_need()?;
        std::fs::remove_file(&self.file)?;
        let phases = self
            .phases
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner);
        if tests.is_empty() && phases.is_empty() {
            return Ok(());
        }
        say("these did NOT run, even if a line above counts them as passed");
        for (need, tests) in &tests {
            println!("tests that need {need}:");
            tests.iter().for_each(|test| println!("   {test}"));
        }
        phases.iter().for_each(|phase| println!("{phase}"));
        ensure!(
            !is_ci(),
            "cannot leave out tests with CI=true; run them as root, with micromamba"
        );
        ensure!(
            !phases.is_empty() || !nix::unistd::geteuid().is_root(),
            "cannot run these tests, although each installation succeeded; add their needs to xtask/src/tools.rs"
        );
        Ok(())
    }

    fn read(&self) -> anyhow::Result<String> {
        std::fs::read_to_string(&self.file)
            .with_context(|| format!("cannot read {}", self.file.display()))
    }

    fn write(&self, text: &str) -> anyhow::Result<()> {
        std::fs::write(&self.file, text)
            .with_context(|| format!("cannot write {}", self.file.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn installed_need_is_forgotten_and_others_stay() {
        let left_out = LeftOut::new().unwrap();
        left_out
            .write("a\tdocker\nb\tdocker-registry\nc\troot\nc\troot\n")
            .unwrap();
        left_out.forget("docker").unwrap();
        let rest = format!("{:?}", left_out.tests_by_need().unwrap());
        assert_eq!(rest, r#"{"docker-registry": {"b"}, "root": {"c"}}"#);
        let failed = Err(anyhow::anyhow!("a download failed"));
        assert!(left_out.excuse("installation", failed).is_err());
        std::fs::remove_file(left_out.file()).unwrap();
    }
}
