//! The project of a user runs in a region without the others, and its artifacts and champions can be read.

use super::{Findings, Promise};
use crate::history::{History, What};

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Independent);
    for entry in &history.entries {
        if let What::ProjectWork {
            operation,
            error: Some(error),
            is_late,
        } = &entry.what
        {
            match is_late {
                true => findings.add_late(history, entry.at, operation, error),
                false => findings.add(operation, error),
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::samples::{broken, good};
    use crate::history::Entry;

    fn work(error: Option<&str>) -> Entry {
        let (operation, error) = ("a promotion".to_owned(), error.map(str::to_owned));
        let what = What::ProjectWork {
            operation,
            error,
            is_late: false,
        };
        Entry { at: 1_200, what }
    }

    #[test]
    fn failed_work_is_reported() {
        broken(Promise::Independent, |history| {
            history.entries.push(work(Some("no leader")));
        });
    }

    #[test]
    fn skipped_part_leaves_no_evidence() {
        let mut history = good();
        history.entries.push(work(None));
        assert_eq!(Promise::Independent.evidence(&history), 1);
        let what = What::ProjectSkipped {
            reason: "no uv".to_owned(),
        };
        history.entries.push(Entry { at: 1_300, what });
        assert_eq!(Promise::Independent.evidence(&history), 0);
        assert!(Promise::Independent.untested(&history).contains("no uv"));
        assert!(Promise::Durable.untested(&history).is_empty());
    }
}
