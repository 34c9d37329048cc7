//! The causes of a step's result, in two groups: a checkpoint survives a change of the code, but not of the inputs.

use std::collections::{BTreeMap, BTreeSet};

use crate::definition::{
    Command, Definition, NodeKind, PYTHON_ENVIRONMENT, Step, StepKind, WORKDIR,
};
use crate::expression::{EvalError, Piece, ResolvedText};
use crate::run::batches;
use crate::run::effect::LaunchKind;
use crate::run::judge::Changes;
use crate::run::launch::Resolver;
use crate::run::origin::StepCode;
use crate::run::record::RunHeader;
use crate::run::result::{differing, digest};
use crate::run::scope::content_of;
use crate::run::scope::{Scope, outputs_of};

/// Digests by their names for users.
type Parts = BTreeMap<String, String>;

#[derive(Default)]
pub(super) struct Key {
    code: Parts,
    inputs: Parts,
    /// No checkpoint fits after a change of these.
    shape: Parts,
    /// The variables of the user's shell that its code names. They stand in for a missing record.
    variables: Parts,
}

/// Returns whether [`workflow_digest`] covers all Python code that a called workflow runs.
pub(super) fn has_only_functions(workflow: &Definition) -> bool {
    workflow.steps().all(|(_, step)| match &step.kind {
        StepKind::Workflow { definition, .. } => has_only_functions(definition),
        kind => step.is_function() || !kind.has_task() || step.only_passes_values(),
    })
}

/// Returns what the client has found out about the code of a step.
pub(super) fn code_of<'h>(
    workflow: &Definition,
    step: &Step,
    header: &'h RunHeader,
) -> Option<&'h StepCode> {
    match &step.kind {
        StepKind::Command(Command::Function(it)) => header.code.get(&it.target.0),
        _ => header.code.get(&format!("{}/{}", workflow.name, step.name)),
    }
}

/// Identifies an iteration by its values, because its position changes with the list.
pub(super) fn iteration(scope: &Scope<'_>) -> Result<String, EvalError> {
    let labels = scope.labels()?.into_iter();
    let labels: BTreeMap<_, _> = labels
        .map(|(name, it)| (name, scope.content(&it)))
        .collect();
    Ok(digest(&(labels, scope.rounds())))
}

/// Returns a digest of the definition and the functions of a called workflow.
fn workflow_digest(workflow: &Definition, header: &RunHeader, has_code: bool) -> String {
    let nodes = workflow.nodes.iter().map(|node| match &node.kind {
        NodeKind::Step(step) => {
            let mut key = Key::default();
            key.add_code(workflow, step, header, has_code);
            let kind = Some(&step.kind).filter(|it| !matches!(it, StepKind::Workflow { .. }));
            let settings = (&step.secrets, step.gang.tasks, &step.search, &step.workdir);
            let mut templates = step.templates();
            templates.retain(|it| it.0 != "used_again");
            digest(&(
                &step.name,
                kind,
                step.dynamic.as_ref().map(|it| &it.catalog),
                templates,
                settings,
                key.code,
                key.variables,
            ))
        }
        other => digest(other),
    });
    digest(&Vec::from_iter(nodes))
}

impl Key {
    pub(super) fn changes(&self, now: &Self, with_variables: bool) -> Changes {
        let mut inputs = differing(&self.inputs, &now.inputs);
        if with_variables {
            inputs.extend(differing(&self.variables, &now.variables));
        }
        Changes {
            code: differing(&self.code, &now.code),
            inputs,
            shape: differing(&self.shape, &now.shape),
            ..Changes::default()
        }
    }

    /// Without `has_code`, one of the two runs lacks [`RunHeader::code`] for the step. `was_read` says whether its record has a parameter.
    pub(super) fn of(
        resolver: &Resolver<'_>,
        step: &Step,
        header: &RunHeader,
        has_code: bool,
        was_read: &dyn Fn(&str) -> bool,
    ) -> Result<Self, EvalError> {
        let mut key = Self::default();
        let code = key.add_code(resolver.plan.definition(), step, header, has_code);
        let named = code.and_then(|it| it.parameters.as_ref());
        let params = batches::params(resolver.plan, resolver.scope.place().1.node, header);
        for (name, value) in params.decoded().iter() {
            let is_read = named.is_none_or(|it| it.contains(name)) || was_read(name);
            if step.kind.has_task() && is_read {
                key.inputs
                    .insert(format!("parameter {name}"), digest(&content_of(value)));
            }
        }
        for (name, value) in resolver.inputs(step)? {
            let content = digest(&resolver.scope.content(&value));
            match name.as_str() {
                PYTHON_ENVIRONMENT => key.code.insert("packages".to_owned(), content),
                _ => key.inputs.insert(format!("input {name}"), content),
            };
        }
        for (name, text) in resolver.texts(&step.env)? {
            key.inputs.insert(format!("variable {name}"), digest(&text));
        }
        if let Some(workdir) = &step.workdir {
            let text = ResolvedText(vec![Piece::Text(workdir.text())]);
            key.inputs
                .insert(format!("variable {WORKDIR}"), digest(&text));
        }
        for (name, secret) in &step.secrets {
            key.code.insert(format!("secret {name}"), digest(secret));
        }
        key.add_command(resolver, step)?;
        key.code.insert(
            "outputs".to_owned(),
            digest(&BTreeSet::from_iter(outputs_of(step))),
        );
        key.shape = Parts::from([
            ("owner".to_owned(), digest(step.owner_or(&header.owner))),
            ("size of the gang".to_owned(), digest(&step.gang.tasks)),
            ("rules of the search".to_owned(), digest(&step.search)),
        ]);
        Ok(key)
    }

    fn add_code<'h>(
        &mut self,
        workflow: &Definition,
        step: &Step,
        header: &'h RunHeader,
        has_code: bool,
    ) -> Option<&'h StepCode> {
        match &step.kind {
            StepKind::Workflow {
                definition,
                bundle: Some(bundle),
                ..
            } => {
                self.code
                    .insert("workflow".to_owned(), digest(&(&definition.nodes, bundle)));
                return None;
            }
            StepKind::Workflow { definition, .. } => {
                self.code.insert(
                    "workflow".to_owned(),
                    workflow_digest(definition, header, has_code),
                );
                return None;
            }
            _ => {}
        }
        let found = code_of(workflow, step, header).filter(|_| has_code)?;
        // Clients of release 0.4 also send digests of whole files. The comparison of the bundles replaces these.
        let variables = found
            .inputs
            .iter()
            .filter(|it| it.0.starts_with("environment"));
        self.variables = variables
            .map(|(name, it)| (name.clone(), it.clone()))
            .collect();
        if step.is_function() {
            self.code.extend(found.code.clone());
        }
        Some(found)
    }

    fn add_command(&mut self, resolver: &Resolver<'_>, step: &Step) -> Result<(), EvalError> {
        if let StepKind::Signal { .. } = &step.kind {
            let values = resolver.scope.context(&step.references())?;
            self.inputs
                .insert("signal".to_owned(), digest(&(&step.kind, values)));
        }
        let mut values = BTreeMap::new();
        let mut kind = resolver.kind(step, &mut values)?;
        if let LaunchKind::Docker { image, .. } = &mut kind {
            self.code
                .insert("image".to_owned(), digest(&std::mem::take(image)));
        }
        match kind {
            LaunchKind::Function(call) => self.code.insert("function".to_owned(), digest(&call)),
            LaunchKind::Workflow { params, .. } => {
                self.inputs.insert("parameters".to_owned(), digest(&params))
            }
            // The flags of a program are its inputs.
            other => self
                .inputs
                .insert("command".to_owned(), digest(&(other, values))),
        };
        Ok(())
    }
}
