//! Reads failures that were stored before cluster version 5. They have no typed cause.

use super::{Failure, FailureCause, FailureClass};

/// Derives the cause from the words of the message. The effect of stored events depends on them.
pub(super) fn cause_in_message(failure: &Failure) -> Option<FailureCause> {
    let message = &failure.message;
    if failure.class == FailureClass::Infrastructure
        && let Some((_, rest)) = message.split_once("displaced by ")
    {
        let by = rest.split(',').next().and_then(|it| it.parse().ok());
        return Some(
            by.map(Box::new)
                .map_or(FailureCause::NotStarted, FailureCause::Preempted),
        );
    }
    if let Some(rest) = message.strip_prefix("exit status ") {
        let code = rest.split(|it: char| !it.is_ascii_digit()).next()?;
        return code.parse().ok().map(FailureCause::Exit);
    }
    let is_killed = message.contains("killed by signal SIGKILL");
    is_killed.then_some(FailureCause::Signal(9))
}
