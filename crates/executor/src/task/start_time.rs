//! Measures how much of an iteration's time belongs to its new process, and not to its Python function.

use super::Attempt;
use crate::attempt::folder::take_text;
use crate::attempt::layout::FUNCTION_TIME;

/// Returns milliseconds. `None`: the function has not reported its time, or the step has chosen how it starts.
pub(super) fn read(attempt: &Attempt<'_>, wall_ms: u64) -> Option<u64> {
    if attempt.home.is_some() {
        return None;
    }
    let text = take_text(attempt.layout, FUNCTION_TIME, 20)?;
    let spec = &attempt.payload.spec;
    let could_be_warm = !spec.options.cold && !spec.options.warm && spec.hosts.len() <= 1;
    could_be_warm.then_some(wall_ms.saturating_sub(text.parse().ok()?))
}
