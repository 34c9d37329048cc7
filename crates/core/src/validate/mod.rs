//! Checks a definition before a run starts.
//!
//! ```text
//!   tree: do the nodes form a tree, and do its graphs have no cycle?
//!   nodes, steps: are names, numbers and sizes valid?
//!   references: do expressions parse, and refer to finished steps?
//! ```
//!
//! Any client of the HTTP API can submit a definition, so nothing about it is trusted. The state
//! machine of a run relies on these checks.

mod nodes;
mod references;
mod steps;
mod training;
mod tree;
mod triggers;

use serde::{Deserialize, Serialize};

use crate::definition::MAX_SLOTS;
use crate::definition::{Definition, FORMAT};
use crate::ids::{NodeId, is_name};
use crate::schedule::Timetable;
use crate::units::{Bytes, Duration};

pub use self::nodes::is_reserved;
pub use self::references::{AGENT_VARIABLES, RUN_FIELDS};

/// Maximum number of nodes.
pub const MAX_NODES: usize = 10_000;
/// Maximum number of edges of all graphs. After a retry or a failure, one transition may follow all of them.
pub const MAX_EDGES: usize = 100_000;
/// Maximum number of iterations of one `for_each`.
pub const MAX_ITERATIONS: u32 = 1_000_000;
/// Maximum depth of nested nodes.
pub const MAX_DEPTH: usize = 64;
/// Maximum depth of nested loops. A task id contains the iteration of each loop, and has at most
/// 255 bytes.
pub const MAX_LOOPS: usize = 8;
/// Maximum depth of workflows inside workflows.
pub const MAX_WORKFLOWS: usize = 8;
/// Maximum size of a definition as JSON, in bytes.
pub const MAX_BYTES: usize = 4 << 20;
pub const MAX_ROUNDS: u32 = 10_000;
pub const MAX_RETRIES: u32 = 1_000;
pub const MAX_REGIONS: usize = 16;
/// Maximum number of limits of a step.
pub const MAX_LIMITS: usize = 16;
/// Maximum number of tasks in a gang. One record stores the locations of all tasks.
pub const MAX_GANG: u32 = 256;
/// Maximum number of choices of an approval.
pub const MAX_CHOICES: usize = 16;
/// Maximum amount of memory or disk for a step.
pub const MAX_SIZE: Bytes = Bytes(1 << 50);
/// Maximum number of ports for a task. Agents offer about a thousand by default.
pub const MAX_PORTS: u32 = 128;
/// Maximum number of secrets of a step.
pub const MAX_SECRETS: usize = 32;
/// Minimum retention time of a run. Clients need this time to read how the run ended.
pub const MIN_RETENTION: Duration = Duration::from_secs(60);
/// Maximum number of targets of notifications.
pub const MAX_TARGETS: usize = 16;
/// Maximum number of problems in one report.
pub const MAX_PROBLEMS: usize = 100;

/// A problem of a definition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{}{message}{}", self.place(), self.advice())]
pub struct Problem {
    /// A stable name for programs, such as `unknown_reference`.
    pub code: String,
    pub message: String,
    /// A suggestion for the author. May be empty.
    pub remedy: String,
    /// The name of the step with the problem. `None`: the problem is not in a step.
    pub step: Option<String>,
    /// The field with the problem, such as `args[1]`. Empty: no single field.
    pub field: String,
}

impl Problem {
    fn place(&self) -> String {
        match (&self.step, self.field.as_str()) {
            (Some(step), "") => format!("step {step}: "),
            (Some(step), field) => format!("step {step}, {field}: "),
            (None, "") => String::new(),
            (None, field) => format!("{field}: "),
        }
    }

    fn advice(&self) -> String {
        if self.remedy.is_empty() {
            String::new()
        } else {
            format!("; {}", self.remedy)
        }
    }
}

/// Collects at most [`MAX_PROBLEMS`] problems.
struct Problems<'a> {
    definition: &'a Definition,
    found: Vec<Problem>,
}

impl Problems<'_> {
    fn check_name(&mut self, node: Option<NodeId>, field: &str, what: &str, name: &str) {
        if !is_name(name) {
            let message = format!("invalid {what} name {name:?}");
            let remedy = "use 1 to 64 letters, digits, `_` or `-`, starting with a letter or `_`";
            self.add(node, field, "bad_name", message, remedy);
        }
    }

    fn duplicate_name(&mut self, node: Option<NodeId>, field: &str, message: String) {
        let remedy = "give one of them another name";
        self.add(node, field, "duplicate_name", message, remedy);
    }

    fn knows_format(&mut self) -> bool {
        let format = self.definition.format;
        if format > FORMAT {
            let message = format!(
                "the definition has format {format}, but this release supports up to {FORMAT}"
            );
            let remedy = "upgrade the coordinators";
            self.add(None, "format", "newer_format", message, remedy);
        }
        format <= FORMAT
    }

    fn add(
        &mut self,
        node: Option<NodeId>,
        field: &str,
        code: &str,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        if self.found.len() < MAX_PROBLEMS {
            let step = node
                .and_then(|node| self.definition.step(node))
                .map(|step| step.name.clone());
            self.found.push(Problem {
                code: code.to_owned(),
                message: message.into(),
                remedy: remedy.into(),
                step,
                field: field.to_owned(),
            });
        }
    }
}

/// Checks a definition. Returns at most [`MAX_PROBLEMS`] problems.
pub fn validate(definition: &Definition) -> Result<(), Vec<Problem>> {
    validate_nested(definition, 0)
}

/// Checks only the properties that the state machine relies on: a known format, and nodes that form
/// a tree.
pub(crate) fn validate_structure(definition: &Definition) -> Result<(), Vec<Problem>> {
    let mut problems = Problems {
        definition,
        found: Vec::new(),
    };
    if problems.knows_format() && tree::check(&mut problems) {
        Ok(())
    } else {
        Err(problems.found)
    }
}

fn check_max_runs(problems: &mut Problems<'_>) {
    let max_runs = problems.definition.automation.max_runs;
    if let Some(count) = max_runs.filter(|count| !(1..=MAX_SLOTS).contains(count)) {
        let message = format!("{count} runs at the same time are not possible");
        let remedy = format!("use 1 to {MAX_SLOTS}");
        problems.add(None, "max_runs", "bad_number", message, remedy);
    }
}

fn check_residency(problems: &mut Problems<'_>) {
    let Definition {
        residency, region, ..
    } = problems.definition;
    if let Some(message) = residency.problem() {
        problems.add(
            None,
            "residency",
            "bad_name",
            message,
            "write a list like [\"eu\", \"eu-west\"]",
        );
    } else if !region.is_empty() && !residency.allows(region) {
        let message =
            format!("the workflow is at home in {region}, but its data must stay in {residency}");
        problems.add(
            None,
            "residency",
            "bad_region",
            message,
            "change `region` or `residency`",
        );
    }
}

fn check_schedule(problems: &mut Problems<'_>) {
    let definition = problems.definition;
    let Some(schedule) = &definition.automation.schedule else {
        return;
    };
    if let Err(error) = Timetable::new(&schedule.times) {
        problems.add(None, "schedule", "bad_schedule", error.to_string(), "");
    }
    for param in definition.params.iter().filter(|it| it.is_required()) {
        let message = format!(
            "the schedule cannot start a run, because the parameter {:?} has no default",
            param.name
        );
        problems.add(None, "params", "missing_default", message, "add a default");
    }
}

fn check_notifications(problems: &mut Problems<'_>) {
    let definition = problems.definition;
    let targets = &definition.automation.notify;
    if targets.len() > MAX_TARGETS {
        let message = format!("{} targets of notifications", targets.len());
        let remedy = format!("use at most {MAX_TARGETS}");
        problems.add(None, "notify", "too_many", message, remedy);
    }
    for target in targets.keys() {
        problems.check_name(None, "notify", "target", target);
    }
}

fn validate_nested(definition: &Definition, level: usize) -> Result<(), Vec<Problem>> {
    let mut problems = Problems {
        definition,
        found: Vec::new(),
    };
    if !problems.knows_format() {
        return Err(problems.found);
    }
    if level == 0 {
        let bytes = serde_json::to_vec(definition).map_or(usize::MAX, |json| json.len());
        if bytes > MAX_BYTES {
            let message =
                format!("the definition has {bytes} bytes, more than the limit of {MAX_BYTES}");
            let remedy = "move scripts and data into files of the bundle";
            problems.add(None, "", "too_large", message, remedy);
            return Err(problems.found);
        }
    }
    if level > MAX_WORKFLOWS {
        let message = format!("workflows nested deeper than {MAX_WORKFLOWS} levels");
        problems.add(None, "", "too_deep", message, "");
        return Err(problems.found);
    }
    problems.check_name(None, "name", "workflow", &definition.name);
    if let Some(retention) = definition.retention.filter(|it| *it < MIN_RETENTION) {
        let message = format!("{retention} is shorter than the minimum of {MIN_RETENTION}");
        let remedy = "clients need this time to read how a run ended";
        problems.add(None, "retention", "too_short", message, remedy);
    }
    if level == 0 {
        check_schedule(&mut problems);
        check_notifications(&mut problems);
        check_max_runs(&mut problems);
        check_residency(&mut problems);
        triggers::check(&mut problems);
    }
    // The checks below walk the tree, so it must be valid.
    if !tree::check(&mut problems) {
        return Err(problems.found);
    }
    nodes::check(&mut problems, level);
    references::check(&mut problems);
    if problems.found.is_empty() {
        Ok(())
    } else {
        Err(problems.found)
    }
}
