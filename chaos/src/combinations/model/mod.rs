//! An interpreter of games, after `docs/reference/language.md`. It uses no code of Meson.
//!
//! After each move, `walk` goes through the whole flow, and starts what can start. `moves` has the effects of the moves.

mod moves;
mod walk;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::game::{Id, Key, Kind, Node, Process};

/// The outputs that a node can use. A missing one is null.
type Values = BTreeMap<Id, Value>;

#[derive(Clone)]
pub(super) struct Model<'a> {
    flow: &'a Node,
    pub(super) run: Run,
    pub(super) shared: Shared,
    backup: Option<(Run, Shared)>,
    /// The number of executions that have started.
    executions: u32,
}

/// The state that outlasts a run.
#[derive(Clone, Default)]
pub(super) struct Shared {
    /// Results by the step and everything that it can read.
    cache: BTreeMap<(Key, String), Value>,
    /// The content of the artifact.
    stored: Option<Value>,
    pub(super) champion: Option<Value>,
    previous_champion: Option<Value>,
}

#[derive(Clone, Default)]
pub(super) struct Run {
    pub(super) nodes: BTreeMap<Key, Entry>,
    /// `None`: it has not ended.
    pub(super) end: Option<&'static str>,
    /// Whether it has `--force`.
    ignores_cache: bool,
    retries: u32,
    is_paused: bool,
    is_cancelled: bool,
    is_forced: bool,
    /// The loop and the iteration of the last `retry --where`.
    only: Option<(Id, u32)>,
    /// The retries that have discarded results, the oldest first.
    discards: Vec<Discard>,
    /// Steps that have had an execution, also before a retry.
    executed: BTreeSet<Key>,
}

/// What a retry from a step has discarded.
#[derive(Clone)]
struct Discard {
    from: Id,
    /// That step, and all nodes that wait for it.
    nodes: BTreeSet<Id>,
    /// The loop and the iteration of `--where`.
    only: Option<(Id, u32)>,
}

impl Discard {
    fn selects(&self, flow: &Node, key: &Key) -> bool {
        self.only.is_none_or(|(each, index)| {
            key.1.first().is_none_or(|it| *it == index)
                || flow.chain(key.0).iter().all(|it| it.id != each)
        })
    }

    fn covers(&self, flow: &Node, key: &Key) -> bool {
        self.nodes.contains(&key.0) && self.selects(flow, key)
    }
}

#[derive(Clone, Default)]
pub(super) struct Entry {
    pub(super) state: State,
    /// The outputs of a step, or of the steps in another node.
    pub(super) outputs: Values,
    pub(super) arguments: Vec<Value>,
    /// The number of the newest execution. A process returns it, so that each result is new.
    pub(super) execution: u32,
    /// The epoch in the checkpoint.
    pub(super) saved: u32,
    has_crashed: bool,
    cache_key: String,
    /// What a retry keeps: the branch, the number of items, the carried value or the parameter.
    choice: Option<Value>,
    /// The current round, or the next iteration.
    position: u32,
    /// The number of retries of the run when this node last changed its state.
    changed_in: u32,
    /// Of a sequence: the number of retries when its cleanup step last started.
    cleaned_in: Option<u32>,
    /// Of a step: a cleanup has made its result useless.
    is_released: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    /// It was not reached since the last retry.
    #[default]
    Open,
    /// It waits for the end of a pause.
    Held,
    Active,
    Done,
    Skipped,
    Failed,
}

impl State {
    fn is_busy(self) -> bool {
        matches!(self, Self::Held | Self::Active)
    }

    fn is_success(self) -> bool {
        matches!(self, Self::Done | Self::Skipped)
    }
}

impl<'a> Model<'a> {
    pub(super) fn new(flow: &'a Node) -> Self {
        let mut model = Self {
            flow,
            run: Run::default(),
            shared: Shared::default(),
            backup: None,
            executions: 0,
        };
        model.advance();
        model
    }

    fn entry(&mut self, key: &Key) -> &mut Entry {
        self.run.nodes.entry(key.clone()).or_default()
    }

    fn state(&self, key: &Key) -> State {
        self.run.nodes.get(key).map_or(State::Open, |it| it.state)
    }

    fn are_done(&self, nodes: &[Node], path: &[u32]) -> bool {
        nodes.iter().all(|it| match it.kind {
            Kind::Sequence => self.are_done(&it.children, path),
            _ => self.state(&Key(it.id, path.to_vec())).is_success(),
        })
    }

    /// Returns the steps that have begun and not ended.
    pub(super) fn busy_steps(&self) -> BTreeSet<Key> {
        let is_step = |id| {
            self.flow
                .chain(id)
                .last()
                .is_some_and(|it| it.children.is_empty() || it.kind.is_call())
        };
        let busy = self
            .run
            .nodes
            .iter()
            .filter(|(key, it)| it.state.is_busy() && is_step(key.0));
        busy.map(|(key, _)| key.clone()).collect()
    }

    /// Returns the steps that must have a process.
    pub(super) fn processes(&self) -> impl Iterator<Item = (&Key, &Entry, Process)> {
        let active = self
            .run
            .nodes
            .iter()
            .filter(|it| it.1.state == State::Active);
        active.filter_map(|(key, entry)| match self.flow.kind_of(key.0) {
            Kind::Process(process) => Some((key, entry, process)),
            _ => None,
        })
    }

    fn execute(&mut self, key: &Key) {
        self.executions += 1;
        self.run.executed.insert(key.clone());
        self.entry(key).execution = self.executions;
    }

    fn crown(&mut self, content: Option<Value>) {
        let previous = std::mem::replace(&mut self.shared.champion, content);
        self.shared.previous_champion =
            previous.filter(|it| Some(it) != self.shared.champion.as_ref());
    }
}
