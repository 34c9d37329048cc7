//! Hides the values of secrets in text, also if a value arrives in several pieces.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use aho_corasick::Anchored;
use aho_corasick::automaton::{Automaton, StateID};
use aho_corasick::nfa::contiguous::NFA;
use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, STANDARD_NO_PAD, URL_SAFE_NO_PAD};

/// Replaces a value.
const MASK: &[u8] = b"***";
/// Shorter lines of a value are not hidden on their own: they occur in other texts too.
const MIN_LINE_CHARS: usize = 6;

/// Replaces the values of secrets in a stream of bytes. By default, there are no secrets.
#[derive(Clone, Default)]
pub struct Masker(Option<Search>);

/// Leaves out the values.
impl fmt::Debug for Masker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Masker(…)")
    }
}

impl Masker {
    /// # Errors
    /// The values are too long.
    pub fn new<'v>(values: impl IntoIterator<Item = &'v str>) -> Result<Self, String> {
        let forms: BTreeSet<Vec<u8>> = values.into_iter().flat_map(forms).collect();
        if forms.is_empty() {
            return Ok(Self::default());
        }
        let automaton = NFA::new(&forms).map_err(|error| error.to_string())?;
        let start = automaton.start_state(Anchored::No);
        Ok(Self(Some(Search {
            state: start.map_err(|error| error.to_string())?,
            longest: automaton.max_pattern_len(),
            automaton: Arc::new(automaton),
            held: Vec::new(),
            open: 0,
            hidden: Vec::new(),
            masked: false,
        })))
    }

    /// Takes the next bytes of a stream, and returns those that can be shown now. Bytes that may be the
    /// beginning of a value are held back.
    pub fn push<'b>(&mut self, bytes: &'b [u8]) -> Cow<'b, [u8]> {
        match &mut self.0 {
            Some(search) => search.push(bytes).into(),
            None => bytes.into(),
        }
    }

    /// Returns the bytes that were held back, at the end of the stream.
    pub fn finish(&mut self) -> Vec<u8> {
        let Some(search) = &mut self.0 else {
            return Vec::new();
        };
        search.open = 0;
        search.release(search.held.len())
    }

    /// Hides the values in a whole text. The stream must not have begun.
    pub fn mask(&self, text: &str) -> String {
        String::from_utf8_lossy(&self.mask_bytes(text.as_bytes())).into_owned()
    }

    /// Like [`Self::mask`], for a file that may not be a text.
    pub fn mask_bytes(&self, bytes: &[u8]) -> Vec<u8> {
        let mut stream = self.clone();
        let mut masked = stream.push(bytes).into_owned();
        masked.extend(stream.finish());
        masked
    }
}

/// Returns the texts that reveal a value: the value and its lines, also as errors show them, and its base64 forms.
fn forms(value: &str) -> impl Iterator<Item = Vec<u8>> {
    let value = value.trim();
    let lines = value.lines().map(str::trim);
    let lines = lines.filter(|line| line.chars().count() >= MIN_LINE_CHARS);
    let texts = lines
        .chain([value])
        .flat_map(|it| [it.to_owned(), as_path(it)]);
    let plain = texts.flat_map(|it| [in_repr(&it), in_json(&it), it]);
    let plain = plain.map(String::into_bytes);
    let encoded = (0..3).flat_map(move |before| {
        [STANDARD_NO_PAD, URL_SAFE_NO_PAD].map(|alphabet| in_base64(&alphabet, value, before))
    });
    plain.chain(encoded).filter(|form| !form.is_empty())
}

/// Returns a text as Python's `pathlib` writes it, without a leading `/`. A text with little else stays as it is.
fn as_path(text: &str) -> String {
    let parts = Vec::from_iter(text.split('/').filter(|it| !["", "."].contains(it)));
    let path = Some(parts.join("/")).filter(|it| it.chars().count() >= MIN_LINE_CHARS);
    path.unwrap_or_else(|| text.to_owned())
}

/// Returns a text as Python's `repr` writes it, without the quotes around it. An `OSError` shows its path in this way.
fn in_repr(text: &str) -> String {
    let escaped = text.replace('\\', r"\\").replace('\t', r"\t");
    let escaped = escaped.replace('\n', r"\n").replace('\r', r"\r");
    match text.contains('"') {
        true => escaped.replace('\'', r"\'"),
        false => escaped,
    }
}

/// Returns a text as a string of JSON, without the quotes around it.
fn in_json(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}

/// Returns the characters that the value has in a base64 text, if `before` other bytes precede it in
/// its group of three.
fn in_base64(alphabet: &GeneralPurpose, value: &str, before: usize) -> Vec<u8> {
    let bytes = [&[0; 2][..before], value.as_bytes()].concat();
    let text = alphabet.encode(&bytes).into_bytes();
    // A character has six bits. The first and the last one may also contain bits of other bytes.
    let own = (8 * before).div_ceil(6)..8 * bytes.len() / 6;
    text.get(own).unwrap_or_default().to_vec()
}

/// The position in a stream.
#[derive(Clone)]
struct Search {
    automaton: Arc<NFA>,
    /// The length of the longest form.
    longest: usize,
    state: StateID,
    /// Bytes that were not returned yet.
    held: Vec<u8>,
    /// The number of bytes at the end of `held` that may be the beginning of a value.
    open: usize,
    /// The parts of `held` that belong to a value, in order.
    hidden: Vec<Range<usize>>,
    /// Whether the last byte that was returned belongs to a mask.
    masked: bool,
}

impl Search {
    fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        for byte in bytes {
            self.held.push(*byte);
            self.state = self.automaton.next_state(Anchored::No, self.state, *byte);
            // In the start state, the last bytes are not the beginning of any form.
            self.open = match self.automaton.is_start(self.state) {
                true => 0,
                false => (self.open + 1).min(self.longest),
            };
            if self.automaton.is_match(self.state) {
                self.hide_last();
            }
        }
        self.release(self.held.len() - self.open)
    }

    /// Hides the longest form that ends here.
    fn hide_last(&mut self) {
        let length = |index| {
            let form = self.automaton.match_pattern(self.state, index);
            self.automaton.pattern_len(form)
        };
        let matches = self.automaton.match_len(self.state);
        let length = (0..matches).map(length).max().unwrap_or(0);
        let end = self.held.len();
        let mut start = end.saturating_sub(length);
        while let Some(last) = self.hidden.pop_if(|last| last.end >= start) {
            start = start.min(last.start);
        }
        self.hidden.push(start..end);
    }

    /// Returns the first `count` bytes of `held`, with a mask for each hidden part.
    fn release(&mut self, count: usize) -> Vec<u8> {
        let mut text = Vec::with_capacity(count);
        let mut at = 0;
        for part in &self.hidden {
            let (start, end) = (part.start.min(count), part.end.min(count));
            if start > at {
                text.extend_from_slice(&self.held[at..start]);
                self.masked = false;
            }
            if end > start && !std::mem::replace(&mut self.masked, true) {
                text.extend_from_slice(MASK);
            }
            at = end;
        }
        if count > at {
            text.extend_from_slice(&self.held[at..count]);
            self.masked = false;
        }
        self.held.drain(..count);
        for part in &mut self.hidden {
            *part = part.start.saturating_sub(count)..part.end.saturating_sub(count);
        }
        self.hidden.retain(|part| !part.is_empty());
        text
    }
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::{STANDARD, URL_SAFE};
    use proptest::prelude::*;

    use super::*;

    fn masker(values: &[&str]) -> Masker {
        Masker::new(values.iter().copied()).unwrap()
    }

    /// Returns the result for a text in pieces of these sizes.
    fn in_pieces(masker: &Masker, text: &[u8], sizes: &[usize]) -> Vec<u8> {
        let (mut masker, mut rest, mut out) = (masker.clone(), text, Vec::new());
        for size in sizes.iter().cycle().take(text.len()) {
            let (piece, after) = rest.split_at((*size).min(rest.len()));
            out.extend_from_slice(&masker.push(piece));
            rest = after;
        }
        out.extend(masker.finish());
        out
    }

    fn contains(text: &[u8], part: &[u8]) -> bool {
        text.windows(part.len()).any(|window| window == part)
    }

    #[test]
    fn values_are_replaced_and_other_text_stays() {
        let masker = masker(&["hunter2", "hunter2-and-more", "s3cr3t!"]);
        for (text, expected) in [
            ("", ""),
            ("login as hunter2\n", "login as ***\n"),
            ("hunter2hunter2 s3cr3t!", "*** ***"),
            ("hunter2-and-more", "***"),
            ("hunter2-and-mor", "***-and-mor"),
            ("hunter hunter3", "hunter hunter3"),
            ("ühunter2ü", "ü***ü"),
        ] {
            assert_eq!(masker.mask(text), expected, "{text}");
        }
        assert_eq!(Masker::default().mask("hunter2"), "hunter2");
        assert_eq!(format!("{masker:?}"), "Masker(…)");
    }

    #[test]
    fn a_line_is_shown_before_the_next_one_begins() {
        let mut masker = masker(&["hunter2"]);
        assert_eq!(&*masker.push(b"the hunter2\n"), b"the ***\n");
        assert_eq!(&*masker.push(b"password: hun"), b"password: ");
        assert_eq!(&*masker.push(b"ting\n"), b"hunting\n");
        assert_eq!(&*masker.push(b"hun"), b"");
        assert_eq!(masker.finish(), b"hun");
    }

    #[test]
    fn lines_of_a_key_are_hidden_one_by_one() {
        let key = "-----BEGIN KEY-----\nMIIEvQIBADAN\nBgkqhkiG9w0B\n-----END KEY-----\n";
        let masker = masker(&[key]);
        assert_eq!(masker.mask(key), "***\n");
        let indented = masker.mask(&key.replace('\n', "\n  "));
        assert_eq!(indented, "***\n  ***\n  ***\n  ***\n  ");
        assert!(!masker.mask(&format!("{key:?}")).contains("MIIE"));
    }

    #[test]
    fn base64_forms_are_hidden_at_every_offset() {
        for value in ["hunter2", "päss>wörd?", "~~~~~~???"] {
            let masker = masker(&[value]);
            for before in 0..7 {
                for after in 0..4 {
                    let text = format!("{}{value}{}", &"user:xy"[..before], &"@host"[..after]);
                    for alphabet in [STANDARD, URL_SAFE] {
                        let masked = masker.mask(&alphabet.encode(&text));
                        // Characters with bits of other bytes stay.
                        let most = 4 * before.div_ceil(3) + 3 + 4 * (after + 3).div_ceil(3);
                        assert!(masked.contains("***"), "{text}: {masked}");
                        assert!(masked.len() <= most, "{text}: {masked}");
                    }
                }
            }
        }
    }

    #[test]
    fn the_longest_values_are_hidden() {
        let letter = |n: u32| char::from(b'a' + (n.wrapping_mul(2_654_435_761) >> 28) as u8);
        let values =
            [0, 1 << 16].map(|from| (from..from + (1 << 16)).map(letter).collect::<String>());
        let masker = masker(&[&values[0], &values[1]]);
        assert_eq!(
            masker.mask(&format!("{}, {}\n", values[1], values[0])),
            "***, ***\n"
        );
    }

    proptest! {
        /// A small alphabet, so that values overlap each other and themselves. It lacks `*`, because a
        /// value with it could begin within a mask.
        #[test]
        fn no_value_passes_whatever_the_pieces(
            values in prop::collection::vec("[abA\\n]{6,9}", 1..4),
            text in prop::collection::vec(
                prop_oneof![Just(None), prop::sample::select(vec!["a", "b", "ab", "\n", " "]).prop_map(Some)],
                0..40,
            ),
            sizes in prop::collection::vec(1_usize..9, 1..8),
        ) {
            prop_assume!(values.iter().all(|value| value.trim().len() >= 6));
            let masker = Masker::new(values.iter().map(String::as_str)).unwrap();
            let text: String = (0..).zip(&text).map(|(n, part)| part.unwrap_or(&values[n % values.len()])).collect();
            let masked = in_pieces(&masker, text.as_bytes(), &sizes);
            for value in &values {
                prop_assert!(!contains(&masked, value.trim().as_bytes()), "{masked:?}");
            }
            let whole = masker.mask(&text);
            prop_assert_eq!(&masked, whole.as_bytes());
            let mut forms = values.iter().flat_map(|value| forms(value));
            if !forms.any(|form| contains(text.as_bytes(), &form)) {
                prop_assert_eq!(masked, text.as_bytes());
            }
        }
    }
}
