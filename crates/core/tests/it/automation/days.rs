//! Calendars, skipped times, and several backfills at once.

use std::collections::BTreeSet;

use meson_core::automation::Entry;
use meson_core::automation::backfills::{Options, Order};
use meson_core::automation::days::{Day, DayRun, DayState, Repeat, Turn, calendar};
use meson_core::automation::schedules::{SkipReason, Skipped};
use meson_core::automation::workflows::{WorkflowChange, WorkflowEntry};
use meson_core::definition::NotifyOn;
use meson_core::run::{RunState, codec};
use meson_core::schedule::Overlap;
use meson_core::units::{Duration, Timestamp};
use serde_json::json;

use super::schedules::every;
use super::shard::{START, Shard, id_of};

fn second(number: i64) -> Timestamp {
    Timestamp(START.0.saturating_add_signed(number * 1_000))
}

fn entries<E: Entry>(shard: &Shard) -> Vec<E> {
    let own = shard
        .stored
        .entries
        .iter()
        .filter(|it| it.0.starts_with(E::TABLE));
    own.map(|(_, it)| codec::decode("an entry", it).unwrap())
        .collect()
}

fn run(turn: Turn, state: RunState) -> DayRun {
    let id = format!("w-{}r{}", turn.0.0, turn.1).parse().unwrap();
    DayRun {
        turn,
        id,
        owner: "".into(),
        state,
        has_expired: false,
        key: None,
    }
}

fn end_all(shard: &mut Shard) {
    shard.started.values_mut().for_each(|it| *it = false);
    shard.settle();
}

#[test]
fn each_time_without_a_run_has_its_reason() {
    let mut shard = Shard::new();
    let mut automation = every(10, Overlap::Skip);
    automation.notify = [("team".to_owned(), [NotifyOn::Skipped].into())].into();
    shard.deploy("w", "", automation);
    shard.wait(Duration::from_secs(35));
    shard.change(
        "w",
        WorkflowChange::Pause {
            note: String::new(),
        },
    );
    shard.wait(Duration::from_secs(10));
    shard.change("w", WorkflowChange::Resume);

    let (workflow, times) = (
        &entries::<WorkflowEntry>(&shard)[0],
        [0, 10, 20, 30, 40, 50].map(second),
    );
    let runs = vec![run(Turn(second(10), 0), RunState::Running)];
    let days = calendar(workflow, &times, runs, &entries::<Skipped>(&shard));
    let overlap = (DayState::Skipped, Some(SkipReason::Overlap));
    let expected = [
        (DayState::Missing, None),
        (DayState::Running, None),
        overlap,
        overlap,
        (DayState::Skipped, Some(SkipReason::Pause)),
        (DayState::Queued, None),
    ];
    assert_eq!(
        Vec::from_iter(days.iter().map(|it| (it.state, it.skipped))),
        expected
    );
    assert_eq!(
        Vec::from_iter(shard.notified.iter().map(|it| it.1)),
        [20, 30].map(second)
    );
}

#[test]
fn newest_run_is_the_outcome_that_a_backfill_selects() {
    use RunState::{Cancelled, Failed, Running, Succeeded};
    let wanted = |states: &[RunState]| {
        let runs = (0..)
            .zip(states)
            .map(|(number, state)| run(Turn(START, number), *state));
        let day = Day::new(START, Vec::from_iter(runs).into_iter().rev().collect());
        assert_eq!(day.next_turn().1 as usize, states.len());
        [None, Some(Repeat::Failed), Some(Repeat::All)]
            .map(|it| day.is_wanted(&BTreeSet::from_iter(it)))
    };
    assert_eq!(wanted(&[]), [true, false, true]);
    assert_eq!(wanted(&[Failed, Succeeded]), [false, false, true]);
    assert_eq!(wanted(&[Succeeded, Cancelled]), [false, true, true]);
    assert_eq!(wanted(&[Failed, Running]), [false, false, false]);
}

#[test]
fn stopped_backfill_leaves_the_other_one_running() {
    let mut shard = Shard::new();
    shard.deploy("w", "", every(10, Overlap::Allow));
    let turns = |number| [-30, -20, -10].map(|it| Turn(second(it), number));
    for (id, number) in [("a", 1), ("b", 2), ("b", 3)] {
        let order = Some(Order {
            id: id.to_owned(),
            options: Options::default(),
            turns: turns(number).into(),
        });
        shard.change(
            "w",
            WorkflowChange::Backfill {
                from: second(-30),
                to: START,
                max_parallel: 1,
                order,
            },
        );
    }
    shard.settle();
    shard.change("w", WorkflowChange::StopBackfill("a".to_owned()));
    (0..4).for_each(|_| end_all(&mut shard));
    let expected = BTreeSet::from_iter(turns(2).into_iter().chain([turns(1)[0]]).map(id_of));
    assert_eq!(
        BTreeSet::from_iter(shard.runs("w").into_iter().map(str::to_owned)),
        expected
    );
    assert!(
        !shard
            .stored
            .entries
            .keys()
            .any(|it| it.starts_with("backfill"))
    );
}

#[test]
fn backfill_of_release_0_6_continues_within_its_limit() {
    let mut shard = Shard::new();
    shard.deploy("w", "", every(10, Overlap::Allow));
    let (from, to) = (second(-30), second(-10));
    let former = json!({"by": "ada", "from": from, "to": to, "until": from, "max_parallel": 1, "total": 3, "started": 1, "running": [from]});
    let mut workflow = entries::<WorkflowEntry>(&shard).remove(0);
    workflow
        .backfills
        .push(serde_json::from_value(former).unwrap());
    shard.stored.entries.insert(
        "workflow/w".to_owned(),
        codec::encode("an entry", &workflow).unwrap(),
    );
    shard
        .started
        .insert(("w".to_owned(), from.to_rfc3339()), true);
    shard.restart(false);
    shard.settle();
    for runs in [1, 2, 3, 3] {
        assert_eq!(shard.runs("w").len(), runs);
        end_all(&mut shard);
    }
}
