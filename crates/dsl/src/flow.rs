//! Flows, as `>>`, `|` and the flow functions (`for_each`, `when`, …) build them, and workflows.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use meson_core::definition::{Definition, Join, NodeKind};
use meson_core::search::Search;
use starlark::codemap::FileSpan;

use crate::fault::Fault;
use crate::model::{ParamDef, StepDef};
use crate::source::CallSite;

/// Levels of flow functions and `|` inside each other.
const MAX_DEPTH: u32 = 32;

#[derive(Debug)]
pub(crate) struct Flow {
    pub(crate) kind: FlowKind,
    depth: u32,
    /// It begins with `start`.
    has_start: bool,
    /// It finishes with `end`.
    has_end: bool,
}

#[derive(Debug, Clone)]
pub(crate) enum FlowKind {
    /// `start` and `end` themselves.
    Empty,
    Step(Arc<StepDef>),
    Sequence(Chain),
    Parallel(Chain, Join),
    /// Parts, and for each the positions of the earlier parts that it waits for. Only `order` creates this.
    Graph(Chain, Vec<Vec<usize>>),
    Function(Function),
}

/// A loop or a condition.
#[derive(Debug, Clone)]
pub(crate) struct Function {
    /// Its expressions may contain placeholders. The ids of its children have no meaning until `lower` sets them.
    pub(crate) node: NodeKind,
    /// The body of a loop, or the branches of a condition. Never empty.
    pub(crate) parts: Vec<Child>,
    /// Set if the iterations are trials.
    pub(crate) search: Option<Search>,
    pub(crate) site: CallSite,
}

/// A part of a flow, and the place where the file uses it.
#[derive(Debug, Clone)]
pub(crate) struct Child {
    pub(crate) flow: Arc<Flow>,
    pub(crate) at: Option<FileSpan>,
}

impl From<Arc<Flow>> for Child {
    /// Returns a part whose place is unknown.
    fn from(flow: Arc<Flow>) -> Self {
        Self { flow, at: None }
    }
}

/// A list that grows without a copy: `flow = flow >> step` in a loop costs one push per iteration.
/// The elements are shared. Only the longest list that shares them can push; a shorter one makes a copy first.
#[derive(Debug, Clone, Default)]
pub(crate) struct Chain {
    shared: Arc<Mutex<Vec<Child>>>,
    len: usize,
}

impl From<Vec<Child>> for Chain {
    fn from(items: Vec<Child>) -> Self {
        Self::default().extended(items)
    }
}

impl Chain {
    fn extended(&self, more: impl IntoIterator<Item = Child>) -> Self {
        let mut list = self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        if list.len() == self.len {
            list.extend(more);
            return Self {
                shared: Arc::clone(&self.shared),
                len: list.len(),
            };
        }
        let mut copy = list[..self.len].to_vec();
        copy.extend(more);
        Self {
            len: copy.len(),
            shared: Arc::new(Mutex::new(copy)),
        }
    }

    pub(crate) fn items(&self) -> Vec<Child> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)[..self.len].to_vec()
    }
}

/// Returns whether a sequence has work with a cleanup step. Inside of a longer sequence, that step would also follow earlier work.
pub(crate) fn is_cleanup_scope(items: &[Child]) -> bool {
    let first = items.iter().position(|item| item.flow.is_cleanup());
    first.is_some_and(|first| first > 0)
}

/// The result of `workflow(…)`.
#[derive(Debug)]
pub(crate) struct WorkflowDef {
    /// Its settings. `lower` adds the parameters and the nodes.
    pub(crate) definition: Definition,
    pub(crate) params: Vec<Arc<ParamDef>>,
    pub(crate) flow: Arc<Flow>,
    pub(crate) site: CallSite,
    /// The file that defines it.
    pub(crate) file: PathBuf,
}

impl Flow {
    fn new(kind: FlowKind, depth: u32, has_start: bool, has_end: bool) -> Result<Arc<Self>, Fault> {
        if depth > MAX_DEPTH {
            return Err(Fault::new(
                "nesting",
                format!("the flow is nested more than {MAX_DEPTH} levels deep"),
            )
            .help("split the workflow: run_workflow(\"other.star\") runs another one as a step"));
        }
        Ok(Arc::new(Self {
            kind,
            depth,
            has_start,
            has_end,
        }))
    }

    pub(crate) fn start() -> Self {
        Self {
            kind: FlowKind::Empty,
            depth: 0,
            has_start: true,
            has_end: false,
        }
    }

    pub(crate) fn end() -> Self {
        Self {
            kind: FlowKind::Empty,
            depth: 0,
            has_start: false,
            has_end: true,
        }
    }

    pub(crate) fn step(step: Arc<StepDef>) -> Arc<Self> {
        Self::inferred(FlowKind::Step(step))
    }

    /// Creates a flow without the checks for flows that a file writes.
    pub(crate) fn inferred(kind: FlowKind) -> Arc<Self> {
        Arc::new(Self {
            kind,
            depth: 0,
            has_start: false,
            has_end: false,
        })
    }

    /// Returns the step whose outputs are those of the flow: the last one. `None`: it ends with several branches.
    pub(crate) fn last_step(&self) -> Option<Arc<StepDef>> {
        match &self.kind {
            FlowKind::Step(step) => Some(Arc::clone(step)),
            FlowKind::Sequence(chain) => chain.items().last()?.flow.last_step(),
            FlowKind::Function(it) if it.node.is_loop() => it.parts[0].flow.last_step(),
            FlowKind::Empty
            | FlowKind::Parallel(..)
            | FlowKind::Graph(..)
            | FlowKind::Function(_) => None,
        }
    }

    /// Returns the flows that it contains directly.
    pub(crate) fn parts(&self) -> Vec<Child> {
        match &self.kind {
            FlowKind::Empty | FlowKind::Step(_) => Vec::new(),
            FlowKind::Sequence(chain)
            | FlowKind::Parallel(chain, _)
            | FlowKind::Graph(chain, _) => chain.items(),
            FlowKind::Function(function) => function.parts.clone(),
        }
    }

    /// Returns every step of the flow. A step that is used twice is listed twice.
    pub(crate) fn steps(&self) -> Vec<Arc<StepDef>> {
        match &self.kind {
            FlowKind::Step(step) => vec![Arc::clone(step)],
            _ => self.parts().iter().flat_map(|it| it.flow.steps()).collect(),
        }
    }

    /// Adds the loops and conditions that a flow function contains directly.
    pub(crate) fn functions_inside(&self, found: &mut Vec<Arc<Self>>) {
        for part in self.parts() {
            match part.flow.kind {
                FlowKind::Function(_) => found.push(part.flow),
                _ => part.flow.functions_inside(found),
            }
        }
    }

    pub(crate) fn is_cleanup(&self) -> bool {
        matches!(&self.kind, FlowKind::Step(step) if step.step.cleanup)
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self.kind, FlowKind::Empty)
    }

    /// `left >> right`.
    pub(crate) fn then(left: &Child, right: &Child) -> Result<Arc<Self>, Fault> {
        let (l, r) = (&left.flow, &right.flow);
        if l.has_end {
            return Err(Fault::new("flow", "`end` must come last")
                .help("move `end` to the end of the flow, or remove it"));
        }
        if r.has_start {
            return Err(Fault::new("flow", "`start` must come first")
                .help("move `start` to the beginning of the flow, or remove it"));
        }
        let (has_start, has_end) = (l.has_start, r.has_end);
        let chain = match &l.kind {
            FlowKind::Empty => Chain::default(),
            FlowKind::Sequence(chain) => chain.clone(),
            _ => Chain::default().extended([left.clone()]),
        };
        let mut depth = r.depth;
        let chain = match &r.kind {
            FlowKind::Empty => chain,
            FlowKind::Sequence(more) if is_cleanup_scope(&more.items()) => {
                depth += 1;
                chain.extended([right.clone()])
            }
            FlowKind::Sequence(more) => chain.extended(more.items()),
            _ => chain.extended([right.clone()]),
        };
        Self::new(
            FlowKind::Sequence(chain),
            l.depth.max(depth),
            has_start,
            has_end,
        )
    }

    /// `left | right`.
    pub(crate) fn in_parallel(left: &Child, right: &Child) -> Result<Arc<Self>, Fault> {
        if left.flow.has_start != right.flow.has_start || left.flow.has_end != right.flow.has_end {
            return Err(Fault::new(
                "flow",
                "`start` or `end` belongs to one branch only, because `>>` binds tighter than `|`",
            )
            .help("put the branches in parentheses: start >> a >> (b | c) >> end"));
        }
        if left.flow.is_empty() || right.flow.is_empty() {
            return Err(Fault::new("flow", "`start` and `end` cannot be branches")
                .help("remove them from the `|`"));
        }
        let chain = match &left.flow.kind {
            FlowKind::Parallel(chain, Join::All) => chain.clone(),
            _ => Chain::default().extended([left.clone()]),
        };
        let chain = match &right.flow.kind {
            FlowKind::Parallel(more, Join::All) => chain.extended(more.items()),
            _ => chain.extended([right.clone()]),
        };
        let depth = left.flow.depth.max(right.flow.depth) + 1;
        Self::new(FlowKind::Parallel(chain, Join::All), depth, false, false)
    }

    pub(crate) fn sequence(parts: &[Child]) -> Result<Arc<Self>, Fault> {
        let mut parts = parts.iter();
        let Some(first) = parts.next() else {
            return Self::new(FlowKind::Sequence(Chain::default()), 0, false, false);
        };
        let mut flow = first.clone();
        for part in parts {
            flow = Child::from(Self::then(&flow, part)?);
        }
        Ok(flow.flow)
    }

    pub(crate) fn parallel(parts: &[Child], join: Join) -> Result<Arc<Self>, Fault> {
        let mut chain = Chain::default();
        let mut depth = 0;
        for part in parts {
            if part.flow.is_empty() {
                return Err(
                    Fault::new("flow", "`start` and `end` cannot be branches").help("remove them")
                );
            }
            depth = depth.max(part.flow.depth + 1);
            chain = match &part.flow.kind {
                FlowKind::Parallel(more, Join::All) if join == Join::All => {
                    chain.extended(more.items())
                }
                _ => chain.extended([part.clone()]),
            };
        }
        Self::new(FlowKind::Parallel(chain, join), depth, false, false)
    }

    pub(crate) fn function(function: Function) -> Result<Arc<Self>, Fault> {
        let depth = function.parts.iter().map(|part| part.flow.depth + 1).max();
        Self::new(
            FlowKind::Function(function),
            depth.unwrap_or(0),
            false,
            false,
        )
    }
}
