//! Makes a game from a seed.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::game::{
    Game, Habit, Id, Items, Kind, Loop, Move, Node, Process, Reaction, Removal, Search,
};
use super::model::Model;

/// What the cluster of a game can do.
#[derive(Clone, Copy, Debug)]
pub struct Means {
    /// Whether it has real executors and a store.
    pub is_real: bool,
    /// One of this many games waits for the retention. 0: none.
    pub expires_in: u32,
}

/// Returns the same game for the same arguments.
pub fn game(seed: u64, means: Means) -> Game {
    let mut random = StdRng::seed_from_u64(seed);
    let room = random.random_range(4..14);
    let mut writer = Writer {
        random,
        means,
        ids: 0,
        room,
        has_artifact: false,
    };
    let mut place = Place::default();
    let count = writer.random.random_range(1..=3);
    let parts = (0..count).map(|_| writer.flow(&mut place)).collect();
    let flow = writer.node(Kind::Sequence, Vec::new(), parts);
    let moves = moves(&flow, &mut writer.random, means);
    Game { flow, moves }
}

fn moves(flow: &Node, random: &mut StdRng, means: Means) -> Vec<Move> {
    let mut expires = means.expires_in > 0 && random.random_ratio(1, means.expires_in);
    let mut restores = means.is_real && random.random_ratio(1, 12);
    let (mut model, mut moves) = (Model::new(flow), Vec::new());
    for _ in 0..random.random_range(6..30) {
        let possible = model.possible_moves();
        let weight = |it: &Move| {
            let of_kind = match it {
                Move::SaveAlone(_)
                | Move::HideAlias
                | Move::Preempt(_, Reaction::Saves | Reaction::Finishes)
                    if !means.is_real =>
                {
                    0
                }
                // If a fault takes the process, none replaces it during a pause.
                Move::Succeed(_) | Move::Fail(_) | Move::Save(_)
                    if !means.is_real && possible.contains(&Move::Resume) =>
                {
                    0
                }
                Move::Again(Removal::Expire, _) => 200 * u32::from(expires),
                Move::Backup | Move::Restore => 10 * u32::from(restores),
                Move::Succeed(_) | Move::Retry | Move::RetryWhere(..) => 40,
                Move::Save(_) | Move::Resume | Move::RetryFrom(_) => 20,
                Move::Fail(_)
                | Move::Crash(_)
                | Move::Preempt(..)
                | Move::Again(..)
                | Move::AliasBack
                | Move::SetAlias => 9,
                Move::Skip(_) | Move::Cancel | Move::SaveAlone(_) => 4,
                Move::Pause | Move::ForceCancel | Move::HideAlias => 2,
            };
            let alike = possible
                .iter()
                .filter(|other| std::mem::discriminant(*other) == std::mem::discriminant(it));
            f64::from(of_kind) / alike.count() as f64
        };
        let Ok(chosen) = possible.choose_weighted(random, weight) else {
            break;
        };
        expires &= !matches!(chosen, Move::Again(Removal::Expire, _));
        restores &= *chosen != Move::Restore;
        model.play(chosen);
        moves.push(chosen.clone());
    }
    moves
}

/// What a node can use, and what is around it.
#[derive(Clone, Default)]
struct Place {
    values: Vec<Id>,
    /// Steps with the outputs of one process.
    numbers: Vec<Id>,
    loops: u32,
    repeats: u32,
    calls: u32,
}

struct Writer {
    random: StdRng,
    means: Means,
    ids: Id,
    /// After this many nodes, it adds only steps.
    room: Id,
    has_artifact: bool,
}

impl Writer {
    fn one_in(&mut self, cases: u32) -> bool {
        self.random.random_ratio(1, cases)
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.random.random_range(0..from.len())]
    }

    fn some(&mut self, from: &[Id], most: usize) -> Vec<Id> {
        from.sample(&mut self.random, most).copied().collect()
    }

    fn node(&mut self, kind: Kind, uses: Vec<Id>, children: Vec<Node>) -> Node {
        self.ids += 1;
        Node {
            id: self.ids,
            kind,
            uses,
            children,
        }
    }

    fn leaf(&mut self, kind: Kind, uses: &[Id]) -> Node {
        self.node(kind, uses.to_vec(), Vec::new())
    }

    fn process(&mut self, process: Process, place: &mut Place) -> Node {
        let uses = self.some(&place.values, 2);
        let step = self.leaf(Kind::Process(process), &uses);
        place.values.push(step.id);
        place.numbers.push(step.id);
        step
    }

    fn step(&mut self, place: &mut Place) -> Node {
        use Process::{Cached, Flaky, Gang, Limited, Plain, Training};
        let process = self.pick(&[
            Plain, Plain, Plain, Plain, Cached, Cached, Cached, Training, Training, Flaky, Gang,
            Limited,
        ]);
        self.process(process, place)
    }

    /// Returns a step that shows the value of another node to the referee.
    fn reader(&mut self, of: Id) -> Node {
        self.leaf(Kind::Process(Process::Plain), &[of])
    }

    fn flow(&mut self, place: &mut Place) -> Node {
        if self.ids >= self.room {
            return self.step(place);
        }
        let mut node = self.leaf(Kind::Sequence, &[]);
        match self.random.random_range(0..40) {
            0..3 => node.children = self.body(place),
            3..8 => self.guarded(&mut node, place),
            8..11 => self.branches(&mut node, Kind::Parallel, place),
            11..14 if !place.numbers.is_empty() => {
                node.uses = self.some(&place.numbers, 1);
                self.branches(&mut node, Kind::When, place);
            }
            14..16 => self.race(&mut node, place),
            16..18 => self.lanes(&mut node, place),
            18..23 if place.loops < 2 => node.children = self.each(place),
            23..27 if place.loops < 2 => self.repeat(&mut node, place),
            // An expression can name only the innermost round.
            27..32 if place.calls < 2 && place.repeats < 2 => self.call(&mut node, place),
            32..34 if place.loops == 0 && !self.has_artifact => node.children = self.champion(),
            34 if place.loops < 2 && self.one_in(2) => node.children = self.search(),
            35 if place.calls == 0 => node.kind = Kind::Approval,
            36 if place.calls + place.repeats == 0 => node.kind = Kind::Signal,
            37 => node.kind = Kind::Noop,
            _ => return self.step(place),
        }
        node
    }

    fn body(&mut self, place: &mut Place) -> Vec<Node> {
        let first = (!self.one_in(4)).then(|| self.flow(place));
        first.into_iter().chain([self.step(place)]).collect()
    }

    fn guarded(&mut self, node: &mut Node, place: &mut Place) {
        let rent = (!self.one_in(3)).then(|| self.step(place));
        let work = self.flow(place);
        let uses = Vec::from_iter(rent.iter().map(|it| it.id));
        let cleanup = self.leaf(Kind::Process(Process::Cleanup), &uses);
        node.kind = Kind::Guarded;
        node.children = rent.into_iter().chain([work, cleanup]).collect();
    }

    fn branches(&mut self, node: &mut Node, kind: Kind, place: &mut Place) {
        let before = place.clone();
        node.kind = kind;
        for _ in 0..if kind == Kind::When && self.one_in(3) {
            1
        } else {
            2
        } {
            let mut own = before.clone();
            node.children.push(self.flow(&mut own));
            place.values.extend(&own.values[before.values.len()..]);
        }
    }

    /// Each branch waits for the referee, so that it chooses the winner.
    fn race(&mut self, node: &mut Node, place: &Place) {
        node.kind = Kind::Race;
        for _ in 0..2 {
            let work = self.process(
                Process::Plain,
                &mut Place {
                    values: Vec::new(),
                    ..place.clone()
                },
            );
            let (kind, last) = self.pick(&[
                (Kind::Sequence, Process::Plain),
                (Kind::Guarded, Process::Cleanup),
            ]);
            let last = self.leaf(Kind::Process(last), &[work.id]);
            node.children
                .push(self.node(kind, Vec::new(), vec![work, last]));
        }
    }

    fn lanes(&mut self, node: &mut Node, place: &mut Place) {
        node.kind = Kind::Lanes;
        node.children = (0..4).map(|_| self.step(&mut place.clone())).collect();
        node.children[3].uses = vec![node.children[0].id];
        place.values.extend(node.children.iter().map(|it| it.id));
    }

    fn each(&mut self, place: &mut Place) -> Vec<Node> {
        let most = usize::from(self.one_in(3));
        let uses = self.some(&place.numbers, most);
        let items = match uses.is_empty() {
            true => self.pick(&[Items::List, Items::List, Items::Zip, Items::Batches]),
            false => Items::Output,
        };
        let (count, max_parallel) = (self.pick(&[1, 2, 2, 3]), self.pick(&[1, 2, 9]));
        let kind = Kind::Each(Loop {
            items,
            count,
            max_parallel,
            is_tolerant: self.one_in(3),
        });
        let body = self.body(&mut Place {
            loops: place.loops + 1,
            ..place.clone()
        });
        let each = self.node(kind, uses, body);
        place.values.push(each.last_id());
        if !(self.means.is_real && self.one_in(16)) {
            return vec![each];
        }
        let concat = self.leaf(Kind::Concat, &[each.last_id()]);
        let reader = self.reader(concat.id);
        vec![each, concat, reader]
    }

    fn repeat(&mut self, node: &mut Node, place: &mut Place) {
        let mut inside = Place {
            loops: place.loops + 1,
            repeats: place.repeats + 1,
            ..place.clone()
        };
        let has_function = self.one_in(16);
        inside.values.extend((!has_function).then_some(node.id));
        node.kind = Kind::Repeat;
        node.children = self.body(&mut inside);
        if has_function {
            node.children
                .push(self.leaf(Kind::Process(Process::Function), &[node.id]));
        }
        place.values.push(node.last_id());
        place.numbers.push(node.last_id());
    }

    fn call(&mut self, node: &mut Node, place: &mut Place) {
        node.kind = Kind::Call;
        node.uses = self.some(&place.values, 1);
        let mut inside = Place {
            values: vec![node.id],
            loops: place.loops,
            calls: place.calls + 1,
            ..Place::default()
        };
        node.children = self.body(&mut inside);
        place.values.push(node.id);
    }

    fn champion(&mut self) -> Vec<Node> {
        self.has_artifact = true;
        let producer = self.leaf(Kind::Process(Process::Producer), &[]);
        let promote = (!self.one_in(3)).then(|| self.leaf(Kind::Promote, &[producer.id]));
        let alias = self.leaf(Kind::Alias, &[]);
        let reader = self.reader(alias.id);
        [producer]
            .into_iter()
            .chain(promote)
            .chain([alias, reader])
            .collect()
    }

    fn search(&mut self) -> Vec<Node> {
        let notice = Habit::OnNotice(self.pick(&[0, 1, 3, 5]));
        let habits = [
            Habit::AfterLog,
            Habit::Twice,
            Habit::Repeats,
            Habit::BeforeLog,
            notice,
        ];
        let longest = if self.means.is_real {
            self.pick(&[4, 9, 9, 30])
        } else {
            4
        };
        let search = Search {
            trials: self.random.random_range(2..7),
            epochs: self.random.random_range(1..=longest),
            reduction: self.pick(&[2, 3, 3]),
            salt: self.random.random_range(0..1_000),
            // The last two depend on the executor.
            habit: self.pick(&habits[..if self.means.is_real { 5 } else { 3 }]),
        };
        let trials = self.leaf(Kind::Process(Process::Trials(search)), &[]);
        let best = self.leaf(Kind::BestTrial, &[trials.id]);
        let reader = self.reader(best.id);
        vec![trials, best, reader]
    }
}
