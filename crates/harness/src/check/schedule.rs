//! Promise: each time of a schedule has one run. A workflow starts every second while the faults happen.

use meson_core::units::Timestamp;

use super::{Findings, Promise};
use crate::history::History;

const SECOND_MS: u64 = 1_000;

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Schedule);
    let mut times: Vec<u64> = Vec::new();
    for time in &history.end.scheduled {
        match time.parse::<Timestamp>() {
            Ok(time) => times.push(time.0),
            Err(error) => findings.add(time.clone(), error.to_string()),
        }
    }
    times.sort_unstable();
    for pair in times.windows(2) {
        let (time, next) = (Timestamp(pair[0]).to_rfc3339(), pair[1]);
        match next - pair[0] {
            0 => findings.add(time, "has two runs".to_owned()),
            SECOND_MS => {}
            gap => findings.add(
                time,
                format!("is followed by {} s without a run", gap / SECOND_MS - 1),
            ),
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::samples::broken;

    #[test]
    fn time_without_a_run_is_reported() {
        broken(Promise::Schedule, |history| {
            history.end.scheduled.remove(1);
        });
    }

    #[test]
    fn time_with_two_runs_is_reported() {
        broken(Promise::Schedule, |history| {
            let twice = history.end.scheduled[1].clone();
            history.end.scheduled.push(twice);
        });
    }
}
