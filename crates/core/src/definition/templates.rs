//! Lists the templates of a step.

use std::collections::BTreeMap;

use super::{Command, SCHEDULED_TIME, Script, Step, StepKind};
use crate::expression::{Reference, Template};
use crate::owner::Owner;

impl Step {
    /// Returns every template of the step, with the name of its field.
    pub fn templates(&self) -> Vec<(String, &Template)> {
        let mut all = named("env", &self.env);
        all.extend(named("inputs", &self.inputs));
        all.extend(
            self.produces
                .iter()
                .map(|produces| (format!("produces.{}", produces.name), &produces.id)),
        );
        let time = self.dynamic.as_ref().map(|_| &*SCHEDULED_TIME);
        let (image, used_again) = (self.image.as_ref(), self.used_again.as_ref());
        let single = [
            ("image", image),
            ("used_again", used_again),
            ("dynamic", time),
        ];
        all.extend(
            single
                .into_iter()
                .filter_map(|(name, it)| Some((name.to_owned(), it?))),
        );
        match &self.kind {
            StepKind::Noop | StepKind::Builtin(_) => {}
            StepKind::Command(command) => match command {
                Command::Shell(text) => all.push(("run".to_owned(), text)),
                Command::Argv(argv)
                | Command::Hive(argv)
                | Command::Script(Script { argv, .. }) => {
                    all.extend(numbered("argv", argv));
                }
                Command::Function(function) => all.push(("call".to_owned(), &function.target)),
                Command::Install(install) => all.push(("file".to_owned(), &install.file)),
                Command::External { .. } | Command::Batches(_) | Command::Passing(_) => {}
            },
            StepKind::Docker {
                image,
                args,
                entrypoint,
                mounts,
            } => {
                all.push(("image".to_owned(), image));
                all.extend(numbered("args", args));
                all.extend(numbered(
                    "entrypoint",
                    entrypoint.as_deref().unwrap_or_default(),
                ));
                all.extend(numbered("mounts", mounts));
            }
            StepKind::Spark {
                app,
                args,
                master,
                conf,
                ..
            } => {
                all.push(("app".to_owned(), app));
                all.extend(numbered("args", args));
                all.extend(master.iter().map(|master| ("master".to_owned(), master)));
                all.extend(named("conf", conf));
            }
            StepKind::Workflow { params, .. } => all.extend(named("params", params)),
            StepKind::Signal { name, .. } => all.push(("signal".to_owned(), name)),
            StepKind::Approval { message, .. } => all.push(("message".to_owned(), message)),
        }
        all
    }

    /// Returns what the expressions of the step read. Expressions that cannot be parsed are left out.
    pub fn references(&self) -> Vec<Reference> {
        let templates = self.templates().into_iter();
        let templates = templates.filter(|(_, template)| template.0.contains("${{"));
        let mut found: Vec<Reference> = templates
            .flat_map(|(_, template)| template.references().unwrap_or_default())
            .collect();
        if let StepKind::Signal {
            condition: Some(condition),
            ..
        } = &self.kind
        {
            found.extend(condition.references().unwrap_or_default());
        }
        found
    }

    /// Returns the owner of the step in a run of `owner`.
    pub fn owner_or<'s>(&'s self, owner: &'s Owner) -> &'s Owner {
        self.owner.or(owner)
    }
}

fn named<'t>(
    field: &str,
    templates: &'t BTreeMap<String, Template>,
) -> Vec<(String, &'t Template)> {
    templates
        .iter()
        .map(|(name, template)| (format!("{field}.{name}"), template))
        .collect()
}

fn numbered<'t>(field: &str, templates: &'t [Template]) -> Vec<(String, &'t Template)> {
    templates
        .iter()
        .enumerate()
        .map(|(index, template)| (format!("{field}[{index}]"), template))
        .collect()
}
