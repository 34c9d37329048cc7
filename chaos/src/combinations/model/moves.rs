//! Which moves are possible, and what they change.

use serde_json::json;

use super::State::{Active, Done, Failed, Held, Open, Skipped};
use super::{Discard, Model, Run};
use crate::combinations::game::{Id, Key, Kind, Move, Node, Process, Reaction, Removal};

impl Model<'_> {
    pub(in crate::combinations) fn possible_moves(&self) -> Vec<Move> {
        let (run, shared) = (&self.run, &self.shared);
        let is_going = run.end.is_none() && !self.is_ending();
        let offers = [
            (Move::Pause, is_going && !run.is_paused),
            (Move::Resume, run.is_paused),
            (Move::Cancel, is_going),
            (Move::ForceCancel, run.end.is_none()),
            (Move::Retry, matches!(run.end, Some("failed" | "cancelled"))),
            (Move::SetAlias, shared.stored.is_some()),
            (Move::AliasBack, shared.previous_champion.is_some()),
            (Move::HideAlias, shared.champion.is_some()),
            // A lost process keeps its slot for minutes.
            (
                Move::Backup,
                self.backup.is_none()
                    && !run.is_paused
                    && self.processes().all(|it| it.2 != Process::Limited),
            ),
            (Move::Restore, self.backup.is_some()),
        ];
        let mut moves = Vec::from_iter(offers.into_iter().filter(|it| it.1).map(|it| it.0));
        for key in self
            .busy_steps()
            .iter()
            .filter(|it| self.state(it) == Active)
        {
            moves.extend(self.moves_of_step(key));
        }
        for step in self.named_steps(self.flow) {
            moves.extend(run.end.map(|_| Move::RetryFrom(step.id)));
            moves.extend(self.skips(step, is_going));
        }
        if run.end.is_some() {
            for removal in [Removal::Keep, Removal::Delete, Removal::Expire] {
                moves.extend([false, true].map(|force| Move::Again(removal, force)));
            }
            moves.extend(
                self.flow
                    .all()
                    .into_iter()
                    .flat_map(|it| self.partial_retries(it)),
            );
        }
        if self.has_unclear_cleanup() {
            moves.retain(|it| {
                !matches!(it, Move::Retry | Move::RetryFrom(_) | Move::RetryWhere(..))
            });
        }
        moves
    }

    /// A retry may repeat a cleanup step although its work has succeeded: if it has failed, or if a cancel came during an inner one.
    fn has_unclear_cleanup(&self) -> bool {
        self.run.nodes.iter().any(|(key, entry)| {
            let guarded = self
                .flow
                .chain(key.0)
                .pop()
                .filter(|it| it.kind == Kind::Guarded);
            guarded
                .and_then(|it| it.children.split_last())
                .is_some_and(|(cleanup, work)| match entry.state {
                    Done => self.state(&Key(cleanup.id, key.1.clone())) == Failed,
                    _ => {
                        self.are_done(work, &key.1)
                            && self.flow.encloses(key.0, |it| it == Kind::Guarded)
                    }
                })
        })
    }

    fn is_ending(&self) -> bool {
        self.run.is_cancelled || self.state(&Key(self.flow.id, Vec::new())) != Active
    }

    pub(in crate::combinations) fn has_one_preemptible(&self) -> bool {
        self.processes()
            .filter(|it| Kind::Process(it.2).is_preemptible())
            .count()
            == 1
    }

    fn moves_of_step(&self, key: &Key) -> Vec<Move> {
        let mut moves = vec![Move::Succeed(key.clone()), Move::Fail(key.clone())];
        let can_start = !self.run.is_paused || self.flow.encloses(key.0, Kind::is_call);
        match self.flow.kind_of(key.0) {
            Kind::Call => moves.clear(),
            Kind::Process(Process::Trials(_)) => moves.truncate(can_start.into()),
            Kind::Process(Process::Flaky) if can_start && !self.run.nodes[key].has_crashed => {
                moves.push(Move::Crash(key.clone()))
            }
            Kind::Process(Process::Gang) => {
                moves.extend([Move::Save(key.clone()), Move::SaveAlone(key.clone())])
            }
            Kind::Process(Process::Training) => {
                moves.push(Move::Save(key.clone()));
                if can_start && self.has_one_preemptible() {
                    moves.extend(
                        [Reaction::Saves, Reaction::Leaves, Reaction::Finishes]
                            .map(|it| Move::Preempt(key.clone(), it)),
                    );
                }
            }
            _ => {}
        }
        moves
    }

    /// Returns the steps that a move may name. In a race, that could end a branch at once, and then timing decides.
    fn named_steps<'n>(&self, within: &'n Node) -> Vec<&'n Node> {
        let mut steps = within.all();
        steps.retain(|it| {
            (it.children.is_empty() || it.kind.is_call())
                && !self
                    .flow
                    .encloses(it.id, |kind| matches!(kind, Kind::Call | Kind::Race))
        });
        steps
    }

    fn skips(&self, step: &Node, is_going: bool) -> Vec<Move> {
        if !matches!(step.kind, Kind::Process(_) | Kind::Call)
            || step.kind.has_own_loop()
            || step.kind == Kind::Process(Process::Producer)
        {
            return Vec::new();
        }
        let is_in_loop = self.flow.encloses(step.id, Kind::is_loop);
        let mut keys = Vec::from_iter(self.run.nodes.keys().filter(|it| it.0 == step.id).cloned());
        keys.extend((keys.is_empty() && !is_in_loop).then(|| Key(step.id, Vec::new())));
        keys.retain(|key| match self.state(key) {
            // After a retry, a step that a cleanup has released still counts as succeeded.
            Open => {
                is_going
                    && !is_in_loop
                    && !(self.run.retries > 0
                        && self.flow.encloses(step.id, |it| it == Kind::Guarded))
            }
            Held => is_going,
            Failed => matches!(self.run.end, Some("failed" | "cancelled")),
            _ => false,
        });
        keys.into_iter().map(Move::Skip).collect()
    }

    /// Returns retries for an outer loop that has started all its iterations, if no other step has failed.
    fn partial_retries(&self, node: &Node) -> Vec<Move> {
        let entry = self.run.nodes.get(&Key(node.id, Vec::new()));
        let Some(entry) = entry.filter(|it| {
            matches!(node.kind, Kind::Each(_)) && it.choice == Some(json!(it.position))
        }) else {
            return Vec::new();
        };
        let is_related =
            |id| node.contains(id) || self.flow.chain(node.id).iter().any(|it| it.id == id);
        let mut failed = self.run.nodes.iter().filter(|it| it.1.state == Failed);
        if self.run.is_cancelled
            || entry.state == Open
            || self.flow.encloses(node.id, Kind::is_call)
            || failed.any(|it| !is_related(it.0.0))
        {
            return Vec::new();
        }
        let mut moves = Vec::new();
        for index in 0..entry.position {
            if self.are_done(&node.children, &[index]) {
                continue;
            }
            let from = self
                .named_steps(node)
                .into_iter()
                .map(|it| Some(it.id))
                .chain([None]);
            moves.extend(from.map(|from| Move::RetryWhere(node.id, index, from)));
        }
        moves
    }

    pub(in crate::combinations) fn play(&mut self, chosen: &Move) {
        match chosen {
            Move::Succeed(key) | Move::SaveAlone(key) | Move::Preempt(key, Reaction::Finishes) => {
                self.succeed(key)
            }
            Move::Fail(key) => self.entry(key).state = Failed,
            Move::Crash(key) => {
                self.entry(key).has_crashed = true;
                self.execute(key);
            }
            Move::Save(key) => self.entry(key).saved += 1,
            Move::Preempt(key, reaction) => {
                self.entry(key).saved += u32::from(*reaction == Reaction::Saves);
                self.execute(key);
            }
            Move::Skip(key) => self.entry(key).state = Skipped,
            Move::Pause => self.run.is_paused = true,
            Move::Resume => self.run.is_paused = false,
            Move::Cancel => self.run.is_cancelled = true,
            Move::ForceCancel => {
                self.run.is_cancelled |= !self.is_ending();
                self.run.is_forced = true;
                for key in self
                    .busy_steps()
                    .iter()
                    .filter(|it| self.flow.kind_of(it.0) == Kind::Process(Process::Cleanup))
                {
                    self.run.nodes.entry(key.clone()).or_default().state = Failed;
                }
            }
            Move::Retry => self.retry(None),
            Move::RetryFrom(step) => {
                self.retry(None);
                self.discard_from(*step);
            }
            Move::RetryWhere(each, index, from) => {
                self.retry(Some((*each, *index)));
                self.discard_from(from.unwrap_or(*each));
            }
            Move::Again(_, force) => {
                self.run = Run {
                    ignores_cache: *force,
                    ..Run::default()
                }
            }
            Move::SetAlias => self.crown(self.shared.stored.clone()),
            Move::AliasBack => self.crown(self.shared.previous_champion.clone()),
            Move::HideAlias => {}
            Move::Backup => self.backup = Some((self.run.clone(), self.shared.clone())),
            Move::Restore => {
                (self.run, self.shared) = self.backup.take().unwrap_or_default();
                self.busy_steps().iter().for_each(|key| self.execute(key));
            }
        }
        self.run.is_paused &= !self.run.is_cancelled;
        if self.run.end.is_none() {
            self.advance();
        }
        self.run.is_paused &= self.run.end.is_none();
    }

    fn succeed(&mut self, key: &Key) {
        let kind = self.flow.kind_of(key.0);
        let entry = self.entry(key);
        let value = match kind {
            Kind::Process(Process::Trials(search)) => json!(search.best_score()),
            _ => json!(entry.execution),
        };
        (entry.state, entry.saved, entry.outputs) = (Done, 0, [(key.0, value.clone())].into());
        let cache_key = (key.clone(), entry.cache_key.clone());
        if matches!(kind, Kind::Process(Process::Cached | Process::Producer)) {
            self.shared.cache.insert(cache_key, value.clone());
        }
        if kind == Kind::Process(Process::Producer) {
            self.shared.stored = Some(value);
        }
    }

    fn retry(&mut self, only: Option<(Id, u32)>) {
        let run = &mut self.run;
        run.retries += 1;
        (run.end, run.is_cancelled, run.is_forced, run.only) = (None, false, false, only);
        for entry in run.nodes.values_mut().filter(|it| !it.state.is_success()) {
            entry.state = Open;
        }
    }

    /// Discards a step and all that waits for it, and opens the nodes around it.
    fn discard_from(&mut self, id: Id) {
        let (chain, only) = (self.flow.chain(id), self.run.only);
        let mut later = Vec::from_iter(chain.last().copied().filter(|it| !it.kind.is_loop()));
        for pair in chain.windows(2) {
            let children = &pair[0].children;
            let position = children
                .iter()
                .position(|it| it.id == pair[1].id)
                .unwrap_or_default();
            match (pair[0].kind, position) {
                (Kind::Lanes, 0) => later.extend([&children[1], &children[3]]),
                (Kind::Lanes, 1) | (Kind::Parallel | Kind::When, _) => {}
                _ => later.extend(&children[position + 1..]),
            }
        }
        let nodes = later.into_iter().flat_map(Node::all).map(|it| it.id);
        let discard = Discard {
            from: id,
            nodes: nodes.collect(),
            only,
        };
        self.run
            .nodes
            .retain(|key, _| !discard.covers(self.flow, key));
        for (key, entry) in &mut self.run.nodes {
            if discard.selects(self.flow, key) && chain.iter().any(|it| it.id == key.0) {
                entry.state = Open;
            }
        }
        self.run.discards.push(discard);
    }
}
