//! Measures the time of each phase of a long command, and prints a table.

use std::fmt::Write as _;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::processor;
use crate::shell::say;

/// The phases of a command. Several threads can run phases at the same time.
pub(crate) struct Phases {
    begin: Instant,
    ended: Mutex<Vec<Phase>>,
}

struct Phase {
    name: String,
    /// Time from the start of the command to the start of the phase.
    start: Duration,
    time: Duration,
    /// The processor time of its programs, without that of inner phases.
    processor: Duration,
    failed: bool,
}

impl Phases {
    #[expect(clippy::disallowed_methods, reason = "a measurement reads the clock")]
    pub(crate) fn new() -> Self {
        Self {
            begin: Instant::now(),
            ended: Mutex::default(),
        }
    }

    /// Prints the name of a phase, runs it and records its time.
    pub(crate) fn run<T>(
        &self,
        name: &str,
        work: impl FnOnce() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        say(name);
        let start = self.begin.elapsed();
        let (result, processor) = processor::measure(work);
        let mut ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        ended.push(Phase {
            name: name.to_owned(),
            start,
            time: self.begin.elapsed().saturating_sub(start),
            processor,
            failed: result.is_err(),
        });
        result
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.begin.elapsed()
    }

    pub(crate) fn print(self) {
        let ended = self.ended.into_inner();
        let ended = ended.unwrap_or_else(PoisonError::into_inner);
        say("time of each phase, in minutes and seconds; some phases run at the same time");
        print!("{}", table(ended, self.begin.elapsed()));
    }
}

fn table(mut phases: Vec<Phase>, total: Duration) -> String {
    phases.sort_by_key(|phase| phase.start);
    let clock = |time: Duration| format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60);
    let mut text = format!("{:>7}{:>7}{:>11}  phase\n", "start", "time", "processor");
    let all = clock(phases.iter().map(|phase| phase.processor).sum());
    for phase in phases {
        let (start, time) = (clock(phase.start), clock(phase.time));
        let processor = clock(phase.processor);
        let mark = if phase.failed { ": FAILED" } else { "" };
        let _ = writeln!(
            text,
            "{start:>7}{time:>7}{processor:>11}  {}{mark}",
            phase.name
        );
    }
    let _ = writeln!(text, "{:>14}{all:>11}  total", clock(total));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_in_order_of_start_and_marks_failures() {
        let phase = |name: &str, start, time, failed| Phase {
            name: name.to_owned(),
            start: Duration::from_secs(start),
            time: Duration::from_secs(time),
            processor: Duration::from_secs(2 * time),
            failed,
        };
        let phases = vec![phase("tests", 61, 605, true), phase("build", 0, 61, false)];
        let expected = [
            "  start   time  processor  phase",
            "   0:00   1:01       2:02  build",
            "   1:01  10:05      20:10  tests: FAILED",
            "         11:06      22:12  total",
        ];
        let text = table(phases, Duration::from_secs(666));
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
    }
}
