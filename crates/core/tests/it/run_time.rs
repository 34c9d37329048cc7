//! The time of a run in its zone. The expected values are from `TZ=… date`.

use meson_core::run_time::RunTime;
use meson_core::schedule::{Times, Timetable};

fn cron(line: &str, timezone: &str) -> Timetable {
    let (line, timezone) = (line.to_owned(), timezone.to_owned());
    Timetable::new(&Times::Cron { line, timezone }).unwrap()
}

#[test]
fn day_names_the_time_of_its_schedule_in_that_zone() {
    for (line, zone, day, time, utc) in [
        (
            "30 0 * * *",
            "Europe/Berlin",
            "2026-03-29",
            "00:30:00.000+01:00",
            "2026-03-28T23:30",
        ),
        (
            "30 0 * * *",
            "Europe/Berlin",
            "2026-03-30",
            "00:30:00.000+02:00",
            "2026-03-29T22:30",
        ),
        (
            "30 2 * * *",
            "Europe/Berlin",
            "2026-03-29",
            "03:00:00.000+02:00",
            "2026-03-29T01:00",
        ),
        (
            "0 23 * * *",
            "America/St_Johns",
            "2026-01-31",
            "23:00:00.000-03:30",
            "2026-02-01T02:30",
        ),
        (
            "0 6 * * *",
            "UTC",
            "2026-03-01",
            "06:00:00.000Z",
            "2026-03-01T06:00",
        ),
    ] {
        let found = RunTime::read(day, Some(&cron(line, zone))).unwrap();
        assert_eq!(
            (found.to_string(), found.day()),
            (format!("{day}T{time}"), day.to_owned())
        );
        assert!(found.at.to_rfc3339().starts_with(utc), "{found}");
    }
}

#[test]
fn time_without_a_schedule_keeps_its_offset() {
    let found = RunTime::read("2026-03-01T00:30:00+09:00", None).unwrap();
    assert_eq!(found.to_string(), "2026-03-01T00:30:00.000+09:00");
}

#[test]
fn text_that_names_no_single_time_is_refused_with_the_cause() {
    let error = |text, line| {
        RunTime::read(text, Some(&cron(line, "UTC")))
            .unwrap_err()
            .to_string()
    };
    assert!(
        error("2026-03-03", "0 6 * * 1")
            .ends_with("2026-03-02T06:00:00.000Z and 2026-03-09T06:00:00.000Z")
    );
    assert!(error("2026-03-03T06:01:00Z", "0 6 * * *").contains("has no time"));
    assert!(error("2026-03-03", "0 * * * *").contains("several times"));
    assert!(error("yesterday", "0 6 * * *").contains("invalid time"));
}
