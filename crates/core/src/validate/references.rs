//! Checks that expressions parse, and that everything they refer to exists and is finished when
//! they are evaluated.

use std::collections::BTreeMap;

use super::Problems;
use crate::definition::{
    Batching, Carried, Command, Definition, Items, NodeKind, SIGNAL, Step, StepKind,
};
use crate::expression::{BUILT_IN, Expression, ExpressionError, Reference};
use crate::ids::NodeId;
use crate::order::Order;
use crate::suggest::hint;

/// Variables in `where` and `prefer`.
pub const AGENT_VARIABLES: [&str; 4] = ["attributes", "region", "zone", "hostname"];
/// Fields of `run`.
pub const RUN_FIELDS: [&str; 4] = ["id", "workflow", "scheduled_at", "day"];

/// When an expression is evaluated, relative to its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EvaluatedAt {
    /// Before the node starts. Only earlier nodes are finished.
    Before(NodeId),
    /// After the body of the node. Steps in the body are finished too.
    After(NodeId),
}

struct Checker<'p, 'a> {
    problems: &'p mut Problems<'a>,
    definition: &'a Definition,
    steps: BTreeMap<&'a str, NodeId>,
    /// For each node: its index among the children of its parent.
    positions: Vec<usize>,
    /// The order of the children of each graph.
    orders: BTreeMap<NodeId, Order>,
}

pub(super) fn check(problems: &mut Problems<'_>) {
    let definition = problems.definition;
    let steps = definition
        .steps()
        .map(|(id, step)| (step.name.as_str(), id))
        .collect();
    let mut positions = vec![0; definition.nodes.len()];
    let mut orders = BTreeMap::new();
    for (id, node) in (0u32..).map(NodeId).zip(&definition.nodes) {
        for (position, child) in node.kind.children().into_iter().enumerate() {
            positions[child.0 as usize] = position;
        }
        if let NodeKind::Graph(graph) = &node.kind {
            orders.extend(graph.order().map(|order| (id, order)));
        }
    }
    let mut checker = Checker {
        problems,
        definition,
        steps,
        positions,
        orders,
    };
    for (id, node) in (0u32..).map(NodeId).zip(&definition.nodes) {
        match &node.kind {
            NodeKind::Step(step) => checker.step(id, step),
            NodeKind::ForEach { over, .. } => {
                for (name, items) in over {
                    if let Items::Computed(expression) = items {
                        checker.expression(
                            EvaluatedAt::Before(id),
                            &format!("over.{name}"),
                            expression,
                        );
                    }
                }
            }
            NodeKind::When { cond, .. } => {
                checker.expression(EvaluatedAt::Before(id), "cond", cond)
            }
            NodeKind::Repeat { until, carry, .. } => {
                checker.expression(EvaluatedAt::After(id), "until", until);
                checker.carry(id, carry);
            }
            NodeKind::Sequence(_) | NodeKind::Parallel { .. } | NodeKind::Graph(_) => {}
        }
    }
}

impl<'a> Checker<'_, 'a> {
    fn step(&mut self, id: NodeId, step: &Step) {
        for (field, template) in step.templates() {
            // Most templates contain no expression.
            let references = if template.0.contains("${{") {
                template.compile().and_then(|compiled| {
                    if matches!(step.kind, StepKind::Command(Command::Shell(_))) && field == "run" {
                        compiled.check_shell()?;
                    }
                    Ok(compiled.references())
                })
            } else {
                Ok(Vec::new())
            };
            self.references(EvaluatedAt::Before(id), Some(id), &field, references);
        }
        if let StepKind::Signal {
            condition: Some(condition),
            ..
        } = &step.kind
        {
            let mut references = condition.references();
            if let Ok(references) = &mut references {
                references.retain(|reference| reference.root != SIGNAL);
            }
            self.references(EvaluatedAt::Before(id), Some(id), "where", references);
        }
        for (field, expression) in [("where", &step.require), ("prefer", &step.prefer)] {
            match expression.as_ref().map(Expression::references) {
                None => {}
                Some(Err(error)) => self.unreadable(Some(id), field, &error),
                Some(Ok(references)) => {
                    for reference in references {
                        let root = reference.root.as_str();
                        if !AGENT_VARIABLES.contains(&root) && !BUILT_IN.contains(&root) {
                            let message =
                                format!("unknown variable `{root}` in a condition for agents");
                            let remedy = format!("use one of {}", AGENT_VARIABLES.join(", "));
                            self.problems.add(
                                Some(id),
                                field,
                                "unknown_reference",
                                message,
                                remedy,
                            );
                        }
                    }
                }
            }
        }
    }

    fn expression(&mut self, at: EvaluatedAt, field: &str, expression: &Expression) {
        self.references(at, None, field, expression.references());
    }

    fn carry(&mut self, id: NodeId, carry: &[Carried]) {
        let around = self.path_to(id).into_iter();
        let outer: Vec<&str> = around
            .map(|node| &self.definition.node(node).kind)
            .filter(|kind| matches!(kind, NodeKind::Repeat { .. }))
            .flat_map(NodeKind::variables)
            .collect();
        for Carried { name, first, next } in carry {
            let field = format!("carry.{name}");
            self.expression(EvaluatedAt::Before(id), &field, first);
            self.expression(EvaluatedAt::After(id), &field, next);
            // Otherwise, a value would depend on all earlier rounds.
            let mut used = next.references().unwrap_or_default().into_iter();
            if let Some(own) = used.find(|it| carry.iter().any(|own| own.name == it.root)) {
                let message = format!("the next value of {name} uses {}", own.root);
                let remedy = "pass it through a step, and use the output of that step";
                self.problems
                    .add(None, &field, "contradiction", message, remedy);
            }
            // Otherwise, each level of nested loops could double the work.
            for expression in [first, next] {
                let used = expression.references().unwrap_or_default();
                if used.iter().filter(|it| outer.contains(&&*it.root)).count() > 1 {
                    let message = format!("{name} uses several values that outer loops carry");
                    let remedy = "combine them in a step";
                    self.problems.add(None, &field, "too_many", message, remedy);
                }
            }
        }
    }

    fn unreadable(&mut self, step: Option<NodeId>, field: &str, error: &ExpressionError) {
        self.problems
            .add(step, field, "bad_expression", error.to_string(), "");
    }

    fn references(
        &mut self,
        at: EvaluatedAt,
        step: Option<NodeId>,
        field: &str,
        references: Result<Vec<Reference>, ExpressionError>,
    ) {
        match references {
            Err(error) => self.unreadable(step, field, &error),
            Ok(references) => {
                for reference in references {
                    if let Err((code, message, remedy)) = self.reference(at, &reference) {
                        self.problems.add(step, field, code, message, remedy);
                    }
                }
            }
        }
    }

    fn reference(
        &self,
        at: EvaluatedAt,
        reference: &Reference,
    ) -> Result<(), (&'static str, String, String)> {
        let unknown = |message: String, remedy: String| Err(("unknown_reference", message, remedy));
        let params = || self.definition.params.iter().map(|it| it.name.as_str());
        let is_param = |name: &str| params().any(|it| it == name);
        let root = reference.root.as_str();
        match (root, reference.path.first()) {
            ("params", Some(name)) if !is_param(name) => unknown(
                format!("unknown parameter {name:?}{}", hint(name, params())),
                String::new(),
            ),
            ("run", Some(name)) if !RUN_FIELDS.contains(&name.as_str()) => unknown(
                format!("unknown field {name:?} of `run`"),
                format!(
                    "use one of {}",
                    RUN_FIELDS.map(|n| format!("run.{n}")).join(", ")
                ),
            ),
            ("params" | "run", _) => Ok(()),
            ("steps", Some(name)) => match self.steps.get(name.as_str()) {
                Some(&step) => self.output(at, step, reference.path.get(1)),
                None => unknown(
                    format!(
                        "unknown step {name:?}{}",
                        hint(name, self.steps.keys().copied())
                    ),
                    String::new(),
                ),
            },
            ("steps", None) => unknown(
                "`steps` cannot be used as a value".to_owned(),
                "use steps['name'].output".to_owned(),
            ),
            ("round", None) if self.is_repeated(at) => Ok(()),
            (name, _) if reference.is_type() || self.variables(at).contains(&name) => Ok(()),
            (name, field) => match self.steps.get(name) {
                Some(&step) => self.output(at, step, field),
                None if is_param(name) => unknown(
                    format!("unknown step or loop variable {name:?}"),
                    format!("use params.{name}"),
                ),
                None => {
                    let variables = self.variables(at).into_iter();
                    let hint = hint(name, variables.chain(self.steps.keys().copied()));
                    unknown(
                        format!("unknown step or loop variable {name:?}{hint}"),
                        String::new(),
                    )
                }
            },
        }
    }

    fn variables(&self, at: EvaluatedAt) -> Vec<&'a str> {
        let (EvaluatedAt::Before(node) | EvaluatedAt::After(node)) = at;
        let mut names = loop_variables(self.definition, node);
        if at == EvaluatedAt::After(node) {
            names.extend(self.definition.node(node).kind.variables());
        }
        names
    }

    /// Returns whether the expression is inside a `repeat`, where `round` is defined.
    fn is_repeated(&self, at: EvaluatedAt) -> bool {
        let is_repeat = |node| matches!(self.definition.node(node).kind, NodeKind::Repeat { .. });
        let (EvaluatedAt::Before(node) | EvaluatedAt::After(node)) = at;
        // `until` is evaluated inside the round.
        (at == EvaluatedAt::After(node) && is_repeat(node))
            || self.definition.ancestors(node).any(is_repeat)
    }

    fn output(
        &self,
        at: EvaluatedAt,
        step: NodeId,
        output: Option<&String>,
    ) -> Result<(), (&'static str, String, String)> {
        let name = self.definition.step(step).map_or("", |step| &step.name);
        self.is_done(at, step).map_err(|why| {
            (
                "not_done_yet",
                format!("step {name} has no outputs yet: it {why}"),
                "move it to an earlier position".to_owned(),
            )
        })?;
        let (Some(output), Some(declared)) = (output, self.definition.step(step)) else {
            return Ok(());
        };
        let (EvaluatedAt::Before(user) | EvaluatedAt::After(user)) = at;
        if Batching::of(declared) == Some(Batching::Divide)
            && !matches!(self.definition.node(user).kind, NodeKind::ForEach { .. })
        {
            let message = "the result of batches() can only be the list of a loop".to_owned();
            let remedy = "pass it to for_each or map, and use the loop variable".to_owned();
            return Err(("contradiction", message, remedy));
        }
        if declared.output_names().any(|known| known == output) {
            return Ok(());
        }
        let message = format!(
            "step {name} declares no output {output:?}{}",
            hint(output, declared.output_names())
        );
        Err((
            "unknown_output",
            message,
            format!("declare it: outputs = [\"{output}\"]"),
        ))
    }

    /// Checks that `step` is finished when the expression is evaluated. The error has the reason.
    fn is_done(&self, at: EvaluatedAt, step: NodeId) -> Result<(), &'static str> {
        let (EvaluatedAt::Before(here) | EvaluatedAt::After(here)) = at;
        let (to_step, to_here) = (self.path_to(step), self.path_to(here));
        let common = to_step
            .iter()
            .zip(&to_here)
            .take_while(|(a, b)| a == b)
            .count();
        // The lowest common ancestor of both nodes. It may be one of the two.
        let meeting = to_step[common - 1];
        let (Some(left), right) = (to_step.get(common), to_here.get(common)) else {
            return Err("is the step itself");
        };
        let Some(right) = right else {
            return match at {
                EvaluatedAt::After(_) => Ok(()),
                EvaluatedAt::Before(_) => Err("is inside the node that this expression controls"),
            };
        };
        let [left, right] = [left, right].map(|node| self.positions[node.0 as usize]);
        let is_before = |order: &Order| order.is_before(left, right);
        match &self.definition.node(meeting).kind {
            NodeKind::Sequence(_) if left < right => Ok(()),
            NodeKind::Sequence(_) => Err("comes later in the flow"),
            NodeKind::Graph(_) if self.orders.get(&meeting).is_some_and(is_before) => Ok(()),
            NodeKind::Graph(_) => Err("has no edges that lead here"),
            NodeKind::Parallel { .. } => Err("is in another parallel branch"),
            NodeKind::When { .. } => Err("is on the other branch of a `when`"),
            _ => Err("does not run before this"),
        }
    }

    /// Returns the path of nodes from the root to `node`.
    fn path_to(&self, node: NodeId) -> Vec<NodeId> {
        let mut path = vec![node];
        path.extend(self.definition.ancestors(node));
        path.reverse();
        path
    }
}

/// Returns the variables of all loops around a node.
pub(super) fn loop_variables(definition: &Definition, node: NodeId) -> Vec<&str> {
    let around = definition.ancestors(node);
    around
        .flat_map(|it| definition.node(it).kind.variables())
        .collect()
}
