//! Reads and changes `benches/results.json`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, bail};
use serde::{Deserialize, Serialize};

use crate::table::{Table, without_version};

const FILE: &str = "benches/results.json";

/// The last run of each part.
#[derive(Default, Serialize, Deserialize)]
pub struct Results(pub(crate) BTreeMap<String, Run>);

/// All figures of one run of a part.
#[derive(Serialize, Deserialize)]
pub struct Run {
    /// The version that the measured `mesond` reports.
    pub release: String,
    /// `None`: the run has not recorded it.
    pub commit: Option<String>,
    /// The profile of Cargo for the measured programs.
    pub profile: String,
    /// Each figure is from at least this many measurements.
    pub rounds: u32,
    pub cores: usize,
    pub command: String,
    pub tables: Vec<Table>,
}

impl Results {
    /// Reads the file of the project in `root`.
    pub fn read(root: &Path) -> anyhow::Result<Self> {
        let problem = || format!("cannot read {FILE}");
        let text = fs::read_to_string(root.join(FILE)).with_context(problem)?;
        serde_json::from_str(&text).with_context(problem)
    }

    pub(crate) fn write(&self, root: &Path) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self)? + "\n";
        fs::write(root.join(FILE), text).with_context(|| format!("cannot write {FILE}"))
    }

    pub(crate) fn of(&self, part: &str) -> anyhow::Result<&Run> {
        let run = self.0.get(part);
        run.with_context(|| format!("the part {part:?} has no results; measure it"))
    }

    /// Replaces all figures of a part. Fails if its comparison would lose a row or a peer.
    pub fn replace(&mut self, part: &str, run: Run) -> anyhow::Result<()> {
        if let Some(old) = self.0.get(part)
            && let Some((work, engine)) = old.compared().difference(&run.compared()).next()
        {
            bail!("cannot save {part}: {FILE} has {work:?} on {engine}; measure that too");
        }
        self.0.insert(part.to_owned(), run);
        Ok(())
    }
}

impl Run {
    /// Says how the figures were measured.
    pub(crate) fn origin(&self) -> String {
        let Self {
            release,
            profile,
            rounds,
            cores,
            command,
            ..
        } = self;
        let commit = self.commit.as_deref().unwrap_or("not recorded");
        let plural = if *rounds == 1 { "" } else { "s" };
        format!(
            "`{command}`, {rounds} round{plural} on {cores} cores. Meson {release}, commit {commit}, profile `{profile}`"
        )
    }

    fn compared(&self) -> BTreeSet<(&str, &str)> {
        let tables = self.tables.iter().filter(|it| it.compares);
        let cells = tables.flat_map(Table::cells);
        cells
            .map(|[work, engine, _]| (work, without_version(engine)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(release: &str, work: &str, peer: &str) -> Run {
        let cells = ["Meson", peer].map(|it| [work, it, "1 s"].map(str::to_owned));
        Run {
            release: release.to_owned(),
            commit: None,
            profile: String::new(),
            rounds: 1,
            cores: 2,
            command: String::new(),
            tables: vec![Table::comparison(&cells).unwrap()],
        }
    }

    #[test]
    fn run_replaces_only_its_part_and_keeps_rows_and_peers() {
        let mut results = Results::default();
        results.replace("a", run("1", "fits", "Ray 2.9")).unwrap();
        results.replace("b", run("1", "fits", "Ray 2.9")).unwrap();
        results.replace("a", run("2", "fits", "Ray 3.0")).unwrap();
        assert!(results.replace("a", run("3", "fits", "Dask")).is_err());
        assert!(results.replace("a", run("3", "sums", "Ray")).is_err());
        let releases = results.0.values().map(|it| it.release.as_str());
        assert_eq!(Vec::from_iter(releases), ["2", "1"]);
    }
}
