//! Promise 5: all replicas of a shard apply the same events and hold the same bytes at the end.

use std::collections::BTreeMap;

use super::{Findings, Promise};
use crate::history::{History, Replica};

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::SameState);
    for (shard, difference) in differences(&history.end.replicas) {
        findings.add(format!("shard {shard}"), difference);
    }
    findings
}

/// Describes each replica that differs from the first one of its shard.
pub fn differences(replicas: &[Replica]) -> Vec<(u16, String)> {
    let (mut firsts, mut found) = (BTreeMap::<u16, &Replica>::new(), Vec::new());
    for replica in replicas {
        let first = *firsts.entry(replica.shard).or_insert(replica);
        if (first.applied, &first.digest) != (replica.applied, &replica.digest) {
            let text = format!(
                "node {} ended with {} at {}, node {} with {} at {}",
                first.node,
                first.digest,
                first.applied,
                replica.node,
                replica.digest,
                replica.applied
            );
            found.push((replica.shard, text));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::samples::broken;

    #[test]
    fn replica_with_other_bytes_is_reported() {
        broken(Promise::SameState, |history| {
            history.end.replicas.last_mut().unwrap().digest = "other".to_owned();
        });
    }

    #[test]
    fn replica_that_stays_behind_is_reported() {
        broken(Promise::SameState, |history| {
            history.end.replicas.last_mut().unwrap().applied -= 1;
        });
    }
}
