//! Finds the long parts of secrets in a text, without a look at each byte.

use std::collections::BTreeSet;
use std::ops::Range;

use super::forms::MIN_CHARS;
use super::percent::Found;

/// This many bytes in a row reveal a secret. A shorter form counts only as a whole.
pub(super) const PART_BYTES: usize = 16;

/// Up to [`PART_BYTES`] as a big-endian number, filled with zeros. So parts with the same beginning are neighbors.
type Part = u128;

fn part(text: &[u8]) -> Part {
    let filled = || std::array::from_fn(|at| text.get(at).copied().unwrap_or(0));
    Part::from_be_bytes(text.first_chunk().copied().unwrap_or_else(filled))
}

/// Returns the first bytes of a part: 1 to [`PART_BYTES`].
fn first(part: Part, bytes: usize) -> Part {
    part & (Part::MAX << (8 * (PART_BYTES - bytes)))
}

fn length(part: Part) -> usize {
    PART_BYTES - part.trailing_zeros() as usize / 8
}

/// A Bloom filter with one hash function.
struct Filter(Vec<u64>);

impl Filter {
    fn new(keys: usize) -> Self {
        Self(vec![0; keys.next_power_of_two().clamp(1 << 10, 1 << 20)])
    }

    #[inline]
    fn place(&self, key: u64) -> (usize, u64) {
        let hash = key.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        (
            (hash >> 38) as usize & (self.0.len() - 1),
            1 << (hash >> 58),
        )
    }

    fn add(&mut self, key: u64) {
        let (word, bit) = self.place(key);
        self.0[word] |= bit;
    }

    #[inline]
    fn may_have(&self, key: u64) -> bool {
        let (word, bit) = self.place(key);
        self.0[word] & bit != 0
    }
}

/// Short forms have a group of their own, because they need small samples, which match more often.
pub(super) struct Parts(Vec<Group>);

impl Parts {
    pub(super) fn new(forms: &BTreeSet<Vec<u8>>) -> Self {
        let (mut long, mut short) = (Vec::new(), Vec::new());
        for form in forms {
            match form.len() < PART_BYTES {
                true => short.push(part(form)),
                false => long.extend(long_parts(form)),
            }
        }
        Self([long, short].into_iter().flat_map(Group::new).collect())
    }

    /// Each form in the text lies within one of the ranges.
    pub(super) fn find(&self, text: &[u8]) -> Found {
        let mut last = text.len().saturating_sub(PART_BYTES - 1)..text.len();
        let open = last.find(|at| self.0.iter().any(|it| it.is_beginning(&text[*at..])));
        Found {
            ranges: self.0.iter().flat_map(|it| it.find(text)).collect(),
            open: open.unwrap_or(text.len()),
        }
    }
}

struct Group {
    /// Sorted.
    parts: Vec<Part>,
    /// The length of the shortest part.
    shortest: usize,
    /// The search reads a sample of a few bytes at this distance, so that one lies within each part.
    stride: usize,
    /// Selects the bytes of a sample from a little-endian word.
    sample_mask: u64,
    samples: Filter,
    /// Has the first `shortest` bytes of each part.
    starts: Filter,
}

impl Group {
    /// Returns `None` without parts.
    fn new(mut parts: Vec<Part>) -> Option<Self> {
        parts.retain(|it| *it != 0);
        parts.sort_unstable();
        parts.dedup();
        let shortest = parts.iter().map(|it| length(*it)).min()?;
        let sample_bytes = (shortest / 2 + 1).min(8);
        let stride = shortest - sample_bytes + 1;
        let sample_mask = u64::MAX >> (64 - 8 * sample_bytes);
        let (mut samples, mut starts) = (Filter::new(2 * parts.len()), Filter::new(parts.len()));
        for part in &parts {
            for offset in 0..stride {
                samples.add((part.swap_bytes() >> (8 * offset)) as u64 & sample_mask);
            }
            starts.add(folded(first(*part, shortest)));
        }
        Some(Self {
            parts,
            shortest,
            stride,
            sample_mask,
            samples,
            starts,
        })
    }

    fn find(&self, text: &[u8]) -> Vec<Range<usize>> {
        let (mut ranges, mut start) = (Vec::<Range<usize>>::new(), 0);
        while start < text.len() {
            let sample = self.next_sample(text, start + self.stride - 1);
            for start in sample + 1 - self.stride..text.len().min(sample + 1) {
                let Some(length) = self.length_at(&text[start..]) else {
                    continue;
                };
                match ranges.last_mut().filter(|it| it.end >= start) {
                    Some(last) => last.end = last.end.max(start + length),
                    None => ranges.push(start..start + length),
                }
            }
            start = sample + 1;
        }
        ranges
    }

    /// Returns the position of the next sample that may be in a part, or that is too close to the end of the text.
    ///
    /// The search spends its time in this loop. Within the caller, it would lack registers.
    #[inline(never)]
    fn next_sample(&self, text: &[u8], mut at: usize) -> usize {
        let end = text.len().saturating_sub(7);
        while at < end
            && let Some(word) = text[at..].first_chunk()
            && !self
                .samples
                .may_have(u64::from_le_bytes(*word) & self.sample_mask)
        {
            at += self.stride;
        }
        at
    }

    /// Returns the length of the longest part at the start of a text.
    fn length_at(&self, text: &[u8]) -> Option<usize> {
        let found = part(text);
        let start = first(found, self.shortest);
        if !self.starts.may_have(folded(start)) {
            return None;
        }
        let before = &self.parts[..self.parts.partition_point(|it| *it <= found)];
        let mut alike = before.iter().rev().take_while(|it| **it >= start);
        let longest = alike.find(|it| **it == first(found, length(**it)));
        longest.map(|it| length(*it))
    }

    /// Returns whether a longer part begins with a text.
    fn is_beginning(&self, text: &[u8]) -> bool {
        let start = part(text);
        let next = self
            .parts
            .get(self.parts.partition_point(|it| *it <= start));
        next.is_some_and(|it| first(*it, text.len()) == start)
    }
}

fn folded(part: Part) -> u64 {
    ((part >> 64) as u64).swap_bytes() ^ (part as u64)
}

/// Returns the parts of a long form. Together they cover it.
///
/// If possible, none begins with an indentation, or has a line break at its edges. It would delay or join ordinary lines of a log.
fn long_parts(form: &[u8]) -> impl Iterator<Item = Part> {
    let (last, mut covered) = (form.len() - PART_BYTES, 0);
    let starts = (0..=last).filter(move |&start| {
        let head = &form[start..start + MIN_CHARS];
        let is_needed = start == covered || (start == last && covered < form.len());
        let ends_line = b"\r\n".contains(&form[start + PART_BYTES - 1]);
        let is_taken =
            is_needed || !(ends_line || head.contains(&b'\n') || head.trim_ascii().is_empty());
        if is_taken {
            covered = start + PART_BYTES;
        }
        is_taken
    });
    starts.map(|it| part(&form[it..]))
}
