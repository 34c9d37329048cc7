//! Goes through a flow, and starts or stops its steps.

use serde_json::{Value, json};

use super::State::{self, Active, Done, Failed, Held, Open, Skipped};
use super::{Entry, Model, Values};
use crate::combinations::game::{Items, Key, Kind, Loop, Node, Process};

#[derive(Clone, Default)]
struct Scope {
    path: Vec<u32>,
    /// Whether only cleanup steps may run.
    is_stopping: bool,
    /// The parameter of the called workflow. `None`: outside of one.
    parameter: Option<Value>,
}

impl Scope {
    fn key(&self, node: &Node) -> Key {
        Key(node.id, self.path.clone())
    }

    fn iteration(&self, index: u32) -> Self {
        Self {
            path: [&self.path[..], &[index]].concat(),
            ..self.clone()
        }
    }
}

fn arguments(node: &Node, values: &Values) -> Vec<Value> {
    node.uses
        .iter()
        .map(|it| values.get(it).cloned().unwrap_or_default())
        .collect()
}

fn is_even(value: &Value) -> bool {
    value.as_u64().is_some_and(|it| it.is_multiple_of(2))
}

fn joined(states: &[State]) -> State {
    [Active, Failed]
        .into_iter()
        .find(|it| states.contains(it))
        .unwrap_or(Done)
}

impl Model<'_> {
    pub(super) fn advance(&mut self) {
        let scope = Scope {
            is_stopping: self.run.is_cancelled,
            ..Scope::default()
        };
        let state = self.walk(self.flow, &scope, &mut Values::new());
        if !self.run.is_paused {
            self.start_held_cleanups();
        }
        if self.busy_steps().is_empty() {
            self.run.end = Some(match state {
                _ if self.run.is_cancelled => "cancelled",
                Done => "succeeded",
                _ => "failed",
            });
        }
    }

    /// A branch that has lost during a pause is in a node that has ended, so no walk reaches its cleanup step.
    fn start_held_cleanups(&mut self) {
        for key in Vec::from_iter(self.run.nodes.keys().cloned()) {
            if self.state(&key) == Held
                && self.flow.kind_of(key.0) == Kind::Process(Process::Cleanup)
            {
                self.execute(&key);
                self.entry(&key).state = Active;
                if let [.., guarded, _] = self.flow.chain(key.0)[..] {
                    self.entry(&Key(guarded.id, key.1)).cleaned_in = Some(self.run.retries);
                }
            }
        }
    }

    /// Returns `Active`, `Done` or `Failed`, and adds the outputs of the node to `values`.
    fn walk(&mut self, node: &Node, scope: &Scope, values: &mut Values) -> State {
        let key = scope.key(node);
        let state = match self.state(&key) {
            state @ (Done | Skipped | Failed) => state,
            _ if node.children.is_empty() => self.step(node, scope, arguments(node, values)),
            Open if scope.is_stopping => Open,
            Held if scope.is_stopping => Failed,
            Open | Held if node.kind.is_call() && self.is_paused(scope) => Held,
            _ => {
                let mut inside = values.clone();
                let state = self.group(node, scope, &mut inside);
                inside.retain(|id, _| node.contains(*id));
                self.entry(&key).outputs = inside;
                state
            }
        };
        let retries = self.run.retries;
        let entry = self.entry(&key);
        if entry.state != state {
            (entry.state, entry.changed_in) = (state, retries);
        }
        values.extend(entry.outputs.clone());
        match state {
            Held | Active => Active,
            Done | Skipped => Done,
            Open | Failed => Failed,
        }
    }

    fn is_paused(&self, scope: &Scope) -> bool {
        self.run.is_paused && scope.parameter.is_none()
    }

    /// Returns whether a step inside has not ended, like the cleanup of a branch that has lost.
    fn is_busy(&self, nodes: &[Node], scope: &Scope) -> bool {
        let is_inside =
            |key: &Key| key.1.starts_with(&scope.path) && nodes.iter().any(|it| it.contains(key.0));
        self.busy_steps().iter().any(is_inside)
    }

    fn step(&mut self, node: &Node, scope: &Scope, arguments: Vec<Value>) -> State {
        let key = scope.key(node);
        let state = self.state(&key);
        let cleans_up = node.kind == Kind::Process(Process::Cleanup) && !self.run.is_forced;
        match state {
            Open if scope.is_stopping && !cleans_up => return Open,
            _ if scope.is_stopping && !cleans_up => return Failed,
            Active => return Active,
            _ => {}
        }
        let cache_key = match node.kind {
            Kind::Process(Process::Producer) => String::new(),
            _ => format!("{arguments:?} {:?}", scope.parameter),
        };
        // The step ignores the cache if the last retry that has discarded it names it.
        let last = self
            .run
            .discards
            .iter()
            .rfind(|it| it.covers(self.flow, &key));
        let is_named = last.is_some_and(|it| it.from == key.0);
        let is_renewed = self.entry(&key).is_released || is_named || self.run.ignores_cache;
        let cached = self.shared.cache.get(&(key.clone(), cache_key.clone()));
        let first = arguments.first().cloned().unwrap_or_default();
        let output = match node.kind {
            _ if let Some(cached) = cached.filter(|_| !is_renewed) => cached.clone(),
            _ if self.is_paused(scope) => {
                self.entry(&key).arguments = arguments;
                return Held;
            }
            Kind::Process(_) | Kind::Approval => {
                self.execute(&key);
                let entry = self.entry(&key);
                (entry.arguments, entry.cache_key, entry.has_crashed) =
                    (arguments, cache_key, false);
                return Active;
            }
            Kind::Promote => {
                self.crown(Some(first));
                Value::Null
            }
            Kind::Alias => json!(self.shared.champion),
            Kind::Concat => first
                .as_array()
                .into_iter()
                .flatten()
                .filter(|it| !it.is_null())
                .cloned()
                .collect(),
            _ => first,
        };
        self.entry(&key).outputs = [(node.id, output)].into();
        Done
    }

    fn group(&mut self, node: &Node, scope: &Scope, values: &mut Values) -> State {
        let (key, children) = (scope.key(node), &node.children[..]);
        let given = arguments(node, values).pop().unwrap_or_default();
        match node.kind {
            Kind::Guarded => self.guarded(node, scope, values),
            Kind::Parallel => joined(&Vec::from_iter(
                children.iter().map(|it| self.walk(it, scope, values)),
            )),
            Kind::Race => self.race(children, scope, values),
            Kind::Lanes => {
                let left = self.sequence(&children[..2], scope, values);
                let has_source = self.state(&scope.key(&children[0])).is_success();
                joined(&[
                    left,
                    self.sequence(&children[2..3 + usize::from(has_source)], scope, values),
                ])
            }
            Kind::When => {
                let taken = children.get(usize::from(!is_even(
                    self.entry(&key).choice.get_or_insert(given),
                )));
                taken.map_or(Done, |it| self.walk(it, scope, values))
            }
            Kind::Each(rules) => {
                let listed = match rules.items {
                    Items::Output => given.as_u64().map(|it| json!(it % 3)),
                    _ => Some(json!(rules.count)),
                };
                let choice = &mut self.entry(&key).choice;
                *choice = choice.take().or(listed);
                let count = choice.as_ref().and_then(Value::as_u64);
                count.map_or(Failed, |count| {
                    self.each(
                        node,
                        Loop {
                            count: count as u32,
                            ..rules
                        },
                        scope,
                        values,
                    )
                })
            }
            Kind::Repeat => self.repeat(node, scope, values),
            Kind::Call => {
                let parameter = self.entry(&key).choice.get_or_insert(given).clone();
                let mut own = [(node.id, parameter.clone())].into();
                let state = self.sequence(
                    children,
                    &Scope {
                        parameter: Some(parameter),
                        ..scope.clone()
                    },
                    &mut own,
                );
                values.extend(own.remove(&node.last_id()).map(|it| (node.id, it)));
                if self.is_busy(children, scope) {
                    Active
                } else {
                    state
                }
            }
            _ => self.sequence(children, scope, values),
        }
    }

    fn sequence(&mut self, nodes: &[Node], scope: &Scope, values: &mut Values) -> State {
        let mut states = nodes.iter().map(|it| self.walk(it, scope, values));
        states.find(|it| *it != Done).unwrap_or(Done)
    }

    fn guarded(&mut self, node: &Node, scope: &Scope, values: &mut Values) -> State {
        let Some((cleanup, work)) = node.children.split_last() else {
            return Done;
        };
        let (key, of_cleanup) = (scope.key(node), scope.key(cleanup));
        let repeats = self.state(&key) == Open && !self.are_done(work, &scope.path);
        if repeats && self.state(&of_cleanup) != Skipped {
            self.run.nodes.remove(&of_cleanup);
        }
        if repeats {
            // A later retry can take back the skip, and then the earlier execution counts.
            let counts = self.state(&of_cleanup) != Skipped;
            let cleaned_in = self.entry(&key).cleaned_in.take_if(|_| counts);
            self.release(node, cleanup, scope, cleaned_in);
        }
        let state = self.sequence(work, scope, values);
        if state == Active || (scope.is_stopping && self.is_busy(work, scope)) {
            return Active;
        }
        let is_cleaning = self.walk(cleanup, scope, values) == Active;
        // One that has run before counts as soon as it is due again, even if a pause holds it back.
        if is_cleaning && self.run.executed.contains(&of_cleanup) {
            self.entry(&key).cleaned_in = Some(self.run.retries);
        }
        match () {
            () if is_cleaning => Active,
            () if scope.is_stopping => Failed,
            () => state,
        }
    }

    /// Discards the steps whose outputs a cleanup step has used, and the steps that use those. Loops stay.
    /// If the cleanup has not run, only unfinished called workflows start anew.
    fn release(&mut self, guarded: &Node, cleanup: &Node, scope: &Scope, cleaned_in: Option<u32>) {
        let (mut released, mut discarded) = (cleanup.uses.clone(), Vec::new());
        for step in guarded.all() {
            let is_work = (step.children.is_empty() || step.kind.is_call())
                && step.kind != Kind::Process(Process::Cleanup);
            let is_affected = released
                .iter()
                .any(|it| *it == step.id || step.uses.contains(it));
            if !is_work || !is_affected || guarded.encloses(step.id, Kind::is_call) {
                continue;
            }
            released.push(step.id);
            let key = scope.key(step);
            // The cleanup cannot have undone a later result.
            let is_later = self.state(&key) == Done
                && Some(self.entry(&key).changed_in) > cleaned_in
                && !step.uses.iter().any(|it| discarded.contains(it));
            let is_undone = cleaned_in.is_some() && !is_later;
            let stays = !(is_undone || (step.kind.is_call() && self.state(&key) != Done));
            if stays || guarded.encloses(step.id, Kind::is_loop) || self.state(&key) == Skipped {
                continue;
            }
            let Some(old) = self.run.nodes.remove(&key) else {
                continue;
            };
            discarded.push(step.id);
            self.run
                .nodes
                .retain(|it, _| !(step.contains(it.0) && it.1.starts_with(&scope.path)));
            *self.entry(&key) = Entry {
                saved: old.saved,
                is_released: true,
                ..Entry::default()
            };
            for around in guarded.chain(step.id) {
                self.entry(&scope.key(around)).state = Open;
            }
        }
    }

    fn race(&mut self, branches: &[Node], scope: &Scope, values: &mut Values) -> State {
        let states = Vec::from_iter(branches.iter().map(|it| self.walk(it, scope, values)));
        if !states.contains(&Done) {
            return joined(&states);
        }
        for branch in branches {
            self.walk(
                branch,
                &Scope {
                    is_stopping: true,
                    ..scope.clone()
                },
                values,
            );
        }
        Done
    }

    fn each(&mut self, node: &Node, rules: Loop, scope: &Scope, values: &mut Values) -> State {
        let key = scope.key(node);
        let only = self.run.only.filter(|it| it.0 == node.id).map(|it| it.1);
        if self.state(&key) == Open {
            self.entry(&key).position = only.map_or(0, |_| rules.count);
        }
        loop {
            let (started, mut states, mut results) =
                (self.entry(&key).position, Vec::new(), Vec::new());
            for index in 0..started {
                let (mut own, mut inside) = (values.clone(), scope.iteration(index));
                inside.is_stopping |= only.is_some_and(|it| it != index);
                states.push(self.sequence(&node.children, &inside, &mut own));
                results.push(own.remove(&node.last_id()));
            }
            let count = |state| states.iter().filter(|it| **it == state).count() as u32;
            let has_failed =
                scope.is_stopping || count(Failed) > u32::from(rules.is_tolerant) * rules.count / 2;
            let has_place = |index: &u32| {
                states[*index as usize] == Active
                    || self.is_busy(&node.children, &scope.iteration(*index))
            };
            let room = rules
                .max_parallel
                .saturating_sub((0..started).filter(has_place).count() as u32)
                .min(rules.count - started);
            match () {
                () if room > 0 && !has_failed => self.entry(&key).position += room,
                () if count(Active) > 0 => return Active,
                () if has_failed => return Failed,
                () if started < rules.count => return Active,
                () => {
                    values.insert(node.last_id(), json!(results));
                    return Done;
                }
            }
        }
    }

    fn repeat(&mut self, node: &Node, scope: &Scope, values: &mut Values) -> State {
        let key = scope.key(node);
        loop {
            let (entry, mut own) = (self.entry(&key), values.clone());
            let round = entry.position;
            own.insert(node.id, entry.choice.get_or_insert(json!(0)).clone());
            let state = self.sequence(&node.children, &scope.iteration(round), &mut own);
            let last = own.remove(&node.last_id()).unwrap_or_default();
            if state != Done || round >= 2 || is_even(&last) {
                values.insert(node.last_id(), last);
                return state;
            }
            let entry = self.entry(&key);
            (entry.position, entry.choice) = (round + 1, Some(last));
        }
    }
}
