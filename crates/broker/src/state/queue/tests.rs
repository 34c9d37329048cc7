use std::sync::Arc;

use meson_core::expression::Expression;
use meson_core::matching::{Agent, Offer, Packing, Policy, Spread};
use meson_core::resources::MilliCpus;
use meson_core::units::{Bytes, Duration};
use proptest::prelude::*;

use super::*;
use crate::messages::Waiting;
use crate::settings::OwnerTerms;

const START: Timestamp = Timestamp(1_000_000);

fn resources(cpus: u64) -> Resources {
    Resources {
        cpus: MilliCpus(cpus * 1000),
        mem: Bytes::from_mib(64),
        ..Resources::ZERO
    }
}

fn task(run: u32, n: u32) -> TaskId {
    format!("run-{run}.step.{n}.1").parse().unwrap()
}

fn request(cpus: u64, owner: &str) -> QueuedRequest {
    QueuedRequest {
        shape: Shape {
            resources: resources(cpus),
            ..Shape::default()
        },
        owner: owner.to_owned(),
        deadline: None,
        since: START,
    }
}

fn offer(name: &str, cpus: u64, held: u64) -> Offer {
    let roomy = |cpus: u64| Resources {
        mem: Bytes::from_mib(6400),
        ..resources(cpus)
    };
    Offer {
        agent: Arc::new(Agent::new(
            name,
            format!("{name}.host"),
            "",
            "",
            BTreeMap::new(),
        )),
        free: roomy(cpus - held),
        revocable: Resources::ZERO,
        held: Resources {
            mem: Bytes(0),
            ..resources(held)
        },
        total: roomy(cpus),
        offered: true,
        seen_at: START,
        warm: true,
        outage: None,
        is_leaving: false,
        cpu_unit: MilliCpus(0),
    }
}

/// A queue and its surroundings.
#[derive(Default)]
struct Pool {
    queue: Queue,
    held: BTreeMap<String, Resources>,
    terms: BTreeMap<String, OwnerTerms>,
    policy: Policy,
}

impl Pool {
    /// Returns which request was placed on which offer.
    fn place(&mut self, offers: &[Offer], ms: u64) -> Vec<(TaskId, usize)> {
        let now = START.after(Duration(ms));
        self.queue
            .place(offers, &self.held, &self.terms, self.policy, now)
            .into_iter()
            .map(|placed| (placed.task, placed.places[0].offer))
            .collect()
    }

    fn explain(&mut self, task: &TaskId, ms: u64) -> Waiting {
        let now = START.after(Duration(ms));
        self.queue.explain(task, true, 2, now).expect("it waits")
    }
}

#[test]
fn explain_lists_tasks_holding_resources() {
    let mut pool = Pool::default();
    pool.queue.add(task(1, 0), request(2, "bob"));
    pool.queue.add(task(1, 1), request(4, "bob"));
    assert_eq!(pool.place(&[offer("a", 6, 0)], 0).len(), 2);
    pool.queue
        .ledger
        .finished(&task(1, 0), START.after(Duration::from_secs(60)));
    pool.queue.ledger.released(&task(1, 0));

    pool.queue.add(task(2, 0), request(4, "ada"));
    pool.place(&[offer("a", 6, 4)], 61_000);
    let waiting = pool.explain(&task(2, 0), 61_000);
    let next = waiting.view.next.expect("an agent will have room");
    assert_eq!(
        (next.host.as_str(), next.text.as_str()),
        ("a.host", "waits for 2 of 6 cpus")
    );
    let [holder] = &next.holders[..] else {
        panic!("one task holds them: {:?}", next.holders);
    };
    assert_eq!(
        (holder.run.as_str(), holder.owner.as_str()),
        ("run-1", "bob")
    );
    assert_eq!(holder.until, None, "it runs longer than others of its step");
    assert_eq!(next.about, None);

    pool.place(&[offer("a", 6, 4)], 30_000);
    let next = pool
        .explain(&task(2, 0), 30_000)
        .view
        .next
        .expect("an agent will have room");
    let about = START.after(Duration::from_secs(60)).to_rfc3339();
    assert_eq!(next.about.as_deref(), Some(about.as_str()));
    assert_eq!(next.holders[0].guessed_from, "earlier");
}

#[test]
fn end_is_estimated_from_the_timeout() {
    let mut pool = Pool::default();
    let mut limited = request(4, "bob");
    limited.shape.lasts = Some(Duration::from_secs(600));
    pool.queue.add(task(1, 0), limited);
    pool.place(&[offer("a", 4, 0)], 0);
    pool.queue.add(task(2, 0), request(4, "ada"));
    pool.place(&[offer("a", 4, 4)], 1000);
    let next = pool
        .explain(&task(2, 0), 1000)
        .view
        .next
        .expect("an agent will have room");
    assert_eq!(next.holders[0].guessed_from, "timeout");
    let about = START.after(Duration::from_secs(600)).to_rfc3339();
    assert_eq!(next.about.as_deref(), Some(about.as_str()));
}

#[test]
fn explain_shows_position_and_shares() {
    let mut pool = Pool::default();
    pool.held.insert("bob".to_owned(), resources(3));
    pool.queue.add(task(1, 0), request(9, "bob"));
    let mut urgent = request(9, "bob");
    urgent.deadline = Some(Timestamp(5));
    pool.queue.add(task(1, 1), urgent);
    pool.queue.add(
        task(2, 0),
        QueuedRequest {
            since: START.after(Duration(5)),
            ..request(9, "ada")
        },
    );
    pool.place(&[offer("a", 6, 3)], 10);
    let waiting = pool.explain(&task(2, 0), 10);
    assert_eq!((waiting.position, waiting.view.queue_length), (2, 3));
    let owner = &waiting.view.owner;
    assert_eq!((owner.name.as_str(), owner.position), ("ada", 0));
    assert_eq!(
        (owner.others[0].name.as_str(), owner.others[0].waiting),
        ("bob", 2)
    );
    assert!((owner.others[0].share - 0.5).abs() < 0.01, "{owner:?}");
    assert_eq!(waiting.reasons[0].code, "cpus_total");
}

#[test]
fn explain_shows_how_long_no_capacity_was_reported() {
    let mut pool = Pool::default();
    pool.queue.add(task(1, 0), request(1, "ada"));
    let waiting = pool.explain(&task(1, 0), 40_000);
    assert_eq!(waiting.reasons[0].code, "no_offers");
    assert!(
        waiting.reasons[0].text.contains("for 40 s"),
        "{:?}",
        waiting.reasons
    );
    let now = START.after(Duration(1));
    let none = pool
        .queue
        .explain(&task(1, 0), true, 0, now)
        .expect("it waits");
    assert!(
        none.reasons[0]
            .text
            .contains("does the pool have machines?")
    );
    let cut = pool
        .queue
        .explain(&task(1, 0), false, 0, now)
        .expect("it waits");
    assert_eq!(cut.reasons[0].code, "disconnected");
}

#[test]
fn unsuitable_agents_are_a_better_reason_than_no_offers() {
    let mut pool = Pool::default();
    pool.queue.add(task(1, 0), request(9, "ada"));
    assert!(pool.place(&[offer("a", 8, 0)], 0).is_empty());
    let codes = |waiting: &Waiting| -> Vec<String> {
        let codes = waiting.reasons.iter().map(|reason| reason.code.clone());
        codes.collect()
    };
    let waiting = pool.explain(&task(1, 0), 480_000);
    assert_eq!(codes(&waiting), ["cpus_total"]);
    assert!(waiting.fits_no_agent);

    let mut gang = request(1, "ada");
    gang.shape.gang.tasks = 20;
    pool.queue.add(task(2, 0), gang);
    assert!(pool.place(&[offer("a", 8, 0)], 0).is_empty());
    let why = pool.explain(&task(2, 0), 480_000);
    assert_eq!(why.reasons[0].code, "gang", "{why:?}");
}

#[test]
fn explain_shows_an_exceeded_quota() {
    let mut pool = Pool::default();
    pool.terms.insert(
        "ada".to_owned(),
        OwnerTerms {
            quota: Some(resources(4)),
            ..OwnerTerms::default()
        },
    );
    pool.held.insert("ada".to_owned(), resources(3));
    pool.queue.add(task(1, 0), request(2, "ada"));
    assert!(pool.place(&[offer("a", 8, 0)], 0).is_empty());
    let waiting = pool.explain(&task(1, 0), 0);
    assert_eq!(waiting.reasons[0].code, "quota");
    assert_eq!(
        waiting.reasons[0].text,
        "quota of ada: needs 2 cpus, holds 3 of at most 4"
    );
}

#[test]
fn step_avoids_an_agent_that_lost_its_task() {
    let mut pool = Pool::default();
    pool.policy.packing = Packing::Spread;
    let agents = [offer("a", 8, 0), offer("b", 8, 0)];
    let site = Site {
        task: &task(1, 0),
        owner: "ada",
        agent: "a",
        host: "a",
    };
    pool.queue.faults.lost(site, START);
    pool.queue.add(task(1, 1), request(1, "ada"));
    pool.queue.add(task(2, 1), request(1, "ada"));
    let places = pool.place(&agents, 1000);
    assert!(places.contains(&(task(1, 1), 1)), "{places:?}");
    assert!(
        places.contains(&(task(2, 1), 0)),
        "another run does not avoid it: {places:?}"
    );

    pool.queue.add(task(1, 2), request(1, "ada"));
    assert_eq!(
        pool.place(&agents[..1], 2000),
        [(task(1, 2), 0)],
        "there is no other agent"
    );
    pool.queue.add(task(1, 3), request(1, "ada"));
    pool.queue.faults.expire(START.after(Duration(700_000)));
    assert_eq!(
        pool.place(&agents, 700_000),
        [(task(1, 3), 0)],
        "after ten minutes"
    );
}

#[test]
fn iterations_are_spread_over_agents_across_calls() {
    let mut pool = Pool::default();
    let agents = [offer("a", 8, 0), offer("b", 8, 0)];
    let mut places = Vec::new();
    for n in 0..4 {
        let mut spread = request(1, "ada");
        spread.shape.spread = Some(Spread::Agents);
        pool.queue.add(task(1, n), spread);
        places.extend(pool.place(&agents, 0).into_iter().map(|(_, offer)| offer));
    }
    assert_eq!(places, [0, 1, 0, 1]);
    pool.queue.ledger.released(&task(1, 1));
    pool.queue.ledger.released(&task(1, 3));
    let mut spread = request(1, "ada");
    spread.shape.spread = Some(Spread::Agents);
    pool.queue.add(task(1, 9), spread);
    assert_eq!(
        pool.place(&agents, 0),
        [(task(1, 9), 1)],
        "ended tasks do not count"
    );
}

#[test]
fn reserved_room_stays_on_its_agent() {
    let mut pool = Pool::default();
    pool.queue.add(task(1, 0), request(8, "ada"));
    assert!(
        pool.place(&[offer("a", 8, 2), offer("b", 8, 4)], 60_000)
            .is_empty()
    );
    for n in 0..3 {
        pool.queue.add(task(2, n), request(1, "bob"));
    }
    // By now `b` would have less to drain. The room stays on `a`, so bob's tasks go to `b`.
    let away = Offer {
        offered: false,
        free: Resources::ZERO,
        ..offer("a", 8, 2)
    };
    let places = pool.place(&[away, offer("b", 8, 1)], 61_000);
    assert_eq!(places.len(), 3, "{places:?}");
    assert!(places.iter().all(|(_, offer)| *offer == 1));
    pool.queue.add(task(2, 9), request(1, "bob"));
    assert!(pool.place(&[offer("a", 8, 1)], 62_000).is_empty());
    let waiting = pool.explain(&task(2, 9), 62_000);
    assert_eq!(waiting.reasons[0].code, "set_aside");
    assert_eq!(pool.place(&[offer("a", 8, 0)], 63_000)[0], (task(1, 0), 0));
}

#[test]
fn unfinished_matching_continues_with_other_requests() {
    let mut pool = Pool::default();
    pool.policy.max_work = 4;
    for n in 0..6 {
        let mut big = request(9, "ada");
        big.shape.require = Some(Expression(format!("hostname != 'x{n}'")));
        pool.queue.add(task(1, n), big);
    }
    pool.queue.add(
        task(2, 0),
        QueuedRequest {
            since: START.after(Duration(1)),
            ..request(1, "ada")
        },
    );
    let agents = [offer("a", 8, 0), offer("b", 8, 0)];
    let mut calls = 0;
    while pool.place(&agents, 10).is_empty() {
        calls += 1;
        assert!(
            pool.queue.is_unfinished() && calls < 20,
            "after {calls} calls"
        );
    }
    assert!(calls >= 1);
}

proptest! {
    /// Only the oldest requests of each group are matched. The result must be the same as with all of them.
    #[test]
    fn matching_candidates_gives_the_same_places_as_matching_all(
        waiting in prop::collection::vec((0..3_u32, 1..5_u64, 0..3_usize, 0..100_u64), 1..60),
        sizes in prop::collection::vec((1..9_u64, 0..9_u64), 1..6),
        long in any::<bool>(),
    ) {
        let agents = sizes.iter().enumerate().map(|(n, (cpus, held))| {
            offer(&format!("a{n}"), *cpus, (*held).min(*cpus))
        });
        let agents: Vec<Offer> = agents.collect();
        let (mut grouped, mut single) = (Pool::default(), Pool::default());
        for (n, (run, cpus, owner, since)) in (0_u32..).zip(waiting) {
            let mut request = request(cpus, ["ada", "bob", "eve"][owner]);
            // Different for each request.
            let since = since * 64 + u64::from(n);
            request.since = START.after(Duration(since));
            grouped.queue.add(task(run, n), request.clone());
            // A deadline of its own puts each request into a group of its own, and keeps the order by age.
            request.deadline = Some(Timestamp(since));
            single.queue.add(task(run, n), request);
        }
        let ms = if long { 60_000 } else { 10_000 };
        let (grouped, single) = (grouped.place(&agents, ms), single.place(&agents, ms));
        prop_assert_eq!(grouped, single);
    }
}
