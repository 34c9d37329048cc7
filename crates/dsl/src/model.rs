//! Steps, parameters and references to outputs, with the place in the file that defined them.
//!
//! A step is named after the variable that it is assigned to, and may be used before that. So expressions contain a
//! [`placeholder`] instead of the name. [`fill`] replaces the placeholders.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::OnceLock;

use meson_core::definition::{Command, ParamType, Step, StepKind};
use serde_json::Value;

use crate::source::CallSite;

#[derive(Debug)]
pub(crate) struct StepDef {
    /// Unique within the compilation.
    pub(crate) id: u32,
    /// The name is empty, and expressions may contain placeholders.
    pub(crate) step: Step,
    pub(crate) site: CallSite,
    /// From the argument `name`, or from the first variable that the step is assigned to.
    pub(crate) name: OnceLock<String>,
    /// The files that a step with `cache = True` names. `None`: its result is not reused.
    pub(crate) cached: Option<BTreeSet<PathBuf>>,
}

impl StepDef {
    /// Returns the name. A step of a function has the name of the function, if it has no other.
    pub(crate) fn name(&self) -> Option<&str> {
        let own = self.name.get().map(String::as_str);
        own.or_else(|| self.site.function())
    }
}

#[derive(Debug)]
pub(crate) struct ParamDef {
    pub(crate) id: u32,
    pub(crate) name: OnceLock<String>,
    pub(crate) kind: ParamType,
    pub(crate) default: Option<Value>,
    pub(crate) doc: String,
    pub(crate) site: CallSite,
}

impl ParamDef {
    pub(crate) fn expression(&self) -> String {
        match self.name.get() {
            Some(name) => format!("params.{name}"),
            None => format!("params.{}", placeholder("param", self.id)),
        }
    }
}

/// Returns a CEL identifier that stands for a name that is not known yet.
pub(crate) fn placeholder(what: &str, id: u32) -> String {
    format!("__meson_{what}_{id}__")
}

/// Returns the id in a placeholder. `None`: `name` is another one.
pub(crate) fn placeholder_id(what: &str, name: &str) -> Option<u32> {
    let id = name.strip_prefix("__meson_")?.strip_prefix(what)?;
    id.strip_prefix('_')?.strip_suffix("__")?.parse().ok()
}

/// Replaces each placeholder for which `name` returns a name.
pub(crate) fn fill<'a>(text: &str, name: impl Fn(&str, u32) -> Option<&'a str>) -> String {
    const MARK: &str = "__meson_";
    if !text.contains(MARK) {
        return text.to_owned();
    }
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(MARK) {
        out.push_str(&rest[..at]);
        let after = &rest[at + MARK.len()..];
        let found = after.split_once("__").and_then(|(body, tail)| {
            let (what, id) = body.split_once('_')?;
            Some((name(what, id.parse().ok()?)?, tail))
        });
        match found {
            Some((name, tail)) => {
                out.push_str(name);
                rest = tail;
            }
            None => {
                out.push_str(MARK);
                rest = after;
            }
        }
    }
    out.push_str(rest);
    out
}

/// Returns whether a step calls a function of the user, in Python or in R.
pub(crate) fn takes_arguments(step: &Step) -> bool {
    let calls_r = matches!(&step.kind, StepKind::Command(Command::Argv(words))
        if words.iter().any(|it| it.0.ends_with("meson_call(commandArgs(TRUE))")));
    calls_r || matches!(step.kind, StepKind::Command(Command::Function(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_contain_the_id() {
        assert_eq!(placeholder_id("step", &placeholder("step", 7)), Some(7));
        assert_eq!(placeholder_id("step", &placeholder("param", 7)), None);
        assert_eq!(placeholder_id("step", "train"), None);
    }

    #[test]
    fn fill_replaces_known_placeholders_only() {
        let name = |what: &str, id: u32| (what == "step" && id == 7).then_some("train");
        assert_eq!(
            fill("a ${{ __meson_step_7__.x }} b", name),
            "a ${{ train.x }} b"
        );
        assert_eq!(
            fill("__meson_step_8__ __meson_", name),
            "__meson_step_8__ __meson_"
        );
    }
}
