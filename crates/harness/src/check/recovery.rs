//! After a fault, every node becomes healthy and new runs succeed, without help.

use super::{Findings, Promise};
use crate::history::{History, What};

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Recovery);
    for entry in &history.entries {
        match &entry.what {
            What::NotRecovered { text } => {
                findings.add_late(history, entry.at, "the cluster", text)
            }
            What::BadlyRecovered { text } => findings.add("the cluster", text),
            _ => {}
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{check::samples::broken, history::Entry};

    #[test]
    fn cluster_that_does_not_recover_is_reported() {
        broken(Promise::Recovery, |history| {
            let text = "node 2 is not healthy".to_owned();
            let what = What::NotRecovered { text };
            history.entries.push(Entry { at: 1_900, what });
        });
    }
}
