use meson_mesos::scheduler::Roles;
use meson_mesos::types::{DomainInfo, Reservation, ReservationType};

use super::*;

/// Returns the seconds until the next offer.
fn seconds_to_next_offer(harness: &mut Harness, scheduler: &Scheduler) -> f64 {
    for tenth in 1..200 {
        let outputs = harness.seconds(0.1);
        if !offers(&outputs, scheduler).is_empty() {
            return f64::from(tenth) / 10.0;
        }
    }
    panic!("no offer for 20 s");
}

#[test]
fn new_agents_are_offered_at_once() {
    let mut harness = Harness::new();
    let (_, agent, offer) = harness.offered(aware());
    assert_eq!(offer.agent_id, agent.id);
    assert_eq!(offer.id.as_str(), "m-O0");
    assert!((cpus(&offer) - 4.0).abs() < 1e-9);
    assert!(
        offer
            .resources
            .iter()
            .all(|r| r.role.as_deref() == Some("*")),
        "without RESERVATION_REFINEMENT"
    );
    assert!(
        offer
            .resources
            .iter()
            .all(|r| r.allocation_info == offer.allocation_info)
    );
}

#[test]
fn filters_end_at_the_next_allocation() {
    // Declined 0.05 s after an allocation. Allocations take place once a second.
    for (refuse, least, most) in [
        (Some(0.0), 0.9, 1.0),
        (Some(0.5), 1.9, 2.0),
        (Some(3.0), 3.9, 4.0),
        (None, 5.9, 6.0),
        (Some(-5.0), 5.9, 6.0),
    ] {
        let mut harness = Harness::new();
        let scheduler = harness.subscribe(aware());
        harness.seconds(1.0);
        let outputs = harness.hello(hello(machine())).1;
        let offer = offers(&outputs, &scheduler).remove(0);
        harness.seconds(0.05);
        harness.decline(&scheduler, &offer, refuse);
        let waited = seconds_to_next_offer(&mut harness, &scheduler);
        assert!(
            (least..=most + 0.01).contains(&waited),
            "{refuse:?}: {waited}"
        );
    }
}

#[test]
fn revive_removes_filters_and_sends_offers() {
    let mut harness = Harness::new();
    let (scheduler, _agent, offer) = harness.offered(aware());
    harness.decline(&scheduler, &offer, Some(3600.0));
    assert!(offers(&harness.seconds(10.0), &scheduler).is_empty());
    let outputs = harness.accepted(&scheduler, Call::Revive(Roles::default()));
    assert_eq!(offers(&outputs, &scheduler).len(), 1);
}

#[test]
fn suppress_stops_new_offers() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    let outputs = harness.accepted(&scheduler, Call::Suppress(Roles::default()));
    assert!(events(&outputs, &scheduler).is_empty());
    let outputs = harness.launch(&scheduler, &offer, task("t", &agent, 1.0), Some(0.0));
    assert_eq!(to_agent(&outputs, &agent).len(), 1);
    assert!(offers(&harness.seconds(10.0), &scheduler).is_empty());
    let outputs = harness.accepted(&scheduler, Call::Revive(Roles::default()));
    assert_eq!(offers(&outputs, &scheduler).len(), 1);
}

#[test]
fn revive_and_suppress_ignore_unknown_roles() {
    let mut harness = Harness::new();
    let (scheduler, _agent, offer) = harness.offered(aware());
    harness.decline(&scheduler, &offer, Some(30.0));
    let foreign = Roles {
        roles: vec!["not-mine".into()],
    };
    let outputs = harness.accepted(&scheduler, Call::Revive(foreign.clone()));
    assert!(events(&outputs, &scheduler).is_empty());
    harness.accepted(&scheduler, Call::Suppress(foreign));
    assert_eq!(offers(&harness.seconds(32.0), &scheduler).len(), 1);
}

#[test]
fn filters_apply_to_equal_or_smaller_offers() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    harness.launch(&scheduler, &offer, task("t", &agent, 1.0), Some(30.0));
    assert!(offers(&harness.seconds(5.0), &scheduler).is_empty());
    harness.report(&agent, &scheduler, "t", TaskState::Finished);
    let offer = offers(&harness.seconds(1.0), &scheduler).remove(0);
    assert!(
        (cpus(&offer) - 4.0).abs() < 1e-9,
        "more is free than was declined, so everything is offered"
    );
}

#[test]
fn free_resources_are_offered_to_one_framework_at_a_time() {
    let mut harness = Harness::new();
    let (first, _agent, offer) = harness.offered(aware());
    let second = harness.subscribe(aware());
    assert!(offers(&harness.seconds(5.0), &second).is_empty());
    harness.decline(&first, &offer, Some(30.0));
    assert_eq!(offers(&harness.seconds(1.0), &second).len(), 1);
}

#[test]
fn offers_are_rescinded_after_the_offer_timeout() {
    let mut harness = Harness::with(
        Config {
            offer_timeout: Some(Duration::from_secs(3)),
            ..config()
        },
        Registry::default(),
    );
    let (first, agent, offer) = harness.offered(aware());
    let second = harness.subscribe(aware());
    assert!(kinds(&harness.seconds(2.9), &first).is_empty());
    let outputs = harness.seconds(1.2);
    assert_eq!(kinds(&outputs, &first), ["RESCIND"]);
    assert_eq!(offers(&outputs, &second).len(), 1);
    let outputs = harness.accept(&first, &[&offer.id], vec![task("t", &agent, 1.0)], None);
    assert_eq!(
        updates(&outputs, &first)[0].message.as_deref(),
        Some("Task launched with invalid offers: Offer m-O0 is no longer valid")
    );
}

#[test]
fn frameworks_with_fewer_resources_come_first() {
    let mut harness = Harness::new();
    let (rich, agent, offer) = harness.offered(aware());
    harness.accept(&rich, &[&offer.id], vec![task("t", &agent, 2.0)], Some(0.0));
    let poor = harness.subscribe(aware());
    let outputs = harness.seconds(1.0);
    let _ = outputs;
    // The rest was free when the poorer framework subscribed, so it got it.
    let held: Vec<_> = harness
        .master
        .offers
        .values()
        .map(|offer| offer.offer.framework_id.clone())
        .collect();
    assert_eq!(held, [poor.id]);
}

#[test]
fn tiny_resources_are_not_offered() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    let mut all = task("t", &agent, 4.0);
    all.resources[1] = Resource::scalar("mem", 2040.0);
    harness.accept(&scheduler, &[&offer.id], vec![all], Some(0.0));
    assert!(
        offers(&harness.seconds(3.0), &scheduler).is_empty(),
        "8 MB without cpus are not offered"
    );
}

#[test]
fn offers_combine_reserved_and_unreserved_resources() {
    let mut harness = Harness::new();
    let refined = info(&[
        CapabilityType::MultiRole,
        CapabilityType::ReservationRefinement,
    ]);
    let analytics = harness.subscribe(FrameworkInfo {
        roles: vec!["analytics".into()],
        ..refined
    });
    let layer = Reservation {
        kind: Some(ReservationType::Static),
        role: Some("analytics".into()),
        ..Reservation::default()
    };
    let mut resources = machine();
    resources.push(Resource {
        reservations: vec![layer.clone()],
        ..Resource::scalar("cpus", 2.0)
    });
    let (_, outputs) = harness.hello(hello(resources));
    let offer = offers(&outputs, &analytics).remove(0);
    assert!((cpus(&offer) - 6.0).abs() < 1e-9);
    assert_eq!(
        offer
            .resources
            .iter()
            .filter(|r| r.reservations == [layer.clone()])
            .count(),
        1
    );
    assert!(
        offer.resources.iter().all(|r| r.role.is_none()),
        "resources have no role with RESERVATION_REFINEMENT"
    );
    // Other roles get no reserved resources.
    harness.decline(&analytics, &offer, Some(30.0));
    let other = harness.subscribe(aware());
    let offer = offers(&harness.seconds(1.0), &other).pop();
    let offer = offer
        .or_else(|| {
            harness
                .master
                .offers
                .values()
                .next()
                .map(|o| o.offer.clone())
        })
        .unwrap();
    assert!((cpus(&offer) - 4.0).abs() < 1e-9);
}

#[test]
fn gpus_and_remote_regions_require_capabilities() {
    let mut harness = Harness::new();
    harness.master.config.info.domain = Some(DomainInfo::new("us", "a"));
    let plain = harness.subscribe(aware());
    let gpu = harness.subscribe(info(&[CapabilityType::GpuResources]));
    let far = harness.subscribe(info(&[CapabilityType::RegionAware]));
    let mut with_gpu = machine();
    with_gpu.push(Resource::scalar("gpus", 1.0));
    let (_, outputs) = harness.hello(hello(with_gpu));
    assert_eq!(offers(&outputs, &gpu).len(), 1);
    let mut distant = hello(machine());
    distant.agent.domain = Some(DomainInfo::new("eu", "a"));
    let (_, outputs) = harness.hello(distant);
    assert_eq!(offers(&outputs, &far).len(), 1);
    assert!(offers(&harness.seconds(3.0), &plain).is_empty());
}

#[test]
fn offers_list_live_executors() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    harness.launch(
        &scheduler,
        &offer,
        task_on("warm", "t", &agent, 1.0),
        Some(0.0),
    );
    let offer = offers(&harness.seconds(1.0), &scheduler).remove(0);
    assert_eq!(offer.executor_ids, [ExecutorId::new("warm")]);
}
