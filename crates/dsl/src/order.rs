//! Adds the order that follows from data: a step runs after the steps whose outputs it uses.
//!
//! ```text
//!   flow ─► blocks: the flow itself, the bodies of loops, the branches of conditions
//!        ─► steps that expressions read and the flow does not contain: add each to a block
//!        ─► blocks in which a step would run before its sources: add the edges
//! ```
//!
//! An order that the file states with `>>` is always kept. If it contradicts the data, `lower` reports the step that
//! runs too early.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;

use meson_core::complete::edges::{Part, Use, with_uses};
use meson_core::definition::{Join, NodeKind};
use meson_core::expression::{Expression, Reference};

use crate::diagnostic::Diagnostic;
use crate::fault::{Fault, Focus};
use crate::flow::{Chain, Child, Flow, FlowKind, Function, WorkflowDef};
use crate::locate::into_diagnostic;
use crate::model::{StepDef, placeholder_id};
use crate::scope::step_name;
use crate::session::Session;
use crate::shape::{Shape, shape};
use crate::source::CallSite;

/// Number of items of a cycle that its error names.
const NAMED: usize = 8;

/// A part of the flow whose items run at most once for each run of the part.
struct Block {
    /// The block and the item that contain it.
    around: Option<(usize, usize)>,
    items: Vec<Item>,
    /// The order of the items.
    tree: Part,
}

/// A step, or a flow function with its blocks.
struct Item {
    child: Child,
    blocks: Vec<usize>,
}

/// A variable that an expression reads.
struct Read {
    reference: Reference,
    block: usize,
    /// `None`: the expression is evaluated after all items of the block.
    item: Option<usize>,
    /// The step with the expression. `None`: a flow function has it.
    step: Option<Arc<StepDef>>,
    site: CallSite,
}

/// A step that expressions read and the flow does not contain, with the flow functions around it.
struct Missing {
    child: Child,
    steps: Vec<u32>,
    reads: Vec<Reference>,
    /// The innermost block with all its users.
    users: Option<usize>,
    /// Its own block.
    block: usize,
}

struct Ordering<'s, 'a> {
    session: &'s Session<'a>,
    /// The steps of the workflow's file, by name. `None`: several have this name.
    defined: HashMap<String, Option<u32>>,
    blocks: Vec<Block>,
    /// The block and the item of each step.
    places: HashMap<u32, (usize, usize)>,
    names: HashMap<String, u32>,
    loop_variables: HashSet<String>,
    reads: Vec<Read>,
}

/// Returns the flow of a workflow with the order that follows from data.
pub(crate) fn order(
    session: &Session<'_>,
    workflow: &WorkflowDef,
) -> Result<Child, Vec<Diagnostic>> {
    let root = Child::from(Arc::clone(&workflow.flow));
    let mut ordering = Ordering {
        session,
        defined: defined(session, &workflow.file),
        blocks: Vec::new(),
        places: HashMap::new(),
        names: HashMap::new(),
        loop_variables: HashSet::new(),
        reads: Vec::new(),
    };
    ordering.block(&root, None);
    let mut is_changed = ordering.add_missing();
    let mut problems = Vec::new();
    for (block, uses) in ordering.uses() {
        is_changed |= ordering.add_edges(block, uses, &mut problems);
    }
    if !problems.is_empty() {
        return Err(problems);
    }
    Ok(if is_changed { ordering.build(0) } else { root })
}

/// Returns the steps of a file by name. Another workflow of this compilation can have steps with the same names.
fn defined(session: &Session<'_>, file: &Path) -> HashMap<String, Option<u32>> {
    let mut defined = HashMap::new();
    for step in &*session.steps.borrow() {
        if let Some(name) = step.name().filter(|_| step.site.is_in(file)) {
            let entry = defined.entry(name.to_owned());
            entry.and_modify(|id| *id = None).or_insert(Some(step.id));
        }
    }
    defined
}

impl Ordering<'_, '_> {
    fn block(&mut self, child: &Child, around: Option<(usize, usize)>) -> usize {
        let block = self.blocks.len();
        self.blocks.push(Block {
            around,
            items: Vec::new(),
            tree: Part::Sequence(Vec::new()),
        });
        self.blocks[block].tree = self.tree(child, block);
        block
    }

    fn tree(&mut self, child: &Child, block: usize) -> Part {
        match shape(child) {
            Shape::Sequence(parts) => {
                Part::Sequence(parts.iter().map(|part| self.tree(part, block)).collect())
            }
            Shape::Parallel(parts, Join::All) => {
                Part::Parallel(parts.iter().map(|part| self.tree(part, block)).collect())
            }
            Shape::Parallel(parts, Join::Any) => {
                let flow = Flow::inferred(FlowKind::Parallel(Chain::from(parts), Join::Any));
                let at = child.at.clone();
                self.item(Child { flow, at }, block)
            }
            Shape::One(child) => self.item(child, block),
        }
    }

    fn item(&mut self, child: Child, block: usize) -> Part {
        let item = self.blocks[block].items.len();
        let flow = Arc::clone(&child.flow);
        self.blocks[block].items.push(Item {
            child,
            blocks: Vec::new(),
        });
        if let FlowKind::Step(step) = &flow.kind {
            self.places.entry(step.id).or_insert((block, item));
            if let Some(name) = step.name() {
                self.names.entry(name.to_owned()).or_insert(step.id);
            }
            let references = step.step.references();
            self.read(references, block, Some(item), Some(step), &step.site);
        }
        if let FlowKind::Function(Function { node, site, .. }) = &flow.kind {
            let names = node.variables().into_iter().map(str::to_owned);
            self.loop_variables.extend(names);
            let references = reads_of(node.expressions_before());
            self.read(references, block, Some(item), None, site);
        }
        let mut blocks = Vec::new();
        for part in flow.parts() {
            blocks.push(self.block(&part, Some((block, item))));
        }
        if let FlowKind::Function(Function { node, site, .. }) = &flow.kind {
            let references = reads_of(node.expressions_after());
            self.read(references, blocks[0], None, None, site);
        }
        self.blocks[block].items[item].blocks = blocks;
        Part::Item(item)
    }

    fn read(
        &mut self,
        references: Vec<Reference>,
        block: usize,
        item: Option<usize>,
        step: Option<&Arc<StepDef>>,
        site: &CallSite,
    ) {
        self.reads
            .extend(references.into_iter().map(|reference| Read {
                reference,
                block,
                item,
                step: step.cloned(),
                site: site.clone(),
            }));
    }

    /// Returns the step that a reference means.
    fn find(&self, reference: &Reference) -> Option<u32> {
        let name = step_name(reference)?;
        if let Some(id) = placeholder_id("step", name) {
            return Some(id);
        }
        if let Some(id) = self.names.get(name) {
            return Some(*id);
        }
        if self.loop_variables.contains(name) {
            return None;
        }
        self.defined.get(name).copied().flatten()
    }

    /// Adds the steps that expressions read and the flow does not contain. Returns whether there are any.
    fn add_missing(&mut self) -> bool {
        let mut missing: BTreeMap<u32, Missing> = BTreeMap::new();
        let mut owners: HashMap<u32, u32> = HashMap::new();
        let mut ahead: Vec<(u32, Option<usize>)> = Vec::new();
        for read in &self.reads {
            ahead.extend(self.find(&read.reference).map(|id| (id, Some(read.block))));
        }
        while let Some((id, user)) = ahead.pop() {
            if self.places.contains_key(&id) {
                continue;
            }
            if !owners.contains_key(&id) {
                let Some(found) = self.missing(id) else {
                    continue;
                };
                owners.extend(found.steps.iter().map(|step| (*step, id)));
                let sources = found.reads.iter().filter_map(|read| self.find(read));
                ahead.extend(sources.map(|source| (source, None)));
                missing.insert(id, found);
            }
            if let (Some(user), Some(found)) = (user, missing.get_mut(&owners[&id])) {
                found.users = Some(found.users.map_or(user, |it| self.common(it, user)));
            }
        }
        if missing.is_empty() {
            return false;
        }
        // The sources of each missing step that are missing too.
        let sources: BTreeMap<u32, Vec<u32>> = missing
            .iter()
            .map(|(id, found)| {
                let sources = found.reads.iter().filter_map(|read| self.find(read));
                let sources = sources.filter_map(|source| owners.get(&source).copied());
                (*id, sources.filter(|source| source != id).collect())
            })
            .collect();
        self.find_users(&mut missing, &sources);
        self.choose_blocks(&mut missing, &sources);
        let mut trees: BTreeMap<usize, Vec<Part>> = BTreeMap::new();
        for found in missing.into_values() {
            let tree = self.tree(&found.child, found.block);
            trees.entry(found.block).or_default().push(tree);
        }
        for (block, mut trees) in trees {
            let tree = &mut self.blocks[block].tree;
            trees.push(std::mem::replace(tree, Part::Sequence(Vec::new())));
            *tree = Part::Parallel(trees);
        }
        true
    }

    /// Returns a step that the flow does not contain. If it is in a loop or condition, the result contains all of it.
    /// `None`: it is in several.
    fn missing(&self, id: u32) -> Option<Missing> {
        let steps = self.session.steps.borrow();
        let step = steps.iter().find(|step| step.id == id)?;
        let flows = self.session.flows.borrow();
        let mut around = flows.iter().filter(|flow| {
            let steps = flow.steps();
            let is_free = |step: &Arc<StepDef>| !self.places.contains_key(&step.id);
            steps.iter().any(|step| step.id == id) && steps.iter().all(is_free)
        });
        let flow = match (around.next(), around.next()) {
            (None, _) => Flow::step(Arc::clone(step)),
            (Some(flow), None) => Arc::clone(flow),
            (Some(_), Some(_)) => return None,
        };
        Some(Missing {
            steps: flow.steps().iter().map(|step| step.id).collect(),
            reads: all_reads(&flow),
            child: Child::from(flow),
            users: None,
            block: 0,
        })
    }

    /// Adds the users of missing steps to the users of their sources.
    fn find_users(&self, missing: &mut BTreeMap<u32, Missing>, sources: &BTreeMap<u32, Vec<u32>>) {
        let mut is_changed = true;
        while std::mem::take(&mut is_changed) {
            for (id, sources) in sources.iter().rev() {
                let Some(user) = missing[id].users else {
                    continue;
                };
                for source in sources {
                    if let Some(source) = missing.get_mut(source) {
                        let users = source.users.map_or(user, |it| self.common(it, user));
                        is_changed |= source.users.replace(users) != Some(users);
                    }
                }
            }
        }
    }

    /// Chooses the block of each missing step: near its users, but outside of loops that it does not depend on.
    fn choose_blocks(
        &self,
        missing: &mut BTreeMap<u32, Missing>,
        sources: &BTreeMap<u32, Vec<u32>>,
    ) {
        let mut is_changed = true;
        while std::mem::take(&mut is_changed) {
            for (id, sources) in sources {
                let found = &missing[id];
                let path = self.path(found.users.unwrap_or(0));
                let defining = |read: &Reference| {
                    let mut loops = path.iter().map(|block| self.loop_of(*block));
                    loops.rposition(|it| it.is_some_and(|node| defines(node, read)))
                };
                let places = found.reads.iter().filter_map(|read| self.find(read));
                let places = places.filter_map(|step| Some(self.places.get(&step)?.0));
                let places = places.chain(sources.iter().map(|source| missing[source].block));
                let shared = places.map(|block| {
                    let other = self.path(block);
                    let pairs = path.iter().zip(&other);
                    pairs.take_while(|(a, b)| a == b).count() - 1
                });
                let first = found.reads.iter().filter_map(defining).chain(shared).max();
                let first = first.unwrap_or(0);
                let inner = path[first + 1..].iter();
                let inner = inner.take_while(|it| self.loop_of(**it).is_none());
                let block = inner.last().copied().unwrap_or(path[first]);
                if let Some(found) = missing.get_mut(id) {
                    is_changed |= std::mem::replace(&mut found.block, block) != block;
                }
            }
        }
    }

    /// Returns the loop whose body is this block. `None`: it is the whole flow, or a branch.
    fn loop_of(&self, block: usize) -> Option<&NodeKind> {
        let (outer, item) = self.blocks[block].around?;
        match &self.blocks[outer].items[item].child.flow.kind {
            FlowKind::Function(it) if it.node.is_loop() => Some(&it.node),
            _ => None,
        }
    }

    /// Returns a block and all blocks around it, the outermost first.
    fn path(&self, block: usize) -> Vec<usize> {
        let around = |block: &usize| self.blocks[*block].around.map(|(block, _)| block);
        let mut path: Vec<usize> = std::iter::successors(Some(block), around).collect();
        path.reverse();
        path
    }

    /// Returns the innermost block that contains both.
    fn common(&self, a: usize, b: usize) -> usize {
        let (a, b) = (self.path(a), self.path(b));
        let pairs = a.iter().zip(&b).take_while(|(a, b)| a == b);
        pairs.last().map_or(0, |(block, _)| *block)
    }

    /// Returns the item of `block` that contains an item of an inner block.
    fn item_in(&self, block: usize, inner: usize, item: Option<usize>) -> Option<usize> {
        let (mut at, mut item) = (inner, item);
        while at != block {
            let around = self.blocks[at].around?;
            (at, item) = (around.0, Some(around.1));
        }
        item
    }

    /// Returns which items use which others, for each block.
    fn uses(&self) -> BTreeMap<usize, Vec<Use>> {
        let mut found: BTreeMap<usize, Vec<Use>> = BTreeMap::new();
        for (index, read) in self.reads.iter().enumerate() {
            let source = self.find(&read.reference);
            let Some(&(block, item)) = source.and_then(|step| self.places.get(&step)) else {
                continue;
            };
            let common = self.common(block, read.block);
            let source = self.item_in(common, block, Some(item));
            let user = self.item_in(common, read.block, read.item);
            if let (Some(source), Some(user)) = (source, user)
                && source != user
            {
                let uses = found.entry(common).or_default();
                uses.push(Use {
                    source,
                    user,
                    read: index,
                });
            }
        }
        found
    }

    /// Changes the order of a block if an item would run before its sources. Returns whether it has changed.
    fn add_edges(&mut self, block: usize, uses: Vec<Use>, problems: &mut Vec<Diagnostic>) -> bool {
        let Block { items, tree, .. } = &self.blocks[block];
        let is_cleanup = |item: usize| items[item].child.flow.is_cleanup();
        match with_uses(tree, uses, &is_cleanup) {
            Ok(new) if new == *tree => false,
            Ok(new) => {
                self.blocks[block].tree = new;
                true
            }
            Err((closing, cycle)) => {
                let cycle: Vec<&Item> = cycle.into_iter().map(|item| &items[item]).collect();
                problems.push(self.cycle(&self.reads[closing.read], &cycle));
                false
            }
        }
    }

    /// Returns the error for an expression that closes a cycle. Each item waits for the next one.
    fn cycle(&self, read: &Read, items: &[&Item]) -> Diagnostic {
        let user = match &read.step {
            Some(step) => format!("step `{}`", step.name().unwrap_or_default()),
            None => "this".to_owned(),
        };
        let steps = self.session.steps.borrow();
        let id = self.find(&read.reference);
        let source = steps.iter().find(|step| Some(step.id) == id);
        let source = source.and_then(|step| step.name()).unwrap_or_default();
        let message = format!("{user} uses an output of `{source}`, which itself waits for {user}");
        let mut names: Vec<String> = items.iter().take(NAMED).map(|it| it.name()).collect();
        if items.len() > NAMED {
            names.push(format!("{} more", items.len() - NAMED));
        }
        names.extend(items.first().map(|it| it.name()));
        let help = format!(
            "remove one of the references, or change the order in the flow; each of these waits for the next: {}",
            names.join(", ")
        );
        let fault = Fault::new("order", message)
            .help(help)
            .on(Focus::Text(source.to_owned()));
        into_diagnostic(fault, self.session, &read.site)
    }

    /// Returns the flow of a block.
    fn build(&self, block: usize) -> Child {
        let Block { items, tree, .. } = &self.blocks[block];
        let items: Vec<Child> = items.iter().map(|item| self.build_item(item)).collect();
        flow(tree, &items)
    }

    fn build_item(&self, item: &Item) -> Child {
        let parts: Vec<Child> = item.blocks.iter().map(|block| self.build(*block)).collect();
        let mut kind = item.child.flow.kind.clone();
        match &mut kind {
            FlowKind::Function(function) => function.parts = parts,
            FlowKind::Parallel(branches, _) => *branches = Chain::from(parts),
            FlowKind::Empty | FlowKind::Step(_) | FlowKind::Sequence(_) | FlowKind::Graph(..) => {}
        }
        Child {
            flow: Flow::inferred(kind),
            at: item.child.at.clone(),
        }
    }
}

impl Item {
    fn name(&self) -> String {
        let steps = self.child.flow.steps();
        let first = steps.first().and_then(|it| it.name()).unwrap_or_default();
        match &self.child.flow.kind {
            FlowKind::Step(_) => format!("`{first}`"),
            FlowKind::Function(it) if it.node.is_loop() => format!("the loop with `{first}`"),
            _ => format!("the branches with `{first}`"),
        }
    }
}

/// Returns whether a reference means a variable of a loop.
fn defines(node: &NodeKind, reference: &Reference) -> bool {
    let is_round = reference.root == "round" && reference.path.is_empty();
    node.variables().contains(&reference.root.as_str())
        || (is_round && matches!(node, NodeKind::Repeat { .. }))
}

fn flow(tree: &Part, items: &[Child]) -> Child {
    let all = |parts: &[Part]| -> Vec<Child> { parts.iter().map(|it| flow(it, items)).collect() };
    let kind = match tree {
        Part::Item(item) => return items[*item].clone(),
        Part::Sequence(parts) => FlowKind::Sequence(Chain::from(all(parts))),
        Part::Parallel(parts) => FlowKind::Parallel(Chain::from(all(parts)), Join::All),
        Part::Graph(parts, after) => FlowKind::Graph(Chain::from(all(parts)), after.clone()),
    };
    Child::from(Flow::inferred(kind))
}

/// Returns what expressions read. Those that cannot be parsed are left out.
fn reads_of(expressions: Vec<&Expression>) -> Vec<Reference> {
    let references = expressions.into_iter().flat_map(Expression::references);
    references.flatten().collect()
}

/// Returns what all expressions of a flow read, except for the variables of its own loops.
fn all_reads(flow: &Flow) -> Vec<Reference> {
    let parts = flow.parts();
    let inner = parts.iter().flat_map(|part| all_reads(&part.flow));
    match &flow.kind {
        FlowKind::Step(step) => step.step.references(),
        FlowKind::Function(Function { node, .. }) => {
            let mut found = reads_of(node.expressions_after());
            found.extend(reads_of(node.expressions_before()));
            found.extend(inner.filter(|read| !defines(node, read)));
            found
        }
        _ => inner.collect(),
    }
}
