//! The digests that `--from` compares, for a workflow without Python. Each of its steps can read all files.

use std::collections::BTreeMap;

use meson_artifacts::Digest;
use meson_core::definition::{Definition, StepKind};
use meson_core::run::{RunCode, StepCode};

/// A checkpoint stays usable after a change of these files. All others are data.
const CODE: [&str; 9] = [
    ".py", ".R", ".r", ".sh", ".jar", ".scala", ".so", ".ipynb", ".md",
];
/// The header of a run has room for this many steps. The others depend on the whole bundle.
const MAX_STEPS: usize = 200;

/// `files` has the digests of the bundle, by path.
pub(crate) fn describe(definition: &Definition, files: &BTreeMap<String, Digest>) -> RunCode {
    let part = |name: &str, is_code: bool| {
        let lines = files
            .iter()
            .filter(|(path, _)| CODE.iter().any(|it| path.ends_with(it)) == is_code)
            .map(|(path, digest)| format!("{digest} {path:?}"));
        let digest = Digest::of(String::from_iter(lines).as_bytes()).to_hex();
        BTreeMap::from([(name.to_owned(), digest[..24].to_owned())])
    };
    let code = StepCode {
        code: part("code", true),
        inputs: part("files", false),
        parameters: None,
    };
    let steps = names(definition).into_iter().take(MAX_STEPS);
    steps.map(|name| (name, code.clone())).collect()
}

/// Returns the steps that get this bundle.
fn names(workflow: &Definition) -> Vec<String> {
    let of_steps = workflow.steps().flat_map(|(_, step)| match &step.kind {
        StepKind::Workflow {
            definition,
            bundle: None,
            ..
        } => names(definition),
        kind if kind.has_task() => vec![format!("{}/{}", workflow.name, step.name)],
        _ => Vec::new(),
    });
    of_steps.collect()
}
