//! Sends a [`LaunchSpec`] in [format 1](v1), which executors and brokers of the previous release read.
//!
//! If they would mistake it, it keeps its typed fields, and they refuse it.

use std::mem::take;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::effect::{LaunchKind, LaunchSpec, Role};
use crate::definition::v1::{self, Text, Variables};
use crate::definition::{CALL_FUNCTION, WORKDIR};
use crate::expression::ResolvedText;

impl LaunchKind {
    /// Returns the command line that calls a function.
    #[must_use]
    pub fn argv_of_function(call: &[ResolvedText]) -> Vec<ResolvedText> {
        [&CALL_FUNCTION.map(ResolvedText::of), call].concat()
    }
}

impl Serialize for LaunchKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Function(call) => {
                Self::serialize(&Self::Argv(Self::argv_of_function(call)), serializer)
            }
            other => Self::serialize(other, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for LaunchKind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match Self::deserialize(deserializer)? {
            Self::Argv(ref words)
                if let Some(call @ [_, ..]) =
                    words.strip_prefix(&CALL_FUNCTION.map(ResolvedText::of)) =>
            {
                Self::Function(call.to_vec())
            }
            other => other,
        })
    }
}

impl Serialize for LaunchSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.env.keys().any(|it| v1::is_setting(it))
            || self.awaited.is_some()
            || (self.workdir.is_some() && self.env.contains_key(WORKDIR))
            || v1::names_installer(&self.task.step) != (self.role == Role::Installer)
        {
            return Self::serialize(self, serializer);
        }
        let mut sent = self.clone();
        let role = match take(&mut sent.role) {
            Role::Hive => v1::HIVE,
            Role::Check => v1::CHECK,
            Role::Usual | Role::Installer => "",
        };
        sent.old_role = Some(role.to_owned());
        let variables = Variables {
            options: take(&mut sent.options),
            workdir: sent.workdir.take(),
            image: sent.image.take(),
            used_again: sent.used_again.take(),
            dynamic: sent.dynamic.take().map(|(it, time)| (it, Some(time))),
            threads: sent.threads.take(),
            ..Variables::default()
        };
        sent.options = variables.add_to(&mut sent.env);
        Self::serialize(&sent, serializer)
    }
}

impl<'de> Deserialize<'de> for LaunchSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut spec = Self::deserialize(deserializer)?;
        let Some(role) = spec.old_role.take() else {
            return Ok(spec);
        };
        spec.role = match role.as_str() {
            v1::HIVE => Role::Hive,
            v1::CHECK if spec.task.step == v1::CHECK => Role::Check,
            _ if v1::names_installer(&spec.task.step) => Role::Installer,
            _ => Role::Usual,
        };
        let found = Variables::take_from(&mut spec.env, spec.options);
        (spec.options, spec.workdir, spec.threads) = (found.options, found.workdir, found.threads);
        (spec.image, spec.used_again) = (found.image, found.used_again);
        spec.dynamic = found
            .dynamic
            .map(|(it, time)| (it, time.unwrap_or_default()));
        Ok(spec)
    }
}
