//! The time of a new run, and what a repeat keeps of its earlier run. Each way to repeat a run passes here.

use std::collections::BTreeSet;

use meson_core::definition::Definition;
use meson_core::ids::RunId;
use meson_core::params::bind;
use meson_core::run::{Origin, RunHeader, RunState};
use meson_core::run_time::RunTime;
use meson_core::schedule::Schedule;

use super::{Submission, residency};
use crate::foundation::error::EngineError;
use crate::routing::Node;
use crate::runs::earlier::{OpenEarlier, check_workflow};

/// The tags that describe the code of a run, and not the run.
pub(crate) const CODE_TAGS: [&str; 2] = ["git_commit", "git_dirty"];

/// The run that a submission repeats.
pub(crate) struct Repeated {
    pub(crate) header: RunHeader,
    pub(crate) state: RunState,
    /// Whether the submission gives no parameter another value.
    pub(crate) is_unchanged: bool,
}

pub(crate) fn refusal(reason: impl Into<String>, remedy: impl Into<String>) -> EngineError {
    EngineError::BadInput {
        action: "create the run",
        reason: reason.into(),
        remedy: remedy.into(),
    }
}

/// Checks the fields with which a request names an earlier run or a time.
pub(crate) fn origin(
    from: Option<RunId>,
    (at, force): (Option<&str>, bool),
    (keep_checkpoints, repeat, reuse): (bool, Vec<String>, Vec<String>),
) -> Result<Option<Box<Origin>>, EngineError> {
    let has_wishes = !(repeat.is_empty() && reuse.is_empty());
    let (reason, remedy) = match from {
        None if has_wishes => (
            "`repeat` and `reuse` name steps of an earlier run",
            "name that run in `from`",
        ),
        Some(_) if at.is_some() => ("a repeat keeps the time of its earlier run", "remove `at`"),
        Some(_) if force && (has_wishes || keep_checkpoints) => (
            "`force` repeats all steps, so it takes over no work",
            "remove `force`, or the options that name work",
        ),
        _ => {
            let origin = |run| Origin {
                keep_checkpoints,
                repeat,
                reuse,
                ..Origin::of(run)
            };
            return Ok(from.map(origin).map(Box::new));
        }
    };
    Err(refusal(reason, remedy))
}

/// Reads the time that a user has named for a run.
pub(crate) fn named_time(text: &str, definition: &Definition) -> Result<RunTime, EngineError> {
    let timetable = definition
        .automation
        .schedule
        .as_ref()
        .and_then(Schedule::timetable);
    RunTime::read(text, timetable.as_ref())
        .map_err(|error| refusal(error.to_string(), "correct the time"))
}

impl Submission {
    /// Makes this a repeat of `run`. It gets its time and its given parameters. It takes over its work, unless it has `force`.
    ///
    /// With `may_run`, that run need not have ended. There is then no work to take over.
    pub(crate) async fn repeat(
        &mut self,
        node: &Node,
        run: &RunId,
        may_run: bool,
    ) -> Result<Repeated, EngineError> {
        let owner = self
            .owner
            .as_ref()
            .unwrap_or(&self.definition.owner)
            .clone();
        let mut confined = self.definition.clone();
        residency::confine(node, &mut confined, &owner)?;
        let open = OpenEarlier {
            run: run.clone(),
            owner,
            residency: confined.residency,
            may_run,
        };
        let opened = *open.send(node).await?;
        let (plan, header, state) = (opened.plan(node)?, opened.header, opened.status.state);
        check_workflow(&header, &self.definition)?;

        let named = BTreeSet::from_iter(self.params.keys().cloned());
        for (name, value) in header.given_params(plan.definition()) {
            if self.definition.params.iter().any(|it| it.name == name) {
                self.params.entry(name).or_insert(value);
            }
        }
        let bound = bind(&self.definition, self.params.clone()).unwrap_or_default();
        let is_unchanged = named
            .iter()
            .all(|it| bound.get(it) == header.params.get(it));

        let (time, schedule) = (header.time(), self.definition.automation.schedule.as_ref());
        self.time = Some(match header.context {
            Some(_) => time,
            None => RunTime {
                is_named: time.is_named,
                ..RunTime::scheduled(time.at, schedule)
            },
        });
        let origin = self
            .from
            .take()
            .map_or_else(|| Origin::of(run.clone()), |it| *it);
        self.from = (!self.force && state != RunState::Running).then(|| Box::new(origin));
        Ok(Repeated {
            header,
            state,
            is_unchanged,
        })
    }

    /// Adds the tags of the earlier run, apart from those about its code.
    pub(crate) fn keep_tags(&mut self, earlier: &RunHeader) {
        self.add_tags(
            earlier
                .tags
                .iter()
                .filter(|(name, _)| !CODE_TAGS.contains(&name.as_str())),
        );
    }

    /// Adds the tags that it does not have, as far as they fit.
    pub(crate) fn add_tags<'t>(
        &mut self,
        tags: impl IntoIterator<Item = (&'t String, &'t String)>,
    ) {
        for (name, value) in tags {
            if self.tags.len() < meson_core::run::MAX_TAGS {
                self.tags
                    .entry(name.clone())
                    .or_insert_with(|| value.clone());
            }
        }
    }
}
