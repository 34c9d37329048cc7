//! The moves of a game, and their effects according to `docs/guides/dynamic.md`.
//!
//! The model knows no journal, no pause and no process of the function, so these must change no result.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::program::{self, Call, State, Statement, Stop, Trace};

/// The number of random moves. After them, all calls succeed.
const MOVES: u32 = 10;
/// Greater than the number of each site, so that no first argument looks like a result.
const FIRST_RESULT: u32 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Move {
    /// Ends the call of a site. `None`: it fails.
    End(u32, Option<u32>),
    /// The same, between a pause and its end.
    EndInPause(u32, Option<u32>),
    LoseFunction,
    Cancel,
    ForceCancel,
    Retry,
    /// `None`: from the function.
    RetryFrom(Option<u32>),
    DeleteAndStart,
}

/// A function, and moves that lead to the end of its run.
pub struct Game {
    pub(crate) body: Vec<Statement>,
    pub(super) moves: Vec<Move>,
}

impl Game {
    pub fn of_seed(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let body = program::generate(&mut random, 0, &mut 0);
        let (mut model, mut moves) = (Model::new(&body), Vec::new());
        for number in 0.. {
            let result = Some(FIRST_RESULT + 2 * number + u32::from(random.random_ratio(1, 3)));
            let mut possible = model.possible_moves(result);
            possible.retain(|(it, _)| match it {
                _ if number >= MOVES => matches!(it, Move::End(_, Some(_))),
                // Each loss costs a back-off.
                Move::LoseFunction => !moves.contains(it),
                _ => true,
            });
            let Ok(&(chosen, _)) = possible.choose_weighted(&mut random, |it| it.1) else {
                break;
            };
            model.play(chosen);
            moves.push(chosen);
        }
        Self { body, moves }
    }
}

pub(super) struct Model<'a> {
    body: &'a [Statement],
    /// By the two arguments of the call.
    ended: BTreeMap<(u32, u32), State>,
    is_cancelled: bool,
    pub(super) trace: Trace,
}

fn arguments(call: &Call) -> (u32, u32) {
    (call.site.number, call.argument)
}

impl<'a> Model<'a> {
    pub(super) fn new(body: &'a [Statement]) -> Self {
        Self {
            body,
            ended: BTreeMap::new(),
            is_cancelled: false,
            trace: program::trace(body, &|_, _| State::Running),
        }
    }

    /// Returns the state of the run. `None`: it has not ended.
    pub(super) fn end(&self) -> Option<&'static str> {
        match self.trace.end {
            Err(Stop::Waits(_)) => None,
            _ if self.is_cancelled => Some("cancelled"),
            Ok(_) => Some("succeeded"),
            Err(_) => Some("failed"),
        }
    }

    /// Returns the arguments of the calls that need a process.
    pub(super) fn running(&self) -> Vec<(u32, u32)> {
        self.trace
            .calls
            .iter()
            .filter(|it| it.state == State::Running && self.end().is_none())
            .map(arguments)
            .collect()
    }

    /// Returns moves with their weights.
    fn possible_moves(&self, result: Option<u32>) -> Vec<(Move, u32)> {
        if let Some(end) = self.end() {
            let mut moves = Vec::from_iter(
                self.trace
                    .calls
                    .iter()
                    .map(|it| (Move::RetryFrom(Some(it.site.step)), 1)),
            );
            moves.extend([(Move::RetryFrom(None), 1), (Move::DeleteAndStart, 2)]);
            moves.extend((end != "succeeded").then_some((Move::Retry, 10)));
            return moves;
        }
        let mut moves = vec![(Move::LoseFunction, 3), (Move::ForceCancel, 1)];
        for (site, _) in self.running() {
            moves.extend([(Move::End(site, result), 9), (Move::End(site, None), 4)]);
            if !self.is_cancelled {
                moves.extend([
                    (Move::EndInPause(site, result), 2),
                    (Move::EndInPause(site, None), 1),
                    (Move::Cancel, 3),
                ]);
            }
        }
        moves
    }

    pub(super) fn play(&mut self, chosen: Move) {
        let running = self.running().into_iter();
        match chosen {
            Move::End(site, result) | Move::EndInPause(site, result) => {
                let state = result.map_or(State::Failed, State::Returned);
                self.ended
                    .extend(running.filter(|it| it.0 == site).map(|it| (it, state)));
            }
            Move::LoseFunction => {}
            Move::Cancel => {
                self.is_cancelled = true;
                self.ended.extend(running.map(|it| (it, State::Killed)));
            }
            Move::ForceCancel => {
                (self.is_cancelled, self.trace.end) = (true, Err(Stop::Cancelled));
                return;
            }
            Move::Retry => self.retry(),
            Move::RetryFrom(Some(step)) => {
                let before = self
                    .trace
                    .calls
                    .iter()
                    .take_while(|it| it.site.step != step);
                self.ended = before.map(|it| (arguments(it), it.state)).collect();
                self.retry();
            }
            Move::RetryFrom(None) | Move::DeleteAndStart => *self = Self::new(self.body),
        }
        self.trace = program::trace(self.body, &|site, argument| {
            self.ended
                .get(&(site.number, argument))
                .copied()
                .unwrap_or(State::Running)
        });
    }

    /// Each cleanup gets the number of its site, which no call has returned. So it may undo all earlier calls.
    fn retry(&mut self) {
        self.is_cancelled = false;
        self.ended.retain(|_, it| matches!(it, State::Returned(_)));
        let calls = &self.trace.calls;
        let Some(last) = calls.iter().rposition(|it| it.cleans_up) else {
            return;
        };
        let is_repeated = |it: &Call| !it.cleans_up && !self.ended.contains_key(&arguments(it));
        if calls[last..].iter().all(|it| it.is_in_handler) || calls[..last].iter().any(is_repeated)
        {
            let later = Vec::from_iter(calls[last + 1..].iter().map(arguments));
            self.ended.retain(|it, _| later.contains(it));
        }
    }
}
