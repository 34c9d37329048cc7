//! Ends a run without its definition.

use super::truncate;
use crate::run::apply::apply;
use crate::run::event::RunEvent;
use crate::run::key::{Family, Scan};
use crate::run::limits;
use crate::run::record::{RunState, StepState};
use crate::run::records::{RecordOverlay, Records};
use crate::run::state::status;
use crate::units::Timestamp;

/// Returns the next events that force a run to end. Active steps become killed, up to a limit per
/// call. After the last one, the run ends in `state` with `reason`. Call again after the events are
/// committed, until no events are returned.
///
/// This release may be unable to read the definition of the run, so this function does not need it.
/// It sends nothing to agents. Brokers kill tasks that no run needs.
pub fn abandon(
    records: &dyn Records,
    state: RunState,
    reason: &str,
    now: Timestamp,
) -> Vec<RunEvent> {
    if status(records).is_none_or(|status| status.state != RunState::Running) {
        return Vec::new();
    }
    let live = records.scan(&Scan::all(Family::Live), None, limits::KILLS);
    let mut events: Vec<RunEvent> = live
        .iter()
        .filter_map(|(key, _)| key.instance().cloned())
        .map(|instance| RunEvent::bare_end(instance, StepState::Killed, now))
        .collect();
    let mut after = RecordOverlay::new(records);
    events.iter().for_each(|event| apply(&mut after, event));
    if after.scan(&Scan::all(Family::Live), None, 1).is_empty() {
        events.push(RunEvent::RunEnded {
            state,
            error: Some(truncate(reason, limits::REASON_BYTES).to_owned()),
            at: now,
        });
    }
    events
}
