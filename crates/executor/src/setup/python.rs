//! The modules and packages of Python steps. `requirements` and `lock` in the workflow language add an input with them.

use std::collections::BTreeMap;
use std::path::Path;

use meson_core::definition::PYTHON_ENVIRONMENT;
use meson_core::expression::ArtifactRef;
use meson_core::run::{LaunchKind, LaunchSpec, Role};

use crate::attempt::layout::Layout;
use crate::environment::variable;
use crate::setup::library::{PYTHON_PATH, UV};
use crate::setup::models;

/// A file of the bundle with a line for each of its folders in which Python finds modules, like `src`.
pub const IMPORT_PATH: &str = ".meson-path";

/// Returns the folder with the packages of a step. A container cannot read it, because it is not in the task folder.
pub fn packages(spec: &LaunchSpec) -> Option<ArtifactRef> {
    if matches!(spec.kind, LaunchKind::Docker { .. }) {
        return None;
    }
    let artifact = ArtifactRef::from_value(spec.inputs.get(PYTHON_ENVIRONMENT)?)?;
    artifact.directory.then_some(artifact)
}

/// Adds the packages to the environment: their programs to `PATH`, and the file that makes Python load them to
/// `PYTHONPATH`.
pub fn add_packages(spec: &LaunchSpec, env: &mut BTreeMap<String, String>) {
    if packages(spec).is_none() {
        return;
    }
    let Some(folder) = env
        .get(&format!("MESON_INPUT_{}", variable(PYTHON_ENVIRONMENT)))
        .cloned()
    else {
        return;
    };
    for (name, part) in [("PATH", "packages/bin"), ("PYTHONPATH", "start")] {
        let list = env.entry(name.to_owned()).or_default();
        let rest = if list.is_empty() { "" } else { ":" };
        *list = format!("{folder}/{part}{rest}{list}");
    }
}

/// Gives the step that installs packages the uv in `library`. One of the agent takes precedence.
pub(crate) fn add_uv(spec: &LaunchSpec, library: &Path, env: &mut BTreeMap<String, String>) {
    if spec.role != Role::Installer {
        return;
    }
    if let Some(path) = env.get_mut("PATH") {
        *path = format!("{path}:{}", library.join(UV).display());
    }
    // The store keeps the packages, so uv must not fill the folder for models.
    env.retain(|name, value| name != models::VARIABLE || !value.ends_with(models::NAME));
}

/// Adds the folders in [`IMPORT_PATH`] to `PYTHONPATH`.
pub fn add_import_path(layout: &Layout, env: &mut BTreeMap<String, String>) {
    let listed = std::fs::read_to_string(layout.work().join(IMPORT_PATH)).unwrap_or_default();
    let work = layout.for_step(&layout.work());
    let folders = listed.lines().map(|it| work.join(it).display().to_string());
    let mut folders: Vec<String> = folders.collect();
    if !folders.is_empty() {
        folders.extend(env.remove(PYTHON_PATH).filter(|rest| !rest.is_empty()));
        env.insert(PYTHON_PATH.to_owned(), folders.join(":"));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fixtures::spec;

    #[test]
    fn packages_come_before_the_paths_of_the_step() {
        let mut spec = spec("recs-1.train.1", "true");
        let blob = |directory: bool| json!({"$artifact": {"name": "environment", "digest": "sha256:00", "bytes": 3, "directory": directory}});
        let path = |spec: &LaunchSpec| {
            let env = [("MESON_INPUT_PYTHON_ENVIRONMENT", "/e"), ("PATH", "/bin")];
            let mut env = env
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into();
            add_packages(spec, &mut env);
            (env["PATH"].clone(), env.get("PYTHONPATH").cloned())
        };
        assert_eq!(path(&spec), ("/bin".to_owned(), None));
        spec.inputs = [(PYTHON_ENVIRONMENT.to_owned(), blob(false))].into();
        assert_eq!(path(&spec), ("/bin".to_owned(), None));
        spec.inputs = [(PYTHON_ENVIRONMENT.to_owned(), blob(true))].into();
        let start = Some("/e/start".to_owned());
        assert_eq!(path(&spec), ("/e/packages/bin:/bin".to_owned(), start));
    }
}
