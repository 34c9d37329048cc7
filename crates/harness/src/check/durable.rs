//! Promise 1: an acknowledged run is never lost, and it ends. The workflows of the load fail less often than
//! their retries allow, so they must succeed. A key always returns its first run.

use std::collections::BTreeMap;

use super::{Findings, Promise};
use crate::history::{History, What};

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Durable);
    for (run, at) in history.acknowledged() {
        if !history.end.runs.contains_key(run) {
            findings.add(
                run,
                format!("was acknowledged at {at} ms, but no node knows it"),
            );
        }
    }
    let blamed = history.pick(|what| match what {
        What::Blamed { run } => Some(run),
        _ => None,
    });
    let (blamed, acknowledged) = (Vec::from_iter(blamed), history.acknowledged());
    for (id, run) in &history.end.runs {
        // A workflow that the user's one has called ends with it.
        let is_called = !acknowledged.contains_key(id.as_str())
            && !history.workflows.contains_key(&run.workflow);
        match run.state.as_str() {
            "succeeded" => {}
            "failed" | "cancelled" if blamed.contains(&id) || (is_called && !blamed.is_empty()) => {
            }
            "running" => findings.add_unfinished(
                history,
                id,
                "did not end, although its shard has a majority",
            ),
            state => findings.add(
                id,
                format!(
                    "{state}, although it succeeds without faults: {}",
                    run.error.as_deref().unwrap_or("without a reason")
                ),
            ),
        }
    }
    let mut keys = BTreeMap::new();
    for entry in &history.entries {
        if let What::Keyed { key, run } = &entry.what {
            let first = *keys.entry(key).or_insert(run);
            if first != run {
                findings.add(run, format!("has the key {key}, which belongs to {first}"));
            } else if !history.end.runs.contains_key(run) {
                findings.add(run, format!("has the key {key}, but no node knows it"));
            }
        }
        if let What::Refused { run, reason } = &entry.what {
            findings.add(run, format!("is valid, but was refused: {reason}"));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::samples::{RUN, broken};

    #[test]
    fn second_run_of_a_key_is_reported() {
        broken(Promise::Durable, |history| {
            for run in [RUN, "second"] {
                let what = What::Keyed {
                    key: "monday".to_owned(),
                    run: run.to_owned(),
                };
                history
                    .entries
                    .push(crate::history::Entry { at: 1_900, what });
            }
        });
    }

    #[test]
    fn lost_run_is_reported() {
        broken(Promise::Durable, |history| {
            history.end.runs.remove(RUN);
            history.end.effects.clear();
        });
    }

    #[test]
    fn run_that_does_not_end_is_reported() {
        broken(Promise::Durable, |history| {
            history.end.runs.get_mut(RUN).unwrap().state = "running".to_owned();
        });
    }

    #[test]
    fn failed_run_is_reported() {
        broken(Promise::Durable, |history| {
            history.end.runs.get_mut(RUN).unwrap().state = "failed".to_owned();
        });
    }

    #[test]
    fn failure_through_a_mistake_of_the_user_is_not_reported() {
        let mut history = crate::check::samples::good();
        history.end.runs.get_mut(RUN).unwrap().state = "failed".to_owned();
        let what = What::Blamed {
            run: RUN.to_owned(),
        };
        history
            .entries
            .push(crate::history::Entry { at: 1_900, what });
        assert_eq!(check(&history).found, []);
    }

    #[test]
    fn refused_valid_run_is_reported() {
        broken(Promise::Durable, |history| {
            let at = history.entries[0].at;
            let (run, reason) = ("chain-9".to_owned(), "409".to_owned());
            let what = What::Refused { run, reason };
            history.entries.push(crate::history::Entry { at, what });
        });
    }
}
