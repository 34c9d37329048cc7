//! Compares what a step has left after faults with what it has left in the rehearsals. Each result is equal, different or unclear.

use std::collections::BTreeSet;

use serde_json::Value;

use super::ignored::inner_name;
use super::results::{Curve, Left};
use super::saves::without_numbers;
use super::stored::{self, CONTENT, Lines, Numbers, PATH, ROUNDING, Stored};
use crate::history::verdicts::Likeness;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Comparison {
    /// The number of equal values, files and curves.
    pub(super) same: usize,
    pub(super) differences: Vec<Difference>,
    pub(super) unclear: Vec<Unclear>,
    /// The comparable metrics, each with the first step at which it differs.
    pub(super) curves: Vec<(String, Option<i64>)>,
    /// The values of `--ignore` that have left something out.
    pub(super) ignored: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Difference {
    pub(super) text: String,
    pub(super) evidence: Evidence,
    pub(super) files: Option<Files>,
}

/// The paths of a file without a fault, and after faults.
pub(super) type Files = [String; 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    Curve,
    Value,
    /// A string in a value, like a name.
    Name,
    Missing,
    Text(Lines),
}

/// A result that was not compared.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Unclear {
    /// Like `the curve loss`.
    pub(super) title: String,
    /// The value of `--ignore` that leaves it out. Empty: there is none.
    pub(super) name: String,
    pub(super) why: Why,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Why {
    /// It differs between the rehearsals.
    Random,
    /// The order of the steps has decided which of them succeed.
    OtherWinners,
    /// The run with faults has no point of this curve at the usual steps.
    NoPoints,
    /// It differs after faults, but that proves nothing. The text shows how.
    Unreadable(String, Option<Files>),
}

impl Comparison {
    pub(super) fn of(rehearsals: &[Left], disturbed: &Left) -> Self {
        let mut comparison = Self::default();
        let Some(first) = rehearsals.first() else {
            return comparison;
        };
        for (name, expected) in &first.curves {
            let mut others = rehearsals.iter().map(|it| it.curves.get(name));
            let found = disturbed.curves.get(name);
            let why = match found.filter(|it| it.keys().any(|step| expected.contains_key(step))) {
                _ if others
                    .any(|it| it.is_none_or(|it| first_difference(expected, it).is_some())) =>
                {
                    Why::Random
                }
                Some(found) => {
                    comparison.add_curve(name, expected, found);
                    continue;
                }
                None => Why::NoPoints,
            };
            let (title, name) = (format!("the curve {name}"), name.clone());
            comparison.unclear.push(Unclear { title, name, why });
        }
        if disturbed.has_succeeded && rehearsals.iter().all(|it| it.has_succeeded) {
            let outputs = Vec::from_iter(rehearsals.iter().map(|it| Some(&it.outputs)));
            comparison.add_value("", &outputs, Some(&disturbed.outputs), None);
        }
        comparison
    }

    fn add_curve(&mut self, name: &str, expected: &Curve, found: &Curve) {
        let difference = first_difference(expected, found);
        self.curves.push((name.to_owned(), difference));
        let Some(step) = difference else {
            self.same += 1;
            return;
        };
        let title = format!("the curve {name}");
        let text = format!(
            "from step {step} on: {} instead of {}",
            found[&step], expected[&step]
        );
        let mut numbers = Numbers::default();
        for (step, expected) in expected {
            found
                .get(step)
                .into_iter()
                .for_each(|it| numbers.add(*expected, *it));
        }
        match numbers.is_significant {
            true => self.differences.push(Difference {
                text: format!("{title} differs {text}"),
                evidence: Evidence::Curve,
                files: None,
            }),
            false => self.unclear.push(Unclear {
                title,
                name: name.to_owned(),
                why: Why::Unreadable(format!("{text}, {ROUNDING}"), None),
            }),
        }
    }

    /// `files` are the versions of the file that has this value.
    fn add_value(
        &mut self,
        name: &str,
        rehearsals: &[Option<&Value>],
        found: Option<&Value>,
        files: Option<&Files>,
    ) {
        let fields = |value: Option<&'_ Value>| {
            value.is_some_and(|it| it.is_object() && Stored::of(it).is_none())
        };
        let expected = rehearsals.first().copied().flatten();
        if fields(found) && rehearsals.iter().all(|it| fields(*it)) {
            let own = expected.zip(found).and_then(|(a, b)| files_of(a, b));
            // A further file after a fault is not a wrong result.
            let objects = rehearsals.iter().filter_map(|it| (*it)?.as_object());
            let keys = BTreeSet::from_iter(objects.flat_map(|it| it.keys()));
            for key in keys.into_iter().filter(|it| *it != PATH) {
                let inner = Vec::from_iter(rehearsals.iter().map(|it| (*it)?.get(key)));
                let found = found.and_then(|it| it.get(key));
                self.add_value(
                    &inner_name(name, key),
                    &inner,
                    found,
                    own.as_ref().or(files),
                );
            }
            return;
        }
        let title = format!("the output {name}");
        let stable = Option::<Vec<_>>::from_iter(rehearsals.iter().copied());
        // One item of a list that differs by chance makes all its items doubtful.
        let is_stable = |all: &Vec<&Value>| {
            all.iter()
                .skip(1)
                .all(|it| Gap::of(name, all[0], it).is_none())
        };
        let Some(expected) = expected.filter(|_| stable.as_ref().is_some_and(is_stable)) else {
            // A name that only some runs have often contains a time.
            let name = stable.map_or_else(|| without_numbers(name), |_| name.to_owned());
            let (title, why) = (format!("the output {name}"), Why::Random);
            return self.unclear.push(Unclear { title, name, why });
        };
        let gap = match found {
            Some(found) => Gap::of(
                &(name.to_owned() + files.map_or("", ending)),
                expected,
                found,
            ),
            None => Some(Gap::new(
                Some(Evidence::Missing),
                "it is missing".to_owned(),
            )),
        };
        let Some(gap) = gap else {
            self.same += usize::from(!expected.is_null());
            return;
        };
        let files = gap.files.or(files.cloned());
        match gap.evidence {
            Some(evidence) => self.differences.push(Difference {
                text: format!("{title} differs: {}", gap.text),
                evidence,
                files,
            }),
            None => self.unclear.push(Unclear {
                title,
                name: name.to_owned(),
                why: Why::Unreadable(gap.text, files),
            }),
        }
    }

    pub(super) fn random(&self) -> impl Iterator<Item = &Unclear> {
        let all = self.unclear.iter();
        all.filter(|it| matches!(it.why, Why::Random | Why::OtherWinners))
    }

    pub(super) fn is_equal_where_stable(&self) -> bool {
        self.differences.is_empty() && self.unclear.len() == self.random().count()
    }

    /// Both forms of an unclear result give the verdict "unclear".
    pub(super) fn likeness(&self) -> Likeness {
        match (self.differences.len(), self.same, self.unclear.len()) {
            (1.., ..) => Likeness::Differs,
            (0, 0, 0) => Likeness::Nothing,
            (0, _, 0) => Likeness::Same,
            (0, same, _) if (same.max(1)..).contains(&self.random().count()) => {
                Likeness::NotComparable
            }
            _ => Likeness::PartlySame,
        }
    }
}

fn files_of(expected: &Value, found: &Value) -> Option<Files> {
    let path = |it: &Value| Some(it.get(PATH)?.as_str()?.to_owned());
    Some([path(expected)?, path(found)?])
}

/// Returns the name of the file, after a slash.
fn ending([path, _]: &Files) -> &str {
    &path[path.rfind('/').unwrap_or(0)..]
}

/// How two values differ.
struct Gap {
    /// `None`: the difference proves nothing.
    evidence: Option<Evidence>,
    text: String,
    files: Option<Files>,
}

impl Gap {
    fn new(evidence: Option<Evidence>, text: String) -> Self {
        let files = None;
        Self {
            evidence,
            text,
            files,
        }
    }

    /// `None`: they are equal.
    fn of(name: &str, expected: &Value, found: &Value) -> Option<Self> {
        if expected == found {
            return None;
        }
        let mut walk = Walk {
            name: name.to_owned(),
            ..Walk::default()
        };
        walk.add(expected, found);
        // The other numbers beside an array are its shape.
        let numbers = match walk.arrays.different > 0 && !walk.numbers.is_significant {
            true => std::mem::take(&mut walk.arrays),
            false => std::mem::take(&mut walk.numbers),
        };
        let text = match expected.is_number() {
            true => format!("{found} instead of {expected}"),
            false => numbers.to_string(),
        };
        if numbers.is_significant {
            walk.find(Some(Evidence::Value), text);
        } else if numbers.different > 0 {
            walk.find(None, format!("{text}, {ROUNDING}"));
        }
        let files = walk.files;
        walk.gap.map(|gap| Self { files, ..gap })
    }
}

/// Visits all parts of two values.
#[derive(Default)]
struct Walk {
    /// That of the result, followed by that of the file which is being compared.
    name: String,
    /// The first difference that is not between numbers. One with evidence replaces one without.
    gap: Option<Gap>,
    numbers: Numbers,
    arrays: Numbers,
    /// The first file that differs.
    files: Option<Files>,
}

impl Walk {
    fn find(&mut self, evidence: Option<Evidence>, text: String) {
        if self
            .gap
            .as_ref()
            .is_none_or(|it| it.evidence.is_none() && evidence.is_some())
        {
            self.gap = Some(Gap::new(evidence, text));
        }
    }

    fn add(&mut self, expected: &Value, found: &Value) {
        if let Some(files) = files_of(expected, found) {
            let outer = self.name.len();
            self.name += ending(&files);
            if expected[CONTENT] != found[CONTENT] {
                self.files.get_or_insert(files);
            }
            self.add(&expected[CONTENT], &found[CONTENT]);
            return self.name.truncate(outer);
        }
        let (a, b) = (Stored::of(expected), Stored::of(found));
        if a.is_some() || b.is_some() {
            return self.add_stored(expected == found, a, b);
        }
        let different = Some(Evidence::Value);
        match (expected, found) {
            (Value::Number(a), Value::Number(b)) if a == b || a.as_f64() != b.as_f64() => {
                self.numbers
                    .add(a.as_f64().unwrap_or(0.0), b.as_f64().unwrap_or(0.0));
            }
            (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
                a.iter().zip(b).for_each(|(a, b)| self.add(a, b));
            }
            (Value::Array(a), Value::Array(b)) => {
                self.find(
                    different,
                    format!("a list has {} items instead of {}", b.len(), a.len()),
                );
            }
            (Value::Object(a), Value::Object(b))
                if a.len() == b.len() && a.keys().all(|it| b.contains_key(it)) =>
            {
                a.iter().for_each(|(key, a)| self.add(a, &b[key]));
            }
            _ if expected == found => {}
            _ => {
                let is_name = expected.is_string() && found.is_string();
                let evidence = if is_name {
                    Some(Evidence::Name)
                } else {
                    different
                };
                let [found, expected] = [found, expected].map(|it| stored::shown(&it.to_string()));
                self.find(evidence, format!("{found} instead of {expected}"));
            }
        }
    }

    fn add_stored(&mut self, is_equal: bool, expected: Option<Stored>, found: Option<Stored>) {
        let different = Some(Evidence::Value);
        match (expected, found) {
            (
                Some(Stored::Array { kind, file }),
                Some(Stored::Array {
                    kind: other,
                    file: found,
                }),
            ) => {
                if (kind != other || !self.arrays.add_arrays(&kind, &file, &found)) && !is_equal {
                    self.find(
                        different,
                        "an array has another length, type or content".to_owned(),
                    );
                }
            }
            _ if is_equal => {}
            (Some(Stored::Text(expected)), Some(Stored::Text(found))) => {
                match stored::text_difference(&expected, &found) {
                    Some((lines, text)) if stored::may_be_log(&self.name, lines) => {
                        self.find(
                            None,
                            format!("{text}, which may be a message of the restart"),
                        );
                    }
                    Some((lines, text)) => self.find(Some(Evidence::Text(lines)), text),
                    None => {}
                }
            }
            (_, Some(Stored::Different(lines))) => {
                self.find(
                    different,
                    format!("the command of --compare exits with 1{lines}"),
                );
            }
            (Some(Stored::Large(_)), Some(Stored::Large(_))) => {
                self.find(
                    None,
                    "its digest differs, and it is too large to open".to_owned(),
                );
            }
            (Some(Stored::Bytes(_)), Some(Stored::Bytes(_))) => {
                self.find(
                    None,
                    "its bytes differ, but the test cannot read their format".to_owned(),
                );
            }
            _ => self.find(different, "it has another format".to_owned()),
        }
    }
}

/// Returns the first step that has another value in each curve. The values of a lost attempt may be missing.
fn first_difference(one: &Curve, other: &Curve) -> Option<i64> {
    let differs = |a: &f64, b: &f64| a != b && !(a.is_nan() && b.is_nan());
    let mut steps = one
        .iter()
        .filter(|(step, a)| other.get(step).is_some_and(|b| differs(a, b)));
    steps.next().map(|(step, _)| *step)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn left(outputs: Value, loss: &[f64]) -> Left {
        let curve = Curve::from_iter((1..).zip(loss.iter().copied()));
        Left {
            has_succeeded: true,
            outputs,
            curves: (!loss.is_empty())
                .then(|| ("loss".to_owned(), curve))
                .into_iter()
                .collect(),
            ..Left::default()
        }
    }

    fn texts(comparison: &Comparison) -> Vec<&str> {
        Vec::from_iter(comparison.differences.iter().map(|it| it.text.as_str()))
    }

    /// Compares outputs with those of two equal rehearsals.
    fn compared(usual: Value, disturbed: Value) -> Comparison {
        let usual = left(usual, &[]);
        Comparison::of(&[usual.clone(), usual], &left(disturbed, &[]))
    }

    #[test]
    fn stable_value_differs_beside_an_unstable_one() {
        let run = |weight, seconds| {
            left(
                json!({"result": {"weight": weight, "seconds": seconds}}),
                &[],
            )
        };
        let found = Comparison::of(&[run(1.5, 7), run(1.5, 8)], &run(2.5, 9));
        assert_eq!(
            texts(&found),
            ["the output result/weight differs: 2.5 instead of 1.5"]
        );
        assert_eq!(
            Vec::from_iter(found.random().map(|it| &it.name)),
            ["result/seconds"]
        );
    }

    #[test]
    fn curve_names_its_first_other_point() {
        let run = |loss: &[f64]| left(json!({}), loss);
        let rehearsals = [run(&[f64::NAN, 2.0, 1.0]), run(&[f64::NAN, 2.0, 1.0])];
        let found = Comparison::of(&rehearsals, &run(&[f64::NAN, 2.5, 1.5]));
        assert_eq!(
            texts(&found),
            ["the curve loss differs from step 2 on: 2.5 instead of 2"]
        );
        assert_eq!(
            Comparison::of(&rehearsals, &run(&[f64::NAN, 2.0])).likeness(),
            Likeness::Same
        );
        assert_eq!(
            Comparison::of(&rehearsals, &run(&[])).unclear[0].why,
            Why::NoPoints
        );
    }

    #[test]
    fn what_differs_without_a_fault_is_not_comparable() {
        let run =
            |file: &str, loss| left(json!({"files": {file: 1}, "guesses": [0, loss]}), &[loss]);
        let found = Comparison::of(&[run("a", 1.0), run("b", 2.0)], &run("c", 3.0));
        assert_eq!(found.likeness(), Likeness::NotComparable);
    }

    #[test]
    fn counter_beside_random_weights_is_not_comparable() {
        let run = |weight| left(json!({"epoch": 6, "weight": weight}), &[]);
        let found = Comparison::of(&[run(1.5), run(2.5)], &run(3.5));
        assert_eq!(found.likeness(), Likeness::NotComparable);
    }

    #[test]
    fn missing_file_differs() {
        let whole = json!({"files": {"best.pt": 1, "last.pt": 2}});
        let found = compared(whole, json!({"files": {"last.pt": 2}}));
        assert_eq!(
            texts(&found),
            ["the output files/best.pt differs: it is missing"]
        );
    }

    #[test]
    fn list_states_the_size_of_its_difference() {
        let found = compared(
            json!({"w": [[1, 2], [3, 4]]}),
            json!({"w": [[1, 2.5], [3, 2]]}),
        );
        assert_eq!(
            texts(&found),
            ["the output w differs: 2 of 4 numbers, by up to 2.00e0"]
        );
    }

    #[test]
    fn difference_in_the_last_digit_is_unclear() {
        let found = compared(json!({"loss": 0.3}), json!({"loss": 0.1 + 0.2}));
        assert!(found.differences.is_empty() && found.unclear.len() == 1);
    }

    #[test]
    fn other_bytes_prove_nothing_but_hide_no_number() {
        let model = |bytes: &str, rate| json!({"model": [Stored::Bytes(bytes.to_owned()), rate]});
        let found = compared(model("a", 1), model("b", 1));
        assert!(
            found.differences.is_empty() && matches!(found.unclear[0].why, Why::Unreadable(..))
        );
        assert_eq!(
            compared(model("a", 1), model("b", 2)).likeness(),
            Likeness::Differs
        );
    }
}
