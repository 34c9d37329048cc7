//! Explains why a task waits.
//!
//! The reasons are computed on request, so waiting tasks cost nothing until then.

use std::collections::BTreeMap;

use meson_core::ids::TaskId;
use meson_core::matching::{self, PlacementReport, Predicate, Shape, Shortage};
use meson_core::resources::Resources;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::{
    AgentVerdict, ChangeView, GangView, HolderView, NextRoom, OffersView, OwnerShare, OwnerView,
    Reason, WaitingView,
};

use super::ledger::{Estimate, Holding};
use super::matching::LastMatching;
use super::{Queue, QueuedRequest};
use crate::messages::Waiting;

/// Most agents that are listed with the reason why the request does not fit.
const MAX_AGENTS: usize = 20;
/// Most tasks that are listed because they hold the missing resources.
const MAX_HOLDERS: usize = 5;
/// Most other owners that are listed.
const MAX_OWNERS: usize = 10;
/// Most changes of the request that are proposed.
const MAX_CHANGES: usize = 3;
/// Most agents that are examined to find where there will be room first.
const MAX_EXAMINED: usize = 64;

impl Queue {
    /// Explains why a task waits. `None`: it is not in the queue.
    pub(in crate::state) fn explain(
        &mut self,
        task: &TaskId,
        connected: bool,
        agents_known: usize,
        now: Timestamp,
    ) -> Option<Waiting> {
        let request = self.requests.get(task)?.clone();
        let mut view = self.view(task, &request, agents_known);
        let mut waiting = Waiting {
            position: view.position,
            ..Waiting::default()
        };
        if !connected {
            waiting.reasons.push(Reason::new(
                "disconnected",
                "not connected to the resource manager: is it running?",
            ));
        } else if let Some(quota) = self.over_quota(&request) {
            waiting.reasons.push(quota);
        }
        let last = self.last_matching.as_ref();
        let misfit = last.map(|last| misfit(last, task, &request, &mut self.constraints));
        // If no agent is suitable, none is asked for. So it is not a problem that none is offered.
        let impossible = misfit.as_ref().is_some_and(is_impossible);
        // Agents with room for single tasks of a gang may have room for all of them later.
        waiting.fits_no_agent = impossible
            && misfit.as_ref().is_some_and(|misfit| {
                let mut verdicts = misfit.verdicts.iter();
                verdicts.all(|verdict| verdict.predicate != Predicate::Fits)
            });
        // Agents before their maintenance are silent because their capacity was released.
        let mut verdicts = misfit.iter().flat_map(|it| &it.verdicts);
        let has_leaving = verdicts.any(|it| it.predicate == Predicate::Leaving);
        if waiting.reasons.is_empty()
            && !has_leaving
            && !impossible
            && let Some(silence) = self.no_offers(&request, agents_known, now)
        {
            waiting.reasons.push(silence);
        }
        if let (Some(last), Some(misfit)) = (&self.last_matching, misfit) {
            view.next = self.next_room(last, &request.shape, &misfit, now);
            describe(last, &request.shape, misfit, &mut waiting, &mut view);
        }
        if waiting.reasons.is_empty() {
            waiting.reasons.push(Reason::new(
                "",
                "waits for the next report of free capacity",
            ));
        }
        waiting.view = view;
        Some(waiting)
    }

    fn view(&self, task: &TaskId, request: &QueuedRequest, agents_known: usize) -> WaitingView {
        let urgency = |it: &QueuedRequest| {
            (
                -it.shape.priority,
                it.deadline.is_none(),
                it.deadline,
                it.since,
            )
        };
        let own = urgency(request);
        let (mut position, mut position_of_owner) = (0, 0);
        let mut others: BTreeMap<&str, usize> = BTreeMap::new();
        let requests = self.requests.iter().map(|(other, known)| (other, known, 1));
        for (other, known, count) in requests.chain(self.other_backlogs(task)) {
            if (urgency(known), other) < (own, task) {
                position += count;
                position_of_owner += count * usize::from(known.owner == request.owner);
            }
            if known.owner != request.owner {
                *others.entry(&known.owner).or_default() += count;
            }
        }
        let mut others: Vec<OwnerShare> = others
            .into_iter()
            .map(|(owner, waiting)| OwnerShare {
                name: owner.to_owned(),
                share: self.share(owner),
                waiting,
            })
            .collect();
        others.sort_by(|a, b| a.share.total_cmp(&b.share));
        others.truncate(MAX_OWNERS);
        let held = self.held(&request.owner);
        let last = self.last_matching.as_ref();
        let last = last.filter(|last| last.at >= request.since);
        WaitingView {
            position,
            queue_length: self.len(),
            since: request.since.to_rfc3339(),
            deadline: request.deadline.map(Timestamp::to_rfc3339),
            owner: OwnerView {
                name: request.owner.clone(),
                cpus: cores(&held),
                mem: held.mem.0,
                gpus: held.gpus,
                ports: held.ports,
                share: self.share(&request.owner),
                others,
                weight: self.weight(&request.owner),
                position: position_of_owner,
            },
            offers: OffersView {
                agents_known,
                agents_offered: last.map_or(0, |last| {
                    last.offers.iter().filter(|offer| offer.offered).count()
                }),
                last_at: last.map(|last| last.at.to_rfc3339()),
            },
            ..WaitingView::default()
        }
    }

    fn held(&self, owner: &str) -> Resources {
        let last = self.last_matching.as_ref();
        let held = last.and_then(|last| last.held.get(owner).copied());
        held.unwrap_or(Resources::ZERO)
    }

    fn weight(&self, owner: &str) -> u32 {
        let last = self.last_matching.as_ref();
        let terms = last.and_then(|last| last.terms.get(owner));
        terms.map_or(1, |terms| terms.weight)
    }

    /// Returns the largest share of a resource that an owner holds.
    fn share(&self, owner: &str) -> f64 {
        let Some(last) = &self.last_matching else {
            return 0.0;
        };
        let total = last
            .offers
            .iter()
            .fold(Resources::ZERO, |sum, offer| sum.plus(&offer.total));
        let held = self.held(owner);
        [Shortage::Cpus, Shortage::Mem, Shortage::Gpus]
            .into_iter()
            .filter(|resource| resource.amount(&total) > 0)
            .map(|resource| resource.amount(&held) as f64 / resource.amount(&total) as f64)
            .fold(0.0, f64::max)
            .min(1.0)
    }

    fn over_quota(&self, request: &QueuedRequest) -> Option<Reason> {
        let last = self.last_matching.as_ref()?;
        let quota = last.terms.get(&request.owner)?.quota?;
        let held = self.held(&request.owner);
        let wanted = request.shape.resources.times(request.shape.gang.tasks);
        let all = held.plus(&wanted);
        let over = Shortage::ALL
            .into_iter()
            .find(|resource| resource.amount(&all) > resource.amount(&quota))?;
        let ((name, needs), (_, has), (_, most)) =
            (over.of(&wanted), over.of(&held), over.of(&quota));
        Some(Reason::new(
            "quota",
            format!(
                "quota of {}: needs {needs} {name}, holds {has} of at most {most}",
                owner_name(&request.owner)
            ),
        ))
    }

    /// Returns a reason if no agent has reported capacity for a while.
    fn no_offers(
        &self,
        request: &QueuedRequest,
        agents_known: usize,
        now: Timestamp,
    ) -> Option<Reason> {
        let last = self.last_matching.as_ref().map(|last| last.at);
        if agents_known == 0 {
            let text = "no agent has reported free capacity yet: does the pool have machines?";
            return Some(Reason::new("no_offers", text));
        }
        let quiet = now.since(last.unwrap_or(request.since).max(request.since));
        if quiet < Duration::from_secs(5) {
            return None;
        }
        Some(Reason::new(
            "no_offers",
            format!(
                "no agent has reported free capacity for {}: a quota or another user of the cluster may hold it, \
                 or all agents run our tasks",
                rounded(quiet)
            ),
        ))
    }

    /// Returns the agent on which there will be room first, once the tasks that hold it have ended.
    fn next_room(
        &self,
        last: &LastMatching,
        shape: &Shape,
        misfit: &PlacementReport,
        now: Timestamp,
    ) -> Option<NextRoom> {
        let wanted = &shape.resources;
        misfit
            .verdicts
            .iter()
            .filter(|verdict| matches!(verdict.predicate, Predicate::Busy(_)))
            .take(MAX_EXAMINED)
            .filter_map(|verdict| {
                let offer = &last.offers[verdict.offer];
                let free = if offer.offered {
                    last.left[verdict.offer]
                } else {
                    offer.total.minus(&offer.held)
                };
                let holders = self.ledger.on_agent(offer.agent.id());
                let mut holders: Vec<(&TaskId, &Holding, Option<Estimate>)> = holders
                    .map(|(task, holding)| {
                        let end = self.ledger.estimate_end(task, holding, now);
                        (task, holding, end)
                    })
                    .collect();
                // Tasks without an estimate come last.
                holders.sort_by_key(|(task, _, end)| (end.is_none(), end.map(|it| it.at), *task));
                let mut room = free;
                let mut needed = Vec::new();
                for holder in holders {
                    if wanted.fits_in(&room) {
                        break;
                    }
                    room = room.plus(&holder.1.resources);
                    needed.push(holder);
                }
                if !wanted.fits_in(&room) {
                    return None;
                }
                let ends = needed.iter().map(|(_, _, end)| end.map(|it| it.at));
                // `None` if the end of one of them is unknown.
                let ends: Option<Vec<Timestamp>> = ends.collect();
                let about = ends.and_then(|ends| ends.into_iter().max());
                Some(((about.is_none(), about, needed.len()), offer, free, needed))
            })
            .min_by_key(|(rank, ..)| *rank)
            .map(|((_, about, _), offer, free, needed)| NextRoom {
                host: offer.agent.hostname().to_owned(),
                text: missing(wanted, &free, &offer.total),
                about: about.map(Timestamp::to_rfc3339),
                holders: needed
                    .into_iter()
                    .take(MAX_HOLDERS)
                    .map(|(task, holding, end)| holder(task, holding, end))
                    .collect(),
            })
    }
}

/// Returns whether no known agent is suitable, even if all of it were free. For a gang, agents with room for single
/// tasks do not count.
fn is_impossible(misfit: &PlacementReport) -> bool {
    let never = |predicate: &Predicate| {
        matches!(
            predicate,
            Predicate::TooSmall(_) | Predicate::Where(_) | Predicate::GpusKept
        ) || (misfit.tasks_now.is_some() && *predicate == Predicate::Fits)
    };
    let mut verdicts = misfit.verdicts.iter().peekable();
    verdicts.peek().is_some() && verdicts.all(|verdict| never(&verdict.predicate))
}

/// Returns why the request fits on no agent.
fn misfit(
    last: &LastMatching,
    task: &TaskId,
    request: &QueuedRequest,
    constraints: &mut matching::ConstraintCache,
) -> PlacementReport {
    let own = |key: &super::ClassKey| {
        key.shape == request.shape
            && key
                .step
                .as_ref()
                .is_none_or(|(run, step)| *run == task.run && *step == task.step)
    };
    let reserved: Vec<(usize, Resources)> = last
        .reserved
        .iter()
        .filter(|(key, ..)| !own(key))
        .map(|(_, offer, amount)| (*offer, *amount))
        .collect();
    let scene = matching::RemainingCapacity {
        offers: &last.offers,
        left: &last.left,
        revocable_left: &last.revocable_left,
        reserved: &reserved,
        keep_gpus: last.keep_gpus,
    };
    matching::explain(&scene, &request.shape, constraints)
}

/// Adds the reasons of a misfit to the answer.
fn describe(
    last: &LastMatching,
    shape: &Shape,
    misfit: PlacementReport,
    waiting: &mut Waiting,
    view: &mut WaitingView,
) {
    if let Some(have_room) = misfit.tasks_now {
        let gang = &shape.gang;
        view.gang = Some(GangView {
            tasks: gang.tasks,
            have_room,
            distinct_agents: gang.distinct_agents,
            same_zone: gang.same_zone,
        });
        let apart = if gang.distinct_agents {
            " on different agents"
        } else {
            ""
        };
        let zone = if gang.same_zone { " in one zone" } else { "" };
        waiting.reasons.push(Reason::new(
            "gang",
            format!(
                "{have_room} of its {} tasks have room now{apart}{zone}; they are placed together or not at all",
                gang.tasks
            ),
        ));
    }
    for reason in &misfit.reasons {
        // There is room by now, or for some tasks of a gang. Neither is an obstacle.
        if reason.predicate != Predicate::Fits {
            waiting.reasons.push(Reason {
                code: reason.predicate.code().to_owned(),
                text: reason.text.clone(),
                agents: reason.agents,
            });
        }
    }
    let changes = misfit.changes.iter();
    waiting.would_fit = changes.take(MAX_CHANGES).map(|c| c.text.clone()).collect();
    if misfit.once_drained > 0 {
        waiting
            .would_fit
            .push("fits once tasks that run now have ended".to_owned());
    }
    view.changes = misfit
        .changes
        .into_iter()
        .map(|change| ChangeView {
            text: change.text,
            agents: change.agents,
            cpus: change.cpus.map(|cpus| cpus.0 as f64 / 1000.0),
            mem: change.mem.map(|mem| mem.0),
            disk: change.disk.map(|disk| disk.0),
            gpus: change.gpus,
            ports: change.ports,
            tasks: change.tasks,
            without_where: change.without_where,
            once_drained: change.once_drained,
        })
        .collect();
    view.agents = misfit
        .verdicts
        .iter()
        .take(MAX_AGENTS)
        .map(|verdict| {
            let agent = &last.offers[verdict.offer].agent;
            AgentVerdict {
                agent: agent.id().to_owned(),
                host: agent.hostname().to_owned(),
                code: verdict.predicate.code().to_owned(),
            }
        })
        .collect();
}

/// Returns which resources are missing, and how many the agent has: `waits for 2 of 8 cpus`.
fn missing(wanted: &Resources, free: &Resources, total: &Resources) -> String {
    let missing = wanted.minus(free);
    let parts: Vec<String> = Shortage::ALL
        .into_iter()
        .filter(|resource| resource.amount(&missing) > 0)
        .map(|resource| {
            let (name, missing) = resource.of(&missing);
            format!("{missing} of {} {name}", resource.of(total).1)
        })
        .collect();
    format!("waits for {}", parts.join(" and "))
}

fn holder(task: &TaskId, holding: &Holding, end: Option<Estimate>) -> HolderView {
    HolderView {
        run: task.run.to_string(),
        step: task.step.clone(),
        iteration: (!task.path.0.is_empty()).then(|| task.path.to_string()),
        owner: holding.owner.clone(),
        cpus: cores(&holding.resources),
        mem: holding.resources.mem.0,
        since: holding.since.to_rfc3339(),
        until: end.map(|end| end.at.to_rfc3339()),
        guessed_from: end.map_or("", |end| end.based_on).to_owned(),
    }
}

fn cores(resources: &Resources) -> f64 {
    resources.cpus.0 as f64 / 1000.0
}

fn owner_name(owner: &str) -> &str {
    if owner.is_empty() {
        "the default owner"
    } else {
        owner
    }
}

/// Returns a duration in whole units, such as `3 min`.
fn rounded(duration: Duration) -> String {
    let seconds = duration.0 / 1000;
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        _ => format!("{} h", seconds / 3600),
    }
}
