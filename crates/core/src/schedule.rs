//! Schedules: the times at which a workflow starts by itself.
//!
//! A *nominal time* is a time of the schedule. The id of a run is derived from it, so there is one
//! run for each nominal time, even if two coordinators start it.
//!
//! # Changes of the clock
//!
//! Cron lines follow the wall clock of their time zone:
//!
//! | line | the clock skips the time | the clock shows the time twice |
//! |---|---|---|
//! | without `*` and `/` in minute and hour, like `30 2 * * *` | starts once, at the end of the gap | starts once, at the first one |
//! | with `*` or `/`, like `*/30 * * * *` | does not start | starts twice |

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::ZonedDateTime;
use jiff::civil::Date;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::suggest::hint;
use crate::units::{Duration, TimeError, Timestamp};

/// The time zone of a cron line without one.
pub const UTC: &str = "UTC";
/// Shortest period of [`Times::Every`], and the resolution of cron lines.
const MIN_PERIOD: Duration = Duration::from_secs(1);
/// Longest period of [`Times::Every`].
const MAX_PERIOD: Duration = Duration::from_secs(366 * 86_400);
/// A time from which each valid cron line must have a next time: 2026-01-01.
const REFERENCE: Timestamp = Timestamp(1_767_225_600_000);

/// When a workflow starts by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Schedule {
    pub times: Times,
    /// What happens if the previous run of the schedule is still running.
    #[serde(default)]
    pub overlap: Overlap,
    /// How far back missed times are started after an outage. `None`: ten minutes, and always the
    /// latest missed time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catchup: Option<Duration>,
    /// Each run starts up to this much later, so that many workflows do not start together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jitter: Option<Duration>,
}

impl Schedule {
    /// Returns `None` if this release cannot read the times.
    pub fn timetable(&self) -> Option<Timetable> {
        Timetable::new(&self.times).ok()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Times {
    Cron {
        /// Five fields, or six with seconds.
        line: String,
        /// A name of the IANA database.
        timezone: String,
    },
    /// All multiples of this duration since 1970-01-01T00:00:00Z.
    Every(Duration),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Overlap {
    /// The new run does not start.
    #[default]
    Skip,
    /// The new run starts when the previous one has ended.
    Queue,
    /// The previous run is cancelled.
    Cancel,
    /// Both run.
    Allow,
}

impl Overlap {
    pub const NAMES: [(&'static str, Self); 4] = [
        ("skip", Self::Skip),
        ("queue", Self::Queue),
        ("cancel", Self::Cancel),
        ("allow", Self::Allow),
    ];
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    #[error(
        "invalid cron line {line:?}: {reason}; write minute, hour, day, month and weekday, like \"0 6 * * 1\""
    )]
    Line { line: String, reason: String },
    #[error("the cron line {line:?} never starts a run; check day and month")]
    Never { line: String },
    #[error("unknown time zone {name:?}{hint}; use a name like \"Europe/Berlin\"")]
    Timezone { name: String, hint: String },
    #[error("a period of {0} is not possible; use {MIN_PERIOD} to {MAX_PERIOD}")]
    Period(Duration),
}

/// A parsed schedule.
#[derive(Debug, Clone)]
pub enum Timetable {
    Cron(Box<Cron>, TimeZone),
    /// Milliseconds.
    Every(u64),
}

impl Timetable {
    pub fn new(times: &Times) -> Result<Self, ScheduleError> {
        let (line, timezone) = match times {
            Times::Cron { line, timezone } => (line, timezone),
            Times::Every(period) if (MIN_PERIOD..=MAX_PERIOD).contains(period) => {
                return Ok(Self::Every(period.0));
            }
            Times::Every(period) => return Err(ScheduleError::Period(*period)),
        };
        let zone = find_zone(timezone)?;
        let cron = parse(line).map_err(|error| ScheduleError::Line {
            line: line.clone(),
            reason: error.to_string(),
        })?;
        let timetable = Self::Cron(Box::new(cron), zone);
        match timetable.next(REFERENCE) {
            Some(_) => Ok(timetable),
            None => Err(ScheduleError::Never { line: line.clone() }),
        }
    }

    /// Returns the first nominal time after `after`. `None`: there is none.
    pub fn next(&self, after: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Every(period) => (after.0 / period + 1).checked_mul(*period).map(Timestamp),
            Self::Cron(cron, zone) => {
                moment(&cron.find_next_occurrence(&at(after, zone)?, false).ok()?)
            }
        }
    }

    /// Returns the last nominal time before `before`. `None`: there is none.
    pub fn previous(&self, before: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Every(period) => before
                .0
                .checked_sub(1)
                .map(|ms| Timestamp(ms / period * period)),
            Self::Cron(cron, zone) => {
                // The search ignores milliseconds.
                let before = Timestamp(before.0.next_multiple_of(1_000));
                moment(
                    &cron
                        .find_previous_occurrence(&at(before, zone)?, false)
                        .ok()?,
                )
            }
        }
    }

    /// Returns the nominal times from `from` to `to`, both included.
    pub fn between(&self, from: Timestamp, to: Timestamp) -> impl Iterator<Item = Timestamp> {
        let first = self.next(Timestamp(from.0.saturating_sub(1)));
        std::iter::successors(first, |last| self.next(*last)).take_while(move |time| *time <= to)
    }

    /// Returns the seconds by which its zone is ahead of UTC at this time.
    pub fn utc_offset(&self, time: Timestamp) -> i32 {
        match self {
            Self::Cron(_, zone) => at(time, zone).map_or(0, |it| it.offset().seconds()),
            Self::Every(_) => 0,
        }
    }

    /// Estimates the moment that lies `count` nominal times before `time`.
    pub fn horizon(&self, time: Timestamp, count: usize) -> Timestamp {
        const SAMPLE: usize = 50;
        let later = std::iter::successors(Some(time), |last| self.next(*last)).nth(SAMPLE);
        let span = later.map_or(u64::MAX, |it| it.since(time).0);
        time.before(Duration(span.saturating_mul(count.div_ceil(SAMPLE) as u64)))
    }

    /// Returns the first and the last moment of a time in RFC 3339, or of a date. A date is a day in the zone of
    /// the schedule. [`Times::Every`] counts in UTC.
    pub fn span(&self, text: &str) -> Result<(Timestamp, Timestamp), TimeError> {
        let time: Timestamp = text.parse()?;
        if text.contains(':') {
            return Ok((time, time));
        }
        let zone = match self {
            Self::Cron(_, zone) => zone,
            Self::Every(_) => &TimeZone::UTC,
        };
        let start = |day: Date| moment(&day.to_zoned_datetime(zone.clone()).ok()?);
        let day = at(time, &TimeZone::UTC).map(|it| it.date());
        let next = day.and_then(|day| start(day.tomorrow().ok()?));
        let last = next.map_or(time, |next| next.before(Duration(1)));
        Ok((day.and_then(start).unwrap_or(time), last))
    }
}

/// Parses a cron line. `5/15` means every 15th value from 5 on.
fn parse(line: &str) -> Result<Cron, croner::errors::CronError> {
    let parser = CronParser::builder()
        .year(Year::Disallowed)
        .fixed_time_rule(FixedTimeRule::NoWildcard)
        .sloppy_ranges(true);
    parser.build().parse(line)
}

/// Finds a zone in the data of this release. The files of the machine may differ between coordinators.
fn find_zone(name: &str) -> Result<TimeZone, ScheduleError> {
    let zones = TimeZoneDatabase::bundled();
    // The search ignores upper and lower case, but earlier releases do not.
    let found = zones
        .get(name)
        .ok()
        .filter(|it| it.iana_name() == Some(name));
    found.ok_or_else(|| {
        let names: Vec<String> = zones.available().map(|it| it.to_string()).collect();
        ScheduleError::Timezone {
            name: name.to_owned(),
            hint: hint(name, names.iter().map(String::as_str)),
        }
    })
}

fn at(time: Timestamp, zone: &TimeZone) -> Option<ZonedDateTime> {
    let time = jiff::Timestamp::from_millisecond(i64::try_from(time.0).ok()?).ok()?;
    Some(time.to_zoned_datetime(zone.clone()))
}

fn moment(time: &ZonedDateTime) -> Option<Timestamp> {
    let ms = u64::try_from(time.timestamp().as_millisecond());
    ms.ok().map(Timestamp)
}
