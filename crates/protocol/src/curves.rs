//! Metrics over time. Their values are a hidden stream beside the logs of an attempt, and never pass Raft.
//!
//! The executor also keeps a [`Summary`] of limited size, so that a chart needs no more bytes for a longer training. It has
//! the lowest and the highest value of each range of steps, so no spike gets lost.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::wire;

/// The stream with a line for each value: the step, the name and the value.
pub const METRICS: &str = "metrics";
/// Maximum number of metrics of an attempt. Even with the longest names, their shortest curves fit into a summary.
pub const MAX_METRICS: usize = 10_000;
pub const MAX_NAME_BYTES: usize = 200;
pub const MAX_SUMMARY_BYTES: usize = 4 << 20;
/// Maximum number of ranges in a stored curve.
const STORED_RANGES: usize = 256;
/// The widest ranges have the negative steps and the other ones.
const FEWEST_RANGES: usize = 2;
/// The number of ranges in a chart.
const SHOWN_RANGES: i128 = 100;

/// A step and its value.
pub type Point = (i64, f64);

/// Parses a line of [`METRICS`]. The name can contain spaces.
pub fn parse_line(line: &str) -> Option<(&str, Point)> {
    let (step, rest) = line.trim().split_once(char::is_whitespace)?;
    let (name, value) = rest.rsplit_once(char::is_whitespace)?;
    let name = Some(name.trim()).filter(|it| !it.is_empty())?;
    Some((name, (step.parse().ok()?, value.parse().ok()?)))
}

/// The curves of one attempt, by the name of the metric.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Summary(pub BTreeMap<String, Curve>);

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Curve {
    /// Each range has two to the power of this many steps.
    width: u32,
    /// The lowest and the highest point of each range, by its number.
    ranges: BTreeMap<i64, (Point, Point)>,
    /// The lowest step.
    pub first_step: i64,
    /// The newest point. Its value may be NaN.
    pub last: Point,
    /// The number of values, and of those that are NaN or infinite.
    pub values: u64,
    pub not_finite: u64,
}

fn widen<K: Ord>(ranges: &mut BTreeMap<K, (Point, Point)>, range: K, point: Point) {
    let (low, high) = ranges.entry(range).or_insert((point, point));
    if point.1 < low.1 {
        *low = point;
    }
    if point.1 >= high.1 {
        *high = point;
    }
}

fn extremes<K>(ranges: &BTreeMap<K, (Point, Point)>) -> impl Iterator<Item = Point> + '_ {
    ranges.values().flat_map(|(low, high)| [*low, *high])
}

impl Curve {
    /// Adds a point. Steps may come in any order.
    pub fn add(&mut self, point: Point) {
        if self.values == 0 || point.0 < self.first_step {
            self.first_step = point.0;
        }
        (self.last, self.values) = (point, self.values + 1);
        if !point.1.is_finite() {
            self.not_finite += 1;
            return;
        }
        widen(&mut self.ranges, point.0 >> self.width, point);
        self.merge_ranges(STORED_RANGES);
    }

    fn merge_ranges(&mut self, most: usize) {
        while self.ranges.len() > most {
            self.width += 1;
            for point in extremes(&std::mem::take(&mut self.ranges)) {
                widen(&mut self.ranges, point.0 >> self.width, point);
            }
        }
    }
}

impl Summary {
    /// Merges ranges of the longest curves until the summary fits into its message, and returns that message. Each curve
    /// keeps its last, lowest and highest value.
    ///
    /// # Errors
    /// The summary has more than [`MAX_METRICS`] curves, and does not fit even with the fewest ranges.
    pub fn fit(&mut self) -> Result<Vec<u8>, wire::WireError> {
        loop {
            let longest = self.0.values().map(|it| it.ranges.len()).max();
            match (self.encode(), longest) {
                (Err(wire::WireError::TooLong { .. }), Some(longest))
                    if longest > FEWEST_RANGES =>
                {
                    let most = (longest / 2).max(FEWEST_RANGES);
                    self.0.values_mut().for_each(|it| it.merge_ranges(most));
                }
                (encoded, _) => return encoded,
            }
        }
    }
}

/// Returns the points for the chart of one metric, by step. `attempts` has its curve in each attempt, in their order. An
/// attempt replaces the earlier ones from its first step on, because it has continued from a checkpoint before that step.
pub fn chart(attempts: &[&Curve]) -> Vec<Point> {
    let mut points: Vec<Point> = Vec::new();
    for curve in attempts {
        points.retain(|it| it.0 < curve.first_step);
        points.extend(extremes(&curve.ranges));
    }
    let steps = || points.iter().map(|it| i128::from(it.0));
    let first = steps().min().unwrap_or(0);
    let span = steps().max().unwrap_or(0) - first + 1;
    let mut ranges = BTreeMap::new();
    for point in &points {
        widen(
            &mut ranges,
            (i128::from(point.0) - first) * SHOWN_RANGES / span,
            *point,
        );
    }
    let last = attempts
        .last()
        .map(|it| it.last)
        .filter(|it| it.1.is_finite());
    let mut shown: Vec<Point> = extremes(&ranges).chain(last).collect();
    shown.sort_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
    shown.dedup();
    shown
}

wire::framed! {
    Summary, "a summary of metrics", MAX_SUMMARY_BYTES;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn curve(points: impl IntoIterator<Item = Point>) -> Curve {
        let mut curve = Curve::default();
        points.into_iter().for_each(|it| curve.add(it));
        curve
    }

    #[test]
    fn long_curve_keeps_its_spikes_in_few_points() {
        let value = |step: i64| match step {
            77_777 => 50.0,
            12 => -3.0,
            _ => 1.0 / (step + 1) as f64,
        };
        let long = curve((0..100_000).map(|step| (step, value(step))));
        let shown = chart(&[&long]);
        assert!(shown.contains(&(77_777, 50.0)) && shown.contains(&(12, -3.0)));
        assert!(shown.len() <= 201 && shown.last() == Some(&(99_999, 1e-5)));
        let summary = Summary([("loss".to_owned(), long)].into());
        assert_eq!(
            Summary::decode(&summary.encode().unwrap()).unwrap(),
            summary
        );
    }

    #[test]
    fn largest_summary_fits_with_its_extremes() {
        let steps = [i64::MIN, i64::MIN / 2, i64::MAX / 2, i64::MAX];
        let mut largest = curve(steps.into_iter().zip([2.0, 1.0, 4.0, 3.0]));
        (largest.values, largest.not_finite) = (u64::MAX, u64::MAX);
        let names = (0..MAX_METRICS).map(|it| format!("{it:0MAX_NAME_BYTES$}"));
        let mut summary = Summary(names.map(|it| (it, largest.clone())).collect());
        let stored = Summary::decode(&summary.fit().unwrap()).unwrap();
        assert_eq!(stored.0.len(), MAX_METRICS);
        let shown = chart(&[stored.0.values().next().unwrap()]);
        assert_eq!(
            Vec::from_iter(shown.iter().map(|it| it.1)),
            [2.0, 1.0, 4.0, 3.0]
        );
    }

    #[test]
    fn resumed_attempt_replaces_the_repeated_steps() {
        let first = curve([(0, 9.0), (1, 8.0), (2, 7.0), (3, 6.0)]);
        let second = curve([(2, 7.5)]);
        assert_eq!(chart(&[&first, &second]), [(0, 9.0), (1, 8.0), (2, 7.5)]);
    }

    #[test]
    fn odd_steps_and_values_are_counted() {
        let odd = curve([(i64::MAX, 1.0), (i64::MIN, 2.0), (5, f64::NAN)]);
        assert_eq!(chart(&[&odd]), [(i64::MIN, 2.0), (i64::MAX, 1.0)]);
        assert_eq!((odd.values, odd.not_finite), (3, 1));
        assert_eq!(
            parse_line("3 train loss 1e-3\r"),
            Some(("train loss", (3, 0.001)))
        );
        for bad in ["", "3 loss", "1.5 loss 2", "3 loss low"] {
            assert_eq!(parse_line(bad), None, "{bad}");
        }
    }
}
