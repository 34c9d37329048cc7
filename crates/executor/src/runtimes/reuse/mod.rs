//! Python processes that serve several attempts, so that a step does not import its libraries again.
//!
//! * [`template`]: a process that has imported libraries, and forks a process for each attempt.
//! * [`warm`]: a process that runs the attempts of a step with `warm = True` itself.
//! * `files`: the folder of such a process, or of one task after the other. A `listing` finds its changes.
//! * `tree`: the unpacked files of a large project, which outlast an edit.
//! * `idle`: these processes between two attempts. [`channel`]: their sockets and pipes.
//!
//! A [`Key`] has everything that two attempts must have in common to share a process, starting with their owner.

pub mod channel;
pub mod files;
mod idle;
mod listing;
pub mod template;
pub mod tree;
pub mod warm;

use std::collections::BTreeMap;
use std::time::Duration;

use meson_artifacts::Digest;
use meson_core::expression::{Piece, ResolvedText};
use meson_core::resources::Resources;
use meson_core::run::{LaunchKind, LaunchSpec};
use serde::Serialize;

use self::idle::IdleProcesses;
pub use self::idle::Reservation;
use self::template::Templates;
use crate::process::Program;
use crate::settings::Settings;

/// The variable that tells a Python step how its process has started: `cold`, `forked` or `warm`.
pub const START: &str = "MESON_START";
/// A line with the version of Python for the programs of pyenv, in the working directory.
const PYTHON_VERSION: &str = ".python-version";

/// The processes that an executor keeps.
#[derive(Debug)]
pub struct Reuse {
    idle: IdleProcesses,
    templates: Templates,
    /// How long a process may be idle. Zero: all steps start cold.
    keep: Duration,
}

impl Reuse {
    /// `is_limited`: the executor may use only the memory that its steps have requested.
    pub fn new(settings: &Settings, is_limited: bool) -> Self {
        Self {
            idle: IdleProcesses::new(settings.keep, is_limited),
            templates: Templates::default(),
            keep: settings.keep,
        }
    }

    /// Ends the idle processes whose memory or GPUs an attempt needs. The attempt keeps the result until its end.
    pub fn reserve(&self, resources: &Resources) -> Reservation {
        self.idle.reserve(resources)
    }
}

/// A hash of values. It does not show the secrets among them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key([u8; 32]);

impl Key {
    fn of(values: &impl Serialize) -> Self {
        // An error would give different attempts the same key. A random one is never found again.
        let json = serde_json::to_vec(values);
        let json = json.unwrap_or_else(|_| uuid::Uuid::new_v4().as_bytes().to_vec());
        Self(*Digest::of(&json).as_bytes())
    }
}

/// What a step runs with `python3`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Python {
    Function,
    Script,
}

impl Python {
    /// Returns `None` for all other programs.
    pub fn of(spec: &LaunchSpec) -> Option<Self> {
        let words = match &spec.kind {
            LaunchKind::Function(_) => return Some(Self::Function),
            LaunchKind::Argv(words) => words,
            _ => return None,
        };
        let word = |index: usize| match words.get(index) {
            Some(ResolvedText(pieces)) => match &pieces[..] {
                [Piece::Text(text)] => text.as_str(),
                _ => "",
            },
            None => "",
        };
        match (word(0), word(1)) {
            ("python3", file) if file.ends_with(".py") && !file.starts_with(['-', '/']) => {
                Some(Self::Script)
            }
            _ => None,
        }
    }
}

type Variables<'a> = BTreeMap<&'a str, &'a str>;

/// Returns the variables that describe an attempt, and all others. Both include secrets.
fn split_variables(program: &Program) -> (Variables<'_>, Variables<'_>) {
    let plain = program.env.iter();
    let plain = plain.map(|(name, value)| (name.as_str(), value.as_str()));
    let secrets = program.secrets.iter();
    let all = plain.chain(secrets.map(|(name, value)| (name.as_str(), value.expose())));
    all.partition(|(name, _)| name.starts_with("MESON_"))
}
