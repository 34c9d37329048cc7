//! Finds the smallest changes to a request that would let it run.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::Shape;
use super::verdict::{Predicate, RemainingCapacity, Shortage, Verdict, shortages};
use crate::resources::{MilliCpus, Resources};
use crate::units::Bytes;

/// A change to a request that would let it run. Fields that are `None` stay as they are.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Change {
    /// For users: `fits now on 3 agents if mem ≤ 6g`.
    pub text: String,
    /// Number of agents with room for the changed request.
    pub agents: u32,
    /// Maximum amounts to request.
    pub cpus: Option<MilliCpus>,
    pub mem: Option<Bytes>,
    pub disk: Option<Bytes>,
    pub gpus: Option<u32>,
    pub ports: Option<u32>,
    /// Maximum number of tasks in the gang.
    pub tasks: Option<u32>,
    /// Whether to remove the step's `where`.
    pub without_where: bool,
    /// Whether the request fits only after Meson's own tasks on these agents have ended.
    pub once_drained: bool,
}

/// Maximum number of suggested changes.
pub(super) const CHANGES: usize = 4;

/// Returns the smallest changes that would let the request run. `open` is the free capacity of each
/// agent for this request.
pub(super) fn changes(
    capacity: &RemainingCapacity<'_>,
    shape: &Shape,
    verdicts: &[Verdict],
    open: &[Resources],
) -> Vec<Change> {
    let wanted = &shape.resources;
    let mut changes = Vec::new();
    let now: Vec<&Resources> = verdicts
        .iter()
        .filter(|verdict| {
            matches!(
                verdict.predicate,
                Predicate::Busy(_) | Predicate::TooSmall(_) | Predicate::SetAside
            ) && capacity.offers[verdict.offer].offered
        })
        .map(|verdict| &open[verdict.offer])
        .collect();
    changes.extend(less(wanted, &now, false));
    let without_condition = verdicts.iter().filter(|verdict| {
        matches!(verdict.predicate, Predicate::Where(_))
            && !capacity.offers[verdict.offer].is_leaving
            && wanted.fits_in(&open[verdict.offer])
    });
    let without_condition = u32::try_from(without_condition.count()).unwrap_or(u32::MAX);
    if without_condition > 0 {
        changes.push(Change {
            text: format!(
                "fits now on {} without its `where`",
                agents(without_condition)
            ),
            agents: without_condition,
            without_where: true,
            ..Change::default()
        });
    }
    if verdicts.iter().all(|verdict| {
        matches!(
            verdict.predicate,
            Predicate::TooSmall(_) | Predicate::Where(_) | Predicate::GpusKept
        )
    }) {
        // The request can never fit. Suggest amounts that would fit on an empty agent.
        let all: Vec<&Resources> = verdicts
            .iter()
            .filter(|verdict| matches!(verdict.predicate, Predicate::TooSmall(_)))
            .map(|verdict| &capacity.offers[verdict.offer].total)
            .collect();
        let more = less(wanted, &all, true);
        changes.extend(
            more.into_iter()
                .filter(|change| !fits_now(&now, wanted, change)),
        );
    }
    changes.truncate(CHANGES);
    changes
}

/// Returns whether the changed request would fit now. Then waiting is not suggested.
fn fits_now(now: &[&Resources], wanted: &Resources, change: &Change) -> bool {
    let asked = change.applied(wanted);
    now.iter().any(|room| asked.fits_in(room))
}

/// Groups the agents by the resources that are short there. For each group, suggests the amounts of
/// the agent that comes closest to the request.
fn less(wanted: &Resources, capacities: &[&Resources], once_drained: bool) -> Vec<Change> {
    let mut best: BTreeMap<Vec<Shortage>, Resources> = BTreeMap::new();
    for room in capacities {
        let short: Vec<Shortage> = shortages(wanted, room).collect();
        if short.is_empty() {
            continue;
        }
        let have = best.entry(short.clone()).or_insert(**room);
        // Keep the agent with the larger share of the scarcest resource.
        if nearness(wanted, room, &short) > nearness(wanted, have, &short) {
            *have = **room;
        }
    }
    let mut changes: Vec<(usize, u64, Change)> = best
        .into_iter()
        .filter(|(_, best)| best.cpus.0 > 0 && best.mem.0 > 0)
        .map(|(short, best)| {
            let near = nearness(wanted, &best, &short);
            let mut change = Change {
                once_drained,
                ..Change::default()
            };
            for shortage in &short {
                match shortage {
                    Shortage::Cpus => change.cpus = Some(best.cpus),
                    // Rounded down to whole mebibytes, as displayed, so that the suggested amount
                    // fits.
                    Shortage::Mem => change.mem = Some(Bytes::from_mib(best.mem.0 >> 20)),
                    Shortage::Disk => change.disk = Some(Bytes::from_mib(best.disk.0 >> 20)),
                    Shortage::Gpus => change.gpus = Some(best.gpus),
                    Shortage::Ports => change.ports = Some(best.ports),
                }
            }
            let asked = change.applied(wanted);
            let fitting = capacities.iter().filter(|room| asked.fits_in(room)).count();
            change.agents = u32::try_from(fitting).unwrap_or(u32::MAX);
            let limits: Vec<String> = short
                .iter()
                .map(|shortage| {
                    let (name, amount) = shortage.of(&asked);
                    let none = *shortage == Shortage::Gpus && asked.gpus == 0;
                    let sign = if none { '=' } else { '≤' };
                    format!("{name} {sign} {amount}")
                })
                .collect();
            let when = if once_drained {
                ", once current tasks have ended,"
            } else {
                " now"
            };
            change.text = format!(
                "fits{when} on {} if {}",
                agents(change.agents),
                limits.join(" and ")
            );
            (short.len(), near, change)
        })
        .collect();
    // Sort by fewest changed resources, then by smallest reduction, then by most agents.
    changes.sort_by_key(|(short, near, change)| (*short, Reverse(*near), Reverse(change.agents)));
    changes.into_iter().map(|(.., change)| change).collect()
}

impl Change {
    /// Returns the amounts of the changed request.
    pub fn applied(&self, wanted: &Resources) -> Resources {
        Resources {
            cpus: self.cpus.unwrap_or(wanted.cpus),
            mem: self.mem.unwrap_or(wanted.mem),
            disk: self.disk.unwrap_or(wanted.disk),
            gpus: self.gpus.unwrap_or(wanted.gpus),
            ports: self.ports.unwrap_or(wanted.ports),
            stated: wanted.stated,
        }
    }
}

/// Returns the available share of the scarcest resource, in millionths of the requested amount.
fn nearness(wanted: &Resources, room: &Resources, short: &[Shortage]) -> u64 {
    short
        .iter()
        .map(|shortage| {
            let (wanted, room) = (shortage.amount(wanted), shortage.amount(room));
            let share = u128::from(room) * 1_000_000 / u128::from(wanted.max(1));
            u64::try_from(share).unwrap_or(u64::MAX)
        })
        .min()
        .unwrap_or(0)
}

fn agents(count: u32) -> String {
    match count {
        1 => "1 agent".to_owned(),
        count => format!("{count} agents"),
    }
}
