//! Reads the loop variables of many iterations in order. Each list is read once, not once for each
//! iteration.

use std::borrow::Cow;

use serde_json::Value;

use crate::definition::{Items, NodeKind};
use crate::expression::typed;
use crate::ids::{Instance, IterPath, NodeId};
use crate::run::key::RecordKey;
use crate::run::record::{ItemsList, Record};
use crate::run::scope::stored_lists;
use crate::run::state::State;

/// The loop variables of a step, with their values in one iteration.
pub(super) struct LoopVariables<'a> {
    /// From the outermost loop.
    loops: Vec<Loop<'a>>,
}

/// A `for_each`, with the lists of its current instance.
struct Loop<'a> {
    node: NodeId,
    /// Number of enclosing loops.
    level: usize,
    /// Whether all variables have the same position.
    zip: bool,
    /// The instance that stores the lists. `None`: no lists were read yet.
    lists_of: Option<Instance>,
    variables: Vec<Variable<'a>>,
}

pub(super) struct Variable<'a> {
    pub(super) name: &'a str,
    items: &'a Items,
    /// All values of the current instance of the loop. Empty: the run has not reached it.
    pub(super) list: Cow<'a, [Value]>,
    /// The position of the current value in the list.
    pub(super) position: usize,
    /// Changes with the list.
    pub(super) version: u32,
}

impl Variable<'_> {
    pub(super) fn value(&self) -> Option<&Value> {
        self.list.get(self.position)
    }
}

impl<'a> LoopVariables<'a> {
    pub(super) fn new(state: &State<'a>, node: NodeId) -> Self {
        let loops = state.plan.loops(node).iter().enumerate();
        let for_each = |(level, around): (usize, &NodeId)| match state.plan.kind(*around) {
            NodeKind::ForEach { over, zip, .. } => Some(Loop {
                node: *around,
                level,
                zip: *zip,
                lists_of: None,
                variables: over.iter().map(Variable::new).collect(),
            }),
            _ => None,
        };
        Self {
            loops: loops.filter_map(for_each).collect(),
        }
    }

    /// Returns the variables from the outermost loop inwards.
    pub(super) fn all(&self) -> impl DoubleEndedIterator<Item = &Variable<'a>> {
        self.loops.iter().flat_map(|it| &it.variables)
    }

    /// Returns the variable that an expression with this name reads. `None`: there is none.
    pub(super) fn find(&self, name: &str) -> Option<&Variable<'a>> {
        self.all().rfind(|variable| variable.name == name)
    }

    /// Moves to an iteration.
    pub(super) fn select(&mut self, state: &State<'a>, path: &IterPath) {
        for around in &mut self.loops {
            around.select(state, path);
        }
    }
}

impl<'a> Variable<'a> {
    fn new((name, items): &'a (String, Items)) -> Self {
        Self {
            name,
            items,
            list: Cow::Borrowed(&[]),
            position: 0,
            version: 0,
        }
    }

    fn read(&mut self, state: &State<'a>, of: &Instance, list: &ItemsList) {
        self.version += 1;
        self.list = match self.items {
            Items::Literal(values) if list.chunk == 0 => {
                match values.iter().any(typed::has_types) {
                    true => values.iter().cloned().map(typed::into_plain).collect(),
                    false => Cow::Borrowed(values),
                }
            }
            _ => {
                let chunks = (list.chunk..).take(list.starts.len());
                let read = |chunk| match state
                    .records
                    .get(&RecordKey::Items(of.clone(), chunk))?
                    .into_owned()
                {
                    Record::Items(values) => Some(values),
                    _ => None,
                };
                Cow::Owned(
                    chunks
                        .filter_map(read)
                        .flatten()
                        .map(typed::into_plain)
                        .collect(),
                )
            }
        };
    }
}

impl<'a> Loop<'a> {
    fn select(&mut self, state: &State<'a>, path: &IterPath) {
        let instance = Instance {
            node: self.node,
            path: path.prefix(self.level),
        };
        let is_known =
            |known: &Instance| *known == instance || *known == state.plan.lists_of(&instance);
        if !self.lists_of.as_ref().is_some_and(is_known) {
            let Some((of, lists)) = stored_lists(state, &instance) else {
                return;
            };
            for (variable, list) in self.variables.iter_mut().zip(lists.iter()) {
                variable.read(state, &of, list);
            }
            self.lists_of = Some(of);
        }
        // The last variable changes fastest.
        let mut index = path.0.get(self.level).map_or(0, |index| *index as usize);
        for variable in self.variables.iter_mut().rev() {
            let len = variable.list.len().max(1);
            variable.position = index % len;
            if !self.zip {
                index /= len;
            }
        }
    }
}
