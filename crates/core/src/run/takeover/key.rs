//! The causes of a step's result, in two groups: a checkpoint survives a change of the code, but not of the inputs.

use std::collections::{BTreeMap, BTreeSet};

use crate::definition::{
    Command, Definition, IN_IMAGE, NodeKind, PYTHON_ENVIRONMENT, Step, StepKind,
};
use crate::expression::EvalError;
use crate::run::batches;
use crate::run::effect::LaunchKind;
use crate::run::launch::Resolver;
use crate::run::origin::StepCode;
use crate::run::record::RunHeader;
use crate::run::result::digest;
use crate::run::reuse::content_of;
use crate::run::scope::{Scope, outputs_of};

/// Digests by their names for users.
type Parts = BTreeMap<String, String>;

#[derive(Default)]
pub(super) struct Key {
    pub(super) code: Parts,
    pub(super) inputs: Parts,
    /// No checkpoint fits after a change of these.
    pub(super) shape: Parts,
}

/// Returns the names of the parts that differ.
pub(super) fn changes(old: &Parts, new: &Parts) -> Vec<String> {
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    names
        .into_iter()
        .filter(|it| old.get(*it) != new.get(*it))
        .cloned()
        .collect()
}

/// Identifies an iteration by its values, because its position changes with the list.
pub(super) fn iteration(scope: &Scope<'_>) -> Result<String, EvalError> {
    let labels = scope.labels()?.into_iter();
    let labels: BTreeMap<_, _> = labels.map(|(name, it)| (name, content_of(&it))).collect();
    Ok(digest(&(labels, scope.rounds())))
}

/// Returns a digest of all that decides the work of a called workflow, apart from its parameters.
fn workflow_digest(workflow: &Definition, header: &RunHeader, has_code: bool) -> String {
    let nodes = workflow.nodes.iter().map(|node| match &node.kind {
        NodeKind::Step(step) => {
            let mut key = Key::default();
            key.add_code(workflow, step, header, has_code);
            let kind = Some(&step.kind).filter(|it| !matches!(it, StepKind::Workflow { .. }));
            let settings = (&step.secrets, step.gang.tasks, &step.search);
            digest(&(
                &step.name,
                kind,
                step.templates(),
                settings,
                key.code,
                key.inputs,
            ))
        }
        other => digest(other),
    });
    digest(&Vec::from_iter(nodes))
}

impl Key {
    /// Without `has_code`, one of the two runs lacks [`RunHeader::code`]. Then only their whole bundles can be compared.
    pub(super) fn of(
        resolver: &Resolver<'_>,
        step: &Step,
        header: &RunHeader,
        has_code: bool,
    ) -> Result<Self, EvalError> {
        let mut key = Self::default();
        let code = key.add_code(resolver.plan.definition(), step, header, has_code);
        let read = code.and_then(|it| it.parameters.as_ref());
        for (name, value) in
            batches::params(resolver.plan, resolver.scope.place().1.node, header).iter()
        {
            if step.kind.has_task() && read.is_none_or(|it| it.contains(name)) {
                key.inputs
                    .insert(format!("parameter {name}"), digest(&content_of(value)));
            }
        }
        for (name, value) in resolver.inputs(step)? {
            let content = digest(&content_of(&value));
            match name.as_str() {
                PYTHON_ENVIRONMENT => key.code.insert("packages".to_owned(), content),
                _ => key.inputs.insert(format!("input {name}"), content),
            };
        }
        for (name, text) in resolver.texts(&step.env)? {
            // An image counts as code.
            if name != IN_IMAGE {
                key.inputs.insert(format!("variable {name}"), digest(&text));
            }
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
        let name = match &step.kind {
            StepKind::Command(Command::Function(call)) => call.first()?.0.clone(),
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
            kind if kind.has_task() => format!("{}/{}", workflow.name, step.name),
            _ => return None,
        };
        let Some(found) = header.code.get(&name).filter(|_| has_code) else {
            // Any of them can be data.
            self.inputs
                .insert("files of the workflow".to_owned(), digest(&header.bundle));
            return None;
        };
        self.code.extend(found.code.clone());
        self.inputs.extend(found.inputs.clone());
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
