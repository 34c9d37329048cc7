//! Evaluates a workflow file and the files that it loads, within the limits of [`Options`](crate::Options).

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meson_core::definition::Definition;
use starlark::codemap::{CodeMap, FileSpan, FileSpanRef};
use starlark::environment::{FrozenModule, Module};
use starlark::eval::{BeforeStmtFunc, BeforeStmtFuncDyn, Evaluator, ReturnFileLoader};

use crate::diagnostic::Diagnostic;
use crate::fault::{Fault, out_of_memory};
use crate::files;
use crate::flow::WorkflowDef;
use crate::lower;
use crate::memory;
use crate::session::{Context, LoadedFile, Session};
use crate::source::{self, is_internal};
use crate::starlark_errors::diagnose;

/// The module with the standard steps: `load("@meson//steps.star", "python")`.
const PRELUDE: &str = "@meson//steps.star";
const PRELUDE_TEXT: &str = include_str!("prelude/steps.star");

type Result<T, E = Vec<Diagnostic>> = std::result::Result<T, E>;

pub(crate) fn load_prelude(session: &Session<'_>) -> Result<()> {
    let loaded = evaluate(session, Path::new(PRELUDE), PRELUDE_TEXT.to_owned())?;
    *session.prelude.borrow_mut() = Some(loaded.module);
    Ok(())
}

/// Evaluates the file at `path`, unless this was done before.
fn load_file(session: &Session<'_>, path: &Path) -> Result<LoadedFile> {
    if let Some(loaded) = session.modules.borrow().get(path) {
        return Ok(loaded.clone());
    }
    let limits = &session.options.limits;
    if session.modules.borrow().len() + session.open.borrow().len() >= limits.files {
        let message = format!("more than {} files are loaded", limits.files);
        let fault = Fault::new("too-many-files", message).help("combine some of the files");
        return Err(vec![fault.about_file(path)]);
    }
    let text = read(session, path)?;
    session.open.borrow_mut().push(path.to_owned());
    let result = evaluate(session, path, text);
    session.open.borrow_mut().pop();
    let loaded = result?;
    session
        .modules
        .borrow_mut()
        .insert(path.to_owned(), loaded.clone());
    Ok(loaded)
}

fn read(session: &Session<'_>, path: &Path) -> Result<String> {
    let limit = session.options.limits.file_bytes;
    let problem = |code, message: String, help: &str| {
        vec![Fault::new(code, message).help(help).about_file(path)]
    };
    let unreadable = |error: std::io::Error| {
        problem(
            "unreadable-file",
            format!("cannot read {}: {error}", path.display()),
            "check the path and its permissions",
        )
    };
    let size = session.files.size(path).map_err(unreadable)?;
    if size > limit {
        return Err(problem(
            "file-too-large",
            format!(
                "{} has {size} bytes, but a workflow file can have at most {limit}",
                path.display()
            ),
            "a workflow file only describes steps; move data to files that the steps read",
        ));
    }
    session.files.read(path, limit).map_err(unreadable)
}

fn evaluate(session: &Session<'_>, path: &Path, text: String) -> Result<LoadedFile> {
    let name = path.display().to_string();
    let limits = &session.options.limits;
    let (ast, index) =
        source::parse(&name, &text, limits).map_err(|diagnostic| vec![*diagnostic])?;
    session.add_index(&name, index, CodeMap::new(name.clone(), text));

    let mut modules: HashMap<String, FrozenModule> = HashMap::new();
    for load in ast.loads() {
        if !modules.contains_key(load.module_id) {
            let module = load_module(session, path, load.module_id, &load.span)?;
            modules.insert(load.module_id.to_owned(), module);
        }
    }
    let loaded: HashMap<&str, &FrozenModule> = modules
        .iter()
        .map(|(name, module)| (name.as_str(), module))
        .collect();
    let loader = ReturnFileLoader { modules: &loaded };
    let context = Context {
        session,
        file: path.to_owned(),
        workflow: Default::default(),
    };

    Module::with_temp_heap(|module| {
        if let Some(prelude) = &*session.prelude.borrow() {
            module.import_public_symbols(prelude);
        }
        memory::set_statement(None);
        let failed = |error: &starlark::Error| {
            let last = memory::statement();
            diagnose(
                session,
                last.unwrap_or_else(|| session.start_of(&name)),
                error,
            )
        };
        let misconfigured = |error: String| vec![Fault::new("evaluation", error).about_file(path)];
        {
            let mut eval = Evaluator::new(&module);
            eval.extra = Some(&context);
            eval.set_loader(&loader);
            eval.set_max_tick_count(limits.ticks)
                .map_err(|error| misconfigured(error.to_string()))?;
            eval.set_max_callstack_size(limits.call_depth)
                .map_err(|error| misconfigured(error.to_string()))?;
            eval.set_max_heap_size(limits.heap_bytes)
                .map_err(|error| misconfigured(error.to_string()))?;
            let check = HeapCheck {
                heap_bytes: limits.heap_bytes,
            };
            eval.before_stmt_for_dap(BeforeStmtFunc::from_dyn(Box::new(check)));
            memory::limited(limits.heap_bytes, || {
                eval.eval_module(ast, &session.globals)
            })
            .map_err(|error| failed(&error))?;
        }
        let workflow = context.workflow.take();
        let module = module
            .freeze()
            .map_err(|error| misconfigured(format!("cannot keep the file's values: {error:?}")))?;
        Ok(LoadedFile { module, workflow })
    })
}

/// Checks the heap size before every statement. Starlark checks it only every thousand calls and loop iterations, and
/// `text += text` can double it in each of them.
struct HeapCheck {
    heap_bytes: usize,
}

impl<'e> BeforeStmtFuncDyn<'e> for HeapCheck {
    fn call<'v>(
        &mut self,
        span: FileSpanRef<'_>,
        _continued: bool,
        eval: &mut Evaluator<'v, '_, 'e>,
    ) -> starlark::Result<()> {
        let span = span.to_file_span();
        if !is_internal(&span) {
            memory::set_statement(Some(span));
        }
        if eval.heap().peak_allocated_bytes() > self.heap_bytes {
            Err(out_of_memory(self.heap_bytes).into())
        } else {
            Ok(())
        }
    }
}

/// Loads the module `name` for a `load()` in the file `from`.
fn load_module(
    session: &Session<'_>,
    from: &Path,
    name: &str,
    span: &FileSpan,
) -> Result<FrozenModule> {
    if name == PRELUDE {
        return session.prelude.borrow().clone().ok_or_else(Vec::new);
    }
    let folder = from.parent().unwrap_or(Path::new(""));
    let path = if name.starts_with('@') {
        let fault = Fault::new(
            "missing-file",
            format!("the module `{name}` does not exist"),
        );
        Err(fault.help(format!("the standard steps are in \"{PRELUDE}\"")))
    } else {
        find_file(session, folder, name, "file")
    };
    let path = path.map_err(|fault| vec![fault.at(span)])?;
    Ok(load_file(session, &path)?.module)
}

/// Returns the path of a file that a file in `folder` may load. `what` describes it in an error.
fn find_file(
    session: &Session<'_>,
    folder: &Path,
    name: &str,
    what: &str,
) -> Result<PathBuf, Fault> {
    let path = files::resolve(folder, name)?;
    if !session.files.exists(&path) {
        let message = format!("cannot find the {what} `{name}`");
        return Err(Fault::new("missing-file", message).help(format!(
            "the path is relative to this file, so Meson looked for {}",
            path.display()
        )));
    }
    check_chain(session, &path)?;
    Ok(path)
}

/// Refuses files that load each other in a cycle, or too many levels deep.
fn check_chain(session: &Session<'_>, path: &Path) -> Result<(), Fault> {
    let open = session.open.borrow();
    if let Some(at) = open.iter().position(|file| file == path) {
        let chain: Vec<String> = open[at..]
            .iter()
            .map(|file| file.display().to_string())
            .collect();
        return Err(Fault::new(
            "cycle",
            format!(
                "files load each other in a cycle: {} → {}",
                chain.join(" → "),
                path.display()
            ),
        )
        .help("move the shared functions into a third file"));
    }
    let limit = session.options.limits.load_depth;
    if open.len() >= limit {
        return Err(Fault::new(
            "nesting",
            format!("files load each other more than {limit} levels deep"),
        )
        .help("load the file with the function directly"));
    }
    Ok(())
}

/// Compiles the workflow of another file, for `run_workflow("other.star")`.
pub(crate) fn run_workflow(context: &Context<'_>, path: &str) -> Result<Definition, Fault> {
    let session = context.session;
    let path = find_file(session, context.folder(), path, "workflow file")
        .map_err(|fault| fault.arg("workflow"))?;
    let workflow = load_workflow(session, &path).map_err(Fault::nested)?;
    let lowered = lower::lower(session, &workflow).map_err(Fault::nested)?;
    Ok(lowered.definition)
}

/// Evaluates a file, and returns its workflow.
pub(crate) fn load_workflow(session: &Session<'_>, path: &Path) -> Result<Arc<WorkflowDef>> {
    load_file(session, path)?.workflow.ok_or_else(|| {
        let fault = Fault::new("no-workflow", "the file defines no workflow")
            .help("add workflow(name = \"my_workflow\", flow = a >> b) at the end");
        vec![fault.at(&session.start_of(&path.display().to_string()))]
    })
}
