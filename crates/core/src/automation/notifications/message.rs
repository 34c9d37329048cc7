//! The content of a notification. Its JSON follows [Standard Webhooks](https://www.standardwebhooks.com).

use serde::{Deserialize, Serialize};

use crate::ids::RunId;
use crate::owner::Owner;
use crate::text::without_middle;

/// Maximum length of the reason in a sentence, in bytes.
const REASON_BYTES: usize = 300;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    /// The same for each attempt to deliver the notification, so that receivers can ignore a
    /// repeated one. Contains no full stop, because it is a part of the signed text.
    pub id: String,
    /// `run.` and the name of the event, like `run.failed`.
    #[serde(rename = "type")]
    pub kind: String,
    /// RFC 3339. When the event happened. For `run.late`, the deadline.
    pub timestamp: String,
    pub data: NotifiedRun,
}

/// The run of a notification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotifiedRun {
    pub workflow: String,
    /// The version of the workflow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// `None`: the time was skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunId>,
    pub owner: Owner,
    /// Why the run failed or is stuck, or the question of an approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The failed steps, at most ten, or the step that waits for an approval.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<String>,
    /// RFC 3339.
    pub started_at: String,
    /// RFC 3339. The time of the run, if a schedule or a user has named one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<String>,
    /// A page about the run. The coordinator that sends the notification adds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
}

impl Notification {
    /// Returns the notification as one sentence for people.
    pub fn text(&self) -> String {
        let NotifiedRun { workflow, run, .. } = &self.data;
        let run = run.as_ref().map_or("", RunId::as_str);
        let reason = self.data.reason.as_deref().map(one_line);
        let reason = reason.map_or_else(String::new, |reason| format!(": {reason}"));
        match self.kind.as_str() {
            "run.failed" => format!("Workflow {workflow} failed in run {run}{reason}"),
            "run.recovered" => format!("Workflow {workflow} succeeded again in run {run}"),
            "run.succeeded" => format!("Workflow {workflow} succeeded in run {run}"),
            "run.skipped" => format!(
                "Workflow {workflow} has no run for {}{reason}",
                self.data.scheduled_at.as_deref().unwrap_or_default()
            ),
            "run.late" => format!(
                "Workflow {workflow} is late: run {run} has not ended by {}",
                self.timestamp
            ),
            "run.stuck" => format!(
                "Workflow {workflow} is stuck in run {run}, which needs `mesonctl retry` or `mesonctl cancel`{reason}"
            ),
            "run.approval" => {
                format!("Workflow {workflow} waits for an approval in run {run}{reason}")
            }
            other => format!("Workflow {workflow}: {other} in run {run}{reason}"),
        }
    }
}

/// Returns the first and the last line of an error. The last line of a traceback is the actual error.
fn one_line(text: &str) -> String {
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let first = lines.next().unwrap_or_default();
    let line = match lines.next_back() {
        Some(last) => format!("{first}: {last}"),
        None => first.to_owned(),
    };
    without_middle(&line, REASON_BYTES).into_owned()
}
