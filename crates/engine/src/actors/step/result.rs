//! Derives the outcome of an attempt from a terminal status update.
//!
//! The executor's own result takes precedence over the state and the reason of the update. For
//! example, only the executor knows whether a process was killed because of the step's timeout.

use meson_broker::messages::AttemptState;
use meson_core::run::{Failure, FailureCause, FailureClass, Outcome, Reads};
use meson_core::sizing::Usage;
use meson_core::units::Timestamp;
use meson_protocol::logs::LogEnd;
use meson_protocol::task::{ResultMarks, TaskResult};

/// Replaces the result of an execution before a delete or a restore. Its task has kept the id from the new one.
/// Otherwise returns the end of the log, if the task has ended before its upload.
pub(super) fn screen(state: &mut AttemptState, own: Option<Timestamp>) -> Option<LogEnd> {
    let (AttemptState::Finished { data } | AttemptState::Failed { data, .. }) = state else {
        return None;
    };
    let marks = ResultMarks::decode(data).ok()?;
    if marks
        .entered_at
        .zip(own)
        .is_some_and(|(found, own)| found != own)
    {
        *state = AttemptState::Failed {
            class: FailureClass::Infrastructure,
            cause: Some(FailureCause::Other),
            message: "a task from before a delete or a restore had its id".to_owned(),
            data: bytes::Bytes::new(),
        };
        return None;
    }
    marks.late_log.map(|bytes| LogEnd::Late { bytes })
}

/// Returns the end of a task that finished. `data` is the encoded result of the executor.
pub(super) fn finished(data: &[u8]) -> (Outcome, Measured) {
    if data.is_empty() {
        // The agent created this update without the executor, so there are no outputs.
        return split(TaskResult::default());
    }
    split(TaskResult::decode(data).unwrap_or_else(|error| TaskResult {
        failure: Some(Failure::new(
            FailureClass::Infrastructure,
            format!("cannot read the executor's result: {error}"),
        )),
        ..TaskResult::default()
    }))
}

/// Returns the end of a task that failed. The other arguments apply if `data` contains no failure.
pub(super) fn failed(
    class: FailureClass,
    cause: Option<FailureCause>,
    message: &str,
    data: &[u8],
) -> (Outcome, Measured) {
    let mut result = TaskResult::decode(data).unwrap_or_default();
    let message = match message {
        "" => "the task failed without a reason",
        _ => message,
    };
    result.failure.get_or_insert_with(|| Failure {
        cause,
        ..Failure::new(class, message)
    });
    split(result)
}

/// What the executor has found out about a task.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Measured {
    pub(super) usage: Option<Usage>,
    pub(super) reads: Option<Box<Reads>>,
}

fn split(result: TaskResult) -> (Outcome, Measured) {
    let TaskResult {
        outputs,
        failure,
        usage,
        reads,
        ..
    } = result;
    let outcome = match failure {
        Some(failure) => Outcome::Failed(tidy(failure)),
        None => Outcome::Succeeded { outputs },
    };
    let usage = usage.is_measured().then_some(usage);
    (outcome, Measured { usage, reads })
}

/// Removes the colors of a step's text, and anything else that would control a terminal.
fn printable(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let first = parts.next();
    let rest = parts.map(|it| {
        let end = it.trim_start_matches(|it| matches!(it, '0'..='?'));
        end.strip_prefix(|it: char| it.is_ascii_alphabetic())
            .unwrap_or(it)
    });
    String::from_iter(first.into_iter().chain(rest)).replace(
        |it: char| it.is_control() && !matches!(it, '\n' | '\t'),
        " ",
    )
}

/// Removes the words of release 0.6, and truncates the message to its limit, between two characters.
fn tidy(mut failure: Failure) -> Failure {
    failure.remove_words_of_0_6();
    failure.message = printable(&failure.message);
    let end = failure
        .message
        .floor_char_boundary(Failure::MAX_MESSAGE_BYTES);
    failure.message.truncate(end);
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_from_before_a_delete_does_not_count() {
        for (found, counts) in [(Some(7), true), (None, true), (Some(6), false)] {
            let result = TaskResult {
                outputs: [("rows".to_owned(), serde_json::json!([1, 2.5]))].into(),
                reads: Some(Box::new(Reads::unknown())),
                late_log: Some(3),
                entered_at: found.map(Timestamp),
                ..TaskResult::default()
            };
            let mut state = AttemptState::Finished {
                data: result.encode().unwrap().into(),
            };
            let log = screen(&mut state, Some(Timestamp(7)));
            assert_eq!(matches!(state, AttemptState::Finished { .. }), counts);
            assert_eq!(log, counts.then_some(LogEnd::Late { bytes: 3 }));
        }
    }

    #[test]
    fn reason_cannot_control_a_terminal() {
        let text = "\x1b[1;35mbad\x1b[0m row\r\n\t\x1b]0;title\x07\u{9b}2J";
        let failure = tidy(Failure::new(FailureClass::Step, text));
        assert_eq!(failure.message, "bad row \n\t ]0;title  2J");
    }

    fn failure(class: FailureClass) -> Failure {
        Failure::new(class, "out of memory").retryable(false)
    }

    #[test]
    fn executors_result_takes_precedence() {
        let data = TaskResult {
            failure: Some(failure(FailureClass::Step)),
            ..Default::default()
        }
        .encode()
        .unwrap();
        for (outcome, _) in [
            failed(FailureClass::Infrastructure, None, "executor ended", &data),
            finished(&data),
        ] {
            assert_eq!(outcome, Outcome::Failed(failure(FailureClass::Step)));
        }
    }

    #[test]
    fn update_decides_without_a_result_of_the_executor() {
        let Outcome::Failed(failure) =
            failed(FailureClass::Infrastructure, None, "agent lost", b"").0
        else {
            panic!("it failed")
        };
        assert_eq!(
            (failure.class, failure.retryable),
            (FailureClass::Infrastructure, true)
        );
        assert_eq!(failure.message, "agent lost");
    }

    #[test]
    fn unreadable_result_is_an_infrastructure_failure() {
        let Outcome::Failed(failure) = finished(&[9, 9, 9]).0 else {
            panic!("unreadable")
        };
        assert_eq!(failure.class, FailureClass::Infrastructure);
    }

    #[test]
    fn long_messages_are_truncated_between_characters() {
        let long = "é".repeat(Failure::MAX_MESSAGE_BYTES);
        let Outcome::Failed(failure) = failed(FailureClass::Step, None, &long, b"").0 else {
            panic!("it failed")
        };
        assert!(failure.message.len() <= Failure::MAX_MESSAGE_BYTES);
        assert!(failure.message.chars().all(|c| c == 'é'));
    }
}
