//! Schedules: their times over ten years, and what happens after outages and overlaps.

use std::collections::BTreeSet;

use jiff::civil::{DateTime, date};
use jiff::tz::{AmbiguousOffset, TimeZone};
use meson_core::automation::schedules::{Due, Omission, Progress};
use meson_core::schedule::{Overlap, Schedule, Times, Timetable};
use meson_core::units::{Duration, Timestamp};
use proptest::prelude::*;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
/// 2026-12-23T00:00:00Z.
const START: Timestamp = Timestamp(1_797_984_000_000);

fn cron(line: &str, timezone: &str) -> Times {
    Times::Cron {
        line: line.to_owned(),
        timezone: timezone.to_owned(),
    }
}

/// Returns the times of a line with single numbers for some fields and `*` for the others, from 2026 to 2035.
/// It follows the rules in the documentation of `schedule`.
fn expected(line: [Option<i8>; 4], step: usize, timezone: &str) -> Vec<u64> {
    let [minute, hour, day, month] = line;
    let zone = TimeZone::get(timezone).unwrap();
    let is_fixed = minute.is_some() && hour.is_some();
    let matches = |field: Option<i8>, value: i8| field.is_none_or(|field| field == value);
    let mut times = BTreeSet::new();
    let mut today = date(2026, 1, 1);
    while today.year() < 2036 {
        if matches(day, today.day()) && matches(month, today.month()) {
            for at in (0..24 * 60).step_by(step) {
                let (now_hour, now_minute) = (at / 60, at % 60);
                let (now_hour, now_minute) = (now_hour as i8, now_minute as i8);
                if matches(hour, now_hour) && matches(minute, now_minute) {
                    let time = today.at(now_hour, now_minute, 0, 0);
                    times.extend(instants(&zone, time, is_fixed));
                }
            }
        }
        today = today.tomorrow().unwrap();
    }
    times.into_iter().collect()
}

/// Returns when the wall clock shows `time`.
fn instants(zone: &TimeZone, time: DateTime, is_fixed: bool) -> Vec<u64> {
    let ambiguous = zone.to_ambiguous_timestamp(time);
    let found = match ambiguous.offset() {
        AmbiguousOffset::Unambiguous { .. } => vec![ambiguous.unambiguous().unwrap()],
        AmbiguousOffset::Gap { .. } if is_fixed => {
            // The end of the gap.
            let earlier = ambiguous.earlier().unwrap();
            vec![zone.following(earlier).next().unwrap().timestamp()]
        }
        AmbiguousOffset::Gap { .. } => Vec::new(),
        AmbiguousOffset::Fold { .. } if is_fixed => vec![ambiguous.earlier().unwrap()],
        AmbiguousOffset::Fold { .. } => {
            let later = zone.to_ambiguous_timestamp(time).later().unwrap();
            vec![ambiguous.earlier().unwrap(), later]
        }
    };
    let ms = |time: jiff::Timestamp| u64::try_from(time.as_millisecond()).unwrap();
    found.into_iter().map(ms).collect()
}

#[test]
fn times_follow_the_documented_rules_for_ten_years() {
    // Clocks change by an hour at 1, 2 or 3 o'clock or at midnight, or by half an hour, or never.
    let zones = [
        "Europe/Berlin",
        "America/New_York",
        "America/Santiago",
        "Australia/Lord_Howe",
        "Asia/Kolkata",
        "UTC",
    ];
    let lines = [
        ("30 2 * * *", [Some(30), Some(2), None, None], 1),
        ("0 0 * * *", [Some(0), Some(0), None, None], 1),
        ("15 1 1 * *", [Some(15), Some(1), Some(1), None], 1),
        ("0 12 29 2 *", [Some(0), Some(12), Some(29), Some(2)], 1),
        ("*/30 * * * *", [None, None, None, None], 30),
        ("45 * * * *", [Some(45), None, None, None], 1),
    ];
    for zone in zones {
        for (line, fields, step) in lines {
            // Lines with many times take long.
            if fields[1].is_none() && !["Europe/Berlin", "Australia/Lord_Howe"].contains(&zone) {
                continue;
            }
            let timetable = Timetable::new(&cron(line, zone)).unwrap();
            // One moment before the first time that the other side computes.
            let expected = expected(fields, step, zone);
            let mut last = Timestamp(expected[0] - 1);
            for expected in expected {
                let next = timetable.next(last).unwrap();
                assert_eq!(
                    next.0,
                    expected,
                    "{line} in {zone}, after {}",
                    last.to_rfc3339()
                );
                assert_eq!(timetable.previous(Timestamp(next.0 + 1)), Some(next));
                last = next;
            }
        }
    }
}

fn first_times(times: &Times, after: &str, count: usize) -> Vec<String> {
    let (timetable, after) = (Timetable::new(times).unwrap(), after.parse().unwrap());
    let times = timetable.between(after, Timestamp(u64::MAX));
    times.take(count).map(Timestamp::to_rfc3339).collect()
}

#[test]
fn zones_have_the_rules_of_2026() {
    for (zone, expected) in [
        ("America/Vancouver", "2026-12-28T13:00:00.000Z"),
        ("America/Edmonton", "2026-12-28T12:00:00.000Z"),
        ("Africa/Casablanca", "2026-12-28T06:00:00.000Z"),
    ] {
        assert_eq!(
            first_times(&cron("0 6 * * *", zone), "2026-12-28", 1),
            [expected]
        );
    }
}

#[test]
fn every_zone_of_release_0_2_is_known() {
    for zone in include_str!("zones.txt").split_whitespace() {
        Timetable::new(&cron("0 6 * * *", zone)).unwrap();
    }
    assert!(Timetable::new(&cron("0 6 * * *", "europe/berlin")).is_err());
}

#[test]
fn step_from_a_number_continues_to_the_end_of_the_field() {
    // The clock shows the hour from 2 o'clock twice.
    let day = |line| first_times(&cron(line, "Europe/Berlin"), "2026-10-24T22:00:00Z", 30);
    assert_eq!(day("0/15 * * * *"), day("*/15 * * * *"));
    assert_eq!(day("5/20 1/1 * * *"), day("5-59/20 1-23/1 * * *"));
}

#[test]
fn date_is_a_day_in_the_zone_of_the_schedule() {
    for (zone, text, first, hours) in [
        ("Europe/Berlin", "2025-12-01", "2025-11-30T23:00:00Z", 24),
        ("Europe/Berlin", "2026-03-29", "2026-03-28T23:00:00Z", 23),
        ("Europe/Berlin", "2026-10-25", "2026-10-24T22:00:00Z", 25),
        // The clock skips midnight.
        ("America/Santiago", "2025-09-07", "2025-09-07T04:00:00Z", 23),
    ] {
        let timetable = Timetable::new(&cron("0 0 * * *", zone)).unwrap();
        let first: Timestamp = first.parse().unwrap();
        let last = Timestamp(first.0 + hours * HOUR - 1);
        assert_eq!(timetable.span(text).unwrap(), (first, last), "{text}");
        assert_eq!(timetable.between(first, last).count(), 1, "{text}");
        assert_eq!(timetable.span(&first.to_rfc3339()).unwrap(), (first, first));
    }
}

#[test]
fn invalid_schedules_name_the_problem() {
    let error = |times: &Times| Timetable::new(times).unwrap_err().to_string();
    for (times, part) in [
        (cron("0 6 * *", "UTC"), "write minute, hour, day"),
        (cron("61 6 * * *", "UTC"), "61"),
        (cron("0 0 30 2 *", "UTC"), "never starts a run"),
        (
            cron("0 6 * * 1", "Europe/Berln"),
            "did you mean \"Europe/Berlin\"?",
        ),
        (Times::Every(Duration(0)), "use 1s to"),
    ] {
        assert!(error(&times).contains(part), "{}", error(&times));
    }
}

fn hourly(overlap: Overlap, catchup: Option<Duration>) -> (Schedule, Timetable, Progress) {
    let times = Times::Every(Duration(HOUR));
    let timetable = Timetable::new(&times).unwrap();
    let schedule = Schedule {
        times,
        overlap,
        catchup,
        jitter: None,
    };
    let progress = Progress {
        until: START,
        ..Progress::default()
    };
    (schedule, timetable, progress)
}

fn after(hours: u64) -> Timestamp {
    Timestamp(START.0 + hours * HOUR)
}

#[test]
fn after_an_outage_the_latest_missed_time_is_started() {
    let (schedule, timetable, mut progress) = hourly(Overlap::Allow, None);
    let now = Timestamp(after(5).0 + 30 * MINUTE);
    let decision = schedule.decide(&timetable, &mut progress, now, 0, false);
    assert_eq!(decision.start, [after(5)]);
    assert_eq!(progress.omitted, Some((after(4), Omission::Outage)));
    let next = schedule.due(&timetable, &progress, 0);
    assert_eq!(next, Some(after(6)));
}

#[test]
fn catchup_limits_how_far_back_missed_times_start() {
    let catchup = Some(Duration(2 * HOUR));
    let (schedule, timetable, mut progress) = hourly(Overlap::Allow, catchup);
    let now = Timestamp(after(5).0 + 1);
    let decision = schedule.decide(&timetable, &mut progress, now, 0, false);
    assert_eq!(decision.start, [after(4), after(5)]);
    // A run that is late by a moment always starts.
    let (schedule, timetable, mut progress) = hourly(Overlap::Allow, Some(Duration(0)));
    let decision = schedule.decide(&timetable, &mut progress, now, 0, false);
    assert_eq!(decision.start, [after(5)]);
    let now = Timestamp(after(6).0 + 2 * MINUTE);
    let decision = schedule.decide(&timetable, &mut progress, now, 0, false);
    assert_eq!(decision, Due::default());
}

#[test]
fn overlap_decides_about_the_previous_run() {
    let start = |overlap| {
        let (schedule, timetable, mut progress) = hourly(overlap, None);
        let decision = schedule.decide(&timetable, &mut progress, after(1), 0, true);
        (decision, progress)
    };
    let (decision, progress) = start(Overlap::Skip);
    assert_eq!(decision, Due::default());
    assert_eq!(progress.omitted, Some((after(1), Omission::Overlap)));
    let (decision, _) = start(Overlap::Cancel);
    assert!(decision.cancel_previous);
    assert_eq!(decision.start, [after(1)]);
    let (decision, _) = start(Overlap::Allow);
    assert_eq!(decision.start, [after(1)]);

    let (schedule, timetable, mut progress) = hourly(Overlap::Queue, None);
    for hour in 1..=3 {
        let decision = schedule.decide(&timetable, &mut progress, after(hour), 0, true);
        assert_eq!(decision, Due::default());
    }
    for hour in 1..=3 {
        let decision = schedule.decide(&timetable, &mut progress, after(3), 0, false);
        assert_eq!(decision.start, [after(hour)]);
    }
}

proptest! {
    /// The scheduler stores its progress after it has started the runs. If it fails in between, the
    /// next one starts from the old progress.
    #[test]
    fn each_time_starts_once_whatever_fails_over(
        steps in proptest::collection::vec((1_u64..20_000, any::<bool>()), 1..200),
        jitter in 0_u64..5_000,
        seed in any::<u64>(),
    ) {
        let times = Times::Every(Duration::from_secs(1));
        let timetable = Timetable::new(&times).unwrap();
        let schedule = Schedule {
            times,
            overlap: Overlap::Allow,
            catchup: None,
            jitter: Some(Duration(jitter)),
        };
        let mut stored = Progress { until: START, ..Progress::default() };
        let mut started = BTreeSet::new();
        let mut now = START;
        for (elapsed, fails) in steps {
            now = now.after(Duration(elapsed));
            let mut progress = stored.clone();
            let decision = schedule.decide(&timetable, &mut progress, now, seed, false);
            for time in decision.start {
                prop_assert!(time <= now, "started too early");
                let is_new = started.insert(time);
                prop_assert!(is_new || stored.until < time, "started after it was recorded");
            }
            if !fails {
                stored = progress;
            }
        }
        while schedule.due(&timetable, &stored, seed).is_some_and(|due| due <= now) {
            started.extend(schedule.decide(&timetable, &mut stored, now, seed, false).start);
        }
        let last = stored.until.0;
        let expected: BTreeSet<_> = (START.0 / 1_000 + 1..=last / 1_000).map(|s| Timestamp(s * 1_000)).collect();
        prop_assert_eq!(started, expected);
    }
}
