//! The entry point: compiles a workflow file to a definition.
//!
//! Only clients compile. Coordinators never execute a workflow file: they check definitions, which are data.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use meson_core::definition::Definition;

use crate::builtins;
use crate::diagnostic::{Diagnostic, Diagnostics, Warning};
use crate::evaluate::{load_prelude, load_workflow};
use crate::fault::{Fault, Focus};
use crate::files::{Files, Folder};
use crate::flow::WorkflowDef;
use crate::locate::locate;
use crate::lower::{Lowered, lower};
use crate::options::Options;
use crate::session::Session;
use crate::signatures::argument_for;
use crate::warnings;

#[derive(Debug, Clone)]
pub struct Compiled {
    /// As a coordinator [completes](meson_core::complete) it.
    pub definition: Definition,
    /// As the file describes it. Python adds the digests of packages to this one.
    pub described: Definition,
    /// Files that the steps need, sorted. Paths are relative to the folder of the workflow file.
    pub files: Vec<PathBuf>,
    /// Those of them that are in an argument `files`. A step may read them as data, even if they are Python modules.
    pub listed: Vec<PathBuf>,
    /// The file and the line of each step that the files define, by its name.
    pub places: BTreeMap<String, (String, usize)>,
    pub warnings: Vec<Warning>,
}

/// Compiles the workflow file `entry` of `files`.
///
/// # Errors
///
/// Evaluation ends at the first error. After that, all errors in the flow are returned.
pub fn compile(
    entry: &Path,
    files: &dyn Files,
    options: &Options,
) -> Result<Compiled, Diagnostics> {
    // Starlark's parser and compiler are recursive. A thread of its own guarantees a stack that is large enough.
    let failed = |message: String| vec![Fault::new("evaluation", message).about_file(entry)];
    std::thread::scope(|scope| {
        std::thread::Builder::new()
            .name("meson-dsl".to_owned())
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, || compile_here(entry, files, options))
            .map_err(|error| {
                failed(format!(
                    "cannot start a thread with a stack of {} MiB: {error}",
                    STACK_BYTES >> 20
                ))
            })?
            .join()
            .unwrap_or_else(|_| {
                Err(failed(
                    "the compiler crashed; please report this file as a bug".to_owned(),
                ))
            })
    })
    .map_err(Diagnostics::from)
}

/// Enough for [`Limits::nesting`](crate::Limits::nesting): a level needs up to 80 KiB in a build without optimization.
/// The operating system allocates only the part that is used.
const STACK_BYTES: usize = 128 << 20;

fn compile_here(
    entry: &Path,
    files: &dyn Files,
    options: &Options,
) -> Result<Compiled, Vec<Diagnostic>> {
    let session = Session::new(files, options, builtins::globals());
    load_prelude(&session)?;
    let entry = crate::files::resolve(Path::new(""), &entry.to_string_lossy())
        .map_err(|problem| vec![Fault::from(problem).about_file(entry)])?;
    let workflow = load_workflow(&session, &entry)?;
    let mut lowered = lower(&session, &workflow)?;
    let described = lowered.definition.clone();
    meson_core::complete::complete(&mut lowered.definition);
    validate(&session, &workflow, &lowered)?;
    if let Some(given) = &options.params {
        meson_core::params::bind(&lowered.definition, given.clone()).map_err(|error| {
            let place = locate(
                &session,
                &workflow.site,
                &Focus::Argument("params".to_owned()),
            );
            vec![Diagnostic::at(&place, "params", error.to_string(), None)]
        })?;
    }
    let warnings = warnings::warnings(&session, &entry, &workflow, &lowered);
    let places = lowered.sites.iter().map(|(name, site)| {
        let span = locate(&session, site, &Focus::Call);
        let line = span.resolve_span().begin.line + 1;
        (name.clone(), (span.filename().to_owned(), line))
    });
    Ok(Compiled {
        places: places.collect(),
        definition: lowered.definition,
        described,
        files: session.bundle.borrow().iter().cloned().collect(),
        listed: session.listed.borrow().iter().cloned().collect(),
        warnings,
    })
}

/// Checks the definition as a coordinator does. Most errors were found before, with a better place.
fn validate(
    session: &Session<'_>,
    workflow: &WorkflowDef,
    lowered: &Lowered,
) -> Result<(), Vec<Diagnostic>> {
    let problems = match meson_core::validate::validate(&lowered.definition) {
        Ok(()) => return Ok(()),
        Err(problems) => problems,
    };
    let diagnostics = problems.into_iter().map(|problem| {
        let site = problem
            .step
            .as_ref()
            .and_then(|step| lowered.sites.get(step))
            .unwrap_or(&workflow.site);
        let argument = problem.field.split(['.', '[']).next().unwrap_or_default();
        let argument = argument_for(argument).to_owned();
        let place = locate(session, site, &Focus::Argument(argument));
        let help = (!problem.remedy.is_empty()).then_some(problem.remedy);
        Diagnostic::at(&place, "invalid", problem.message, help)
    });
    Err(diagnostics.collect())
}

/// Compiles a workflow file on disk. It can only use files in its own folder.
pub fn compile_path(file: &Path, options: &Options) -> Result<Compiled, Diagnostics> {
    let unreadable = |error: std::io::Error| {
        let message = format!("cannot read {}: {error}", file.display());
        let fault = Fault::new("unreadable-file", message).help("check the path");
        vec![fault.about_file(file)]
    };
    let (folder, name) = Folder::of(file).map_err(unreadable)?;
    compile(&name, &folder, options)
}
