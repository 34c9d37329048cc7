//! Lists what the [judge](mod@super::judge) must know about the present, to compare the records of a run.

use std::collections::{BTreeMap, BTreeSet};

use super::judge::Site;
use super::key::RecordKey;
use super::plan::Plan;
use super::reads::Reads;
use super::record::Record;
use super::records::MemoryRecords;
use super::state::header;
use super::takeover::takes_over;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Questions {
    /// See [`Reads::shell`].
    pub shells: BTreeSet<String>,
    /// Each site has at least one.
    pub paths: BTreeMap<Site, BTreeSet<String>>,
}

impl Questions {
    pub fn add_run(&mut self, plan: &Plan, records: &MemoryRecords) {
        let owner = header(records).map(|it| it.owner.clone());
        let owner = owner.unwrap_or_default();
        for (key, record) in records.iter() {
            if let (RecordKey::Reads(at), Record::Reads(reads)) = (key, record)
                && let Some(step) = plan.step(at.node).filter(|it| takes_over(it))
            {
                self.add(&Site::of(plan, step, &owner), reads, step.cache.is_some());
            }
        }
    }

    pub fn add(&mut self, site: &Site, reads: &Reads, is_cached: bool) {
        self.shells.insert(reads.shell.clone());
        let cached = is_cached.then(|| reads.clone().without_effects());
        let mut paths = cached
            .as_ref()
            .unwrap_or(reads)
            .stamped()
            .cloned()
            .peekable();
        if paths.peek().is_some() {
            self.paths.entry(site.clone()).or_default().extend(paths);
        }
    }
}
