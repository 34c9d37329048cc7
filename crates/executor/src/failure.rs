//! Failures of attempts. `mesonctl` shows their messages as the reason why a step failed.

use meson_core::run::{Failure, FailureCause, FailureClass};
use meson_core::text::without_middle;
use meson_core::units::Duration;

/// The failure of an attempt, as its terminal status update reports it. Its message says what failed, why, and
/// how to correct it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskFailure(pub Failure);

impl TaskFailure {
    fn new(class: FailureClass, message: impl Into<String>, retryable: bool) -> Self {
        let message = without_middle(&message.into(), Failure::MAX_MESSAGE_BYTES).into_owned();
        Self(Failure::new(class, message).retryable(retryable))
    }

    /// A failure of the step itself. Another attempt may succeed.
    pub fn step(message: impl Into<String>) -> Self {
        Self::new(FailureClass::Step, message, true)
    }

    /// The process has succeeded, but has not left a result that can be stored.
    pub fn bad_result(message: impl Into<String>) -> Self {
        Self::step(message).because(FailureCause::Exit(0))
    }

    pub fn because(self, cause: FailureCause) -> Self {
        Self(self.0.because(cause))
    }

    /// A failure of the step itself. Each attempt would fail in the same way.
    pub fn permanent(message: impl Into<String>) -> Self {
        Self::new(FailureClass::Step, message, false)
    }

    /// A failure of Meson, the agent or the artifact store. It does not use the step's retries.
    pub fn infrastructure(message: impl Into<String>) -> Self {
        Self::new(FailureClass::Infrastructure, message, true)
    }

    pub fn out_of_memory(message: impl Into<String>) -> Self {
        Self::new(FailureClass::OutOfMemory, message, true)
    }

    pub fn timeout(message: impl Into<String>) -> Self {
        Self::new(FailureClass::Timeout, message, false)
    }

    pub fn not_in_image(program: &str, image: &str) -> Self {
        Self::permanent(format!(
            "cannot start the step: the image {image} has no {program} in its PATH; install it there, or choose another `image`"
        ))
    }

    pub fn silent(limit: Duration) -> Self {
        Self::step(format!(
            "the step had no line, metric or checkpoint for {limit}; see the stacks in its log, or raise `max_silence`"
        ))
    }

    /// Adds a last line, which `mesonctl` shows as the reason.
    pub fn ending_with(self, line: &str) -> Self {
        let room = Failure::MAX_MESSAGE_BYTES.saturating_sub(line.len() + 1);
        let message = format!("{}\n{line}", without_middle(&self.0.message, room));
        let message = without_middle(&message, Failure::MAX_MESSAGE_BYTES).into_owned();
        Self(Failure { message, ..self.0 })
    }

    /// Sets whether another attempt may succeed.
    pub fn retryable(mut self, retryable: bool) -> Self {
        self.0.retryable = retryable;
        self
    }
}

impl From<TaskFailure> for Failure {
    fn from(failure: TaskFailure) -> Self {
        failure.0
    }
}

/// How a process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    Code(i32),
    /// A signal that the executor did not send.
    Signal(i32),
}

/// The limit for the lines of stderr in a message, in bytes.
pub const TAIL_BYTES: usize = 1024;

/// Follows "SIGKILL" in a message if the reason is unknown.
pub const MAYBE_OUT_OF_MEMORY: &str =
    "; if the agent ran out of memory, set a larger `mem` in the step's resources";

/// The exit code of a process whose next attempt would fail in the same way: `EX_CONFIG` in
/// <https://man.freebsd.org/cgi/man.cgi?sysexits>.
const NOT_RETRIED: i32 = 78;

/// Returns the failure for the end of a process, or `None` if it succeeded. `stderr` is the end of its stderr.
pub fn from_exit(exit: Exit, stderr: &str) -> Option<TaskFailure> {
    let (reason, retryable) = match exit {
        Exit::Code(0) => return None,
        Exit::Code(127) => (
            "exit status 127: command not found; install it, or correct its name".to_owned(),
            false,
        ),
        Exit::Code(126) => (
            "exit status 126: the command is not executable; run `chmod +x` on its file".to_owned(),
            false,
        ),
        Exit::Code(code) => (
            format!("exit status {code}"),
            code != NOT_RETRIED && !script_is_missing(code, stderr),
        ),
        Exit::Signal(signal) => {
            let name = nix::sys::signal::Signal::try_from(signal)
                .map_or_else(|_| signal.to_string(), |s| s.as_str().to_owned());
            let hint = if signal == 9 { MAYBE_OUT_OF_MEMORY } else { "" };
            (format!("killed by signal {name}{hint}"), true)
        }
    };
    let stderr = without_replaced_text(stderr);
    let tail = last_lines(&stderr, TAIL_BYTES);
    let message = if tail.is_empty() {
        reason
    } else {
        format!("{reason}\n{tail}")
    };
    let cause = match exit {
        Exit::Code(code) => FailureCause::Exit(code),
        Exit::Signal(signal) => FailureCause::Signal(signal),
    };
    let failure = TaskFailure::step(message).retryable(retryable);
    Some(failure.because(cause))
}

/// Keeps only the last state of each line. A progress bar replaces its line after a carriage return.
fn without_replaced_text(stderr: &str) -> String {
    let last_states = stderr.lines().map(|line| {
        let mut states = line.rsplit('\r');
        states.find(|it| !it.is_empty()).unwrap_or_default()
    });
    last_states.collect::<Vec<_>>().join("\n")
}

/// Returns whether an interpreter did not find its script. It then exits with 1 or 2.
fn script_is_missing(code: i32, stderr: &str) -> bool {
    (code == 1 || code == 2)
        && ["can't open file", "cannot open "].iter().any(|words| {
            // In a longer output, these words come from the script, and the next attempt may succeed.
            stderr.lines().count() <= 3 && stderr.contains(words)
        })
}

/// Returns the last complete lines of `text` that fit in `limit` bytes.
pub fn last_lines(text: &str, limit: usize) -> &str {
    let text = text.trim_end();
    if text.len() <= limit {
        return text;
    }
    let tail = &text[text.ceil_char_boundary(text.len() - limit)..];
    match tail.find('\n') {
        Some(end) if end + 1 < tail.len() => &tail[end + 1..],
        _ => tail,
    }
}

/// Shortens `text` to at most `limit` bytes, without cutting a character.
pub fn truncate(text: &mut String, limit: usize) {
    if text.len() > limit {
        let room = limit.saturating_sub('…'.len_utf8());
        text.truncate(text.floor_char_boundary(room));
        text.push('…');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_command_or_script_is_not_retried() {
        assert!(!from_exit(Exit::Code(127), "").unwrap().0.retryable);
        let python = "python3: can't open file '/x/a.py': [Errno 2] No such file or directory\n";
        assert!(!from_exit(Exit::Code(2), python).unwrap().0.retryable);
        assert!(from_exit(Exit::Code(2), "usage: …").unwrap().0.retryable);
        assert!(!from_exit(Exit::Code(78), "a.py:1: …").unwrap().0.retryable);
        assert!(from_exit(Exit::Code(0), "noise").is_none());
    }

    #[test]
    fn a_failure_contains_the_last_lines_of_stderr() {
        let stderr = format!("{}\nValueError: no ratings\n", "x".repeat(5000));
        let failure = from_exit(Exit::Code(1), &stderr).unwrap().0;
        assert_eq!(failure.message, "exit status 1\nValueError: no ratings");
        assert_eq!(failure.class, FailureClass::Step);
    }

    #[test]
    fn a_failure_has_only_the_last_state_of_a_progress_bar() {
        let stderr = format!("loaded\r\n{}\r 60%|###  |\r", "\r 20%|#    |".repeat(500));
        let failure = from_exit(Exit::Code(3), &stderr).unwrap().0;
        assert_eq!(failure.cause, Some(FailureCause::Exit(3)));
        assert_eq!(failure.message, "exit status 3\nloaded\n 60%|###  |");
    }

    #[test]
    fn a_failure_contains_the_name_of_the_signal() {
        let failure = from_exit(Exit::Signal(9), "").unwrap().0;
        assert!(failure.message.contains("SIGKILL"));
    }

    #[test]
    fn long_messages_are_cut_between_characters() {
        let failure = TaskFailure::step("ü".repeat(4000) + "; correct it");
        assert!(failure.0.message.len() <= Failure::MAX_MESSAGE_BYTES);
        assert!(failure.0.message.contains("ü…ü"));
        assert!(failure.0.message.ends_with("ü; correct it"));
        assert_eq!(last_lines(&"ü".repeat(800), 1023).len(), 1022);
    }
}
