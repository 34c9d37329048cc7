//! Chooses the values of the trials of a search. `meson.sampling` in the Python package returns the same ones.

use std::collections::BTreeSet;

use serde_json::{Value, json};

/// The values that a variable of a search can have.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Range {
    Uniform(f64, f64),
    LogUniform(f64, f64),
    /// Includes both ends.
    Integers(i64, i64),
    Choice(Vec<Value>),
}

/// How the trials cover the space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sampler {
    Random,
    /// The Halton sequence with permuted digits, which leaves fewer gaps: <https://arxiv.org/abs/1706.02808>.
    QuasiRandom,
}

/// Returns a number from 0 up to 1 that depends on all parts. This is SplitMix64: <https://prng.di.unimi.it/splitmix64.c>.
fn random(parts: &[u64]) -> f64 {
    let mix = |state: u64, part: &u64| {
        let z = (state ^ part).wrapping_add(0x9E37_79B9_7F4A_7C15);
        let z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    };
    (parts.iter().fold(0, mix) >> 11) as f64 / (1u64 << 53) as f64
}

/// The digits of a trial's number that count. Two to this power is more than the limit of trials.
const DIGITS: u64 = 12;

/// Returns a position from 0 up to 1 for each trial.
fn positions(sampler: Sampler, seed: u64, variable: u64, trials: u64) -> Vec<f64> {
    let noise = (0..trials).map(|trial| random(&[seed, variable, trial]));
    if sampler == Sampler::Random {
        return noise.collect();
    }
    let mut primes = (2u64..).filter(|n| (2..*n).all(|divisor| n % divisor != 0));
    let base = primes.nth(variable as usize).unwrap_or(2);
    let permutation = |place: u64| {
        let mut digits: Vec<u64> = (0..base).collect();
        let key = |digit: &u64| random(&[seed, variable, place, *digit]);
        digits.sort_by(|a, b| key(a).total_cmp(&key(b)));
        digits
    };
    let permutations: Vec<Vec<u64>> = (0..DIGITS).map(permutation).collect();
    let position = |(mut rest, noise): (u64, f64)| {
        let (mut position, mut unit) = (0.0, 1.0);
        for digits in &permutations {
            unit /= base as f64;
            position += digits[(rest % base) as usize] as f64 * unit;
            rest /= base;
        }
        position + noise * unit
    };
    (0..).zip(noise).map(position).collect()
}

/// Returns the values of each variable, one for each trial.
pub(crate) fn sample(space: &[Range], sampler: Sampler, seed: u64, trials: u64) -> Vec<Vec<Value>> {
    let of_variable = |variable| positions(sampler, seed, variable, trials);
    let mut all: Vec<_> = (0..space.len() as u64).map(of_variable).collect();
    let counts: Option<Vec<u64>> = space.iter().map(Range::count).collect();
    if let Some(counts) = counts.filter(|_| sampler == Sampler::QuasiRandom) {
        avoid_repeats(&mut all, &counts);
    }
    let values = |(range, own): (&Range, Vec<f64>)| own.iter().map(|it| range.at(*it)).collect();
    space.iter().zip(all).map(values).collect()
}

/// Moves a trial that repeats a combination to the next unused one, until all are used.
fn avoid_repeats(positions: &mut [Vec<f64>], counts: &[u64]) {
    let combinations = counts.iter().copied().fold(1, u64::saturating_mul);
    let mut used = BTreeSet::new();
    for trial in 0..positions.first().map_or(0, Vec::len) {
        if used.len() as u64 == combinations {
            used.clear();
        }
        let all = positions.iter().zip(counts);
        let mut point: Vec<u64> = all.map(|(it, count)| index(it[trial], *count)).collect();
        while !used.insert(point.clone()) {
            for (variable, count) in counts.iter().enumerate() {
                point[variable] = (point[variable] + 1) % count;
                positions[variable][trial] = (point[variable] as f64 + 0.5) / *count as f64;
                if point[variable] > 0 {
                    break;
                }
            }
        }
    }
}

fn index(position: f64, count: u64) -> u64 {
    ((position * count as f64) as u64).min(count.saturating_sub(1))
}

impl Range {
    /// Returns the number of values. `None`: the range is continuous.
    fn count(&self) -> Option<u64> {
        match self {
            Self::Uniform(..) | Self::LogUniform(..) => None,
            Self::Integers(low, high) => Some(high.abs_diff(*low) + 1),
            Self::Choice(values) => Some(values.len() as u64),
        }
    }

    fn at(&self, position: f64) -> Value {
        // Six digits are easy to read, and hide that `exp` differs between machines.
        let short = |value: f64, low: f64, high: f64| {
            json!(
                format!("{value:.5e}")
                    .parse()
                    .unwrap_or(value)
                    .clamp(low, high)
            )
        };
        let index = index(position, self.count().unwrap_or(0));
        match self {
            Self::Uniform(low, high) => short(low + position * (high - low), *low, *high),
            Self::LogUniform(low, high) => short(
                (low.ln() + position * (high.ln() - low.ln())).exp(),
                *low,
                *high,
            ),
            Self::Integers(low, _) => json!(low.saturating_add_unsigned(index)),
            Self::Choice(values) => values.get(index as usize).cloned().unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quasi_random_trials_cover_each_value_equally() {
        // With a continuous variable, no repeat is moved.
        let space = [Range::Uniform(0.0, 1.0), Range::Integers(1, 9)];
        let mut values = sample(&space, Sampler::QuasiRandom, 7, 9).remove(1);
        values.sort_by_key(Value::as_i64);
        assert_eq!(values, Vec::from_iter((1..=9).map(Value::from)));
    }

    #[test]
    fn seed_repeats_the_values() {
        for sampler in [Sampler::Random, Sampler::QuasiRandom] {
            let sample =
                |seed| sample(&[Range::LogUniform(1e-4, 1.0)], sampler, seed, 200).remove(0);
            assert_eq!(sample(1), sample(1));
            assert_ne!(sample(1), sample(2));
            let small = sample(1)
                .iter()
                .filter(|it| it.as_f64() < Some(1e-2))
                .count();
            assert!((80..120).contains(&small), "{small}");
        }
    }
}
