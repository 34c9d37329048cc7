//! Matches the queue against offers.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use meson_core::ids::TaskId;
use meson_core::matching::{
    Class, Matching, Offer, Owner, Placement, Policy, Problem, Request, fits_when_empty,
    match_offers,
};
use meson_core::resources::Resources;
use meson_core::run::Allocation;
use meson_core::units::Timestamp;

use super::faults::Access;
use super::ledger::Holding;
use super::{ClassKey, Queue, QueuedRequest};
use crate::settings::OwnerTerms;
use crate::state::step::step_of;

/// A request that has left the queue because it has a place.
#[derive(Debug)]
pub(in crate::state) struct PlacedRequest {
    pub(in crate::state) task: TaskId,
    pub(in crate::state) request: QueuedRequest,
    /// A place for each of its tasks, by rank.
    pub(in crate::state) places: Vec<OfferPlace>,
    /// The closed agents whose probes it uses, unless it returns to the queue.
    pub(in crate::state) probed: Vec<String>,
}

/// A place for one task.
#[derive(Debug, Clone, Copy)]
pub(in crate::state) struct OfferPlace {
    /// Index of the offer.
    pub(in crate::state) offer: usize,
    /// Resources that the task holds there.
    pub(in crate::state) resources: Resources,
    /// The part that is taken from revocable resources.
    pub(in crate::state) revocable: Resources,
}

/// The result of the last matching that had offers, to explain why requests wait.
#[derive(Debug)]
pub(super) struct LastMatching {
    pub(super) at: Timestamp,
    pub(super) offers: Vec<Offer>,
    /// Free resources that were left of each offer.
    pub(super) left: Vec<Resources>,
    /// Revocable resources that were left of each offer.
    pub(super) revocable_left: Vec<Resources>,
    /// Reserved room: for which class, on which offer, how much.
    pub(super) reserved: Vec<(ClassKey, usize, Resources)>,
    /// Classes that found no place; see [`refused`].
    pub(super) refused: Vec<ClassKey>,
    /// Resources that owners held before.
    pub(super) held: BTreeMap<String, Resources>,
    pub(super) terms: BTreeMap<String, OwnerTerms>,
    pub(super) keep_gpus: bool,
}

/// The waiting requests, as the matching needs them.
struct Batch<'a> {
    tasks: Vec<&'a TaskId>,
    requests: Vec<Request>,
    classes: Vec<ClassKey>,
    owners: Vec<Owner>,
}

impl LastMatching {
    pub(super) fn forget_agent(&mut self, agent: &str) {
        let mut offers = self.offers.iter();
        let Some(gone) = offers.position(|offer| offer.agent.id() == agent) else {
            return;
        };
        self.offers.remove(gone);
        for amounts in [&mut self.left, &mut self.revocable_left] {
            if gone < amounts.len() {
                amounts.remove(gone);
            }
        }
        self.reserved.retain_mut(|(_, offer, _)| {
            let stays = *offer != gone;
            *offer -= usize::from(*offer > gone);
            stays
        });
    }
}

impl Queue {
    /// Finds places on these offers. Requests that get one leave the queue.
    pub(in crate::state) fn place(
        &mut self,
        offers: &[Offer],
        held: &BTreeMap<String, Resources>,
        terms: &BTreeMap<String, OwnerTerms>,
        policy: Policy,
        now: Timestamp,
    ) -> Vec<PlacedRequest> {
        if self.requests.is_empty() || !offers.iter().any(|offer| offer.offered) {
            // Nothing can be continued. Otherwise, unusable capacity would be kept for an unfinished matching.
            self.unfinished = false;
            self.refused.clear();
            return Vec::new();
        }
        // Taken out, because the batch borrows the queue.
        let mut constraints = std::mem::take(&mut self.constraints);
        let batch = self.batch(self.groups.candidates(offers), held, terms);
        let has_choice = |key: &ClassKey| {
            let is_open = |offer: &Offer| {
                matches!(
                    key.access.get(offer.agent.id()),
                    None | Some(Access::LastChoice)
                ) && !self.gone_agents.contains(offer.agent.id())
            };
            key.access.is_empty()
                || self.has_unknown_agents
                || fits_when_empty(
                    &key.shape,
                    offers,
                    policy.keep_gpus,
                    &mut constraints,
                    is_open,
                )
        };
        let has_choice: Vec<bool> = batch.classes.iter().map(has_choice).collect();
        let classes = self.classes(&batch.classes, &has_choice, offers);
        let problem = Problem {
            classes: &classes,
            owners: &batch.owners,
            requests: &batch.requests,
            offers,
            policy,
            now,
        };
        let matching = match_offers(&problem, &mut constraints);
        let refused = refused(&problem, &matching);
        // The placements of a gang are next to each other.
        let of_requests = matching
            .placements
            .chunk_by(|one, other| one.request == other.request);
        let placed: Vec<(TaskId, usize, Vec<OfferPlace>)> = of_requests
            .map(|placements| {
                let request = placements[0].request;
                let class = batch.requests[request].class;
                let shape = &classes[class].shape;
                let place = |placement: &Placement| OfferPlace {
                    offer: placement.offer,
                    resources: offers[placement.offer].holds(shape),
                    revocable: placement.revocable,
                };
                let places = placements.iter().map(place).collect();
                (batch.tasks[request].clone(), class, places)
            })
            .collect();
        let keys = batch.classes;
        self.constraints = constraints;
        let reserved = matching.reservations.iter();
        let reserved: Vec<(ClassKey, usize, Resources)> = reserved
            .map(|room| (keys[room.class].clone(), room.offer, room.amount))
            .collect();
        self.reserved.clear();
        for (key, offer, _) in &reserved {
            let agent = offers[*offer].agent.id().to_owned();
            self.reserved.entry(key.clone()).or_default().push(agent);
        }
        self.unfinished =
            matching.unfinished && offers.iter().any(|it| it.offered && !it.is_leaving);
        if self.unfinished {
            let refused = matching.refused.iter().map(|&class| keys[class].clone());
            self.refused.extend(refused);
        } else {
            self.refused.clear();
        }
        let refused = refused.into_iter().map(|class| keys[class].clone());
        self.last_matching = Some(LastMatching {
            at: now,
            offers: offers.to_vec(),
            left: matching.left,
            revocable_left: matching.revocable_left,
            reserved,
            refused: refused.collect(),
            held: held.clone(),
            terms: terms.clone(),
            keep_gpus: policy.keep_gpus,
        });
        let mut probes: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let placed = placed.into_iter();
        placed
            .filter_map(|(task, class, places)| {
                if self.refill_due().is_some() {
                    return None;
                }
                let agents = places.iter().map(|it| offers[it.offer].agent.id());
                let probed: Vec<String> = agents
                    .filter(|it| {
                        has_choice[class] && keys[class].access.get(*it) == Some(&Access::Probe)
                    })
                    .map(str::to_owned)
                    .collect();
                if !probed.is_empty() {
                    let owner = self.requests.get(&task)?.owner.clone();
                    let taken = probes.entry(owner).or_default();
                    if probed.iter().any(|it| taken.contains(it)) {
                        return None;
                    }
                    taken.extend_from_slice(&probed);
                }
                let request = self.remove(&task)?;
                self.await_refill(&task, now);
                let claim = Allocation {
                    started_at: Some(now),
                    ..Allocation::from(&request)
                };
                for (rank, place) in (0..).zip(&places) {
                    let agent = offers[place.offer].agent.id();
                    let holding = Holding::new(agent, place.resources, &claim, now);
                    self.ledger.add(task.member(rank), holding);
                }
                Some(PlacedRequest {
                    task,
                    request,
                    places,
                    probed,
                })
            })
            .collect()
    }

    fn batch<'a>(
        &'a self,
        tasks: Vec<&'a TaskId>,
        held: &BTreeMap<String, Resources>,
        terms: &BTreeMap<String, OwnerTerms>,
    ) -> Batch<'a> {
        let owners = tasks.iter().map(|task| self.requests[*task].owner.as_str());
        let owners: BTreeSet<&str> = owners.collect();
        let owner_index: BTreeMap<&str, usize> = owners.into_iter().zip(0..).collect();
        let mut class_index: HashMap<ClassKey, usize> = HashMap::new();
        let mut classes: Vec<ClassKey> = Vec::new();
        let mut requests: Vec<Request> = Vec::with_capacity(tasks.len());
        let mut previous: Option<(&TaskId, &QueuedRequest)> = None;
        for task in &tasks {
            let waiting = &self.requests[*task];
            // Iterations of a step are next to each other, so most need no look-up.
            let same = previous.filter(|(other, known)| {
                other.step == task.step
                    && other.run == task.run
                    && known.owner == waiting.owner
                    && known.shape == waiting.shape
            });
            let (class, owner) = match (same, requests.last()) {
                (Some(_), Some(last)) => (last.class, last.owner),
                _ => {
                    let owner = owner_index[waiting.owner.as_str()];
                    let key = self.class_key(task, waiting);
                    let class = *class_index.entry(key).or_insert_with_key(|key| {
                        classes.push(key.clone());
                        classes.len() - 1
                    });
                    (class, owner)
                }
            };
            previous = Some((task, waiting));
            requests.push(Request {
                class,
                owner,
                deadline: waiting.deadline,
                since: waiting.since,
            });
        }
        let mut owners = vec![Owner::default(); owner_index.len()];
        for (owner, index) in owner_index {
            let terms = terms.get(owner).cloned().unwrap_or_default();
            owners[index] = Owner {
                held: held.get(owner).copied().unwrap_or(Resources::ZERO),
                weight: terms.weight,
                quota: terms.quota,
            };
        }
        Batch {
            tasks,
            requests,
            classes,
            owners,
        }
    }

    /// Returns the class of a request. The step matters if its tasks are spread over agents.
    fn class_key(&self, task: &TaskId, request: &QueuedRequest) -> ClassKey {
        let step_matters = request.shape.spread.is_some();
        let step = || step_of(task);
        let is_async = request.shape.resources.is_for_waiting();
        let crowded = is_async.then(|| self.crowded.get(&step())).flatten();
        ClassKey {
            shape: request.shape.clone(),
            step: step_matters.then(step),
            crowded: crowded.cloned().unwrap_or_default(),
            access: self.faults.access(&request.owner, task),
        }
    }

    fn classes(&self, keys: &[ClassKey], has_choice: &[bool], offers: &[Offer]) -> Vec<Class> {
        let indexed = offers.iter().enumerate();
        let agents: HashMap<&str, usize> = indexed
            .map(|(index, offer)| (offer.agent.id(), index))
            .collect();
        let class = |(key, has_choice): (&ClassKey, &bool)| {
            let mut class = Class {
                shape: key.shape.clone(),
                refused: self.refused.contains(key),
                has_displaced: self.displacing.contains(&key.shape),
                excluded: key.crowded.clone(),
                ..Class::default()
            };
            if let Some(reserved) = self.reserved.get(key) {
                let reserved = reserved.iter();
                let reserved = reserved.filter_map(|agent| agents.get(agent.as_str()));
                class.reserved_on = reserved.copied().collect();
            }
            for (agent, access) in &key.access {
                let list = match access {
                    Access::Paused if *has_choice => &mut class.excluded,
                    _ => &mut class.avoid,
                };
                list.extend(agents.get(agent.as_str()));
            }
            class.avoid.sort_unstable();
            class.excluded.sort_unstable();
            if let Some(step) = &key.step {
                let running = self.ledger.running(step).into_iter();
                class.running = running
                    .filter_map(|(agent, tasks)| Some((*agents.get(agent)?, tasks)))
                    .collect();
            }
            class
        };
        keys.iter().zip(has_choice).map(class).collect()
    }
}

/// Most classes that are compared with an offer. If there are more, those that have waited longest count.
const MAX_COMPARED: usize = 16;

/// Returns classes of which a request found no place, in this matching or in earlier ones of an unfinished series. If
/// there are more than [`MAX_COMPARED`], it returns those with the oldest requests.
fn refused(problem: &Problem<'_>, matching: &Matching) -> Vec<usize> {
    let seen = (0..problem.classes.len()).filter(|&class| problem.classes[class].refused);
    let mut refused: Vec<usize> = matching.refused.iter().copied().chain(seen).collect();
    refused.sort_unstable();
    refused.dedup();
    if refused.len() > MAX_COMPARED {
        let mut oldest = vec![Timestamp(u64::MAX); problem.classes.len()];
        for request in problem.requests {
            let oldest = &mut oldest[request.class];
            *oldest = request.since.min(*oldest);
        }
        refused.sort_by_key(|&class| oldest[class]);
        refused.truncate(MAX_COMPARED);
    }
    refused
}
