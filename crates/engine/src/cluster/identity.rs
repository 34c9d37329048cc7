//! Decides whether a node sees the store of its cluster. Everything here is pure.
//!
//! The cluster commits the [id](StoreId) of each store. Only two things change that record: `mesond take-store`, and a majority
//! of the members that see the same new store. So one node with a wrong file, or without its mount, never gets a store of its own.

use meson_artifacts::{Gate, Sight, StoreId};
use meson_protocol::api::KnownStore;

const EMPTY: &str = "it has lost its content or its mount, so this node writes nothing there; mount or restore the store; if its content is lost for all nodes, run `mesond take-store` to continue without it";
const OTHER: &str = "it is another store than that of the cluster, so this node writes nothing there; mount the right one, or correct `url`; if the cluster should change to this one, run `mesond take-store`";
const OUTVOTED: &str = "the cluster uses another store, so this node writes nothing there; correct `url` or the mount; the cluster changes to this store when most nodes have it";
const UNSHARED: &str = "other nodes see another store at their `url`, so this node writes nothing there; mount one folder on all coordinators, or use a bucket";

/// What a node knows about one section of its configuration.
#[derive(Debug, Clone, Default)]
pub struct Findings<'a> {
    pub url: &'a str,
    /// `None`: the cluster has not agreed on a store yet.
    pub known: Option<&'a KnownStore>,
    pub id: Option<StoreId>,
    /// Whether the store has the marker of any cluster, and whether this node has seen that of its own there.
    pub has_marker: bool,
    pub had_marker: bool,
    /// Whether the replicas of this node have received any data.
    pub has_state: bool,
    /// The other members, without those whose configuration lacks the section.
    pub others: Vec<Sight>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    pub sight: Sight,
    pub gate: Gate,
    pub(crate) next: Option<Step>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    CreateId,
    /// Commit that the section has the store with this id, and that this node finds it at its URL.
    Record(String),
}

fn verdict(sight: Sight, gate: Gate, next: Option<Step>) -> Verdict {
    Verdict { sight, gate, next }
}

fn closed(sight: Sight, problem: &str) -> Verdict {
    verdict(sight, Gate::Closed(problem.to_owned()), None)
}

impl Findings<'_> {
    #[must_use]
    pub fn judge(&self) -> Verdict {
        match self.known {
            Some(known) => self.compare(known),
            None => self.introduce(),
        }
    }

    fn own_id(&self) -> Option<String> {
        self.id.as_ref().map(|it| it.id.clone())
    }

    fn awaiting(&self, next: Option<Step>) -> Verdict {
        verdict(Sight::Awaits(self.own_id()), Gate::Undecided, next)
    }

    /// Returns the step that makes this store that of the cluster.
    fn adoption(&self) -> Option<Step> {
        Some(self.own_id().map_or(Step::CreateId, Step::Record))
    }

    /// Returns whether this node, and those of the `voters` that see the same, are a majority.
    fn has_majority<'s>(&self, voters: impl Iterator<Item = &'s Sight>) -> bool {
        let (id, voters) = (self.own_id(), Vec::from_iter(voters));
        let agreeing = voters.iter().filter(|it| match it {
            Sight::Uses(other) => id.as_ref() == Some(other),
            Sight::Awaits(other) | Sight::Offers(other) => id == *other,
            _ => false,
        });
        2 * (agreeing.count() + 1) > voters.len() + 1
    }

    fn compare(&self, known: &KnownStore) -> Verdict {
        let may_be_new = match &self.id {
            Some(StoreId { id, .. }) if *id == known.id => {
                return verdict(
                    Sight::Uses(id.clone()),
                    Gate::Expects(id.clone()),
                    self.adoption(),
                );
            }
            Some(StoreId { id, replaces })
                if replaces.as_ref() == Some(&known.id) && !known.former.contains(id) =>
            {
                return self.awaiting(self.adoption());
            }
            // A restore may bring an earlier store back, or copy its id only after its marker.
            Some(StoreId { id, .. }) => !known.was_at(self.url) || known.former.contains(id),
            // A store that is restored from before its id has only a marker.
            None => !known.was_at(self.url) || self.has_marker,
        };
        match (may_be_new, &self.id) {
            (false, None) => closed(Sight::Lacks, EMPTY),
            (false, Some(_)) => closed(Sight::Lacks, OTHER),
            _ if self.has_majority(self.others.iter()) => self.awaiting(self.adoption()),
            _ => closed(Sight::Offers(self.own_id()), OUTVOTED),
        }
    }

    /// Handles a new cluster, a new section, and the upgrade from a release that had only markers.
    fn introduce(&self) -> Verdict {
        let id = self.own_id();
        let is_other = |other: &String| id.as_ref() != Some(other);
        if !self.has_marker {
            let is_in_use = |it: &Sight| matches!(it, Sight::Uses(other) if is_other(other));
            if self.had_marker {
                return closed(Sight::Lacks, EMPTY);
            }
            if !self.has_state {
                return verdict(Sight::Unknown, Gate::Undecided, None);
            }
            if self.others.iter().any(is_in_use) {
                return closed(Sight::Lacks, UNSHARED);
            }
        }
        let voters = self.others.iter().filter(|it| **it != Sight::Silent);
        let next = self
            .adoption()
            .filter(|_| id.is_none() || self.has_majority(voters));
        let is_disputed = self.others.iter().any(|it| {
            matches!(it, Sight::Uses(other) | Sight::Awaits(Some(other)) | Sight::Offers(Some(other)) if !other.is_empty() && is_other(other))
        });
        match id.clone() {
            id if is_disputed && next.is_none() => closed(Sight::Offers(id), UNSHARED),
            _ if is_disputed || !self.has_marker => self.awaiting(next),
            Some(id) => verdict(Sight::Uses(id.clone()), Gate::Expects(id), next),
            None => verdict(Sight::Uses(String::new()), Gate::Open, next),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// A folder: its id, and whether it has a marker.
    type Folder = (Option<StoreId>, bool);

    /// Nodes with a URL and a folder each. Those with the same number of a folder share it.
    #[derive(Debug, Default)]
    struct Model {
        nodes: Vec<(&'static str, usize)>,
        folders: BTreeMap<usize, Folder>,
        sights: BTreeMap<usize, Sight>,
        known: Option<KnownStore>,
        ids: usize,
    }

    impl Model {
        /// Lets a node look once. Returns whether it may write.
        fn look(&mut self, node: usize) -> bool {
            let (url, folder) = self.nodes[node];
            let folder = self.folders.entry(folder).or_default();
            let others = (0..self.nodes.len()).filter(|it| *it != node);
            let findings = Findings {
                url,
                known: self.known.as_ref(),
                id: folder.0.clone(),
                has_marker: folder.1,
                had_marker: false,
                has_state: true,
                others: others
                    .map(|it| self.sights.get(&it).cloned().unwrap_or_default())
                    .collect(),
            };
            let Verdict { sight, gate, next } = findings.judge();
            match next {
                Some(Step::CreateId) => {
                    self.ids += 1;
                    let replaces = self.known.as_ref().map(|it| it.id.clone());
                    folder.0 = Some(StoreId {
                        id: self.ids.to_string(),
                        replaces,
                    });
                }
                Some(Step::Record(id)) => {
                    self.known
                        .get_or_insert_default()
                        .record(id, node as u64, url)
                }
                None => {}
            }
            self.sights.insert(node, sight);
            let writes = matches!(gate, Gate::Open | Gate::Expects(_));
            folder.1 |= writes;
            writes
        }

        /// Gives the nodes these places, and lets them look in this `order` and then in turns. Returns the nodes that write at the end.
        fn settle(&mut self, nodes: [(&'static str, usize); 3], order: &[usize]) -> Vec<usize> {
            for (node, place) in nodes.iter().enumerate() {
                if self.nodes.get(node) != Some(place) {
                    self.sights.remove(&node);
                }
            }
            self.nodes = nodes.to_vec();
            for node in order.iter().copied().chain((0..3).cycle().take(15)) {
                let (writes, folder) = (self.look(node), nodes[node].1);
                if let (true, Some(known)) = (writes, &self.known) {
                    assert_eq!(self.folders[&folder].0.as_ref().unwrap().id, known.id);
                }
            }
            (0..3).filter(|it| self.look(*it)).collect()
        }
    }

    const SHARED: [(&str, usize); 3] = [("a", 0); 3];
    const ALL: [usize; 3] = [0, 1, 2];

    proptest! {
        #[test]
        fn only_a_shared_folder_becomes_the_store(order in prop::collection::vec(0..3usize, 0..12)) {
            let mut model = Model::default();
            assert_eq!(model.settle([("a", 1), ("a", 2), ("a", 3)], &order), [0; 0]);
            assert_eq!(model.settle([("a", 1), ("a", 0), ("a", 0)], &order), [1, 2]);
            assert_eq!(model.settle(SHARED, &order), ALL);
            assert!(model.folders.iter().all(|(folder, it)| it.1 == (*folder == 0)), "{model:?}");
        }

        #[test]
        fn lost_mounts_and_wrong_urls_get_no_file(order in prop::collection::vec(0..3usize, 0..12)) {
            let mut model = Model::default();
            model.settle(SHARED, &order);
            assert_eq!(model.settle([("a", 1), ("a", 0), ("b", 2)], &order), [1]);
            assert_eq!(model.settle([("a", 1); 3], &order), [0; 0]);
            assert_eq!(model.settle(SHARED, &order), ALL);
            assert_eq!([&model.folders[&1], &model.folders[&2]], [&(None, false); 2]);
        }

        #[test]
        fn rolling_restarts_change_the_store_and_back(order in prop::collection::vec(0..3usize, 0..12)) {
            let (mut model, old, new) = (Model::default(), ("a", 0), ("b", 1));
            model.settle(SHARED, &order);
            for (from, to) in [(old, new), (new, old)] {
                assert_eq!(model.settle([to, from, from], &order), [1, 2]);
                assert_eq!(model.settle([to, to, from], &order), [0, 1]);
                assert_eq!(model.settle([to; 3], &order), ALL);
            }
        }

        #[test]
        fn copied_and_restored_stores_work(order in prop::collection::vec(0..3usize, 0..12)) {
            let mut model = Model::default();
            model.settle(SHARED, &order);
            model.folders.insert(1, model.folders[&0].clone());
            assert_eq!(model.settle([("b", 1); 3], &order), ALL);
            assert_eq!(model.settle([("b", 2); 3], &order), [0; 0], "the mount of the copy is lost");
            model.folders.insert(2, (None, true));
            assert_eq!(model.settle([("b", 2); 3], &order), ALL);
            model.folders.insert(2, model.folders[&0].clone());
            assert_eq!(model.settle([("b", 2); 3], &order), ALL, "the restore has reached the id");
        }

        #[test]
        fn upgrade_ends_a_store_that_one_node_has_invented(order in prop::collection::vec(0..3usize, 0..12)) {
            let folders = [(0, (None, true)), (1, (None, true))].into();
            let mut model = Model { folders, ..Model::default() };
            assert_eq!(model.settle([("a", 1), ("a", 0), ("a", 0)], &order), [1, 2]);
        }
    }
}
