//! Timestamps, durations and sizes, and their text forms.

use std::fmt;
use std::str::FromStr;

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::temporal::Pieces;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The Unix epoch in UTC. A `jiff::Timestamp` cannot hold 9999-12-31, which users write for "no end".
const EPOCH: DateTime = jiff::civil::datetime(1970, 1, 1, 0, 0, 0, 0);

/// Milliseconds since the Unix epoch.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Returns the time `duration` later, at most the largest timestamp.
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration.0))
    }

    /// Returns the time `duration` earlier, but at least the epoch.
    pub fn before(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(duration.0))
    }

    /// Formats the time as RFC 3339 in UTC with milliseconds: `2026-11-23T19:56:59.123Z`.
    /// RFC 3339 ends with the year 9999, so a later time is shown as the end of that year.
    pub fn to_rfc3339(self) -> String {
        let time = EPOCH.saturating_add(std::time::Duration::from_millis(self.0));
        format!("{time:.3}Z")
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration(self.0.saturating_sub(earlier.0))
    }
}

/// A text that is not a time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid time {0:?}: use a date like 2026-12-23, or a time like 2026-12-23T06:00:00Z, from 1970 on"
)]
pub struct TimeError(String);

impl FromStr for Timestamp {
    type Err = TimeError;

    /// Parses RFC 3339, or a date, which means its first moment in UTC.
    fn from_str(text: &str) -> Result<Self, TimeError> {
        let time = match Date::strptime("%Y-%m-%d", text) {
            Ok(date) => Some(date.to_datetime(Time::midnight())),
            Err(_) => in_utc(text),
        };
        let since = |time: DateTime| std::time::Duration::try_from(time.duration_since(EPOCH)).ok();
        time.and_then(|time| u64::try_from(since(time)?.as_millis()).ok())
            .map(Self)
            .ok_or_else(|| TimeError(text.to_owned()))
    }
}

/// Converts a time with an offset to UTC.
fn in_utc(text: &str) -> Option<DateTime> {
    // jiff would read a leap second as the second before it.
    let pieces = Pieces::parse(text).ok().filter(|_| !text.contains(":60"))?;
    let offset = SignedDuration::from_secs(pieces.to_numeric_offset()?.seconds().into());
    let local = pieces.date().to_datetime(pieces.time()?);
    local.checked_sub(offset).ok()
}

/// A duration in milliseconds. Its text form is `"250ms"`, `"90s"`, `"15m"`, `"2h"` or `"7d"`.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Serialize,
    Deserialize,
    ToSchema,
)]
#[serde(transparent)]
#[schema(description = "A duration in milliseconds.")]
pub struct Duration(pub u64);

impl Duration {
    pub const fn from_secs(n: u64) -> Self {
        Self(n.saturating_mul(1000))
    }

    pub const fn to_std(self) -> std::time::Duration {
        std::time::Duration::from_millis(self.0)
    }
}

/// A size in bytes. Its text form is `"512m"`, `"1g"` or `"64k"`, with binary multiples.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Serialize,
    Deserialize,
    ToSchema,
)]
#[serde(transparent)]
#[schema(description = "A size in bytes.")]
pub struct Bytes(pub u64);

impl Bytes {
    pub const fn from_mib(n: u64) -> Self {
        Self(n.saturating_mul(1 << 20))
    }

    /// Returns whole mebibytes, rounded up. Mesos counts memory in mebibytes.
    pub const fn to_mib_ceil(self) -> u64 {
        self.0.div_ceil(1 << 20)
    }
}

/// A text that is not a duration or size.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid {what} {text:?}: {cause}use a number with a unit, such as {example}")]
pub struct UnitError {
    text: String,
    what: &'static str,
    /// Why the text is ambiguous, or empty.
    cause: &'static str,
    example: &'static str,
}

/// Returns the numbers of a text with their units: `1h30m` has two.
fn amounts(text: &str) -> Vec<(&str, &str)> {
    let is_number = |c: char| c.is_ascii_digit() || c == '.';
    let (mut found, mut rest) = (Vec::new(), text.trim());
    while !rest.is_empty() {
        let (number, unit) = rest.split_at(rest.find(|c| !is_number(c)).unwrap_or(rest.len()));
        let (unit, next) = unit.split_at(unit.find(is_number).unwrap_or(unit.len()));
        found.push((number, unit.trim()));
        rest = next;
    }
    found
}

/// Multiplies a number like `1.5`, and rounds up.
fn times(number: &str, factor: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    u64::try_from(digits.checked_mul(factor.into())?.div_ceil(divisor)).ok()
}

/// Returns why one of these units has several meanings.
fn ambiguity(amounts: &[(&str, &str)]) -> &'static str {
    let cause = |(_, unit): &(&str, &str)| match *unit {
        "," => Some("a comma can separate thousands or decimals; "),
        "" => Some("a number has no unit; "),
        "M" => Some("M can mean minutes or months; "),
        "mo" | "month" | "months" | "y" | "year" | "years" => {
            Some("months and years differ in length; ")
        }
        _ => None,
    };
    amounts.iter().find_map(cause).unwrap_or_default()
}

impl FromStr for Duration {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        let add = |sum: u64, (number, unit): &(&str, &str)| {
            let factor = match unit.to_ascii_lowercase().as_str() {
                "ms" => 1,
                "s" | "sec" | "secs" | "second" | "seconds" => 1_000,
                "m" | "min" | "mins" | "minute" | "minutes" if *unit != "M" => 60_000,
                "h" | "hr" | "hrs" | "hour" | "hours" => 3_600_000,
                "d" | "day" | "days" => 86_400_000,
                "w" | "week" | "weeks" => 604_800_000,
                _ => return None,
            };
            sum.checked_add(times(number, factor)?)
        };
        let amounts = amounts(text);
        let sum = amounts.iter().try_fold(0, add);
        let sum = sum.filter(|_| !amounts.is_empty());
        sum.map(Self).ok_or_else(|| UnitError {
            text: text.to_owned(),
            what: "duration",
            cause: ambiguity(&amounts),
            example: r#""90s", "15m" or "2h""#,
        })
    }
}

impl FromStr for Bytes {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        let amounts = amounts(text);
        let bytes = || {
            let [(number, unit)] = amounts[..] else {
                return None;
            };
            let shift = match unit.to_ascii_lowercase().as_str() {
                "b" => 0,
                "k" | "kb" | "ki" | "kib" => 10,
                "m" | "mb" | "mi" | "mib" => 20,
                "g" | "gb" | "gi" | "gib" => 30,
                "t" | "tb" | "ti" | "tib" => 40,
                _ => return None,
            };
            times(number, 1 << shift)
        };
        bytes().map(Self).ok_or_else(|| UnitError {
            text: text.to_owned(),
            what: "size",
            cause: ambiguity(&amounts[..amounts.len().min(1)]),
            example: r#""512m" or "1g""#,
        })
    }
}

impl fmt::Display for Duration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (factor, unit) in [
            (86_400_000, "d"),
            (3_600_000, "h"),
            (60_000, "m"),
            (1_000, "s"),
        ] {
            if self.0 >= factor && self.0.is_multiple_of(factor) {
                return write!(f, "{}{unit}", self.0 / factor);
            }
        }
        write!(f, "{}ms", self.0)
    }
}

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (shift, unit) in [(40, "t"), (30, "g"), (20, "m"), (10, "k")] {
            if self.0 >= 1 << shift && self.0.is_multiple_of(1 << shift) {
                return write!(f, "{}{unit}", self.0 >> shift);
            }
        }
        write!(f, "{}b", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_sizes_parse_their_own_output() {
        for text in ["250ms", "90s", "15m", "2h", "7d"] {
            let value: Duration = text.parse().unwrap();
            assert_eq!(
                value.to_string().parse::<Duration>().unwrap(),
                value,
                "{text}"
            );
        }
        for text in ["512m", "1g", "64k", "7b", "2t"] {
            assert_eq!(text.parse::<Bytes>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn timestamps_print_as_rfc_3339() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_709_251_199_999, "2024-02-29T23:59:59.999Z"),
            (1_795_463_819_123, "2026-11-23T19:56:59.123Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
            (253_402_300_799_999, "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(Timestamp(ms).to_rfc3339(), text);
            assert_eq!(text.parse(), Ok(Timestamp(ms)));
        }
        assert_eq!(Timestamp(u64::MAX).to_rfc3339(), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn time_is_read_exactly_or_refused() {
        let read = |text: &str| text.parse().map(Timestamp::to_rfc3339).ok();
        for (text, same) in [
            ("2026-1-2", "2026-01-02T00:00:00.000Z"),
            ("9999-12-31", "9999-12-31T00:00:00.000Z"),
            ("2026-12-23 06:00:00.5+05:30", "2026-12-23T00:30:00.500Z"),
            ("2026-12-23t06:00:00z", "2026-12-23T06:00:00.000Z"),
        ] {
            assert_eq!(read(text).as_deref(), Some(same), "{text}");
        }
        for text in [
            "2026-02-30",
            "26-12-23",
            "2026-12-23T06:00:00",
            "1969-12-31T23:59:59.9999Z",
            "2016-12-31T23:59:60Z",
            "9999-12-31T23:00:00-05:00",
        ] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn number_without_a_unit_is_rejected_with_an_example() {
        let error = "90".parse::<Duration>().unwrap_err().to_string();
        assert!(error.contains("\"90\"") && error.contains("90s"), "{error}");
        assert!("99999999999999t".parse::<Bytes>().is_err());
    }

    #[test]
    fn common_spellings_are_accepted() {
        for (text, same) in [("1Gi", "1g"), ("1.5g", "1536m"), ("0.5 GB", "512M")] {
            assert_eq!(text.parse::<Bytes>(), same.parse(), "{text}");
        }
        for (text, same) in [
            ("1h30m", "90m"),
            ("1h 30min", "90m"),
            ("1.5H", "90m"),
            ("1w", "7d"),
            ("2 days", "48h"),
        ] {
            assert_eq!(text.parse::<Duration>(), same.parse(), "{text}");
        }
    }

    #[test]
    fn ambiguous_spellings_name_their_cause() {
        for (text, cause) in [
            ("1,5h", "comma"),
            ("1h30", "no unit"),
            ("1M", "minutes or months"),
            ("1y", "differ in length"),
            ("", "with a unit"),
            ("1.2.3s", "with a unit"),
            ("-1s", "with a unit"),
        ] {
            let error = text.parse::<Duration>().unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
        let error = "1,5g".parse::<Bytes>().unwrap_err().to_string();
        assert!(error.contains("comma"), "{error}");
    }
}
