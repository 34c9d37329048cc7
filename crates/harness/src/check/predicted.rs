//! Without a part of the cluster, exactly the predicted shards, pools and stores stop.

use super::{Findings, Promise};
use crate::history::{History, What};

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Predicted);
    for entry in &history.entries {
        if let What::PartTried {
            part,
            problem: Some(problem),
        } = &entry.what
        {
            findings.add_late(history, entry.at, part, problem);
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::samples::broken;
    use crate::history::Entry;

    #[test]
    fn wrong_prediction_is_reported() {
        broken(Promise::Predicted, |history| {
            let (part, problem) = ("zone eu/a".to_owned(), Some("shard 2 stops".to_owned()));
            let what = What::PartTried { part, problem };
            history.entries.push(Entry { at: 1_200, what });
        });
    }
}
