//! Compares what a step has left after faults with what it has left in the rehearsals. Everything here is pure.

use std::collections::BTreeSet;

use serde_json::Value;

use super::results::{Curve, Left};
use crate::history::verdicts::Likeness;

/// A longer value is cut in a message.
const SHOWN_CHARACTERS: usize = 160;
/// Ends the text that stands for a file or folder that is too large to open.
pub(super) const ONLY_DIGESTS: &str = "only digests are compared";

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Comparison {
    /// The number of equal values, files and curves.
    pub(super) same: usize,
    /// A sentence for each.
    pub(super) differences: Vec<String>,
    /// The names of those that differ between the rehearsals.
    pub(super) unstable: Vec<String>,
    /// The comparable metrics, each with the first step at which it differs.
    pub(super) curves: Vec<(String, Option<i64>)>,
}

/// Removes the curves, outputs, files and fields that have one of these names in their path.
pub(super) fn ignore(left: &mut Left, names: &[String]) {
    fn remove(value: &mut Value, path: &str, is_ignored: &impl Fn(&str) -> bool) {
        if let Value::Object(fields) = value {
            fields.retain(|key, inner| {
                let path = inner_path(path, key);
                remove(inner, &path, is_ignored);
                !is_ignored(&path)
            });
        }
    }
    let is_ignored = |path: &str| {
        let has_name = |name: &String| format!("/{path}/").contains(&format!("/{name}/"));
        names.iter().any(has_name)
    };
    left.curves.retain(|name, _| !is_ignored(name));
    remove(&mut left.outputs, "", &is_ignored);
}

/// Types and wrappers are not part of a path.
fn inner_path(path: &str, key: &str) -> String {
    match key.starts_with(['(', '$']) {
        true => path.to_owned(),
        false => format!("{path}/{key}"),
    }
}

impl Comparison {
    pub(super) fn of(rehearsals: &[Left], disturbed: &Left) -> Self {
        let mut comparison = Self::default();
        let Some(first) = rehearsals.first() else {
            return comparison;
        };
        for (name, expected) in &first.curves {
            let others = Vec::from_iter(rehearsals.iter().map(|it| it.curves.get(name)));
            if others
                .iter()
                .any(|it| it.is_none_or(|it| first_difference(expected, it).is_some()))
            {
                comparison.unstable.push(format!("the curve {name}"));
            } else if let Some(found) = disturbed.curves.get(name) {
                comparison.add_curve(name, expected, found);
            }
        }
        if disturbed.has_succeeded && rehearsals.iter().all(|it| it.has_succeeded) {
            let outputs = Vec::from_iter(rehearsals.iter().map(|it| Some(&it.outputs)));
            comparison.add_value("", &outputs, Some(&disturbed.outputs));
        }
        comparison
    }

    fn add_curve(&mut self, name: &str, expected: &Curve, found: &Curve) {
        let difference = first_difference(expected, found);
        self.curves.push((name.to_owned(), difference));
        match difference {
            None => self.same += usize::from(found.keys().any(|it| expected.contains_key(it))),
            Some(step) => self.differences.push(format!(
                "the curve {name} differs from step {step} on: {} instead of {}",
                found[&step], expected[&step]
            )),
        }
    }

    fn add_value(&mut self, path: &str, rehearsals: &[Option<&Value>], found: Option<&Value>) {
        let objects = Option::<Vec<_>>::from_iter(rehearsals.iter().map(|it| (*it)?.as_object()));
        if let (Some(objects), Some(Value::Object(found))) = (objects, found) {
            // A further file after a fault is not a wrong result.
            for key in BTreeSet::from_iter(objects.iter().flat_map(|it| it.keys())) {
                let inner = Vec::from_iter(objects.iter().map(|it| it.get(key)));
                self.add_value(&inner_path(path, key), &inner, found.get(key));
            }
            return;
        }
        let mut name = format!("the output {}", path.trim_start_matches('/'));
        if found
            .and_then(Value::as_str)
            .is_some_and(|it| it.ends_with(ONLY_DIGESTS))
        {
            name = format!("{name} (too large to open, so {ONLY_DIGESTS})");
        }
        // One item of a list that differs by chance makes all its items doubtful.
        match (rehearsals.first().copied().flatten(), found) {
            _ if rehearsals.windows(2).any(|it| it[0] != it[1]) => self.unstable.push(name),
            (Some(expected), Some(found)) if expected == found => {
                self.same += usize::from(!found.is_null())
            }
            (Some(expected), Some(found)) => {
                let [found, expected] = [found, expected].map(Value::to_string);
                let is_short = |it: &String| it.chars().count() <= SHOWN_CHARACTERS;
                let is_digest = |it: &String| it.contains("\"sha256:");
                self.differences.push(
                    match [&found, &expected]
                        .iter()
                        .all(|it| is_short(it) && !is_digest(it))
                    {
                        true => format!("{name} differs: {found} instead of {expected}"),
                        false => format!("{name} differs"),
                    },
                );
            }
            (_, None) => self
                .differences
                .push(format!("{name} differs: it is missing")),
            (None, _) => {}
        }
    }

    pub(super) fn likeness(&self) -> Likeness {
        match (self.differences.len(), self.same, self.unstable.len()) {
            (1.., ..) => Likeness::Differs,
            (0, 0, 0) => Likeness::Nothing,
            (0, _, 0) => Likeness::Same,
            // A counter of epochs beside random weights shows nothing.
            (0, same, unstable) if same <= unstable => Likeness::NotComparable,
            _ => Likeness::PartlySame,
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
        Left {
            has_succeeded: true,
            outputs,
            curves: [("loss".to_owned(), (1..).zip(loss.iter().copied()).collect())].into(),
            ..Left::default()
        }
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
            found.differences,
            ["the output result/weight differs: 2.5 instead of 1.5"]
        );
        assert_eq!(found.unstable, ["the output result/seconds"]);
    }

    #[test]
    fn curve_names_its_first_other_point() {
        let run = |loss: &[f64]| left(json!({}), loss);
        let rehearsals = [run(&[f64::NAN, 2.0, 1.0]), run(&[f64::NAN, 2.0, 1.0])];
        let found = Comparison::of(&rehearsals, &run(&[f64::NAN, 2.5, 1.5]));
        assert_eq!(
            found.differences,
            ["the curve loss differs from step 2 on: 2.5 instead of 2"]
        );
        assert_eq!(
            Comparison::of(&rehearsals, &run(&[f64::NAN, 2.0])).likeness(),
            Likeness::Same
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
    fn ignored_names_are_whole_parts_of_a_path() {
        let outputs = json!({"out/a.pt": {"config": {"mode": 1, "model": 2}, "mode": 3}});
        let mut found = left(outputs, &[1.0]);
        ignore(&mut found, &["config/mode", "loss"].map(str::to_owned));
        let rest = json!({"out/a.pt": {"config": {"model": 2}, "mode": 3}});
        assert!(found.outputs == rest && found.curves.is_empty());
    }

    #[test]
    fn missing_file_differs() {
        let whole = left(json!({"files": {"best.pt": 1, "last.pt": 2}}), &[]);
        let found = Comparison::of(
            &[whole.clone(), whole],
            &left(json!({"files": {"last.pt": 2}}), &[]),
        );
        assert_eq!(
            found.differences,
            ["the output files/best.pt differs: it is missing"]
        );
    }
}
