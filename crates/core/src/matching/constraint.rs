//! Evaluates the conditions of steps (`where`, `prefer`) for agents, and caches the results.

use std::collections::HashMap;

use super::verdict::Predicate;
use super::{Agent, Offer, Shape};
use crate::expression::Expression;

/// Cached results of conditions. The iterations of a loop share their conditions, and agents rarely
/// change.
#[derive(Debug, Default)]
pub struct ConstraintCache {
    known: HashMap<Expression, HashMap<u64, Answer>>,
    answers: usize,
}

/// Whether the condition is true, or the error of its evaluation.
type Answer = Result<bool, String>;

/// Maximum number of cached results. If there are more, the cache is cleared.
const MAX_KNOWN: usize = 100_000;

impl ConstraintCache {
    /// Calls `each` for every offer that the request may use, with its index and whether the
    /// preference is true. A condition that cannot be evaluated counts as false.
    pub(super) fn check_all(
        &mut self,
        shape: &Shape,
        offers: &[Offer],
        keep_gpus: bool,
        mut each: impl FnMut(usize, bool),
    ) {
        let mut allowed: Vec<bool> = offers
            .iter()
            .map(|offer| !offer.is_leaving && !keeps_gpus(shape, offer, keep_gpus))
            .collect();
        if let Some(require) = &shape.require {
            let mut known = self.about(require);
            for (allowed, offer) in allowed.iter_mut().zip(offers) {
                *allowed &= known.holds(&offer.agent);
            }
        }
        match &shape.prefer {
            Some(prefer) => {
                let mut known = self.about(prefer);
                for (index, offer) in offers.iter().enumerate() {
                    if allowed[index] {
                        each(index, known.holds(&offer.agent));
                    }
                }
            }
            None => {
                for index in (0..offers.len()).filter(|&index| allowed[index]) {
                    each(index, true);
                }
            }
        }
    }

    /// Returns why the request may not use this offer, regardless of free resources. `None`: it may.
    pub(super) fn refusal(
        &mut self,
        shape: &Shape,
        offer: &Offer,
        keep_gpus: bool,
    ) -> Option<Predicate> {
        if keeps_gpus(shape, offer, keep_gpus) {
            return Some(Predicate::GpusKept);
        }
        let require = shape.require.as_ref()?;
        match self.about(require).answer(&offer.agent) {
            Ok(true) => None,
            Ok(false) => Some(Predicate::Where(format!("{} is false", require.0))),
            // The error contains the expression.
            Err(error) => Some(Predicate::Where(error.to_string())),
        }
    }

    fn about<'a>(&'a mut self, expression: &'a Expression) -> CachedAnswers<'a> {
        if self.answers >= MAX_KNOWN {
            self.known.clear();
            self.answers = 0;
        }
        CachedAnswers {
            expression,
            // An expression that does not read the host name gives the same result for all agents
            // with equal attributes. There are far fewer of those than agents.
            with_hostname: expression.0.contains("hostname"),
            known: self.known.entry(expression.clone()).or_default(),
            answers: &mut self.answers,
        }
    }
}

/// The cached results of one expression.
struct CachedAnswers<'a> {
    expression: &'a Expression,
    with_hostname: bool,
    known: &'a mut HashMap<u64, Answer>,
    answers: &'a mut usize,
}

impl CachedAnswers<'_> {
    fn holds(&mut self, agent: &Agent) -> bool {
        matches!(self.answer(agent), Ok(true))
    }

    fn answer(&mut self, agent: &Agent) -> &Answer {
        self.known
            .entry(agent.fingerprint(self.with_hostname))
            .or_insert_with(|| {
                *self.answers += 1;
                self.expression
                    .holds(&agent.context())
                    .map_err(|error| error.to_string())
            })
    }
}

fn keeps_gpus(shape: &Shape, offer: &Offer, keep_gpus: bool) -> bool {
    keep_gpus && shape.resources.gpus == 0 && offer.total.gpus > 0
}
