//! Tests of the order of requests and the choice of agents.

use super::*;

#[test]
fn packing_fills_one_agent_before_the_next() {
    let case = Case::of_one(class(1, 1), 3, vec![agent("a", 8, 8), agent("b", 2, 8)]);
    assert_eq!(
        case.places(),
        [0, 0, 0],
        "all agents are empty: the first one is filled"
    );
}

#[test]
fn packing_starts_with_the_fullest_agent() {
    let case = Case::of_one(class(1, 1), 3, vec![busy("a", 8, 2), busy("b", 8, 6)]);
    assert_eq!(case.places(), [1, 1, 0]);
}

#[test]
fn tasks_use_whole_cores_of_two_threads() {
    let threads = |name, cpus| Offer {
        cpu_unit: MilliCpus(2_000),
        ..agent(name, cpus, 8)
    };
    let offers = vec![threads("a", 4), agent("b", 2, 8)];
    let case = Case::of_one(class(1, 1), 9, offers);
    assert_eq!(
        case.places(),
        [0, 0, 1, 1],
        "two whole cores, then two single processors"
    );
    let case = Case::of_one(class(3, 1), 2, vec![threads("a", 6)]);
    assert_eq!(case.places(), [0], "three threads are two cores");
    assert_eq!(case.report(0).reasons[0].predicate.code(), "cpus");
}

#[test]
fn spreading_uses_the_emptiest_agent() {
    let mut case = Case::of_one(class(1, 1), 4, vec![agent("a", 2, 8), agent("b", 2, 8)]);
    case.policy.packing = Packing::Spread;
    assert_eq!(case.places(), [0, 1, 0, 1]);
}

#[test]
fn tasks_spread_over_zones_then_over_agents() {
    let in_zone = |name: &str, zone: &str| Offer {
        agent: about(name, zone, &[]),
        ..agent(name, 8, 64)
    };
    let offers = vec![in_zone("a", "x"), in_zone("b", "x"), in_zone("c", "y")];
    let mut case = Case::of_one(class(1, 1), 4, offers);
    case.classes[0].shape.spread = Some(Spread::Zones);
    assert_eq!(
        case.places(),
        [0, 2, 1, 2],
        "the zones alternate, and so do the agents of zone x"
    );

    case.classes[0].shape.spread = Some(Spread::Agents);
    assert_eq!(case.places(), [0, 1, 2, 0]);

    case.classes[0].running = vec![(0, 1), (1, 2)];
    assert_eq!(case.places(), [2, 0, 2, 1], "running tasks count too");
}

#[test]
fn spread_tasks_share_the_only_agent() {
    let mut case = Case::of_one(class(1, 1), 2, vec![agent("a", 2, 8)]);
    case.classes[0].shape.spread = Some(Spread::Zones);
    assert_eq!(case.places(), [0, 0]);
}

#[test]
fn earlier_deadline_goes_first_then_older_request() {
    let mut case = Case::new(
        vec![class(1, 1)],
        vec![request(0, 0, 1), request(0, 0, 0), request(0, 0, 2)],
        vec![agent("a", 3, 8)],
    );
    case.requests[2].deadline = Some(Timestamp(500));
    let order: Vec<usize> = case.solve().placements.iter().map(|p| p.request).collect();
    assert_eq!(order, [2, 1, 0]);
}

#[test]
fn owner_with_fewer_resources_goes_first() {
    let mut case = Case::new(
        vec![class(1, 1)],
        (0..8).map(|i| request(0, usize::from(i >= 4), i)).collect(),
        vec![agent("a", 4, 64)],
    );
    case.owners[0].held = amount(2, 2);
    let owners = owners(&case);
    let of_one = owners.iter().filter(|&&owner| owner == 1).count();
    assert_eq!(of_one, 3, "{owners:?}");
    assert_eq!(owners[0], 1, "the owner without resources goes first");
}

#[test]
fn twice_the_weight_gives_twice_the_resources() {
    let mut case = Case::new(
        vec![class(1, 1)],
        (0..24)
            .map(|i| request(0, usize::from(i >= 12), i))
            .collect(),
        vec![agent("a", 12, 64)],
    );
    case.owners[1].weight = 2;
    let owners = owners(&case);
    assert_eq!(
        owners.iter().filter(|&&owner| owner == 1).count(),
        8,
        "{owners:?}"
    );
}

#[test]
fn owner_gets_no_more_than_its_quota() {
    let mut case = Case::new(
        vec![class(2, 1)],
        (0..6).map(|i| request(0, usize::from(i >= 5), i)).collect(),
        vec![agent("a", 64, 64)],
    );
    case.owners[0].held = amount(1, 1);
    case.owners[0].quota = Some(amount(5, 64));
    let owners = owners(&case);
    assert_eq!(
        owners.iter().filter(|&&owner| owner == 0).count(),
        2,
        "{owners:?}"
    );
    assert!(owners.contains(&1), "other owners continue");
}

fn owners(case: &Case) -> Vec<usize> {
    let placements = case.solve().placements;
    placements
        .iter()
        .map(|p| case.requests[p.request].owner)
        .collect()
}

#[test]
fn preference_does_not_exclude_other_agents() {
    let mut case = Case::of_one(class(1, 1), 2, vec![agent("a", 1, 4), agent("b", 1, 4)]);
    case.classes[0].shape.prefer = Some(Expression("hostname == 'b'".to_owned()));
    assert_eq!(case.places(), [1, 0]);
}

#[test]
fn running_executor_is_preferred_to_a_fuller_agent() {
    let mut case = Case::of_one(class(1, 1), 1, vec![busy("a", 8, 6), busy("b", 8, 2)]);
    case.offers[1].warm = true;
    assert_eq!(case.places(), [1]);
}

#[test]
fn agents_with_gpus_are_reserved_for_gpu_tasks() {
    let mut case = Case::of_one(class(1, 1), 1, vec![agent("g", 4, 4)]);
    case.offers[0].free.gpus = 1;
    case.offers[0].total.gpus = 1;
    assert!(case.places().is_empty());
    case.policy.keep_gpus = false;
    assert_eq!(case.places().len(), 1);
    case.policy.keep_gpus = true;
    case.classes[0].shape.resources.gpus = 1;
    assert_eq!(case.places().len(), 1);
}

#[test]
fn an_agent_of_the_steps_region_is_preferred() {
    let far = Agent::new("far", "far", "abroad", "", BTreeMap::new());
    let mut case = Case::of_one(class(1, 1), 2, vec![agent("a", 1, 4), agent("b", 1, 4)]);
    case.offers[0].agent = Arc::new(far);
    case.classes[0].shape.region = "home".to_owned();
    assert_eq!(case.places(), [1, 0]);
}

#[test]
fn agent_with_a_recent_failure_is_the_last_choice() {
    let mut case = Case::of_one(class(1, 1), 2, vec![agent("a", 1, 4), agent("b", 1, 4)]);
    case.classes[0].avoid = vec![0];
    case.classes[0].shape.prefer = Some(Expression("hostname == 'a'".to_owned()));
    assert_eq!(
        case.places(),
        [1, 0],
        "a recent failure is stronger than a preference"
    );
}

#[test]
fn agent_with_an_early_outage_is_used_last() {
    let mut case = Case::of_one(class(1, 1), 2, vec![agent("a", 1, 4), agent("b", 1, 4)]);
    let hour = 3_600_000;
    case.offers[0].outage = Some(Outage {
        from: Timestamp(2 * hour),
        until: Some(Timestamp(3 * hour)),
    });
    assert_eq!(
        case.places(),
        [0, 1],
        "without a duration, two hours are enough"
    );
    case.classes[0].shape.lasts = Some(Duration(3 * hour));
    assert_eq!(case.places(), [1, 0]);
    case.classes[0].shape.lasts = None;
    case.now = 2 * hour - 60_000;
    assert_eq!(case.places(), [1, 0], "one minute before the outage");
    case.now = 3 * hour;
    assert_eq!(case.places(), [0, 1], "the outage is over");
}

#[test]
fn only_preemptible_tasks_use_revocable_resources() {
    let mut case = Case::of_one(class(2, 1), 1, vec![busy("a", 8, 8)]);
    case.offers[0].revocable = Resources {
        cpus: MilliCpus(4000),
        ..Resources::ZERO
    };
    assert!(case.places().is_empty());

    case.classes[0].shape.preemptible = true;
    let matching = case.solve();
    assert_eq!(matching.placements[0].revocable.cpus, MilliCpus(2000));
    assert_eq!(
        matching.placements[0].revocable.mem,
        Bytes(0),
        "the agent has no revocable memory"
    );
    assert_eq!(matching.revocable_left[0].cpus, MilliCpus(2000));

    case.classes[0].shape.resources.cpus = MilliCpus(5000);
    case.offers[0].free.cpus = MilliCpus(4000);
    assert!(
        case.places().is_empty(),
        "one resource is never taken from both"
    );
}

#[test]
fn preemptible_tasks_prefer_revocable_resources() {
    let mut case = Case::of_one(class(1, 1), 1, vec![agent("a", 8, 8), agent("b", 8, 8)]);
    case.classes[0].shape.preemptible = true;
    case.offers[1].revocable = amount(4, 4);
    assert_eq!(case.places(), [1]);
}

#[test]
fn agents_without_an_offer_are_not_used() {
    let mut case = Case::of_one(class(1, 1), 1, vec![agent("a", 8, 8)]);
    case.offers[0].offered = false;
    case.offers[0].free = Resources::ZERO;
    assert!(case.places().is_empty());
}

#[test]
fn next_call_continues_after_the_work_limit() {
    let classes: Vec<Class> = (0..50)
        .map(|n| class(9, n + 1))
        .chain([class(1, 1)])
        .collect();
    let requests = (0..51).map(|n| request(n, 0, n as u64)).collect();
    let offers = (0..10).map(|n| agent(&n.to_string(), 8, 64)).collect();
    let mut case = Case::new(classes, requests, offers);
    case.policy.max_work = 100;
    let mut calls = 0;
    loop {
        calls += 1;
        let matching = case.solve();
        assert!(matching.work <= 120, "{}", matching.work);
        if !matching.placements.is_empty() {
            assert_eq!(matching.placements[0].request, 50);
            break;
        }
        assert!(matching.unfinished);
        for class in matching.refused {
            case.classes[class].refused = true;
        }
        assert!(calls < 20, "the last class is never checked");
    }
    assert!(
        calls > 3,
        "fifty classes on ten offers are more than a hundred pairs"
    );
}

#[test]
fn preemptible_request_waits_for_one_that_would_displace_it() {
    for (preemptible, first) in [(true, 1), (false, 0)] {
        let mut case = Case::new(
            vec![class(1, 1), class(1, 1)],
            vec![request(0, 0, 0), request(1, 1, 1)],
            vec![agent("a", 1, 8)],
        );
        case.classes[0].shape.preemptible = preemptible;
        case.classes[1].shape.priority = 1;
        case.owners[1].held = amount(1, 1);
        assert_eq!(owners(&case), [first]);
    }
}
