//! Reads the messages between replicas, and checks that each replica keeps what it has acknowledged there.
//!
//! * `messages`: their format. `tap`: passes them to the witness.
//! * `promises`: the acknowledgements of one replica.
//! * `probes`: examines a node after its start, and sends it requests that it must refuse.

mod messages;
mod probes;
mod promises;
mod tap;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use meson_consensus::{Moment, Shard, ShardId};

use self::{
    messages::{Append, Chunk, Config, Payload, Position, Vote},
    promises::{Extent, Promises},
};

/// A node and a shard.
type Replica = (u64, ShardId);

#[derive(Debug, PartialEq, Eq)]
struct Members {
    voters: BTreeSet<u64>,
    replicas: BTreeSet<u64>,
}

impl From<&Config> for Members {
    fn from(config: &Config) -> Self {
        Self {
            voters: config.voters.iter().flatten().copied().collect(),
            replicas: config.nodes.keys().copied().collect(),
        }
    }
}

/// Clones share their knowledge.
#[derive(Clone, Default)]
pub(super) struct Witness(Arc<Mutex<Seen>>);

#[derive(Default)]
struct Seen {
    promises: BTreeMap<Replica, Promises>,
    /// Acknowledgements of the present step. They do not leave a node that is killed in it.
    unsent: Vec<(Replica, Vote, Option<Position>)>,
    /// The members of each log that ends with this entry.
    members: BTreeMap<(ShardId, Position), Arc<Members>>,
    /// The last entry that a leader has announced as committed.
    committed: BTreeMap<ShardId, Option<Position>>,
    /// The end of the latest log of a leader whose members have lacked this replica.
    unlisted: BTreeMap<Replica, Option<Position>>,
    /// Nodes that have replaced a state since their last examination.
    changed: BTreeSet<u64>,
    violation: Option<String>,
}

impl Witness {
    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the first broken promise.
    pub(super) fn violation(&self) -> Option<String> {
        self.lock().violation.clone()
    }

    /// Notes that the messages of the last step have left their nodes.
    pub(super) fn sent(&self) {
        let mut seen = self.lock();
        for (replica, vote, last) in std::mem::take(&mut seen.unsent) {
            seen.of(replica).give(vote, last);
        }
    }

    pub(super) fn killed(&self, node: u64) {
        self.lock().unsent.retain(|((it, _), ..)| *it != node);
    }

    /// Releases a stopped node from its promises, because its disk is empty, damaged or old. If it `must_notice` that, it still
    /// may not vote for a candidate that lacks committed entries of the old disk. Otherwise the shards may lose commits.
    pub(super) fn disk_replaced(&self, node: u64, must_notice: bool) {
        let mut seen = self.lock();
        for (_, promises) in seen.promises.iter_mut().filter(|(it, _)| it.0 == node) {
            *promises = match must_notice {
                true => promises.without_disk(),
                false => Promises::default(),
            };
        }
        if !must_notice {
            seen.members.clear();
            seen.committed.clear();
        }
    }

    /// Notes which of these nodes the leader of a shard does not count as members.
    pub(super) fn leads(&self, shard: &Shard, nodes: impl Iterator<Item = u64>) {
        let members = shard.members();
        for node in nodes.filter(|node| members.keys().all(|it| it.get() != *node)) {
            let last = shard.replica_log().last;
            let last = last.map(|(term, index)| Position { term, index });
            let mut seen = self.lock();
            let known = seen.unlisted.entry((node, shard.id())).or_default();
            *known = last.max(*known);
        }
    }

    pub(super) fn reached(&self, node: u64, moment: Moment) {
        if let Moment::Erase(shard) = moment {
            let mut seen = self.lock();
            seen.unsent.retain(|(it, ..)| *it != (node, shard));
            let Extent { last, .. } = std::mem::take(&mut seen.of((node, shard)).stored);
            if last > seen.unlisted.get(&(node, shard)).copied().flatten() {
                let text =
                    format!("erases its log, but has been a member since it acknowledged {last:?}");
                seen.report((node, shard), &text);
            }
        }
        if matches!(moment, Moment::Erase(_) | Moment::Install) {
            self.lock().changed.insert(node);
        }
    }
}

impl Seen {
    fn of(&mut self, replica: Replica) -> &mut Promises {
        self.promises.entry(replica).or_default()
    }

    fn report(&mut self, (node, shard): Replica, text: &str) {
        self.violation
            .get_or_insert_with(|| format!("shard {shard}: node {node} {text}"));
    }

    fn receive_entries(&mut self, replica: Replica, append: &Append) {
        let shard = replica.1;
        self.of(replica).receive(append.vote.term, append.committed);
        let committed = self.committed.entry(shard).or_default();
        *committed = append.committed.max(*committed);
        let mut members = append
            .previous
            .and_then(|it| self.members.get(&(shard, it)).cloned());
        for entry in &append.entries {
            if let Payload::Members(config) = &entry.payload {
                members = Some(Arc::new(Members::from(config)));
            }
            if let Some(members) = &members {
                let (term, index) = (entry.term, entry.index);
                self.members
                    .insert((shard, Position { term, index }), Arc::clone(members));
            }
        }
    }

    fn receive_snapshot(&mut self, replica: Replica, Chunk { vote, meta }: &Chunk) {
        self.of(replica).receive(vote.term, None);
        if let Some(last) = meta.last {
            let members = Members::from(&meta.members.config);
            self.compare_members((vote.node, replica.1), "sends a snapshot", last, members);
        }
    }

    /// Checks that all logs and snapshots with the same last entry have the same members.
    fn compare_members(&mut self, replica: Replica, action: &str, last: Position, found: Members) {
        let found = Arc::new(found);
        let known = self.members.insert((replica.1, last), Arc::clone(&found));
        if let Some(known) = known.filter(|it| *it != found) {
            self.report(
                replica,
                &format!("{action} with {found:?}, but {last:?} has {known:?}"),
            );
        }
    }
}
