//! The state that all files of one compilation share.

#![expect(
    unsafe_code,
    reason = "starlark's derive of ProvidesStaticType writes an unsafe impl"
)]

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use starlark::any::ProvidesStaticType;
use starlark::codemap::{CodeMap, FileSpan, Span};
use starlark::environment::{FrozenModule, Globals};
use starlark::eval::Evaluator;

use crate::fault::Fault;
use crate::files::Files;
use crate::flow::{Flow, WorkflowDef};
use crate::model::{ParamDef, StepDef};
use crate::options::Options;
use crate::source::Index;

pub(crate) struct Session<'a> {
    pub(crate) files: &'a dyn Files,
    pub(crate) options: &'a Options,
    pub(crate) globals: Globals,
    pub(crate) prelude: RefCell<Option<FrozenModule>>,
    /// Evaluated files, by path.
    pub(crate) modules: RefCell<BTreeMap<PathBuf, LoadedFile>>,
    /// Files that are being evaluated, outermost first. Loading one of them again would be a cycle.
    pub(crate) open: RefCell<Vec<PathBuf>>,
    /// Files that the run needs on the agents.
    pub(crate) bundle: RefCell<BTreeSet<PathBuf>>,
    /// Files that were added since the last step was created. They belong to the next one.
    pub(crate) named: RefCell<BTreeSet<PathBuf>>,
    /// The files in the arguments `files`.
    pub(crate) listed: RefCell<BTreeSet<PathBuf>>,
    pub(crate) steps: RefCell<Vec<Arc<StepDef>>>,
    /// The loops and conditions that are not inside of others.
    pub(crate) flows: RefCell<Vec<Arc<Flow>>>,
    pub(crate) params: RefCell<Vec<Arc<ParamDef>>>,
    indexes: RefCell<BTreeMap<String, (Rc<Index>, CodeMap)>>,
    next_id: Cell<u32>,
}

#[derive(Clone)]
pub(crate) struct LoadedFile {
    pub(crate) module: FrozenModule,
    pub(crate) workflow: Option<Arc<WorkflowDef>>,
}

impl<'a> Session<'a> {
    pub(crate) fn new(files: &'a dyn Files, options: &'a Options, globals: Globals) -> Self {
        Self {
            files,
            options,
            globals,
            prelude: RefCell::default(),
            modules: RefCell::default(),
            open: RefCell::default(),
            bundle: RefCell::default(),
            named: RefCell::default(),
            listed: RefCell::default(),
            steps: RefCell::default(),
            flows: RefCell::default(),
            params: RefCell::default(),
            indexes: RefCell::default(),
            next_id: Cell::new(0),
        }
    }

    pub(crate) fn add_index(&self, file: &str, index: Index, codemap: CodeMap) {
        self.indexes
            .borrow_mut()
            .insert(file.to_owned(), (Rc::new(index), codemap));
    }

    pub(crate) fn index(&self, file: &str) -> Option<Rc<Index>> {
        self.indexes
            .borrow()
            .get(file)
            .map(|(index, _)| Rc::clone(index))
    }

    /// Returns the place of the first byte of a file.
    pub(crate) fn start_of(&self, file: &str) -> FileSpan {
        match self.indexes.borrow().get(file) {
            Some((_, codemap)) => codemap.file_span(Span::default()),
            None => CodeMap::new(file.to_owned(), String::new()).file_span(Span::default()),
        }
    }

    pub(crate) fn next_id(&self) -> u32 {
        self.next_id.replace(self.next_id.get() + 1)
    }

    pub(crate) fn add_step(&self, step: StepDef) -> Result<Arc<StepDef>, Fault> {
        let mut steps = self.steps.borrow_mut();
        let limit = self.options.limits.steps;
        if steps.len() >= limit {
            return Err(Fault::new(
                "too-many-steps",
                format!("the file defines more than {limit} steps"),
            )
            .help("define the step once, and run it for every item with for_each(...)"));
        }
        let step = Arc::new(step);
        steps.push(Arc::clone(&step));
        Ok(step)
    }

    /// Remembers the result of a flow function, in place of those that it contains.
    pub(crate) fn add_flow(&self, flow: &Arc<Flow>) {
        let mut inner = Vec::new();
        flow.functions_inside(&mut inner);
        let mut flows = self.flows.borrow_mut();
        if !inner.is_empty() {
            flows.retain(|known| !inner.iter().any(|it| Arc::ptr_eq(it, known)));
        }
        flows.push(Arc::clone(flow));
    }

    pub(crate) fn step_named(&self, name: &str) -> Option<Arc<StepDef>> {
        self.steps
            .borrow()
            .iter()
            .find(|step| step.name() == Some(name))
            .cloned()
    }

    /// Returns the names that `file` can use, its own first.
    pub(crate) fn names(&self, file: &str) -> Vec<String> {
        let mut names = self
            .index(file)
            .map(|index| index.defined_names.clone())
            .unwrap_or_default();
        names.extend(
            self.globals
                .names()
                .map(|name| name.as_str().to_owned())
                .filter(|name| !name.starts_with('_')),
        );
        if let Some(prelude) = &*self.prelude.borrow() {
            names.extend(prelude.names().map(|name| name.as_str().to_owned()));
        }
        names
    }
}

/// The file that is being evaluated. The functions of the language read it from the evaluator.
#[derive(ProvidesStaticType)]
pub(crate) struct Context<'a> {
    pub(crate) session: &'a Session<'a>,
    pub(crate) file: PathBuf,
    /// The result of its `workflow(...)` call.
    pub(crate) workflow: RefCell<Option<Arc<WorkflowDef>>>,
}

impl<'a> Context<'a> {
    /// Paths in the file are relative to this folder.
    pub(crate) fn folder(&self) -> &Path {
        self.file.parent().unwrap_or(Path::new(""))
    }
}

pub(crate) fn context<'a, 'e>(eval: &Evaluator<'_, 'a, 'e>) -> Result<&'a Context<'e>, Fault> {
    eval.extra
        .and_then(|extra| extra.downcast_ref::<Context<'e>>())
        .ok_or_else(|| {
            Fault::new(
                "evaluation",
                "this function can only be called from a workflow file",
            )
        })
}
