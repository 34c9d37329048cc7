use meson_mesos::types::StatusReason;
use serde_json::json;

use super::*;

fn error_of(outputs: &[Output], scheduler: &Scheduler) -> String {
    let updates = updates(outputs, scheduler);
    assert_eq!(updates.len(), 1, "{updates:?}");
    let status = &updates[0];
    assert_eq!(
        (&status.state, &status.reason),
        (&TaskState::Error, &Some(StatusReason::TaskInvalid))
    );
    assert_eq!(status.uuid, None, "updates of the master have no uuid");
    status.message.clone().unwrap()
}

#[test]
fn accepted_tasks_are_completed_and_sent() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    let outputs = harness.launch(&scheduler, &offer, task_on("e", "t", &agent, 1.0), None);
    let sent = to_agent(&outputs, &agent);
    let [ToAgent::RunTask { framework, task }] = &sent[..] else {
        panic!("{sent:?}")
    };
    assert_eq!(framework.id, Some(scheduler.id.clone()));
    let executor = task.executor.as_ref().unwrap();
    assert_eq!(executor.framework_id, Some(scheduler.id.clone()));
    let allocated = |r: &Resource| {
        r.allocation_info
            .as_ref()
            .and_then(|info| info.role.as_deref())
            == Some("*")
    };
    assert!(
        task.resources
            .iter()
            .chain(&executor.resources)
            .all(allocated)
    );
}

#[test]
fn unused_resources_get_the_filter() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    harness.launch(&scheduler, &offer, task("t", &agent, 1.0), None);
    assert!(offers(&harness.seconds(4.9), &scheduler).is_empty());
    let rest = offers(&harness.seconds(1.2), &scheduler).remove(0);
    assert!((cpus(&rest) - 3.0).abs() < 1e-9);
}

#[test]
fn invalid_tasks_fail_with_a_reason() {
    for (change, why) in [
        (
            json!({"task_id": {"value": "a/b"}}),
            "'a/b' contains invalid characters",
        ),
        (json!({"task_id": {"value": ""}}), "ID must not be empty"),
        (
            json!({"task_id": {"value": "L".repeat(300)}}),
            "ID must not be greater than 255 characters",
        ),
        (
            json!({"command": null}),
            "Task should have at least one (but not both) of CommandInfo or ExecutorInfo present",
        ),
        (json!({"resources": []}), "Task uses no resources"),
        (
            json!({"agent_id": {"value": "other"}}),
            "Task uses invalid agent other while agent m-S0 is expected",
        ),
        (
            json!({"resources": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": -1}}]}),
            "Resource 'cpus(allocated: *):-1' is invalid: Invalid scalar resource: value <= 0",
        ),
        (
            json!({"resources": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 1000}}]}),
            "Total resources cpus(allocated: *):1000 required by task and its executor is more than available \
             ports(allocated: *):[31000-31099]; cpus(allocated: *):4; mem(allocated: *):2048; disk(allocated: *):4096",
        ),
        (
            json!({"resources": [
                {"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}},
                {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 31099, "end": 31100}]}},
            ]}),
            "Total resources cpus(allocated: *):1; ports(allocated: *):[31099-31100] required by",
        ),
        (
            json!({"resources": [
                {"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}},
                {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 31001, "end": 31000}]}},
            ]}),
            "Resource 'ports(allocated: *):[31001-31000]' is invalid",
        ),
        (
            json!({"resources": [{"name": "unobtainium", "type": "SCALAR", "scalar": {"value": 1}}]}),
            "Total resources unobtainium(allocated: *):1 required by",
        ),
    ] {
        let mut harness = Harness::new();
        let (scheduler, agent, offer) = harness.offered(aware());
        let mut value = serde_json::to_value(task("t", &agent, 0.5)).unwrap();
        for (key, changed) in change.as_object().unwrap() {
            value[key] = changed.clone();
        }
        let bad = serde_json::from_value(value).unwrap();
        let outputs = harness.accept(&scheduler, &[&offer.id], vec![bad], Some(0.0));
        let message = error_of(&outputs, &scheduler);
        assert!(message.starts_with(why), "{message}\nexpected: {why}");
        assert!(to_agent(&outputs, &agent).is_empty());
        assert_eq!(
            offers(&harness.seconds(1.0), &scheduler).len(),
            1,
            "the resources are offered again"
        );
    }
}

#[test]
fn ports_belong_to_one_task_until_it_ends() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    let with_ports = |id: &str, begin, end| {
        let mut task = task(id, &agent, 1.0);
        task.resources
            .push(Resource::ranges("ports", [(begin, end)]));
        task
    };
    let tasks = vec![
        with_ports("first", 31_000, 31_001),
        with_ports("second", 31_001, 31_001),
        with_ports("third", 31_002, 31_002),
    ];
    let outputs = harness.accept(&scheduler, &[&offer.id], tasks, Some(0.0));
    assert_eq!(to_agent(&outputs, &agent).len(), 2);
    let refused = &updates(&outputs, &scheduler)[0];
    assert_eq!(refused.task_id.as_str(), "second");
    let message = refused.message.as_deref().unwrap_or_default();
    assert!(
        message.contains("ports(allocated: *):[31001-31001]"),
        "{message}"
    );
    let rest = offers(&harness.seconds(1.0), &scheduler).remove(0);
    let free = meson_mesos::resources::range_total(&rest.resources, "ports");
    assert_eq!((free.len(), free[0].begin), (1, 31_003));
}

#[test]
fn duplicate_task_ids_are_rejected() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    let outputs = harness.accept(
        &scheduler,
        &[&offer.id],
        vec![task("t", &agent, 1.0), task("t", &agent, 1.0)],
        Some(0.0),
    );
    assert_eq!(error_of(&outputs, &scheduler), "Task has duplicate ID: t");
    assert_eq!(
        to_agent(&outputs, &agent).len(),
        1,
        "the first task is launched"
    );
}

#[test]
fn valid_tasks_start_beside_invalid_ones() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    let tasks = vec![
        task("good", &agent, 1.0),
        task("bad", &agent, 100.0),
        task("fine", &agent, 1.0),
    ];
    let outputs = harness.accept(&scheduler, &[&offer.id], tasks, None);
    assert_eq!(to_agent(&outputs, &agent).len(), 2);
    assert_eq!(updates(&outputs, &scheduler)[0].task_id.as_str(), "bad");
}

#[test]
fn offers_of_one_agent_can_be_combined() {
    let mut harness = Harness::new();
    let (scheduler, agent, first) = harness.offered(aware());
    // A task ends while the rest is offered, so the agent has two outstanding offers.
    harness.launch(&scheduler, &first, task("t", &agent, 2.0), Some(0.0));
    let rest = offers(&harness.seconds(1.0), &scheduler).remove(0);
    harness.report(&agent, &scheduler, "t", TaskState::Finished);
    let more = offers(&harness.seconds(1.0), &scheduler).remove(0);
    let outputs = harness.accept(
        &scheduler,
        &[&rest.id, &more.id],
        vec![task("big", &agent, 4.0)],
        None,
    );
    assert_eq!(
        to_agent(&outputs, &agent).len(),
        1,
        "{:?}",
        updates(&outputs, &scheduler)
    );
}

#[test]
fn invalid_offers_drop_their_tasks() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    let (_, outputs) = harness.hello(hello(machine()));
    let elsewhere = offers(&outputs, &scheduler).remove(0);
    let unknown = OfferId::new("no-such-offer");
    for (offer_ids, why) in [
        (vec![&unknown], "Offer no-such-offer is no longer valid"),
        (
            vec![&offer.id, &offer.id],
            "Duplicate offer m-O0 in offer list",
        ),
        (
            vec![&offer.id, &elsewhere.id],
            "Offer m-O0 is no longer valid",
        ),
        (vec![], "No offers specified"),
    ] {
        let outputs = harness.accept(&scheduler, &offer_ids, vec![task("t", &agent, 1.0)], None);
        let status = &updates(&outputs, &scheduler)[0];
        assert_eq!(status.state, TaskState::Dropped);
        assert_eq!(status.reason, Some(StatusReason::InvalidOffers));
        assert_eq!(
            status.message.as_deref(),
            Some(&*format!("Task launched with invalid offers: {why}"))
        );
        assert!(to_agent(&outputs, &agent).is_empty());
    }
}

#[test]
fn offers_of_two_agents_cannot_be_combined() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(info(&[]));
    let (_, outputs) = harness.hello(hello(machine()));
    let elsewhere = offers(&outputs, &scheduler).remove(0);
    let outputs = harness.accept(
        &scheduler,
        &[&offer.id, &elsewhere.id],
        vec![task("t", &agent, 1.0)],
        None,
    );
    let status = &updates(&outputs, &scheduler)[0];
    assert_eq!(
        status.state,
        TaskState::Lost,
        "without PARTITION_AWARE, the state is LOST"
    );
    assert!(
        status
            .message
            .as_ref()
            .unwrap()
            .contains("Aggregated offers must belong to one single agent")
    );
    let again = offers(&harness.seconds(1.0), &scheduler);
    assert_eq!(again.len(), 2, "both are offered again, without a filter");
}

#[test]
fn offers_of_other_frameworks_are_rejected() {
    let mut harness = Harness::new();
    let (_, agent, offer) = harness.offered(aware());
    let thief = harness.subscribe(aware());
    let outputs = harness.accept(&thief, &[&offer.id], vec![task("t", &agent, 1.0)], None);
    assert!(
        updates(&outputs, &thief)[0]
            .message
            .as_ref()
            .unwrap()
            .contains("has invalid framework")
    );
    assert!(
        harness.master.offers.contains_key(&offer.id),
        "the other framework keeps its offer"
    );
}

#[test]
fn executors_count_once_and_cannot_change() {
    let mut harness = Harness::new();
    let (scheduler, agent, offer) = harness.offered(aware());
    harness.launch(
        &scheduler,
        &offer,
        task_on("e", "t-1", &agent, 1.0),
        Some(0.0),
    );
    let offer = offers(&harness.seconds(1.0), &scheduler).remove(0);
    assert!((cpus(&offer) - 2.9).abs() < 1e-9);
    let mut different = task_on("e", "t-2", &agent, 1.0);
    different.executor.as_mut().unwrap().name = Some("other name".into());
    let tasks = vec![different, task_on("e", "t-3", &agent, 1.0)];
    let outputs = harness.accept(&scheduler, &[&offer.id], tasks, Some(0.0));
    let error = error_of(&outputs, &scheduler);
    assert!(error.starts_with(
        "ExecutorInfo is not compatible with existing ExecutorInfo with same ExecutorID."
    ));
    assert_eq!(to_agent(&outputs, &agent).len(), 1);
    let offer = offers(&harness.seconds(1.0), &scheduler).remove(0);
    assert!((cpus(&offer) - 1.9).abs() < 1e-9);
}

#[test]
fn unsupported_operations_return_the_offer() {
    let mut harness = Harness::new();
    let (scheduler, _agent, offer) = harness.offered(aware());
    let reserve = Operation {
        kind: "RESERVE".into(),
        ..Operation::default()
    };
    let accept = Accept {
        offer_ids: vec![offer.id],
        operations: vec![reserve, Operation::default()],
        filters: Some(Filters::refuse(0.0)),
    };
    let outputs = harness.accepted(&scheduler, Call::Accept(accept));
    assert_eq!(kinds(&outputs, &scheduler), [""; 0]);
    assert_eq!(offers(&harness.seconds(1.0), &scheduler).len(), 1);
}
