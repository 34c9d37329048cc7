//! Compares the settings of the members. Each member commits its own at its start, so those of a node that is down count too.

use std::collections::{BTreeMap, BTreeSet};

use meson_consensus::NodeId;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::SharedSettings;
use serde::{Deserialize, Serialize};

use super::{Cluster, other_nodes};
use crate::foundation::error::listed;
use crate::foundation::options::Retention;

/// The key for the cluster's secret. If that differs, all digests do.
pub const SECRET: &str = "node.secret";
/// The most keys that are named.
const NAMED: usize = 10;

pub(crate) type Records = BTreeMap<NodeId, Record>;

/// The settings of one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) values: SharedSettings,
    pub(crate) kept: Kept,
    /// Each start changes the record. A replica that has it is no older than this start.
    pub(crate) started_at: Timestamp,
}

/// The times of [`Retention`]. `None`: forever.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Kept {
    runs: Option<Duration>,
    artifacts: Option<Duration>,
    idle_blobs: Option<Duration>,
    replaced_checkpoints: Option<Duration>,
}

impl Kept {
    pub(crate) fn of(retention: &Retention) -> Self {
        Self {
            runs: retention.runs,
            artifacts: retention.artifacts,
            idle_blobs: Some(retention.idle_blobs),
            replaced_checkpoints: retention.replaced_checkpoints,
        }
    }

    /// Returns a retention that deletes nothing which this one keeps.
    fn extend(self, other: Retention) -> Retention {
        let longer = |one: Option<Duration>, two: Option<Duration>| Some(one?.max(two?));
        Retention {
            runs: longer(self.runs, other.runs),
            artifacts: longer(self.artifacts, other.artifacts),
            idle_blobs: longer(self.idle_blobs, Some(other.idle_blobs))
                .unwrap_or(Duration(u64::MAX)),
            replaced_checkpoints: longer(self.replaced_checkpoints, other.replaced_checkpoints),
            ..other
        }
    }
}

/// Returns a problem for each key in which these nodes differ.
#[must_use]
pub fn differences(nodes: &BTreeMap<u64, SharedSettings>) -> Vec<String> {
    if let Some(secret) = difference(nodes, SECRET) {
        return vec![secret];
    }
    let keys = BTreeSet::from_iter(nodes.values().flat_map(BTreeMap::keys));
    let mut all = Vec::from_iter(keys.into_iter().filter_map(|it| difference(nodes, it)));
    if all.len() > NAMED {
        let further = all.split_off(NAMED).len();
        all.push(format!(
            "{further} further settings differ between the nodes"
        ));
    }
    all
}

fn difference(nodes: &BTreeMap<u64, SharedSettings>, key: &str) -> Option<String> {
    let mut groups = BTreeMap::<Option<&str>, Vec<u64>>::new();
    for (node, values) in nodes {
        // Another release may lack a key, and a missing section is named once.
        if values.contains_key(key) || key.starts_with('[') {
            let value = values.get(key).map(String::as_str);
            groups.entry(value).or_default().push(*node);
        }
    }
    if groups.len() < 2 {
        return None;
    }
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, nodes)| (std::cmp::Reverse(nodes.len()), nodes[0]));
    let has = groups.iter().enumerate().map(|(index, (value, nodes))| {
        let value = match value {
            None => "no such section",
            Some(shown) if !shown.starts_with('#') => shown,
            Some(_) if index == 0 => "one value",
            Some(_) => "another one",
        };
        match nodes[..] {
            [node] => format!("node {node} has {value}"),
            _ => format!("nodes {} have {value}", listed(nodes)),
        }
    });
    let meanwhile = match key.starts_with("retention.") {
        true => "the longest time counts",
        false => "each node uses its own",
    };
    Some(format!(
        "the setting `{key}` differs: {}; {meanwhile}; give all nodes the same configuration, and restart them one after the other",
        Vec::from_iter(has).join(", and ")
    ))
}

impl Cluster {
    pub(crate) fn set_records(&self, records: Option<Records>) {
        self.inner.settings.send_replace(records);
    }

    /// Returns the other members, each with its record if that is known.
    fn other_records(&self) -> Vec<(NodeId, Option<Record>)> {
        let (others, records) = (other_nodes(self), self.inner.settings.borrow());
        let record = |node| (node, records.as_ref().and_then(|it| it.get(&node).cloned()));
        others.into_iter().map(record).collect()
    }

    /// Returns the longest times of all members. A member with unknown settings may keep everything.
    pub(crate) fn retention(&self) -> Retention {
        let others = self.other_records().into_iter();
        let kept = others.map(|(_, record)| record.map(|it| it.kept).unwrap_or_default());
        kept.fold(self.options().retention, |longest, it| it.extend(longest))
    }

    /// Returns the settings of the members, as far as they are known.
    pub(crate) fn settings(&self) -> BTreeMap<u64, SharedSettings> {
        let own = (self.consensus().node_id(), self.options().settings.clone());
        let others = self.other_records().into_iter();
        let others = others.filter_map(|(node, record)| Some((node, record?.values)));
        others
            .chain([own])
            .map(|(node, it)| (node.get(), it))
            .collect()
    }

    pub(super) fn setting_problems(&self) -> Vec<String> {
        let settings = self.settings();
        let mut problems = differences(&settings);
        // A node that is up reports them soon, or after its upgrade.
        let mut silent = other_nodes(self);
        silent.retain(|it| !settings.contains_key(&it.get()) && !self.is_up(*it));
        if self.inner.settings.borrow().is_some() {
            problems.extend(silent.iter().map(|node| format!(
                "[retention] deletes nothing, because node {node} has never reported its settings; start or remove that node"
            )));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare(nodes: &[&[(&str, &str)]]) -> Vec<String> {
        let text = |(key, value): &(&str, &str)| (key.to_string(), value.to_string());
        let nodes = nodes.iter().map(|it| it.iter().map(text).collect());
        differences(&(1..).zip(nodes).collect())
    }

    #[test]
    fn differences_name_nodes_and_keys_but_no_digests() {
        let usual = [
            ("retention.runs", "forever"),
            ("[pool.hpc]", "it"),
            ("pool.hpc.user", "#1"),
        ];
        assert_eq!(compare(&[&usual, &usual]), [""; 0]);
        assert_eq!(
            compare(&[&usual, &usual[..2]]),
            [""; 0],
            "a key of another release"
        );
        let [pool, runs] = &compare(&[&[("retention.runs", "1m")], &usual, &usual])[..] else {
            panic!("two keys differ");
        };
        assert!(
            pool.contains(
                "`[pool.hpc]` differs: nodes 2, 3 have it, and node 1 has no such section"
            ),
            "{pool}"
        );
        assert!(
            runs.contains("nodes 2, 3 have forever, and node 1 has 1m; the longest"),
            "{runs}"
        );
        let hidden = compare(&[
            &[(SECRET, "#1"), ("a", "#1")],
            &[(SECRET, "#2"), ("a", "#2")],
        ]);
        assert!(
            matches!(&hidden[..], [it] if it.contains(SECRET) && !it.contains('#')),
            "{hidden:?}"
        );
    }

    #[test]
    fn each_time_is_the_longest_and_unknown_is_forever() {
        let (usual, minute) = (Retention::default(), Duration::from_secs(60));
        let other = Retention {
            runs: Some(minute),
            artifacts: None,
            idle_blobs: minute,
            ..usual
        };
        let expected = Retention {
            artifacts: None,
            ..usual
        };
        assert_eq!(Kept::of(&other).extend(usual), expected);
        assert_eq!(Kept::of(&usual).extend(other), expected);
        let unknown = Kept::default().extend(other);
        assert_eq!(
            (
                unknown.runs,
                unknown.replaced_checkpoints,
                unknown.idle_blobs.0
            ),
            (None, None, u64::MAX)
        );
    }
}
