//! Searches a text behind its percent-encoding. Libraries differ in the characters that they encode, so no list of forms has all.

use std::ops::Range;

/// An address within an address is encoded twice.
const LEVELS: usize = 2;

/// What a search has found in a text.
#[derive(Default)]
pub(super) struct Found {
    /// In any order. They may overlap.
    pub(super) ranges: Vec<Range<usize>>,
    /// The text from this position on may be the beginning of a secret.
    pub(super) open: usize,
}

/// Searches a text as it is, and decoded.
pub(super) fn search(text: &[u8], find: &impl Fn(&[u8]) -> Found) -> Found {
    search_levels(text, find, LEVELS)
}

fn search_levels(text: &[u8], find: &impl Fn(&[u8]) -> Found, levels: usize) -> Found {
    let mut found = find(text);
    if levels == 0 {
        return found;
    }
    // The next bytes may complete an escape.
    let complete = match text {
        [start @ .., b'%'] => start,
        [start @ .., b'%', digit] if digit.is_ascii_hexdigit() => start,
        _ => text,
    };
    let unchanged = || Decoded {
        text: complete.to_vec(),
        escapes: Vec::new(),
    };
    let is_cut = complete.len() < text.len();
    if let Some(decoded) = Decoded::new(complete).or_else(|| is_cut.then(unchanged)) {
        let inner = search_levels(&decoded.text, find, levels - 1);
        let ranges = inner.ranges.into_iter();
        found
            .ranges
            .extend(ranges.map(|it| decoded.before(it.start)..decoded.before(it.end)));
        found.open = found.open.min(decoded.before(inner.open));
    }
    found
}

pub(super) struct Decoded {
    text: Vec<u8>,
    /// The positions in `text` of the bytes that were escapes.
    escapes: Vec<usize>,
}

impl Decoded {
    /// Returns `None` if the text has no escape.
    pub(super) fn new(encoded: &[u8]) -> Option<Self> {
        let (mut text, mut escapes, mut copied) = (Vec::new(), Vec::new(), 0);
        let digit = |at: usize| char::from(*encoded.get(at)?).to_digit(16);
        for at in memchr::memchr_iter(b'%', encoded) {
            if let Some((high, low)) = digit(at + 1).zip(digit(at + 2)) {
                text.reserve(encoded.len() - copied);
                text.extend_from_slice(&encoded[copied..at]);
                escapes.push(text.len());
                text.push((16 * high + low) as u8);
                copied = at + 3;
            }
        }
        (copied > 0).then(|| {
            text.extend_from_slice(&encoded[copied..]);
            Self { text, escapes }
        })
    }

    pub(super) fn text(&self) -> &[u8] {
        &self.text
    }

    /// Returns the position in the encoded text.
    fn before(&self, position: usize) -> usize {
        position + 2 * self.escapes.partition_point(|it| *it < position)
    }
}
