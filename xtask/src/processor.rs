//! Adds up the processor time of the programs that a thread has started.

use std::cell::Cell;
use std::io;
use std::process::{Child, ExitStatus};
use std::time::Duration;

use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;

/// The unit of times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

thread_local! {
    static USED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Waits for a process, and counts its processor time with that of the children for which it has waited.
pub(crate) fn wait(process: &mut Child) -> io::Result<ExitStatus> {
    let pid = Pid::from_raw(process.id().cast_signed());
    // This leaves the ended process in `/proc`.
    if waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT).is_ok() {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        USED.set(USED.get() + in_stat(&stat));
    }
    process.wait()
}

/// Runs `work`, and returns the time of its programs. An outer measurement does not count that time again.
pub(crate) fn measure<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let outer = USED.take();
    let result = work();
    (result, USED.replace(outer))
}

/// Adds the fields 14 to 17: <https://man7.org/linux/man-pages/man5/proc_pid_stat.5.html>
fn in_stat(stat: &str) -> Duration {
    // Field 2 is the name in parentheses, which can have any character.
    let (_, from_third) = stat.rsplit_once(") ").unwrap_or_default();
    let ticks = from_third.split(' ').skip(14 - 3).take(4);
    TICK * ticks.filter_map(|it| it.parse::<u32>().ok()).sum::<u32>()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn time_of_a_grandchild_counts_only_in_the_inner_measurement() {
        // The loop ends after one second of processor time. `ulimit -t` counts ticks, and ends it early on a busy machine.
        let script = "(while read -r _ _ _ _ _ _ _ _ _ _ _ _ _ user system _ </proc/self/stat; \
                      [ $((user + system)) -lt 100 ]; do :; done); true";
        let busy = || wait(&mut Command::new("sh").args(["-c", script]).spawn()?);
        let ((status, inner), outer) = measure(|| measure(busy));
        assert!(status.unwrap().success());
        assert!((900..2_000).contains(&inner.as_millis()), "{inner:?}");
        assert_eq!(outer, Duration::ZERO);
    }
}
