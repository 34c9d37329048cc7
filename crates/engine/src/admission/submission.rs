//! The request for a new run.

use std::collections::BTreeMap;

use meson_core::definition::Definition;
use meson_core::ids::{RunId, TaskId};
use meson_core::owner::Owner;
use meson_core::run::record::Refusal;
use meson_core::run::{Origin, RunCode};
use meson_core::run_time::RunTime;
use serde_json::Value;

/// A run to create.
#[derive(Clone)]
pub(crate) struct Submission {
    /// `None`: an id is generated.
    pub(crate) id: Option<RunId>,
    /// For the id of a key or a nominal time: the [`generation`](crate::runs::ids::generation) before it was derived.
    pub(crate) generation: Option<usize>,
    /// Whether a schedule has cancelled its previous run for this one.
    pub(crate) is_replacement: bool,
    pub(crate) definition: Definition,
    pub(crate) params: BTreeMap<String, Value>,
    /// Digest of the bundle.
    pub(crate) bundle: Option<String>,
    /// Whether steps run even if their artifacts exist.
    pub(crate) force: bool,
    /// `None`: the owner from the definition.
    pub(crate) owner: Option<Owner>,
    /// The attempt that runs this workflow as its step.
    pub(crate) parent: Option<TaskId>,
    /// The version of the registered workflow.
    pub(crate) version: Option<u32>,
    pub(crate) tags: BTreeMap<String, String>,
    /// `None`: its start.
    pub(crate) time: Option<RunTime>,
    /// This and the next field are those of [`Context`](meson_core::run::Context).
    pub(crate) is_quiet: bool,
    pub(crate) key: Option<String>,
    /// What starts the run: `schedule`, a trigger, or the name of a token.
    pub(crate) started_by: Option<String>,
    /// Names of steps before which the run pauses.
    pub(crate) pause_before: Vec<String>,
    /// The run whose work it takes over.
    pub(crate) from: Option<Box<Origin>>,
    pub(crate) code: RunCode,
    /// Set if the run only records that the cluster has refused this submission.
    pub(crate) refusal: Option<Box<Refusal>>,
    /// The run whose [variables](meson_protocol::shell) it gets.
    pub(crate) variables_of: Option<RunId>,
}

impl Submission {
    /// Returns a submission with default settings.
    pub(crate) fn new(definition: Definition) -> Self {
        Self {
            id: None,
            generation: None,
            is_replacement: false,
            definition,
            params: BTreeMap::new(),
            bundle: None,
            force: false,
            owner: None,
            parent: None,
            version: None,
            tags: BTreeMap::new(),
            time: None,
            is_quiet: false,
            key: None,
            started_by: None,
            pause_before: Vec::new(),
            from: None,
            code: RunCode::new(),
            refusal: None,
            variables_of: None,
        }
    }
}
