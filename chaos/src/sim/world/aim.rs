//! Aims faults at rare moments, in addition to the faults at random times.
//!
//! A node cannot be stopped inside a step. So its folder is copied at the chosen write. After the step, the node is killed, the
//! messages of the step are dropped, and the copy becomes its disk.

use std::{cell::RefCell, collections::BTreeMap, io, mem::discriminant, path::PathBuf, rc::Rc};

use anyhow::{Context, Result};
use meson_consensus::{Moment, ShardId};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::{Fault, World};
use crate::{
    crash::PowerLoss,
    sim::{node::copy_folder, wire::Place, witness::Witness},
};

/// Milliseconds in which the others replace a leader, and for which it then stays cut off.
const REPLACED: u64 = 1_800;
const PROBED: u64 = 800;

#[derive(Clone, Copy)]
struct Target {
    /// Its shard does not matter.
    moment: Moment,
    name: &'static str,
    /// One of this many moments is hit, so that faults at frequent moments are spread over a simulation.
    one_of: u32,
    /// About how many writes and syncs follow.
    writes: u32,
}

const fn target(moment: Moment, name: &'static str, one_of: u32, writes: u32) -> Target {
    Target {
        moment,
        name,
        one_of,
        writes,
    }
}

const INSTALL: Target = target(Moment::Install, "an installation", 2, 8);
const ERASE: Target = target(Moment::Erase(ShardId::new(0)), "an erasure", 2, 4);
const TARGETS: [Target; 7] = [
    INSTALL,
    ERASE,
    target(Moment::Truncate, "a truncation", 1, 4),
    target(Moment::Build, "the building of a snapshot", 12, 2),
    target(Moment::Purge, "a purge", 12, 3),
    target(Moment::Vote, "a vote", 20, 2),
    target(Moment::Members, "a change of members", 15, 3),
];

/// When a fault hits.
enum Timing {
    /// After this many further writes, or at the end of the step.
    Inside(u32),
    /// At an earlier write of this step. The folder has the disk of that time.
    Copied(io::Result<PathBuf>),
    /// When the answers of this step have left the node.
    After,
}

pub(super) struct Aim {
    /// The node that runs now.
    pub(super) node: u64,
    pub(super) folders: BTreeMap<u64, PathBuf>,
    /// The node that has last truncated a log.
    pub(super) truncated: Option<u64>,
    random: StdRng,
    /// Each one is hit once.
    targets: Vec<Target>,
    is_armed: bool,
    hit: Option<(u64, &'static str, Timing)>,
}

impl Aim {
    /// Observes the moments of all nodes.
    pub(super) fn start(seed: u64, witness: Witness) -> Rc<RefCell<Self>> {
        let aim = Rc::new(RefCell::new(Self {
            node: 0,
            folders: BTreeMap::new(),
            truncated: None,
            random: StdRng::seed_from_u64(seed),
            targets: Vec::new(),
            is_armed: false,
            hit: None,
        }));
        let shared = Rc::clone(&aim);
        Moment::observe(move |moment| {
            let mut aim = shared.borrow_mut();
            witness.reached(aim.node, moment);
            aim.reached(moment);
        });
        aim
    }

    fn reached(&mut self, moment: Moment) {
        if moment == Moment::Write {
            return self.count_write();
        }
        if moment == Moment::Truncate {
            self.truncated = Some(self.node);
        }
        let is_meant = |it: &Target| discriminant(&it.moment) == discriminant(&moment);
        if self.is_armed
            && self.hit.is_none()
            && let Some(at) = self.targets.iter().position(is_meant)
            && self.random.random_ratio(1, self.targets[at].one_of)
        {
            let target = self.targets.swap_remove(at);
            let timing = match self.random.random_ratio(2, 5) {
                true => Timing::Inside(self.random.random_range(0..target.writes)),
                false => Timing::After,
            };
            self.hit = Some((self.node, target.name, timing));
        }
    }

    fn count_write(&mut self) {
        let Some((_, _, timing)) = self.hit.as_mut().filter(|it| it.0 == self.node) else {
            return;
        };
        match timing {
            Timing::Inside(0) => {
                let data = &self.folders[&self.node];
                let copy = data.with_extension("hit");
                *timing = Timing::Copied(copy_folder(data, &copy).map(|()| copy));
            }
            Timing::Inside(writes) => *writes -= 1,
            Timing::Copied(_) | Timing::After => {}
        }
    }
}

impl World {
    /// Chooses the moments of this simulation. Whole coordinators get fewer, because their restarts cost more.
    pub(super) fn choose_targets(&mut self) {
        let further = if self.mesos.is_some() { 1 } else { 4 };
        let mut targets = vec![INSTALL, INSTALL, ERASE];
        for _ in 0..further {
            targets.extend(TARGETS.choose(&mut self.random).copied());
        }
        self.aim.borrow_mut().targets = targets;
    }

    /// Ends the present aimed fault, and begins no further ones.
    pub(super) fn stop_aiming(&mut self) -> Result<()> {
        self.is_aiming = false;
        self.aimed
            .take()
            .map_or(Ok(()), |(fault, _)| self.end(&fault))
    }

    /// Does a step, in which an aimed fault may begin or end.
    pub(super) fn step_and_aim(&mut self) -> Result<()> {
        let now = self.now;
        if let Some((fault, _)) = self.aimed.take_if(|(_, end)| *end <= now) {
            self.end(&fault)?;
        }
        self.aim.borrow_mut().is_armed = self.is_aiming && self.aimed.is_none();
        self.step();
        self.aim.borrow_mut().is_armed = false;
        let hit = self.aim.borrow_mut().hit.take();
        hit.map_or(Ok(()), |(node, name, timing)| self.hit(node, name, timing))
    }

    fn hit(&mut self, node: u64, moment: &str, timing: Timing) -> Result<()> {
        let (is_after, text) = (matches!(timing, Timing::After), format!("node {node}"));
        let name = format!("fault {} {moment}", if is_after { "after" } else { "in" });
        self.timeline.fault(self.now, &name, &text);
        if is_after && self.random.random_ratio(1, 6) {
            let cut = self.isolation(node);
            self.begin(&cut)?;
            self.aimed = Some((cut, self.now + self.random.random_range(1..=2_000_u64)));
            return Ok(());
        }
        if is_after {
            self.wire.tick(self.now);
            self.witness.sent();
        }
        if let (Timing::Copied(copy), Some(node)) = (timing, self.nodes.get_mut(&node)) {
            node.data = copy.context("cannot copy the data")?;
        }
        let power_loss = match self.random.random_range(0..6) {
            0 => None,
            1 => Some(PowerLoss::Torn),
            _ => Some(PowerLoss::Cut),
        };
        let kill = Fault::Kill(vec![node], power_loss);
        self.timeline
            .fault(self.now, kill.name(self.nodes.len()), &text);
        self.stop(node, power_loss, None)?;
        self.aimed = Some((kill, self.now + self.random.random_range(1..=600_u64)));
        Ok(())
    }

    /// Cuts off a leader, so that the others replace it. If it is also paused meanwhile, it has not even noticed their silence.
    pub(super) fn depose(&mut self) -> Result<()> {
        // The end of an aimed cut would connect the leader again.
        self.stop_aiming()?;
        let mut leaders = Vec::new();
        for (node, services) in &self.directory.lock().running {
            let shards = services.consensus.shards();
            if shards.iter().any(|it| it.leadership().borrow().local) {
                leaders.push(*node);
            }
        }
        let Some(&leader) = leaders.choose(&mut self.random) else {
            return Ok(());
        };
        self.timeline
            .fault(self.now, "leader deposed", format!("node {leader}"));
        let cut = self.isolation(leader);
        let pause = self
            .random
            .random_ratio(2, 3)
            .then_some(Fault::Pause(leader));
        self.begin(&cut)?;
        self.directory.lock().minority = Some((leader, self.now + REPLACED + PROBED));
        pause.iter().try_for_each(|it| self.begin(it))?;
        self.pass(REPLACED)?;
        pause.iter().try_for_each(|it| self.end(it))?;
        self.pass(PROBED)?;
        self.directory.lock().minority = None;
        self.end(&cut)
    }

    pub(super) fn isolation(&self, node: u64) -> Fault {
        let own = Place::Node(node);
        let others = self
            .nodes
            .keys()
            .map(|it| Place::Node(*it))
            .filter(|it| *it != own);
        Fault::Cut(others.flat_map(|it| [(own, it), (it, own)]).collect())
    }
}
