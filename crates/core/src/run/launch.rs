//! Evaluates all expressions of an attempt. The result is the same during the whole life of the
//! attempt.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::batches;
use super::effect::{Checkpoint, LaunchKind, LaunchSpec, ResolvedArtifact, Role};
use super::params::Params;
use super::plan::Plan;
use super::record::{RunHeader, RunStatus, StepPhase, StepRecord};
use super::records::Records;
use super::result::Reuse;
use super::scope::Scope;
use super::state::{header, status, step_record};
use crate::definition::{
    Batching, Command, EARLIER_FILES, Program, SCHEDULED_TIME, Script, Step, StepKind,
};
use crate::expression::{CompiledTemplate, EvalError, Piece, ResolvedText, ShellText, Template};
use crate::ids::{Attempt, Instance, TaskId};
use crate::owner::Owner;
use crate::params;
use crate::resources::Resources;
use crate::units::{Duration, Timestamp};

/// Maximum length of an artifact id, in bytes.
pub const ARTIFACT_ID_BYTES: usize = 512;
/// Length of an artifact id that Meson derives, in hexadecimal digits.
const DERIVED_ID_DIGITS: usize = 32;

/// Returns the description of an attempt for the executor. An error is caused by the step, so
/// another attempt would fail too.
pub fn launch_spec(
    plan: &Plan,
    records: &dyn Records,
    instance: &Instance,
    attempt: Attempt,
) -> Result<LaunchSpec, EvalError> {
    let mut spec = spec_without_values(plan, records, instance, attempt)?;
    let scope = Scope::new(plan, records, instance);
    let resolver = Resolver { plan, scope };
    if let Some(step) = plan.step(instance.node) {
        spec.inputs = resolver.inputs(step)?.into();
    }
    spec.items = resolver.scope.items()?.into_iter().collect();
    Ok(spec)
}

/// Does the same without the inputs and loop variables. A waiting attempt does not need them.
pub fn spec_without_values(
    plan: &Plan,
    records: &dyn Records,
    instance: &Instance,
    attempt: Attempt,
) -> Result<LaunchSpec, EvalError> {
    let inactive = || {
        EvalError::State(format!(
            "attempt {} of node {} is not active",
            attempt.0, instance.node.0
        ))
    };
    let step = plan
        .step(instance.node)
        .filter(|_| plan.fits(instance))
        .ok_or_else(inactive)?;
    let record = step_record(records, instance).ok_or_else(inactive)?;
    if record.attempt != attempt || record.phase != StepPhase::Attempt {
        return Err(inactive());
    }
    let (header, status) = (
        header(records).ok_or_else(inactive)?,
        status(records).ok_or_else(inactive)?,
    );
    let resolver = Resolver {
        plan,
        scope: Scope::new(plan, records, instance),
    };
    let mut env = resolver.texts(&step.env)?;
    let kind = resolver.kind(step, &mut env)?;
    let allocation = allocation_of(step, &record, &header, &status);
    let mut notes = resolver.empty_words(step)?;
    if header.from.is_some()
        && attempt.0 == 1
        && let Some(reason @ Reuse::Not(_)) = record.reuse.as_deref()
    {
        notes.push(reason.to_string());
    }
    let produces = resolver.produced_artifacts(step)?;
    let lookalikes = produces.iter().filter(|it| it.id.starts_with('@'));
    notes.extend(lookalikes.map(|ResolvedArtifact { name, id }| {
        format!(
            "{id} is only an id of {name}, and moves no alias; choose another id, and use `promote`"
        )
    }));
    let text = |it: &Option<Template>| it.as_ref().map(|it| resolver.text(it)).transpose();
    let dynamic = step
        .dynamic
        .clone()
        .map(|it| resolver.text(&SCHEDULED_TIME).map(|time| (it, time)));
    Ok(LaunchSpec {
        task: TaskId {
            run: header.id.clone(),
            step: step.name.clone(),
            path: instance.path.clone(),
            attempt,
            rank: 0,
        },
        kind,
        role: match step.program() {
            Program::Hive => Role::Hive,
            _ if step.options.finds_spark => Role::Hive,
            Program::Install if !step.is_probe() => Role::Installer,
            _ => Role::Usual,
        },
        old_role: None,
        env,
        options: step.options,
        workdir: step.workdir.clone(),
        image: text(&step.image)?,
        dynamic: dynamic.transpose()?,
        used_again: text(&step.used_again)?,
        threads: None,
        reports_at_once: step
            .search
            .as_ref()
            .is_some_and(|it| it.without_checkpoints),
        resumes_trial: step.search.is_some()
            && super::step_record(records, instance)
                .is_some_and(|it| it.training.is_some() && it.failures.iter().all(|it| *it == 0)),
        notes,
        uses_secrets: !step.secrets.is_empty(),
        inputs: Params::default(),
        keeps_types: plan.keeps_types(step),
        params: batches::params(plan, instance.node, &header),
        unused_params: unused_params(step, &header).unwrap_or_default(),
        items: Params::default(),
        outputs: step.outputs.clone(),
        produces,
        resources: allocation.resources,
        require: step.require.clone(),
        prefer: step.prefer.clone(),
        preemptible: step.preemptible,
        priority: step.priority,
        checkpoint: record.training.as_ref().map(|it| Checkpoint {
            number: it.checkpoints,
            folders: it.folders.clone(),
        }),
        // They may be half written.
        given: (record.given.as_deref().cloned()).filter(|_| !record.has_checkpoint()),
        metric: step.search.as_ref().map(|it| it.metric.clone()),
        spread: step.spread,
        gang: step.gang.clone(),
        hosts: Vec::new(),
        gang_ports: Vec::new(),
        ports: Vec::new(),
        timeout: allocation.lasts,
        max_silence: step.max_silence,
        awaited: match step.command() {
            Some(Command::External { wait, marker, .. }) if wait.is_some() || marker.is_some() => {
                Some(super::effect::Awaited {
                    marker: marker.clone(),
                })
            }
            _ => None,
        },
        deadline: allocation.deadline,
        owner: allocation.owner,
        region: plan.regions_of(step).first().cloned().unwrap_or_default(),
        pool: step.pool.clone(),
    })
}

/// Returns `None` if the submission has not said which parameters a step names.
fn unused_params(step: &Step, header: &RunHeader) -> Option<Vec<String>> {
    let StepKind::Command(Command::Function(function)) = &step.kind else {
        return None;
    };
    let used = header.code.get(&function.target.0)?.parameters.as_ref()?;
    let names = header.params.with_artifacts().map(|(name, _)| name);
    Some(
        names
            .filter(|name| !used.contains(*name))
            .cloned()
            .collect(),
    )
}

/// The resources of an attempt. A broker that did not place the attempt itself needs them to count
/// shares and quotas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Allocation {
    /// The amounts for each task.
    pub resources: Resources,
    pub owner: Owner,
    /// Maximum duration, if known.
    pub lasts: Option<Duration>,
    /// When the step should be finished.
    pub deadline: Option<Timestamp>,
    /// When the process started. `None`: not known yet.
    pub started_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub preemptible: bool,
    #[serde(default, skip_serializing_if = "crate::matching::is_usual")]
    pub priority: i32,
}

/// Returns the resources of an attempt. `None`: it is not the newest attempt of its instance. This
/// evaluates no expression, so it is cheap.
pub fn allocation(
    plan: &Plan,
    records: &dyn Records,
    instance: &Instance,
    attempt: Attempt,
) -> Option<Allocation> {
    let step = plan.step(instance.node)?;
    let record = step_record(records, instance).filter(|record| record.attempt == attempt)?;
    let (header, status) = (header(records)?, status(records)?);
    Some(allocation_of(step, &record, &header, &status))
}

fn allocation_of(
    step: &Step,
    record: &StepRecord,
    header: &RunHeader,
    status: &RunStatus,
) -> Allocation {
    let owner = step.owner_or(&header.owner);
    Allocation {
        resources: sized(&step.resources, record),
        owner: owner.clone(),
        lasts: step.timeout,
        deadline: step.deadline.map(|deadline| {
            status
                .started_at
                .unwrap_or(header.created_at)
                .after(deadline)
        }),
        started_at: record.started_at,
        preemptible: step.preemptible,
        priority: step.priority,
    }
}

/// Returns the request of the newest attempt.
pub(super) fn sized(stated: &Resources, record: &StepRecord) -> Resources {
    match &record.asked {
        None => *stated,
        Some(asked) => Resources {
            cpus: asked.cpus,
            mem: asked.mem,
            ..*stated
        },
    }
}

/// Returns the ids of the artifacts that a step produces.
pub(super) fn produced_artifacts(
    plan: &Plan,
    records: &dyn Records,
    instance: &Instance,
    step: &Step,
) -> Result<Vec<ResolvedArtifact>, EvalError> {
    Resolver {
        plan,
        scope: Scope::new(plan, records, instance),
    }
    .produced_artifacts(step)
}

pub(super) struct Resolver<'a> {
    pub(super) plan: &'a Plan,
    pub(super) scope: Scope<'a>,
}

impl Resolver<'_> {
    fn evaluate<T>(
        &self,
        template: &CompiledTemplate,
        evaluate: impl FnOnce(&CompiledTemplate, &Value) -> Result<T, EvalError>,
    ) -> Result<T, EvalError> {
        let references = template.references();
        self.scope
            .evaluate(&references, |context| evaluate(template, context))
    }

    /// Returns a note for each missing output that becomes an empty word in a command or a variable. Fails if it is in a path of a
    /// cleanup step, because the shorter path names more files.
    fn empty_words(&self, step: &Step) -> Result<Vec<String>, EvalError> {
        let mut notes = Vec::new();
        let texts = step
            .templates()
            .into_iter()
            .filter(|(field, _)| !field.starts_with("inputs."));
        for (expression, is_in_path) in texts
            .filter_map(|(_, it)| self.plan.template(it))
            .flat_map(CompiledTemplate::words)
        {
            let Some(missing) = self.scope.missing_step(expression) else {
                continue;
            };
            let note = format!(
                "`{}` is empty, because step {missing} has not succeeded",
                expression.source().trim()
            );
            if is_in_path && step.cleanup {
                return Err(EvalError::State(format!(
                    "cannot complete a path: {note}; to clean up without it, pass it in `env`, and test that variable"
                )));
            }
            notes.push(note);
        }
        notes.dedup();
        Ok(notes)
    }

    fn text(&self, template: &Template) -> Result<ResolvedText, EvalError> {
        match self.plan.template(template) {
            None if template.0.is_empty() => Ok(ResolvedText::default()),
            None => Ok(ResolvedText(vec![Piece::Text(template.0.clone())])),
            Some(compiled) => self.evaluate(compiled, CompiledTemplate::resolve),
        }
    }

    fn shell(&self, template: &Template) -> Result<ShellText, EvalError> {
        match self.plan.template(template) {
            None => Ok(ShellText {
                text: self.text(template)?,
                variables: Vec::new(),
            }),
            Some(compiled) => self.evaluate(compiled, CompiledTemplate::shell),
        }
    }

    pub(super) fn plain(&self, template: &Template) -> Result<String, EvalError> {
        match self.plan.template(template) {
            None => Ok(template.0.clone()),
            Some(compiled) => self.evaluate(compiled, CompiledTemplate::text),
        }
    }

    fn value(&self, template: &Template) -> Result<Value, EvalError> {
        match self.plan.template(template) {
            None => Ok(Value::String(template.0.clone())),
            Some(compiled) => self.evaluate(compiled, CompiledTemplate::value),
        }
    }

    fn list(&self, templates: &[Template]) -> Result<Vec<ResolvedText>, EvalError> {
        templates
            .iter()
            .map(|template| self.text(template))
            .collect()
    }

    /// Returns the command line of a process. Adds to `env` the variables through which a shell gets values.
    fn argv(
        &self,
        command: &Command,
        env: &mut BTreeMap<String, ResolvedText>,
    ) -> Result<Vec<ResolvedText>, EvalError> {
        let Command::Script(Script {
            argv: words,
            shell_words,
            optional_words,
        }) = command
        else {
            return self.list(&command.argv().unwrap_or_default());
        };
        let mut argv = Vec::new();
        for (position, word) in words.iter().enumerate() {
            let text = if shell_words.contains(&position) {
                let ShellText { text, variables } = self.shell(word)?;
                env.extend(variables);
                text
            } else {
                self.text(word)?
            };
            let is_empty = |it: &Piece| matches!(it, Piece::Text(text) if text.is_empty());
            if !(optional_words.contains(&position) && text.0.iter().all(is_empty)) {
                argv.push(text);
            }
        }
        Ok(argv)
    }

    pub(super) fn texts(
        &self,
        templates: &BTreeMap<String, Template>,
    ) -> Result<BTreeMap<String, ResolvedText>, EvalError> {
        templates
            .iter()
            .map(|(name, template)| Ok((name.clone(), self.text(template)?)))
            .collect()
    }

    pub(super) fn values(
        &self,
        templates: &BTreeMap<String, Template>,
    ) -> Result<BTreeMap<String, Value>, EvalError> {
        templates
            .iter()
            .map(|(name, template)| Ok((name.clone(), self.value(template)?)))
            .collect()
    }

    pub(super) fn inputs(&self, step: &Step) -> Result<BTreeMap<String, Value>, EvalError> {
        let is_join = Batching::of(step) == Some(Batching::Join);
        let input = |(name, template): (&String, &Template)| {
            if !is_join || name != Batching::Join.input() {
                let compiled = self
                    .plan
                    .template(template)
                    .filter(|_| name != EARLIER_FILES);
                let value = match compiled.and_then(CompiledTemplate::as_expression) {
                    Some(expression) => self.scope.passed_on(expression)?,
                    None => self.value(template)?,
                };
                return Ok((name.clone(), value));
            }
            let (records, at) = self.scope.place();
            let page = match batches::page(self.plan, records, at)? {
                Some(page) => page,
                None => batches::only_page(&self.value(template)?),
            };
            Ok((name.clone(), page))
        };
        step.inputs.iter().map(input).collect()
    }

    pub(super) fn produced_artifacts(
        &self,
        step: &Step,
    ) -> Result<Vec<ResolvedArtifact>, EvalError> {
        let mut artifacts: Vec<ResolvedArtifact> = Vec::new();
        for produces in &step.produces {
            let id = if produces.id.0.is_empty() && step.cache.is_some() {
                let key = self.result_key(step)?.map(|key| key.digest());
                let digits = key.unwrap_or_default();
                digits.chars().take(DERIVED_ID_DIGITS).collect()
            } else {
                self.plain(&produces.id)?
            };
            if id.trim().is_empty() || id.len() > ARTIFACT_ID_BYTES {
                let message = format!(
                    "the id of the artifact {} has {} bytes; use 1 to {ARTIFACT_ID_BYTES} bytes",
                    produces.name,
                    id.trim().len()
                );
                return Err(EvalError::State(message));
            }
            artifacts.push(ResolvedArtifact {
                name: produces.name.clone(),
                id,
            });
        }
        Ok(artifacts)
    }

    /// Returns what to run. Adds the values in a shell command to `env`.
    pub(super) fn kind(
        &self,
        step: &Step,
        env: &mut BTreeMap<String, ResolvedText>,
    ) -> Result<LaunchKind, EvalError> {
        Ok(match &step.kind {
            // These steps are never launched. This command has no effect.
            StepKind::Noop
            | StepKind::Builtin(_)
            | StepKind::Signal { .. }
            | StepKind::Approval { .. } => {
                LaunchKind::Argv(vec![ResolvedText(vec![Piece::Text("true".to_owned())])])
            }
            StepKind::Command(Command::Shell(text)) => {
                let ShellText { text, variables } = self.shell(text)?;
                env.extend(variables);
                LaunchKind::Shell(text)
            }
            StepKind::Command(command) if let Some(image) = &step.image => LaunchKind::Docker {
                image: self.plain(image)?,
                args: Vec::new(),
                entrypoint: Some(self.argv(command, env)?),
                mounts: Vec::new(),
            },
            StepKind::Command(Command::Function(it)) => {
                LaunchKind::Function(self.list(&it.words())?)
            }
            StepKind::Command(command) => LaunchKind::Argv(self.argv(command, env)?),
            StepKind::Docker {
                image,
                args,
                entrypoint,
                mounts,
            } => LaunchKind::Docker {
                image: self.plain(image)?,
                args: self.list(args)?,
                entrypoint: entrypoint
                    .as_ref()
                    .map(|entrypoint| self.list(entrypoint))
                    .transpose()?,
                mounts: self.list(mounts)?,
            },
            StepKind::Spark {
                app,
                args,
                main_class,
                version,
                master,
                conf,
            } => LaunchKind::Spark {
                app: self.text(app)?,
                args: self.list(args)?,
                main_class: main_class.clone(),
                version: version.clone(),
                master: master
                    .as_ref()
                    .map(|master| self.plain(master))
                    .transpose()?,
                conf: self.texts(conf)?,
            },
            StepKind::Workflow {
                definition, params, ..
            } => {
                let params = params::bind(definition, self.values(params)?)
                    .map_err(|error| EvalError::State(error.to_string()))?;
                LaunchKind::Workflow {
                    definition: definition.clone(),
                    params,
                }
            }
        })
    }
}
