//! Filters for lists of runs.

use meson_core::expression::{EvalError, Filter, FilterError};
use meson_core::run::{RunState, RunStatus};
use meson_core::units::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::foundation::error::EngineError;
use crate::runs::summary::{RunInfo, STUCK};

/// The variables of [`RunFilter::condition`].
const VARIABLES: [&str; 16] = [
    "id",
    "workflow",
    "version",
    "state",
    "owner",
    "tags",
    "params",
    "started_at",
    "finished_at",
    "scheduled_at",
    "late",
    "started_by",
    "called",
    "retries",
    "error",
    "seconds",
];

/// Which runs a list contains. A run must fulfill all conditions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunFilter {
    pub workflow: Option<String>,
    /// One or more states, separated by commas.
    pub state: Option<String>,
    /// A CEL expression. `docs/reference/http-api.md` lists its variables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
}

/// A filter with a parsed condition.
pub(super) struct ParsedFilter {
    filter: RunFilter,
    condition: Option<Filter>,
}

impl RunFilter {
    pub(super) fn parse(self, action: &'static str) -> Result<ParsedFilter, EngineError> {
        let condition = self.condition.as_deref();
        let condition = condition.map(|source| Filter::new(source, &VARIABLES));
        let invalid = |error: FilterError| EngineError::BadInput {
            action,
            reason: error.to_string(),
            remedy: "correct the expression; example: state == 'failed' && tags.team == 'ads'"
                .to_owned(),
        };
        Ok(ParsedFilter {
            condition: condition.transpose().map_err(invalid)?,
            filter: self,
        })
    }
}

impl ParsedFilter {
    /// Returns the only workflow that can match. `None`: several can.
    pub(super) fn workflow(&self) -> Option<&str> {
        let fixed = || self.condition.as_ref()?.fixed("workflow");
        self.filter.workflow.as_deref().or_else(fixed)
    }

    /// Returns whether only runs that have not ended can match.
    pub(super) fn wants_active(&self) -> bool {
        let fixed = || self.condition.as_ref()?.fixed("state");
        let active = [
            RunState::Running.name(),
            RunState::QUEUED,
            RunStatus::PAUSED,
            STUCK,
        ];
        let is_active = |state: &str| active.contains(&state);
        let states = self.filter.state.as_deref().or_else(fixed);
        states.is_some_and(|states| states.split(',').all(is_active))
    }

    pub(super) fn reads_param(&self, name: &str) -> bool {
        self.condition
            .as_ref()
            .is_some_and(|it| reads_param(it, name))
    }

    /// Returns whether a run matches. Adds the steps of the evaluation to `spent`.
    pub(super) fn matches(
        &self,
        run: &RunInfo,
        now: Timestamp,
        spent: &mut u64,
    ) -> Result<bool, EvalError> {
        if !self.matches_state(&run.header.workflow, run.state()) {
            return Ok(false);
        }
        match &self.condition {
            Some(condition) => condition.matches(&context(condition, run, now), spent),
            None => Ok(true),
        }
    }

    /// Returns whether a run with damaged records is listed. A condition cannot be evaluated for it.
    pub(super) fn matches_unreadable(&self) -> bool {
        self.condition.is_none() && self.matches_state("", STUCK)
    }

    fn matches_state(&self, workflow: &str, state: &str) -> bool {
        let RunFilter {
            workflow: wanted,
            state: states,
            ..
        } = &self.filter;
        wanted.as_ref().is_none_or(|wanted| wanted == workflow)
            && states
                .as_ref()
                .is_none_or(|states| states.split(',').any(|wanted| wanted == state))
    }
}

fn reads_param(condition: &Filter, name: &str) -> bool {
    let mut references = condition.references().iter();
    references.any(|it| it.root == "params" && it.path.first().is_none_or(|first| first == name))
}

/// Returns the variables that a condition reads.
fn context(condition: &Filter, run: &RunInfo, now: Timestamp) -> Value {
    let RunInfo {
        header,
        status,
        stuck,
        ..
    } = run;
    let mut context = Map::new();
    for reference in condition.references() {
        let value = match reference.root.as_str() {
            "id" => json!(header.id),
            "workflow" => json!(header.workflow),
            "version" => json!(header.version),
            "state" => json!(run.state()),
            "owner" => json!(header.owner),
            "tags" => json!(header.tags),
            "params" => {
                let params = header
                    .params
                    .only(|name| reads_param(condition, name))
                    .into_iter();
                params.chain(header.compared_flags()).collect()
            }
            "started_at" => json!(header.started_at(status).map(Timestamp::to_rfc3339)),
            "finished_at" => json!(status.finished_at.map(Timestamp::to_rfc3339)),
            "scheduled_at" => json!(header.scheduled_at.map(Timestamp::to_rfc3339)),
            "late" => {
                let end = status.finished_at.unwrap_or(now);
                json!(header.due_at.is_some_and(|due_at| due_at <= end))
            }
            "started_by" => json!(header.started_by),
            "called" => json!(header.parent.is_some()),
            "retries" => json!(status.generation),
            "error" => json!(
                stuck
                    .as_ref()
                    .map(|stuck| &stuck.reason)
                    .or(status.error.as_ref())
            ),
            "seconds" => {
                let end = status.finished_at.unwrap_or(now);
                let started = header.started_at(status).unwrap_or(end);
                json!(end.since(started).0 / 1_000)
            }
            _ => continue,
        };
        context.insert(reference.root.clone(), value);
    }
    Value::Object(context)
}
