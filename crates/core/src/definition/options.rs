//! Settings for the process of a step. They are no part of the key of its result.
//!
//! All releases store and send them as variables in `env`. They are converted when a step is read or written.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Step;
use crate::expression::Template;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ProcessOptions {
    /// The step does not change its inputs. The executor then shares them instead of copying them.
    pub read_only_inputs: bool,
    /// Its stderr is a part of its stdout.
    pub one_log: bool,
    /// The process of a Python function serves several attempts.
    pub warm: bool,
    /// Each attempt starts a new interpreter.
    pub cold: bool,
    /// The process is the function of a dynamic workflow, and can call steps.
    pub dynamic: bool,
    /// Its Python processes do not report what they read.
    pub unobserved: bool,
    /// The program resumes by itself, so each attempt gets the kept files of the one before.
    pub resumes: bool,
}

impl ProcessOptions {
    /// The value of each variable.
    pub const ON: &str = "1";

    fn by_variable(&mut self) -> [(&'static str, &mut bool); 7] {
        [
            ("MESON_READ_ONLY_INPUTS", &mut self.read_only_inputs),
            ("MESON_ONE_LOG", &mut self.one_log),
            ("MESON_WARM", &mut self.warm),
            ("MESON_COLD", &mut self.cold),
            ("MESON_DYNAMIC_FUNCTION", &mut self.dynamic),
            ("MESON_UNOBSERVED", &mut self.unobserved),
            ("MESON_RESUMES", &mut self.resumes),
        ]
    }

    /// Takes the options out of `env`. A variable with another value than `on` counts too, but stays.
    pub(crate) fn take_from<T: PartialEq>(env: &mut BTreeMap<String, T>, on: &T) -> Self {
        let mut options = Self::default();
        for (variable, is_set) in options.by_variable() {
            *is_set = env.contains_key(variable);
            if env.get(variable) == Some(on) {
                env.remove(variable);
            }
        }
        options
    }

    /// Adds a variable for each option that is set.
    pub fn add_to<T: Clone>(mut self, env: &mut BTreeMap<String, T>, on: &T) {
        for (variable, _) in self.by_variable().into_iter().filter(|it| *it.1) {
            env.entry(variable.to_owned()).or_insert_with(|| on.clone());
        }
    }
}

impl Serialize for Step {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.options == ProcessOptions::default() {
            return Self::serialize(self, serializer);
        }
        let mut stored = self.clone();
        self.options
            .add_to(&mut stored.env, &Template::literal(ProcessOptions::ON));
        Self::serialize(&stored, serializer)
    }
}

impl<'de> Deserialize<'de> for Step {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut step = Self::deserialize(deserializer)?;
        step.options =
            ProcessOptions::take_from(&mut step.env, &Template::literal(ProcessOptions::ON));
        Ok(step)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::definition::{Command, StepKind};

    #[test]
    fn stored_step_gets_types_and_keeps_its_form() {
        let kind = json!({"command": {"argv": ["python3", "-m", "meson.call", "a.py:fit"]}});
        let env = json!({"MESON_WARM": "1", "MESON_ONE_LOG": "yes", "RATE": "1"});
        let step: Step =
            serde_json::from_value(json!({"name": "fit", "kind": kind, "env": env})).unwrap();
        assert_eq!(
            step.kind,
            StepKind::Command(Command::Function(vec![Template::literal("a.py:fit")]))
        );
        assert!(step.options.warm && step.options.one_log && !step.options.cold);
        assert_eq!(Vec::from_iter(step.env.keys()), ["MESON_ONE_LOG", "RATE"]);
        let written = json!(step);
        assert_eq!((&written["kind"], &written["env"]), (&kind, &env));
    }
}
