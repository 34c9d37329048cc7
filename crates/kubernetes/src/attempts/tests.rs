//! Follows attempts through recorded Pods.

use meson_core::run::FailureCause;
use meson_protocol::pod::{EndState, PodEnd};
use serde_json::json;

use super::*;
use crate::recorded::{recorded, with_message};

const NOW: Timestamp = Timestamp(1_000_000);

fn id() -> TaskId {
    "r-1.a.1".parse().unwrap()
}

fn launch() -> LaunchTask {
    LaunchTask {
        task: id(),
        resources: Resources::DEFAULT,
        revocable: Resources::ZERO,
        ports: Vec::new(),
        excluded: Vec::new(),
        owner: "".into(),
        payload: Bytes::new(),
    }
}

/// Returns a recorded Pod as that of the attempt.
fn pod(name: &str) -> Pod {
    let resources = serde_json::to_string(&Resources::DEFAULT).unwrap();
    let metadata = json!({"name": "r-1.a.1", "uid": "u-1", "annotations": {
        "meson-workflows/task": id(), "meson-workflows/slot": "cpu-1",
        "meson-workflows/resources": resources,
    }});
    Pod {
        metadata: serde_json::from_value(metadata).unwrap(),
        ..recorded(name)
    }
}

fn finished() -> Pod {
    let end = PodEnd {
        state: EndState::Finished,
        result: PodResult::Here(vec![1]),
    };
    with_message(pod("succeeded"), end.to_message().unwrap())
}

fn reports(actions: &[Action]) -> Vec<&TaskReport> {
    let reports = actions.iter().filter_map(|action| match action {
        Action::Report(update) => Some(&update.report),
        _ => None,
    });
    reports.collect()
}

#[test]
fn result_is_reported_until_it_is_acknowledged() {
    let (mut attempts, mut actions) = (Attempts::default(), Vec::new());
    attempts.launch(launch(), "cpu-1", NOW, &mut actions);
    assert!(matches!(&actions[..], [Action::Create { .. }]));
    attempts.seen(&pod("running"), NOW, &mut actions);
    assert!(matches!(
        reports(&actions)[..],
        [TaskReport::Running { .. }]
    ));
    actions.clear();
    attempts.seen(&finished(), NOW, &mut actions);
    for (after, count) in [(0, 1), (9, 1), (10, 2)] {
        attempts.decide(NOW.after(Duration::from_secs(after)), &mut actions);
        assert_eq!(reports(&actions).len(), count, "after {after} s");
    }
    actions.clear();
    attempts.acknowledge(&id(), b"another", &mut actions);
    assert_eq!(actions, []);
    attempts.acknowledge(&id(), b"u-1", &mut actions);
    assert_eq!(actions, [Action::Remove(id())]);
    assert_eq!(attempts.used(NOW), Use::default());
    attempts.gone(&id());
    assert!(attempts.all.is_empty());
}

#[test]
fn attempts_of_an_earlier_session_continue() {
    let (mut attempts, mut actions) = (Attempts::default(), Vec::new());
    attempts.seen(&pod("running"), NOW, &mut actions);
    assert_eq!(
        attempts.used(NOW).places["cpu-1"].cpus,
        Resources::DEFAULT.cpus
    );
    actions.clear();
    attempts.reconcile(&[], &mut actions);
    assert_eq!(reports(&actions), [&TaskReport::Running { url: None }]);
}

#[test]
fn unknown_attempt_can_never_start_after_it_is_reported_lost() {
    let (mut attempts, mut actions) = (Attempts::default(), Vec::new());
    attempts.reconcile(&[id()], &mut actions);
    assert_eq!(actions, [Action::Forbid(id())]);
    actions.clear();
    attempts.forbidden(&id(), &mut actions);
    assert!(matches!(reports(&actions)[..], [TaskReport::Failed(_)]));
}

#[test]
fn pod_that_is_missing_in_a_list_is_read_again() {
    let (mut attempts, mut actions) = (Attempts::default(), Vec::new());
    attempts.launch(launch(), "cpu-1", NOW, &mut actions);
    actions.clear();
    attempts.listed(&BTreeSet::new(), &mut actions);
    assert_eq!(actions, [], "it is being created");
    attempts.seen(&pod("running"), NOW, &mut actions);
    actions.clear();
    attempts.listed(&BTreeSet::new(), &mut actions);
    assert_eq!(actions, [Action::Read(id())]);
    attempts.gone(&id());
    actions.clear();
    attempts.decide(NOW, &mut actions);
    assert!(matches!(reports(&actions)[..], [TaskReport::Lost(_)]));
}

#[test]
fn killed_attempt_is_not_created() {
    let (mut attempts, mut actions) = (Attempts::default(), Vec::new());
    attempts.launch(launch(), "cpu-1", NOW, &mut actions);
    actions.clear();
    attempts.kill(&id(), &mut actions);
    assert_eq!(actions, []);
    assert!(!attempts.may_start(&id(), &mut actions));
    assert!(matches!(reports(&actions)[..], [TaskReport::Killed(_)]));
}

#[test]
fn image_that_cannot_be_pulled_fails_the_step_after_minutes() {
    let (mut attempts, mut actions) = (Attempts::default(), Vec::new());
    attempts.seen(&pod("missing-image"), NOW, &mut actions);
    actions.clear();
    for (after, count) in [(299, 0), (300, 1), (301, 1)] {
        attempts.decide(NOW.after(Duration::from_secs(after)), &mut actions);
        assert_eq!(reports(&actions).len(), count, "after {after} s");
    }
    let [TaskReport::Failed(failure)] = reports(&actions)[..] else {
        panic!("{actions:?}")
    };
    assert_eq!(failure.class, meson_core::run::FailureClass::Step);
}

#[test]
fn class_with_a_pod_that_finds_no_node_is_full() {
    let (mut attempts, mut actions) = (Attempts::default(), Vec::new());
    attempts.seen(&pod("unschedulable"), NOW, &mut actions);
    assert_eq!(attempts.used(NOW).waiting.len(), 0);
    let later = NOW.after(NODE_WITHIN);
    let reason = &attempts.used(later).waiting["cpu"];
    assert!(reason.starts_with("0/1 nodes are available"), "{reason}");
    assert!(attempts.used(later).closed.contains("cpu"));
}

#[test]
fn pod_without_a_sandbox_is_replaced_unless_it_has_a_volume() {
    for (volume, replaced) in [
        (json!({"emptyDir": {}}), 1),
        (json!({"csi": {"driver": "s3"}}), 0),
    ] {
        let (mut attempts, mut actions) = (Attempts::default(), Vec::new());
        let mut pod = pod("initializing");
        let conditions = pod.status.as_mut().unwrap().conditions.as_mut().unwrap();
        assert_eq!(conditions[0].type_, "PodReadyToStartContainers");
        conditions[0].status = "False".to_owned();
        pod.spec.as_mut().unwrap().volumes = Some(vec![serde_json::from_value(volume).unwrap()]);
        attempts.seen(&pod, NOW, &mut Vec::new());
        let due = NOW.after(SANDBOX_WITHIN);
        attempts.decide(due.before(Duration(1)), &mut actions);
        assert_eq!(actions, []);
        attempts.decide(due, &mut actions);
        assert_eq!(actions, [Action::Examine(id())]);
        attempts.examined(&id(), &[], &mut actions);
        attempts.decide(due, &mut actions);
        let is_free = |it: &TaskReport| matches!(it, TaskReport::Failed(it) if it.cause == FailureCause::NotStarted);
        assert_eq!(reports(&actions).len(), replaced);
        assert!(reports(&actions).into_iter().all(is_free));
    }
}

#[test]
fn pod_that_finds_no_node_with_its_exclusion_is_replaced() {
    let (mut attempts, mut actions) = (Attempts::default(), Vec::new());
    let mut pod = pod("unschedulable");
    let notes = pod.metadata.annotations.get_or_insert_default();
    notes.insert(EXCLUDED.to_owned(), "n1".to_owned());
    attempts.seen(&pod, NOW, &mut Vec::new());
    attempts.decide(NOW.after(Duration::from_secs(10)), &mut actions);
    let [TaskReport::Failed(failure)] = reports(&actions)[..] else {
        panic!("{actions:?}")
    };
    assert_eq!(failure.cause, FailureCause::NotStarted);
    assert!(attempts.stranded.only_prefers(&"r-1.a.2".parse().unwrap()));
}

#[test]
fn other_pods_pass_one_that_finds_no_node_for_long() {
    let (mut attempts, mut actions) = (Attempts::default(), Vec::new());
    attempts.seen(&pod("unschedulable"), NOW, &mut actions);
    let used = attempts.used(NOW.after(PASS_AFTER));
    assert!(used.closed.is_empty() && used.waiting.contains_key("cpu"));
}
