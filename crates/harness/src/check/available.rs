//! During a fault, each surviving node does what the table of availability promises.

use std::collections::BTreeMap;

use super::{Findings, Promise};
use crate::history::{History, What};

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Available);
    // One finding for each fault and operation.
    let (mut fault, mut failed) = (0, BTreeMap::new());
    for entry in &history.entries {
        match &entry.what {
            What::Fault { .. } => fault += 1,
            What::Unavailable {
                node,
                operation,
                text,
            } => failed
                .entry((fault, operation))
                .or_insert((Vec::new(), text, entry.at))
                .0
                .push(node),
            _ => {}
        }
    }
    for ((_, operation), (mut nodes, text, at)) in failed {
        nodes.sort_unstable();
        findings.add_late(
            history,
            at,
            format!("{operation} through nodes {nodes:?}"),
            text,
        );
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Entry;

    #[test]
    fn failed_operation_is_one_finding_with_all_its_nodes() {
        let entry = |node| Entry {
            at: 1,
            what: What::Unavailable {
                node,
                operation: "readiness".into(),
                text: "503".into(),
            },
        };
        let history = History {
            entries: vec![entry(4), entry(3)],
            ..History::default()
        };
        let subjects: Vec<_> = check(&history)
            .found
            .into_iter()
            .map(|it| it.subject)
            .collect();
        assert_eq!(subjects, ["readiness through nodes [3, 4]"]);
    }
}
