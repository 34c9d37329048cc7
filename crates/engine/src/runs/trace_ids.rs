//! The ids of traces and spans. They are derived from names. So each coordinator gets the same ids, also
//! after a failover, and a step can continue the trace before its spans are sent.

use std::fmt::Display;

use meson_core::ids::{Instance, IterPath, RunId, TaskId};
use sha2::{Digest, Sha256};

/// Number of iterations of a loop that have spans.
const MAX_ITERATIONS: u64 = 1_000;

/// Derives the ids of a cluster. Clusters may have runs with the same id, so its name is a part of them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ids<'c>(pub(crate) &'c str);

impl Ids<'_> {
    fn derive(self, bytes: usize, name: &dyn Display) -> Vec<u8> {
        let hash = Sha256::digest(format!("{}/{name}", self.0));
        hash[..bytes].to_vec()
    }

    pub(crate) fn trace(self, run: &RunId) -> Vec<u8> {
        self.derive(16, run)
    }

    /// `retry`: the number of retries of the run. Each has a span.
    pub(crate) fn run(self, run: &RunId, retry: u32) -> Vec<u8> {
        self.derive(8, &format_args!("{run}/{retry}"))
    }

    pub(crate) fn step(self, run: &RunId, retry: u32, step: &Instance) -> Vec<u8> {
        let Instance { node, path } = step;
        self.derive(8, &format_args!("{run}/{retry}/{}/{path}", node.0))
    }

    pub(crate) fn attempt(self, task: &TaskId) -> Vec<u8> {
        self.derive(8, &task.first())
    }

    pub(crate) fn queue(self, task: &TaskId) -> Vec<u8> {
        self.derive(8, &format_args!("{}/queue", task.first()))
    }
}

/// Returns whether a step in this iteration has spans: in a loop, the first 1,000 iterations. In nested
/// loops, the product of the numbers counts. So the size of a trace is limited without a counter.
pub(crate) fn is_traced(path: &IterPath) -> bool {
    let numbers = path.0.iter().map(|index| u64::from(*index) + 1);
    numbers.fold(1, u64::saturating_mul) <= MAX_ITERATIONS
}

/// Returns the value of `TRACEPARENT`, with which the process of an attempt continues the trace
/// (<https://www.w3.org/TR/trace-context/>). If the attempt has no span, the process should send none.
pub(crate) fn traceparent(cluster: &str, task: &TaskId) -> String {
    let ids = Ids(cluster);
    let (trace, span) = (ids.trace(&task.run), ids.attempt(task));
    let sampled = u8::from(is_traced(&task.path));
    format!(
        "00-{}-{}-{sampled:02x}",
        hex::encode(trace),
        hex::encode(span)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traceparent_differs_between_clusters_and_attempts() {
        let task = |text: &str| text.parse::<TaskId>().unwrap();
        let first = traceparent("a", &task("w-1.train.1"));
        assert_eq!(first.len(), 55, "{first}");
        assert!(
            first.starts_with("00-") && first.ends_with("-01"),
            "{first}"
        );
        assert_eq!(traceparent("a", &task("w-1.train.1-3")), first, "a gang");
        let second = traceparent("a", &task("w-1.train.2"));
        assert_eq!(first[..36], second[..36], "the same trace");
        assert_ne!(first, second);
        assert_ne!(traceparent("b", &task("w-1.train.1"))[..36], first[..36]);
        assert!(traceparent("a", &task("w-1.train.1000.1")).ends_with("-00"));
    }

    #[test]
    fn nested_loops_have_a_limited_number_of_spans() {
        let traced = |path: &str| is_traced(&path.parse().unwrap());
        assert!(traced("") && traced("999") && traced("0-999") && traced("30-30"));
        assert!(!traced("1000") && !traced("1-999") && !traced("4294967295-4294967295-9"));
    }
}
