use meson_mesos::scheduler::{Roles, UpdateFramework};

use super::*;
use crate::master::OperatorCall;

#[test]
fn subscribed_is_followed_by_heartbeat_and_offers() {
    let mut harness = Harness::new();
    harness.agent();
    let (scheduler, outputs) = harness.subscribe_as(aware(), None);
    assert_eq!(
        kinds(&outputs, &scheduler),
        ["SUBSCRIBED", "HEARTBEAT", "OFFERS"]
    );
    assert_eq!(scheduler.id.as_str(), "m-0000");
}

#[test]
fn heartbeats_are_sent_every_15_seconds() {
    let mut harness = Harness::new();
    let scheduler = harness.subscribe(aware());
    let outputs = harness.seconds(46.0);
    assert_eq!(kinds(&outputs, &scheduler), ["HEARTBEAT"; 3]);
}

#[test]
fn invalid_subscriptions_end_with_an_error_event() {
    let mut harness = Harness::new();
    let bad = FrameworkInfo {
        roles: vec!["a b".into()],
        ..info(&[CapabilityType::MultiRole])
    };
    let (scheduler, outputs) = harness.subscribe_as(bad, None);
    assert_eq!(kinds(&outputs, &scheduler), ["ERROR"]);
    assert!(closes(&outputs, &scheduler.stream));
}

#[test]
fn unknown_framework_ids_are_accepted() {
    let mut harness = Harness::new();
    let (scheduler, _) = harness.subscribe_as(aware(), Some("made-up".into()));
    assert_eq!(scheduler.id.as_str(), "made-up");
}

#[test]
fn new_subscriptions_fence_the_old_scheduler() {
    let mut harness = Harness::new();
    let (first, agent, offer) = harness.offered(aware());
    let (second, outputs) = harness.subscribe_as(aware(), Some(first.id.clone()));
    assert_eq!(kinds(&outputs, &first), ["ERROR"], "there is no RESCIND");
    assert!(closes(&outputs, &first.stream));
    assert_eq!(kinds(&outputs, &second), ["SUBSCRIBED", "HEARTBEAT"]);
    let refused = harness.call(&first, Call::Reconcile(Reconcile::default()));
    assert!(
        matches!(reply(&refused), Reply::BadRequest(why) if why.contains("didn't match the stream ID"))
    );
    // The old offers became invalid. Their resources are offered at the next allocation.
    let stale = harness.accept(&second, &[&offer.id], vec![task("t", &agent, 1.0)], None);
    assert_eq!(updates(&stale, &second)[0].state, TaskState::Dropped);
    let outputs = harness.seconds(1.0);
    assert_eq!(offers(&outputs, &second).len(), 1);
}

#[test]
fn closing_a_fenced_stream_has_no_effect() {
    let mut harness = Harness::new();
    let first = harness.subscribe(aware());
    let (second, _) = harness.subscribe_as(aware(), Some(first.id.clone()));
    harness.input(Input::SchedulerGone {
        stream: first.stream.clone(),
    });
    harness.accepted(&second, Call::Suppress(Roles::default()));
}

#[test]
fn disconnected_frameworks_can_resubscribe() {
    let mut harness = Harness::new();
    let (scheduler, _agent, _) = harness.offered(aware());
    harness.input(Input::SchedulerGone {
        stream: scheduler.stream.clone(),
    });
    let outputs = harness.call(&scheduler, Call::Reconcile(Reconcile::default()));
    assert_eq!(
        reply(&outputs),
        Reply::Forbidden("Framework is not subscribed".into())
    );
    harness.seconds(59.0);
    let (back, outputs) = harness.subscribe_as(aware(), Some(scheduler.id.clone()));
    assert_eq!(
        kinds(&outputs, &back),
        ["SUBSCRIBED", "HEARTBEAT", "OFFERS"],
        "offers are sent at once"
    );
}

#[test]
fn frameworks_are_removed_after_the_failover_timeout() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.running(aware(), |agent| task("t", agent, 1.0));
    harness.input(Input::SchedulerGone {
        stream: scheduler.stream.clone(),
    });
    let outputs = harness.seconds(61.0);
    let ended = ToAgent::ShutdownFramework {
        framework_id: scheduler.id.clone(),
    };
    assert!(to_agent(&outputs, &agent).contains(&ended));
    let (back, outputs) = harness.subscribe_as(aware(), Some(scheduler.id.clone()));
    assert!(
        matches!(&events(&outputs, &back)[..], [Event::Error(error)] if error.message == "Framework has been removed")
    );
}

#[test]
fn no_failover_timeout_means_immediate_removal() {
    let mut harness = Harness::new();
    let scheduler = harness.subscribe(FrameworkInfo {
        failover_timeout: None,
        ..aware()
    });
    harness.input(Input::SchedulerGone {
        stream: scheduler.stream.clone(),
    });
    let (back, outputs) = harness.subscribe_as(aware(), Some(scheduler.id));
    assert_eq!(kinds(&outputs, &back), ["ERROR"]);
}

#[test]
fn teardown_closes_the_stream_and_kills_tasks() {
    let mut harness = Harness::new();
    let (scheduler, agent, _) = harness.running(aware(), |agent| task("t", agent, 1.0));
    let outputs = harness.accepted(&scheduler, Call::Teardown);
    assert!(events(&outputs, &scheduler).is_empty());
    assert!(closes(&outputs, &scheduler.stream));
    assert!(matches!(
        to_agent(&outputs, &agent)[..],
        [ToAgent::ShutdownFramework { .. }]
    ));
    let outputs = harness.call(&scheduler, Call::Teardown);
    assert_eq!(
        reply(&outputs),
        Reply::BadRequest("Framework cannot be found".into())
    );
}

#[test]
fn user_and_checkpoint_cannot_change() {
    let mut harness = Harness::new();
    let scheduler = harness.subscribe(aware());
    let changed = FrameworkInfo {
        user: "nobody".into(),
        name: "renamed".into(),
        checkpoint: None,
        ..aware()
    };
    let (scheduler, _) = harness.subscribe_as(changed.clone(), Some(scheduler.id));
    let framework = &harness.master.frameworks[&scheduler.id].info;
    assert_eq!(
        (
            framework.user.as_str(),
            framework.name.as_str(),
            framework.checkpoint
        ),
        ("root", "renamed", Some(true))
    );
    let update = UpdateFramework {
        framework_info: changed,
        ..UpdateFramework::default()
    };
    let outputs = harness.call(&scheduler, Call::UpdateFramework(update));
    assert_eq!(
        reply(&outputs),
        Reply::BadRequest(
            "FrameworkInfo update is not valid: Updating 'FrameworkInfo.user' is unsupported; attempted to update \
             from 'root' to 'nobody'"
                .into()
        )
    );
}

#[test]
fn framework_ids_are_bound_to_their_principal() {
    let mut harness = Harness::new();
    let of = |principal: Option<&str>| FrameworkInfo {
        principal: principal.map(str::to_owned),
        ..aware()
    };
    let first = harness.subscribe(of(None));
    let (other, outputs) = harness.subscribe_as(of(Some("ops")), Some(first.id.clone()));
    let events = events(&outputs, &other);
    assert!(
        matches!(&events[..], [Event::Error(error)] if error.message == "Changing framework's principal is not allowed."),
        "{events:?}"
    );
    assert!(closes(&outputs, &other.stream));
    harness.accepted(&first, Call::Suppress(Roles::default()));
    let (_, outputs) = harness.subscribe_as(of(None), Some(first.id));
    assert!(!outputs.is_empty(), "the old principal can subscribe");
    // After a teardown, no principal can use the id.
    let call = OperatorCall::Teardown("m-0000".into());
    harness.input(Input::Operator(Box::new(call)));
    let (other, outputs) = harness.subscribe_as(of(Some("ops")), Some("m-0000".into()));
    assert_eq!(kinds(&outputs, &other), ["ERROR"]);
}

#[test]
fn suppressing_a_role_rescinds_its_offers() {
    let mut harness = Harness::new();
    let (scheduler, _agent, offer) = harness.offered(aware());
    let update = UpdateFramework {
        framework_info: aware(),
        suppressed_roles: vec!["*".into()],
        ..UpdateFramework::default()
    };
    let outputs = harness.call(&scheduler, Call::UpdateFramework(update));
    assert_eq!(reply(&outputs), Reply::Ok);
    assert!(
        matches!(&events(&outputs, &scheduler)[..], [Event::Rescind(rescind)] if rescind.offer_id == offer.id)
    );
}

#[test]
fn calls_are_checked_in_the_order_of_mesos() {
    let mut harness = Harness::new();
    let scheduler = harness.subscribe(aware());
    let mut call = |framework_id: &FrameworkId, stream: Option<StreamId>| {
        let call = Box::new(Call::Reconcile(Reconcile::default()));
        reply(&harness.input(Input::Call {
            framework_id: framework_id.clone(),
            stream,
            call,
        }))
    };
    assert_eq!(
        call(&"x".into(), None),
        Reply::BadRequest("Framework cannot be found".into())
    );
    let no_stream = "All non-subscribe calls should include the 'Mesos-Stream-Id' header";
    assert_eq!(
        call(&scheduler.id, None),
        Reply::BadRequest(no_stream.into())
    );
    let wrong = "The stream ID 'wrong' included in this request didn't match the stream ID currently associated \
                 with framework ID m-0000";
    assert_eq!(
        call(&scheduler.id, Some("wrong".into())),
        Reply::BadRequest(wrong.into())
    );
}
