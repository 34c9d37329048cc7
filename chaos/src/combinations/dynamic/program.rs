//! The function of a game, and what its statements mean in Python.

use rand::{RngExt, rngs::StdRng};

/// The number of steps. Several sites call the same one.
pub(super) const STEPS: u32 = 3;

/// A place in the function that calls a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Site {
    /// The first argument.
    pub(crate) number: u32,
    pub(crate) step: u32,
    /// Whether the second argument is the last result that the function has read. Otherwise it is 0.
    pub(super) passes_result: bool,
}

pub(crate) enum Statement {
    /// Starts a call, runs the statements, and then reads its result.
    Call(Site, Vec<Self>),
    /// Looks at the last result.
    IfEven(Vec<Self>),
    Except(Vec<Self>, Site),
    Finally(Vec<Self>, Site),
}

/// Returns random statements. `sites` counts their sites.
pub(super) fn generate(random: &mut StdRng, depth: u32, sites: &mut u32) -> Vec<Statement> {
    let mut block = Vec::new();
    for _ in 0..random.random_range(1..=2) {
        *sites += 1;
        let site = Site {
            number: *sites,
            step: random.random_range(0..STEPS),
            passes_result: random.random_ratio(2, 3),
        };
        let kind = if depth < 3 && *sites < 7 {
            random.random_range(0..8 + 3 * depth)
        } else {
            u32::MAX
        };
        let mut inner = || generate(random, depth + 1, sites);
        block.push(match kind {
            0 => Statement::IfEven(inner()),
            1 | 2 => Statement::Call(site, inner()),
            3 | 4 => Statement::Except(inner(), site),
            5..=7 => Statement::Finally(inner(), site),
            _ => Statement::Call(site, Vec::new()),
        });
    }
    block
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Running,
    Returned(u32),
    Failed,
    /// By a cancellation.
    Killed,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Call {
    pub(crate) site: Site,
    pub(crate) argument: u32,
    pub(crate) is_in_handler: bool,
    /// In a handler, or in a `finally` block after another call.
    pub(crate) cleans_up: bool,
    pub(crate) state: State,
}

/// Why the function has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// For the call at this position.
    Waits(usize),
    Raised,
    Cancelled,
    /// It has swallowed a cancellation, and must not continue its work.
    Left,
}

/// An execution of the function, as far as the states of its calls allow.
pub(crate) struct Trace {
    pub(crate) calls: Vec<Call>,
    /// The function returns 0, followed by each result that it has read.
    pub(crate) end: Result<Vec<u32>, Stop>,
}

/// Runs the function from its start. `state` gets the site and the second argument of each call.
pub(crate) fn trace(body: &[Statement], state: &dyn Fn(Site, u32) -> State) -> Trace {
    let mut function = Interpreter {
        state,
        calls: Vec::new(),
        results: vec![0],
        unread_failures: 0,
        is_cancelled: false,
    };
    let end = function.block(body);
    let end = match (
        end,
        function
            .calls
            .iter()
            .position(|it| it.state == State::Running),
    ) {
        (Err(stop @ Stop::Waits(_)), _) | (Err(stop), None) => Err(stop),
        (_, Some(position)) => Err(Stop::Waits(position)),
        _ if function.unread_failures > 0 => Err(Stop::Raised),
        _ => Ok(function.results),
    };
    Trace {
        calls: function.calls,
        end,
    }
}

struct Interpreter<'a> {
    state: &'a dyn Fn(Site, u32) -> State,
    calls: Vec<Call>,
    results: Vec<u32>,
    unread_failures: u32,
    is_cancelled: bool,
}

impl Interpreter<'_> {
    fn last(&self) -> u32 {
        self.results.last().copied().unwrap_or_default()
    }

    fn block(&mut self, block: &[Statement]) -> Result<(), Stop> {
        block.iter().try_for_each(|statement| match statement {
            Statement::Call(site, meanwhile) => self.call(*site, meanwhile, false),
            Statement::IfEven(body) if self.last().is_multiple_of(2) => self.block(body),
            Statement::IfEven(_) => Ok(()),
            Statement::Except(body, site) => match self.block(body) {
                Err(Stop::Raised) => self.call(*site, &[], true),
                end => end,
            },
            Statement::Finally(body, site) => match self.block(body) {
                end @ Err(Stop::Waits(_) | Stop::Left) => end,
                end => {
                    let position = self.calls.len();
                    let called = self.call(*site, &[], end.is_err());
                    if let Some(call) = self.calls.get_mut(position) {
                        call.cleans_up |= position > 0;
                    }
                    called.and(end)
                }
            },
        })
    }

    fn call(
        &mut self,
        site: Site,
        meanwhile: &[Statement],
        is_in_handler: bool,
    ) -> Result<(), Stop> {
        if self.is_cancelled && !is_in_handler {
            return Err(Stop::Left);
        }
        let argument = if site.passes_result { self.last() } else { 0 };
        let (position, state) = (self.calls.len(), (self.state)(site, argument));
        self.calls.push(Call {
            site,
            argument,
            is_in_handler,
            cleans_up: is_in_handler,
            state,
        });
        self.unread_failures += u32::from(state == State::Failed);
        self.block(meanwhile)?;
        match state {
            State::Running => Err(Stop::Waits(position)),
            State::Returned(value) => {
                self.results.push(value);
                Ok(())
            }
            State::Failed => {
                self.unread_failures -= 1;
                Err(Stop::Raised)
            }
            State::Killed => {
                self.is_cancelled = true;
                Err(Stop::Cancelled)
            }
        }
    }
}
