//! What the owners of `load::automation` have asked for, and the runs that exist in the end.

use serde::{Deserialize, Serialize};

use super::{Effect, Millis};

/// The workflow with `max_runs = 1`.
pub const QUEUE: &str = "queue";
/// The workflows of `ml` and of `ads` that store an artifact for each signal.
pub const PRODUCERS: [&str; 2] = ["producer-ml", "producer-ads"];
/// The workflow of `ml` that starts for each of its artifacts.
pub const CONSUMER: &str = "consumer";
/// The workflow of `ads` that starts after each run of the first producer.
pub const FOLLOWER: &str = "follower";
/// The workflow that is paused.
pub const RESTING: &str = "resting";
/// The workflow with a cached step.
pub const CACHED: &str = "cached";
/// The workflow whose runs are kept for [`BRIEF_MS`].
pub const BRIEF: &str = "brief";
pub const BRIEF_MS: Millis = 60_000;
/// The slots of the limit of the step `query`.
pub const WAREHOUSE_SLOTS: usize = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Automation {
    /// Acknowledged runs, in the order of their requests.
    pub started: Vec<Started>,
    /// Acknowledged signals.
    pub signals: Vec<Signal>,
    /// When the paused run at the head of the queue was resumed.
    pub released_at: Millis,
    /// All runs of these workflows, and when they were read.
    pub runs: Vec<AutomatedRun>,
    pub read_at: Millis,
    /// Lines that their steps wrote, in their order in the file.
    pub effects: Vec<Effect>,
    /// Why the owners could not finish their work.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Started {
    pub run: String,
    pub workflow: String,
    pub owner: String,
    pub asked_at: Millis,
    /// Whether its deletion was acknowledged.
    pub is_deleted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signal {
    /// Its value, and the id of the artifacts that are stored for it.
    pub word: String,
    /// The tag `cause` of the runs that it starts.
    pub cause: String,
    /// The workflows that must get a run.
    pub receivers: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutomatedRun {
    pub id: String,
    pub workflow: String,
    pub owner: String,
    pub state: String,
    /// `None`: no trigger has started it.
    pub cause: Option<String>,
}

/// An event that must start a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Due<'a> {
    pub workflow: &'a str,
    pub cause: String,
    /// The run that has stored the artifact, if the event is one.
    pub producer: Option<&'a str>,
}

impl Automation {
    /// Returns whether the owners gave up before they read their runs. Then a missing run proves nothing.
    #[must_use]
    pub fn is_unread(&self) -> bool {
        self.problem.is_some() && self.read_at == 0
    }

    /// Returns the events that must start a run: the signals, and the ends and artifacts of their runs.
    #[must_use]
    pub fn due(&self) -> Vec<Due<'_>> {
        let due = |workflow, cause, producer| Due {
            workflow,
            cause,
            producer,
        };
        let mut all = Vec::new();
        for signal in &self.signals {
            for workflow in &signal.receivers {
                all.push(due(workflow.as_str(), signal.cause.clone(), None));
            }
            for run in self.caused(PRODUCERS[0], &signal.cause) {
                let artifact = format!("weights/{}", signal.word);
                all.push(due(FOLLOWER, run.id.clone(), None));
                all.push(due(CONSUMER, artifact, Some(run.id.as_str())));
            }
        }
        all
    }

    /// Returns the runs of a workflow that an event has started.
    #[must_use]
    pub fn caused(&self, workflow: &str, cause: &str) -> Vec<&AutomatedRun> {
        let runs = self.runs.iter().filter(|run| run.workflow == workflow);
        runs.filter(|run| run.cause.as_deref() == Some(cause))
            .collect()
    }

    /// Returns whether each event has a run, and all runs have ended.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        let has_run = |due: &Due<'_>| !self.caused(due.workflow, &due.cause).is_empty();
        let has_ended = |run: &AutomatedRun| matches!(&*run.state, "succeeded" | "failed");
        self.due().iter().all(has_run) && self.runs.iter().all(has_ended)
    }
}
