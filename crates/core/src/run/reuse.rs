//! The key under which the result of a step is stored for later runs. The [judge](mod@super::judge) decides about a hit.
//!
//! | step | key |
//! |---|---|
//! | `cache = True` | owner, workflow, step, and everything that is known before the step runs |
//! | `produces = artifact(…, id = …)` | owner, workflow, and the ids |
//! | `produces = artifact(…, id = …, shared = True)` | owner and the ids |
//!
//! So no owner gets a result of another one.

use std::collections::{BTreeMap, BTreeSet};

use super::batches;
use super::effect::{LaunchKind, ResolvedArtifact};
use super::launch::Resolver;
use super::plan::Plan;
use super::record::RunHeader;
use super::records::Records;
use super::result::{ResultKey, digest};
use super::scope::{Scope, content_of};
use crate::definition::{Cache, Command, Step, StepKind, v1};
use crate::expression::EvalError;
use crate::ids::Instance;

/// Returns the key of a step's result. `None`: the step always runs. An error is caused by the step.
pub fn result_key(
    plan: &Plan,
    records: &dyn Records,
    instance: &Instance,
) -> Result<Option<ResultKey>, EvalError> {
    let Some(step) = plan.step(instance.node) else {
        return Ok(None);
    };
    Resolver {
        plan,
        scope: Scope::new(plan, records, instance),
    }
    .result_key(step)
}

/// Returns the parts that separate the results of a step from those of releases with a fault.
fn first_parts(step: &Step) -> BTreeMap<String, String> {
    // Release 0.6 has not checked the files of a job with a master in its code, so they may lack rows.
    let has_files = !(step.produces.is_empty() && step.outputs.is_empty());
    let is_spark = matches!(step.kind, StepKind::Spark { .. }) && has_files;
    BTreeMap::from_iter(is_spark.then(|| ("the check of Spark's files".to_owned(), "1".to_owned())))
}

impl Resolver<'_> {
    pub(super) fn result_key(&self, step: &Step) -> Result<Option<ResultKey>, EvalError> {
        let Some(header) = self.scope.header() else {
            return Ok(None);
        };
        if let Some(cache) = &step.cache {
            return self.computed_key(step, cache, &header).map(Some);
        }
        if step.produces.is_empty() {
            return Ok(None);
        }
        let is_shared = step.produces.iter().all(|artifact| artifact.shared);
        let workflow = if is_shared { "" } else { &header.workflow };
        let artifacts = self.produced_artifacts(step)?;
        Ok(Some(ResultKey {
            series: digest(&(step.owner_or(&header.owner), workflow, artifacts)),
            parts: first_parts(step),
        }))
    }

    /// Returns `fit` for the step `fit_2` of a dynamic call. Its number depends on the earlier calls of the run.
    fn called_function<'s>(&self, step: &'s Step) -> Option<&'s str> {
        let StepKind::Command(Command::Function(function)) = &step.kind else {
            return None;
        };
        let outermost = self.plan.loops(self.scope.place().1.node).first()?;
        let (name, number) = step.name.rsplit_once('_')?;
        let is_numbered =
            number.parse::<u32>().is_ok() && function.target.0.rsplit(':').next() == Some(name);
        (is_numbered && self.plan.kind(*outermost).is_calls()).then_some(name)
    }

    /// Returns the key from everything that the step can read. Its run, its attempt and its agent are
    /// left out.
    fn computed_key(
        &self,
        step: &Step,
        cache: &Cache,
        header: &RunHeader,
    ) -> Result<ResultKey, EvalError> {
        let mut items = self.scope.labels()?;
        items.retain(|(name, _)| !cache.ignores(name));
        for (_, item) in &mut items {
            *item = self.scope.content(item);
        }
        let series = digest(&(
            step.owner_or(&header.owner),
            &header.workflow,
            self.called_function(step).unwrap_or(&step.name),
            items,
            self.scope.rounds(),
        ));
        let mut parts = first_parts(step);
        let mut add = |name: String, digest: String| parts.insert(name, digest);
        let counts_code = cache.version.is_none();
        let files = (cache.files.iter()).filter(|it| counts_code || !it.0.ends_with(".py"));
        let files = files.map(|(path, it)| (format!("file {path}"), it));
        let packages = cache.packages.iter().filter(|_| counts_code);
        let packages = packages.map(|(name, it)| (format!("file {name} (installed)"), it));
        let variables = cache.variables.iter();
        let found = (files.chain(packages).filter(|_| !step.is_script()))
            .chain(variables.map(|(name, it)| (format!("environment variable {name}"), it)))
            .chain(cache.version.iter().map(|it| ("version".to_owned(), it)));
        // Release 0.4 also has entries without a digest.
        for (name, content) in found.filter(|it| !it.1.is_empty()) {
            add(name, content.clone());
        }
        let params = batches::params(self.plan, self.scope.place().1.node, header);
        for (name, value) in params.decoded().iter() {
            if cache.reads_parameter(name) && !cache.ignores(name) {
                add(format!("parameter {name}"), digest(&content_of(value)));
            }
        }
        for (name, value) in &self.inputs(step)? {
            if !cache.ignores(name) {
                add(format!("input {name}"), digest(&self.scope.content(value)));
            }
        }
        for (name, text) in &self.texts(&step.env)? {
            add(format!("variable {name}"), digest(text));
        }
        for (name, text) in &self.texts(&v1::variables_in_key(step))? {
            let is_taken = step.env.contains_key(name) || step.secrets.contains_key(name);
            let what = if is_taken { "setting" } else { "variable" };
            add(format!("{what} {name}"), digest(text));
        }
        for (name, secret) in &step.secrets {
            add(format!("variable {name}"), digest(&("secret", secret)));
        }
        // The values in a shell command.
        let mut values = BTreeMap::new();
        let mut kind = self.kind(step, &mut values)?;
        if let LaunchKind::Docker { image, .. } = &mut kind {
            add("image".to_owned(), digest(&std::mem::take(image)));
        }
        add(
            "command".to_owned(),
            digest(&(&kind, values, step.gang.tasks)),
        );
        let artifacts: Vec<ResolvedArtifact> = step
            .produces
            .iter()
            .map(|artifact| {
                Ok(ResolvedArtifact {
                    name: artifact.name.clone(),
                    id: self.plain(&artifact.id)?,
                })
            })
            .collect::<Result<_, EvalError>>()?;
        let outputs: BTreeSet<&String> = step.outputs.iter().collect();
        add("outputs".to_owned(), digest(&(outputs, artifacts)));
        Ok(ResultKey { series, parts })
    }
}
