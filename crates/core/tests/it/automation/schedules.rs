use meson_core::automation::outbox::Occasion;
use meson_core::automation::schedules::Progress;
use meson_core::automation::workflows::WorkflowChange;
use meson_core::definition::Automation;
use meson_core::schedule::{Overlap, Schedule, Times, Timetable};
use meson_core::units::{Duration, Timestamp};
use proptest::prelude::*;

use super::shard::{START, Shard};

const SECOND: Duration = Duration::from_secs(1);

fn schedule(times: Times, overlap: Overlap) -> Schedule {
    Schedule {
        times,
        overlap,
        catchup: None,
        jitter: None,
    }
}

pub(super) fn every(seconds: u64, overlap: Overlap) -> Automation {
    Automation {
        schedule: Some(schedule(
            Times::Every(Duration::from_secs(seconds)),
            overlap,
        )),
        ..Automation::default()
    }
}

#[test]
fn deployment_remembers_where_earlier_runs_are() {
    let mut shard = Shard::new();
    for region in ["eu", "us", "eu", "us"] {
        shard.now = shard.now.after(SECOND);
        shard.decide(shard.deployment("w", "", every(60, Overlap::Skip), region));
    }
    let places = shard.workflow("w").former_places;
    let places: Vec<_> = places
        .iter()
        .map(|it| (it.region.as_str(), it.until.since(START).0))
        .collect();
    assert_eq!(places, [("us", 3_000), ("eu", 4_000)]);
}

/// Returns the seconds after the start for which runs have started.
fn started(shard: &Shard) -> Vec<u64> {
    let times = shard
        .runs("w")
        .into_iter()
        .map(|it| it.parse::<Timestamp>());
    times.map(|it| it.unwrap().since(START).0 / 1_000).collect()
}

#[test]
fn latest_time_of_an_outage_follows_the_late_run() {
    for outage in [35, 65, 3_605] {
        let mut shard = Shard::new();
        shard.deploy("w", "", every(10, Overlap::Skip));
        shard.is_region_lost = true;
        shard.wait(Duration::from_secs(outage));
        shard.is_region_lost = false;
        shard.wait(Duration::from_secs(2));
        assert_eq!(started(&shard), [10], "the runs must not overlap");
        shard.restart(false);
        shard.started.values_mut().for_each(|it| *it = false);
        shard.wait(SECOND);
        assert_eq!(started(&shard), [10, outage - 5]);
        // That run is active at the next time.
        shard.wait(Duration::from_secs(4));
        shard.started.values_mut().for_each(|it| *it = false);
        shard.wait(Duration::from_secs(9));
        assert_eq!(started(&shard), [10, outage - 5, outage + 15]);
    }
}

#[test]
fn only_a_queue_waits_for_its_run_in_a_former_region() {
    for (overlap, expected) in [(Overlap::Skip, &[20][..]), (Overlap::Queue, &[])] {
        let mut shard = Shard::new();
        shard.decide(shard.deployment("w", "", every(10, overlap), "eu"));
        shard.waits = |starts| starts.version == 1;
        shard.wait(Duration::from_secs(15));
        shard.decide(shard.deployment("w", "", every(10, overlap), "us"));
        // Ends the open request to the lost region, as its timeout does.
        shard.restart(false);
        shard.wait(Duration::from_secs(10));
        assert_eq!(started(&shard), expected);
    }
}

#[test]
fn backfill_that_waits_does_not_stop_the_schedule() {
    let mut shard = Shard::new();
    shard.deploy("w", "", every(10, Overlap::Allow));
    shard.waits = |starts| matches!(starts.runs[0].occasion, Occasion::Backfill { .. });
    let (from, to) = (START.before(Duration::from_secs(30)), START);
    shard.change(
        "w",
        WorkflowChange::Backfill {
            from,
            to,
            max_parallel: 2,
            order: None,
        },
    );
    shard.wait(Duration::from_secs(25));
    assert_eq!(started(&shard), [10, 20]);
    shard.waits = |_| false;
    shard.wait(Duration::from_secs(2));
    assert_eq!(shard.runs("w").len(), 4);
}

#[test]
fn latest_of_many_missed_times_runs() {
    for overlap in [Overlap::Skip, Overlap::Cancel] {
        let mut shard = Shard::new();
        shard.deploy("w", "", every(1, overlap));
        shard.now = shard.now.after(Duration::from_secs(500));
        shard.restart(false);
        shard.settle();
        assert_eq!(started(&shard), [500]);
    }
}

/// Two zones stand for the old and the new rules of one zone.
#[test]
fn releases_with_other_zone_rules_start_one_run_a_day() {
    let at_six = |zone: &str| Times::Cron {
        line: "0 6 * * *".to_owned(),
        timezone: zone.to_owned(),
    };
    let (early, late) = (at_six("Etc/GMT+7"), at_six("Etc/GMT+8"));
    let mut progress = Progress {
        until: START,
        ..Progress::default()
    };
    let mut started = Vec::new();
    for (times, hour) in [(&early, 13), (&late, 14), (&late, 38)] {
        let (timetable, now) = (
            Timetable::new(times).unwrap(),
            START.after(Duration::from_secs(hour * 3_600)),
        );
        progress.pass_moved_time(&timetable);
        let due = schedule(times.clone(), Overlap::Allow).decide(
            &timetable,
            &mut progress,
            now,
            0,
            false,
        );
        started.extend(due.start.iter().map(|time| time.since(START).0 / 3_600_000));
    }
    assert_eq!(started, [13, 38]);
}

proptest! {
    #[test]
    fn queue_and_backfill_keep_their_limits_across_restarts(
        actions in prop::collection::vec(0..12_u8, 0..200),
    ) {
        let mut shard = Shard::new();
        shard.deploy("w", "", every(5, Overlap::Queue));
        let from = START.before(Duration::from_secs(45));
        shard.change("w", WorkflowChange::Backfill { from, to: START, max_parallel: 2, order: None });
        for action in actions {
            match action {
                0 | 1 => shard.restart(action == 0),
                2 | 3 => shard.now = shard.now.after(SECOND),
                4 => shard.started.values_mut().for_each(|is_active| *is_active = false),
                _ => drop(shard.step()),
            }
            let active = shard.started.iter().filter(|it| *it.1).map(|((_, time), _)| time.parse::<Timestamp>().unwrap());
            let (backfilled, scheduled): (Vec<_>, Vec<_>) = active.partition(|time| *time <= START);
            prop_assert!(backfilled.len() <= 2 && scheduled.len() <= 1, "{:?}", shard.started);
        }
        let end = shard.now;
        for _ in 0..60 {
            shard.started.values_mut().for_each(|is_active| *is_active = false);
            shard.wait(SECOND);
        }
        let times = (from.0..=end.0).step_by(5_000).map(|ms| Timestamp(ms).to_rfc3339());
        let expected: Vec<String> = times.collect();
        prop_assert_eq!(&shard.runs("w")[..expected.len()], expected);
    }
}
