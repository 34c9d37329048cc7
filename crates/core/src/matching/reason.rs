//! Explains why a request waits, and why an offer was not used.
//!
//! This is not calculated while requests are placed, but only when a user asks, from the [remaining
//! capacity](RemainingCapacity).

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::change::{CHANGES, Change, changes};
use super::gang::slots;
use super::verdict::{Predicate, RemainingCapacity, Shortage, Verdict, shortages};
use super::{ConstraintCache, Shape};
use crate::resources::Resources;

/// Why a request waits.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlacementReport {
    /// One verdict per agent.
    pub verdicts: Vec<Verdict>,
    /// Number of agents by reason, the most frequent first.
    pub reasons: Vec<Reason>,
    /// Changes to the request that would let it run, the smallest first.
    pub changes: Vec<Change>,
    /// Number of agents with enough room once Meson's own tasks there have ended. If it is above
    /// zero, waiting helps.
    pub once_drained: u32,
    /// For a gang: the number of tasks that have room now.
    pub tasks_now: Option<u32>,
}

/// A reason why a request waits, and the number of agents with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reason {
    pub predicate: Predicate,
    pub text: String,
    pub agents: u32,
}

/// Explains why a request of this shape waits.
pub fn explain(
    capacity: &RemainingCapacity<'_>,
    shape: &Shape,
    constraints: &mut ConstraintCache,
) -> PlacementReport {
    let wanted = &shape.resources;
    let left: Vec<Resources> = (0..capacity.offers.len())
        .map(|index| capacity.rest(index))
        .collect();
    let mut capacities = left.clone();
    for (offer, amount) in capacity.reserved {
        capacities[*offer] = capacities[*offer].minus(amount);
    }
    let mut report = PlacementReport::default();
    for index in 0..capacity.offers.len() {
        let predicate = first_failing(
            capacity,
            shape,
            index,
            &left[index],
            &capacities[index],
            constraints,
        );
        if matches!(
            predicate,
            Predicate::NotOffered | Predicate::Busy(_) | Predicate::SetAside
        ) {
            report.once_drained += 1;
        }
        report.verdicts.push(Verdict {
            offer: index,
            predicate,
        });
    }
    let open: Vec<Resources> = capacities
        .iter()
        .enumerate()
        .map(|(offer, left)| capacity.room(shape, left, offer))
        .collect();
    report.reasons = count(capacity, wanted, &report.verdicts, &left);
    report.changes = changes(capacity, shape, &report.verdicts, &open);
    if shape.gang.tasks > 1 {
        report.gang(capacity, shape, &capacities);
    }
    report
}

/// Returns why an offer was not used: the check that fails for the request that comes closest to
/// using it. `None`: no request waits. [`Predicate::Fits`]: one task of a gang has room there, but
/// the others have none elsewhere.
///
/// `waiting` has the shapes of the waiting requests, each with the capacity of the offer that is
/// reserved for others. This is much cheaper than [`explain`], because it checks a single offer.
pub fn nearest<'s>(
    capacity: &RemainingCapacity<'_>,
    offer: usize,
    waiting: impl IntoIterator<Item = (&'s Shape, Resources)>,
    constraints: &mut ConstraintCache,
) -> Option<Predicate> {
    let left = capacity.rest(offer);
    let mut nearest = None;
    for (shape, reserved) in waiting {
        let open = left.minus(&reserved);
        let fails = first_failing(capacity, shape, offer, &left, &open, constraints);
        nearest = nearest.max(Some(fails));
        if nearest == Some(Predicate::Fits) {
            break;
        }
    }
    nearest
}

/// Returns the first check that fails for one task on one agent. `left` is the remaining capacity,
/// and `open` the part of it that is not reserved for others.
fn first_failing(
    capacity: &RemainingCapacity<'_>,
    shape: &Shape,
    index: usize,
    left: &Resources,
    open: &Resources,
    constraints: &mut ConstraintCache,
) -> Predicate {
    let offer = &capacity.offers[index];
    if let Some(refusal) = constraints.refusal(shape, offer, capacity.keep_gpus) {
        return refusal;
    }
    let short = |room: &Resources| {
        let room = capacity.room(shape, room, index);
        shortages(&offer.holds(shape), &room).next()
    };
    if let Some(shortage) = short(&offer.total.max(left)) {
        return Predicate::TooSmall(shortage);
    }
    if offer.is_leaving {
        return Predicate::Leaving;
    }
    if let Some(shortage) = short(left) {
        return Predicate::Busy(shortage);
    }
    if !offer.offered {
        return Predicate::NotOffered;
    }
    match short(open) {
        Some(_) => Predicate::SetAside,
        None => Predicate::Fits,
    }
}

impl PlacementReport {
    /// Counts the tasks of a gang that have room now, on all agents or in the best zone.
    fn gang(&mut self, capacity: &RemainingCapacity<'_>, shape: &Shape, capacities: &[Resources]) {
        let mut by_zone: BTreeMap<(&str, &str), u32> = BTreeMap::new();
        for verdict in &self.verdicts {
            if verdict.predicate != Predicate::Fits {
                continue;
            }
            let agent = &capacity.offers[verdict.offer].agent;
            let zone = if shape.gang.same_zone {
                (agent.region(), agent.zone())
            } else {
                ("", "")
            };
            let offer = verdict.offer;
            let wanted = capacity.offers[offer].holds(shape);
            let tasks = slots(
                shape,
                &wanted,
                &capacities[offer],
                &capacity.revocable_left[offer],
            );
            let zone = by_zone.entry(zone).or_default();
            *zone = zone.saturating_add(tasks);
        }
        let now = by_zone.into_values().max().unwrap_or(0);
        self.tasks_now = Some(now.min(shape.gang.tasks));
        if now > 0 && now < shape.gang.tasks {
            self.changes.insert(
                0,
                Change {
                    text: format!("fits now with {now} tasks instead of {}", shape.gang.tasks),
                    tasks: Some(now),
                    ..Change::default()
                },
            );
            self.changes.truncate(CHANGES);
        }
    }
}

/// Counts the verdicts, the most frequent first.
fn count(
    capacity: &RemainingCapacity<'_>,
    wanted: &Resources,
    verdicts: &[Verdict],
    capacities: &[Resources],
) -> Vec<Reason> {
    // Number of agents, largest remaining capacity and largest total capacity among them.
    let mut counted: BTreeMap<&Predicate, (u32, Resources, Resources)> = BTreeMap::new();
    for Verdict { offer, predicate } in verdicts {
        let (agents, left, total) =
            counted
                .entry(predicate)
                .or_insert((0, Resources::ZERO, Resources::ZERO));
        *agents += 1;
        *left = left.max(&capacities[*offer]);
        *total = total.max(&capacity.offers[*offer].total);
    }
    let mut reasons: Vec<Reason> = counted
        .into_iter()
        .map(|(predicate, (agents, left, total))| Reason {
            text: match predicate {
                Predicate::GpusKept => {
                    "the agent has GPUs, which are reserved for steps that need them (`keep_gpus` of the pool)".to_owned()
                }
                Predicate::Where(text) => format!("where: {text}"),
                // Some resource managers have no ports to give at all.
                Predicate::TooSmall(Shortage::Ports) if total.ports == 0 => format!(
                    "ports: needs {}, but no agent has any: configure the `ports` resource of the Mesos \
                     agents; Slurm nodes have no ports",
                    wanted.ports
                ),
                Predicate::TooSmall(shortage) | Predicate::Busy(shortage) => {
                    let (name, needs) = shortage.of(wanted);
                    let (left, total) = (shortage.of(&left).1, shortage.of(&total).1);
                    format!("{name}: needs {needs}, at most {left} free of {total}")
                }
                Predicate::Leaving => "the maintenance of the agent is near, or has begun".to_owned(),
                Predicate::NotOffered => {
                    "the agent offers nothing now: other users need it, or its next offer has not arrived"
                        .to_owned()
                }
                Predicate::SetAside => {
                    "its free resources are reserved for a step that has waited longer".to_owned()
                }
                Predicate::Fits => "it has enough room".to_owned(),
            },
            predicate: predicate.clone(),
            agents,
        })
        .collect();
    reasons.sort_by(|a, b| {
        // `Fits` explains nothing alone (a gang needs more room), so it comes last.
        let key = |reason: &Reason| (reason.predicate == Predicate::Fits, Reverse(reason.agents));
        key(a).cmp(&key(b)).then_with(|| a.text.cmp(&b.text))
    });
    reasons
}
