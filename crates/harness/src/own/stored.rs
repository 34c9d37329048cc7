//! The forms that an opened file has in an output, and how two texts or arrays differ. The functions read files.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use meson_core::text::without_middle;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The keys of an opened file: where it is on this machine, and what it contains.
pub(super) const PATH: &str = "(file)";
pub(super) const CONTENT: &str = "(content)";
/// A longer line or value is cut in a message.
const SHOWN_BYTES: usize = 160;
const TABLES: [&str; 4] = ["csv", "tsv", "jsonl", "ndjson"];

/// Content that is compared as a whole.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Stored {
    #[serde(rename = "(text)")]
    Text(PathBuf),
    /// Its `kind` is a type of numpy, like `f4`. The file has only the numbers.
    #[serde(rename = "(array)")]
    Array { kind: String, file: PathBuf },
    /// The digest of bytes in an unknown format.
    #[serde(rename = "(bytes)")]
    Bytes(String),
    /// The digest of a file or folder that is too large to open.
    #[serde(rename = "(large)")]
    Large(String),
    /// The user's command has found a difference, and has printed this.
    #[serde(rename = "(different)")]
    Different(String),
}

impl Stored {
    pub(super) fn of(value: &Value) -> Option<Self> {
        Self::deserialize(value.as_object().filter(|it| it.len() == 1)?).ok()
    }

    pub(super) fn value(self) -> Value {
        json!(self)
    }
}

pub(super) fn shown(text: &str) -> String {
    without_middle(text, SHOWN_BYTES).into_owned()
}

/// How a text after faults differs from the one without a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lines {
    /// It has all lines, and more.
    Added,
    /// It has only the last lines, and maybe the first one.
    Lost,
    Changed,
}

/// Returns the first line that differs.
pub(super) fn text_difference(expected: &Path, found: &Path) -> Option<(Lines, String)> {
    let [expected, found] = [expected, found].map(|it| fs::read(it).unwrap_or_default());
    let [expected, found] = [&expected, &found].map(|it| String::from_utf8_lossy(it));
    let [expected, found] = [&expected, &found].map(|it| Vec::from_iter(it.split_inclusive('\n')));
    let index = (0..=expected.len()).find(|it| expected.get(*it) != found.get(*it))?;
    let is_within = |part: &[&str], all: &[&str]| {
        let mut all = all.iter();
        part.iter().all(|line| all.any(|it| it == line))
    };
    let lines = match () {
        () if is_within(&expected, &found) => Lines::Added,
        () if is_within(&found, &expected) => Lines::Lost,
        () => Lines::Changed,
    };
    let line = |all: &[&str]| match all.get(index) {
        Some(line) => format!("{:?}", shown(line.trim_end_matches('\n'))),
        None => "the end of the file".to_owned(),
    };
    let (number, found, expected) = (index + 1, line(&found), line(&expected));
    Some((
        lines,
        format!("line {number} is {found} instead of {expected}"),
    ))
}

/// Returns whether this difference in the text with this name can come from the messages of a restart.
pub(super) fn may_be_log(name: &str, lines: Lines) -> bool {
    let mut words = name.split(|it: char| !it.is_alphanumeric());
    let is_table = name
        .rsplit('.')
        .next()
        .is_some_and(|it| TABLES.contains(&it));
    !is_table && (lines == Lines::Added || words.any(|it| ["log", "logs"].contains(&it)))
}

/// Follows a difference in the last digits. Such a result can be equal in two rehearsals by chance.
pub(super) const ROUNDING: &str = "which may be a rounding error of a sum in another order";

pub(super) fn is_rounding(expected: f64, found: f64) -> bool {
    expected.fract() != 0.0
        && (expected - found).abs() <= 1e-13 * expected.abs()
        && expected.is_finite()
}

/// The size of a difference between numbers.
#[derive(Debug, Default)]
pub(super) struct Numbers {
    all: u64,
    pub(super) different: u64,
    largest: f64,
    /// Whether one difference is too large for a rounding error.
    pub(super) is_significant: bool,
    /// The arrays that were compared already. Several tensors can share one.
    known: BTreeMap<(PathBuf, PathBuf), bool>,
}

impl Numbers {
    pub(super) fn add(&mut self, expected: f64, found: f64) {
        self.all += 1;
        if expected != found && !(expected.is_nan() && found.is_nan()) {
            self.different += 1;
            self.is_significant |= !is_rounding(expected, found);
            let distance = (expected - found).abs();
            self.largest = self.largest.max(if distance.is_nan() {
                f64::INFINITY
            } else {
                distance
            });
        }
    }

    /// Returns false if the arrays have different lengths, or no numbers.
    pub(super) fn add_arrays(&mut self, kind: &str, expected: &Path, found: &Path) -> bool {
        let pair = (expected.to_owned(), found.to_owned());
        if !self.known.contains_key(&pair) {
            let is_read = self.read_arrays(kind, expected, found).is_some();
            self.known.insert(pair.clone(), is_read);
        }
        self.known[&pair]
    }

    fn read_arrays(&mut self, kind: &str, expected: &Path, found: &Path) -> Option<()> {
        let (class, size) = kind.split_at(kind.find(|it: char| it.is_ascii_digit())?);
        let size = size.parse().ok().filter(|it| (1..=8).contains(it))?;
        let bytes = fs::metadata(expected).ok()?.len();
        (bytes == fs::metadata(found).ok()?.len()).then_some(())?;
        if expected == found {
            self.all += bytes / size as u64;
            return Some(());
        }
        let mut files = [File::open(expected).ok()?, File::open(found).ok()?].map(BufReader::new);
        for _ in 0..bytes / size as u64 {
            let mut bits = [[0; 8]; 2];
            for (file, bits) in files.iter_mut().zip(&mut bits) {
                file.read_exact(&mut bits[..size]).ok()?;
            }
            let [expected, found] = bits.map(|it| number(class, size, u64::from_le_bytes(it)));
            let before = self.different;
            self.add(expected?, found?);
            // Large integers can be equal as floats.
            if ["i", "u"].contains(&class) && bits[0] != bits[1] {
                (self.different, self.is_significant) = (before + 1, true);
            }
        }
        Some(())
    }
}

fn number(class: &str, size: usize, bits: u64) -> Option<f64> {
    let unused = 64 - 8 * size;
    Some(match (class, size) {
        ("f", 8) => f64::from_bits(bits),
        ("f", 4) => f32::from_bits(bits as u32).into(),
        ("bf", 2) => f32::from_bits((bits as u32) << 16).into(),
        ("f", 2) => {
            let (exponent, fraction) = ((bits >> 10 & 31) as i32, (bits & 1023) as f64 / 1024.0);
            let size = match exponent {
                0 => fraction * 2f64.powi(-14),
                31 if fraction == 0.0 => f64::INFINITY,
                31 => f64::NAN,
                _ => (1.0 + fraction) * 2f64.powi(exponent - 15),
            };
            if bits >> 15 == 0 { size } else { -size }
        }
        ("i", _) => ((bits << unused) as i64 >> unused) as f64,
        ("u" | "b", _) => bits as f64,
        _ => return None,
    })
}

impl fmt::Display for Numbers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            all,
            different,
            largest,
            ..
        } = self;
        write!(f, "{different} of {all} numbers, by up to {largest:.2e}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(contents: [&[u8]; 2]) -> [tempfile::NamedTempFile; 2] {
        contents.map(|content| {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(&file, content).unwrap();
            file
        })
    }

    #[test]
    fn text_names_its_first_other_line() {
        for (found, lines, text) in [
            (
                "a\nagain\nb\n",
                Lines::Added,
                r#"line 2 is "again" instead of "b""#,
            ),
            (
                "a\n",
                Lines::Lost,
                r#"line 2 is the end of the file instead of "b""#,
            ),
            ("c\nb\n", Lines::Changed, r#"line 1 is "c" instead of "a""#),
        ] {
            let [a, b] = files([b"a\nb\n", found.as_bytes()]);
            assert_eq!(
                text_difference(a.path(), b.path()),
                Some((lines, text.to_owned()))
            );
        }
    }

    #[test]
    fn half_floats_have_their_distance() {
        // 1 and 0.5, then 1 and -2.
        let [a, b] = files([&[0, 0x3c, 0, 0x38], &[0, 0x3c, 0, 0xc0]]);
        let mut numbers = Numbers::default();
        assert!(numbers.add_arrays("f2", a.path(), b.path()));
        assert_eq!(numbers.to_string(), "1 of 2 numbers, by up to 2.50e0");
    }
}
