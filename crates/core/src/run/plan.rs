//! A checked definition with parsed expressions and an index of its nodes. It is created once and
//! used by every transition.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use super::journal::CallId;
use super::limits;
use super::undone::{self, Release};
use crate::definition::{
    Batching, Command, Definition, FORMAT_1, Graph, Join, Node, NodeKind, Step, StepKind,
};
use crate::expression::{Compiled, CompiledTemplate, EvalError, Expression, Reference, Template};
use crate::ids::{Instance, IterPath, NodeId};
use crate::order::Order;
use crate::validate::{Problem, validate, validate_structure};

/// A definition that is ready to run.
#[derive(Debug)]
pub struct Plan {
    definition: Arc<Definition>,
    positions: Vec<NodePosition>,
    steps: HashMap<String, NodeId>,
    expressions: HashMap<String, Compiled>,
    templates: HashMap<String, CompiledTemplate>,
    has_cleanups: bool,
    function: Option<NodeId>,
    /// Only a retry needs them.
    releases: OnceLock<BTreeMap<NodeId, Vec<Release>>>,
}

/// The position of a node in the tree, and values derived from it.
#[derive(Debug, Clone, Default)]
struct NodePosition {
    /// The index among the children of its parent.
    position: u32,
    /// The enclosing loops, the outermost first. The path of an instance has one level for each.
    loops: Vec<NodeId>,
    /// For the body of a `for_each`: its steps with `resources = auto(…)`.
    learners: Vec<NodeId>,
    /// For the body of a `for_each` with `max_parallel`: see [`Plan::late_nodes`].
    late_nodes: Vec<NodeId>,
    /// For the body of a `for_each`: how much an iteration counts against [`limits::STARTS`].
    weight: u32,
    /// For a `for_each`: the number of enclosing loops that its lists depend on.
    lists_depth: usize,
    /// For a child of a graph: the children that wait for it.
    successors: Vec<NodeId>,
    /// For a graph: the order of its children. Most runs never need it.
    order: OnceLock<Option<Order>>,
}

impl Plan {
    /// Checks a new definition and prepares it.
    pub fn new(definition: Arc<Definition>) -> Result<Self, Vec<Problem>> {
        validate(&definition)?;
        Self::prepare(definition)
    }

    /// Prepares a definition that some release has accepted before. Its runs must continue even if
    /// the rules changed, so only the properties that the state machine relies on are checked.
    pub fn accepted(definition: Arc<Definition>) -> Result<Self, Vec<Problem>> {
        validate_structure(&definition)?;
        Self::prepare(definition)
    }

    fn prepare(definition: Arc<Definition>) -> Result<Self, Vec<Problem>> {
        let mut plan = Self {
            positions: vec![NodePosition::default(); definition.nodes.len()],
            steps: definition
                .steps()
                .map(|(id, step)| (step.name.clone(), id))
                .collect(),
            expressions: HashMap::new(),
            templates: HashMap::new(),
            has_cleanups: definition.steps().any(|(_, step)| step.cleanup),
            function: definition.function(),
            releases: OnceLock::new(),
            definition: Arc::clone(&definition),
        };
        let unreadable = |error: &dyn std::fmt::Display| {
            vec![Problem {
                code: "bad_expression".to_owned(),
                message: error.to_string(),
                remedy: String::new(),
                step: None,
                field: String::new(),
            }]
        };
        // Children come after their parent, so the loops of the parent are known.
        for (id, node) in (0u32..).map(NodeId).zip(&definition.nodes) {
            for (position, child) in (0u32..).zip(node.kind.children()) {
                let mut loops = plan.positions[id.0 as usize].loops.clone();
                loops.extend(node.kind.is_loop().then_some(id));
                plan.positions[child.0 as usize] = NodePosition {
                    position,
                    loops,
                    ..NodePosition::default()
                };
            }
            if let NodeKind::Graph(graph) = &node.kind {
                for (position, child) in graph.children.iter().enumerate() {
                    for earlier in graph.waits_of(position) {
                        plan.positions[earlier.0 as usize].successors.push(*child);
                    }
                }
            }
            for expression in expressions(node) {
                let compiled = expression.compile().map_err(|error| unreadable(&error))?;
                plan.expressions.insert(expression.0.clone(), compiled);
            }
            if let NodeKind::Step(step) = &node.kind {
                for (_, template) in step.templates() {
                    if template.0.contains("${{") {
                        let compiled = template.compile().map_err(|error| unreadable(&error))?;
                        plan.templates.insert(template.0.clone(), compiled);
                    }
                }
            }
        }
        for (id, node) in (0u32..).map(NodeId).zip(&definition.nodes) {
            if let NodeKind::ForEach {
                body, max_parallel, ..
            } = &node.kind
            {
                if plan.has_cleanups && max_parallel.is_some() {
                    plan.positions[body.0 as usize].late_nodes = late_nodes(&plan, *body);
                }
                let mut learners = plan.subtree(*body);
                let edges: usize = learners.iter().map(|it| plan.successors(*it).len()).sum();
                let extra = u32::try_from((learners.len() + edges) / limits::NODES_PER_START);
                learners.retain(|node| plan.step(*node).is_some_and(|step| step.auto.is_some()));
                let lists_depth = expressions(node)
                    .into_iter()
                    .filter_map(|expression| plan.expressions.get(&expression.0))
                    .flat_map(Compiled::references)
                    .map(|reference| depth(&plan, id, reference))
                    .max();
                let body = &mut plan.positions[body.0 as usize];
                body.learners = learners;
                body.weight = extra.unwrap_or(u32::MAX).saturating_add(1);
                plan.positions[id.0 as usize].lists_depth = lists_depth.unwrap_or(0);
            }
        }
        Ok(plan)
    }

    pub fn definition(&self) -> &Arc<Definition> {
        &self.definition
    }

    /// Returns the regions of a step, in order of preference. Without its own, returns that of the
    /// workflow. Empty: neither has one.
    #[must_use]
    pub fn regions_of<'a>(&'a self, step: &'a Step) -> &'a [String] {
        let home = &self.definition().region;
        if !step.regions.is_empty() {
            &step.regions
        } else if home.is_empty() {
            &[]
        } else {
            std::slice::from_ref(home)
        }
    }

    /// Returns whether a step gets values with their types. A definition in format 1 may rely on their loss.
    pub(super) fn keeps_types(&self, step: &Step) -> bool {
        use Command::{Batches, Function, Passing};
        self.definition().format > FORMAT_1
            && matches!(
                step.command(),
                Some(Function(_) | Passing(_) | Batches(Batching::Divide))
            )
    }

    /// Returns whether the result of a step can have types that it would lose in format 1.
    pub(super) fn returns_types(&self, step: &Step) -> bool {
        self.keeps_types(step)
            && matches!(step.command(), Some(Command::Function(it)) if !it.is_exact())
    }

    /// See [`Definition::function`].
    pub fn function(&self) -> Option<Instance> {
        self.function.map(|it| self.root().at(it))
    }

    /// Returns the loop with the calls of each callee.
    pub fn callees(&self) -> &[NodeId] {
        match self
            .function
            .and_then(|it| self.definition.node(it).parent)
            .map(|it| self.kind(it))
        {
            Some(NodeKind::Parallel { branches, .. }) => branches.get(1..).unwrap_or_default(),
            _ => &[],
        }
    }

    /// Returns the loop of a call, and its iteration.
    pub(super) fn call(&self, CallId(callee, iteration): CallId) -> Option<(Instance, Instance)> {
        let calls = self.root().at(*self.callees().get(callee as usize)?);
        let body = calls.inside(*self.kind(calls.node).children().first()?, iteration);
        Some((calls, body))
    }

    pub(super) fn has_cleanups(&self) -> bool {
        self.has_cleanups
    }

    /// See [`undone::by_node`].
    pub(super) fn releases(&self, node: NodeId) -> &[Release] {
        let all = self.has_cleanups.then(|| {
            self.releases
                .get_or_init(|| undone::by_node(&self.definition))
        });
        all.and_then(|it| it.get(&node)).map_or(&[], Vec::as_slice)
    }

    pub(super) fn is_cleanup(&self, node: NodeId) -> bool {
        self.definition.is_cleanup(node)
    }

    pub fn step_named(&self, name: &str) -> Option<NodeId> {
        self.steps.get(name).copied()
    }

    /// Returns the step at this node. `None`: the node is not a leaf.
    pub fn step(&self, node: NodeId) -> Option<&Step> {
        self.definition.step(node)
    }

    /// Returns `None` if the definition has no such node.
    fn indexed(&self, node: NodeId) -> Option<&NodePosition> {
        self.positions.get(node.0 as usize)
    }

    /// Returns the enclosing loops of a node, the outermost first.
    pub fn loops(&self, node: NodeId) -> &[NodeId] {
        self.indexed(node).map_or(&[], |it| &it.loops)
    }

    /// Returns whether the instance can exist: the node exists, and the path has one level for each
    /// enclosing loop.
    pub fn fits(&self, instance: &Instance) -> bool {
        (instance.node.0 as usize) < self.positions.len()
            && self.loops(instance.node).len() == instance.path.0.len()
    }

    /// Returns the steps with `resources = auto(…)` in the body of a `for_each`.
    pub(super) fn learners(&self, body: NodeId) -> &[NodeId] {
        self.indexed(body).map_or(&[], |it| &it.learners)
    }

    /// Returns the nodes that can still cause a cleanup after an iteration with this body has ended. They are in the branches of a
    /// `join = "any"`. Empty if the loop has no `max_parallel`.
    pub(super) fn late_nodes(&self, body: NodeId) -> &[NodeId] {
        self.indexed(body).map_or(&[], |it| &it.late_nodes)
    }

    /// Returns how much an iteration with this body counts against [`limits::STARTS`].
    pub(super) fn weight(&self, body: NodeId) -> u32 {
        self.indexed(body).map_or(1, |it| it.weight)
    }

    /// Returns the instance that stores the lists of a `for_each`. Loop instances share one copy if
    /// their lists must be equal. For example, a loop over a parameter inside of another loop
    /// stores its list once.
    pub(super) fn lists_of(&self, instance: &Instance) -> Instance {
        let depth = self
            .indexed(instance.node)
            .map_or(usize::MAX, |it| it.lists_depth);
        Instance::new(instance.node, instance.path.prefix(depth))
    }

    pub(super) fn root(&self) -> Instance {
        Instance::new(self.definition.root, IterPath::default())
    }

    pub(super) fn kind(&self, node: NodeId) -> &NodeKind {
        &self.definition.node(node).kind
    }

    /// Returns the index of a node among the children of its parent.
    pub(super) fn position(&self, node: NodeId) -> usize {
        self.indexed(node).map_or(0, |it| it.position as usize)
    }

    /// Returns the graph of which a node is a child.
    pub(super) fn graph_around(&self, node: NodeId) -> Option<&Graph> {
        match self.kind(self.definition.node(node).parent?) {
            NodeKind::Graph(graph) => Some(graph),
            _ => None,
        }
    }

    /// Returns the children of a graph that wait directly for this one.
    pub(super) fn successors(&self, node: NodeId) -> &[NodeId] {
        self.indexed(node).map_or(&[], |it| &it.successors)
    }

    /// Returns whether a child of a graph waits for another one, directly or indirectly. False for other parents.
    pub(super) fn is_before(&self, first: NodeId, then: NodeId) -> bool {
        let parent = self.definition.node(first).parent;
        let (Some(parent), Some(graph)) = (parent, self.graph_around(first)) else {
            return false;
        };
        let order = &self.positions[parent.0 as usize].order;
        let order = order.get_or_init(|| graph.order().ok()).as_ref();
        order.is_some_and(|order| order.is_before(self.position(first), self.position(then)))
    }

    /// Returns the child of `parent` that is `inside`, or contains it.
    pub(super) fn child_with(&self, parent: NodeId, inside: NodeId) -> Option<NodeId> {
        let above = |node: &NodeId| self.definition.node(*node).parent;
        std::iter::successors(Some(inside), above).find(|node| above(node) == Some(parent))
    }

    /// Returns the parent of an instance. `None`: it is the root.
    pub(super) fn parent(&self, instance: &Instance) -> Option<Instance> {
        let node = self.definition.node(instance.node).parent?;
        let path = if self.kind(node).is_loop() {
            instance.path.prefix(self.loops(node).len())
        } else {
            instance.path.clone()
        };
        Some(Instance { node, path })
    }

    /// Returns whether a node instance is `inside`, or is one of the nodes around it.
    pub(super) fn encloses(&self, instance: &Instance, inside: &Instance) -> bool {
        let mut around = self.definition.ancestors(inside.node);
        (inside.node == instance.node || around.any(|it| it == instance.node))
            && inside.path.0.starts_with(&instance.path.0)
    }

    /// Returns the node and all nodes below it.
    pub(super) fn subtree(&self, node: NodeId) -> Vec<NodeId> {
        let mut found = vec![node];
        let mut next = 0;
        while let Some(&node) = found.get(next) {
            found.extend(self.kind(node).children());
            next += 1;
        }
        found
    }

    /// Returns a parsed expression of this definition.
    pub(super) fn expression(&self, expression: &Expression) -> Result<&Compiled, EvalError> {
        // All expressions were parsed when the plan was created.
        self.expressions.get(&expression.0).ok_or_else(|| {
            EvalError::State(format!(
                "`{}` is not an expression of this workflow",
                expression.0
            ))
        })
    }

    /// Returns a parsed template of this definition. `None`: it is plain text.
    pub(super) fn template(&self, template: &Template) -> Option<&CompiledTemplate> {
        self.templates.get(&template.0)
    }
}

fn late_nodes(plan: &Plan, body: NodeId) -> Vec<NodeId> {
    let mut found = BTreeSet::new();
    for node in plan.subtree(body) {
        if let NodeKind::Parallel {
            branches,
            join: Join::Any,
        } = plan.kind(node)
        {
            let branches = branches.iter().map(|it| plan.subtree(*it));
            let cleans_up = |nodes: &Vec<NodeId>| nodes.iter().any(|it| plan.is_cleanup(*it));
            found.extend(branches.filter(cleans_up).flatten());
        }
    }
    found.into_iter().collect()
}

/// Returns the expressions that the coordinator evaluates itself.
fn expressions(node: &Node) -> Vec<&Expression> {
    match &node.kind {
        NodeKind::Repeat { until, carry, .. } => {
            let carried = carry.iter().flat_map(|it| [&it.first, &it.next]);
            carried.chain([until]).collect()
        }
        NodeKind::Step(step) => match &step.kind {
            StepKind::Signal { condition, .. } => condition.iter().collect(),
            _ => Vec::new(),
        },
        other => other.expressions_before(),
    }
}

/// Returns how many of the node's enclosing loops change the value of a reference, counted from the
/// outermost. Instances with the same path down to this depth see the same value.
pub(super) fn depth(plan: &Plan, node: NodeId, reference: &Reference) -> usize {
    let around = plan.loops(node);
    let root = reference.root.as_str();
    let named = match root {
        "params" | "run" => return 0,
        "steps" => reference.path.first().map(String::as_str),
        _ => {
            let variable = around.iter().rposition(|around| match plan.kind(*around) {
                NodeKind::ForEach { over, .. } => over.iter().any(|(name, _)| name == root),
                _ => false,
            });
            if let Some(level) = variable {
                return level + 1;
            }
            (!is_round(reference)).then_some(root)
        }
    };
    // The only other variables are those of a `repeat`.
    named
        .and_then(|name| plan.step_named(name))
        .map_or(around.len(), |step| common_loops(plan, step, node))
}

/// Returns whether a reference means the round of a `repeat`. With a field, it means a step with that name.
pub(super) fn is_round(reference: &Reference) -> bool {
    reference.root == "round" && reference.path.is_empty()
}

/// Returns the number of loops that enclose both nodes.
pub(super) fn common_loops(plan: &Plan, a: NodeId, b: NodeId) -> usize {
    let pairs = plan.loops(a).iter().zip(plan.loops(b));
    pairs.take_while(|(a, b)| a == b).count()
}
