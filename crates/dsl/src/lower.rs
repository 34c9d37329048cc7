//! Converts a workflow to a [`Definition`]. Adds the order that follows from data, resolves all names, and checks all
//! references.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;

use meson_core::definition::{
    Batching, Cache, Carried, Definition, Graph, Items, Node, NodeKind, Param, SIGNAL, Step,
    StepKind,
};
use meson_core::expression::{Expression, ExpressionError, Reference, Template};
use meson_core::ids::NodeId;
use meson_core::search::Search;
use sha2::{Digest, Sha256};
use starlark::codemap::FileSpan;

use crate::diagnostic::Diagnostic;
use crate::fault::{Fault, Focus};
use crate::flow::{Child, FlowKind, Function, WorkflowDef};
use crate::locate::{into_diagnostic, locate};
use crate::model::{ParamDef, StepDef, fill, placeholder_id, takes_arguments};
use crate::names::check_name;
use crate::order::order;
use crate::scope::Scope;
use crate::session::Session;
use crate::shape::{Shape, shape, templates};
use crate::source::CallSite;

/// The largest unpacked bundle.
const MAX_CACHED_BYTES: u64 = 256 << 20;

pub(crate) struct Lowered {
    pub(crate) definition: Definition,
    /// The calls that created the steps, by step name.
    pub(crate) sites: BTreeMap<String, CallSite>,
    /// Ids of the steps that are in the flow.
    pub(crate) used: Vec<u32>,
}

/// Names the steps of `batches` and `concat` after their function, unless the file has named them.
fn name_batching(steps: &[Arc<StepDef>]) {
    let is_unnamed = |it: &StepDef| it.name.get().is_none() && Batching::of(&it.step).is_some();
    for step in steps.iter().filter(|it| is_unnamed(it)) {
        let function = step.step.label();
        let numbered = (2..).map(|number| format!("{function}_{number}"));
        let mut names = std::iter::once(function.to_owned()).chain(numbered);
        let free = names.find(|name| steps.iter().all(|it| it.name() != Some(name)));
        let _ = step.name.set(free.unwrap_or_default());
    }
}

struct Lowering<'s, 'a> {
    session: &'s Session<'a>,
    nodes: Vec<Node>,
    scope: Scope,
    /// The place of each visited step in the flow, by step id.
    placed: HashMap<u32, Option<FileSpan>>,
    /// The names for the placeholders.
    names: HashMap<(&'static str, u32), String>,
    problems: Vec<Diagnostic>,
}

/// Returns all errors, ordered by their place.
pub(crate) fn lower(
    session: &Session<'_>,
    workflow: &WorkflowDef,
) -> Result<Lowered, Vec<Diagnostic>> {
    let mut lowering = Lowering {
        session,
        nodes: Vec::new(),
        scope: Scope::default(),
        placed: HashMap::new(),
        names: HashMap::new(),
        problems: Vec::new(),
    };
    name_batching(&session.steps.borrow());
    let params = lowering.params(workflow);
    let root = order(session, workflow)?;
    let steps = root.flow.steps();
    lowering.declare(&steps);
    let root = lowering.visit(&root, None);

    let mut problems = lowering.problems;
    if problems.is_empty() {
        let mut definition = Definition {
            params,
            nodes: lowering.nodes,
            root,
            ..workflow.definition.clone()
        };
        if definition.doc.is_empty()
            && let Some(index) = session.index(&workflow.file.display().to_string())
        {
            definition.doc.clone_from(&index.doc);
        }
        let sites = steps
            .iter()
            .filter_map(|step| Some((step.name()?.to_owned(), step.site.clone())))
            .collect();
        return Ok(Lowered {
            definition,
            sites,
            used: steps.iter().map(|step| step.id).collect(),
        });
    }
    problems.sort_by(|a, b| (&a.file, a.offset).cmp(&(&b.file, b.offset)));
    Err(problems)
}

impl Lowering<'_, '_> {
    /// Adds an error. The same error at the same place is added once.
    fn problem(&mut self, fault: Fault, site: &CallSite) {
        let diagnostic = into_diagnostic(fault, self.session, site);
        let same = |known: &Diagnostic| {
            known.code == diagnostic.code
                && known.offset == diagnostic.offset
                && known.message == diagnostic.message
        };
        if !self.problems.iter().any(same) {
            self.problems.push(diagnostic);
        }
    }

    fn params(&mut self, workflow: &WorkflowDef) -> Vec<Param> {
        let mut params: Vec<Param> = Vec::new();
        for param in &workflow.params {
            let ParamDef {
                id,
                name,
                kind,
                default,
                doc,
                site,
            } = &**param;
            let Some(name) = name.get() else {
                let fault = Fault::new("unnamed", "this parameter has no name")
                    .help("assign it to a variable, or write param(name = \"cohort\", …)");
                self.problem(fault, site);
                continue;
            };
            if let Err(fault) = check_name("parameter", name) {
                self.problem(fault, site);
            }
            if params.iter().any(|known| known.name == *name) {
                self.problem(
                    Fault::new("duplicate", format!("two parameters are named `{name}`"))
                        .help("rename one of them"),
                    site,
                );
            }
            self.names.insert(("param", *id), name.clone());
            params.push(Param {
                is_given: false,
                name: name.clone(),
                kind: *kind,
                default: default.clone(),
                optional: None,
                declared: None,
                doc: doc.clone(),
            });
        }
        self.scope.params = params.iter().map(|param| param.name.clone()).collect();
        for param in &*self.session.params.borrow() {
            if let Some(name) = param.name.get() {
                self.names.insert(("param", param.id), name.clone());
                self.scope.defined_params.push(name.clone());
            }
        }
        params
    }

    /// Checks the names of all steps, and adds them to the scope.
    fn declare(&mut self, steps: &[Arc<StepDef>]) {
        for step in &*self.session.steps.borrow() {
            if let Some(name) = step.name() {
                self.names.insert(("step", step.id), name.to_owned());
                self.scope.defined_steps.insert(name.to_owned());
            }
        }
        let mut checked = HashSet::new();
        for step in steps {
            if !checked.insert(step.id) {
                continue;
            }
            let Some(name) = step.name() else {
                let function = step.step.label();
                let fault = Fault::new("unnamed", format!("this {function} step has no name"))
                    .help("assign it to a variable at the top level of the file, or write name = \"my_step\" (inside loops, lists and lambdas, only `name` works)");
                self.problem(fault, &step.site);
                continue;
            };
            if let Err(fault) = check_name("step", name) {
                self.problem(fault, &step.site);
                continue;
            }
            if let Some(first) = self.scope.flow.get(name).cloned() {
                let fault = Fault::new(
                    "duplicate",
                    format!("two steps of the flow are named `{name}`"),
                )
                .help("give one of them another name with name = \"…\", or assign it to another variable")
                .arg("name");
                let mut diagnostic = into_diagnostic(fault, self.session, &step.site);
                if let Some(place) = first.site.place() {
                    diagnostic = diagnostic.label(place, "the other step");
                }
                self.problems.push(diagnostic);
                continue;
            }
            self.scope.flow.insert(name.to_owned(), Arc::clone(step));
        }
    }

    /// Adds the node of a part, followed by the nodes below it.
    fn visit(&mut self, child: &Child, parent: Option<NodeId>) -> NodeId {
        let id = NodeId(u32::try_from(self.nodes.len()).unwrap_or(u32::MAX));
        let kind = NodeKind::Sequence(Vec::new());
        self.nodes.push(Node { parent, kind });
        let kind = match shape(child) {
            Shape::Sequence(items) => NodeKind::Sequence(self.visit_in_order(&items, id)),
            Shape::Parallel(branches, join) => {
                let branches = self.visit_branches(&branches, id);
                NodeKind::Parallel { branches, join }
            }
            Shape::One(child) => self.visit_one(&child, id),
        };
        self.nodes[id.0 as usize].kind = kind;
        id
    }

    fn visit_in_order(&mut self, parts: &[Child], parent: NodeId) -> Vec<NodeId> {
        parts
            .iter()
            .map(|it| self.visit(it, Some(parent)))
            .collect()
    }

    /// Visits parts that cannot use the outputs of each other.
    fn visit_branches(&mut self, branches: &[Child], parent: NodeId) -> Vec<NodeId> {
        let mut children = Vec::new();
        let mut done = Vec::new();
        for branch in branches {
            let mark = self.scope.mark();
            children.push(self.visit(branch, Some(parent)));
            done.extend(self.scope.take_since(mark));
        }
        done.iter().for_each(|name| self.scope.add(name));
        children
    }

    fn visit_one(&mut self, child: &Child, id: NodeId) -> NodeKind {
        match &child.flow.kind {
            FlowKind::Step(step) => self.visit_step(step, child.at.as_ref()),
            FlowKind::Graph(parts, after) => {
                // Each part has an edge from its sources, so the scope may have all earlier parts.
                let children = self.visit_in_order(&parts.items(), id);
                let after = after.clone();
                NodeKind::Graph(Graph { children, after })
            }
            FlowKind::Function(function) => self.visit_function(function, id),
            // `shape` never returns these as `Shape::One`.
            FlowKind::Empty | FlowKind::Sequence(_) | FlowKind::Parallel(..) => {
                NodeKind::Sequence(Vec::new())
            }
        }
    }

    fn visit_function(&mut self, function: &Function, id: NodeId) -> NodeKind {
        let Function { parts, site, .. } = function;
        let mut node = function.node.clone();
        match &mut node {
            NodeKind::ForEach { over, body, .. } => {
                for (name, items) in over.iter_mut() {
                    if self.scope.flow.contains_key(name.as_str())
                        || self.scope.is_loop_variable(name)
                    {
                        let fault = Fault::new("duplicate", format!("the loop variable `{name}` has the same name as a step or an outer loop variable"))
                            .help("rename it")
                            .on(Focus::Text(format!("\"{name}\"")));
                        self.problem(fault, site);
                    }
                    if let Items::Computed(list) = items {
                        self.expression(list, site, "over");
                    }
                }
                self.scope.enter_loop(over.iter().map(|(name, _)| name));
                *body = self.visit(&parts[0], Some(id));
                self.scope.leave_loop(over.len());
                if let Some(search) = &function.search {
                    self.make_trial(*body, search, site);
                }
            }
            NodeKind::When {
                cond,
                then,
                otherwise,
            } => {
                self.expression(cond, site, "cond");
                let branches = self.visit_branches(parts, id);
                (*then, *otherwise) = (branches[0], branches.get(1).copied());
            }
            NodeKind::Repeat {
                body, until, carry, ..
            } => {
                for carried in carry.iter_mut() {
                    self.expression(&mut carried.first, site, "carry");
                }
                self.scope.enter_repeat();
                self.scope.enter_loop(carry.iter().map(|it| &it.name));
                *body = self.visit(&parts[0], Some(id));
                self.pass_carried(*body, carry);
                self.expression(until, site, "until");
                for carried in carry.iter_mut() {
                    self.expression(&mut carried.next, site, "carry");
                }
                self.scope.leave_loop(carry.len());
                self.scope.leave_repeat();
            }
            _ => {}
        }
        node
    }

    /// Adds the variables of a `repeat` to the inputs of the functions in its body, which get their arguments by name.
    /// Leaves out those that the author passes, because a further input can break a function with `**kwargs`.
    fn pass_carried(&mut self, body: NodeId, carry: &[Carried]) {
        let nodes = &mut self.nodes[body.0 as usize..];
        let mut unused = Vec::from_iter(carry.iter().map(|it| &it.name));
        for step in nodes.iter().filter_map(Node::step) {
            unused.retain(|name| step.references().iter().all(|it| it.root != **name));
        }
        let steps = nodes.iter_mut().filter_map(Node::step_mut);
        for step in steps.filter(|it| takes_arguments(it)) {
            for &name in &unused {
                let value = || Template(["${{ ", name, " }}"].concat());
                step.inputs.entry(name.clone()).or_insert_with(value);
            }
        }
    }

    fn make_trial(&mut self, body: NodeId, search: &Search, site: &CallSite) {
        match self.nodes.get_mut(body.0 as usize).map(|it| &mut it.kind) {
            Some(NodeKind::Step(step)) => step.search = Some(search.clone()),
            _ => {
                let fault = Fault::new(
                    "value",
                    "a trial uses another step that needs its variables",
                );
                self.problem(
                    fault.help("do all work of a trial in one step").arg("do"),
                    site,
                );
            }
        }
    }

    fn visit_step(&mut self, def: &Arc<StepDef>, at: Option<&FileSpan>) -> NodeKind {
        let name = def.name().unwrap_or_default().to_owned();
        let here = at.cloned();
        if let Some(first) = self.placed.get(&def.id).cloned() {
            let fault = Fault::new(
                "repeated-step",
                format!("step `{name}` is used twice in the flow"),
            )
            .help("define a second step, or use repeat(...) to run the same step again");
            let place = here.unwrap_or_else(|| locate(self.session, &def.site, &Focus::Call));
            let fault = fault.on(Focus::Place(place));
            let mut diagnostic = into_diagnostic(fault, self.session, &def.site);
            if let Some(first) = first {
                diagnostic = diagnostic.label(&first, "first use");
            }
            self.problems.push(diagnostic);
            return NodeKind::Sequence(Vec::new());
        }
        self.placed.insert(def.id, here);
        let mut step = def.step.clone();
        step.name.clone_from(&name);
        for text in templates(&mut step) {
            let filled = self.fill(text);
            let site = &def.site;
            match Template(filled.clone()).compile() {
                Ok(template) => self.check(&template.references(), Some(&name), site),
                Err(error) => self.bad_expression(&error, &filled, site, None),
            }
            *text = filled;
        }
        if let StepKind::Signal {
            condition: Some(condition),
            ..
        } = &mut step.kind
        {
            *condition = Expression(self.fill(&condition.0));
            match condition.references() {
                Ok(mut references) => {
                    // The step gets this variable with the signal.
                    references.retain(|reference| reference.root != SIGNAL);
                    self.check(&references, Some(&name), &def.site);
                }
                Err(error) => self.bad_expression(&error, &condition.0, &def.site, Some("where")),
            }
        }
        if let Some(named) = &def.cached {
            step.cache = Some(self.cache(&step, named, &def.site));
        }
        self.scope.add(&name);
        NodeKind::Step(Box::new(step))
    }

    /// Returns the files of a step with the digests of their contents: the named ones, and those in its texts.
    fn cache(&mut self, step: &Step, named: &BTreeSet<PathBuf>, site: &CallSite) -> Cache {
        let texts = step.templates();
        let mut files = BTreeMap::new();
        let session = self.session;
        for path in session.bundle.borrow().iter() {
            let name = path.to_string_lossy().into_owned();
            if !named.contains(path) && !texts.iter().any(|(_, text)| text.0.contains(&name)) {
                continue;
            }
            match session.files.bytes(path, MAX_CACHED_BYTES) {
                Ok(content) => {
                    files.insert(name, hex::encode(Sha256::digest(content)));
                }
                Err(error) => {
                    let message = format!("cannot read {name}: {error}");
                    self.problem(Fault::new("unreadable-file", message), site);
                }
            }
        }
        Cache::of_files(files)
    }

    fn fill(&self, text: &str) -> String {
        fill(text, |what, id| {
            let what = if what == "step" { "step" } else { "param" };
            self.names.get(&(what, id)).map(String::as_str)
        })
    }

    /// Fills in the names in an expression of a flow function, and checks it.
    fn expression(&mut self, expression: &mut Expression, site: &CallSite, argument: &str) {
        expression.0 = self.fill(&expression.0);
        match expression.references() {
            Ok(references) => self.check(&references, None, site),
            Err(error) => self.bad_expression(&error, &expression.0, site, Some(argument)),
        }
    }

    fn check(&mut self, references: &[Reference], user: Option<&str>, site: &CallSite) {
        // A step without a name has an error of its own.
        let is_named = |it: &&Reference| placeholder_id("step", &it.root).is_none();
        for reference in references.iter().filter(is_named) {
            if let Err(fault) = self.scope.check(reference, user) {
                self.problem(narrow(self.session, fault, &reference.root, site), site);
            }
        }
    }

    fn bad_expression(
        &mut self,
        error: &ExpressionError,
        text: &str,
        site: &CallSite,
        argument: Option<&str>,
    ) {
        let inner = match error {
            ExpressionError::At { error, .. } => error,
            other => other,
        };
        let message = inner.to_string();
        let focus = match (argument, inner) {
            (Some(argument), _) => Focus::Argument(argument.to_owned()),
            (None, ExpressionError::Syntax { source_text, .. }) if !source_text.is_empty() => {
                Focus::Text(source_text.clone())
            }
            (None, ExpressionError::Unterminated { offset }) => Focus::Text(
                text.get(*offset..)
                    .unwrap_or_default()
                    .lines()
                    .next()
                    .unwrap_or_default()
                    .to_owned(),
            ),
            _ => Focus::Call,
        };
        let fault = Fault::new("expression", message)
            .help("expressions are written in CEL, with step.output, params.name, loop variables, comparisons, && and ||")
            .on(focus);
        self.problem(fault, site);
    }
}

/// Points the fault at `root.field` in the file. If the file writes that differently, points at `root`.
fn narrow(session: &Session<'_>, fault: Fault, root: &str, site: &CallSite) -> Fault {
    let Focus::Text(needle) = &fault.focus else {
        return fault;
    };
    let whole = site.place().cloned();
    let place = locate(session, site, &Focus::Text(needle.clone()));
    if whole.is_some_and(|whole| whole.span == place.span && whole.filename() == place.filename()) {
        return fault.on(Focus::Text(root.to_owned()));
    }
    fault.on(Focus::Place(place))
}
