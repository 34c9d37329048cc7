//! A minority accepts nothing (a deposed leader changes nothing) and returns no old data (reads are
//! linearizable).

use super::{Findings, Promise};
use crate::history::{History, What};

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::MajorityOnly);
    for entry in &history.entries {
        match &entry.what {
            What::MinorityWrite {
                node,
                run,
                status: Some(status @ 200..=299),
            } => findings.add(
                format!("node {node}"),
                format!("acknowledged {run} with {status} while cut off from the majority"),
            ),
            What::MinorityRead {
                node,
                run,
                status: Some(status @ (200..=299 | 404)),
            } => findings.add(
                format!("node {node}"),
                format!("answered {status} about {run}, which the majority accepted after the cut"),
            ),
            _ => {}
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        check::samples::{RUN, broken},
        history::Entry,
    };

    #[test]
    fn write_acknowledged_by_a_minority_is_reported() {
        broken(Promise::MajorityOnly, |history| {
            let what = What::MinorityWrite {
                node: 1,
                run: "probe-1".to_owned(),
                status: Some(201),
            };
            history.entries.push(Entry { at: 1_300, what });
        });
    }

    #[test]
    fn old_data_from_a_minority_is_reported() {
        broken(Promise::MajorityOnly, |history| {
            let what = What::MinorityRead {
                node: 1,
                run: RUN.to_owned(),
                status: Some(404),
            };
            history.entries.push(Entry { at: 1_300, what });
        });
    }
}
