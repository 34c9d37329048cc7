//! Compiles a workflow file, in the workflow language or in Python.

pub(crate) mod arguments;
mod private;
mod project;
pub(crate) mod python;
mod submission;

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use meson_core::definition::{Definition, Step};
use meson_dsl::{Compiled, History, Options, Warning};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::api::client::Client;
use crate::commands::workflows::compile::python::Tool;
use crate::commands::workflows::profile;
use crate::failure::Failure;
use crate::output::plain;

/// Width of compiler messages, in columns.
const WIDTH: usize = 100;

/// A compiled workflow.
#[derive(Deserialize)]
pub(crate) struct Workflow {
    pub(crate) definition: Definition,
    /// The paths in the bundle.
    pub(crate) files: Vec<PathBuf>,
    /// The files that values in the definition refer to.
    #[serde(default)]
    uploads: Vec<PathBuf>,
    /// The file and the line of the user's steps, by their names.
    #[serde(default)]
    pub(crate) places: BTreeMap<String, (String, usize)>,
    #[serde(skip)]
    pub(crate) warnings: Vec<Warning>,
    /// The process that has the bundle, and sends the workflow. `None`: the files are in `folder`.
    #[serde(skip)]
    python: Option<Tool>,
    #[serde(skip)]
    folder: PathBuf,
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
) -> Result<Workflow, Failure> {
    if let Some((file, name)) = python_file(file) {
        let request = json!({ "file": file, "workflow": name, "params": params });
        return validated(with_python(Path::new(file), &request)?);
    }
    let compiled = compile_language(client, file).await?;
    let folder = file.parent().filter(|it| !it.as_os_str().is_empty());
    let folder = folder.unwrap_or(Path::new("."));
    let is_python = |file: &PathBuf| file.extension().is_some_and(|end| end == "py");
    let steps = compiled.described.all_steps();
    if compiled.files.iter().any(is_python) || steps.iter().any(|it| it.packages.is_some()) {
        let request = json!({
            "folder": folder.to_string_lossy(),
            "language_file": file.to_string_lossy(),
            "definition": compiled.described,
            "files": compiled.files.iter().map(|it| it.to_string_lossy()).collect::<Vec<_>>(),
            "listed": compiled.listed.iter().map(|it| it.to_string_lossy()).collect::<Vec<_>>(),
        });
        return Ok(Workflow {
            places: compiled.places,
            warnings: compiled.warnings,
            ..with_python(file, &request)?
        });
    }
    Ok(Workflow {
        definition: compiled.definition,
        files: compiled.files,
        places: compiled.places,
        warnings: compiled.warnings,
        uploads: Vec::new(),
        python: None,
        folder: folder.to_owned(),
    })
}

/// Lets Python compile a workflow, or add the modules and packages of its steps.
fn with_python(file: &Path, request: &Value) -> Result<Workflow, Failure> {
    let action = format!("compile {}", file.display());
    let remedy = "activate the environment of your project";
    from_python(request, &action, remedy).map(|(it, ())| it)
}

/// Reads and completes each workflow that Python returns, and the facts `T` about a command. The arguments are those of [`python::ask`].
pub(crate) fn from_python<T: DeserializeOwned>(
    request: &Value,
    action: &str,
    remedy: &str,
) -> Result<(Workflow, T), Failure> {
    let ((mut workflow, facts), tool) = python::ask::<(Workflow, T)>(request, action, remedy)?;
    meson_core::complete::complete(&mut workflow.definition);
    workflow.python = Some(tool);
    Ok((workflow, facts))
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
}
