//! Compiles a workflow file, in the workflow language or in Python, and uploads its files.

pub(crate) mod arguments;
mod private;
mod project;
pub(crate) mod python;

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use meson_artifacts::bundle::{self, Packing};
use meson_artifacts::project::{Project, is_large};
use meson_core::definition::{Definition, Step, StepKind};
use meson_core::run::RunCode;
use meson_dsl::{Compiled, History, Options, Warning};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::api::client::Client;
use crate::commands::workflows::compile::python::{Answer, Content};
use crate::commands::workflows::profile;
use crate::failure::Failure;
use crate::output::plain;

/// Width of compiler messages, in columns.
const WIDTH: usize = 100;

/// A compiled workflow file.
pub(crate) struct Workflow {
    pub(crate) definition: Definition,
    /// The paths in the bundle.
    pub(crate) files: Vec<PathBuf>,
    pub(crate) warnings: Vec<Warning>,
    /// Values for parameters that the command line does not set.
    pub(crate) params: BTreeMap<String, Value>,
    /// See [`Answer::frozen`].
    pub(crate) frozen: Option<String>,
    /// See [`Answer::tags`].
    pub(crate) tags: BTreeMap<String, String>,
    /// See [`Answer::variables`].
    pub(crate) variables: Option<BTreeMap<String, String>>,
    source: Source,
}

pub(crate) struct Uploaded {
    /// The digest of the bundle, or `None` for a workflow without files.
    pub(crate) bundle: Option<String>,
    /// The digests that `--from` compares.
    pub(crate) code: RunCode,
}

/// Where the files of a workflow are.
enum Source {
    Folder(PathBuf),
    /// Python has packed or listed them.
    Packed {
        bundle: Content,
        uploads: Vec<PathBuf>,
        code: RunCode,
        _folder: TempDir,
    },
}

/// Returns the file and the name of the workflow, if the argument is like `pipeline.py` or `pipeline.py:train`.
pub(crate) fn python_file(file: &Path) -> Option<(&str, Option<&str>)> {
    let text = file.to_str()?;
    match text.rsplit_once(':') {
        Some((file, name)) if file.ends_with(".py") => Some((file, Some(name))),
        _ => text.ends_with(".py").then_some((text, None)),
    }
}

/// Compiles for one run with these parameters. `None`: for any run.
pub(crate) async fn compile(
    client: &Client,
    file: &Path,
    params: Option<&[(String, String)]>,
    has_key: bool,
) -> Result<Workflow, Failure> {
    if let Some((file, name)) = python_file(file) {
        let request =
            json!({ "file": file, "workflow": name, "params": params, "has_key": has_key });
        return validated(with_python(Path::new(file), &request)?);
    }
    let compiled = compile_language(client, file).await?;
    let folder = file.parent().filter(|it| !it.as_os_str().is_empty());
    let folder = folder.unwrap_or(Path::new("."));
    let is_python = |file: &PathBuf| file.extension().is_some_and(|end| end == "py");
    if compiled.files.iter().any(is_python) || installs_packages(&compiled.definition) {
        let request = json!({
            "folder": folder.to_string_lossy(),
            "language_file": file.to_string_lossy(),
            "definition": compiled.definition,
            "files": compiled.files.iter().map(|it| it.to_string_lossy()).collect::<Vec<_>>(),
            "listed": compiled.listed.iter().map(|it| it.to_string_lossy()).collect::<Vec<_>>(),
        });
        return Ok(Workflow {
            warnings: compiled.warnings,
            ..with_python(file, &request)?
        });
    }
    Ok(Workflow {
        definition: compiled.definition,
        files: compiled.files,
        warnings: compiled.warnings,
        params: BTreeMap::new(),
        frozen: None,
        tags: BTreeMap::new(),
        variables: None,
        source: Source::Folder(folder.to_owned()),
    })
}

/// Lets Python compile a workflow, or add the modules and packages of its steps.
fn with_python(file: &Path, request: &Value) -> Result<Workflow, Failure> {
    python::ask(request)?.map(packed).ok_or_else(|| {
        Failure::input(format!(
            "cannot compile {}: there is no python3, version 3.9 or later, in the PATH; activate the environment of your project",
            file.display()
        ))
    })
}

fn installs_packages(definition: &Definition) -> bool {
    definition.steps().any(|(_, step)| match &step.kind {
        StepKind::Workflow { definition, .. } => installs_packages(definition),
        _ => step
            .inputs
            .contains_key(meson_core::definition::PYTHON_ENVIRONMENT),
    })
}

pub(crate) fn packed((answer, folder): (Answer, TempDir)) -> Workflow {
    Workflow {
        definition: answer.definition,
        files: answer.files,
        warnings: Vec::new(),
        params: answer.params,
        frozen: answer.frozen,
        tags: answer.tags,
        variables: answer.variables,
        source: Source::Packed {
            bundle: answer.bundle,
            uploads: answer.uploads,
            code: answer.code,
            _folder: folder,
        },
    }
}

/// Checks the definition as a coordinator does.
pub(crate) fn validated(workflow: Workflow) -> Result<Workflow, Failure> {
    let Err(problems) = meson_core::validate::validate(&workflow.definition) else {
        return Ok(workflow);
    };
    let lines = problems.iter().map(|problem| format!("\n  - {problem}"));
    let (name, lines) = (&workflow.definition.name, lines.collect::<String>());
    Err(Failure::input(format!("invalid workflow {name}:{lines}")))
}

/// If a step requests no resources, compiles the file again with the memory usage of earlier runs, so that the compiler
/// can warn about steps that need more than the default.
async fn compile_language(client: &Client, file: &Path) -> Result<Compiled, Failure> {
    let (compiled, left_out) = compile_with(file, History::default(), None)?;
    private::warn(&left_out);
    let requests_resources = |(_, step): (_, &Step)| step.resources.stated || !step.kind.has_task();
    if compiled.definition.steps().all(requests_resources) {
        return Ok(compiled);
    }
    let peak_mem = profile::peak_memory(client, &compiled.definition.name).await;
    if peak_mem.is_empty() {
        return Ok(compiled);
    }
    Ok(compile_with(file, History { peak_mem }, None)?.0)
}

/// Also returns the private paths that its folders are sent without.
fn compile_with(
    file: &Path,
    history: History,
    params: Option<BTreeMap<String, Value>>,
) -> Result<(Compiled, Vec<PathBuf>), Failure> {
    let options = Options {
        params,
        history,
        ..Options::default()
    };
    let color = std::io::stderr().is_terminal();
    private::compile(file, &options).map_err(|diagnostics| {
        Failure::Diagnostics(plain::colored(color, |it| diagnostics.render(it, WIDTH)))
    })
}

pub(crate) fn warn(warnings: &[Warning]) {
    let color = std::io::stderr().is_terminal();
    for warning in warnings {
        eprintln!("{}", plain::colored(color, |it| warning.render(it, WIDTH)));
    }
}

impl Workflow {
    /// Refuses parameters that the workflow does not accept.
    pub(crate) fn check(
        &self,
        file: &Path,
        params: &BTreeMap<String, Value>,
    ) -> Result<(), Failure> {
        let Err(error) = meson_core::params::bind(&self.definition, params.clone()) else {
            return Ok(());
        };
        if python_file(file).is_none() {
            // The compiler shows the place in the file.
            compile_with(file, History::default(), Some(params.clone()))?;
        }
        Err(Failure::input(error.to_string()))
    }

    /// Uploads the files. `place` is the query that selects their store.
    pub(crate) async fn upload(
        &self,
        client: &Client,
        place: &[(&'static str, String)],
    ) -> Result<Uploaded, Failure> {
        if let Source::Packed { uploads, .. } = &self.source {
            for file in uploads {
                let content = arguments::read(file).await?;
                crate::api::transfers::upload_known(client, &content, place).await?;
            }
        }
        let code = match &self.source {
            Source::Packed { code, .. } => code.clone(),
            Source::Folder(_) => RunCode::new(),
        };
        if self.files.is_empty() {
            return Ok(Uploaded { bundle: None, code });
        }
        let name = &self.definition.name;
        let digest = match &self.source {
            Source::Packed {
                bundle: Content::Packed(file),
                ..
            } => {
                let bytes = std::fs::read(file).map_err(project::not_packed)?;
                project::put_bundle(client, bytes.into(), place).await?
            }
            Source::Packed {
                bundle: Content::Large(files),
                ..
            } => project::upload(client, files, project::memo(name), place).await?,
            Source::Folder(folder) if is_large(folder, &self.files) => {
                let mut memo = project::memo(name);
                let files =
                    Project::read(folder, &self.files, &mut memo).map_err(project::not_packed)?;
                project::upload(client, &files, memo, place).await?
            }
            Source::Folder(folder) => {
                let (_, bytes) = bundle::pack(folder, &self.files, Packing::Gzip)
                    .map_err(project::not_packed)?;
                project::put_bundle(client, bytes, place).await?
            }
        };
        let bundle = Some(digest);
        Ok(Uploaded { bundle, code })
    }
}
