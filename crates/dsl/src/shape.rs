//! Normalizes flows, so that operators and functions give the same definition, and lists the templates of steps.

use meson_core::definition::{Command, Join, Step, StepKind};
use meson_core::expression::Template;

use crate::flow::{Child, FlowKind, is_cleanup_scope};

/// A part of a flow in normal form. A sequence does not directly contain a sequence without a cleanup step, nor `|` another
/// `|`. Both have at least two elements. `start` and `end` are removed.
pub(crate) enum Shape {
    One(Child),
    Sequence(Vec<Child>),
    Parallel(Vec<Child>, Join),
}

pub(crate) fn shape(child: &Child) -> Shape {
    match &child.flow.kind {
        FlowKind::Empty => Shape::Sequence(Vec::new()),
        FlowKind::Sequence(chain) => {
            let mut items = Vec::new();
            let mut only = None;
            for item in chain.items() {
                let shaped = shape(&item);
                match shaped {
                    Shape::Sequence(more) if items.is_empty() || !is_cleanup_scope(&more) => {
                        items.extend(more);
                    }
                    other => {
                        items.push(item);
                        only = Some(other);
                    }
                }
            }
            match (items.len(), only) {
                (1, Some(only)) => only,
                (1, None) => shape(&items[0]),
                _ => Shape::Sequence(items),
            }
        }
        FlowKind::Parallel(chain, join) => {
            let mut branches = Vec::new();
            let mut only = None;
            for item in chain.items() {
                let shaped = shape(&item);
                match shaped {
                    Shape::Parallel(more, Join::All) if *join == Join::All => branches.extend(more),
                    Shape::Sequence(nothing) if nothing.is_empty() && *join == Join::All => {}
                    other => {
                        branches.push(item);
                        only = Some(other);
                    }
                }
            }
            match (branches.len(), only) {
                (0, _) => Shape::Sequence(Vec::new()),
                (1, Some(only)) => only,
                _ => Shape::Parallel(branches, *join),
            }
        }
        _ => Shape::One(child.clone()),
    }
}

/// Returns all strings of a step that are evaluated when it starts.
pub(crate) fn templates(step: &mut Step) -> Vec<&mut String> {
    let mut all: Vec<&mut Template> = Vec::new();
    match &mut step.kind {
        StepKind::Noop
        | StepKind::Builtin(_)
        | StepKind::Command(
            Command::Batches(_)
            | Command::Passing(_)
            | Command::External { .. }
            | Command::Script(_)
            | Command::Install(_),
        ) => {}
        StepKind::Command(Command::Shell(text)) => all.push(text),
        StepKind::Command(Command::Argv(argv) | Command::Hive(argv)) => all.extend(argv),
        StepKind::Command(Command::Function(function)) => all.push(&mut function.target),
        StepKind::Docker {
            image,
            args,
            entrypoint,
            mounts,
        } => {
            all.push(image);
            all.extend(args);
            all.extend(entrypoint.iter_mut().flatten());
            all.extend(mounts);
        }
        StepKind::Spark {
            app,
            args,
            master,
            conf,
            ..
        } => {
            all.push(app);
            all.extend(args);
            all.extend(master);
            all.extend(conf.values_mut());
        }
        StepKind::Workflow { params, .. } => all.extend(params.values_mut()),
        StepKind::Signal { name, .. } => all.push(name),
        StepKind::Approval { message, .. } => all.push(message),
    }
    all.extend(step.env.values_mut());
    all.extend(step.inputs.values_mut());
    all.extend(step.produces.iter_mut().map(|produces| &mut produces.id));
    all.into_iter().map(|template| &mut template.0).collect()
}
