//! The promises about the load of `load::automation`, one in each file.

pub(super) mod events;
pub(super) mod kept;
pub(super) mod limits;
pub(super) mod owners;
#[cfg(test)]
pub(super) mod sample;

use crate::history::{Automation, Moment};

/// Returns how many processes of a run were started.
fn starts(automation: &Automation, run: &str) -> usize {
    let effects = automation.effects.iter();
    effects
        .filter(|it| it.run == run && it.moment == Moment::Start)
        .count()
}
