//! Converts a workflow to a [`Definition`]. Adds the order that follows from data, resolves all names, and checks all
//! references.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;

use meson_core::definition::{
    Cache, Carried, Definition, FORMAT, Graph, Items, Node, NodeKind, Param, SIGNAL, Step, StepKind,
};
use meson_core::expression::{Expression, ExpressionError, Reference, Template};
use meson_core::ids::NodeId;
use meson_core::search::Search;
use sha2::{Digest, Sha256};
use starlark::codemap::FileSpan;

use crate::batches;
use crate::diagnostic::Diagnostic;
use crate::fault::{Fault, Focus};
use crate::flow::{Child, Flow, FlowKind, WorkflowDef};
use crate::locate::{into_diagnostic, locate};
use crate::model::{ParamDef, StepDef, fill, placeholder_id, takes_arguments};
use crate::names::check_name;
use crate::order::order;
use crate::scope::Scope;
use crate::session::Session;
use crate::shape::{Shape, collect_steps, shape, templates};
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

/// Returns the steps that install the packages of others, each once.
fn installers(steps: &[Arc<StepDef>]) -> Vec<Arc<StepDef>> {
    let mut all: Vec<Arc<StepDef>> = Vec::new();
    for installer in steps.iter().filter_map(|it| it.extras.environment.as_ref()) {
        if all.iter().all(|known| known.id != installer.id) {
            all.push(Arc::clone(installer));
        }
    }
    all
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
    batches::name_steps(&session.steps.borrow());
    let params = lowering.params(workflow);
    let mut root = order(session, workflow)?;
    let mut steps = Vec::new();
    collect_steps(&root, &mut steps);
    let mut first = installers(&steps);
    while !first.is_empty() {
        root.flow = Flow::after(first.clone(), &root.flow);
        steps.splice(..0, first.clone());
        first = installers(&first);
    }
    lowering.declare(&steps);
    let root = lowering.visit(&root, None);
    batches::complete(&mut lowering.nodes);

    let mut problems = lowering.problems;
    if problems.is_empty() {
        let index = session.index(&workflow.file.display().to_string());
        let file_doc = index.map(|index| index.doc.clone()).unwrap_or_default();
        let definition = Definition {
            format: FORMAT,
            name: workflow.name.clone(),
            doc: if workflow.doc.is_empty() {
                file_doc
            } else {
                workflow.doc.clone()
            },
            params,
            owner: workflow.owner.clone(),
            region: workflow.region.clone(),
            replication: workflow.replication,
            residency: workflow.residency.clone(),
            retention: workflow.retention,
            automation: workflow.automation.clone(),
            nodes: lowering.nodes,
            root,
        };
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
                let function = step.step.function_name();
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

    fn push(&mut self, parent: Option<NodeId>, kind: NodeKind) -> NodeId {
        let id = NodeId(u32::try_from(self.nodes.len()).unwrap_or(u32::MAX));
        self.nodes.push(Node { parent, kind });
        id
    }

    fn set(&mut self, id: NodeId, kind: NodeKind) {
        if let Some(node) = self.nodes.get_mut(id.0 as usize) {
            node.kind = kind;
        }
    }

    fn visit(&mut self, child: &Child, parent: Option<NodeId>) -> NodeId {
        match shape(child) {
            Shape::Sequence(items) => {
                let id = self.push(parent, NodeKind::Sequence(Vec::new()));
                let children = items
                    .iter()
                    .map(|item| self.visit(item, Some(id)))
                    .collect();
                self.set(id, NodeKind::Sequence(children));
                id
            }
            Shape::Parallel(branches, join) => {
                let id = self.push(parent, NodeKind::Sequence(Vec::new()));
                let mut children = Vec::new();
                let mut done = Vec::new();
                for branch in &branches {
                    let mark = self.scope.mark();
                    children.push(self.visit(branch, Some(id)));
                    done.extend(self.scope.take_since(mark));
                }
                done.iter().for_each(|name| self.scope.add(name));
                self.set(
                    id,
                    NodeKind::Parallel {
                        branches: children,
                        join,
                    },
                );
                id
            }
            Shape::One(child) => self.visit_one(&child, parent),
        }
    }

    fn visit_one(&mut self, child: &Child, parent: Option<NodeId>) -> NodeId {
        match &child.flow.kind {
            FlowKind::Step(step) => self.visit_step(step, child.at.as_ref(), parent),
            FlowKind::Graph(parts, after) => {
                let id = self.push(parent, NodeKind::Sequence(Vec::new()));
                // Each part has an edge from its sources, so the scope may have all earlier parts.
                let parts = parts.items();
                let children = parts.iter().map(|it| self.visit(it, Some(id))).collect();
                let after = after.clone();
                self.set(id, NodeKind::Graph(Graph { children, after }));
                id
            }
            FlowKind::ForEach {
                over,
                zip,
                search,
                body,
                max_parallel,
                max_failures,
                site,
            } => {
                let id = self.push(parent, NodeKind::Sequence(Vec::new()));
                let mut filled = Vec::new();
                for (name, items) in over {
                    if self.scope.flow.contains_key(name) || self.scope.is_loop_variable(name) {
                        let fault = Fault::new("duplicate", format!("the loop variable `{name}` has the same name as a step or an outer loop variable"))
                            .help("rename it")
                            .on(Focus::Text(format!("\"{name}\"")));
                        self.problem(fault, site);
                    }
                    let items = match items {
                        Items::Literal(values) => Items::Literal(values.clone()),
                        Items::Computed(expression) => {
                            Items::Computed(self.expression(&expression.0, site, "over"))
                        }
                    };
                    filled.push((name.clone(), items));
                }
                self.scope.enter_loop(over.iter().map(|(name, _)| name));
                let body = self.visit(body, Some(id));
                self.scope.leave_loop(over.len());
                if let Some(search) = search {
                    self.make_trial(body, search, site);
                }
                let kind = NodeKind::ForEach {
                    over: filled,
                    zip: *zip,
                    body,
                    max_parallel: *max_parallel,
                    max_failures: *max_failures,
                };
                self.set(id, kind);
                id
            }
            FlowKind::When {
                cond,
                then,
                otherwise,
                site,
            } => {
                let id = self.push(parent, NodeKind::Sequence(Vec::new()));
                let cond = self.expression(cond, site, "cond");
                let mark = self.scope.mark();
                let then = self.visit(then, Some(id));
                let mut done = self.scope.take_since(mark);
                let otherwise = otherwise
                    .as_ref()
                    .map(|otherwise| self.visit(otherwise, Some(id)));
                done.extend(self.scope.take_since(mark));
                done.iter().for_each(|name| self.scope.add(name));
                self.set(
                    id,
                    NodeKind::When {
                        cond,
                        then,
                        otherwise,
                    },
                );
                id
            }
            FlowKind::Repeat {
                body,
                until,
                max_rounds,
                carry,
                site,
            } => {
                let id = self.push(parent, NodeKind::Sequence(Vec::new()));
                let mut carry = carry.clone();
                for carried in &mut carry {
                    carried.first = self.expression(&carried.first.0, site, "carry");
                }
                self.scope.enter_repeat();
                self.scope.enter_loop(carry.iter().map(|it| &it.name));
                let body = self.visit(body, Some(id));
                self.pass_carried(body, &carry);
                let until = self.expression(until, site, "until");
                for carried in &mut carry {
                    carried.next = self.expression(&carried.next.0, site, "carry");
                }
                self.scope.leave_loop(carry.len());
                self.scope.leave_repeat();
                self.set(
                    id,
                    NodeKind::Repeat {
                        body,
                        until,
                        max_rounds: *max_rounds,
                        carry,
                    },
                );
                id
            }
            // `shape` never returns these as `Shape::One`.
            FlowKind::Empty | FlowKind::Sequence(_) | FlowKind::Parallel(..) => {
                self.push(parent, NodeKind::Sequence(Vec::new()))
            }
        }
    }

    /// Adds the variables of a `repeat` to the inputs of the functions in its body, which get their arguments by name.
    /// Leaves out those that the author passes, because a further input can break a function with `**kwargs`.
    fn pass_carried(&mut self, body: NodeId, carry: &[Carried]) {
        let nodes = &mut self.nodes[body.0 as usize..];
        let mut unused = Vec::from_iter(carry.iter().map(|it| &it.name));
        for node in nodes.iter() {
            if let NodeKind::Step(step) = &node.kind {
                unused.retain(|name| step.references().iter().all(|it| it.root != **name));
            }
        }
        for node in nodes {
            if let NodeKind::Step(step) = &mut node.kind
                && takes_arguments(step)
            {
                for &name in &unused {
                    let value = || Template(["${{ ", name, " }}"].concat());
                    step.inputs.entry(name.clone()).or_insert_with(value);
                }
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

    fn visit_step(
        &mut self,
        def: &Arc<StepDef>,
        at: Option<&FileSpan>,
        parent: Option<NodeId>,
    ) -> NodeId {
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
            return self.push(parent, NodeKind::Sequence(Vec::new()));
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
        if let Some(named) = &def.extras.cached {
            step.cache = Some(self.cache(&mut step, named, &def.site));
        }
        self.scope.add(&name);
        self.push(parent, NodeKind::Step(Box::new(step)))
    }

    /// Returns the files of a step with the digests of their contents: the named ones, and those in its texts.
    fn cache(&mut self, step: &mut Step, named: &BTreeSet<PathBuf>, site: &CallSite) -> Cache {
        let texts: Vec<String> = templates(step).into_iter().map(|it| it.clone()).collect();
        let mut files = BTreeMap::new();
        let session = self.session;
        for path in session.bundle.borrow().iter() {
            let name = path.to_string_lossy().into_owned();
            if !named.contains(path) && !texts.iter().any(|text| text.contains(&name)) {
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

    /// Checks an expression of a flow function.
    fn expression(&mut self, text: &str, site: &CallSite, argument: &str) -> Expression {
        let expression = Expression(self.fill(text));
        match expression.references() {
            Ok(references) => self.check(&references, None, site),
            Err(error) => self.bad_expression(&error, &expression.0, site, Some(argument)),
        }
        expression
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
