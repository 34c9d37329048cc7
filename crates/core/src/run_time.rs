//! The time of a run: the day or hour whose data it works on.

use jiff::fmt::temporal::Pieces;
use serde::{Deserialize, Serialize};

use crate::schedule::{Schedule, Timetable};
use crate::units::{TimeError, Timestamp};

/// Called workflows, runs that start after this one, and repeats inherit it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunTime {
    pub at: Timestamp,
    /// Seconds ahead of UTC. It is stored, because another release may have other rules for the zone.
    pub utc_offset: i32,
    /// False: neither a schedule nor a user has named a time, so it is the start of a run.
    pub is_named: bool,
}

/// A text that names no single time of a workflow.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnknownTime {
    #[error(transparent)]
    Invalid(#[from] TimeError),
    #[error("the schedule has no time at {text}; its nearest times are {nearest}")]
    Unscheduled { text: String, nearest: String },
    #[error("the schedule has several times on {text}; name one, like {first}")]
    Ambiguous { text: String, first: RunTime },
}

impl RunTime {
    /// Returns a named time in the zone of a timetable, or else in UTC.
    pub fn of(at: Timestamp, timetable: Option<&Timetable>) -> Self {
        Self {
            at,
            utc_offset: timetable.map_or(0, |it| it.utc_offset(at)),
            is_named: true,
        }
    }

    /// Does the same for a schedule that is not parsed yet.
    pub fn scheduled(at: Timestamp, schedule: Option<&Schedule>) -> Self {
        Self::of(at, schedule.and_then(Schedule::timetable).as_ref())
    }

    /// Reads a date or a time in RFC 3339. With a timetable, it must name exactly one of its times.
    pub fn read(text: &str, timetable: Option<&Timetable>) -> Result<Self, UnknownTime> {
        let Some(timetable) = timetable else {
            let offset = Pieces::parse(text)
                .ok()
                .and_then(|it| it.to_numeric_offset());
            return Ok(Self {
                utc_offset: offset.map_or(0, |it| it.seconds()),
                ..Self::of(text.parse()?, None)
            });
        };
        let ((from, to), text) = (timetable.span(text)?, text.to_owned());
        let zoned = |at| Self::of(at, Some(timetable));
        match Vec::from_iter(timetable.between(from, to).take(2))[..] {
            [only] => Ok(zoned(only)),
            [] => {
                let nearest = timetable
                    .previous(from)
                    .into_iter()
                    .chain(timetable.next(to));
                let nearest = Vec::from_iter(nearest.map(|it| zoned(it).to_string())).join(" and ");
                Err(UnknownTime::Unscheduled { text, nearest })
            }
            [first, ..] => Err(UnknownTime::Ambiguous {
                text,
                first: zoned(first),
            }),
        }
    }

    /// Returns the date in its zone, like `2026-12-23`.
    pub fn day(self) -> String {
        self.to_string()[..10].to_owned()
    }
}

/// RFC 3339 with milliseconds, like `2026-12-23T00:30:00.000+01:00`. UTC ends with `Z`.
impl std::fmt::Display for RunTime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let minutes = self.utc_offset / 60;
        let local = Timestamp(self.at.0.saturating_add_signed(i64::from(minutes) * 60_000));
        let (text, sign) = (local.to_rfc3339(), if minutes < 0 { '-' } else { '+' });
        match minutes.abs() {
            0 => f.write_str(&text),
            all => write!(
                f,
                "{}{sign}{:02}:{:02}",
                text.trim_end_matches('Z'),
                all / 60,
                all % 60
            ),
        }
    }
}
