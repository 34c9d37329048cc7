//! The form of a [`LaunchSpec`] that executors of all releases read: options are variables, and a function is a command line.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::effect::{LaunchKind, LaunchSpec};
use crate::definition::{CALL_FUNCTION, ProcessOptions};
use crate::expression::{Piece, ResolvedText};

fn word(text: &str) -> ResolvedText {
    ResolvedText(vec![Piece::Text(text.to_owned())])
}

impl LaunchKind {
    /// Returns the command line that calls a function.
    #[must_use]
    pub fn argv_of_function(call: &[ResolvedText]) -> Vec<ResolvedText> {
        [&CALL_FUNCTION.map(word), call].concat()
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
                if let Some(call @ [_, ..]) = words.strip_prefix(&CALL_FUNCTION.map(word)) =>
            {
                Self::Function(call.to_vec())
            }
            other => other,
        })
    }
}

impl Serialize for LaunchSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.options == ProcessOptions::default() {
            return Self::serialize(self, serializer);
        }
        let mut sent = self.clone();
        self.options
            .add_to(&mut sent.env, &word(ProcessOptions::ON));
        Self::serialize(&sent, serializer)
    }
}

impl<'de> Deserialize<'de> for LaunchSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut spec = Self::deserialize(deserializer)?;
        spec.options = ProcessOptions::take_from(&mut spec.env, &word(ProcessOptions::ON));
        Ok(spec)
    }
}
