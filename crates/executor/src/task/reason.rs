//! Finds the reason why a process has failed. It becomes the last line of the failure's message.
//!
//! Python writes its exception to the file [`REASON`]. If a shell or a launcher is in between, the reason comes from the log.

use std::io::{self, Read};

use meson_core::text::without_middle;
use meson_protocol::files::open_file;
use meson_protocol::spark::is_spark;

use super::{Attempt, spark};
use crate::attempt::folder::Folder;
use crate::attempt::layout::REASON;
use crate::failure::{Exit, TaskFailure, from_exit};
use crate::setup::secrets::Secrets;

const MAX_FILE_BYTES: u64 = 1 << 20;
/// The line must fit into the end of the log that a message keeps.
const MAX_LINE_BYTES: usize = 900;

const NO_TERMINAL: &str =
    "a step has no terminal for breakpoint(): remove it, or debug with local()";

/// Returns the failure for the end of a process, or `None` if it succeeded.
pub(super) fn of_exit(attempt: &Attempt<'_>, exit: Exit, secrets: &Secrets) -> Option<TaskFailure> {
    if exit == Exit::Code(0) {
        return None;
    }
    if is_spark(&attempt.payload.spec)
        && let Some(reason) = spark::reason(attempt)
    {
        return from_exit(exit, &ending_with("", &attempt.with_short_paths(&reason)));
    }
    let stderr = attempt.with_short_paths(&attempt.logs.stderr.tail());
    let has_taken_port = stderr.to_lowercase().contains("address already in use");
    // Before the text is changed, which could leave a part of a secret.
    let reported = secrets.masker().mask(&read(attempt).unwrap_or_default());
    let text = match attempt.with_short_paths(&reported).trim() {
        "" if exit == Exit::Code(1) => until_exception(&stderr),
        "" => stderr,
        reason => ending_with(&stderr, reason),
    };
    // Not every version of pdb raises an exception at the end of its input.
    let stdout = attempt.logs.stdout.tail();
    let has_prompt = stdout
        .trim_end()
        .lines()
        .rev()
        .take(2)
        .any(|it| it.trim_end() == "(Pdb)");
    if has_prompt || text.trim_end().ends_with("bdb.BdbQuit") {
        let text = format!("{}; {NO_TERMINAL}", text.trim_end());
        return Some(from_exit(exit, text.trim_start_matches("; "))?.retryable(false));
    }
    let failure = from_exit(exit, &text)?;
    // The next attempt of a gang gets another port.
    let is_gang = attempt.payload.spec.hosts.len() > 1;
    match is_gang && has_taken_port {
        true => Some(failure.because(meson_core::run::FailureCause::Other)),
        false => Some(failure),
    }
}

fn read(attempt: &Attempt<'_>) -> io::Result<String> {
    let folder = Folder::open(&attempt.layout.training())?;
    io::read_to_string(open_file(&folder.entry(REASON))?.take(MAX_FILE_BYTES))
}

/// Returns the log before `reason`, and then the reason as one line.
fn ending_with(stderr: &str, reason: &str) -> String {
    let before = match stderr.rfind(reason) {
        Some(at) => stderr[..at].rsplit_once('\n').unwrap_or_default().0,
        None => stderr.trim_end(),
    };
    let line = Vec::from_iter(reason.lines().map(str::trim)).join(" ");
    let text = format!("{before}\n{}", without_middle(&line, MAX_LINE_BYTES));
    text.trim_start_matches('\n').to_owned()
}

/// Ends a log at its exception, without later lines such as those of `atexit`.
///
/// A traceback that does not begin in `<module>` was caught and printed. Either its exception or the last line of the log can be
/// the reason, so the result has both.
fn until_exception(stderr: &str) -> String {
    const START: &str = "Traceback (most recent call last):\n";
    let is_uncaught = |start: &usize| {
        let first_call = stderr[*start..].lines().next();
        first_call.is_some_and(|line| line.ends_with("in <module>"))
    };
    let starts = || stderr.rmatch_indices(START).map(|(at, _)| at + START.len());
    let Some(start) = starts().find(is_uncaught).or_else(|| starts().next()) else {
        return stderr.to_owned();
    };
    let mut lines = stderr[start..].split_inclusive('\n');
    let calls = lines.clone().take_while(|line| line.starts_with(' '));
    let exception = lines.find(|line| !line.starts_with(' '));
    // A message can have several lines. Its first one has the type, and ends with a colon if it only introduces them.
    let Some(line) = exception.filter(|line| !line.trim_end().ends_with(':')) else {
        return stderr.to_owned();
    };
    let (head, rest) = stderr.split_at(start + calls.map(str::len).sum::<usize>() + line.len());
    match rest.trim_end().rsplit(['\n', '\r']).next() {
        Some(last) if !last.is_empty() && !is_uncaught(&start) => {
            format!("{} (last line: {last})", head.trim_end())
        }
        _ => head.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "Traceback (most recent call last):\n  File \"a.py\", line 1, in <module>\n    fit()\n\
                       ValueError: no rows\ntracker: synced\n";

    #[test]
    fn log_ends_with_its_exception() {
        assert!(until_exception(LOG).ends_with("\nValueError: no rows\n"));
        let caught = until_exception(&LOG.replace("<module>", "fit"));
        assert!(caught.ends_with("\nValueError: no rows (last line: tracker: synced)"));
    }

    #[test]
    fn reported_reason_is_the_last_line_and_appears_once() {
        assert!(ending_with(LOG, "ValueError: no rows").ends_with("fit()\nValueError: no rows"));
        assert_eq!(ending_with("noise\n", "Error:\n  two"), "noise\nError: two");
        assert_eq!(ending_with("", "Error"), "Error");
    }
}
