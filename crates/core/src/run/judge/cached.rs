//! Judges a result that the cache has found by its key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Present, Site, Subject, Unseen, Verdict, Wish, Work, judge};
use crate::definition::Step;
use crate::expression::typed;
use crate::run::name_key::NameKey;
use crate::run::plan::Plan;
use crate::run::reads::Reads;
use crate::run::record::RunHeader;
use crate::run::result::{differing, digest};
use crate::run::scope::content_of;

/// What a cached result depends on besides its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The reference keeps this bundle, so that later runs can compare their files with it.
    pub bundle: Option<String>,
    pub reads: Reads,
    /// The digests of [`Reads::parameters`].
    pub parameters: BTreeMap<String, String>,
    /// Whether the result has its [types](typed). Only a definition in format 2 sets this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_types: bool,
}

/// A step with `cache = True` in its run.
#[derive(Debug, Clone)]
pub struct Cached {
    pub site: Site,
    /// The names of its secrets.
    pub secrets: BTreeSet<String>,
    unseen: Unseen,
    format: u16,
    is_function: bool,
    has_version: bool,
    returns_types: bool,
    /// The files in its key.
    files: BTreeSet<String>,
    header: Arc<RunHeader>,
    ignored: BTreeSet<String>,
}

impl Cached {
    /// Returns `None` without `cache`. Then only the ids of its artifacts count.
    #[must_use]
    pub fn of(plan: &Plan, step: &Step, header: &Arc<RunHeader>) -> Option<Self> {
        let cache = step.cache.as_ref()?;
        let params = header.params.decoded();
        let names = params.keys();
        Some(Self {
            site: Site::of(plan, step, &header.owner),
            secrets: step.secrets.values().cloned().collect(),
            unseen: Unseen::of(step),
            format: plan.definition().format,
            is_function: step.is_function(),
            returns_types: plan.returns_types(step),
            has_version: cache.version.is_some(),
            files: cache
                .files
                .keys()
                .filter(|_| !step.is_script())
                .cloned()
                .collect(),
            header: header.clone(),
            ignored: names.filter(|it| cache.ignores(it)).cloned().collect(),
        })
    }

    /// Returns what to store with a result of this run.
    #[must_use]
    pub fn provenance(&self, reads: Option<&Reads>) -> Provenance {
        let reads = reads.map_or_else(Reads::unknown, |it| it.in_format(self.format).into_owned());
        Provenance {
            bundle: self.header.bundle.clone(),
            parameters: self.parameters(&reads, None),
            reads,
            has_types: self.returns_types,
        }
    }

    fn parameters(&self, reads: &Reads, key: Option<&NameKey>) -> BTreeMap<String, String> {
        let params = self.header.params.decoded();
        let all = params.iter();
        let read =
            all.filter(|(name, _)| reads.has_parameter(name, key) && !self.ignored.contains(*name));
        read.map(|(name, it)| (name.clone(), digest(&content_of(it))))
            .collect()
    }

    /// Without a `provenance`, the attempt has seen only the files and variables in its key, and as a function all modules.
    /// The files of `present` must then be compared with an empty bundle.
    #[must_use]
    pub fn judge(
        &self,
        outputs: &BTreeMap<String, Value>,
        provenance: Option<&Provenance>,
        present: &Present,
    ) -> Verdict {
        let has_modules = self.has_version || (self.is_function && provenance.is_none());
        let is_in_key =
            |path: &str| self.files.contains(path) || (has_modules && path.ends_with(".py"));
        let is_analyzed = has_modules || !self.files.is_empty();
        let subject = Subject {
            work: Work::Result,
            site: &self.site,
            unseen: provenance.map_or(Unseen::None, |_| self.unseen),
            is_analyzed: is_analyzed.then_some(&is_in_key),
        };
        let mut unknown = Reads::unknown();
        unknown.variables.clear();
        let reads = provenance.map_or(&unknown, |it| &it.reads);
        let mut changes = present.changes(reads, &subject);
        let then = provenance.map(|it| it.parameters.clone());
        let now = self.parameters(reads, present.key.as_ref());
        let differing = differing(&then.unwrap_or_default(), &now);
        changes
            .inputs
            .extend(differing.iter().map(|name| format!("parameter {name}")));
        if self.returns_types
            && !provenance.is_some_and(|it| it.has_types)
            && outputs.values().any(typed::may_lack_types)
        {
            changes.code.push(typed::CHANGE.to_owned());
        }
        let is_replaced = |name: &&String| {
            let digest = present.secrets.get(*name);
            digest.is_none_or(|it| !reads.secrets.contains(it))
        };
        let replaced = self.secrets.iter().filter(is_replaced);
        changes
            .inputs
            .extend(replaced.map(|name| format!("secret {name}")));
        match judge(Work::Result, &changes, Wish::None) {
            Verdict::Ask(why) if self.unseen.doubt(reads).as_ref() == Some(&why) => {
                Verdict::Repeat(format!(
                    "{why}; if it depends only on its code and inputs, give it `observe=False`"
                ))
            }
            Verdict::Ask(why) => Verdict::Repeat(why),
            other => other,
        }
    }
}
