use std::collections::BTreeMap;

use meson_core::automation::notifications::Request;
use meson_core::automation::{Input, Kind, RunFacts};
use meson_core::definition::NotifyOn;
use meson_core::ids::RunId;
use meson_core::run::{RunHeader, RunState, RunStatus};
use meson_core::units::Duration;

use super::shard::{START, Shard};
use crate::flow::step;

fn id() -> RunId {
    "w-1".parse().unwrap()
}

/// Returns a shard with a run whose deadline is in one second.
fn watching(on: &[NotifyOn]) -> Shard {
    let mut shard = Shard::new();
    let mut header = RunHeader::new(id(), &step("a").define(), "", BTreeMap::new(), START);
    header.due_at = Some(START.after(Duration(1_000)));
    let run = RunFacts {
        header,
        status: RunStatus::default(),
        stuck: None,
        failed_steps: Vec::new(),
    };
    shard.stored.runs.insert(id(), run);
    watch(&mut shard, on, 0);
    shard
}

fn watch(shard: &mut Shard, on: &[NotifyOn], generation: u32) {
    let notify = [("ml".to_owned(), on.iter().copied().collect())].into();
    shard.decide(Input::Run(id(), Request::Watch { notify, generation }));
}

/// Ends the run without waking its subject.
fn end(shard: &mut Shard, state: RunState, generation: u32, after_ms: u64) {
    shard.now = START.after(Duration(after_ms));
    let status = &mut shard.stored.runs.get_mut(&id()).unwrap().status;
    (status.state, status.generation, status.finished_at) = (state, generation, Some(shard.now));
}

/// Returns the events that were sent after a restart, which is at least five seconds after the start.
fn sent(shard: &mut Shard) -> Vec<String> {
    shard.now = shard.now.max(START.after(Duration(5_000)));
    shard.restart(false);
    shard.settle();
    shard
        .notified
        .drain(..)
        .map(|(id, _)| id.replace("w-1:", ""))
        .collect()
}

#[test]
fn run_is_late_only_if_it_has_not_ended_at_its_deadline() {
    let mut running = watching(&NotifyOn::USUAL);
    running.wait(Duration(999));
    assert_eq!(running.notified, []);
    running.wait(Duration(1));
    assert_eq!(running.notified.len(), 1);
    for (ended_at, expected) in [(999, &["failed-0"][..]), (1_001, &["failed-0", "late-0"])] {
        let mut shard = watching(&NotifyOn::USUAL);
        end(&mut shard, RunState::Failed, 0, ended_at);
        assert_eq!(sent(&mut shard), expected);
        assert_eq!(shard.stored.entries, [].into());
    }
}

#[test]
fn events_without_a_target_are_left_out() {
    let mut shard = watching(&[NotifyOn::Late]);
    end(&mut shard, RunState::Failed, 0, 5_000);
    assert_eq!(sent(&mut shard), ["late-0"]);
    let mut shard = watching(&NotifyOn::USUAL);
    end(&mut shard, RunState::Cancelled, 0, 500);
    assert_eq!(sent(&mut shard), [""; 0]);
}

#[test]
fn failure_before_a_quick_retry_is_announced_once() {
    let on = [NotifyOn::Failed, NotifyOn::Recovered];
    let mut shard = watching(&on);
    end(&mut shard, RunState::Failed, 0, 500);
    watch(&mut shard, &on, 1);
    assert_eq!(sent(&mut shard), ["failed-0"]);
    assert_eq!(sent(&mut shard), [""; 0]);
    end(&mut shard, RunState::Succeeded, 1, 6_000);
    assert_eq!(sent(&mut shard), ["recovered-1"]);
}

#[test]
fn success_is_a_recovery_only_after_a_failure() {
    for (previous, expected) in [
        (RunState::Failed, &["recovered-0"][..]),
        (RunState::Succeeded, &[]),
    ] {
        let mut shard = watching(&[NotifyOn::Recovered]);
        shard.previous_end = Some((START, previous));
        end(&mut shard, RunState::Succeeded, 0, 500);
        assert_eq!(sent(&mut shard), expected);
        assert_eq!(shard.stored.entries, [].into());
    }
}

#[test]
fn delivery_is_given_up_after_a_day() {
    let mut shard = watching(&[NotifyOn::Failed]);
    shard.target_fails = true;
    end(&mut shard, RunState::Failed, 0, 0);
    shard.decide(Input::Wake(Kind::Watch.named("w-1")));
    shard.wait(Duration::from_secs(7 * 86_400));
    let times: Vec<u64> = shard
        .notified
        .iter()
        .map(|(_, at)| at.since(START).0 / 1_000)
        .collect();
    let pauses: Vec<u64> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert_eq!((&pauses[..3], pauses[15]), (&[2, 4, 8][..], 3_600));
    assert!(
        (86_400..90_000).contains(times.last().unwrap()),
        "{times:?}"
    );
    assert_eq!(
        shard.stored.entries.len(),
        1,
        "the status of the run still shows it"
    );
    shard.wait(Duration::from_secs(2 * 86_400));
    assert_eq!(shard.stored.entries, [].into());
}
