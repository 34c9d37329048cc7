//! Faults for the moments in which whole coordinators can start a run too early, twice or not at all.

use anyhow::Result;
use rand::{RngExt, seq::SliceRandom};

use super::{Fault, World};
use crate::{crash::PowerLoss, sim::node::Request};

const WRONG_BY: i64 = 3 * 3_600_000;
/// Milliseconds between the returns of two machines. Two that disagree decide without a third before the longest gap ends.
const GAPS: [u64; 4] = [0, 1_500, 3_000, 13_000];
/// Milliseconds in which the others start a run with the new groups, and in which the late node then leads.
const OTHERS_LEAD: u64 = 3_000;
const LATE_NODE_LEADS: u64 = 2_500;

impl World {
    /// Cuts the power of all machines. They return one after the other, and one of them has a wrong clock.
    pub(super) fn darken_room(&mut self) -> Result<()> {
        self.stop_aiming()?;
        let mut nodes = Vec::from_iter(self.nodes.keys().copied());
        self.begin(&Fault::Kill(nodes.clone(), Some(PowerLoss::Cut)))?;
        nodes.shuffle(&mut self.random);
        let ahead = WRONG_BY * self.random.random_range(-1..=2_i64).clamp(-1, 1);
        let clock = Fault::Clock(nodes[self.random.random_range(0..2)], ahead);
        self.begin(&clock)?;
        for (earlier, node) in nodes.into_iter().enumerate() {
            self.note(format!("node {node} returns"));
            self.start(node)?;
            let gap = GAPS[self
                .random
                .random_range(0..if earlier == 1 { 4 } else { 3 })];
            self.pass(gap)?;
        }
        self.pass(GAPS[1])?;
        self.end(&clock)
    }

    /// When new groups come into use, keeps that from one node, and lets it lead all shards.
    pub(super) fn lead_with_former_groups(&mut self) -> Result<()> {
        if !self.stages.hides_groups {
            return Ok(());
        }
        let running = self.directory.lock().running.clone();
        let counts = running.iter().filter_map(|(node, services)| {
            let cluster = services.with_engine(meson_engine::Engine::cluster)?;
            let is_member = cluster.nodes.iter().any(|it| it.id == *node);
            is_member.then_some((cluster.groups.len(), *node))
        });
        let counts = Vec::from_iter(counts);
        let Some((&(fewest, late), &(most, _))) = counts.iter().min().zip(counts.iter().max())
        else {
            return Ok(());
        };
        if fewest == most {
            return Ok(());
        }
        self.stages.hides_groups = false;
        self.timeline
            .fault(self.now, "new groups hidden", format!("node {late}"));
        self.directory.lock().uninformed = Some(late);
        self.drain(late, true);
        self.pass(OTHERS_LEAD)?;
        self.let_lead(late, LATE_NODE_LEADS)?;
        self.directory.lock().uninformed = None;
        Ok(())
    }

    /// Drains all other nodes for some milliseconds.
    pub(super) fn let_lead(&mut self, node: u64, ms: u64) -> Result<()> {
        self.nodes
            .keys()
            .for_each(|it| self.drain(*it, *it != node));
        self.pass(ms)?;
        self.nodes.keys().for_each(|it| self.drain(*it, false));
        Ok(())
    }

    /// Follows the runbook for an overload: restarts one node after the other with a higher limit.
    pub(in crate::sim) fn raise_limits(&mut self) -> Result<()> {
        if std::mem::take(&mut self.directory.lock().has_small_limits) {
            for node in Vec::from_iter(self.nodes.keys().copied()) {
                self.change(node, Request::Restart)?;
                self.pass(GAPS[1])?;
            }
        }
        Ok(())
    }
}
