//! The kinds of faults that hit at random times, and their choice.

use std::fmt;

use rand::{RngExt, seq::IndexedRandom};

use super::World;
use crate::{crash::PowerLoss, sim::wire::Place};

/// Kind of a fault, and its victims.
#[derive(Clone, Debug)]
pub(super) enum Fault {
    /// Nodes are killed. `Some`: their machines lose power.
    Kill(Vec<u64>, Option<PowerLoss>),
    /// A node does not run for a while.
    Pause(u64),
    /// The clock of a node is wrong by this number of milliseconds.
    Clock(u64, i64),
    /// Nothing gets from one place to another.
    Cut(Vec<(Place, Place)>),
    /// The Mesos master is killed.
    Master,
    /// An agent is killed. `true`: its machine, with everything that runs there.
    Agent(usize, bool),
    /// An agent is cut off from the master, and returns with its tasks. `true`: a new agent replaces it meanwhile.
    Away(usize, bool),
    /// An executor is killed.
    Executor(usize),
}

impl Fault {
    /// Returns the kind of fault in a cluster with this many nodes.
    pub(super) fn name(&self, nodes: usize) -> &'static str {
        match self {
            Self::Kill(victims, None) if victims.len() == 1 => "node killed",
            Self::Kill(victims, Some(_)) if victims.len() == 1 => "power loss of a node",
            Self::Kill(victims, None) if victims.len() == nodes => "all nodes killed",
            Self::Kill(victims, Some(_)) if victims.len() == nodes => "power loss of all nodes",
            Self::Kill(_, None) => "majority killed",
            Self::Kill(_, Some(_)) => "power loss of a majority",
            Self::Pause(_) => "node paused",
            Self::Clock(..) => "clock of a node changed",
            Self::Cut(directions) if directions.iter().any(|(_, to)| *to == Place::Mesos) => {
                "node cut off from Mesos"
            }
            Self::Cut(directions) => match directions[..] {
                [_] => "one direction between two nodes cut",
                [(from, to), ..] if directions.contains(&(to, from)) => "node isolated",
                _ => "one direction of a node cut",
            },
            Self::Master => "Mesos master killed",
            Self::Agent(_, false) => "agent killed",
            Self::Agent(_, true) => "machine of an agent lost",
            Self::Away(_, false) => "agent cut off",
            Self::Away(_, true) => "agent cut off and replaced",
            Self::Executor(_) => "executor killed",
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(victims, _) => {
                let texts = victims.iter().map(|node| format!("node {node}"));
                f.write_str(&texts.collect::<Vec<_>>().join(", "))
            }
            Self::Pause(node) => write!(f, "node {node}"),
            Self::Clock(node, ms) => write!(f, "node {node}, {ms} ms"),
            Self::Cut(directions) => {
                let texts = directions.iter().map(|(from, to)| format!("{from} → {to}"));
                f.write_str(&texts.collect::<Vec<_>>().join(", "))
            }
            Self::Master => f.write_str("master"),
            Self::Agent(agent, _) | Self::Away(agent, _) | Self::Executor(agent) => {
                write!(f, "agent {agent}")
            }
        }
    }
}

impl World {
    /// Chooses a fault, and how long it lasts.
    pub(super) fn draw_fault(&mut self) -> (Fault, u64) {
        let nodes: Vec<u64> = self.nodes.keys().copied().collect();
        let random = &mut self.random;
        let victim = *nodes.choose(random).unwrap_or(&2);
        let others = nodes.iter().copied().filter(|node| *node != victim);
        let others: Vec<Place> = others.map(Place::Node).collect();
        let power_loss = [None, Some(PowerLoss::Cut), Some(PowerLoss::Torn)];
        let power_loss = *power_loss.choose(random).unwrap_or(&None);
        let (agents, busiest) = self.mesos.as_ref().map_or((0, 0), |cluster| {
            let mesos = &cluster.lock().mesos;
            (mesos.agents(), mesos.busiest())
        });
        if agents > 0 && random.random_ratio(2, 5) {
            let agent = random.random_range(0..agents);
            let link = (Place::Node(victim), Place::Mesos);
            let fault = match random.random_range(0..7) {
                0 => Fault::Master,
                1 => Fault::Agent(agent, false),
                2 => Fault::Agent(agent, true),
                3 => Fault::Executor(agent),
                4 => Fault::Cut(vec![link, (link.1, link.0)]),
                _ => {
                    // After 4 to 6 s, the master reports its tasks as unreachable.
                    let lasts = random.random_range(4_000..=11_000);
                    return (Fault::Away(busiest, random.random()), lasts);
                }
            };
            return (fault, random.random_range(1..=6_000));
        }
        let fault = match random.random_range(0..10) {
            0..3 => Fault::Kill(vec![victim], power_loss),
            3 => Fault::Kill(nodes.clone(), power_loss),
            4 => {
                let most = nodes.iter().copied().filter(|node| *node != victim);
                Fault::Kill(most.collect(), power_loss)
            }
            5 => Fault::Pause(victim),
            6 if self.mesos.is_some() && self.clocks_jump && random.random_ratio(1, 2) => {
                let hours = *[-3, 3].choose(random).unwrap_or(&3);
                Fault::Clock(victim, hours * 3_600_000)
            }
            6 => self.isolation(victim),
            7 => Fault::Cut(others.iter().map(|it| (*it, Place::Node(victim))).collect()),
            8 => Fault::Cut(others.iter().map(|it| (Place::Node(victim), *it)).collect()),
            _ => {
                let other = others.choose(random).copied();
                Fault::Cut(
                    other
                        .map(|it| (Place::Node(victim), it))
                        .into_iter()
                        .collect(),
                )
            }
        };
        let lasts = self.random.random_range(1..=4_000);
        (fault, lasts)
    }
}
