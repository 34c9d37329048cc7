//! The events about which a registered workflow notifies people and programs.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An event of a run.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum NotifyOn {
    Failed,
    /// The run succeeded, and the workflow had failed before.
    Recovered,
    /// The run has not ended at its deadline.
    Late,
    /// The actor of the run crashes repeatedly.
    Stuck,
    /// A step waits for an approval.
    Approval,
    Succeeded,
    /// The schedule has left out a time, because of an overlap or an outage.
    Skipped,
}

impl NotifyOn {
    pub const ALL: [Self; 7] = [
        Self::Failed,
        Self::Recovered,
        Self::Late,
        Self::Stuck,
        Self::Approval,
        Self::Succeeded,
        Self::Skipped,
    ];

    /// The events of a target for which the workflow names none.
    pub const USUAL: [Self; 5] = [
        Self::Failed,
        Self::Recovered,
        Self::Late,
        Self::Stuck,
        Self::Approval,
    ];

    /// Returns the name in workflow files and notifications.
    pub fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Recovered => "recovered",
            Self::Late => "late",
            Self::Stuck => "stuck",
            Self::Approval => "approval",
            Self::Succeeded => "succeeded",
            Self::Skipped => "skipped",
        }
    }
}
