//! The types of the view, as JSON.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::definition::{Program, v1};
use crate::owner::Owner;
use crate::run::record::{Pause, StepRecord, StepState};
use crate::sizing::{Histogram, Samples, Usage};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RunView {
    pub id: String,
    pub workflow: String,
    /// `running`, `paused`, `succeeded`, `failed`, `cancelled`, or `stuck` if the actor of the run
    /// crashes repeatedly.
    pub state: String,
    pub params: BTreeMap<String, Value>,
    /// Those of `params` that have types of Python which JSON lacks, with these types. The Python package reads them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub typed_params: BTreeMap<String, Value>,
    /// The flags of its command, if it has one script and no parameters. Filters find them in `params`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub flags: BTreeMap<String, Value>,
    pub owner: Owner,
    /// RFC 3339. When the run was accepted.
    #[serde(default)]
    #[schema(required = true)]
    pub created_at: String,
    /// RFC 3339. `None`: not started yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    /// RFC 3339. `None`: not ended yet.
    pub finished_at: Option<String>,
    /// Why the run failed or was cancelled.
    pub error: Option<String>,
    /// The steps whose failures made the run fail. Only in failed runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_because_of: Option<Vec<String>>,
    /// Why the result may differ from that of plain Python.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    pub cancelling: bool,
    /// Number of retries of the run.
    pub retries: u32,
    /// The version of the registered workflow. `None`: the run has a definition of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// The digest of the bundle with the workflow's files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bundle: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// RFC 3339. The time of the schedule for which the run was started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<String>,
    /// RFC 3339, in the zone of the schedule. The value of `run.scheduled_at` in expressions.
    #[serde(default)]
    pub time: String,
    /// Set while the run starts no steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<PauseView>,
    /// In the order of the flow.
    pub steps: Vec<StepView>,
}

/// Who paused a run or a workflow, and why. Displayed as `paused by ada: check the data`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PauseView {
    /// The token of the user. Empty: the cluster has no tokens, or a breakpoint paused the run.
    pub by: String,
    pub note: String,
    /// RFC 3339.
    pub at: String,
}

impl From<&Pause> for PauseView {
    fn from(pause: &Pause) -> Self {
        Self {
            by: pause.by.clone(),
            note: pause.note.clone(),
            at: pause.at.to_rfc3339(),
        }
    }
}

impl fmt::Display for PauseView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "paused")?;
        if !self.by.is_empty() {
            write!(f, " by {}", self.by)?;
        }
        if !self.note.is_empty() {
            write!(f, ": {}", self.note)?;
        }
        Ok(())
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(remote = "Self")]
pub struct StepView {
    pub name: String,
    pub title: String,
    /// Its label, such as `python`. An author can choose any.
    pub kind: String,
    #[serde(default)]
    pub program: Program,
    /// A name of [`StepState`]. For a step in a `for_each`, it summarizes all
    /// iterations.
    pub state: String,
    /// Number of attempts of all iterations.
    pub attempts: u64,
    /// Always zero for a step in a `for_each`.
    pub retries_used: RetriesUsed,
    /// Empty for a step in a `for_each`. Its iterations have their own outputs.
    pub outputs: BTreeMap<String, Value>,
    /// Those of `outputs` that have types of Python which JSON lacks, with these types. The Python package reads them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub typed_outputs: BTreeMap<String, Value>,
    /// The message of the last failure.
    pub error: Option<String>,
    /// Only for a step in a `for_each`.
    pub iterations: Option<Iterations>,
    /// RFC 3339. When the process of the newest attempt started.
    pub started_at: Option<String>,
    /// RFC 3339. When the step ended.
    pub finished_at: Option<String>,
    /// RFC 3339. When the next attempt starts. `None`: the step does not wait for a retry, or it is
    /// in a `for_each`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_at: Option<String>,
    /// The host of the newest attempt.
    pub host: Option<String>,
    /// The hosts of the other tasks of a gang, by rank from 1.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mates: Vec<String>,
    /// The pool of the newest attempt. While it waits: the pool that it moved to, if its first
    /// choice is unreachable.
    pub pool: Option<String>,
    /// A page with details about the process.
    pub url: Option<String>,
    /// The current round of the innermost enclosing `repeat`, from 1.
    pub round: Option<u32>,
    /// The usage of the newest attempt. For a step in a `for_each`: that of all successful
    /// attempts.
    #[serde(default)]
    pub usage: Option<UsageView>,
    /// The request of the newest attempt, if it differs from the step's resources.
    #[serde(default)]
    pub asked: Option<AskedView>,
    /// The token of the user who skipped the step. Empty: the cluster has no tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped_by: Option<String>,
    /// Whether the newest attempt has written a report. Always false for a step in a `for_each`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_report: bool,
    /// The checkpoints of the step, and its score as a trial. Absent without both, and for all iterations together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub training: Option<TrainingView>,
    /// Whether the step used an earlier result: `reused from run …` or `not reused: …`. `None`: it did not
    /// search for one, or it is in a `for_each`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reuse: Option<String>,
    /// How the iterations of the step could be faster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}

impl Serialize for StepView {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for StepView {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut view = Self::deserialize(deserializer)?;
        if view.program == Program::Unstated {
            view.program = v1::program_of(&view.kind);
        }
        Ok(view)
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrainingView {
    /// The number of committed checkpoints, of all attempts.
    pub checkpoints: u32,
    /// The digests of the newest one, by rank. `GET /v1/files/{digest}` returns each as a tar archive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub folders: Vec<String>,
    /// The size of the newest one. 0 after the success of the step.
    pub bytes: u64,
    /// RFC 3339.
    pub saved_at: Option<String>,
    /// The newest score of a trial. `null`: it has none, or has diverged.
    #[schema(value_type = Option<f64>)]
    pub score: Value,
    /// Whether that score is NaN or infinite.
    pub diverged: bool,
    /// Whether the search has stopped the trial. It may continue while the search runs.
    pub stopped: bool,
}

impl TrainingView {
    pub(super) fn of(record: &StepRecord) -> Option<Self> {
        let training = record.training.as_ref()?;
        Some(Self {
            checkpoints: training.checkpoints,
            folders: training
                .folders
                .iter()
                .map(|it| it.digest.clone())
                .collect(),
            bytes: training
                .folders
                .iter()
                .map(|it| it.bytes.0)
                .fold(0, u64::saturating_add),
            saved_at: training.saved_at.map(crate::units::Timestamp::to_rfc3339),
            score: serde_json::json!(training.score.map(|it| it.0)),
            diverged: training
                .score
                .is_some_and(crate::search::Score::has_diverged),
            stopped: training.is_paused,
        })
    }
}

/// The usage of one or several attempts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UsageView {
    /// Number of attempts.
    pub attempts: u64,
    /// Peak memory in bytes.
    pub peak_rss_bytes: Distribution,
    /// Processor time in milliseconds.
    pub cpu_ms: Distribution,
    /// Duration in milliseconds.
    pub wall_ms: Distribution,
    /// The share of the time in which the GPUs worked, in percent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpu_busy_percent: Option<Distribution>,
    /// Peak memory of the fullest GPU, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpu_peak_bytes: Option<Distribution>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Distribution {
    pub min: u64,
    /// Accurate to three percent.
    pub median: u64,
    pub max: u64,
}

/// The request of an attempt, if it differs from the step's resources.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AskedView {
    /// Cores in thousandths. An integer, because fractions would get lost where this struct is
    /// flattened into another one and `serde_json` keeps arbitrary precision.
    pub cpu_millis: u64,
    pub mem_bytes: u64,
    /// Why the request differs.
    pub why: String,
}

impl UsageView {
    pub(super) fn one(usage: &Usage) -> Self {
        let spread = |value| Distribution {
            min: value,
            median: value,
            max: value,
        };
        Self {
            attempts: 1,
            peak_rss_bytes: spread(usage.peak_rss_bytes),
            cpu_ms: spread(usage.cpu_ms),
            wall_ms: spread(usage.wall_ms),
            gpu_busy_percent: usage.gpu.map(|it| spread(it.busy_percent)),
            gpu_peak_bytes: usage.gpu.map(|it| spread(it.peak_bytes)),
        }
    }

    pub(super) fn of(samples: &Samples) -> Option<Self> {
        let spread = |histogram: &Histogram| Distribution {
            min: histogram.min(),
            median: histogram.percentile(50),
            max: histogram.max(),
        };
        (samples.count() > 0).then(|| Self {
            attempts: samples.count(),
            peak_rss_bytes: spread(&samples.memory),
            cpu_ms: spread(&samples.cpu),
            wall_ms: spread(&samples.wall),
            gpu_busy_percent: samples.gpu.as_ref().map(|it| spread(&it.busy)),
            gpu_peak_bytes: samples.gpu.as_ref().map(|it| spread(&it.memory)),
        })
    }
}

impl AskedView {
    pub(super) fn of(record: &StepRecord) -> Option<Self> {
        let asked = record.asked.as_deref()?;
        Some(Self {
            cpu_millis: asked.cpus.0,
            mem_bytes: asked.mem.0,
            why: asked.why.to_string(),
        })
    }
}

/// Number of failures since the step was entered, by kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetriesUsed {
    /// Failures of the step itself.
    pub step: u16,
    /// Infrastructure failures.
    pub platform: u16,
    /// Timeouts.
    pub timeout: u16,
    /// Attempts that ran out of memory.
    #[serde(default)]
    pub out_of_memory: u16,
}

/// Number of iterations of a step by state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Iterations {
    /// All iterations that are known so far.
    pub total: u64,
    /// Succeeded, memoized or skipped.
    pub succeeded: u64,
    /// Failed, timed out or killed.
    pub failed: u64,
    /// Active iterations.
    pub running: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct IterationView {
    /// The position in the enclosing loops: `2-17`.
    pub iteration: String,
    /// The values of the loop variables.
    pub items: BTreeMap<String, Value>,
    /// Those of `items` that have types of Python which JSON lacks, with these types. The Python package reads them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub typed_items: BTreeMap<String, Value>,
    /// A name of [`StepState`].
    pub state: String,
    /// Number of attempts.
    pub attempts: u32,
    pub outputs: BTreeMap<String, Value>,
    /// Those of `outputs` that have types of Python which JSON lacks, with these types. The Python package reads them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub typed_outputs: BTreeMap<String, Value>,
    /// The message of the last failure.
    pub error: Option<String>,
    /// RFC 3339.
    pub started_at: Option<String>,
    /// RFC 3339.
    pub finished_at: Option<String>,
    /// The host of the newest attempt.
    pub host: Option<String>,
    /// The hosts of the other tasks of a gang, by rank from 1.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mates: Vec<String>,
    pub pool: Option<String>,
    /// A page with details about the process.
    pub url: Option<String>,
    /// The usage of the newest attempt, after its end.
    #[serde(default)]
    pub usage: Option<Usage>,
    /// The request of the newest attempt, if it differs from the step's resources.
    #[serde(default)]
    pub asked: Option<AskedView>,
    /// Whether the newest attempt has written a report.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_report: bool,
    /// The checkpoints of the step, and its score as a trial. Absent without both, and for all iterations together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub training: Option<TrainingView>,
    /// Whether the step used an earlier result. `None`: it did not search for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reuse: Option<String>,
}

/// A page of iterations.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct IterationPage {
    /// Iterations that were started, in order.
    pub items: Vec<IterationView>,
    /// Pass this as `after` to get the next page. `None`: this is the last page.
    pub next: Option<String>,
    /// Number of matching iterations in this page and after it. `None`: the request does not ask for it, or
    /// there are too many iterations to count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u32>,
}

/// The failed iterations of a step, grouped by cause.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FailureGroups {
    /// The largest first, at most 50.
    pub groups: Vec<FailureGroup>,
    /// Number of failed iterations with other causes.
    pub others: u32,
}

/// Failed iterations with the same cause.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FailureGroup {
    /// The last line of the messages. Numbers, ids and paths are replaced by `<n>`, `<id>` and
    /// `<path>`.
    pub cause: String,
    /// Number of iterations.
    pub count: u32,
    /// The position of one of them in the enclosing loops. Empty outside of loops.
    pub iteration: String,
    /// The values of its loop variables.
    pub items: BTreeMap<String, Value>,
    /// Its complete message.
    pub message: String,
    /// Loop variables with the same value in all of these iterations, if there are several. Variables with
    /// only one value are left out.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub common: BTreeMap<String, Value>,
    /// The host on which all of them failed. `None`: there were several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// RFC 3339. When the first of them failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_at: Option<String>,
    /// RFC 3339. When the last of them failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_at: Option<String>,
}

/// The iterations of a step as a whole.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StepProgress {
    pub iterations: Iterations,
    /// Number of started iterations by the name of their state. States without iterations are missing.
    pub states: BTreeMap<String, u32>,
    /// How many iterations ended per second lately. `None`: none is active, or none has ended.
    pub per_second: Option<f64>,
    /// RFC 3339. Since when the speed has been the same. `None`: it has changed lately, or too few iterations
    /// have ended.
    pub steady_since: Option<String>,
    /// RFC 3339. When the last iteration ended.
    pub last_ended_at: Option<String>,
    /// Seconds until all iterations have ended, at the current speed. `None`: unknown.
    pub remaining_s: Option<u64>,
    /// Why no more iterations run now, for users. `None`: unknown, or nothing limits them.
    pub limited_by: Option<String>,
    /// Durations of successful attempts. `None`: there are none.
    pub durations: Option<Durations>,
    pub failures: FailureSummary,
    /// From the outermost loop inwards.
    pub variables: Vec<LoopVariable>,
    /// Outputs that are numbers.
    pub numbers: Vec<String>,
}

impl StepProgress {
    /// Returns the number of started iterations that have no place to run.
    pub fn waiting(&self) -> u32 {
        let states = StepState::ALL.into_iter();
        let waiting = states.filter(|state| *state < StepState::Launching);
        waiting
            .filter_map(|state| self.states.get(state.name()))
            .sum()
    }
}

/// Durations of attempts in milliseconds. Median and percentile are accurate to three percent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Durations {
    /// Number of attempts.
    pub count: u64,
    pub median_ms: u64,
    /// 95 percent of the attempts were shorter.
    pub p95_ms: u64,
    pub max_ms: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FailureSummary {
    /// Number of failed iterations.
    pub count: u32,
    /// Number of different causes, at most 1,000.
    pub causes: u32,
    /// The most frequent cause.
    pub largest: Option<FailureGroup>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoopVariable {
    pub name: String,
    /// Number of its values. In nested loops: in the first iteration of the outer loops.
    pub values: u32,
}

/// The iterations of a step by the values of one or two loop variables.
///
/// Each list has one number for each cell, row by row: the cell of `x.values[i]` and `y.values[j]` is number
/// `j * x.values.length + i`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Matrix {
    pub x: Axis,
    /// `None`: the matrix has one row.
    pub y: Option<Axis>,
    /// Number of started iterations.
    pub started: Vec<u32>,
    pub succeeded: Vec<u32>,
    pub failed: Vec<u32>,
    /// The mean of the requested value. `null`: no successful iteration has a number.
    pub mean: Vec<Option<f64>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Axis {
    /// The loop variable.
    pub name: String,
    /// Numbers are sorted. Other values have the order of the loop.
    pub values: Vec<Value>,
    /// Set if there are too many values: each place stands for the range from its entry in `values` to its
    /// entry here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub until: Vec<Value>,
}
