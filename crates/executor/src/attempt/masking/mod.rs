//! Hides secrets in text, also if a secret arrives in several pieces.
//!
//! | what is found | where |
//! |---|---|
//! | a value, in all its [`forms()`] | everywhere. It fails an output |
//! | a password within a value, like that of an address | in files, logs and errors |
//! | any long part of these | in logs and errors. It can be harmless, like the name of a host |
//!
//! Imports point down this list: `parts`; `forms`; `percent`.

mod forms;
mod parts;
mod percent;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use aho_corasick::{AhoCorasick, AhoCorasickKind};

use self::forms::{forms, passwords};
use self::parts::Parts;
use self::percent::Found;

/// Replaces a secret.
const MASK: &[u8] = b"***";

/// Replaces secrets in a stream of bytes. By default, there are no secrets.
#[derive(Clone, Default)]
pub struct Masker {
    patterns: Option<Arc<Patterns>>,
    stream: Stream,
}

struct Patterns {
    parts: Parts,
    /// The forms of the values, and then those of their passwords.
    whole: AhoCorasick,
    /// The number of the former.
    of_values: usize,
}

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
        let [mut of_values, mut of_passwords, mut all] = [const { BTreeSet::new() }; 3];
        for value in values {
            of_values.extend(forms(value));
            for password in passwords(value) {
                all.extend(forms(&password));
                // In `mlflow:mlflow@host`, it is an ordinary word, which many files have.
                if value.matches(&password).count() < 2 {
                    of_passwords.extend(forms(&password));
                }
            }
        }
        if of_values.is_empty() {
            return Ok(Self::default());
        }
        all.extend(of_values.iter().cloned());
        let whole = AhoCorasick::builder()
            .kind(Some(AhoCorasickKind::ContiguousNFA))
            .build(of_values.iter().chain(&of_passwords));
        let patterns = Patterns {
            parts: Parts::new(&all),
            whole: whole.map_err(|error| error.to_string())?,
            of_values: of_values.len(),
        };
        Ok(Self {
            patterns: Some(Arc::new(patterns)),
            stream: Stream::default(),
        })
    }

    /// Takes the next bytes of a log, and returns those that can be shown now. Bytes that may be the
    /// beginning of a secret are held back.
    pub fn push<'b>(&mut self, bytes: &'b [u8]) -> Cow<'b, [u8]> {
        let Some(patterns) = &self.patterns else {
            return bytes.into();
        };
        let stream = &mut self.stream;
        stream.held.extend_from_slice(bytes);
        let found = percent::search(&stream.held, &|it| patterns.parts.find(it));
        stream.hidden.extend(found.ranges);
        stream.release(found.open).into()
    }

    /// Returns the bytes that were held back, at the end of the stream.
    pub fn finish(&mut self) -> Vec<u8> {
        self.stream.release(self.stream.held.len())
    }

    /// Hides the secrets and their parts in a message. The stream must not have begun.
    pub fn mask(&self, text: &str) -> String {
        let mut stream = self.clone();
        let mut masked = stream.push(text.as_bytes()).into_owned();
        masked.extend(stream.finish());
        String::from_utf8_lossy(&masked).into_owned()
    }

    /// Hides only the values, in a text that programs read.
    pub fn mask_values(&self, text: &str) -> String {
        let masked = replace(text.as_bytes(), self.find_whole(text.as_bytes(), false));
        String::from_utf8_lossy(&masked).into_owned()
    }

    /// Hides the values and their passwords in a file, which may not be a text.
    pub fn mask_file(&self, bytes: &[u8]) -> Vec<u8> {
        replace(bytes, self.find_whole(bytes, true))
    }

    pub fn has_value(&self, text: &str) -> bool {
        !self.find_whole(text.as_bytes(), false).is_empty()
    }

    /// Returns whether a file has a value, or a password within one.
    pub fn is_in_file(&self, bytes: &[u8]) -> bool {
        !self.find_whole(bytes, true).is_empty()
    }

    fn find_whole(&self, text: &[u8], with_passwords: bool) -> Vec<Range<usize>> {
        let Some(patterns) = &self.patterns else {
            return Vec::new();
        };
        let find = |text: &[u8]| {
            let mut found = Found::default();
            // That search is much faster, and its ranges cover each form.
            for part in patterns.parts.find(text).ranges {
                let input = aho_corasick::Input::new(text).range(part);
                let matches = patterns.whole.find_overlapping_iter(input);
                let matches = matches
                    .filter(|it| with_passwords || it.pattern().as_usize() < patterns.of_values);
                found.ranges.extend(matches.map(|it| it.range()));
            }
            found
        };
        percent::search(text, &find).ranges
    }
}

fn replace(text: &[u8], hidden: Vec<Range<usize>>) -> Vec<u8> {
    let mut stream = Stream {
        held: text.to_vec(),
        hidden,
        masked: false,
    };
    stream.release(text.len())
}

/// The position in a stream.
#[derive(Clone, Default)]
struct Stream {
    /// Bytes that were not returned yet.
    held: Vec<u8>,
    /// The parts of `held` that belong to a secret. They may overlap.
    hidden: Vec<Range<usize>>,
    /// Whether the last byte that was returned belongs to a mask.
    masked: bool,
}

impl Stream {
    /// Returns the first `count` bytes of `held`, with a mask for each hidden part.
    fn release(&mut self, count: usize) -> Vec<u8> {
        if self.hidden.is_empty() {
            self.masked &= count == 0;
            let rest = self.held.split_off(count);
            return std::mem::replace(&mut self.held, rest);
        }
        self.hidden.sort_unstable_by_key(|part| part.start);
        let mut text = Vec::with_capacity(count);
        let mut at = 0;
        for part in &self.hidden {
            let (start, end) = (part.start.min(count), part.end.min(count));
            if start > at {
                text.extend_from_slice(&self.held[at..start]);
                self.masked = false;
            }
            if end > start.max(at) && !std::mem::replace(&mut self.masked, true) {
                text.extend_from_slice(MASK);
            }
            at = at.max(end);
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
    use base64::Engine;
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
    fn bytes_of_python_and_fields_of_csv_are_hidden() {
        let masker = masker(&["Grüße\"27"]);
        assert_eq!(masker.mask(r#"b'Gr\xc3\xbc\xc3\x9fe"27'"#), "b'***'");
        assert!(masker.is_in_file(r#"ada,"Grüße""27""#.as_bytes()));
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

    #[test]
    fn a_password_within_a_value_is_hidden_but_is_no_value() {
        for value in [
            "postgresql://ml:Fin%2Fch7@db.invalid/shop",
            "postgresql://ml:Fin/ch7@db.invalid/a@b",
            "redis://:Fin%2fch7@cache:6379",
            "ml:Fin/ch7@tcp(db:3306)/shop",
            "ml:Fin/ch7",
            "jdbc:mysql://db/shop?password=Fin%2Fch7&user=ml",
            "host=db password='Fin/ch7' user=ml",
            "Server=db;PWD={Fin/ch7};UID=ml",
            "Server=db;Password=Fin/ch7;UID=ml",
            r#"{"user": "ml", "db_password": "Fin\/ch7"}"#,
            "user: ml\npassword: Fin/ch7\n",
        ] {
            let masker = masker(&[value]);
            assert_eq!(masker.mask("as <Fin/ch7>"), "as <***>", "{value}");
            assert_eq!(masker.mask_file(b"<Fin%2Fch7>"), b"<***>", "{value}");
            assert!(!masker.has_value("as <Fin/ch7>"), "{value}");
        }
    }

    #[test]
    fn harmless_parts_are_hidden_only_in_messages() {
        let masker = masker(&["postgresql://mlflow:mlflow@warehouse.example.org:5432/shop"]);
        let text = "mlflow on warehouse.example.org, port 5432";
        assert_eq!(masker.mask(text), "*** on ***, port 5432");
        assert_eq!(masker.mask_values(text), text);
        assert_eq!(masker.mask_file(text.as_bytes()), text.as_bytes());
    }

    #[test]
    fn a_key_with_many_lines_delays_no_line_of_a_log() {
        let key = "{\n                  \"key\": \"MIIEvQIBADANBgkqhkiG9w0B\",\n  \"ü\": 1\n}";
        let mut masker = masker(&[key]);
        assert_eq!(masker.mask(key), "***");
        assert!(masker.has_value(r#"\"\u00fc\": 1"#));
        for line in ["a,\n", "loss 1\n", "                    indented\n"] {
            assert_eq!(&*masker.push(line.as_bytes()), line.as_bytes());
        }
    }

    /// Encodes the bytes that are not `safe`, as the libraries of different languages do.
    fn quoted(text: &str, (safe, is_lower, has_plus): (&str, bool, bool)) -> String {
        let quote = |byte: u8| match char::from(byte) {
            ' ' if has_plus => "+".to_owned(),
            it if it.is_ascii_alphanumeric() || safe.contains(it) => it.to_string(),
            _ if is_lower => format!("%{byte:02x}"),
            _ => format!("%{byte:02X}"),
        };
        text.bytes().map(quote).collect()
    }

    proptest! {
        #[test]
        fn no_cut_or_encoded_secret_passes(
            value in "[a-zA-Z0-9][a-zA-Z0-9/+=@:&!~ é%]{4,60}[a-zA-Z0-9]",
            (start, length) in (0_usize..60, parts::PART_BYTES..60),
            style in ("[/@:!~=]{0,3}", any::<bool>(), any::<bool>()),
            (indent, sizes) in (0_usize..20, prop::collection::vec(1_usize..40, 1..8)),
        ) {
            let style = (&*style.0, style.1, style.2);
            let cut = |text: &str| {
                let characters = Vec::from_iter(text.chars());
                let start = start.min(characters.len().saturating_sub(length));
                String::from_iter(characters.iter().skip(start).take(length))
            };
            let (once, twice) = (quoted(&value, style), |it| quoted(it, ("", false, false)));
            let whole = [value.clone(), once.clone(), twice(&once)];
            let encoded = STANDARD.encode(&value);
            let encoded = cut(&encoded[..8 * value.len() / 6]);
            let cuts = [cut(&value), quoted(&cut(&value), style), quoted(&encoded, style), encoded];
            let address = format!("postgresql://ml:{}@db/shop", quoted(&value, ("", style.1, false)));
            for secret in [&value, &address] {
                let masker = masker(&[secret]);
                for shown in whole.iter().chain(&cuts) {
                    let around = |it| format!("{}<{it}>\n", "#".repeat(indent));
                    let (text, expected) = (around(shown.as_str()), around("***"));
                    prop_assert_eq!(&masker.mask(&text), &expected, "{} of {}", shown, secret);
                    prop_assert_eq!(in_pieces(&masker, text.as_bytes(), &sizes), expected.as_bytes());
                    prop_assert!(secret != &value || !whole.contains(shown) || masker.has_value(&text));
                }
                prop_assert!(!masker.has_value(&value[1..]));
            }
        }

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
