//! Checks which names an expression may use at a place in the flow.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use meson_core::expression::Reference;
use meson_core::validate::RUN_FIELDS;

use crate::fault::{Fault, Focus, unknown_output};
use crate::model::StepDef;
use crate::suggest;
use crate::values::SECRET_IN_TEXT;

/// Returns the name of the step that a reference may mean. `steps.name.output` is the same as `name.output`.
pub(crate) fn step_name(reference: &Reference) -> Option<&str> {
    match reference.root.as_str() {
        "steps" => reference.path.first().map(String::as_str),
        "params" | "run" => None,
        "round" if reference.path.is_empty() => None,
        root => (!reference.is_type()).then_some(root),
    }
}

/// The names that are visible at the current place, while `lower` visits the flow in order.
#[derive(Debug, Default)]
pub(crate) struct Scope {
    /// Steps that finish before this place, in the order of the flow.
    finished: Vec<String>,
    /// The same steps as in `finished`, for a fast lookup.
    visible: HashSet<String>,
    /// Loop variables, outermost first.
    loops: Vec<String>,
    /// Number of `repeat` around this place.
    repeats: usize,
    /// Parameters in the `params` of the workflow.
    pub(crate) params: Vec<String>,
    /// All parameters that the file defines.
    pub(crate) defined_params: Vec<String>,
    pub(crate) flow: HashMap<String, Arc<StepDef>>,
    /// All steps that the file defines.
    pub(crate) defined_steps: HashSet<String>,
}

impl Scope {
    /// Returns a position for [`take_since`](Self::take_since).
    pub(crate) fn mark(&self) -> usize {
        self.finished.len()
    }

    pub(crate) fn add(&mut self, name: &str) {
        if self.visible.insert(name.to_owned()) {
            self.finished.push(name.to_owned());
        }
    }

    /// Removes and returns the steps that were added since `mark`.
    pub(crate) fn take_since(&mut self, mark: usize) -> Vec<String> {
        let taken = self.finished.split_off(mark);
        for name in &taken {
            self.visible.remove(name);
        }
        taken
    }

    pub(crate) fn enter_loop<'n>(&mut self, names: impl IntoIterator<Item = &'n String>) {
        self.loops.extend(names.into_iter().cloned());
    }

    pub(crate) fn leave_loop(&mut self, names: usize) {
        self.loops
            .truncate(self.loops.len() - names.min(self.loops.len()));
    }

    pub(crate) fn enter_repeat(&mut self) {
        self.repeats += 1;
    }

    pub(crate) fn leave_repeat(&mut self) {
        self.repeats -= 1;
    }

    pub(crate) fn is_loop_variable(&self, name: &str) -> bool {
        self.loops.iter().any(|known| known == name)
    }

    /// Checks a reference in the step `user`. `None`: in a flow function, like the condition of `when`.
    pub(crate) fn check(&self, reference: &Reference, user: Option<&str>) -> Result<(), Fault> {
        let (root, path) = match reference.path.split_first() {
            Some((step, rest)) if reference.root == "steps" => (step.as_str(), rest),
            _ => (reference.root.as_str(), &reference.path[..]),
        };
        let field = path.first().map(String::as_str);
        let fault = |code, message: String| {
            let needle = field.map_or_else(|| root.to_owned(), |field| format!("{root}.{field}"));
            Fault::new(code, message).on(Focus::Text(needle))
        };
        if root == "params" {
            let Some(field) = field else { return Ok(()) };
            if self.params.iter().any(|known| known == field) {
                return Ok(());
            }
            let known: Vec<&str> = self.params.iter().map(String::as_str).collect();
            return Err(if self.defined_params.iter().any(|known| known == field) {
                fault(
                    "unknown-param",
                    format!("parameter `{field}` is not in the workflow's `params`"),
                )
                .help(format!(
                    "add it: workflow(…, params = [{}])",
                    [&known[..], &[field]].concat().join(", ")
                ))
            } else {
                fault("unknown-param", format!("the workflow has no parameter `{field}`")).help(
                    suggest::remedy(field, "its parameters are", &known)
                        .unwrap_or_else(|| format!("define it: {field} = param(default = …), and list it in workflow(params = [{field}])")),
                )
            });
        }
        if self.is_loop_variable(root) {
            return Ok(());
        }
        if root == SECRET_IN_TEXT || (root == "secrets" && !self.flow.contains_key(root)) {
            let help = "pass it in a variable of its own, env = {\"PASSWORD\": secret(\"…\")}, and combine the texts in the step";
            return Err(Fault::new("secret", "a text cannot contain a secret").help(help));
        }
        if root == "run" {
            return match field {
                Some(field) if !RUN_FIELDS.contains(&field) => Err(fault(
                    "unknown-reference",
                    format!("`run` has no field `{field}`"),
                )
                .help("its fields are run.id, run.workflow, run.scheduled_at and run.day")),
                _ => Ok(()),
            };
        }
        if root == "round" && path.is_empty() {
            return if self.repeats > 0 {
                Ok(())
            } else {
                Err(fault(
                    "unknown-reference",
                    "`round` can only be used inside repeat(...)".to_owned(),
                )
                .help("remove it, or put the step into a repeat"))
            };
        }
        if reference.is_type() {
            return Ok(());
        }
        let Some(step) = self.flow.get(root) else {
            if self.defined_steps.contains(root) {
                return Err(fault(
                    "not-in-flow",
                    format!("step `{root}` is not part of the flow"),
                )
                .help(format!(
                    "add it to the flow before this step: … >> {root} >> …"
                )));
            }
            let mut known: Vec<&str> = self.finished.iter().map(String::as_str).collect();
            known.extend(self.loops.iter().map(String::as_str));
            known.push("params");
            let help = if self.params.iter().any(|param| param == root) {
                Some(format!("write params.{root}"))
            } else {
                suggest::remedy(root, "the names that can be used here are", &known)
            };
            return Err(fault(
                "unknown-reference",
                format!("`{root}` is not a step, loop variable or parameter"),
            )
            .maybe_help(help));
        };
        if user == Some(root) {
            return Err(fault("order", format!("step `{root}` uses its own output"))
                .help("a step can only use outputs of earlier steps"));
        }
        if !self.visible.contains(root) {
            let message = match user {
                Some(user) => format!(
                    "step `{user}` uses an output of `{root}`, which does not run before it"
                ),
                None => format!("this uses an output of `{root}`, which does not run before it"),
            };
            return Err(fault("order", message).help(match user {
                Some(user) => format!("move `{root}` before it in the flow: … >> {root} >> {user}"),
                None => format!("move `{root}` before it in the flow"),
            }));
        }
        match field {
            Some(output) if !step.step.output_names().any(|known| known == output) => {
                let needle = format!("{root}.{output}");
                Err(unknown_output(root, output, Some(&step.step)).on(Focus::Text(needle)))
            }
            _ => Ok(()),
        }
    }
}
