//! Faults that first bring about a rare state, or that hold a node in one.

use anyhow::Result;
use meson_consensus::Shard;
use meson_engine::{Engine, Layout, ShardKey};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{FAR, Fault, TICK, World};
use crate::sim::wire::Place;

/// Milliseconds in which a node asks its leader twice whether it is still a member, and gets no answer.
const UNANSWERED: u64 = 10_000;
/// Milliseconds in which a leader commits an entry, and measures the distance of its voters.
const NOTICES_DISTANCE: u64 = 500;
/// Milliseconds in which a new leader reaches the former one.
const TRUNCATES_WITHIN: u64 = 1_500;

pub(super) struct Stages {
    random: StdRng,
    /// How many more steps with a learner pass until one is isolated. `None`: none is.
    learner_after: Option<u32>,
    /// Whether a node will lead without knowing the next new groups.
    pub(super) hides_groups: bool,
}

impl Stages {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(!seed);
        let learner_after = random.random_ratio(1, 2).then(|| random.random_range(0..8));
        Self {
            random,
            learner_after,
            hides_groups: false,
        }
    }
}

impl World {
    pub(in crate::sim) fn hide_next_groups(&mut self) {
        self.stages.hides_groups = true;
    }

    /// Cuts off a node that has a part of a log, and does not know yet that it will vote.
    pub(super) fn isolate_learner(&mut self) -> Result<()> {
        if self.stages.learner_after.is_none() || !self.is_aiming || self.aimed.is_some() {
            return Ok(());
        }
        let is_learner = |shard: &Shard, node: u64| {
            let log = shard.replica_log();
            log.last.is_some()
                && log.voters.iter().all(|it| it.get() != node)
                && shard.members().keys().any(|it| it.get() == node)
        };
        let may_erase = |shard: &Shard, engine: &Engine| {
            let layout = Layout::new(engine.cluster().groups);
            layout.is_ok_and(|it| it.shard_of(&ShardKey::cluster()) != shard.id())
        };
        let running = self.directory.lock().running.clone();
        let learner = running.into_iter().find_map(|(node, services)| {
            let shards = services.consensus.shards().iter();
            shards
                .filter(|it| is_learner(it, node))
                .any(|shard| services.with_engine(|it| may_erase(shard, it)) != Some(false))
                .then_some(node)
        });
        let Some(node) = learner else {
            return Ok(());
        };
        self.stages.learner_after = self.stages.learner_after.and_then(|it| it.checked_sub(1));
        if self.stages.learner_after.is_none() {
            self.timeline
                .fault(self.now, "learner cut off", format!("node {node}"));
            let cut = self.isolation(node);
            self.begin(&cut)?;
            // The end of another fault could connect it again.
            self.is_aiming = false;
            self.pass(UNANSWERED)?;
            self.is_aiming = true;
            self.end(&cut)?;
        }
        Ok(())
    }

    /// Lets a leader collect entries that no other node gets. Restarts it soon after a new leader has replaced them by fewer.
    pub(super) fn kill_after_truncation(&mut self) -> Result<()> {
        if self.stages.random.random_ratio(1, 2) {
            return Ok(());
        }
        self.stop_aiming()?;
        // Only a distant leader has several entries on their way, and only a distant successor writes none at once.
        self.set_distances(|_| true);
        self.pass(NOTICES_DISTANCE)?;
        self.aim.borrow_mut().truncated = None;
        self.provoke_election()?;
        let limit = self.now + TRUNCATES_WITHIN;
        while self.aim.borrow().truncated.is_none() && self.now < limit {
            self.pass(TICK)?;
        }
        let later = self.stages.random.random_range(1..=10_u64) * TICK;
        let truncated = self.aim.borrow().truncated;
        self.pass(later)?;
        let far = self.far;
        self.set_distances(|node| far == Some(node));
        let Some(node) = truncated else {
            return Ok(());
        };
        self.timeline
            .fault(self.now, "fault after a truncation", format!("node {node}"));
        let kill = Fault::Kill(vec![node], None);
        self.begin(&kill)?;
        self.end(&kill)
    }

    /// Puts some nodes far away from all others.
    fn set_distances(&self, is_far: impl Fn(u64) -> bool) {
        for one in self.nodes.keys().copied() {
            for other in self.nodes.keys().copied().filter(|it| *it < one) {
                let distance = if is_far(one) || is_far(other) { FAR } else { 0 };
                self.wire
                    .set_distance(Place::Node(one), Place::Node(other), distance);
            }
        }
    }
}
